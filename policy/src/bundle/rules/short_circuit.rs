//! Finds rules in which a list or a group decides whether Cedar evaluates a part that can stop the rule.
//!
//! `&&` and `||` skip their right side if the left one settles the result. A skipped part can neither fail nor miss an
//! attestation. An added entry can therefore lift `forbid … when { (to in List::"deny" || risk.score > 80) && … }`, and
//! a removed one can let `permit … when { (to in List::"allow" && risk.score < 20) || … }` match.

use super::expression::{operands, operation, parts, path};
use super::{Effect, Rule, can_fail};
use crate::bundle::RiskProviders;
use crate::bundle::name_use::SetName;
use crate::bundle::vocabulary::VALUE;
use serde_json::Value;
use tally_domain::EditionRule;

/// What a change of the set can do to one part of a rule. The change adds entries for a forbid, and removes them for a
/// permit.
#[derive(Default, Clone, Copy)]
struct Part {
    tests_set: bool,
    can_fail: bool,
    /// The part can fail, or miss an attestation or a value.
    can_stop: bool,
    /// The part can get a result where it stopped before.
    can_resume: bool,
    /// The rule can deny less.
    can_lift: bool,
}

/// Whether the change that should make this rule stricter can make it less strict. The rule must use the set only as a
/// requirement, outside of any negation.
pub(crate) fn can_lift_denial(rule: &Rule, set: SetName<'_>, providers: &RiskProviders) -> bool {
    let analysis = Analysis { rule, set, providers };
    let in_scope = rule.ast.get("principal").is_some_and(|scope| set.occurs_in(scope));
    let scope = Part { tests_set: in_scope, ..Part::default() };
    let clauses = rule.clauses().map(|clause| analysis.part(clause.body));
    clauses.fold(scope, |before, clause| analysis.join("&&", before, clause)).can_lift
}

struct Analysis<'a> {
    rule: &'a Rule,
    set: SetName<'a>,
    providers: &'a RiskProviders,
}

impl Analysis<'_> {
    fn part(&self, expression: &Value) -> Part {
        if let (Some((operator @ ("&&" | "||"), _)), [left, right]) = (operation(expression), &operands(expression)[..])
        {
            return self.join(operator, self.part(left), self.part(right));
        }
        let can_fail = can_fail(expression, EditionRule::RestrictionsLiftNoDenial.since());
        let can_stop = can_fail || parts(expression).filter_map(path).any(|path| self.may_be_absent(&path));
        Part { tests_set: self.set.occurs_in(expression), can_fail, can_stop, ..Part::default() }
    }

    fn join(&self, operator: &str, left: Part, right: Part) -> Part {
        let is_permit = self.rule.effect == Effect::Permit;
        let change_skips_right = operator == if is_permit { "&&" } else { "||" };
        // A permit that fails denies the request even if another permit matches.
        let avoids_failure = is_permit && left.tests_set && right.can_fail && (change_skips_right || left.can_stop);
        let reaches_right = left.can_resume && !change_skips_right;
        Part {
            tests_set: left.tests_set || right.tests_set,
            can_fail: left.can_fail || right.can_fail,
            can_stop: left.can_stop || right.can_stop,
            can_resume: left.can_resume || right.can_resume || change_skips_right && left.tests_set && right.can_stop,
            can_lift: left.can_lift || right.can_lift || avoids_failure || reaches_right,
        }
    }

    /// A rule for every action need not be valid for the actions of later editions, which may lack its fields.
    fn may_be_absent(&self, path: &[&str]) -> bool {
        path.first().is_some_and(|record| {
            self.providers.keys().any(|name| name.as_str() == *record)
                || *record == VALUE
                || *record != "now" && self.rule.actions().is_empty()
        })
    }
}
