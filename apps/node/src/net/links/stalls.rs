//! Finds out whether a peer that has not responded yet is waiting for its disk.

use super::Peers;
use crate::net::stall::{self, Delay};
use crate::net::wire::reply;
use crate::timings::timings;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;
use tally_domain::NodeName;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// The pause between two queries to a peer. It is short compared with the second that a freeze may take.
const QUERY_INTERVAL: Duration = Duration::from_millis(100);

impl Peers {
    /// Whether the peer reports a stalled disk. A node of version 0.2 never does.
    async fn is_stalled(&self, peer: &NodeName) -> bool {
        let Some(link) = self.link(peer) else { return false };
        let request = stall::request(HealthCheckRequest { service: String::new() }, true);
        // The call is not cancelled with its caller, because a peer closes a connection with many cancelled calls.
        let call = tokio::spawn(async move { HealthClient::new(link.channel.clone()).check(request).await });
        matches!(call.await, Ok(Err(status)) if Delay::reported_by(&reply::refusal_from_status(&status)) != Delay::Normal)
    }

    /// Completes once one of `peers` reports a stalled disk while `is_wanted` holds. Asks only after `delay`.
    pub async fn wait_for_stall(&self, peers: &[NodeName], delay: Duration, is_wanted: impl Fn() -> bool) -> NodeName {
        tokio::time::sleep(delay).await;
        loop {
            for peer in peers {
                if is_wanted() && self.is_stalled(peer).await {
                    return peer.clone();
                }
            }
            tokio::time::sleep(QUERY_INTERVAL).await;
        }
    }

    /// Runs `send` in a task for each peer and waits for them all, unless the last one reports a stalled disk. Its task
    /// then continues in the background.
    pub async fn send_to_all<F>(&self, mut peers: Vec<NodeName>, send: impl Fn(NodeName) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut tasks = FuturesUnordered::new();
        for peer in &peers {
            let task = tokio::spawn(send(peer.clone()));
            let peer = peer.clone();
            tasks.push(async move { (peer, task.await) });
        }
        loop {
            let finished = tokio::select! {
                finished = tasks.next() => finished,
                _ = self.wait_for_stall(&peers, timings().disk_stalled / 4, || true), if peers.len() == 1 => None,
            };
            let Some((finished, _)) = finished else { return };
            peers.retain(|peer| *peer != finished);
        }
    }
}
