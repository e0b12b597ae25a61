//! Finds rule conditions that can never hold, such as `context.tx.asset == "ETH" && context.tx.asset == "DAI"`.

use super::comparisons::sides;
use super::expression::path;
use super::references::Finding;
use crate::error::Problem;
use serde_json::Value;
use std::collections::BTreeMap;

/// Reports each field that would have to equal two different literals, in a rule given as Cedar JSON.
pub(super) fn contradictions(rule: &Value) -> Vec<Finding> {
    let conditions = rule.get("conditions").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    let is_when = |condition: &&Value| condition.get("kind").and_then(Value::as_str) == Some("when");
    let (when, unless): (Vec<&Value>, Vec<&Value>) = conditions.iter().partition(is_when);
    let mut found = Vec::new();
    check_conjunction(when.into_iter().rev().filter_map(|condition| condition.get("body")).collect(), &mut found);
    unless.into_iter().for_each(|condition| find_conjunctions(condition, &mut found));
    found
}

/// Reports conflicting equalities among expressions that must all hold. `expressions` is processed as a stack.
fn check_conjunction(mut expressions: Vec<&Value>, found: &mut Vec<Finding>) {
    let mut equal: BTreeMap<Vec<&str>, &Value> = BTreeMap::new();
    while let Some(expression) = expressions.pop() {
        if let Some((left, right)) = conjunction(expression) {
            expressions.extend([right, left]);
        } else if let Some((field, value)) = equality(expression) {
            let name = format!("context.{}", field.join("."));
            let first = *equal.entry(field).or_insert(value);
            if first != value {
                let problem = Problem::Contradiction {
                    field: name.into(),
                    one: literal_text(first).into(),
                    other: literal_text(value).into(),
                };
                found.push(Finding::warning(&literal_text(value), problem));
            }
        } else {
            find_conjunctions(expression, found);
        }
    }
}

/// Looks for conjunctions inside of an expression.
fn find_conjunctions(expression: &Value, found: &mut Vec<Finding>) {
    match expression {
        _ if conjunction(expression).is_some() => check_conjunction(vec![expression], found),
        Value::Object(fields) => fields.values().for_each(|value| find_conjunctions(value, found)),
        Value::Array(items) => items.iter().for_each(|value| find_conjunctions(value, found)),
        _ => {}
    }
}

/// Both sides of `&&`.
fn conjunction(expression: &Value) -> Option<(&Value, &Value)> {
    expression.get("&&").and_then(sides)
}

/// The field and the literal of a comparison such as `context.tx.asset == "USDC"`.
fn equality(expression: &Value) -> Option<(Vec<&str>, &Value)> {
    let (left, right) = expression.get("==").and_then(sides)?;
    match (path(left), path(right)) {
        (Some(field), None) => Some((field, right.get("Value")?)),
        (None, Some(field)) => Some((field, left.get("Value")?)),
        _ => None,
    }
}

/// Returns a literal's text without quotes, which is used to locate it in `policy.cedar`.
fn literal_text(value: &Value) -> String {
    let entity = value.get("__entity").unwrap_or(value);
    let text = value.as_str().or_else(|| entity.get("id")?.as_str());
    text.map_or_else(|| value.to_string(), str::to_owned)
}
