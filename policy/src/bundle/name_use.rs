//! Analyses how rules use a list or a client group, from their Cedar JSON. This shows whether adding or removing an
//! entry can only deny more.

use super::rules::expression::{operation, path};
use super::rules::{Effect, Rule, can_lift_denial};
use super::{Bundle, Limit};
use serde_json::Value;
use tally_domain::{Edition, EditionRule};

/// A list of `lists/`, or a group of clients.
#[derive(Debug, Clone, Copy)]
pub enum SetName<'a> {
    /// A list of payees.
    List(&'a str),
    /// A group of clients.
    Group(&'a str),
}

/// How all rules together use a list or group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameUse {
    /// No rule uses the list or group.
    Unused,
    /// It is used only by permits that require membership. Removing an entry permits less.
    Allow,
    /// It is used only by forbids that require membership. Adding an entry forbids more.
    Deny,
    /// It is used by both permits and forbids, under negation, or in a way that this analysis does not follow.
    Mixed,
}

impl NameUse {
    pub(crate) fn combine(self, other: Self) -> Self {
        match (self, other) {
            (Self::Unused, used) | (used, Self::Unused) => used,
            (a, b) if a == b => a,
            _ => Self::Mixed,
        }
    }
}

impl SetName<'_> {
    /// How these rules use it, by the analysis of this edition.
    pub(crate) fn used_by(self, rules: &[Rule], edition: Edition) -> NameUse {
        rules.iter().map(|rule| use_by_rule(rule, self, edition)).fold(NameUse::Unused, NameUse::combine)
    }

    /// How changing its members affects the rules and limits of both bundles, because either may be active with the
    /// new members.
    pub(crate) fn use_for_change(self, old: &Bundle, new: &Bundle, edition: Edition) -> NameUse {
        let use_in = |bundle: &Bundle| {
            let rules = bundle.rules.list();
            let can_lift = |rule| self.is_mentioned_in(rule) && can_lift_denial(rule, self, &bundle.risk_providers);
            match self {
                _ if edition.has(EditionRule::RestrictionsLiftNoDenial) && rules.iter().any(can_lift) => NameUse::Mixed,
                Self::List(name) => list_use(name, rules, &bundle.limits, edition),
                Self::Group(_) => self.used_by(rules, edition),
            }
        };
        use_in(old).combine(use_in(new))
    }

    /// Whether the rule names it at all.
    pub fn is_mentioned_in(self, rule: &Rule) -> bool {
        self.occurs_in(&rule.ast)
    }

    /// Whether this part of a rule names it.
    pub fn occurs_in(self, part: &Value) -> bool {
        !mentions(part, self).is_empty()
    }

    /// Whether the rule may test the membership of anything but the requesting client.
    pub(crate) fn is_tested_for_others(self, rule: &Rule) -> bool {
        rule.expressions().filter_map(operation).any(|(operator, operands)| {
            let is_principal = operands.get("left").and_then(|left| left.get("Var")).is_some_and(|v| v == "principal");
            matches!(operator, "in" | "is") && !is_principal && self.occurs_in(operands)
        })
    }

    fn matches(self, kind: Option<&str>, id: Option<&str>) -> bool {
        let (own_kind, name) = match self {
            Self::List(name) => ("List", name),
            Self::Group(name) => ("Group", name),
        };
        kind == Some(own_kind) && id == Some(name)
    }
}

fn use_by_rule(rule: &Rule, name: SetName<'_>, edition: Edition) -> NameUse {
    let in_clauses = rule.clauses().flat_map(|clause| {
        uses(clause.body, name, if clause.is_when { Polarity::Positive } else { Polarity::Other }, edition)
    });
    // A group in the rule's `principal` scope is a positive use, because the scope matches only its members.
    let scope =
        mentions(rule.ast.get("principal").unwrap_or(&Value::Null), name).into_iter().map(|_| Polarity::Positive);
    let polarities: Vec<Polarity> = scope.chain(in_clauses).collect();
    match rule.effect {
        _ if polarities.is_empty() => NameUse::Unused,
        _ if polarities.contains(&Polarity::Other) => NameUse::Mixed,
        // After an entry is removed, Cedar might skip a subexpression that fails, and so permit a request that the
        // failure denied. From edition 4, `can_lift_denial` finds the rules in which that can happen.
        Effect::Permit if edition.lacks(EditionRule::RestrictionsLiftNoDenial) && rule.can_fail(edition) => {
            NameUse::Mixed
        }
        Effect::Permit => NameUse::Allow,
        Effect::Forbid => NameUse::Deny,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Polarity {
    /// Membership can only help the condition to hold.
    Positive,
    /// Membership has the opposite or an unknown effect.
    Other,
}

/// Each use of the list or group in an expression.
fn uses(expression: &Value, name: SetName<'_>, polarity: Polarity, edition: Edition) -> Vec<Polarity> {
    let Value::Object(fields) = expression else { return mentions(expression, name) };
    let part = |operands: &Value, side: &str| operands.get(side).cloned().unwrap_or(Value::Null);
    let found = fields.iter().flat_map(|(operator, operands)| match operator.as_str() {
        "&&" | "||" => {
            let mut both = uses(&part(operands, "left"), name, polarity, edition);
            both.extend(uses(&part(operands, "right"), name, polarity, edition));
            both
        }
        // In `x in (if y in List::"a" then … else …)`, the list selects a branch, with an unknown effect.
        "in" if edition.lacks(EditionRule::MoreTimeLockedChanges) || is_literal(&part(operands, "right")) => {
            let right = mentions(&part(operands, "right"), name).into_iter().map(|_| polarity);
            right.chain(mentions(&part(operands, "left"), name)).collect()
        }
        "is" if edition.has(EditionRule::RestrictionsLiftNoDenial) && is_literal(&part(operands, "in")) => {
            let set = mentions(&part(operands, "in"), name).into_iter().map(|_| polarity);
            set.chain(mentions(&part(operands, "left"), name)).collect()
        }
        _ => mentions(operands, name),
    });
    found.collect()
}

/// Each mention of the list or group, in any role.
fn mentions(value: &Value, name: SetName<'_>) -> Vec<Polarity> {
    match value {
        Value::Object(fields) => {
            let text = |key: &str| fields.get(key).and_then(Value::as_str);
            let own = name.matches(text("type"), text("id")).then_some(Polarity::Other);
            own.into_iter().chain(fields.values().flat_map(|v| mentions(v, name))).collect()
        }
        Value::Array(items) => items.iter().flat_map(|v| mentions(v, name)).collect(),
        _ => Vec::new(),
    }
}

/// Whether the expression is one literal, or a set of literals.
fn is_literal(expression: &Value) -> bool {
    let members = expression.get("Set").and_then(Value::as_array);
    expression.get("Value").is_some() || members.is_some_and(|members| members.iter().all(is_literal))
}

/// How rules and limits together use a list. Leaving a limit's list escapes the limit, so that use is mixed.
pub(crate) fn list_use(name: &str, rules: &[Rule], limits: &[Limit], edition: Edition) -> NameUse {
    let is_limited = limits.iter().any(|limit| limit.scope.list.as_deref() == Some(name));
    if is_limited { NameUse::Mixed } else { SetName::List(name).used_by(rules, edition) }
}

impl Bundle {
    /// Whether the list is used only to forbid requests.
    pub fn is_deny_list(&self, name: &str) -> bool {
        list_use(name, self.rules.list(), &self.limits, self.edition()) == NameUse::Deny
    }

    /// Whether some permit requires the payee of a transfer to be on the list. No restrictive change can make this true:
    /// none adds or edits a permit, and other rules have no say.
    pub fn is_allow_list(&self, name: &str) -> bool {
        let list = SetName::List(name);
        let is_payee = |tested: &Value| path(tested).is_some_and(|path| path == ["tx", "to"]);
        let tests_payee = |test: &Value| test.get("left").is_some_and(is_payee) && list.occurs_in(test);
        let mut permits =
            self.rules.list().iter().filter(|rule| {
                use_by_rule(rule, list, EditionRule::RestrictionsLiftNoDenial.since()) == NameUse::Allow
            });
        permits.any(|rule| rule.expressions().filter_map(operation).any(|(_, test)| tests_payee(test)))
    }
}
