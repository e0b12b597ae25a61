//! Disks that are restored from an older copy or tampered with. The node has lost votes, and must not vote again.

use crate::harness::cluster::{Cluster, NODE_1, NODE_2, NODE_3, NODE_4, NODE_5, tallyd};
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::wait::wait_until;
use crate::signing::export_logs;
use libc::EXIT_SUCCESS;
use std::path::Path;
use tally_audit_verify::verify::{Finding, Report, WarningKind, verify_together};
use tally_domain::{NodeName, Reason};

pub fn copy(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            std::fs::copy(&path, target).unwrap();
        }
    }
}

async fn check_logs(cluster: &Cluster) -> Result<Vec<Report>, Vec<Finding>> {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    verify_together(bundle.roster(), &export_logs(cluster).await)
}

/// Waits until node `restored` takes part again, and these nodes reach it and no longer fence it.
pub async fn wait_accepted(cluster: &Cluster, restored: usize, by: &[usize]) {
    wait_until("the restored node resumes", async || !cluster.at(restored).node().await.unwrap().recovering).await;
    for &i in by {
        wait_until(&format!("node {i} accepts the restored node"), async || {
            let peers = cluster.at(i).node().await.unwrap().peers;
            let peer = peers.iter().find(|peer| peer.node.as_str() == cluster.nodes[restored].name).unwrap();
            peer.reachable && !peer.fenced && !peer.learning
        })
        .await;
    }
}

/// Waits until every other node has stored a checkpoint of the whole log of node `of`.
pub async fn wait_for_peer_checkpoints(cluster: &Cluster, of: usize) {
    let size = i64::try_from(cluster.at(of).node().await.unwrap().log_size).unwrap();
    let name = &cluster.nodes[of].name;
    for peer in cluster.nodes.iter().filter(|peer| peer.name != *name) {
        let store = rusqlite::Connection::open(peer.dir.join("data/tally.db")).unwrap();
        let sql = "SELECT count(*) > 0 FROM peer_head WHERE node = ?1 AND size >= ?2";
        let knows = async || store.query_row(sql, rusqlite::params![name, size], |row| row.get(0)).unwrap();
        wait_until(&format!("{} knows the log of {name}", peer.name), knows).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_6_node_restored_from_an_older_copy_is_fenced_until_its_peers_accept_it() {
    // With frequent heartbeats, the peers would not need the signatures to find the rollback.
    let mut cluster = Cluster::start_with_production_timings().await;
    let client = cluster.client("payouts-1");
    let fast = create_fast(&client).await;
    let restored = NODE_3;
    let data = cluster.nodes[restored].dir.join("data");
    let backup = cluster.dir.path().join("backup");

    // Snapshot the disk, then kill the node right after the next signatures, before any heartbeat has reported them.
    cluster.set_paused(restored, true);
    copy(&data, &backup);
    cluster.set_paused(restored, false);
    for n in 0..4 {
        sign(&cluster.at(restored), message_params(&format!("forgotten {n}"))).await.unwrap();
    }
    cluster.kill(restored);

    copy(&backup, &data);
    cluster.launch(restored, &[]);
    cluster.wait_serving(restored).await;
    assert!(cluster.log_of(restored).contains("a peer holds this node's signature over state that this node has lost"));

    let reported = sign(&cluster.at(restored), message_params("from the restored node")).await;
    assert_eq!(reason(reported), Reason::Recovering);

    // Node 1 signs with node 2, but not with only the restored node.
    for n in 0..4 {
        sign(&cluster.at(NODE_1), message_params(&format!("without it {n}"))).await.unwrap();
    }
    cluster.kill(NODE_2);
    let refused = reason(sign(&cluster.at(NODE_1), message_params("with it")).await);
    assert!(matches!(refused, Reason::Signers | Reason::RolledBack), "{refused:?}");

    // Fencing survives a restart of the peers that imposed it, and ends when their operators accept the node.
    cluster.kill(NODE_1);
    for i in [NODE_1, NODE_2] {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    }
    assert_eq!(reason(sign(&cluster.at(restored), message_params("still not")).await), Reason::Recovering);

    for i in 0..3 {
        cluster.stop(i);
    }
    for i in [NODE_1, NODE_2] {
        let config = cluster.nodes[i].dir.join("node.toml");
        let output = tallyd(&config).args(["--accept-restore", "node-3"]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    for i in 0..3 {
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;

    wait_accepted(&cluster, restored, &[NODE_1, NODE_2]).await;
    let reported = sign(&cluster.at(restored), message_params("back")).await.unwrap();
    verify_ed25519(&fast, b"back", &reported.signature);

    // The audit log records the restore and which operators accepted it, so the audit reports a warning instead of a
    // finding.
    wait_until("the log has both operators' acceptances", async || {
        let reports = check_logs(&cluster).await.unwrap();
        let reported = reports[restored].warnings.iter().filter_map(|warning| match &warning.kind {
            WarningKind::Restored { accepted_by: by, .. } => Some(by.as_str()),
            _ => None,
        });
        reported.collect::<std::collections::BTreeSet<_>>() == ["node-1", "node-2"].into()
    })
    .await;
    sinks::assert_emitted(&cluster, restored, &["node.accepted"]).await;
}

/// Node 3 has been down since before the backup, and nodes 1 and 2 sign. Then node 1 stops, node 2's disk is restored,
/// and node 3 returns. Nodes 2 and 3 sign until node 2's log is longer than node 1 remembers. Then node 1 returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_is_detected_even_after_the_log_grows_past_the_size_known_to_peers() {
    grow_a_restored_log(Cluster::start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_is_detected_under_edition_1() {
    grow_a_restored_log(Cluster::prepare(3).with_edition(1).started().await).await;
}

async fn grow_a_restored_log(mut cluster: Cluster) {
    create_fast(&cluster.client("payouts-1")).await;
    cluster.stop(NODE_3);

    let restored = NODE_2;
    let data = cluster.nodes[restored].dir.join("data");
    let backup = cluster.dir.path().join("backup");
    cluster.stop(restored);
    copy(&data, &backup);
    cluster.launch(restored, &[]);
    cluster.wait_serving(restored).await;

    sign(&cluster.at(NODE_1), message_params("forgotten")).await.unwrap();
    let known = cluster.at(restored).node().await.unwrap().log_size;

    cluster.stop(NODE_1);
    cluster.stop(restored);
    copy(&backup, &data);
    for i in [restored, NODE_3] {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    }

    for n in 0.. {
        sign(&cluster.at(NODE_3), message_params(&format!("more {n}"))).await.unwrap();
        if cluster.at(restored).node().await.unwrap().log_size > known + 8 {
            break;
        }
    }

    cluster.launch(NODE_1, &[]);
    cluster.wait_serving(NODE_1).await;
    wait_until("node 2 finds that it was restored", async || cluster.at(restored).node().await.unwrap().recovering)
        .await;
    assert_eq!(reason(sign(&cluster.at(restored), message_params("from the restored node")).await), Reason::Recovering);

    let restored_name = NodeName::parse("node-2").unwrap();
    wait_until("node 1 fences node 2", async || {
        cluster.at(NODE_1).node().await.unwrap().peers.iter().any(|peer| peer.node == restored_name && peer.fenced)
    })
    .await;
    sign(&cluster.at(NODE_1), message_params("without it")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_refuses_to_start_with_a_tampered_audit_log() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    sign(&cluster.at(NODE_1), message_params("change this text")).await.unwrap();
    cluster.stop(NODE_1);

    let path = cluster.nodes[NODE_1].dir.join("data/tally.db");
    let mut bytes = std::fs::read(&path).unwrap();
    let at: Vec<usize> =
        bytes.windows(16).enumerate().filter(|(_, w)| w == b"change this text").map(|(i, _)| i).collect();
    assert!(!at.is_empty());
    at.iter().for_each(|i| bytes[*i] ^= 1);
    std::fs::write(&path, bytes).unwrap();

    let output_text = cluster.refuses_to_start(NODE_1);
    assert!(output_text.contains("do not match its signed checkpoint"), "{output_text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_an_empty_store_is_fenced_by_peers_that_knew_it() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    wait_for_peer_checkpoints(&cluster, NODE_3).await;

    cluster.stop(NODE_3);
    std::fs::remove_dir_all(cluster.nodes[NODE_3].dir.join("data")).unwrap();
    cluster.run_text(EXIT_SUCCESS, "tallyd --config node-3/node.toml --new-store");
    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;

    assert_eq!(reason(sign(&cluster.at(NODE_3), message_params("who am I")).await), Reason::Recovering);
}

const ONE_LIMIT: &str = "[[limit]]\nid = \"fast-hour\"\nkey = \"fast\"\ncount = 9\nper = \"1h\"\n";

/// ADR 12: a witness rejoins with an empty disk, and casts the vote that completes a limit's quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_witness_with_an_empty_store_votes_again_once_all_others_have_accepted_it() {
    let mut cluster = Cluster::start_with_limits(ONE_LIMIT).await;
    let emptied = NODE_5;
    let other_witness = NODE_4;
    let others = [NODE_1, NODE_2, NODE_3, other_witness];
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    sign(&client, message_params("before")).await.unwrap();
    let fences = async |c: tally_client::Client| {
        let peers = c.node().await.map(|n| n.peers).unwrap_or_default();
        peers.iter().any(|p| p.node.as_str() == "node-5" && p.fenced)
    };

    wait_for_peer_checkpoints(&cluster, emptied).await;
    cluster.stop(emptied);
    std::fs::remove_dir_all(cluster.nodes[emptied].dir.join("data")).unwrap();
    cluster.run_text(EXIT_SUCCESS, "tallyd --config node-5/node.toml --new-store");
    cluster.launch(emptied, &[]);
    cluster.wait_serving(emptied).await;
    for i in others {
        wait_until(&format!("node {i} fences the witness"), async || fences(cluster.at(i)).await).await;
    }

    // Without the other witness there are only three whose votes count.
    cluster.kill(other_witness);
    assert_eq!(reason(sign(&cluster.at(NODE_1), message_params("three of five")).await), Reason::Voters);

    for i in [NODE_1, NODE_2, NODE_3, emptied] {
        cluster.stop(i);
    }
    for i in others {
        let output = tallyd(&cluster.nodes[i].dir.join("node.toml")).args(["--accept-restore", "node-5"]).output();
        assert!(output.unwrap().status.success(), "node {i}");
    }

    // The witness considers itself fenced until it restarts.
    for i in [NODE_1, NODE_2, NODE_3, emptied] {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    }
    wait_accepted(&cluster, emptied, &[NODE_1, NODE_2, NODE_3]).await;
    sign(&cluster.at(NODE_1), message_params("four of five")).await.unwrap();
}
