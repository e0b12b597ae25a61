//! Collects the rules' input, and looks it up in the bundle's cache of permits.

use super::{Decision, Evaluator, Fields};
use crate::bundle::RuleInput;

impl Evaluator<'_> {
    pub(super) fn input(&self, action: &str, fields: Fields) -> RuleInput {
        RuleInput {
            client: self.client.as_str().into(),
            key: self.key.into(),
            action: action.into(),
            fields,
            attestations: self.attestations.records().collect(),
            hour: self.now.hour_utc().into(),
            weekday: self.now.weekday_utc().into(),
        }
    }

    /// Gives the same decision as [`Self::evaluate`]. For records that are small and likely to repeat.
    pub(super) fn evaluate_cached(&self, action: &str, fields: Fields) -> Decision {
        let (input, cache) = (self.input(action, fields), &self.bundle.permit_cache);
        if let Some(rule) = cache.rule_for(&input) {
            return Decision::Permit { rule };
        }
        let decision = self.evaluate_input(action, input.clone());
        // A permit that needs no approvals is chosen before any approval or rejection is looked at.
        if let Decision::Permit { rule } = &decision
            && self.bundle.full_rules().iter().any(|known| known.id == *rule && known.approvals.is_empty())
        {
            cache.insert(input, rule.clone());
        }
        decision
    }
}
