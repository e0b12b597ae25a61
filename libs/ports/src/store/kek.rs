//! Writes and rows of KEK versions. Only a KEK's home node stores them.
//!
//! The "transfer key" is shared by a node's primary and standby HSMs, and wraps keys that are copied between them.

use tally_domain::ids::KeyName;
use tally_domain::kek::{KekNumber, KekState, KekVersion};
use tally_domain::time::UnixMillis;

/// One write about a version of a KEK.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KekWrite {
    /// Stores a version that the HSM has created. Fails with [`super::Conflict::KekVersion`] if its number is not the
    /// next one, or another version has the same key.
    Put {
        kek: KeyName,
        version: KekVersion,
        /// Its key wrapped under the transfer key, if the node has two HSMs.
        wrapped_for_standby: Option<Vec<u8>>,
    },
    /// Changes a version's state. Fails with [`super::Conflict::KekState`] unless it is in the state `from`.
    Change {
        kek: KeyName,
        number: KekNumber,
        /// Its present state.
        from: KekState,
        /// Its next state.
        to: KekState,
        at: UnixMillis,
    },
    /// Records a use of a version. Fails with [`super::Conflict::KekState`] unless it is enabled.
    Use {
        kek: KeyName,
        number: KekNumber,
        /// Whether it wrapped something, which the store counts.
        wrapped: bool,
    },
}

/// A KEK version as stored at its home node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KekVersionRow {
    pub kek: KeyName,
    pub version: KekVersion,
    /// Its key wrapped under the transfer key, if the node has two HSMs.
    pub wrapped_for_standby: Option<Vec<u8>>,
    /// How often it has wrapped something.
    pub wraps: u64,
}
