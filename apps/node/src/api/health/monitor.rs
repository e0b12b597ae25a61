//! Takes the health measurements in the background. Each has its own loop, so that one that hangs delays no other.

use super::{capacity, refresh};
use crate::clock::now;
use crate::node::Node;
use crate::timings::timings;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Bounds how long the free space is out of date.
const TICK: Duration = Duration::from_millis(500);

/// As often as the console reloads its certificate.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(60);

/// Only a fallback: the events that can block a limit trigger a scan.
const LIMIT_SCAN_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Bounds how long a warning outlasts the rotation that it asks for.
const DATA_KEY_INTERVAL: Duration = Duration::from_secs(60);

/// A scan can read a row for each card, and ordinary use takes months to fill a token bucket.
const TOKEN_SCAN_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Keeps the measurements current, until the node stops.
pub async fn monitor(node: Arc<Node>) {
    tokio::join!(
        probe_hsm(&node),
        scan_limits(&node),
        scan_tokens(&node),
        repeat(&node, DATA_KEY_INTERVAL, measure_data_keys),
        repeat(&node, TICK, |node| node.health.measure_space(&node.config)),
        repeat(&node, CERTIFICATE_INTERVAL, |node| node.health.read_certificates(&node.config)),
        repeat(&node, TICK, retry_failed_read),
    );
}

async fn probe_hsm(node: &Node) {
    loop {
        sleep(timings().hsm_probe).await;
        refresh::hsm(node).await;
    }
}

/// Ends an outage without waiting for the next report, which a load balancer might keep away from this node.
fn retry_failed_read(node: &Node) {
    let has_failed = node.health.measurements().read_error.is_some();
    if has_failed {
        refresh::read_store(node, refresh::StoreValues::Status);
    }
}

/// A limit becomes blocked when the clock is set back, a bundle extends its window, or state sync copies its buckets.
async fn scan_limits(node: &Arc<Node>) {
    let mut scanned = None;
    let mut scanned_at = Instant::now();
    let mut last_time = now();
    loop {
        let state = (node.bundle().digest(), node.state_sync.in_progress());
        let time = now();
        if scanned != Some(state) || time < last_time || scanned_at.elapsed() >= LIMIT_SCAN_INTERVAL {
            let is_done = off_runtime(node, |node| node.health.scan_limits(&node.bundle()).is_ok()).await;
            scanned = is_done.then_some(state);
            scanned_at = Instant::now();
        }
        last_time = time;
        sleep(TICK).await;
    }
}

fn measure_data_keys(node: &Node) {
    match capacity::worn_data_keys(node) {
        Ok(found) => node.health.measurements().worn_data_keys = found,
        Err(error) => tracing::warn!(%error, "cannot count the encryptions of data keys"),
    }
}

async fn scan_tokens(node: &Node) {
    loop {
        match capacity::crowded_domains(&node.sqlite).await {
            Ok(found) => node.health.measurements().crowded_domains = found,
            Err(error) => tracing::warn!(%error, "cannot count the issued card tokens"),
        }
        sleep(TOKEN_SCAN_INTERVAL).await;
    }
}

async fn repeat(node: &Arc<Node>, pause: Duration, measure: fn(&Node)) {
    loop {
        off_runtime(node, measure).await;
        sleep(pause).await;
    }
}

/// Runs blocking work on another thread. A panic is passed on to this task's supervisor.
async fn off_runtime<T: Default + Send + 'static>(node: &Arc<Node>, work: fn(&Node) -> T) -> T {
    let node = node.clone();
    match tokio::task::spawn_blocking(move || work(&node)).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        outcome => outcome.unwrap_or_default(),
    }
}
