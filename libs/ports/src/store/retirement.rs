//! Writes and rows of retired and destroyed keys.

use tally_domain::ids::KeyName;
use tally_domain::key::end::{KeyRetirement, RetirementState};

/// One write for a key's retirement or destruction. The node need not hold the key: a witness stores these too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetirementWrite {
    /// Stores the quorum certificate of a retirement or destruction. From then on, [`super::FreezeWrite::NotFrozen`]
    /// fails for the key. A destruction certificate replaces a retirement certificate. Otherwise the first one is
    /// retained.
    Certified {
        /// Retirement or destruction.
        stage: KeyRetirement,
        /// The encoded quorum certificate.
        certificate: Vec<u8>,
    },
    /// A precondition that writes nothing. Unless the key is retired and not frozen, the write batch fails with
    /// [`super::Conflict::NotRetired`] or [`super::Conflict::Frozen`].
    Destroyable,
    /// Overwrites the encrypted share, if there is one. Requires a certified destruction and no freeze, with the same
    /// conflicts as `Destroyable`.
    EraseShare,
    /// Records that the secret is gone from this node's files and HSMs. Requires a certified destruction.
    Erased,
}

/// One node's record of a key's retirement or destruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetirementRow {
    pub key: KeyName,
    /// This node's progress.
    pub state: RetirementState,
    /// The encoded quorum certificate of the latest transition.
    pub certificate: Vec<u8>,
}
