//! Direct signing under a velocity limit, which takes two calls from edition 3 on. The first node leads.

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::vault::verify_audit_logs;
use crate::harness::wait::wait_until;
use crate::presignatures::wait_pool_filled;
use crate::signing::export_logs;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_audit::event::{Event, EventBody};
use tally_client::together;
use tally_domain::RequestId;

/// Large enough that the leader's partitions never fill up.
const LIMITS: &str = r#"
[[limit]]
id = "fast-hour"
key = "fast"
action = "sign_message"
count = 900
per = "1h"

[[limit]]
id = "hot-usdc-day"
key = "hot"
asset = "USDC"
max = "900"
per = "24h"
"#;

/// A node crashes at the failpoint that this file names.
fn failpoint_file(cluster: &Cluster, i: usize) -> PathBuf {
    cluster.nodes[i].dir.join("failpoint")
}

fn launch(cluster: &mut Cluster, i: usize) {
    let file = failpoint_file(cluster, i);
    cluster.launch(i, &[("TALLY_FAILPOINT_FILE", file.to_str().unwrap())]);
}

/// Three signers and two witnesses.
async fn start() -> Cluster {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: Some(LIMITS) });
    cluster.enable_presignatures();
    (0..5).for_each(|i| launch(&mut cluster, i));
    cluster.wait_all_serving().await;
    cluster
}

/// How often a node has been through a stage of signing.
async fn stage_count(cluster: &Cluster, i: usize, stage: &str) -> u64 {
    let stages = cluster.at(i).node().await.unwrap().work.stages;
    stages.iter().filter(|s| s.session == "sign" && s.stage == stage).map(|s| s.count).sum()
}

/// Whether every node has logged the results of these requests.
async fn all_have_results(cluster: &Cluster, requests: &BTreeSet<RequestId>) -> bool {
    let completed = |entry: &Vec<u8>| match Event::from_entry(entry).unwrap().body {
        EventBody::Completed { request_id, .. } => Some(request_id),
        _ => None,
    };
    export_logs(cluster).await.iter().all(|log| requests.is_subset(&log.entries.iter().filter_map(completed).collect()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_schemes_sign_in_two_calls_and_every_node_gets_the_result() {
    let cluster = start().await;
    let leader = cluster.at(0);
    let fast = create_fast(&leader).await;
    let hot = create_hot(&leader).await;
    let mut requests = BTreeSet::new();
    // The first signature with each key runs a session, and creates the demand for presignatures.
    for n in 0..3 {
        let [message, payment] = [message_params("limited"), pay(n, 1)].map(|p| leader.sign_intent(p).unwrap());
        verify_ed25519(&fast, b"limited", &leader.sign(&message).await.unwrap().signature);
        assert_eq!(recover_public_key(&leader.sign(&payment).await.unwrap()), hot);
        if n > 0 {
            requests.extend([message.request_id(), payment.request_id()]);
        }
        assert_eq!(stage_count(&cluster, 0, "exchange").await, 2 * n);
        wait_pool_filled(&cluster, "fast").await;
        wait_pool_filled(&cluster, "hot").await;
    }
    wait_until("every node has the results", async || all_have_results(&cluster, &requests).await).await;
    let reports = verify_audit_logs(&cluster).await;
    assert_eq!(reports.iter().map(|report| report.releases).sum::<u64>(), 12, "one attempt for each request");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_that_reaches_three_leaders_counts_once() {
    let cluster = start().await;
    let [first, second, third] = [0, 1, 2].map(|i| cluster.at(i));
    create_hot(&first).await;
    // This creates the demand for presignatures, with which each leader could vote early.
    for (nonce, leader) in (0..).zip([&third, &second, &first]) {
        leader.sign(&leader.sign_intent(pay(nonce, 1)).unwrap()).await.unwrap();
    }
    for nonce in 3..6 {
        wait_pool_filled(&cluster, "hot").await;
        let intent = first.sign_intent(pay(nonce, 1)).unwrap();
        let responses = tokio::join!(first.sign(&intent), second.sign(&intent), third.sign(&intent));
        responses.0.or(responses.1).or(responses.2).unwrap();
    }
    let mut views = Vec::new();
    for i in 0..5 {
        views.push(cluster.at(i).limits().await.unwrap());
    }
    let limit = together(&views).into_iter().find(|limit| !limit.lines.is_empty()).unwrap();
    assert_eq!(limit.lines[0].used(), 6_000_000);
    verify_audit_logs(&cluster).await;
}

/// The third signer is down, so the second is the member. It writes its partial signature and the result in one batch.
///
/// The key is an ECDSA key, because its demand for presignatures outlasts the member's wait for a refill that the
/// leader's crash has interrupted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_at_any_write_of_the_two_calls_leaves_one_result() {
    let mut cluster = start().await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    cluster.stop(2);
    let mut payments = (0..).map(|nonce| client.sign_intent(pay(nonce, 1)).unwrap());
    for (victim, write) in [(0, "vote"), (1, "vote"), (0, "release"), (1, "release"), (0, "complete")] {
        for place in ["before", "after"].map(|moment| format!("{write}.{moment}")) {
            // After a restart, this creates demand at the leader, or shows it that the member's presignatures are gone.
            let demand = payments.next().unwrap();
            cluster.at(0).sign(&demand).await.unwrap();
            // The member has left any session once it returns the result.
            cluster.at(1).sign(&demand).await.unwrap();
            wait_pool_filled(&cluster, "hot").await;

            let intent = payments.next().unwrap();
            let survivor = 1 - victim;
            let sessions = stage_count(&cluster, survivor, "hello").await;
            std::fs::write(failpoint_file(&cluster, victim), &place).unwrap();
            assert!(cluster.at(0).sign(&intent).await.is_err(), "node {victim} at {place}");
            cluster.wait_for_crash(victim).await;
            assert_eq!(stage_count(&cluster, survivor, "hello").await, sessions, "node {victim} at {place}");
            std::fs::remove_file(failpoint_file(&cluster, victim)).unwrap();
            launch(&mut cluster, victim);
            cluster.wait_serving(victim).await;

            let signed = client.sign(&intent).await.unwrap();
            assert_eq!(recover_public_key(&signed), hot, "node {victim} at {place}");
            assert_eq!(client.rotated(1).sign(&intent).await.unwrap(), signed, "node {victim} at {place}");
        }
    }
    launch(&mut cluster, 2);
    cluster.wait_serving(2).await;
    verify_audit_logs(&cluster).await;
}
