//! Checks how rules use risk providers. A rule must not test whether an attestation is present, or compare it with a
//! value that it can never have.

use super::references::Finding;
use crate::bundle::{RiskProvider, RiskProviders};
use crate::error::Problem;
use serde_json::Value;
use tally_domain::EditionRule;

/// Returns all problems in a rule's use of risk providers. The rule is given as Cedar JSON.
pub(super) fn findings(rule: &Value, providers: &RiskProviders) -> Vec<Finding> {
    let mut found = Vec::new();
    if providers.keys().any(|name| detects(rule, name.as_str())) {
        found.push(Finding::new("", Problem::AttestationPresenceTest, EditionRule::RiskProviders.since()));
    } else if !providers.is_empty() {
        collect(rule, providers, &mut found);
    }
    found
}

/// Whether an expression uses `has` anywhere.
pub(super) fn tests_presence(expression: &Value) -> bool {
    match expression {
        Value::Object(fields) => fields.contains_key("has") || fields.values().any(tests_presence),
        Value::Array(items) => items.iter().any(tests_presence),
        _ => false,
    }
}

/// Whether an expression can tell if the context has this record. Comparing the whole context, or putting it in a
/// record, would reveal that too.
pub(super) fn detects(expression: &Value, record: &str) -> bool {
    match expression {
        _ if is_context(expression) => true,
        Value::Object(fields) => fields.iter().any(|(operator, operands)| {
            let attribute = operands.get("attr").and_then(|path| path.get(0).unwrap_or(path).as_str());
            match (operator.as_str(), attribute) {
                ("has" | ".", Some(name)) if operands.get("left").is_some_and(is_context) => {
                    operator == "has" && name == record
                }
                _ => detects(operands, record),
            }
        }),
        Value::Array(items) => items.iter().any(|item| detects(item, record)),
        _ => false,
    }
}

fn collect(expression: &Value, providers: &RiskProviders, found: &mut Vec<Finding>) {
    let fields = match expression {
        Value::Object(fields) => fields,
        Value::Array(items) => return items.iter().for_each(|item| collect(item, providers, found)),
        _ => return,
    };
    for (operator, operands) in fields {
        found.extend(unknown_literals(operator, operands, providers));
        found.extend(out_of_range(operator, operands, providers));
        collect(operands, providers, found);
    }
}

fn is_context(expression: &Value) -> bool {
    expression.get("Var").and_then(Value::as_str) == Some("context")
}

/// Reports literals in a comparison that are not among a provider's verdicts or models.
fn unknown_literals(operator: &str, operands: &Value, providers: &RiskProviders) -> Vec<Finding> {
    let (Some(left), Some(right), "==" | "!=" | "contains") = (operands.get("left"), operands.get("right"), operator)
    else {
        return Vec::new();
    };
    let mut sides = [(left, right), (right, left)].into_iter();
    let Some(((provider, field), other)) = sides.find_map(|(one, other)| Some((field(one, providers)?, other))) else {
        return Vec::new();
    };
    let literals = other.get("Set").and_then(Value::as_array).map_or(std::slice::from_ref(other), Vec::as_slice);
    let unknown = |what, literal: &str| Problem::UnknownName { what, name: literal.into(), known: "see sources.toml" };
    let check = |literal: &str| match field {
        "verdict" if provider.verdicts.iter().all(|known| known.as_str() != literal) => {
            Some(Finding::new(literal, unknown("verdict", literal), EditionRule::RiskProviders.since()))
        }
        // Only a warning, so that a scoring model can be removed from `sources.toml` without editing the rules.
        "model" if provider.models.iter().all(|known| known.as_str() != literal) => {
            Some(Finding::warning(literal, unknown("model", literal)))
        }
        _ => None,
    };
    literals.iter().filter_map(|literal| check(literal.get("Value")?.as_str()?)).collect()
}

/// Reports a comparison that has the same result for all of a provider's scores, such as `> 700` when the maximum is
/// 100.
fn out_of_range(operator: &str, operands: &Value, providers: &RiskProviders) -> Option<Finding> {
    let left = operands.get("left")?;
    let right = operands.get("right")?;
    let max = |side| field(side, providers).filter(|(_, field)| *field == "score")?.0.max_score.map(i64::from);
    let number = |side: &Value| side.get("Value")?.as_i64();
    let (max, given) = max(left).zip(number(right)).or_else(|| max(right).zip(number(left)))?;
    let holds = |score: i64| {
        let left = number(left).unwrap_or(score);
        let right = number(right).unwrap_or(score);
        match operator {
            "<" | ">=" => Some(left < right),
            ">" | "<=" => Some(left > right),
            "==" | "!=" => Some(left == right),
            _ => None,
        }
    };
    let at_zero = holds(0)?;
    let is_constant = [given.clamp(0, max), max].into_iter().all(|score| holds(score) == Some(at_zero));
    let want = "the comparison has the same result for every score from 0 to the `max_score` in sources.toml";
    let problem = Problem::Value { what: "bound for a score", given: given.to_string(), want };
    is_constant.then(|| Finding::new(&given.to_string(), problem, EditionRule::RiskProviders.since()))
}

/// The risk provider and field that `context.PROVIDER.FIELD` refers to.
fn field<'a>(expression: &'a Value, providers: &'a RiskProviders) -> Option<(&'a RiskProvider, &'a str)> {
    let outer = expression.get(".")?;
    let inner = outer.get("left")?.get(".").filter(|inner| inner.get("left").is_some_and(is_context))?;
    let name = inner.get("attr")?.as_str()?;
    let (_, provider) = providers.iter().find(|(known, _)| known.as_str() == name)?;
    Some((provider, outer.get("attr")?.as_str()?))
}
