//! A home node keeps its HSM, and gets an older copy of its disk, or an empty one.

mod directories;
mod former_key;
mod logged_loss;

use super::{restore, start, wait_for_backup_state};
use crate::harness::admins;
use crate::harness::cards::{self, create_domain, delete, hybrid, nth_card, reveal, spec, tokenize};
use crate::harness::cluster::Cluster;
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::requests::{create_fast, create_hsm, in_hsm_of, key, message_params, reason, sign};
use crate::harness::states::{restart_ahead, wait_all_connected, wait_key_active};
use crate::harness::vault::{self, create_kek, unwrap_blob, verify_audit_logs, wrap};
use crate::harness::wait::wait_until;
use crate::kek_lifecycle::wait_destroyed;
use crate::rollback::copy;
use tally_client::{ClientError, RequestParams};
use tally_domain::token::CardToken;
use tally_domain::{HsmScheme, KekChange, KekNumber, Purpose, Reason};
use tally_monitor::check_cluster;
use tally_node::timings::Task;
use tally_tokenization::DomainChange;

const TALLYD: &str = "tallyd --config node-1/node.toml";

/// Longer than any test runs, so that only a changed clock makes a destruction due.
const DELAY_S: u32 = 3_600;

async fn copy_disk(cluster: &mut Cluster) {
    cluster.stop(0);
    copy(&cluster.file("node-1/data"), &cluster.file("disk"));
    start(cluster).await;
    wait_all_connected(cluster).await;
}

fn restore_disk(cluster: &mut Cluster) {
    cluster.stop(0);
    copy(&cluster.file("disk"), &cluster.file("node-1/data"));
}

async fn start_and_accept(cluster: &mut Cluster) {
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    for peer in 1..3 {
        cluster.stop(peer);
        cluster.run_text(0, &format!("tallyd --config node-{}/node.toml --accept-restore node-1", peer + 1));
        cluster.launch(peer, &[]);
        cluster.wait_serving(peer).await;
    }
    wait_until("it rejoins", async || cluster.at(0).node().await.is_ok_and(|node| !node.recovering)).await;
    cluster.wait_rounds(0, Task::Housekeeping, 2).await;
}

async fn wait_backed_up(cluster: &Cluster) {
    cluster.wait_rounds(0, Task::HsmBackup, 1).await;
    cluster.wait_for_backups(0, |backups| backups.is_healthy()).await;
}

#[track_caller]
fn assert_outdated<T>(outcome: Result<T, ClientError>) {
    let error = outcome.err().unwrap();
    assert_eq!(error.refused().unwrap().metadata["exact_reason"], "STORE_OUTDATED");
}

fn jwt() -> RequestParams {
    RequestParams::sign_message(key("jwt"), b"claims".to_vec())
}

/// What clients did after the copy.
struct Later {
    deleted: CardToken,
    stored: CardToken,
    /// Under a new version of `vault`, and under the new KEK `second`.
    blobs: [Vec<u8>; 2],
}

async fn cluster_with_changes_after_a_copy() -> (Cluster, Later) {
    let cluster = Cluster::prepare(3);
    cluster.enable_backups(0);
    let mut cluster = cluster.started().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    create_kek(&client, "vault", 0).await.unwrap();
    let deleted = tokenize(&client, "cards", &nth_card(0)).await.unwrap().token;
    copy_disk(&mut cluster).await;

    let client = cluster.at(0);
    delete(&client, "cards", &deleted).await.unwrap();
    let stored = tokenize(&client, "cards", &nth_card(1)).await.unwrap().token;
    vault::change(&client, "vault", KekChange::Rotate).await.unwrap();
    vault::change(&client, "vault", KekChange::Disable(KekNumber::FIRST)).await.unwrap();
    create_kek(&client, "second", 0).await.unwrap();
    create_hsm(&client, "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    let blobs =
        [wrap(&client, "vault", b"one").await.unwrap().blob, wrap(&client, "second", b"two").await.unwrap().blob];
    for name in ["second", "jwt"] {
        wait_key_active(&cluster, 1, name).await;
    }
    wait_backed_up(&cluster).await;
    (cluster, Later { deleted, stored, blobs })
}

async fn assert_nothing_is_lost(cluster: &Cluster, later: &Later) {
    let client = cluster.at(0);
    assert_eq!(reason(reveal(&client, "cards", &later.deleted).await), Reason::TokenShredded);
    assert_eq!(reveal(&client, "cards", &later.stored).await.unwrap(), nth_card(1));
    assert_eq!(unwrap_blob(&client, "vault", &later.blobs[0]).await, b"one");
    assert_eq!(unwrap_blob(&client, "second", &later.blobs[1]).await, b"two");
    assert_eq!(vault::state(&client, "vault", 1).await, "disabled");
    sign(&client, jwt()).await.unwrap();
    wait_backed_up(cluster).await;
    verify_audit_logs(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_store_serves_nothing_until_its_backup_is_restored() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    cards::change(&cluster.at(0), "cards", DomainChange::Shred).await.unwrap();
    restore_disk(&mut cluster);
    start_and_accept(&mut cluster).await;
    let client = cluster.at(0);
    assert_outdated(reveal(&client, "cards", &later.deleted).await);
    assert_outdated(tokenize(&client, "cards", &nth_card(2)).await);
    assert_outdated(wrap(&client, "vault", b"three").await);
    assert_outdated(sign(&client, jwt()).await);
    assert_outdated(create_kek(&client, "third", 0).await);
    sign(&client, message_params("threshold")).await.unwrap();
    let status = cluster.run_text(5, "tally node status");
    assert!(status.contains("its backup is newer") && status.contains("key second is missing"), "{status}");
    let fault = format!("{:?}", check_cluster(&client, &[key("jwt")], &[]).await);
    assert!(fault.contains("its backup is newer"), "{fault}");
    check_cluster(&client, &[], &[]).await.unwrap();

    cluster.stop(0);
    restore::grant(&cluster);
    let killed = cluster
        .command_line(&format!("{TALLYD} --restore grant"))
        .env("TALLY_FAILPOINT", "restore-page.after")
        .output();
    assert_eq!(killed.unwrap().status.code(), None);
    assert!(restore::run(&cluster, true).contains("later cards, versions and deletions are lost"));
    start(&mut cluster).await;
    assert_nothing_is_lost(&cluster, &later).await;
    cluster.run_text(0, "tally node status");
    check_cluster(&cluster.at(0), &[key("jwt"), key("second")], &[]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_accepting_the_loss_lets_an_old_store_serve_and_it_keeps_the_newer_files() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    restore_disk(&mut cluster);
    let dir = cluster.file(&backup_dir(0));
    std::fs::rename(&dir, cluster.file("away")).unwrap();
    start_and_accept(&mut cluster).await;
    assert_outdated(reveal(&cluster.at(0), "cards", &later.deleted).await);
    std::fs::rename(cluster.file("away"), &dir).unwrap();
    cluster.wait_for_backups(0, |backups| backups.faults.iter().any(|fault| fault.contains("is newer"))).await;

    // Neither a dry run nor an empty directory is a decision.
    cluster.stop(0);
    assert!(cluster.run_text(0, &format!("{TALLYD} --accept-loss --dry-run")).contains("LOST: key second"));
    std::fs::rename(&dir, cluster.file("away")).unwrap();
    std::fs::create_dir(&dir).unwrap();
    start(&mut cluster).await;
    assert_outdated(reveal(&cluster.at(0), "cards", &later.deleted).await);
    cluster.stop(0);
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(cluster.file("away"), &dir).unwrap();

    let accepted = cluster.run_text(0, &format!("{TALLYD} --accept-loss"));
    let kept = accepted.lines().find_map(|line| line.strip_prefix("the newer files are kept in ")).unwrap();
    start(&mut cluster).await;
    assert_eq!(reveal(&cluster.at(0), "cards", &later.deleted).await.unwrap(), nth_card(0));
    sign(&cluster.at(0), jwt()).await.unwrap();
    wait_for_backup_state(&cluster, "second", "lost", "accepted").await;
    logged_loss::assert_changes_and_key_are_logged(&cluster, "second").await;
    wait_backed_up(&cluster).await;
    cluster.run_text(0, "tally node status");
    assert!(
        cluster.run_text(0, &format!("tally recovery drill {kept} {}", recovery_share_args(0))).contains("key second")
    );

    cluster.stop(0);
    restore::grant(&cluster);
    let refused = cluster.run_text(1, &format!("{TALLYD} --restore grant --restore-from {kept}"));
    assert!(refused.contains("key cards: not restored: the store has continued"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_does_not_silently_drop_cards_that_only_the_old_store_has() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    (1..3).for_each(|peer| cluster.stop(peer));
    restore_disk(&mut cluster);
    std::fs::rename(cluster.file(&backup_dir(0)), cluster.file("away")).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    tokenize(&cluster.at(0), "cards", &nth_card(2)).await.unwrap();
    std::fs::rename(cluster.file("away"), cluster.file(&backup_dir(0))).unwrap();
    wait_for_backup_state(&cluster, "cards", "missing", "is newer").await;
    assert_outdated(reveal(&cluster.at(0), "cards", &later.deleted).await);

    cluster.stop(0);
    restore::grant(&cluster);
    assert!(restore::run(&cluster, false).contains("cards that the backup has not (1)"));
    cluster.run_text(0, &format!("{TALLYD} --restore grant --restore-older"));
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert_eq!(reveal(&cluster.at(0), "cards", &later.stored).await.unwrap(), nth_card(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn surviving_machine_restores_its_own_keys_in_a_rebuild() {
    let (mut cluster, later) = cluster_with_changes_after_a_copy().await;
    for i in 0..3 {
        cluster.stop(i);
        std::fs::remove_dir_all(cluster.nodes[i].dir.join("data")).unwrap();
        cluster.run_text(0, &format!("tallyd --config node-{}/node.toml --new-store", i + 1));
    }
    restore::grant(&cluster);
    restore::run(&cluster, true);
    assert_nothing_is_lost(&cluster.started().await, &later).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_configuration_with_a_replaced_recovery_key_is_a_fault_and_creates_no_key() {
    let cluster = Cluster::prepare(3);
    cluster.enable_backups(0);
    let mut cluster = cluster.started().await;
    create_fast(&cluster.at(0)).await;
    wait_backed_up(&cluster).await;
    copy_disk(&mut cluster).await;
    cluster
        .run_json(0, "tally-recover keygen --development --node node-1 --out new.pem --needed 2 --part n1 --part n2");
    let config = cluster.file("node-1/node.toml");
    let old = std::fs::read_to_string(&config).unwrap();
    let use_new_key = async |cluster: &mut Cluster| {
        cluster.stop(0);
        std::fs::write(&config, old.replace("../node-1.pem", "../new.pem")).unwrap();
        start(cluster).await;
        wait_backed_up(cluster).await;
    };
    use_new_key(&mut cluster).await;

    restore_disk(&mut cluster);
    std::fs::write(&config, &old).unwrap();
    start_and_accept(&mut cluster).await;
    cluster.wait_for_backups(0, |backups| backups.faults.iter().any(|fault| fault.contains("was replaced by"))).await;
    assert!(cluster.run_text(5, "tally node status").contains("replaced recovery key"));
    assert_eq!(reason(create_kek(&cluster.at(0), "vault", 0).await), Reason::BackupFailed);
    use_new_key(&mut cluster).await;
    create_kek(&cluster.at(0), "vault", 0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hsm_key_that_a_new_machine_lacks_is_missing_until_its_loss_is_accepted() {
    let (mut cluster, first) = admins::start().await;
    create_hsm(&cluster.at(0), "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    for peer in 1..3 {
        wait_key_active(&cluster, peer, "jwt").await;
    }
    cluster.enrol_machine(0, "signer", &first).await;
    cluster.enable_backups(0);
    start(&mut cluster).await;
    wait_for_backup_state(&cluster, "jwt", "missing", "not on this machine").await;
    assert!(cluster.run_text(1, "tally recovery status").contains("jwt"));
    assert!(cluster.run_text(5, "tally node status").contains("key jwt is missing"));
    cluster.stop(0);
    assert!(cluster.nodes[0].tallyd().arg("--accept-loss").output().unwrap().status.success());
    start(&mut cluster).await;
    wait_for_backup_state(&cluster, "jwt", "lost", "accepted").await;
    cluster.run_text(0, "tally recovery status");
}

async fn cancelled_destruction_is_held(cluster: Cluster, held_state: &str) {
    let mut cluster = cluster.started().await;
    let first = KekNumber::FIRST;
    create_kek(&cluster.at(0), "vault", 0).await.unwrap();
    let blob = wrap(&cluster.at(0), "vault", b"kept").await.unwrap().blob;
    vault::change(&cluster.at(0), "vault", KekChange::Destroy(first, DELAY_S)).await.unwrap();

    // One clock alone destroys nothing.
    let ahead_ms = 2_000 * u64::from(DELAY_S);
    cluster.stop(0);
    cluster.launch(0, &[("TALLY_TEST_CLOCK_OFFSET_MS", &ahead_ms.to_string())]);
    cluster.wait_serving(0).await;
    cluster.wait_rounds(0, Task::Housekeeping, 2).await;
    copy_disk(&mut cluster).await;
    vault::change(&cluster.at(0), "vault", KekChange::Cancel(first)).await.unwrap();

    restore_disk(&mut cluster);
    start_and_accept(&mut cluster).await;
    restart_ahead(&mut cluster, ahead_ms).await;
    cluster.wait_rounds(0, Task::Housekeeping, 2).await;
    restart_ahead(&mut cluster, 0).await;
    // Only the older edition can be rolled back.
    if held_state != "disabled" {
        cluster.stop(0);
        assert!(cluster.run_text(0, &format!("{TALLYD} --downgrade-store")).contains("holds the destruction"));
        start(&mut cluster).await;
    }
    let client = cluster.at(0);
    assert_eq!(vault::state(&client, "vault", 1).await, held_state);
    assert!(cluster.run_text(0, "tally node status").contains("holds the destruction of version 1 of KEK vault"));
    if held_state != "disabled" {
        vault::change(&client, "vault", KekChange::Cancel(first)).await.unwrap();
    }
    vault::change(&client, "vault", KekChange::Enable(first)).await.unwrap();
    assert_eq!(unwrap_blob(&client, "vault", &blob).await, b"kept");
    vault::change(&client, "vault", KekChange::Destroy(first, 1)).await.unwrap();
    wait_destroyed(&client, "vault", 1).await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_node_disables_a_version_whose_destruction_was_pending() {
    cancelled_destruction_is_held(Cluster::prepare(3), "disabled").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_node_of_edition_3_holds_a_pending_destruction() {
    cancelled_destruction_is_held(Cluster::prepare(3).with_edition(3), "pending-destruction").await;
}
