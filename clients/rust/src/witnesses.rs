//! Remembers which endpoints are witnesses, which sign nothing.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The known witnesses. Shared by the clones of a client, with at most one entry per profile endpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct Witnesses(Arc<Mutex<BTreeSet<Arc<str>>>>);

impl Witnesses {
    /// Whether this endpoint is known as a witness.
    pub(crate) fn contains(&self, endpoint: &str) -> bool {
        self.0.lock().contains(endpoint)
    }

    /// Remembers that this endpoint is a witness.
    pub(crate) fn insert(&self, endpoint: &Arc<str>) {
        self.0.lock().insert(endpoint.clone());
    }
}
