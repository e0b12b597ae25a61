//! Tracks which key shares can still be decrypted: this node's own by testing them, and its peers' from their reports.

use crate::timings::timings;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tally_domain::share::ShareState;
use tally_domain::{KeyName, NodeName};
use tokio::time::Instant;

/// Interval between tests of a healthy share. An HSM decrypts it in milliseconds, and shares are lost through human
/// action, on a scale of hours.
const RETEST_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The last known state of one of this node's shares, and when to try it again.
struct ShareTest {
    state: Option<ShareState>,
    next: Instant,
}

/// The states of its shares that a peer has reported.
pub struct PeerShares {
    pub list_version: u64,
    /// The state of each share; none if the peer does not know it.
    pub shares: HashMap<KeyName, Option<ShareState>>,
}

/// The states of this node's and its peers' shares.
pub struct ShareHealth {
    own: RwLock<HashMap<KeyName, ShareTest>>,
    /// The version of the list in `own`. Peers fetch the list when it changes. It starts at a random value, so that a
    /// restarted node does not reuse a version for a different list.
    list_version: AtomicU64,
    peers: Mutex<HashMap<NodeName, PeerShares>>,
}

impl Default for ShareHealth {
    fn default() -> Self {
        let list_version = AtomicU64::new(u64::from(rand::random::<u32>()) << 16 | 1);
        Self { own: RwLock::default(), list_version, peers: Mutex::default() }
    }
}

impl ShareHealth {
    /// The state of this node's own share; none until it is known.
    pub fn own(&self, key: &KeyName) -> Option<ShareState> {
        self.own.read().get(key)?.state
    }

    /// Whether the last test of this node's share has failed, even if only because the HSM did not answer.
    pub fn has_failed_test(&self, key: &KeyName) -> bool {
        self.own.read().get(key).is_some_and(|test| test.state != Some(ShareState::Opens))
    }

    /// The state of a peer's share, as the peer has reported it.
    pub fn peer_share_state(&self, peer: &NodeName, key: &KeyName) -> Option<ShareState> {
        let peers = self.peers.lock();
        peers.get(peer)?.shares.get(key).copied().flatten()
    }

    /// Returns whether a peer's list must be fetched, given the version that it announces. Older software versions have
    /// no list and send 0.
    pub fn needs_fetch(&self, peer: &NodeName, list_version: u64) -> bool {
        let mut peers = self.peers.lock();
        if list_version == 0 {
            peers.remove(peer);
        }
        list_version != 0 && peers.get(peer).is_none_or(|reported| reported.list_version != list_version)
    }

    /// Forgets a peer's report.
    pub fn forget(&self, peer: &NodeName) {
        self.peers.lock().remove(peer);
    }

    /// Notes a peer's report.
    pub fn record_report(&self, peer: &NodeName, reported: PeerShares) {
        self.peers.lock().insert(peer.clone(), reported);
    }

    /// Returns the version of this node's own list.
    pub fn list_version(&self) -> u64 {
        self.list_version.load(Ordering::Relaxed)
    }

    /// Forgets the state of a key's old shares. The list's new version alerts peers to the new epoch.
    pub fn mark_replaced(&self, key: &KeyName) {
        self.own.write().remove(key);
        self.list_version.fetch_add(1, Ordering::Relaxed);
        for reported in self.peers.lock().values_mut() {
            reported.shares.remove(key);
            reported.list_version = 0;
        }
    }

    pub fn is_due(&self, key: &KeyName) -> bool {
        let own = self.own.read();
        own.get(key).is_none_or(|test| test.next <= Instant::now())
    }

    /// Records the result of a test. If the HSM did not respond, a lost share stays lost, and any other becomes unknown.
    pub fn record_test(&self, key: &KeyName, found: Option<ShareState>) {
        let next =
            Instant::now() + if found == Some(ShareState::Opens) { RETEST_INTERVAL } else { timings().share_retry };
        let mut own = self.own.write();
        let before = own.get(key).and_then(|test| test.state);
        let state = found.or(before.filter(|state| state.is_lost()));
        own.insert(key.clone(), ShareTest { state, next });
        if state == before {
            return;
        }
        self.list_version.fetch_add(1, Ordering::Relaxed);
        match state {
            Some(lost) if lost.is_lost() => {
                tracing::error!(key = %key, "this node {}: see `tally key show {key}` for the nodes that can still \
                     sign, and run `tally key repair`", lost.words());
            }
            Some(_) if before.is_some() => tracing::info!(key = %key, "this node's share can be decrypted again"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_that_cannot_be_tested_is_not_reported_as_intact() {
        let key = KeyName::parse("hot").unwrap();
        for (before, after) in [(ShareState::Opens, None), (ShareState::Damaged, Some(ShareState::Damaged))] {
            let health = ShareHealth::default();
            health.record_test(&key, Some(before));
            health.record_test(&key, None);
            assert_eq!(health.own(&key), after);
            assert!(health.has_failed_test(&key));
        }
    }
}
