//! Writes and rows of freezes.

use super::StoreError;
use crate::digest::Digest;
use crate::freeze::{FreezeName, Scope};
use crate::ids::KeyName;
use crate::time::UnixMillis;
use std::collections::BTreeSet;

/// One write about freezes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FreezeWrite {
    /// A freeze, made by this or another node. A freeze that is known already, in force or lifted, does not change.
    Put {
        /// The freeze.
        name: FreezeName,
        /// What it stops.
        scope: Scope,
        /// Encoded statement of the node that made it.
        statement: Vec<u8>,
        /// When this node wrote it down.
        at: UnixMillis,
    },
    /// A majority has lifted freezes. Those that this node has not heard of yet will never be in force either.
    Lift {
        /// Digest of the intent that asked for it. Written again with the same intent, the first certificate stays.
        intent: Digest,
        /// The freezes.
        lifts: BTreeSet<FreezeName>,
        /// Encoded certificate.
        certificate: Vec<u8>,
        /// When this node wrote it down.
        at: UnixMillis,
    },
    /// Writes nothing. The step needs that no freeze in force covers the key: otherwise [`super::Conflict::Frozen`].
    /// A retirement stops a key as a freeze does, for ever: [`super::Conflict::Retired`].
    Unfrozen {
        /// The key.
        key: KeyName,
    },
}

/// A freeze as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreezeRow {
    /// The freeze.
    pub name: FreezeName,
    /// Its state.
    pub state: FreezeState,
}

/// State of a freeze at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FreezeState {
    /// It is in force.
    InForce {
        /// What it covers.
        scope: Scope,
        /// Encoded statement of the node that made it.
        statement: Vec<u8>,
    },
    /// It was lifted, for ever.
    Lifted,
}

/// The certificate by which a majority lifted freezes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfreezeRow {
    /// Digest of the intent that asked for it.
    pub intent: Digest,
    /// Encoded certificate.
    pub certificate: Vec<u8>,
}

/// The freezes that a store remembers.
pub trait Freezes {
    /// All freezes, ordered by node and id.
    ///
    /// # Errors
    /// [`StoreError`].
    fn freezes(&self) -> Result<Vec<FreezeRow>, StoreError>;

    /// All certificates that lifted freezes.
    ///
    /// # Errors
    /// [`StoreError`].
    fn unfreezes(&self) -> Result<Vec<UnfreezeRow>, StoreError>;
}
