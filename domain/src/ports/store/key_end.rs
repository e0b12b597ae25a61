//! Writes and rows of retired and destroyed keys.

use crate::ids::KeyName;
use crate::key::end::{EndState, KeyEnd};

/// One write about the end of a key. The node need not hold the key: a witness stores these too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyEndWrite {
    /// Nodes have certified a step. From here on [`super::FreezeWrite::Unfrozen`] refuses the key. The certificate of a
    /// destruction replaces that of a retirement; otherwise the first stays.
    Certified {
        /// The step.
        end: KeyEnd,
        /// Encoded certificate.
        certificate: Vec<u8>,
    },
    /// Writes nothing. The step needs a key that is retired and not frozen: otherwise [`super::Conflict::NotRetired`] or
    /// [`super::Conflict::Frozen`].
    Destroyable,
    /// Overwrites the sealed share, if there is one. Needs a certified destruction, and no freeze; conflicts as above.
    EraseShare,
    /// No file and no token of this node holds the secret any more. Needs a certified destruction.
    Erased,
}

/// A key's end as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEndRow {
    /// The key.
    pub key: KeyName,
    /// How far this node has come.
    pub state: EndState,
    /// Encoded certificate of the last step.
    pub certificate: Vec<u8>,
}
