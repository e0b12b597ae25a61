//! Panics in background work, and signals during startup.

use crate::harness::cluster::Cluster;
use crate::harness::requests::{message_params, sign};
use crate::harness::sinks::{self, Receiver};
use crate::harness::wait::wait_until;
use std::io::Write as _;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_a_background_task_or_thread_stops_the_node() {
    let mut cluster = Cluster::prepare(3);
    let selected = cluster.nodes[0].dir.join("panic");
    // The disk's monitor wakes more often with production timings.
    cluster.production_timings();
    for name in ["housekeeping", "reload", "health monitor", "TLS listener", "tally-disk"] {
        cluster.launch(0, &[("TALLY_PANIC", selected.to_str().unwrap())]);
        cluster.wait_serving(0).await;
        std::fs::write(&selected, name).unwrap();
        assert_eq!(cluster.exit_status(0).await.code(), Some(1));
        let log = cluster.log_of(0);
        assert!(log.contains(&format!("tallyd: the background task `{name}` crashed")), "{log}");
        assert!(!log.contains("simulated panic"), "a panic's message may contain secrets");
        std::fs::remove_file(&selected).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_that_panics_is_reported_and_restarted() {
    let mut cluster = Cluster::prepare(3);
    let receiver = Receiver::start(None).await;
    sinks::configure(&cluster, 0, &receiver.webhook("hook", "events = [\"request\"]"));
    let selected = cluster.nodes[0].dir.join("panic");
    std::fs::write(&selected, "sink").unwrap();
    cluster.launch(0, &[("TALLY_PANIC", selected.to_str().unwrap())]);
    cluster.wait_serving(0).await;
    let client = cluster.at(0);
    wait_until("the sink fails", async || client.node().await.unwrap().sinks[0].failing.is_some()).await;
    std::fs::remove_file(&selected).unwrap();
    sign(&client, message_params("no such key")).await.unwrap_err();
    receiver.wait_for_count("hook", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signals_during_startup_take_effect_afterwards() {
    let mut cluster = Cluster::prepare(3);
    start_and_signal(&mut cluster, Cluster::sighup);
    cluster.wait_serving(0).await;
    wait_until("the node reloads", async || cluster.log_of(0).contains("reloaded")).await;
    cluster.stop(0);

    start_and_signal(&mut cluster, Cluster::sigterm);
    assert!(cluster.exit_status(0).await.success());
}

/// Signals the first node while it reads its configuration, which is a named pipe for that moment.
fn start_and_signal(cluster: &mut Cluster, signal: fn(&Cluster, usize)) {
    let config = cluster.nodes[0].dir.join("node.toml");
    let saved = cluster.nodes[0].dir.join("saved.toml");
    std::fs::rename(&config, &saved).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&config).status().unwrap().success());
    cluster.launch(0, &[]);
    let mut pipe = std::fs::File::options().write(true).open(&config).unwrap();
    signal(cluster, 0);
    std::fs::rename(&saved, &config).unwrap();
    pipe.write_all(&std::fs::read(&config).unwrap()).unwrap();
}
