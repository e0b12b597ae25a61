//! Distinguishes a slow node from a hung one with a cheap liveness probe. A stopped process leaves its connections open
//! but never responds on them.

use crate::channel::Link;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Timeouts for failing over to another node. Failing over from a node that is only busy is harmless, because a retry
/// sends the same envelope.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Patience {
    /// Time to wait for the response before sending a liveness probe.
    wonder: Duration,
    /// Time to wait for the probe after another node has answered one, which rules out a slow network or client.
    grace: Duration,
}

impl Patience {
    /// The default. Signing and connecting each take tens of milliseconds. With a hung node, signing takes a second in
    /// total.
    pub(crate) const USUAL: Self = Self { wonder: Duration::from_millis(250), grace: Duration::from_millis(400) };

    /// For freezes. The key can sign until it is frozen, and freezing at two nodes is harmless.
    pub(crate) const URGENT: Self = Self { wonder: Duration::from_millis(50), grace: Duration::from_millis(150) };

    /// For expensive work that a second node would have to restart, and for work that no other node can do.
    pub(crate) const LONG: Self = Self { wonder: Duration::from_secs(1), grace: Duration::from_secs(2) };
}

/// Delay before the other nodes are probed too. It avoids connecting to them when the node is only busy.
const HEAD_START: Duration = Duration::from_millis(50);

/// Interval between liveness probes of a responsive node.
const ALIVE_FOR: Duration = Duration::from_secs(1);

/// Period during which a node that hung is tried last.
const SHUNNED_FOR: Duration = Duration::from_secs(10);

/// Completes once the called node is considered hung: it does not answer a liveness probe although another node does.
pub(crate) async fn hangs(link: &Link, others: &[Link], patience: Patience) {
    sleep(patience.wonder).await;
    loop {
        let mut own = std::pin::pin!(shows_life(link.channel.clone()));
        if timeout(HEAD_START, &mut own).await.is_err() {
            tokio::select! {
                biased;
                _ = &mut own => {}
                () = another(others) => if timeout(patience.grace, &mut own).await.is_err() {
                    return;
                },
            }
        }
        sleep(ALIVE_FOR).await;
    }
}

/// Whether the node responds at all. An error counts, because the node may have no health service. A failed connection
/// returns `false`, but does not mark the node as hung.
async fn shows_life(channel: Channel) -> bool {
    let answer = HealthClient::new(channel).check(HealthCheckRequest { service: String::new() }).await;
    answer.err().is_none_or(|status| std::error::Error::source(&status).is_none())
}

/// Completes when any of these nodes answers a liveness probe.
async fn another(others: &[Link]) {
    let mut asked: JoinSet<_> = others.iter().map(|link| shows_life(link.channel.clone())).collect();
    while let Some(answer) = asked.join_next().await {
        if answer.is_ok_and(|lives| lives) {
            return;
        }
    }
    std::future::pending().await
}

/// The endpoints that hung, and when. Shared by the clones of a client, with at most one entry per profile endpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct Hung(Arc<Mutex<HashMap<Arc<str>, Instant>>>);

impl Hung {
    /// Remembers that this node hangs.
    pub(crate) fn note(&self, link: &Link) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(link.endpoint.clone(), Instant::now());
    }

    /// Forgets that this node hung, because it has answered.
    pub(crate) fn forget(&self, link: &Link) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&link.endpoint);
    }

    /// Returns the indices of all links in the order to try them, with recently hung nodes last.
    pub(crate) fn last(&self, links: &[Link]) -> Vec<usize> {
        let hung = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let hangs = |link: &Link| hung.get(&link.endpoint).is_some_and(|since| since.elapsed() < SHUNNED_FOR);
        let mut order: Vec<usize> = (0..links.len()).collect();
        order.sort_by_key(|at| links.get(*at).is_some_and(hangs));
        order
    }
}
