//! Tracks whether this machine is new and still in state sync. The store itself rejects votes during state sync. This
//! check only makes calls fail earlier.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::ports::store::{Store, StoreError};
use tally_domain::{NodeName, Reason, Refusal};

/// The status of this machine's state sync.
pub struct StateSyncStatus {
    in_progress: AtomicBool,
    /// The error of the last call to each sync source, if it failed.
    errors: Mutex<BTreeMap<NodeName, Reason>>,
}

impl StateSyncStatus {
    /// Loads the status from the store.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        Ok(Self { in_progress: store.state_sync()?.is_some_and(|row| !row.finished).into(), errors: Mutex::default() })
    }

    /// Whether state sync is still in progress.
    pub fn in_progress(&self) -> bool {
        self.in_progress.load(Ordering::Acquire)
    }

    /// Fails while state sync is in progress.
    ///
    /// # Errors
    /// `LEARNING`.
    pub fn check_finished(&self) -> Result<(), Refusal> {
        if self.in_progress() { Err(Reason::Learning.into()) } else { Ok(()) }
    }

    /// Records that state sync is complete, after that is durable.
    pub fn mark_finished(&self) {
        self.in_progress.store(false, Ordering::Release);
    }

    /// Returns the reason why a sync source is stalled.
    pub fn last_error(&self, source: &NodeName) -> Option<Reason> {
        self.errors.lock().get(source).copied()
    }

    /// Records the outcome of a call to a sync source. Returns whether it differs from the previous one.
    pub fn record_outcome(&self, source: &NodeName, error: Option<Reason>) -> bool {
        let mut errors = self.errors.lock();
        let before = errors.remove(source);
        errors.extend(error.map(|reason| (source.clone(), reason)));
        before != error
    }
}
