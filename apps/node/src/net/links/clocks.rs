//! What the peers' clocks show. A node asks before it deletes anything because of its age.

use super::Peers;
use crate::clock::now;
use std::time::Instant;
use tally_domain::UnixMillis;

/// The time in a peer's last heartbeat. It advances with the monotonic clock, so a step of this node's own clock does
/// not move it.
#[derive(Debug, Clone, Copy)]
pub struct PeerClock {
    time: UnixMillis,
    received_at: Instant,
}

impl PeerClock {
    pub fn received(time: UnixMillis) -> Self {
        Self { time, received_at: Instant::now() }
    }

    fn now(self) -> UnixMillis {
        self.time.plus(u64::try_from(self.received_at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

impl Peers {
    /// The latest time that any peer's clock shows, or `None` if no heartbeat has arrived since this node started.
    pub fn latest_time(&self) -> Option<UnixMillis> {
        self.0.read().values().filter_map(|link| link.status.lock().clock).map(PeerClock::now).max()
    }

    /// The latest time that this node's clock and a majority of all clocks have reached, if that many nodes are
    /// reachable. A minority of clocks that run ahead does not advance it.
    pub fn agreed_time(&self) -> Option<UnixMillis> {
        let own = now();
        let peers = self.names();
        let reachable = peers.iter().map(|peer| self.status(peer)).filter(|status| status.reachable);
        let mut times: Vec<_> = reachable.filter_map(|status| status.clock).map(PeerClock::now).chain([own]).collect();
        times.sort_unstable();
        times.into_iter().nth_back(peers.len().div_ceil(2)).map(|time| time.min(own))
    }
}
