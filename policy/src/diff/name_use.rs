//! Analyses how rules use a list or a client group, from their Cedar JSON. This shows whether adding or removing an
//! entry can only deny more.

use super::reach::can_fail;
use crate::rules::{Effect, Rule};
use serde_json::Value;

/// A list of `lists/`, or a group of clients.
#[derive(Debug, Clone, Copy)]
pub(super) enum Named<'a> {
    List(&'a str),
    Group(&'a str),
}

/// How all rules together use a list or group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NameUse {
    /// By no rule.
    Nowhere,
    /// Only by permits that require membership. Removing an entry permits less.
    Allow,
    /// Only by forbids that require membership. Adding an entry forbids more.
    Deny,
    /// By both, under negation, or in a way that this analysis does not follow.
    Mixed,
}

impl NameUse {
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Nowhere, used) | (used, Self::Nowhere) => used,
            (a, b) if a == b => a,
            _ => Self::Mixed,
        }
    }
}

impl Named<'_> {
    /// How these rules use it.
    pub(super) fn used_by(self, rules: &[Rule]) -> NameUse {
        rules.iter().map(|rule| by_rule(rule, self)).fold(NameUse::Nowhere, NameUse::and)
    }

    /// Whether the rule names it at all.
    pub(super) fn is_in(self, rule: &Rule) -> bool {
        !mentions(&rule.meaning, self).is_empty()
    }

    fn is(self, kind: Option<&str>, id: Option<&str>) -> bool {
        let (own_kind, name) = match self {
            Self::List(name) => ("List", name),
            Self::Group(name) => ("Group", name),
        };
        kind == Some(own_kind) && id == Some(name)
    }
}

fn by_rule(rule: &Rule, name: Named<'_>) -> NameUse {
    let conditions = rule.meaning.get("conditions").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    let sign = |condition: &Value| match condition.get("kind").and_then(Value::as_str) {
        Some("when") => Sign::Plain,
        _ => Sign::Other,
    };
    let used = |condition: &Value| uses(condition.get("body").unwrap_or(&Value::Null), name, sign(condition));
    // The scope comes first. It holds only for clients that are in the group.
    let scope = mentions(rule.meaning.get("principal").unwrap_or(&Value::Null), name).into_iter().map(|_| Sign::Plain);
    let signs: Vec<Sign> = scope.chain(conditions.iter().flat_map(used)).collect();
    match rule.effect {
        _ if signs.is_empty() => NameUse::Nowhere,
        _ if signs.contains(&Sign::Other) => NameUse::Mixed,
        // After an entry is removed, Cedar might skip a subexpression that fails, and so permit a request that the
        // failure denied.
        Effect::Permit if can_fail(&rule.meaning) => NameUse::Mixed,
        Effect::Permit => NameUse::Allow,
        Effect::Forbid => NameUse::Deny,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sign {
    /// Membership can only help the condition to hold.
    Plain,
    /// Membership has the opposite or an unknown effect.
    Other,
}

/// Each use of the list or group in an expression.
fn uses(expression: &Value, name: Named<'_>, sign: Sign) -> Vec<Sign> {
    let Value::Object(fields) = expression else { return mentions(expression, name) };
    let part = |of: &Value, side: &str| of.get(side).cloned().unwrap_or(Value::Null);
    let found = fields.iter().flat_map(|(operator, of)| match operator.as_str() {
        "&&" | "||" => {
            let mut both = uses(&part(of, "left"), name, sign);
            both.extend(uses(&part(of, "right"), name, sign));
            both
        }
        "in" => {
            let right = mentions(&part(of, "right"), name).into_iter().map(|_| sign);
            right.chain(mentions(&part(of, "left"), name)).collect()
        }
        _ => mentions(of, name),
    });
    found.collect()
}

/// Each mention of the list or group, in any role.
fn mentions(value: &Value, name: Named<'_>) -> Vec<Sign> {
    match value {
        Value::Object(fields) => {
            let text = |key: &str| fields.get(key).and_then(Value::as_str);
            let own = name.is(text("type"), text("id")).then_some(Sign::Other);
            own.into_iter().chain(fields.values().flat_map(|v| mentions(v, name))).collect()
        }
        Value::Array(items) => items.iter().flat_map(|v| mentions(v, name)).collect(),
        _ => Vec::new(),
    }
}
