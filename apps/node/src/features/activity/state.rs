//! The search index of the audit log, which is opened on first use.

use parking_lot::Mutex;
use std::sync::atomic::AtomicU64;
use tally_activity::Index;

/// The index and the time of its last use.
#[derive(Default)]
pub struct Activity {
    /// `None` until the first search, and after a fault of its file.
    pub index: Mutex<Option<Index>>,
    /// When the index was last queried, in Unix milliseconds.
    pub queried_at: AtomicU64,
}
