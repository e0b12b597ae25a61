//! Compatibility for bundles that predate the actions of later editions. No such bundle permits them, because a permit
//! must name its actions. A forbid with an unconstrained action covers them too, and must still load.
//!
//! A *later action* is one that was added after a given edition: `retire_key` after edition 1, and `forward` after
//! edition 2.

use super::references;
use crate::bundle::actions;
use cedar_policy::{ActionConstraint, Policy, PolicySet, Schema, ValidationMode, Validator};
use serde_json::json;
use tally_domain::Edition;

/// Whether a rule with an unconstrained action validates for all actions of an earlier edition, and names no later
/// action. Such a rule may read context fields that a later action lacks. Evaluation then fails, which denies the
/// request.
pub(super) fn is_valid_for_other_actions(policy: &Policy, schema: &Schema) -> bool {
    let earlier_editions = (1..Edition::NEWEST.number()).filter_map(Edition::from_number);
    earlier_editions.filter_map(|edition| without_later_actions(policy, edition)).any(|set| {
        Validator::new(schema.clone()).validate(&set, ValidationMode::Strict).validation_passed_without_warnings()
    })
}

fn without_later_actions(policy: &Policy, edition: Edition) -> Option<PolicySet> {
    let mut rule = policy.to_json().ok()?;
    let later_names = || actions::names(|action| action.since > edition);
    let names_later_action =
        references::entity_ids("Action", &rule).iter().any(|name| later_names().any(|later| later == *name));
    if names_later_action || policy.action_constraint() != ActionConstraint::Any {
        return None;
    }
    let exceptions = later_names().map(|id| {
        let action = json!({ "Value": { "__entity": { "type": "Action", "id": id } } });
        json!({ "kind": "unless", "body": { "==": { "left": { "Var": "action" }, "right": action } } })
    });
    rule.get_mut("conditions")?.as_array_mut()?.splice(0..0, exceptions);
    PolicySet::from_policies([Policy::from_json(None, rule).ok()?]).ok()
}
