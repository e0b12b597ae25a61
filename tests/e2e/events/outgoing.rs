//! Sinks whose outgoing process is killed, hangs or is missing.

use super::faults::{deduplicate, fault, send_failing_requests, start, wait_for_sink};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, message_params, sign};
use crate::harness::sinks::{self, Receiver, ScriptedResponse, from_the_beginning};
use crate::harness::wait::wait_until;
use crate::harness::{programs, telemetry};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::process::{Signal, kill_process};
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

const REQUESTS: &str = "events = [\"request\"]";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_is_lost_when_the_outgoing_process_is_killed_or_hangs() {
    let mut rng = StdRng::seed_from_u64(1);
    let cluster = Cluster::prepare(3);
    let receiver = Receiver::start(None).await;
    // A slow receiver keeps deliveries in flight.
    receiver.set_response("ledger", ScriptedResponse::Delayed(Duration::from_millis(50)));
    sinks::configure(&cluster, 0, &receiver.webhook("ledger", REQUESTS));
    let cluster = cluster.started().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    let mut signed = BTreeSet::new();
    let mut sign_some = async |count: usize| {
        for _ in 0..count {
            let intent = client.sign_intent(message_params("streamed")).unwrap();
            client.sign(&intent).await.unwrap();
            signed.insert(intent.request_id().to_string());
        }
    };
    // In the last round, the node has to replace a process that hangs.
    let endings = [Some(Signal::KILL), Some(Signal::CONT)].repeat(3);
    for ending in endings.into_iter().chain([None]) {
        let count = receiver.deliveries("ledger").len() + rng.random_range(2..6);
        sign_some(rng.random_range(3..8)).await;
        receiver.wait_for_count("ledger", count).await;
        let process = cluster.helper_pid(0, "outgoing").await;
        kill_process(process, Signal::STOP).unwrap();
        sign_some(rng.random_range(0..3)).await;
        ending.into_iter().for_each(|signal| kill_process(process, signal).unwrap());
    }
    sign_some(1).await;

    let logged = sinks::read(&cluster, 0, from_the_beginning(&["request"])).await;
    assert_eq!(deduplicate(&receiver.receive_until("ledger", logged.last().unwrap()).await), logged);
    // The client's own list does not depend on the node's event reader.
    let events = receiver.deliveries("ledger").into_iter().map(|delivery| delivery.json());
    let announced = events.filter(|event| event["type"] == "tally.request.signed.v1");
    assert_eq!(signed, announced.map(|event| event["data"]["request"].as_str().unwrap().to_owned()).collect());
    wait_for_sink(&cluster, "ledger", |sink| sink.failing.is_none() && sink.behind_leaves == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_helper_a_sink_fails_and_retention_waits_for_it() {
    // Hard links need the file system of the programs.
    let installed = tempfile::tempdir_in(tally_checkout::programs()).unwrap();
    let install = |name| fs::hard_link(programs::path(name), installed.path().join(name)).unwrap();
    install("tallyd");
    install("hsmd");
    let mut cluster = Cluster::prepare(1);
    cluster.nodes[0].program = installed.path().join("tallyd");
    cluster.enable_archive(0, Some("1s"));
    let receiver = Receiver::start(None).await;
    sinks::configure(&cluster, 0, &receiver.webhook("ledger", REQUESTS));
    let [(variable, digest)] = programs::digest_env();
    cluster.launch(0, &[(variable, &digest)]);
    cluster.wait_serving(0).await;
    assert!(fault(&cluster, "ledger").await.contains("the outgoing process is not running"));
    cluster.fill_segment(0).await;
    let held = cluster.wait_for_archive(0, |status| status.holds.iter().any(|hold| hold.kind == "sink")).await;
    assert_eq!(held.dropped_entries, 0);

    install("tally-helper");
    let logged = send_failing_requests(&cluster, 1).await;
    assert_eq!(receiver.receive_until("ledger", logged.last().unwrap()).await, logged);
    cluster.wait_for_archive(0, |status| status.dropped_entries > 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_with_the_nodes_key_fails_alone_and_a_new_process_ignores_a_refused_reload() {
    let mut cluster = Cluster::prepare(3);
    let receiver = Receiver::start(Some(&cluster.authority.issue("spiffe://test/receiver"))).await;
    let own_key = receiver.webhook("own", "cert = \"node.pem\"\nkey = \"node.key\"");
    sinks::configure(&cluster, 0, &(own_key + &receiver.webhook("ledger", REQUESTS)));
    start(&mut cluster, 0).await;
    let names_key = |(_, fault): &(_, String)| fault.contains("the node's own TLS key");
    wait_for_sink(&cluster, "own", |sink| sink.failing.as_ref().is_some_and(names_key)).await;

    sinks::configure(&cluster, 0, &receiver.webhook("ledger", REQUESTS).replace("\"secret\"", "\"password\""));
    cluster.sighup(0);
    wait_until("the reload is refused", async || cluster.log_of(0).contains("reload refused")).await;
    kill_process(cluster.helper_pid(0, "outgoing").await, Signal::KILL).unwrap();
    sign(&cluster.at(0), message_params("no such key")).await.unwrap_err();
    let delivered = || telemetry::metric_value(&cluster, 0, "tally_sink_events_total{sink=\"ledger\"}");
    wait_until("both events are counted", async || delivered() == 2.0).await;
    assert!(receiver.deliveries("own").is_empty());
}
