//! States that a test waits for before it makes its one attempt, and a way to let time pass without waiting.

use super::admins::now;
use super::approvers::poll_request;
use super::cluster::Cluster;
use super::requests::key;
use super::telemetry;
use super::wait::wait_until;
use tally_client::{Client, KeyInfo};
use tally_domain::UnixMillis;

/// A span in seconds that no test outlasts on any machine. A test ends it with [`restart_ahead`] and [`AHEAD_MS`].
pub const LONG_S: u64 = 150;

/// More than [`LONG_S`], and less than the five minutes for which a client's intent is valid.
pub const AHEAD_MS: u64 = 160_000;

/// Waits until every node reaches all of its peers.
pub async fn wait_all_connected(cluster: &Cluster) {
    for i in 0..cluster.nodes.len() {
        let reaches_all = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|peer| peer.reachable));
        poll_request(cluster, i, "it must reach its peers", reaches_all).await;
    }
}

/// Waits until these nodes have no active sessions or requests. A client gets its error before every member has left
/// the failed session, and a member that has not left rejects the next attempt.
pub async fn wait_sessions_idle(cluster: &Cluster, nodes: impl IntoIterator<Item = usize>) {
    for i in nodes {
        wait_until(&format!("the sessions of node {i} end"), async || {
            let metrics = telemetry::node_metrics(cluster, i);
            ["tally_sessions", "tally_requests_inflight"].iter().all(|series| telemetry::value(&metrics, series) == 0.0)
        })
        .await;
    }
}

/// Waits until node `i` knows a key as active.
pub async fn wait_key_active(cluster: &Cluster, i: usize, name: &str) -> KeyInfo {
    let active = async |c: Client| c.key(&key(name)).await.ok().filter(|key| key.state == "active");
    poll_request(cluster, i, &format!("key {name} must be active"), active).await
}

/// Waits until this machine's clock has passed an instant that the product has set, such as an expiry.
pub async fn wait_for_clock(instant: UnixMillis) {
    wait_until(&format!("the clock passes {instant}"), async || now() > instant).await;
}

/// Restarts all nodes with their clocks `ms` ahead of this machine's.
pub async fn restart_ahead(cluster: &mut Cluster, ms: u64) {
    let nodes = 0..cluster.nodes.len();
    nodes.clone().for_each(|i| cluster.stop(i));
    nodes.for_each(|i| cluster.launch(i, &[("TALLY_TEST_CLOCK_OFFSET_MS", &ms.to_string())]));
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
}
