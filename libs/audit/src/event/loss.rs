//! A loss that a node's operator has accepted with `tallyd --accept-loss`.

use tally_domain::{KeyName, UnixMillis};

/// One accepted loss. Each lost key has an entry of its own, so an entry is small and concerns at most one tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LossAccepted {
    /// When the operator accepted it. The entry is later if the node had an earlier edition then.
    pub accepted_at: UnixMillis,
    pub lost: Lost,
}

/// What a node has given up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lost {
    /// A KEK, token domain or HSM key that the machine lacks.
    Key(KeyName),
    /// The changes to the node's own keys and cards after an older copy of its store. The node cannot list them,
    /// because it cannot decrypt its backup.
    Changes {
        /// The backup generation of the store with which the node continues.
        store_generation: u64,
        /// The generation of the backup that was given up, or 0 if the backup has vanished.
        backup_generation: u64,
    },
}
