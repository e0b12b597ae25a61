//! Finds comparisons with a group or a list, such as `principal == Group::"operators"`. Cedar accepts them, but only
//! `in` tests membership, so they never hold.

use super::expression::{operands, operation, parts};
use super::references::Finding;
use crate::error::Problem;
use serde_json::Value;
use tally_domain::EditionRule;

/// Returns the findings for a rule, given as Cedar JSON.
pub(super) fn findings(rule: &Value) -> impl Iterator<Item = Finding> {
    let conditions = rule.get("conditions").and_then(Value::as_array).into_iter().flatten();
    let expressions = conditions.filter_map(|condition| condition.get("body")).flat_map(parts);
    let comparisons = expressions.filter(|expression| matches!(operation(expression), Some(("==" | "!=", _))));
    comparisons.flat_map(operands).filter_map(finding)
}

fn finding(operand: &Value) -> Option<Finding> {
    let entity = operand.get("Value")?.get("__entity")?;
    let kind = ["Group", "List"].into_iter().find(|kind| entity.get("type").is_some_and(|given| given == kind))?;
    let name = entity.get("id")?.as_str()?;
    Some(Finding::new(
        name,
        Problem::ComparedWithSet { kind, name: name.into() },
        EditionRule::SetComparisonsAreErrors.since(),
    ))
}
