//! Checks how rules use risk providers. A rule must not test whether an attestation is present, or compare it with a
//! value that it can never have.

use super::references::Wrong;
use crate::bundle::{Sources, StatementSource};
use crate::error::Problem;
use serde_json::Value;
use tally_domain::Edition;

/// Returns all problems in a rule's use of risk providers. The rule is given as Cedar JSON.
pub(super) fn all_wrong(rule: &Value, sources: &Sources) -> Vec<Wrong> {
    let mut found = Vec::new();
    if !sources.is_empty() {
        collect(rule, sources, &mut found);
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

fn collect(expression: &Value, sources: &Sources, found: &mut Vec<Wrong>) {
    if is_context(expression) {
        // Comparing the whole context, or putting it in a record, would reveal whether an attestation is present.
        return found.push(Wrong::new("", Problem::StatementTested, Edition::Two));
    }
    let fields = match expression {
        Value::Object(fields) => fields,
        Value::Array(items) => return items.iter().for_each(|item| collect(item, sources, found)),
        _ => return,
    };
    for (operator, of) in fields {
        let is_of_context = of.get("left").is_some_and(is_context);
        let attribute = of.get("attr").and_then(|path| path.get(0).unwrap_or(path).as_str());
        match operator.as_str() {
            "has" if is_of_context && sources.keys().any(|name| Some(name.as_str()) == attribute) => {
                found.push(Wrong::new("", Problem::StatementTested, Edition::Two));
            }
            "has" | "." if is_of_context => {}
            _ => {
                found.extend(compared(operator, of, sources));
                found.extend(out_of_range(operator, of, sources));
                collect(of, sources, found);
            }
        }
    }
}

fn is_context(expression: &Value) -> bool {
    expression.get("Var").and_then(Value::as_str) == Some("context")
}

/// Reports literals in a comparison that are not among a provider's verdicts or models.
fn compared(operator: &str, of: &Value, sources: &Sources) -> Vec<Wrong> {
    let (Some(left), Some(right), "==" | "!=" | "contains") = (of.get("left"), of.get("right"), operator) else {
        return Vec::new();
    };
    let mut sides = [(left, right), (right, left)].into_iter();
    let Some(((source, field), other)) = sides.find_map(|(one, other)| Some((field(one, sources)?, other))) else {
        return Vec::new();
    };
    let words = other.get("Set").and_then(Value::as_array).map_or(std::slice::from_ref(other), Vec::as_slice);
    let unknown = |what, word: &str| Problem::UnknownName { what, name: word.into(), known: "see sources.toml" };
    let wrong = |word: &str| match field {
        "verdict" if source.verdicts.iter().all(|known| known.as_str() != word) => {
            Some(Wrong::new(word, unknown("verdict", word), Edition::Two))
        }
        // Only a warning, because it must be easy to withdraw a model.
        "model" if source.models.iter().all(|known| known.as_str() != word) => {
            Some(Wrong::unlikely(word, unknown("model", word)))
        }
        _ => None,
    };
    words.iter().filter_map(|word| wrong(word.get("Value")?.as_str()?)).collect()
}

/// Reports a comparison that has the same result for all of a provider's scores, such as `> 700` when the maximum is
/// 100.
fn out_of_range(operator: &str, of: &Value, sources: &Sources) -> Option<Wrong> {
    let (left, right) = (of.get("left")?, of.get("right")?);
    let most = |side| field(side, sources).filter(|(_, field)| *field == "score")?.0.max_score.map(i64::from);
    let number = |side: &Value| side.get("Value")?.as_i64();
    let (most, given) = most(left).zip(number(right)).or_else(|| most(right).zip(number(left)))?;
    let holds = |score: i64| {
        let (left, right) = (number(left).unwrap_or(score), number(right).unwrap_or(score));
        match operator {
            "<" | ">=" => Some(left < right),
            ">" | "<=" => Some(left > right),
            "==" | "!=" => Some(left == right),
            _ => None,
        }
    };
    let at_zero = holds(0)?;
    let is_constant = [given.clamp(0, most), most].into_iter().all(|score| holds(score) == Some(at_zero));
    let want = "the comparison has the same result for every score from 0 to the `max_score` in sources.toml";
    let problem = Problem::Value { what: "bound for a score", given: given.to_string(), want };
    is_constant.then(|| Wrong::new(&given.to_string(), problem, Edition::Two))
}

/// The risk provider and field that `context.SOURCE.FIELD` refers to.
fn field<'a>(expression: &'a Value, sources: &'a Sources) -> Option<(&'a StatementSource, &'a str)> {
    let outer = expression.get(".")?;
    let inner = outer.get("left")?.get(".").filter(|inner| inner.get("left").is_some_and(is_context))?;
    let name = inner.get("attr")?.as_str()?;
    let (_, source) = sources.iter().find(|(known, _)| known.as_str() == name)?;
    Some((source, outer.get("attr")?.as_str()?))
}
