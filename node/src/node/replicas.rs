//! What this process is among the replicas of its node (docs/operate/replicas.md).

use crate::net::owner::OwnerLink;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tally_replica::{JournalKey, Ownership};

/// This process's part.
pub enum Replication {
    /// The node has no other.
    Alone,
    /// It runs the node.
    Owner {
        /// Its lease.
        ownership: Arc<Ownership>,
        /// Steps that it has written for followers.
        steps_of_followers: AtomicU64,
    },
    /// It tries simple calls on its copy. Whatever fails here for any reason is asked of the owner anew.
    Follower {
        /// Where its steps go.
        owner: Arc<OwnerLink>,
        /// The revision of the store that its memory was read at. The owner takes steps of the present one only.
        revision: u64,
    },
}

impl Replication {
    /// The lease, at an owner.
    pub fn ownership(&self) -> Option<&Arc<Ownership>> {
        if let Self::Owner { ownership, .. } = self { Some(ownership) } else { None }
    }

    /// The journal's key, at an owner.
    pub fn key(&self) -> Option<&JournalKey> {
        self.ownership().map(|ownership| &*ownership.replica().key)
    }
}
