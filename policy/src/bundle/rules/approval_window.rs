//! `@approval_window("7d")`: how long a signing request may wait for the approvals of a rule.

use crate::bundle::actions::{self, CONSOLIDATE, DELEGATE_RESOURCE, FUND_DEPOSIT};
use crate::bundle::durations::milliseconds;
use crate::error::Problem;
use cedar_policy::{ActionConstraint, Policy};
use tally_domain::approval::APPROVAL_WINDOW_MAX_MS;
use tally_domain::time::APPROVED_INTENT_VALIDITY_MAX_MS;
use tally_domain::{Edition, EditionRule};

pub(super) const ANNOTATION: &str = "approval_window";

/// Returns a rule's approval window in milliseconds, which is a day by default.
pub(super) fn read(policy: &Policy, edition: Edition) -> Result<u64, Problem> {
    let Some(text) = policy.annotation(ANNOTATION) else { return Ok(APPROVED_INTENT_VALIDITY_MAX_MS) };
    let misplaced = |needs| Err(Problem::ApprovalWindow { needs });
    if edition.lacks(EditionRule::ApprovalWindows) {
        return misplaced("`edition = 3` in bundle.toml");
    }
    if policy.annotation("approvals").is_none() {
        return misplaced("@approvals on the same rule");
    }
    if !only_signs(policy) {
        return misplaced("a rule with only signing actions, because other requests can wait for at most 24 hours");
    }
    let allowed = APPROVED_INTENT_VALIDITY_MAX_MS..=APPROVAL_WINDOW_MAX_MS;
    milliseconds(text).filter(|ms| allowed.contains(ms)).ok_or_else(|| Problem::Value {
        what: "approval window",
        given: text.into(),
        want: "a duration from 24h to 7d, such as 36h or 3d",
    })
}

fn only_signs(policy: &Policy) -> bool {
    let named = match policy.action_constraint() {
        ActionConstraint::Any => return false,
        ActionConstraint::Eq(action) => vec![action],
        ActionConstraint::In(actions) => actions,
    };
    // An action that is not built in is a contract's function, or is refused by schema validation.
    let signs = |name: &str| {
        name.starts_with("sign")
            || [CONSOLIDATE, FUND_DEPOSIT, DELEGATE_RESOURCE].contains(&name)
            || actions::built_in(name).is_none()
    };
    named.iter().all(|action| signs(action.id().unescaped()))
}
