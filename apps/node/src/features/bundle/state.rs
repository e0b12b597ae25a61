//! Caches proposed policy bundles, and tracks which peers have acknowledged them.

use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use tally_domain::{Digest, NodeName};
use tally_policy::Bundle;

/// Maximum cached successor bundles. Membership changes that wait for operators' consent are rechecked every few
/// seconds, and few compete.
const SUCCESSORS_MAX: usize = 4;

/// The in-memory state of proposed bundles.
#[derive(Default)]
pub struct Proposals {
    /// The last bundles that were verified as successors of the active one. The cache avoids verifying a bundle again
    /// for the vote and for the activation.
    successor: Mutex<VecDeque<Successor>>,
    /// The bundle states that each peer has acknowledged since startup.
    acknowledged: Mutex<HashSet<(AnnouncedState, NodeName)>>,
    /// The forks logged since startup, so that each is logged once. A fork is a second signed bundle with the same
    /// version.
    forks: Mutex<BTreeSet<Digest>>,
    /// Held while a bundle, vote or veto is checked and written, so that it is written once even if several peers send
    /// it.
    write_lock: tokio::sync::Mutex<()>,
    /// Held while a peer is asked for newer active bundles: tasks that wait for it need not ask again.
    catch_up_lock: tokio::sync::Mutex<()>,
    /// Held while votes are collected in the background.
    collect_lock: tokio::sync::Mutex<()>,
    /// Held while failed proposals are announced to that peer.
    announce_locks: Mutex<HashMap<NodeName, Arc<tokio::sync::Mutex<()>>>>,
}

struct Successor {
    predecessor: Digest,
    /// Digest of the signed envelope. The bundle's own digest does not cover the signatures.
    envelope: Digest,
    bundle: Arc<Bundle>,
}

/// A bundle's state as announced to peers: its digest and its number of vetoes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AnnouncedState {
    pub digest: Digest,
    /// How many vetoes it has.
    pub vetoes: usize,
}

impl Proposals {
    /// The bundle in this envelope, if it was already verified as a successor of `predecessor`. Its validity period
    /// was not checked.
    pub fn successor(&self, predecessor: Digest, envelope: Digest) -> Option<Arc<Bundle>> {
        let cache = self.successor.lock();
        cache.iter().find(|f| (f.predecessor, f.envelope) == (predecessor, envelope)).map(|f| f.bundle.clone())
    }

    /// As [`Proposals::successor`], by the bundle's own digest. This avoids reading and hashing a large envelope.
    pub fn successor_by_digest(&self, predecessor: Digest, digest: Digest) -> Option<Arc<Bundle>> {
        let cache = self.successor.lock();
        cache.iter().find(|f| (f.predecessor, f.bundle.digest()) == (predecessor, digest)).map(|f| f.bundle.clone())
    }

    /// Caches a bundle whose admin signatures and number were verified as a successor of `predecessor`.
    pub fn cache_successor(&self, predecessor: Digest, envelope: Digest, bundle: Arc<Bundle>) {
        let mut cache = self.successor.lock();
        cache.retain(|f| f.predecessor == predecessor && f.envelope != envelope);
        cache.push_front(Successor { predecessor, envelope, bundle });
        cache.truncate(SUCCESSORS_MAX);
    }

    /// Takes the lock that serializes the recording of bundles, votes and vetoes.
    pub async fn write_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.write_lock.lock().await
    }

    /// Takes the lock that serializes fetching newer active bundles from peers.
    pub async fn catch_up_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.catch_up_lock.lock().await
    }

    /// Takes the lock for collecting votes in the background, unless another task is doing that.
    pub fn try_collect_lock(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.collect_lock.try_lock().ok()
    }

    /// Takes the lock for announcing failed proposals to a peer, unless another task is doing that.
    pub fn try_announce_lock(&self, peer: &NodeName) -> Option<tokio::sync::OwnedMutexGuard<()>> {
        self.announce_locks.lock().entry(peer.clone()).or_default().clone().try_lock_owned().ok()
    }

    /// Records a fork. Returns whether it is new since startup.
    pub fn is_new_fork(&self, digest: Digest) -> bool {
        self.forks.lock().insert(digest)
    }

    /// Whether a peer has acknowledged this state of a bundle.
    pub fn has_acknowledged(&self, state: AnnouncedState, peer: &NodeName) -> bool {
        self.acknowledged.lock().contains(&(state, peer.clone()))
    }

    /// Notes that a peer has acknowledged this state of a bundle.
    pub fn record_ack(&self, state: AnnouncedState, peer: &NodeName) {
        self.acknowledged.lock().insert((state, peer.clone()));
    }
}
