//! Sinks that are unavailable, slow, misconfigured or gone, and nodes and servers that crash during delivery.

use crate::harness::certs::write_secret;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::sinks::{self, Nats, Receiver, SECRET, ScriptedResponse, from_the_beginning};
use crate::harness::telemetry;
use crate::harness::wait::wait_for;
use crate::key_retirement::tally;
use std::collections::BTreeSet;
use std::time::Duration;
use tally_client::{RequestParams, SinkInfo};
use tally_domain::Reason;

const HOUR_MS: u64 = 3_600_000;
const REQUESTS: &str = "events = [\"request\"]";

/// Only the first node runs: it needs no other to refuse a request.
pub(super) async fn start(cluster: &mut Cluster, ahead_ms: u64) {
    cluster.launch(0, &[("TALLY_TEST_CLOCK_OFFSET_MS", &ahead_ms.to_string())]);
    cluster.wait_serving(0).await;
}

/// Sends `count` failing requests, each producing two events. Returns all request events so far.
pub(super) async fn send_failing_requests(cluster: &Cluster, count: usize) -> Vec<String> {
    let client = cluster.at(0);
    for _ in 0..count {
        let intent = client.sign_intent(RequestParams::sign_message(key("none"), b"hello".to_vec())).unwrap();
        assert_eq!(reason(client.sign(&intent).await), Reason::KeyNotFound);
    }
    sinks::read(cluster, 0, from_the_beginning(&["request"])).await
}

pub(super) async fn wait_for_sink(cluster: &Cluster, name: &str, holds: impl Fn(&SinkInfo) -> bool) -> SinkInfo {
    let found =
        async || cluster.at(0).node().await.ok()?.sinks.into_iter().find(|sink| sink.name == name && holds(sink));
    wait_for(&format!("sink {name} has the expected state"), found).await
}

pub(super) async fn fault(cluster: &Cluster, name: &str) -> String {
    wait_for_sink(cluster, name, |sink| sink.failing.is_some()).await.failing.unwrap().1
}

/// Removes duplicates, preserving the order of first arrival.
pub(super) fn deduplicate(bodies: &[String]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    bodies.iter().filter(|body| seen.insert(*body)).cloned().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faulty_sink_is_reported_blocks_nothing_and_loses_no_events() {
    let mut cluster = Cluster::prepare(3);
    let receiver = Receiver::start(None).await;
    let stranger = Receiver::start(Some(&crate::harness::certs::Authority::new().issue("spiffe://other/x"))).await;
    let responses = [
        ("away", ScriptedResponse::Status(503)),
        ("slow", ScriptedResponse::Delayed(Duration::from_secs(3_600))),
        ("moved", ScriptedResponse::WithHeader(307, "location", receiver.url("elsewhere"))),
        ("busy", ScriptedResponse::WithHeader(429, "retry-after", "7200".into())),
        ("gone", ScriptedResponse::Status(410)),
    ];
    let mut config: String = responses.iter().map(|(name, _)| receiver.webhook(name, REQUESTS)).collect();
    responses.into_iter().for_each(|(name, response)| receiver.set_response(name, response));
    config += &stranger.webhook("stranger", REQUESTS);
    let by_name = stranger.webhook("private", REQUESTS).replace("127.0.0.1", "localhost");
    config += &by_name.replace("allow = [\"127.0.0.0/8\"]\n", "");
    sinks::configure(&cluster, 0, &config);
    start(&mut cluster, 0).await;
    let emitted = send_failing_requests(&cluster, 3).await;

    assert!(
        fault(&cluster, "moved").await.contains("redirects are not followed")
            && receiver.deliveries("elsewhere").is_empty()
    );
    let private = fault(&cluster, "private").await;
    assert!(private.contains("is a private address") && private.contains("to `allow`"), "{private}");
    assert!(fault(&cluster, "stranger").await.contains("the TLS handshake with"));
    assert!(stranger.deliveries("stranger").is_empty() && stranger.deliveries("private").is_empty());
    let busy = wait_for_sink(&cluster, "busy", |sink| sink.failing.is_some()).await;
    assert!(busy.next_try.unwrap() >= busy.failing.unwrap().0.plus(2 * HOUR_MS));
    assert!(wait_for_sink(&cluster, "gone", |sink| sink.paused).await.behind_leaves > 0);
    assert_eq!(fault(&cluster, "slow").await, "no answer within 15 s");
    assert_eq!([receiver.deliveries("gone").len(), receiver.deliveries("busy").len()], [1, 1]);
    let tries = receiver.wait_for_count("away", 3).await;
    assert!(
        tries.iter().all(|one| one.body == emitted[0] && one.verifies(SECRET)),
        "nothing overtakes, and each is signed anew"
    );
    assert_ne!(tries[0].header("webhook-timestamp"), tries[2].header("webhook-timestamp"));
    assert_eq!(telemetry::metric_value(&cluster, 0, "tally_sink_paused{sink=\"gone\"}"), 1.0);
    assert!(telemetry::metric_value(&cluster, 0, "tally_sink_lag_seconds{sink=\"away\"}") > 0.0);
    assert!(tally(&cluster, "node status").1["not_well"].to_string().contains("sink gone of node-1 is paused"));
    assert!(!cluster.log_of(0).contains("keeps to itself") && !cluster.log_of(0).contains("/moved"));

    sink_is_unreachable_for_a_day_and_a_week(&mut cluster, &receiver, &emitted).await;
    a_reload_moves_a_sink_and_changes_its_secret(&mut cluster, &receiver, &emitted).await;
}

async fn sink_is_unreachable_for_a_day_and_a_week(cluster: &mut Cluster, receiver: &Receiver, emitted: &[String]) {
    cluster.stop(0);
    start(cluster, 24 * HOUR_MS).await;
    let unreachable = wait_for_sink(cluster, "away", |sink| sink.failing.is_some()).await;
    let waits = unreachable.next_try.unwrap().0 - unreachable.failing.unwrap().0.0;
    assert!((25 * HOUR_MS..26 * HOUR_MS).contains(&waits), "after a day it is tried each hour: {waits}");
    cluster.stop(0);
    start(cluster, 7 * 24 * HOUR_MS).await;
    wait_for_sink(cluster, "away", |sink| sink.paused).await;
    for name in ["away", "slow", "moved", "busy", "gone"] {
        receiver.set_response(name, ScriptedResponse::Status(204));
    }
    cluster.sighup(0);
    for name in ["away", "slow", "moved", "busy", "gone"] {
        assert_eq!(deduplicate(&receiver.receive_until(name, emitted.last().unwrap()).await), emitted, "{name}");
        wait_for_sink(cluster, name, |sink| sink.failing.is_none() && sink.behind_leaves == 0).await;
    }
    cluster.stop(0);
}

async fn a_reload_moves_a_sink_and_changes_its_secret(cluster: &mut Cluster, receiver: &Receiver, emitted: &[String]) {
    let next = "whsec_c2Vjb25kIHNlY3JldCwgb2YgMjQgYnl0ZXMgYW5kIG1vcmU=";
    write_secret(&cluster.nodes[0].dir.join("both"), format!("{SECRET}\r\n{next}\r\n").as_bytes());
    let before = receiver.deliveries("gone").len();
    let usual = receiver.webhook("gone", REQUESTS);
    sinks::configure(cluster, 0, &usual);
    start(cluster, 0).await;
    for (wrong, reported) in [
        (usual.replace("allow = [\"127.0.0.0/8\"]", "allow = [\"10.0.0.0/8\"]"), "add \"127.0.0.1/32\" to `allow`"),
        (usual.replace("allow = [\"127.0.0.0/8\"]", ""), "use https://"),
        (usual.replace("\"secret\"", "\"node.pem\""), "others can read it"),
        (usual.replace("\"secret\"", "\"password\""), "`whsec_`"),
        (usual.replace("\"request\"", "\"signed\""), "no event has the type `signed`"),
        (usual.replace("\"webhook\"", "\"slack\""), "`url_file`"),
        (usual.replace("[\"*\"]", "[\"acmee\"]"), "the tenant `acmee` has no client"),
        (usual.clone() + "since = \"node-1/999999\"", "has only"),
        (usual.clone() + "since = \"node-2/0\"", "the cursor belongs to node-2"),
    ] {
        sinks::configure(cluster, 0, &wrong);
        cluster.sighup(0);
        let refused = async || cluster.at(0).node().await.ok()?.work.reload?.1.filter(|fault| fault.contains(reported));
        assert!(!wait_for(&format!("the reload is refused with {reported}"), refused).await.contains(sinks::PASSWORD));
        assert_eq!(cluster.at(0).node().await.unwrap().sinks.len(), 1, "what ran goes on");
    }
    sinks::configure(cluster, 0, &(usual.clone() + "since = \"node-1/999999\""));
    cluster.stop(0);
    start(cluster, 0).await;
    assert!(
        wait_for_sink(cluster, "gone", |sink| sink.paused).await.failing.unwrap().1.contains("has only"),
        "the node starts"
    );
    let cursor = emitted[1].parse::<serde_json::Value>().unwrap()["cursor"].to_string();
    sinks::configure(cluster, 0, &(usual.replace("\"secret\"", "\"both\"") + &format!("since = {cursor}")));
    cluster.sighup(0);
    let again = receiver.wait_for_count("gone", before + emitted.len() - 2).await.split_off(before);
    assert!(again.iter().map(|one| &one.body).eq(&emitted[2..]));
    assert!(again.iter().all(|one| one.verifies(SECRET) && one.verifies(next)));
    // An unchanged `since` does not reposition the sink again after a restart.
    wait_for_sink(cluster, "gone", |sink| sink.behind_leaves == 0).await;
    cluster.stop(0);
    start(cluster, 0).await;
    let more = send_failing_requests(cluster, 1).await;
    assert_eq!(receiver.receive_until("gone", more.last().unwrap()).await[before..], more[2..]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_is_lost_when_node_or_server_is_killed_during_delivery() {
    let mut cluster = Cluster::prepare(3);
    let receiver = Receiver::start(None).await;
    let mut nats = Nats::start(&cluster).await;
    receiver.set_response("ledger", ScriptedResponse::Delayed(Duration::from_millis(20)));
    sinks::configure(&cluster, 0, &(receiver.webhook("ledger", REQUESTS) + &nats.sink(REQUESTS)));
    start(&mut cluster, 0).await;
    send_failing_requests(&cluster, 1).await;
    assert!(fault(&cluster, "nats").await.contains("no stream matches tally.events.acme.request.asked.v1"));
    nats.make_stream().await;
    for round in 0..4 {
        send_failing_requests(&cluster, 20).await;
        if round == 1 {
            nats.kill();
            send_failing_requests(&cluster, 5).await;
            fault(&cluster, "nats").await;
            nats.launch().await;
        }
        // Kill the node while a delivery is in flight and unacknowledged.
        receiver.set_response("ledger", ScriptedResponse::Delayed(Duration::from_secs(3_600)));
        let count = receiver.deliveries("ledger").len();
        send_failing_requests(&cluster, 5).await;
        receiver.wait_for_count("ledger", count + 1).await;
        cluster.kill(0);
        receiver.set_response("ledger", ScriptedResponse::Delayed(Duration::from_millis(20)));
        start(&mut cluster, 0).await;
    }
    let emitted = send_failing_requests(&cluster, 1).await;
    let got = receiver.receive_until("ledger", emitted.last().unwrap()).await;
    assert_eq!(deduplicate(&got), emitted);
    let ids: BTreeSet<_> =
        receiver.deliveries("ledger").iter().map(|one| one.header("webhook-id").to_owned()).collect();
    assert!(ids.len() == emitted.len() && got.len() >= emitted.len() + 4, "ids say which came twice");
    let (_, stored): (Vec<_>, Vec<_>) = nats.receive_until(emitted.last().unwrap()).await.into_iter().unzip();
    assert_eq!(stored, emitted, "the stream drops repeats by their ids");
    assert!(!cluster.log_of(0).contains(sinks::PASSWORD));
}
