//! Simulates a policy decision before a request is made, afterwards, or under a draft bundle. Consumes no request ID
//! and no limit budget.

use crate::bundle;
use crate::bundle::propose::refusal;
use crate::limits;
use crate::node::{Node, now};
use crate::request::content;
use std::sync::Arc;
use tally_audit::event::LineStood;
use tally_domain::key::end::KeyEnd;
use tally_domain::ports::store::NamedLine;
use tally_domain::{Action, Charge, ClusterId, Intent, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, Decision, Denied, Need, SignedBundle, Trust};
use tally_proto::v1;
use tally_signer::admit::NO_RULE;
use tally_signer::judge::{ApprovalInput, Judged, judge};
use tally_signer::key_end::check_step;

/// How much of a simulated decision a caller may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sight {
    /// Verdict and reason.
    Codes,
    /// Also the rules and what limits are charged.
    Rules,
}

/// Reads a draft bundle, which needs no signatures.
///
/// # Errors
/// `OVERSIZED`, `BUNDLE_INVALID`, `PARAMETER_RANGE` when it is for another cluster.
pub fn draft(node: &Node, bytes: &[u8]) -> Result<Arc<Bundle>, Refusal> {
    if bytes.len() > bundle::BUNDLE_MAX_BYTES {
        return Err(Refusal::new(Reason::Oversized).with("limit", bundle::BUNDLE_MAX_BYTES.to_string()));
    }
    let signed = SignedBundle::from_bytes(bytes).map_err(|e| refusal(&e))?;
    let bundle = signed.open(Trust::Reopened(signed.digest()), now()).map_err(|e| refusal(&e))?;
    of_cluster(&bundle.header().cluster, &node.boot.cluster)?;
    Ok(Arc::new(bundle.timeless()))
}

/// Checks that a draft names this cluster. A draft has no signatures and no predecessor to check.
fn of_cluster(named: &ClusterId, own: &ClusterId) -> Result<(), Refusal> {
    if named == own {
        return Ok(());
    }
    let detail =
        format!("the draft is for cluster `{named}`, but this node belongs to `{own}`; correct the draft's roster.toml");
    Err(Refusal::new(Reason::ParameterRange).with("detail", detail))
}

/// Simulates the decision on an intent, using this node's view of limit usage. Counts only the limit buckets that
/// `is_shown` permits. Otherwise a caller could measure a hidden bucket's usage by testing which amounts still fit.
///
/// # Errors
/// `MALFORMED` for an invalid intent, `PARAMETER_RANGE` when it cannot be simulated.
pub fn simulated(
    node: &Node,
    intent: &Intent,
    bundle: &Bundle,
    sight: Sight,
    is_shown: impl Fn(&NamedLine) -> bool,
) -> Result<v1::Judgement, Refusal> {
    let at = now();
    let judged = judged(node, intent, ApprovalInput::Silent, bundle, at);
    let judged = judged.and_then(|judged| check_freezes(node, intent, judged.as_ref()).map(|()| judged));
    let detail = "this request cannot be simulated, because an intent contains neither wrapped data nor KEK versions";
    let unknown = || Refusal::new(Reason::ParameterRange).with("detail", detail);
    match judged {
        Ok(judged) => {
            let judged = judged.ok_or_else(unknown)?;
            let (counted, uncounted): (Vec<_>, Vec<_>) = judged.charges.iter().cloned().partition(|charge| {
                let named = judged.lines.iter().find(|named| named.line == charge.line);
                named.is_some_and(&is_shown)
            });
            let lines = limits::usage::with_room_times(node, &judged.claimant, &counted, at);
            let uncounted = uncounted.iter().map(|charge| charge.limit.to_string()).collect();
            Ok(v1::Judgement { uncounted, ..judgement_out(bundle, &judged, Some(&lines), sight) })
        }
        Err(refused) => Ok(v1::Judgement {
            bundle: bundle.digest().0.to_vec(),
            version: bundle.version(),
            verdict: "deny".into(),
            reason: refused.reason.as_str().into(),
            errors: refusal_details(&refused),
            ..v1::Judgement::default()
        }),
    }
}

/// The error details that a real request would get, with the content error first.
fn refusal_details(refused: &Refusal) -> Vec<String> {
    let (detail, others): (Vec<_>, Vec<_>) = refused.to_metadata().into_iter().partition(|(name, _)| *name == "detail");
    let others = others.into_iter().map(|(name, value)| format!("{name}: {value}"));
    detail.into_iter().map(|(_, detail)| detail).chain(others).collect()
}

/// Checks freezes in the same order as a real request: before policy evaluation for the use of a key, and after a
/// permit for key creation.
fn check_freezes(node: &Node, intent: &Intent, judged: Option<&Judged>) -> Result<(), Refusal> {
    let known = node.freezes.known();
    match intent.action {
        Action::Freeze | Action::Unfreeze | Action::VetoPolicy | Action::RetireKey => Ok(()),
        Action::RefreshKey | Action::RepairKey | Action::ReshareKey => {
            tally_signer::shares::check_freezes(intent, &known)
        }
        Action::DestroyKey => check_step(KeyEnd::Destroy, &intent.key, &known),
        Action::CreateKey | Action::CreateHsmKey | Action::CreateKek | Action::CreateDomain => {
            match judged.map(|judged| &judged.decision) {
                Some(Decision::Permit { .. }) => known.check_making(),
                Some(Decision::Deny(_) | Decision::NeedsApproval(_)) | None => Ok(()),
            }
        }
        _ => known.check(&intent.key),
    }
}

/// Decides an intent under a bundle, with this node's record of the key.
///
/// # Errors
/// As [`judge`].
pub fn judged(
    node: &Node,
    intent: &Intent,
    people: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Option<Judged>, Refusal> {
    let whole = content::attached(node, intent, &intent.client)?;
    let intent = whole.as_ref().unwrap_or(intent);
    node.with_key(&intent.key, |key| judge(intent, key, people, bundle, now))
}

/// Encodes a decision for a client. If `usage` is given, a permit that exceeds a limit's remaining budget becomes a
/// denial.
pub fn judgement_out(bundle: &Bundle, judged: &Judged, usage: Option<&[LineStood]>, sight: Sight) -> v1::Judgement {
    let (mut verdict, mut reason) = codes(&judged.decision);
    let full = usage.is_some_and(|lines| lines.iter().any(|line| line.room_at.is_some()));
    if full && verdict == "permit" {
        (verdict, reason) = ("deny", Some(Reason::VelocityLimit));
    }
    let mut out = v1::Judgement {
        bundle: bundle.digest().0.to_vec(),
        version: bundle.version(),
        verdict: verdict.into(),
        reason: reason.map(|r| r.as_str().into()).unwrap_or_default(),
        facts: judged.summary.clone(),
        ..v1::Judgement::default()
    };
    if let Decision::Deny(denied) = &judged.decision {
        out.errors = of_content(denied);
    }
    if sight == Sight::Rules {
        add_rules(&mut out, judged);
        out.charges = match usage {
            Some(usage) => lines_out(Some(bundle), &judged.lines, usage),
            None => judged.charges.iter().map(|charge| charge_out(Some(bundle), &judged.lines, charge)).collect(),
        };
    }
    out
}

/// Encodes current or past limit usage.
pub fn lines_out(bundle: Option<&Bundle>, named: &[NamedLine], usage: &[LineStood]) -> Vec<v1::LimitCharge> {
    let one = |usage: &LineStood| {
        let LineStood { limit, line, max, window_ms, amount, .. } = usage.clone();
        v1::LimitCharge {
            taken: Some(usage.taken.to_string()),
            left: Some(max.saturating_sub(usage.taken).to_string()),
            full: usage.room_at.is_some(),
            room_at_ms: usage.room_at.map_or(0, |at| at.0),
            ..charge_out(bundle, named, &Charge { limit, line, max, window_ms, amount })
        }
    };
    usage.iter().map(one).collect()
}

/// Encodes a request's charge on a limit bucket.
pub fn charge_out(bundle: Option<&Bundle>, named: &[NamedLine], charge: &Charge) -> v1::LimitCharge {
    let limits = bundle.map(Bundle::limits_shown).unwrap_or_default();
    let decimals = limits.into_iter().find(|limit| limit.id == charge.limit).and_then(|limit| limit.decimals);
    let by = named.iter().find(|named| named.line == charge.line).map(|named| named.by.as_slice()).unwrap_or_default();
    let field = |(name, value): &(String, String)| v1::Field { name: name.clone(), value: value.clone() };
    v1::LimitCharge {
        limit: charge.limit.to_string(),
        amount: charge.amount.to_string(),
        max: charge.max.to_string(),
        window_ms: charge.window_ms,
        by: by.iter().map(field).collect(),
        decimals: decimals.map(u32::from),
        ..v1::LimitCharge::default()
    }
}

/// A decision as verdict and reason.
pub fn codes(decision: &Decision) -> (&'static str, Option<Reason>) {
    match decision {
        Decision::Permit { .. } => ("permit", None),
        Decision::NeedsApproval(_) => ("needs-approval", Some(Reason::ApprovalsRequired)),
        Decision::Deny(denied) => ("deny", Some(denied.reason)),
    }
}

/// The rules that decided, or whose approvals are missing.
pub fn rules(decision: &Decision) -> Vec<String> {
    match decision {
        Decision::Permit { rule } => rule.split(',').map(str::to_owned).collect(),
        Decision::NeedsApproval(needs) => needs.iter().flat_map(|n| n.paths.iter().map(|p| p.rule.clone())).collect(),
        Decision::Deny(Denied { forbidden_by, .. }) => forbidden_by.clone(),
    }
}

fn add_rules(out: &mut v1::Judgement, judged: &Judged) {
    out.rules = rules(&judged.decision);
    match &judged.decision {
        Decision::Permit { .. } => {}
        Decision::NeedsApproval(_) => {
            out.missing = missing(&judged.decision);
            out.approvers = judged.approvers.iter().map(ToString::to_string).collect();
        }
        Decision::Deny(denied) => {
            let near = denied.near_misses.iter();
            out.near_misses =
                near.map(|n| v1::NearMiss { rule: n.rule.clone(), condition: n.condition.clone() }).collect();
            out.errors.splice(..0, denied.errors.iter().filter(|_| !denied.is_beyond_rules()).cloned());
        }
    }
}

/// The denial details that every caller may see: errors in the request's own content, or that no rule matches it.
fn of_content(denied: &Denied) -> Vec<String> {
    let Denied { reason, action, forbidden_by, near_misses, errors, why_opaque, no_text, payment, .. } = denied;
    let nothing = forbidden_by.is_empty() && near_misses.is_empty() && errors.is_empty();
    let unpermitted = nothing && *reason == Reason::PolicyDenied;
    let no_rule = unpermitted.then(|| NO_RULE.to_owned());
    let action = action.iter().filter(|_| unpermitted).map(|action| format!("action: {action}"));
    let beyond_rules = errors.iter().filter(|_| denied.is_beyond_rules());
    let payment = payment.iter().map(|payment| format!("payment {payment}"));
    let statement = denied.statement.iter().map(ToString::to_string);
    let own = why_opaque.iter().chain(no_text).chain(beyond_rules).cloned();
    statement.chain(own).chain(payment).chain(no_rule).chain(action).collect()
}

/// Missing approvals: one text for each rule by which the request could be permitted.
pub fn missing(decision: &Decision) -> Vec<String> {
    match decision {
        Decision::NeedsApproval(needs) => needs.iter().flat_map(ways).collect(),
        Decision::Permit { .. } | Decision::Deny(_) => Vec::new(),
    }
}

fn ways(need: &Need) -> impl Iterator<Item = String> {
    need.paths.iter().map(|path| {
        let quorums: Vec<_> = path.missing.iter().map(|q| format!("{} of {}", q.needed, q.group)).collect();
        format!("{}: {}", path.rule, quorums.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draft_for_another_cluster_is_rejected_with_advice_to_name_this_cluster() {
        let of = |name| ClusterId::parse(name).unwrap();
        assert!(of_cluster(&of("prod"), &of("prod")).is_ok());
        let refused = of_cluster(&of("test"), &of("prod")).unwrap_err();
        assert_eq!(refused.reason, Reason::ParameterRange, "nothing is to be signed again");
        let detail = &refused.metadata["detail"];
        assert!(detail.contains("`test`") && detail.contains("`prod`"), "{detail}");
    }
}
