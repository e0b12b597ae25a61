//! Builds the Cedar entities for decisions when they are first needed.
//!
//! Cedar takes about a kilobyte for each listed address, ten times as much as the list itself. Most bundles are loaded
//! only to be compared, signed or audited, and never need those entities.

use super::Bundle;
use cedar_policy::Entities;

impl Bundle {
    /// All entities, including the listed addresses. `None` if Cedar rejects them, which must deny the request.
    pub(crate) fn decision_entities(&self) -> Option<&Entities> {
        let build = || self.vocabulary.entities(self.edition, &self.roster, &self.client_groups, &self.lists, |_| true);
        self.decision_entities.get_or_init(|| build().ok()).as_ref()
    }

    /// Indexes the lists now, so that the first decision does not have to.
    pub fn prepare_for_decisions(&self) {
        self.decision_entities();
    }
}
