//! A node that has no record of a signature does not deny that it exists.

use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::states::{restart_ahead, wait_all_connected, wait_key_active, wait_sessions_idle};
use crate::harness::wait::wait_until;
use crate::harness::{admins, programs, released};
use crate::rollback::wait_accepted;
use tally_client::{Client, SignedIntent};
use tally_domain::{Reason, Refusal};

const HOUR_MS: u64 = 3_600_000;

/// Has a request denied, and returns the denial's warning.
async fn warning(client: &Client, intent: &SignedIntent, expected: Reason) -> Option<String> {
    let error = client.sign(intent).await.unwrap_err();
    let refused = error.refused().unwrap();
    assert_eq!(refused.reason, expected);
    refused.metadata.get(Refusal::MAY_BE_SIGNED_KEY).cloned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_missed_a_signature_returns_it_after_the_expiry_or_warns() {
    let mut cluster = Cluster::start().await;
    create_fast(&cluster.at(0)).await;
    cluster.kill(0);
    let [missed, unsent] = ["missed", "unsent"].map(|text| cluster.at(1).sign_intent(message_params(text)).unwrap());
    let signed = cluster.at(1).sign(&missed).await.unwrap();
    // A restart ends the announcement of the result.
    (1..3).for_each(|i| cluster.stop(i));
    (0..3).for_each(|i| cluster.launch(i, &[("TALLY_TEST_CLOCK_OFFSET_MS", &HOUR_MS.to_string())]));
    cluster.wait_all_serving().await;
    wait_all_connected(&cluster).await;
    cluster.kill(2);

    let leader = cluster.at(0);
    assert_eq!(reason(leader.request(missed.request_id()).await), Reason::RequestNotFound);
    assert_eq!(reason(cluster.client_at("reader", 0).sign(&missed).await), Reason::UnknownClient);
    assert_eq!(leader.sign(&missed).await.unwrap(), signed);
    let expiry = async |client: &Client| client.request_report(missed.request_id()).await.unwrap().intent_expires_at;
    assert_eq!(expiry(&leader).await, Some(missed.intent().expires_at));
    assert_eq!(expiry(&cluster.client_at("reader", 0)).await, None);

    assert_eq!(warning(&leader, &unsent, Reason::Expired).await, None);
    assert_eq!(reason(cluster.at(1).request(unsent.request_id()).await), Reason::RequestNotFound);
    leader.cancel_request(unsent.request_id()).await.unwrap();
    cluster.kill(1);
    assert!(warning(&leader, &unsent, Reason::Cancelled).await.unwrap().contains("node-2,node-3"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_machine_reports_the_ids_from_its_state_sync() {
    let mut cluster = Cluster::prepare(3);
    let first = admins::sign_first(&cluster, 720 * HOUR_MS);
    admins::set_delay(&cluster, 1);
    cluster = cluster.started().await;
    create_fast(&cluster.at(0)).await;
    let intent = cluster.at(0).sign_intent(message_params("before")).unwrap();
    let signed = cluster.at(0).sign(&intent).await.unwrap();
    wait_sessions_idle(&cluster, 0..3).await;
    cluster.replace_node(1, &first).await;

    let answer = cluster.at(1).used_ids(&key("fast"), &[intent.request_id()]).await.unwrap();
    assert_eq!(answer.used, [(intent.request_id(), Some(intent.intent().digest()))]);
    assert_eq!(answer.holder_sets[0].needed, 2);
    let too_many = [intent.request_id(); 129];
    assert_eq!(reason(cluster.at(1).used_ids(&key("fast"), &too_many).await), Reason::Oversized);
    restart_ahead(&mut cluster, HOUR_MS).await;
    assert_eq!(cluster.at(1).sign(&intent).await.unwrap(), signed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_nodes_report_used_ids_and_rule_out_a_signature() {
    let mut cluster = released::prepare_unsigned().started().await;
    create_fast(&cluster.at(0)).await;
    wait_key_active(&cluster, 1, "fast").await;
    let intent = cluster.at(1).sign_intent(message_params("old")).unwrap();
    cluster.at(1).sign(&intent).await.unwrap();
    let expired =
        cluster.at(0).sign_intent(message_params("late").issued_at(intent.intent().not_before.minus(HOUR_MS)));
    let expired = expired.unwrap();
    let answer = cluster.at(1).used_ids(&key("fast"), &[expired.request_id(), intent.request_id()]).await.unwrap();
    assert_eq!(answer.used, [(intent.request_id(), Some(intent.intent().digest()))]);
    assert_eq!(answer.holder_sets[0].needed, 2);

    cluster.stop(0);
    cluster.nodes[0].program = programs::path("tallyd");
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    wait_all_connected(&cluster).await;
    assert_eq!(warning(&cluster.at(0), &expired, Reason::Expired).await, None);
    assert!(cluster.at(0).node().await.unwrap().peers.iter().all(|peer| peer.reachable));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_request_cannot_be_cancelled_at_nodes_that_missed_or_forgot_it() {
    let mut cluster = Cluster::start().await;
    create_fast(&cluster.at(0)).await;
    wait_key_active(&cluster, 1, "fast").await;
    (0..2).for_each(|i| cluster.stop(i));
    let data = cluster.nodes[1].dir.join("data");
    let copy = cluster.nodes[1].dir.join("copy");
    assert!(std::process::Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    cluster.launch(1, &[]);
    cluster.wait_serving(1).await;
    let [intent, unsent] = ["lost", "unsent"].map(|text| cluster.at(1).sign_intent(message_params(text)).unwrap());
    cluster.at(1).sign(&intent).await.unwrap();
    wait_sessions_idle(&cluster, 1..3).await;

    cluster.stop(1);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    cluster.launch(1, &[]);
    wait_until("node-2 stops", async || cluster.at(1).node().await.is_ok_and(|node| node.recovering)).await;
    wait_until("node-3 fences it", async || cluster.at(2).node().await.unwrap().peers.iter().any(|p| p.fenced)).await;
    (1..3).for_each(|i| cluster.stop(i));
    for i in [0, 2] {
        assert!(cluster.nodes[i].tallyd().args(["--accept-restore", "node-2"]).output().unwrap().status.success());
    }
    let later = [("TALLY_TEST_CLOCK_OFFSET_MS", &*HOUR_MS.to_string())];
    (0..3).for_each(|i| cluster.launch(i, &later));
    cluster.wait_all_serving().await;
    wait_all_connected(&cluster).await;
    wait_accepted(&cluster, 1, &[0, 2]).await;
    assert!(cluster.at(1).used_ids(&key("fast"), &[]).await.unwrap().restored);
    assert_eq!(warning(&cluster.at(1), &unsent, Reason::Expired).await, None);
    cluster.at(1).cancel_request(unsent.request_id()).await.unwrap();

    cluster.stop(2);
    assert!(warning(&cluster.at(0), &intent, Reason::Expired).await.is_some());
    for i in 0..2 {
        assert_eq!(reason(cluster.at(i).once().cancel_request(intent.request_id()).await), Reason::InDoubt);
    }
    cluster.launch(2, &later);
    cluster.wait_serving(2).await;
    wait_all_connected(&cluster).await;
    assert_eq!(reason(cluster.at(0).cancel_request(intent.request_id()).await), Reason::AlreadySigned);
}
