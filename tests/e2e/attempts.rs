//! Each request ID has one intent and one result, on every node and under concurrent calls.

use crate::harness::cluster::{Cluster, NODE_1, NODE_3};
use crate::harness::requests::*;
use tally_client::{RequestParams, RequestState};
use tally_domain::{KeySpec, Purpose, Reason, RequestId, Scheme, Threshold};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_id_has_one_result_on_all_nodes_and_rejects_other_content() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;

    let id = RequestId([7; 16]);
    let intent = client.sign_intent(message_params("once").request_id(id)).unwrap();
    let first = cluster.at(NODE_1).sign(&intent).await.unwrap();

    for i in 0..3 {
        assert_eq!(cluster.at(i).sign(&intent).await.unwrap(), first, "node {i}");
        let other = client.sign_intent(message_params("twice").request_id(id)).unwrap();
        assert_eq!(reason(cluster.at(i).sign(&other).await), Reason::RequestIdConflict, "node {i}");
    }

    let stored = client.request(id).await.unwrap();
    assert!(matches!(stored.state, RequestState::Completed(Some(s)) if *s == first));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_concurrent_leaders_produce_one_signature_per_request() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;

    let concurrent_calls = 6;
    for round in 1..=4u8 {
        let intent = client.sign_intent(message_params("race").request_id(RequestId([round; 16]))).unwrap();
        let racers = (0..concurrent_calls).map(|i| {
            let client = cluster.client("payouts-1").rotated(i);
            let intent = intent.clone();
            tokio::spawn(async move { client.sign(&intent).await.unwrap() })
        });
        let results = futures_util::future::join_all(racers).await;

        let first = results[0].as_ref().unwrap();
        assert!(results.iter().all(|r| r.as_ref().unwrap() == first), "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_creation_is_idempotent_and_another_request_cannot_reuse_the_name() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let intent = client.sign_intent(RequestParams::create_key(key("fast"), spec)).unwrap();

    let first = client.create_key(&intent).await.unwrap();
    for i in 0..3 {
        let again = cluster.at(i).create_key(&intent).await.unwrap();
        assert_eq!((&again.key.public_key, &again.rule), (&first.key.public_key, &first.rule));
    }

    let again = client.sign_intent(RequestParams::create_key(key("fast"), spec)).unwrap();
    assert_eq!(reason(client.create_key(&again).await), Reason::KeyExists);

    let wrong = KeySpec { threshold: Threshold::new(2, 2).unwrap(), ..spec };
    let refused = client.create_key(&client.sign_intent(RequestParams::create_key(key("two"), wrong)).unwrap()).await;
    assert_eq!(reason(refused), Reason::ParameterRange);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_1_refuses_an_ed25519_key_for_transactions() {
    let cluster = Cluster::prepare(3).with_edition(1).started().await;
    let client = cluster.client("payouts-1");
    let threshold = Threshold::new(2, 3).unwrap();
    let wrong = KeySpec { scheme: Scheme::Ed25519, threshold, purpose: Purpose::Transaction };
    let refused = client.create_key(&client.sign_intent(RequestParams::create_key(key("three"), wrong)).unwrap()).await;
    assert_eq!(reason(refused), Reason::KeyScheme);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_missed_a_result_refuses_other_content_and_then_gives_the_result() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;

    cluster.kill(NODE_3);
    let id = RequestId([8; 16]);
    let intent = client.sign_intent(message_params("the one").request_id(id)).unwrap();
    let first = cluster.at(NODE_1).sign(&intent).await.unwrap();
    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;

    let other = client.sign_intent(message_params("another").request_id(id)).unwrap();
    assert_eq!(reason(cluster.at(NODE_3).sign(&other).await), Reason::RequestIdConflict);
    assert_eq!(cluster.at(NODE_3).sign(&intent).await.unwrap(), first);
    assert_eq!(reason(cluster.at(NODE_3).sign(&other).await), Reason::RequestIdConflict);
}

/// The clocks of all nodes are offset from the client's clock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_clock_skew_of_minutes_is_tolerated_or_reported_with_its_size() {
    let mut cluster = Cluster::start().await;
    let minute_ms = 60_000;
    for (minutes, reported_skew) in [(4, None), (7, Some("behind")), (-7, Some("ahead of"))] {
        for i in 0..3 {
            cluster.kill(i);
            cluster.launch(i, &[("TALLY_TEST_CLOCK_OFFSET_MS", &i64::to_string(&(minutes * minute_ms)))]);
        }
        cluster.wait_all_serving().await;

        let client = cluster.client("payouts-1");
        let Some(way) = reported_skew else {
            create_fast(&client).await;
            sign(&client, message_params("four minutes are no danger")).await.unwrap();
            continue;
        };

        let refusal = sign(&client, message_params("when?")).await.unwrap_err();
        let refusal = refusal.refused().unwrap();
        assert!([Reason::Expired, Reason::TooEarly].contains(&refusal.reason), "{refusal:?}");
        let clock = &refusal.metadata["clock"];
        // The exact offset is not checked, because the call itself takes time.
        assert!(clock.starts_with("this machine's clock is ") && clock.contains(way), "{clock}");
        assert!(clock.contains(&format!("{}'s; set the clock", refusal.metadata["node"])), "{clock}");
    }
}
