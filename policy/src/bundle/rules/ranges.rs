//! Finds numeric comparisons that have the same result for every request.

use super::comparisons::Literal;
use super::references::Finding;
use crate::bundle::vocabulary::Form;
use crate::error::Problem;
use tally_domain::EditionRule;

/// Reports a comparison that is always true or always false over the field's range, such as `context.now.hour > 25`.
/// `form` describes the field's possible values, and `swapped` means that the literal is the left operand.
pub(super) fn range(form: Form, path: &[&str], operator: &str, literal: Literal<'_>, swapped: bool) -> Option<Finding> {
    let (from, to, range) = match form {
        Form::Number { from, to, range } => (from, to, range),
        Form::Amount => (0, i64::MAX, "0 or more"),
        _ => return None,
    };
    let (n, display) = match literal {
        Literal::Number(n) => (n, n.to_string()),
        Literal::Decimal(text, scaled) => (scaled, text.strip_suffix(".0").unwrap_or(text).to_owned()),
        Literal::Text(_) => return None,
    };
    let at_most = |n: Option<i64>| match n {
        Some(n) if n >= from => (n > to).then_some("always"),
        _ => Some("never"),
    };
    // For a field without an upper bound, `>= 0` is an accepted way to match any value.
    let at_least = |n: Option<i64>| match n {
        Some(n) if n <= to => (n < from && !(n >= 0 && to == i64::MAX)).then_some("always"),
        _ => Some("never"),
    };
    let op = canonical_operator(operator, swapped)?;
    let holds = match op {
        "<" => at_most(n.checked_sub(1)),
        "<=" => at_most(Some(n)),
        ">" => at_least(n.checked_add(1)),
        ">=" => at_least(Some(n)),
        "!=" => (!(from..=to).contains(&n)).then_some("always"),
        _ => (!(from..=to).contains(&n)).then_some("never"),
    }?;
    let condition = format!("context.{} {op} {display}", path.join("."));
    Some(Finding::new(&display, Problem::Range { condition, holds, range }, EditionRule::MistakesAreErrors.since()))
}

/// Normalizes the operator so that the field is on its left.
pub(super) fn canonical_operator(operator: &str, swapped: bool) -> Option<&'static str> {
    let op = match operator {
        "<" | "lessThan" => "<",
        "<=" | "lessThanOrEqual" => "<=",
        ">" | "greaterThan" => ">",
        ">=" | "greaterThanOrEqual" => ">=",
        "!=" => "!=",
        "==" | "contains" | "containsAll" | "containsAny" => "==",
        _ => return None,
    };
    Some(match (op, swapped) {
        ("<", true) => ">",
        ("<=", true) => ">=",
        (">", true) => "<",
        (">=", true) => "<=",
        _ => op,
    })
}
