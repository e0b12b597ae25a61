//! How the last reload of the configuration ended.

use parking_lot::Mutex;
use tally_domain::UnixMillis;

/// How a reload ended.
#[derive(Debug, Clone)]
pub struct ReloadOutcome {
    pub at: UnixMillis,
    /// The error that kept the previous files in use, or `None` on success.
    pub fault: Option<String>,
}

#[derive(Default)]
pub struct LastReload(Mutex<Option<ReloadOutcome>>);

impl LastReload {
    /// Returns the outcome of the last reload since startup, if any.
    pub fn get(&self) -> Option<ReloadOutcome> {
        self.0.lock().clone()
    }

    pub fn record(&self, outcome: ReloadOutcome) {
        *self.0.lock() = Some(outcome);
    }
}
