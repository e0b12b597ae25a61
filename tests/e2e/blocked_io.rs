//! Disks that hang, are slow or disappear, and logs that cannot be written. Each fault lasts until the requests have
//! been answered, so a request that waited for it would fail.

use crate::freezes::{freeze, key_scope, wait_for_freezes};
use crate::harness::cards::{create_domain, hybrid, nth_card, spec, tokenize};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::stall::DiskFault;
use crate::harness::states::wait_all_connected;
use crate::harness::wait::wait_until;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use tally_domain::Reason;

const LIMIT: &str = "[[limit]]\nid = \"hour\"\nkey = \"fast\"\naction = \"sign_message\"\ncount = 100\nper = \"1h\"\n";

async fn wait_for_log(cluster: &Cluster, i: usize, phrase: &str) {
    wait_until(&format!("node {i} logs `{phrase}`"), async || cluster.log_of(i).contains(phrase)).await;
}

fn assert_unhealthy(cluster: &Cluster, kind: &str) {
    let status = cluster.run_text(5, "tally --json node status");
    assert!(status.contains(kind), "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_signs_and_freezes_while_one_disk_hangs_and_the_node_recovers() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: Some(LIMIT) });
    cluster.launch_with_faulty_disks().await;
    let public_key = create_fast(&cluster.at(0)).await;
    // The leader, a signer and a witness.
    for (i, fault) in [(0, DiskFault::HungWrites), (1, DiskFault::HungReads), (3, DiskFault::HungWrites)] {
        let disk = cluster.stall_disk(i, fault);
        let client = cluster.client("payouts-1");
        let intent = client.sign_intent(message_params("stalled")).unwrap();
        let signed = client.sign(&intent).await.unwrap();
        verify_ed25519(&public_key, b"stalled", &signed.signature);
        wait_for_log(&cluster, i, "the data disk does not respond").await;
        cluster.at(i).node().await.unwrap();
        assert_unhealthy(&cluster, "disk_hung");
        drop(disk);
        wait_for_log(&cluster, i, "the data disk responds again").await;
        wait_all_connected(&cluster).await;
        // The node's delayed writes have been committed now, and the request still has one result.
        assert_eq!(cluster.client("payouts-1").sign(&intent).await.unwrap().signature, signed.signature);
    }

    let _disk = cluster.stall_disk(0, DiskFault::HungWrites);
    let frozen = freeze(&cluster.client("payouts-1"), &key_scope("fast")).await.unwrap();
    assert_ne!(frozen.freeze.name.by.as_str(), "node-1");
    // A caller without an alternative gets an error instead of a timeout, and the node can still be stopped.
    let error = sign(&cluster.at(0), message_params("only here")).await.unwrap_err();
    assert_eq!(error.refused().unwrap().metadata["disk"], "hung");
    cluster.sigterm(0);
    assert_eq!(cluster.exit_status(0).await.code(), Some(1));
    assert!(cluster.log_of(0).contains("why=\"the data disk does not respond\""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disks_and_a_hang_within_a_session_cause_no_refusal() {
    let mut cluster = Cluster::prepare(3);
    cluster.launch_with_faulty_disks().await;
    create_fast(&cluster.at(0)).await;

    // The leader's disk hangs at its vote, when a member has already joined.
    let vote = cluster.pause_at(0, "vote.before");
    let client = cluster.client("payouts-1");
    let hang = async {
        vote.wait_reached().await;
        let disk = cluster.stall_disk(0, DiskFault::HungWrites);
        drop(vote);
        disk
    };
    let intent = client.sign_intent(message_params("interrupted")).unwrap();
    let first = cluster.at(0);
    let mut first_call = None;
    let failover = async {
        let _disk = hang.await;
        client.sign(&intent).await.unwrap()
    };
    let (signed, ()) = tokio::join!(failover, async { first_call = first.sign(&intent).await.ok() });
    assert!(first_call.is_none_or(|late| late.signature == signed.signature));
    wait_all_connected(&cluster).await;

    let _disks = [0, 1, 2].map(|i| cluster.stall_disk(i, DiskFault::SlowWrites));
    sign(&cluster.at(0), message_params("one call")).await.unwrap();
    sign(&cluster.client("payouts-1"), message_params("with failover")).await.unwrap();
    freeze(&cluster.at(0), &key_scope("fast")).await.unwrap();
    wait_for_freezes(&cluster, 2, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_serve_without_their_logs_but_not_without_their_data_directory() {
    let mut cluster = Cluster::prepare(3);
    // A socket, as journald provides, that is full before the node's first line.
    let (_unread, mut blocked) = UnixStream::pair().unwrap();
    blocked.set_nonblocking(true).unwrap();
    while blocked.write(&[b'\n'; 512]).is_ok() {}
    blocked.set_nonblocking(false).unwrap();
    cluster.launch(0, &[]);
    cluster.launch_with_log(1, OwnedFd::from(blocked));
    cluster.launch_with_log(2, std::fs::File::options().write(true).open("/dev/full").unwrap());
    cluster.wait_all_serving().await;
    wait_all_connected(&cluster).await;
    let client = cluster.at(0);
    create_fast(&client).await;
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    tokenize(&client, "cards", &nth_card(1)).await.unwrap();

    std::fs::remove_dir_all(cluster.nodes[0].dir.join("data")).unwrap();
    assert_eq!(reason(tokenize(&client, "cards", &nth_card(2)).await), Reason::Storage);
    wait_for_log(&cluster, 0, "was deleted, moved or replaced").await;
    assert_unhealthy(&cluster, "data_deleted");
    assert_unhealthy(&cluster, "log_dropped");
    sign(&cluster.client("payouts-1"), message_params("by the nodes without logs")).await.unwrap();
    (1..3).for_each(|i| cluster.stop(i));
}
