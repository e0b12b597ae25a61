//! The rollback check and the startup check of a node that has dropped a part of its audit log. Node 1 has the archive.

use crate::archive_reads::start;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::wait::wait_until;
use crate::rollback::{copy, wait_accepted};
use rusqlite::Connection;
use tally_domain::Reason;

const DEFERRED: &str = "the rollback check with the peer waits for the archive";

fn database(cluster: &Cluster, i: usize) -> Connection {
    Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap()
}

/// The size of node 1's log that node 3 has accepted.
fn proven_size(cluster: &Cluster) -> u64 {
    let sql = "SELECT coalesce(max(size), 0) FROM peer_head WHERE node = 'node-1'";
    database(cluster, 2).query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap().cast_unsigned()
}

async fn wait_until_proven(cluster: &Cluster) {
    let size = cluster.at(0).checkpoint().await.unwrap().size;
    wait_until("node 3 accepts the whole log of node 1", async || proven_size(cluster) >= size).await;
}

async fn is_recovering(cluster: &Cluster, i: usize) -> bool {
    cluster.at(i).node().await.unwrap().recovering
}

/// Restarts node 1 without its archive, and starts node 3, which knows a dropped position.
async fn meet_without_archive(cluster: &mut Cluster) {
    cluster.stop(0);
    cluster.unmount_archive(0);
    let earlier = cluster.log_of(0).matches(DEFERRED).count();
    start(cluster, &[0, 2]).await;
    wait_until("node 1 defers the check", async || cluster.log_of(0).matches(DEFERRED).count() > earlier).await;
}

/// Makes node 1 drop its log, and waits until node 2 knows a later position.
async fn drop_log(cluster: &Cluster) {
    let dropped = cluster.drop_log(0).await.cast_signed();
    let store = database(cluster, 1);
    let sql = "SELECT count(*) > 0 FROM peer_head WHERE node = 'node-1' AND size > ?1";
    wait_until("node 2 follows", async || store.query_row(sql, [dropped], |row| row.get(0)).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_archive_is_no_rollback_for_a_peer_that_was_away_or_restored() {
    let mut cluster = Cluster::prepare(3);
    cluster.enable_archive(0, Some("1s"));
    start(&mut cluster, &[0, 1, 2]).await;
    create_fast(&cluster.at(0)).await;
    wait_until_proven(&cluster).await;
    cluster.stop(2);
    let data = cluster.nodes[2].dir.join("data");
    let backup = cluster.file("backup");
    let known = proven_size(&cluster);
    copy(&data, &backup);
    drop_log(&cluster).await;

    cluster.stop(1);
    meet_without_archive(&mut cluster).await;
    wait_accepted(&cluster, 0, &[2]).await;
    sign(&cluster.at(2), message_params("with the peer that was away")).await.unwrap();
    assert_eq!(proven_size(&cluster), known, "nothing is accepted without a proof");
    cluster.mount_archive(0);
    wait_until_proven(&cluster).await;

    cluster.stop(2);
    copy(&backup, &data);
    meet_without_archive(&mut cluster).await;
    wait_until("node 3 finds its own rollback", async || is_recovering(&cluster, 2).await).await;
    assert!(!is_recovering(&cluster, 0).await);
    cluster.stop(0);
    cluster.stop(2);
    assert!(cluster.nodes[0].tallyd().args(["--accept-restore", "node-3"]).output().unwrap().status.success());
    start(&mut cluster, &[0, 2]).await;
    wait_accepted(&cluster, 2, &[0]).await;
    sign(&cluster.at(0), message_params("with the restored peer")).await.unwrap();
    cluster.mount_archive(0);
    wait_until_proven(&cluster).await;
    assert!(!cluster.log_of(0).contains("this node has lost"));

    changes_to_the_dropped_part_prevent_a_start(&mut cluster);
}

fn changes_to_the_dropped_part_prevent_a_start(cluster: &mut Cluster) {
    cluster.stop(0);
    let data = cluster.nodes[0].dir.join("data");
    let intact = cluster.file("intact");
    copy(&data, &intact);
    for (change, message) in [
        ("UPDATE tree_hash SET hash = zeroblob(32)", "do not match its signed checkpoint"),
        ("DELETE FROM tree_hash", "do not match its signed checkpoint"),
        ("UPDATE log_start SET first_stored = first_stored + 1", "does not record that they were archived"),
        ("UPDATE log_start SET announced_by = announced_by + 1", "does not record that they were archived"),
    ] {
        copy(&intact, &data);
        database(cluster, 0).execute_batch(change).unwrap();
        let output = cluster.refuses_to_start(0);
        assert!(output.contains(message), "{change}: {output}");
    }
}

/// Only node 3 sees the entries that node 1 loses. Node 1 rewrites that part of its log, and drops it before node 3
/// returns. It loses no start, so the log is the only evidence.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_archive_only_defers_the_detection_of_a_rollback_and_never_undoes_it() {
    let mut cluster = Cluster::prepare(3);
    start(&mut cluster, &[0, 1, 2]).await;
    create_fast(&cluster.at(0)).await;
    cluster.stop(1);
    let data = cluster.nodes[0].dir.join("data");
    let backup = cluster.file("backup");
    cluster.set_paused(0, true);
    copy(&data, &backup);
    cluster.set_paused(0, false);
    sign(&cluster.at(0), message_params("forgotten")).await.unwrap();
    wait_until_proven(&cluster).await;
    cluster.stop(2);
    cluster.kill(0);
    copy(&backup, &data);
    cluster.enable_archive(0, Some("1s"));
    start(&mut cluster, &[0, 1]).await;
    drop_log(&cluster).await;

    cluster.stop(1);
    meet_without_archive(&mut cluster).await;
    wait_accepted(&cluster, 0, &[2]).await;
    // Node 3 now replaces the last entry that it holds.
    sign(&cluster.at(2), message_params("while undecided")).await.unwrap();
    cluster.mount_archive(0);
    wait_until("node 1 finds its rollback", async || is_recovering(&cluster, 0).await).await;
    let is_fenced = async || cluster.at(2).node().await.unwrap().peers.iter().any(|peer| peer.fenced);
    wait_until("node 3 fences node 1", is_fenced).await;

    cluster.stop(2);
    meet_without_archive(&mut cluster).await;
    assert_eq!(reason(sign(&cluster.at(0).once(), message_params("escaped")).await), Reason::Recovering);
}
