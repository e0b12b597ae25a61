//! The index of the log, once somebody has asked for it.

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use tally_activity::Index;

/// The index and its use.
#[derive(Default)]
pub struct Activity {
    /// `None` until the first search, and after a fault of its file.
    pub index: Mutex<Option<Index>>,
    /// When it was last asked for, in Unix milliseconds.
    pub asked_at: AtomicU64,
}
