//! The location of evidence for an event that a log omits.

use std::fmt;
use tally_domain::NodeName;

/// An entry in another node's log that serves as evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryRef {
    /// The node that owns the log.
    pub node: NodeName,
    pub entry_index: u64,
}

impl fmt::Display for EntryRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}'s log entry {}", self.node, self.entry_index)
    }
}
