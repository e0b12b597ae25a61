//! Distinguishes a slow node from a hung one with a cheap liveness probe. A stopped process leaves its connections open
//! but never responds on them.

use crate::channel::Link;
use crate::error::ClientError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Timeouts for failing over to another node. Failing over from a node that is only busy is harmless, because a retry
/// sends the same envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProbeTimeouts {
    /// Time to wait for the response before sending a liveness probe.
    probe_after: Duration,
    /// Time to wait for the probe after another node has answered one, which rules out a slow network or client.
    grace: Duration,
}

impl ProbeTimeouts {
    /// The default. Signing and connecting each take tens of milliseconds. With a hung node, signing takes a second in
    /// total.
    pub(crate) const DEFAULT: Self =
        Self { probe_after: Duration::from_millis(250), grace: Duration::from_millis(400) };

    /// For freezes. The key can sign until it is frozen, and freezing at two nodes is harmless.
    pub(crate) const URGENT: Self = Self { probe_after: Duration::from_millis(50), grace: Duration::from_millis(150) };

    /// For expensive work that a second node would have to restart, and for work that no other node can do.
    pub(crate) const LONG: Self = Self { probe_after: Duration::from_secs(1), grace: Duration::from_secs(2) };
}

/// Delay before the other nodes are probed too. It avoids connecting to them when the node is only busy.
const HEAD_START: Duration = Duration::from_millis(50);

/// Interval between liveness probes of a responsive node.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Period during which a node that hung is tried last.
const DEMOTION_PERIOD: Duration = Duration::from_secs(10);

/// Completes once the called node is considered hung: it does not answer a liveness probe although another node does.
pub(crate) async fn detect_hang(link: &Link, others: &[Link], timeouts: ProbeTimeouts) {
    sleep(timeouts.probe_after).await;
    loop {
        let mut probe = std::pin::pin!(shared_probe(link));
        if timeout(HEAD_START, &mut probe).await.is_err() {
            tokio::select! {
                biased;
                () = &mut probe => {}
                () = any_alive(others) => if timeout(timeouts.grace, &mut probe).await.is_err() {
                    return;
                },
            }
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// Completes when a liveness probe of the node next ends. Between distant nodes, every signature lasts long enough for
/// a probe, and one probe for each would use up the connection's streams.
async fn shared_probe(link: &Link) {
    let needed_at = Instant::now();
    let mut last_probe = link.last_probe.lock().await;
    if last_probe.is_none_or(|ended_at| ended_at <= needed_at) {
        is_alive(link.channel()).await;
        *last_probe = Some(Instant::now());
    }
}

/// Whether the node ended the call because its disk does not respond.
pub(crate) fn is_disk_stall(error: &ClientError) -> bool {
    error.refused().is_some_and(|refused| refused.metadata.contains_key("disk"))
}

/// Completes once the node reports that its disk does not respond. An open stream gets no such error by itself.
pub(crate) async fn detect_disk_stall(link: &Link) {
    let mut health = HealthClient::new(link.timed(PROBE_INTERVAL).with_failover(true));
    loop {
        sleep(PROBE_INTERVAL / 2).await;
        let response = health.check(HealthCheckRequest { service: String::new() }).await;
        if response.is_err_and(|status| is_disk_stall(&ClientError::from_status(&link.endpoint, &status))) {
            return;
        }
    }
}

/// Whether the node responds at all. An error counts, because the node may have no health service. A failed connection
/// returns `false`, but does not mark the node as hung.
async fn is_alive(channel: Channel) -> bool {
    let response = HealthClient::new(channel).check(HealthCheckRequest { service: String::new() }).await;
    response.err().is_none_or(|status| std::error::Error::source(&status).is_none())
}

/// Completes when any of these nodes answers a liveness probe.
async fn any_alive(others: &[Link]) {
    let mut probes: JoinSet<_> = others.iter().map(|link| is_alive(link.channel())).collect();
    while let Some(response) = probes.join_next().await {
        if response.is_ok_and(|alive| alive) {
            return;
        }
    }
    std::future::pending().await
}

/// The endpoints that hung, and when. Shared by the clones of a client, with at most one entry per profile endpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct HungNodes(Arc<Mutex<HashMap<Arc<str>, Instant>>>);

impl HungNodes {
    /// Remembers that this node hangs.
    pub(crate) fn mark(&self, link: &Link) {
        self.0.lock().insert(link.endpoint.clone(), Instant::now());
    }

    /// Forgets that this node hung, because it has answered.
    pub(crate) fn clear(&self, link: &Link) {
        self.0.lock().remove(&link.endpoint);
    }

    /// Returns the indices of all links in the order to try them, with recently hung nodes last.
    pub(crate) fn call_order(&self, links: &[Link]) -> Vec<usize> {
        let hung = self.0.lock();
        let is_hung = |link: &Link| hung.get(&link.endpoint).is_some_and(|since| since.elapsed() < DEMOTION_PERIOD);
        let mut order: Vec<usize> = (0..links.len()).collect();
        order.sort_by_key(|index| links.get(*index).is_some_and(is_hung));
        order
    }
}
