//! Tracks whether this machine is new and still in state sync. The store itself rejects votes during state sync. This
//! check only makes calls fail earlier.

use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::{Reason, Refusal};
use tally_ports::store::{Store, StoreError};

pub struct StateSyncStatus {
    in_progress: AtomicBool,
}

impl StateSyncStatus {
    /// Loads the status from the store.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        Ok(Self { in_progress: store.state_sync()?.is_some_and(|row| !row.finished).into() })
    }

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
}
