//! Compatibility for bundles that predate the actions to retire or destroy a key or change its shares. No such bundle
//! permits them, because a permit must name its actions. A forbid with an unconstrained action covers them too, and
//! must still load.

use super::references;
use cedar_policy::{ActionConstraint, Policy, PolicySet, Schema, ValidationMode, Validator};
use serde_json::json;

/// The names of these actions.
pub(super) const ACTIONS: [&str; 5] = ["retire_key", "destroy_key", "refresh_key", "repair_key", "reshare_key"];

/// Whether a rule does not name these actions, and is valid for all others. It may then read facts that these lack;
/// such an error denies the request.
pub(super) fn is_valid_for_other_actions(policy: &Policy, schema: &Schema) -> bool {
    without_lifecycle_actions(policy).is_some_and(|set| {
        Validator::new(schema.clone()).validate(&set, ValidationMode::Strict).validation_passed_without_warnings()
    })
}

fn without_lifecycle_actions(policy: &Policy) -> Option<PolicySet> {
    let mut rule = policy.to_json().ok()?;
    let names_one = references::entity_ids("Action", &rule).iter().any(|name| ACTIONS.contains(name));
    if names_one || policy.action_constraint() != ActionConstraint::Any {
        return None;
    }
    let exceptions = ACTIONS.map(|id| {
        let action = json!({ "Value": { "__entity": { "type": "Action", "id": id } } });
        json!({ "kind": "unless", "body": { "==": { "left": { "Var": "action" }, "right": action } } })
    });
    rule.get_mut("conditions")?.as_array_mut()?.splice(0..0, exceptions);
    PolicySet::from_policies([Policy::from_json(None, rule).ok()?]).ok()
}
