//! Writes and rows of freezes.

use super::StoreError;
use std::collections::BTreeSet;
use tally_domain::digest::Digest;
use tally_domain::freeze::{FreezeName, Scope};
use tally_domain::ids::KeyName;
use tally_domain::time::UnixMillis;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FreezeWrite {
    /// A freeze, made by this or another node. A freeze that is known already, in force or lifted, does not change.
    Put {
        name: FreezeName,
        scope: Scope,
        /// The encoded signed message of the node that imposed it.
        message: Vec<u8>,
        /// The time at which this node stored the row.
        at: UnixMillis,
    },
    /// Records that a majority has lifted freezes. Any of them that this node receives later will not take effect.
    Lift {
        /// Digest of the unfreeze intent. If the write is repeated for the same intent, the first quorum certificate is
        /// retained.
        intent: Digest,
        lifts: BTreeSet<FreezeName>,
        /// The encoded quorum certificate.
        certificate: Vec<u8>,
        /// The time at which this node stored the row.
        at: UnixMillis,
    },
    /// A precondition that writes nothing. The write batch fails with [`super::Conflict::Frozen`] if an active freeze
    /// covers the key. Retirement acts as a permanent freeze, and fails it with [`super::Conflict::Retired`].
    NotFrozen { key: KeyName },
}

/// A freeze as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreezeRow {
    pub name: FreezeName,
    pub state: FreezeState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FreezeState {
    InForce {
        scope: Scope,
        /// The encoded signed message of the node that imposed it.
        message: Vec<u8>,
    },
    /// It was permanently lifted.
    Lifted,
}

/// The quorum certificate with which a majority lifted freezes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfreezeRow {
    /// Digest of the intent that asked for it.
    pub intent: Digest,
    /// The encoded quorum certificate.
    pub certificate: Vec<u8>,
}

/// Reads of stored freezes.
pub trait Freezes {
    /// All freezes, ordered by node and id.
    ///
    /// # Errors
    /// [`StoreError`].
    fn freezes(&self) -> Result<Vec<FreezeRow>, StoreError>;

    /// All quorum certificates that lifted freezes.
    ///
    /// # Errors
    /// [`StoreError`].
    fn unfreezes(&self) -> Result<Vec<UnfreezeRow>, StoreError>;
}
