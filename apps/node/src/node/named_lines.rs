//! Tracks which limit buckets have a readable name in the store.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use tally_domain::LineId;

/// Buckets whose names have been stored since startup. A limit has a few, or one per destination.
#[derive(Default)]
pub struct NamedLines(Mutex<BTreeSet<LineId>>);

/// Maximum buckets tracked. Beyond that, names are stored again, which is harmless.
const NAMED_MAX: usize = 10_000;

impl NamedLines {
    /// Whether a bucket's name is stored.
    pub fn has(&self, line: &LineId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(line)
    }

    /// Records that a bucket's name is stored. Returns `true` the first time.
    pub fn note(&self, line: LineId) -> bool {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() >= NAMED_MAX {
            lines.clear();
        }
        lines.insert(line)
    }
}
