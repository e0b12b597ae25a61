//! Builds the Cedar entities for decisions when they are first needed.
//!
//! Cedar takes about a kilobyte for each listed address, ten times as much as the list itself. Most bundles are loaded
//! only to be compared, signed or audited, and never need those entities.

use super::Bundle;
use super::actions::{self, RuleAction};
use cedar_policy::Entities;

impl Bundle {
    /// All entities, including the listed addresses. `None` if Cedar rejects them, which must deny the request.
    pub(crate) fn decision_entities(&self) -> Option<&Entities> {
        let build = || self.vocabulary.entities(self.edition, &self.roster, &self.client_groups, &self.lists, |_| true);
        self.decision_entities.get_or_init(|| build().ok()).as_ref()
    }

    /// The entities that a decision about this action needs. A freeze or a veto has no address of its own, so comparing
    /// two bundles can decide those without indexing the lists.
    pub(crate) fn entities_for(&self, action: &str) -> Option<&Entities> {
        let is_protective = actions::find(action).is_some_and(RuleAction::is_protective);
        if is_protective && !self.rules.protection_names_address {
            Some(&self.entities)
        } else {
            self.decision_entities()
        }
    }

    /// Indexes the lists now, so that the first decision does not have to.
    pub fn prepare_for_decisions(&self) {
        self.decision_entities();
    }
}
