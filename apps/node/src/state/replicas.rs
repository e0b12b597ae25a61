//! This process's role among the replicas of its node (docs/operate/replicas.md).

use super::Core;
use crate::net::owner::OwnerLink;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tally_domain::health::Finding;
use tally_domain::{Reason, Refusal};
use tally_store_replica::{JournalKey, Ownership};

/// This process's role.
pub enum Replication {
    /// The node has no other replica.
    Standalone,
    /// This replica runs the node.
    Owner {
        ownership: Arc<Ownership>,
        /// The number of write batches that it has committed for followers.
        follower_batches: AtomicU64,
    },
    /// This replica attempts simple calls on its copy of the store. A call that fails for any reason is forwarded to
    /// the owner.
    Follower {
        /// The link that carries its write batches.
        owner: Arc<OwnerLink>,
        /// The store's change counter (revision) at which its in-memory state was loaded. The owner accepts only write
        /// batches of the current revision.
        revision: u64,
    },
}

/// A follower cannot serve this call, and must forward it to the owner replica.
#[derive(Debug)]
pub struct ForwardToOwner;

impl From<ForwardToOwner> for Refusal {
    /// A follower forwards every call that fails, so no client sees this error. Its reason must not be a denial, which
    /// the follower would try to log.
    fn from(_: ForwardToOwner) -> Self {
        Reason::Storage.into()
    }
}

impl Replication {
    /// Whether this process is a follower, whose state may be stale.
    pub fn is_follower(&self) -> bool {
        matches!(self, Self::Follower { .. })
    }

    pub fn ownership(&self) -> Option<&Arc<Ownership>> {
        if let Self::Owner { ownership, .. } = self { Some(ownership) } else { None }
    }

    /// Returns the key that encrypts the replicas' journal in PostgreSQL, if this replica is the owner.
    pub fn journal_key(&self) -> Option<&JournalKey> {
        self.ownership().map(|ownership| &*ownership.replica().key)
    }
}

/// The health of the node's replicas and their database, as the owner last saw it. Reads only memory.
pub fn findings(core: &Core) -> Vec<Finding> {
    let Some(ownership) = core.replication.ownership() else { return Vec::new() };
    ownership.status().findings(core.name().as_str(), &ownership.replica().settings.address)
}
