//! The active policy bundle, and which peers have acknowledged the proposed ones.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use tally_domain::{Digest, NodeName};
use tally_policy::Bundle;

/// Maximum cached successor bundles. Membership changes that wait for operators' consent are rechecked every few
/// seconds, and few compete.
const FOLLOWERS_MAX: usize = 4;

/// The active bundle and the in-memory state of proposed ones.
pub struct Bundles {
    active: RwLock<Arc<Bundle>>,
    /// The last bundles that were verified as successors of the active one. Seeing, voting for and activating a bundle
    /// each need it, soon after each other.
    follower: Mutex<VecDeque<Follower>>,
    /// The bundle states that each peer has acknowledged since startup.
    acknowledged: Mutex<HashSet<(AnnouncedState, NodeName)>>,
    /// Forks that have been logged since this start: each is logged once.
    forks: Mutex<BTreeSet<Digest>>,
    /// Held while a bundle, vote or veto is checked and written, so that it is written once even if several peers send
    /// it.
    learning: tokio::sync::Mutex<()>,
    /// Held while a peer is asked for newer active bundles: tasks that wait for it need not ask again.
    catching_up: tokio::sync::Mutex<()>,
}

struct Follower {
    after: Digest,
    /// Digest of the signed envelope. The bundle's own digest does not cover the signatures.
    envelope: Digest,
    bundle: Arc<Bundle>,
}

/// A bundle's state as announced to peers: its digest and its number of vetoes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AnnouncedState {
    /// The bundle's digest.
    pub digest: Digest,
    /// How many vetoes it has.
    pub vetoes: usize,
}

impl Bundles {
    /// Starts with the active bundle.
    pub fn new(active: Arc<Bundle>) -> Self {
        Self {
            active: RwLock::new(active),
            follower: Mutex::default(),
            acknowledged: Mutex::default(),
            forks: Mutex::default(),
            learning: tokio::sync::Mutex::default(),
            catching_up: tokio::sync::Mutex::default(),
        }
    }

    /// The active bundle. A caller that decides by it must check again, in the transaction that stores the decision,
    /// that it is still active.
    pub fn active(&self) -> Arc<Bundle> {
        self.active.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes another bundle the active one, after that is durable.
    pub fn swap(&self, bundle: Arc<Bundle>) {
        *self.active.write().unwrap_or_else(PoisonError::into_inner) = bundle;
    }

    /// The bundle in this envelope, if it was already verified as a successor of the active one. Its validity period
    /// was not checked.
    pub fn follower(&self, envelope: Digest) -> Option<Arc<Bundle>> {
        let after = self.active().digest();
        let last = self.follower.lock().unwrap_or_else(PoisonError::into_inner);
        last.iter().find(|f| (f.after, f.envelope) == (after, envelope)).map(|f| f.bundle.clone())
    }

    /// Caches a bundle whose admin signatures and number were verified as a successor of `after`.
    pub fn note_follower(&self, after: Digest, envelope: Digest, bundle: Arc<Bundle>) {
        let mut last = self.follower.lock().unwrap_or_else(PoisonError::into_inner);
        last.retain(|f| f.after == after && f.envelope != envelope);
        last.push_front(Follower { after, envelope, bundle });
        last.truncate(FOLLOWERS_MAX);
    }

    /// Takes the lock that serializes the recording of bundles, votes and vetoes.
    pub async fn learning(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.learning.lock().await
    }

    /// Takes the lock that serializes fetching newer active bundles from peers.
    pub async fn catching_up(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.catching_up.lock().await
    }

    /// Records a fork. Returns whether it is new since startup.
    pub fn is_new_fork(&self, digest: Digest) -> bool {
        self.forks.lock().unwrap_or_else(PoisonError::into_inner).insert(digest)
    }

    /// Whether a peer has acknowledged this state of a bundle.
    pub fn has_acknowledged(&self, state: AnnouncedState, peer: &NodeName) -> bool {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).contains(&(state, peer.clone()))
    }

    /// Notes that a peer has acknowledged this state of a bundle.
    pub fn note_acknowledged(&self, state: AnnouncedState, peer: &NodeName) {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert((state, peer.clone()));
    }
}
