//! Converts a policy decision that does not permit a request into a refusal.

use tally_domain::reason::Cause;
use tally_domain::{Reason, Refusal};
use tally_policy::{ApprovalRequirement, Decision, NEAR_MISSES_MAX};

/// Lists the missing approvals. A requirement may be met in several ways (its `paths`), and only the way that lacks the
/// fewest approvals is listed.
fn approvals_required(requirements: &[ApprovalRequirement]) -> Refusal {
    let paths = requirements.iter().filter_map(|requirement| requirement.paths.first()).take(NEAR_MISSES_MAX);
    paths.enumerate().fold(Refusal::new(Reason::ApprovalsRequired), |refusal, (i, path)| {
        let missing: Vec<_> = path.missing.iter().map(|q| format!("{} of {}", q.needed, q.group)).collect();
        let refusal = if i == 0 { refusal.with("rule", &path.rule) } else { refusal };
        refusal.with(&format!("missing_{}", i + 1), format!("{}: {}", path.rule, missing.join(", ")))
    })
}

/// Detail of a denial when no rule comes close to permitting the action.
pub const NO_RULE: &str = "no rule permits this action on this key";

pub(crate) fn permitting_rule(decision: Decision) -> Result<String, Refusal> {
    match decision {
        Decision::Permit { rule } => Ok(rule),
        Decision::Deny(denial) => {
            let is_builtin_check = denial.is_builtin_check();
            let mut refusal = Refusal::new(denial.reason);
            if let Some(missing) = &denial.attestation {
                refusal = refusal.with("rule", &missing.rule).with("condition", missing.to_string());
                refusal = refusal.with("source", missing.provider.as_str());
            } else if let Some(first) = denial.forbidden_by.first() {
                refusal = refusal.with("rule", first).with("condition", "this rule forbids it");
            } else if let Some(miss) = denial.near_misses.first() {
                refusal = refusal.with("rule", &miss.rule).with("condition", &miss.condition);
            } else if denial.errors.is_empty() && denial.reason == Reason::PolicyDenied {
                refusal = refusal.with("detail", NO_RULE);
                if let Some(action) = denial.action {
                    refusal = refusal.with("action", action);
                }
            }
            for (i, miss) in denial.near_misses.iter().enumerate().skip(1) {
                refusal = refusal.with(&format!("near_miss_{i}"), format!("{}: {}", miss.rule, miss.condition));
            }
            if let Some(why) = denial.why_opaque {
                refusal = refusal.with("opaque", why);
            }
            if let Some(why) = denial.why_not_text {
                refusal = refusal.with("detail", why);
            }
            if let Some(approver) = denial.rejected_by.first() {
                refusal = refusal.with("rejected_by", approver.as_str());
            }
            if let Some(id) = denial.limit {
                refusal = refusal.with_cause(Cause::Limit { id, available_in_s: None });
            }
            if let Some(payment) = &denial.payment {
                refusal = refusal.with("payment", payment.as_str());
            }
            if !denial.hints.is_empty() {
                refusal = refusal.with("hint", denial.hints.join("; "));
            }
            if let Some(error) = denial.errors.first() {
                refusal = refusal.with(if is_builtin_check { "detail" } else { "rule_error" }, error.as_str());
            }
            Err(refusal)
        }
        Decision::NeedsApproval(requirements) => Err(approvals_required(&requirements)),
    }
}
