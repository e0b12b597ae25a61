//! Unreachable nodes. With t live nodes, signing works. With fewer, requests fail with a reason and leave nothing half
//! done.

use crate::freezes::{freeze, key_scope, wait_for_freezes};
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::states::wait_all_connected;
use crate::harness::telemetry;
use crate::harness::wait::wait_until;
use tally_client::{RequestParams, RequestState};
use tally_domain::{KeySpec, NodeName, Purpose, Reason, RequestId, Scheme, Threshold};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_signs_with_one_node_down_and_refuses_with_two_until_they_return() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let fast = create_fast(&client).await;

    cluster.kill(1);
    for i in 0..4 {
        let text = format!("without node 2, {i}");
        let reported = sign(&cluster.at(i % 2 * 2), message_params(&text)).await.unwrap();
        verify_ed25519(&fast, text.as_bytes(), &reported.signature);
    }

    let reached = |peer: &str| format!("tally_peer_reachable{{peer=\"{peer}\"}}");
    wait_until("node 1 reports node 2 as unreachable", async || {
        telemetry::metric_value(&cluster, 0, &reached("node-2")) == 0.0
    })
    .await;
    assert_eq!(telemetry::metric_value(&cluster, 0, &reached("node-3")), 1.0);

    cluster.kill(2);
    let id = RequestId([9; 16]);
    let intent = client.sign_intent(message_params("later").request_id(id)).unwrap();
    assert_eq!(reason(cluster.at(0).sign(&intent).await), Reason::Signers);
    assert!(matches!(cluster.at(0).request(id).await.unwrap().state, RequestState::Received));
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let create = client.sign_intent(RequestParams::create_key(key("new"), spec)).unwrap();
    assert_eq!(reason(cluster.at(0).create_key(&create).await), Reason::Participants);

    for i in [1, 2] {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    }
    wait_all_connected(&cluster).await;
    let reported = client.sign(&intent).await.unwrap();
    verify_ed25519(&fast, b"later", &reported.signature);
    client.create_key(&create).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_unresponsive_node_is_skipped_and_two_are_named_in_the_error() {
    let cluster = Cluster::start_with_production_timings().await;
    let client = cluster.client("payouts-1");
    let fast = create_fast(&client).await;
    cluster.set_paused(1, true);
    for n in 0..3 {
        let text = format!("silent node 2, {n}");
        let reported = sign(&cluster.at(0), message_params(&text)).await.unwrap();
        verify_ed25519(&fast, text.as_bytes(), &reported.signature);
    }
    cluster.set_paused(2, true);
    let id = RequestId([5; 16]);
    let intent = client.sign_intent(message_params("nobody there").request_id(id)).unwrap();
    assert_eq!(reason(cluster.at(0).sign(&intent).await), Reason::Signers);
    cluster.set_paused(1, false);
    cluster.set_paused(2, false);
    let reported = client.sign(&intent).await.unwrap();
    verify_ed25519(&fast, b"nobody there", &reported.signature);
}

/// The first node stays stopped until both calls have been answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_signs_and_freezes_at_another_node_while_the_first_one_hangs() {
    let cluster = Cluster::start_with_production_timings().await;
    let fast = create_fast(&cluster.client("payouts-1")).await;
    cluster.set_paused(0, true);
    // Use a new client for each call, as each CLI command does.
    let reported = sign(&cluster.client("payouts-1"), message_params("the first hangs")).await.unwrap();
    verify_ed25519(&fast, b"the first hangs", &reported.signature);
    let client = cluster.client("payouts-1");
    let frozen = freeze(&client, &key_scope("fast")).await.unwrap();
    assert_ne!(frozen.freeze.name.by.as_str(), "node-1");
    assert!(frozen.told.waiting.iter().any(|node| node.as_str() == "node-1"), "{frozen:?}");
    // One node of three that has missed the freeze cannot sign alone, but two could.
    let mut reported = frozen.clone();
    reported.told.waiting = ["node-1"].map(|node| NodeName::parse(node).unwrap()).into();
    assert_eq!(client.not_yet_stopped(&reported).await.unwrap(), []);
    reported.told.waiting.push(NodeName::parse("node-3").unwrap());
    assert_eq!(client.not_yet_stopped(&reported).await.unwrap(), [key("fast")]);
    // The node receives the freeze once it responds again.
    cluster.set_paused(0, false);
    wait_for_freezes(&cluster, 0, 1).await;
}

/// The signer falls silent in the middle of a session, where that is noticed only when its next message is due. Each
/// stage has its own timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signer_that_stalls_mid_session_is_reported_within_the_timeout_and_another_signs() {
    let mut cluster = Cluster::prepare(3);
    cluster.production_timings();
    let silent = cluster.nodes[1].dir.join("silent");
    for i in 0..3 {
        let env = [("TALLY_SILENT", silent.to_str().unwrap())];
        cluster.launch(i, if i == 1 { &env } else { &[] });
    }
    cluster.wait_all_serving().await;
    let client = cluster.at(0);
    let fast = create_fast(&client).await;
    for stage in ["hello", "offline", "vote"] {
        std::fs::write(&silent, stage).unwrap();
        let named = |log: &str| {
            let failed = log.lines().filter(|line| line.contains("session failed") && line.contains("SIGNERS"));
            let here =
                |line: &str| line.contains(&format!("\"{stage}\"")) && line.contains("missing=[NodeName(node-2)]");
            failed.into_iter().any(here)
        };
        // Signers are chosen at random, so node 2 is eventually among them.
        for n in 0..20 {
            let text = format!("silent from {stage} on, {n}");
            let reported = sign(&client, message_params(&text)).await.unwrap();
            verify_ed25519(&fast, text.as_bytes(), &reported.signature);
            if named(&cluster.log_of(0)) {
                break;
            }
        }
        assert!(named(&cluster.log_of(0)), "{stage}: {}", cluster.log_of(0));
    }
    // Missing responses are counted, but no node is blamed.
    let numbers = telemetry::node_metrics(&cluster, 0);
    let of = |metric: &str| telemetry::value(&numbers, &format!("{metric}{{peer=\"node-2\"}}"));
    assert!(of("tally_missing_total") >= 3.0 && of("tally_blame_total") == 0.0, "{numbers}");
    let failed = "tally_session_failures_total{session=\"sign\",reason=\"SIGNERS\"}";
    assert!(telemetry::value(&numbers, failed) >= 3.0);
    std::fs::remove_file(&silent).unwrap();
    sign(&cluster.at(1), message_params("heard again")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_request_can_be_followed_through_the_logs_of_all_its_nodes() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let id = RequestId([0xab; 16]);
    // The request cannot complete: node 2 crashes before its vote, and node 3 is down.
    cluster.kill(2);
    cluster.kill(1);
    cluster.launch(1, &[("TALLY_FAILPOINT", "vote.before")]);
    cluster.wait_serving(1).await;
    assert_eq!(reason(sign(&cluster.at(0), message_params("traced").request_id(id)).await), Reason::Signers);
    cluster.wait_for_crash(1).await;
    let leader = cluster.log_of(0);
    let member = cluster.log_of(1);
    assert!(leader.contains(&format!("request=\"{id}\"")), "{leader}");
    assert!(member.contains(&format!("request=\"{id}\"")), "{member}");
}
