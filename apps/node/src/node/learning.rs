//! Tracks whether this machine is new and still in state sync. The store itself rejects votes during state sync. This
//! check only makes calls fail earlier.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use tally_domain::ports::store::{Store, StoreError};
use tally_domain::{NodeName, Reason, Refusal};

/// The status of this machine's state sync.
pub struct Learning {
    goes_on: AtomicBool,
    /// The error of the last call to each sync source, if it failed.
    troubles: Mutex<BTreeMap<NodeName, Reason>>,
}

impl Learning {
    /// Loads the status from the store.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        Ok(Self { goes_on: store.hand_over()?.is_some_and(|row| !row.finished).into(), troubles: Mutex::default() })
    }

    /// Whether state sync is still in progress.
    pub fn goes_on(&self) -> bool {
        self.goes_on.load(Ordering::Acquire)
    }

    /// Fails while state sync is in progress.
    ///
    /// # Errors
    /// `LEARNING`.
    pub fn check_over(&self) -> Result<(), Refusal> {
        if self.goes_on() { Err(Reason::Learning.into()) } else { Ok(()) }
    }

    /// Records that state sync is complete, after that is durable.
    pub fn note_over(&self) {
        self.goes_on.store(false, Ordering::Release);
    }

    /// Returns the reason why a sync source is stalled.
    pub fn trouble(&self, teller: &NodeName) -> Option<Reason> {
        self.troubles.lock().unwrap_or_else(PoisonError::into_inner).get(teller).copied()
    }

    /// Records the outcome of a call to a sync source. Returns whether it differs from the previous one.
    pub fn note_trouble(&self, teller: &NodeName, trouble: Option<Reason>) -> bool {
        let mut troubles = self.troubles.lock().unwrap_or_else(PoisonError::into_inner);
        let before = troubles.remove(teller);
        troubles.extend(trouble.map(|reason| (teller.clone(), reason)));
        before != trouble
    }
}
