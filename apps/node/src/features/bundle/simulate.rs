//! Simulates a policy decision before a request is made, afterwards, or under a draft bundle. Consumes no request ID
//! and no limit budget.

use crate::clock::now;
use crate::features::bundle::propose::refusal;
use crate::features::bundle::{self, BundleContext};
use crate::pipeline::limits;
use crate::pipeline::request::administration::with_state;
use crate::pipeline::request::content;
use std::sync::Arc;
use tally_audit::event::BucketSnapshot;
use tally_domain::intent::FreezeCheck;
use tally_domain::key::end::KeyRetirement;
use tally_domain::{ActionKind, Charge, ClusterId, EditionRule, Intent, Reason, Refusal, UnixMillis};
use tally_policy::{ApprovalRequirement, Bundle, Decision, DecisionKind, Denial, SignedBundle, Trust};
use tally_ports::store::NamedBucket;
use tally_proto::v1;
use tally_signer::admit::NO_RULE;
use tally_signer::evaluate::{ApprovalInput, Evaluation, evaluate, evaluate_administration};
use tally_signer::retirement::check_key_state;

/// How much of a simulated decision a caller may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetailLevel {
    /// Verdict and reason.
    Codes,
    /// Also the rules and what limits are charged.
    Rules,
}

/// Reads a draft bundle, which needs no signatures.
///
/// # Errors
/// `OVERSIZED`, `BUNDLE_INVALID`, `PARAMETER_RANGE` when it is for another cluster.
pub fn load_draft(ctx: &BundleContext, bytes: &[u8]) -> Result<Arc<Bundle>, Refusal> {
    bundle::propose::check_size(bytes, &ctx.bundle())?;
    let signed = SignedBundle::from_bytes(bytes).map_err(|e| refusal(&e))?;
    let bundle = signed.verify(Trust::PreviouslyVerified(signed.digest()), now()).map_err(|e| refusal(&e))?;
    check_cluster(&bundle.header().cluster, &ctx.boot.cluster)?;
    Ok(Arc::new(bundle.without_validity().with_units_of(&ctx.bundle())))
}

/// Checks that a draft names this cluster. A draft has no signatures and no predecessor to check.
fn check_cluster(named: &ClusterId, own: &ClusterId) -> Result<(), Refusal> {
    if named == own {
        return Ok(());
    }
    let detail = format!(
        "the draft is for cluster `{named}`, but this node belongs to `{own}`; correct the draft's roster.toml"
    );
    Err(Refusal::new(Reason::ParameterRange).with("detail", detail))
}

/// Simulates the decision on an intent, using this node's view of limit usage. Counts only the limit buckets that
/// `is_visible` permits. Otherwise a caller could measure a hidden bucket's usage by testing which amounts still fit.
///
/// # Errors
/// `MALFORMED` for an invalid intent, `PARAMETER_RANGE` when it cannot be simulated.
pub fn simulate(
    ctx: &BundleContext,
    intent: &Intent,
    bundle: &Bundle,
    detail_level: DetailLevel,
    is_visible: impl Fn(&NamedBucket) -> bool,
) -> Result<v1::Judgement, Refusal> {
    let at = now();
    let evaluation = evaluation(ctx, intent, ApprovalInput::None, bundle, at);
    let evaluation =
        evaluation.and_then(|evaluation| check_freezes(ctx, intent, evaluation.as_ref()).map(|()| evaluation));
    let detail = "this request cannot be simulated, because an intent contains neither wrapped data nor KEK versions";
    let cannot_simulate = || Refusal::new(Reason::ParameterRange).with("detail", detail);
    match evaluation {
        Ok(evaluation) => {
            let evaluation = evaluation.ok_or_else(cannot_simulate)?;
            let (counted, uncounted): (Vec<_>, Vec<_>) = evaluation.charges.iter().cloned().partition(|charge| {
                let named = evaluation.buckets.iter().find(|named| named.bucket == charge.bucket);
                named.is_some_and(&is_visible)
            });
            let buckets = limits::usage::with_available_times(ctx, &evaluation.claimant, &counted, at);
            let uncounted = uncounted.iter().map(|charge| charge.limit.to_string()).collect();
            let mut out = evaluation_to_proto(bundle, &evaluation, Some(&buckets), detail_level);
            // A client that asks because of one limit must learn whether another would hold the request anyway.
            let would_ask = intent.asks_for_approval() && matches!(evaluation.decision, Decision::NeedsApproval(_));
            if would_ask && buckets.iter().any(|bucket| bucket.available_at.is_some()) {
                out.reason = Reason::VelocityLimit.as_str().into();
            }
            if let Some(blocked) = limits::usage::blocked(ctx, &counted, at) {
                out.errors.push(blocked.to_string());
                if matches!(evaluation.decision, Decision::Permit { .. }) {
                    out.verdict = DecisionKind::Deny.as_str().into();
                    out.reason = Reason::ClockSkew.as_str().into();
                }
            }
            Ok(v1::Judgement { uncounted, ..out })
        }
        Err(refused) => Ok(v1::Judgement {
            bundle: bundle.digest().0.to_vec(),
            version: bundle.version(),
            verdict: DecisionKind::Deny.as_str().into(),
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

/// Checks freezes in the same order as a real request: before policy evaluation for the use of a key, and after the
/// policy has permitted the request for key creation.
fn check_freezes(ctx: &BundleContext, intent: &Intent, evaluation: Option<&Evaluation>) -> Result<(), Refusal> {
    let freeze_ledger = ctx.freezes.ledger();
    match intent.action_kind().freeze_check() {
        FreezeCheck::Exempt => Ok(()),
        FreezeCheck::Key => freeze_ledger.check(&intent.key),
        FreezeCheck::Creation => match evaluation.map(|evaluation| &evaluation.decision) {
            Some(Decision::Permit { .. } | Decision::NeedsApproval(_)) => freeze_ledger.check_key_creation(),
            Some(Decision::Deny(_)) | None => Ok(()),
        },
        FreezeCheck::NewShares => tally_signer::shares::check_freezes(intent, &freeze_ledger),
        FreezeCheck::Destruction => check_key_state(KeyRetirement::Destroy, &intent.key, &freeze_ledger),
    }
}

/// Decides an intent under a bundle, with this node's record of the key.
///
/// # Errors
/// As [`simulate`].
pub fn evaluation(
    ctx: &BundleContext,
    intent: &Intent,
    approvals: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Option<Evaluation>, Refusal> {
    let with_content = content::intent_with_content(ctx, intent, &intent.client)?;
    let intent = with_content.as_ref().unwrap_or(intent);
    let needs_state = matches!(intent.action_kind(), ActionKind::ChangeKek | ActionKind::ChangeDomain);
    if needs_state && bundle.edition().has(EditionRule::DualControl) {
        return with_state(ctx, intent, |state| {
            evaluate_administration(intent, state, approvals, bundle, now).map(Some)
        });
    }
    ctx.with_key(&intent.key, |key| evaluate(intent, key, approvals, bundle, now))
}

/// Encodes a decision for a client. If `usage` is given, a permitted request that exceeds a limit's remaining budget is
/// reported as denied.
pub fn evaluation_to_proto(
    bundle: &Bundle,
    evaluation: &Evaluation,
    usage: Option<&[BucketSnapshot]>,
    detail_level: DetailLevel,
) -> v1::Judgement {
    let (mut verdict, mut reason) = verdict_and_reason(&evaluation.decision);
    let is_exhausted = usage.is_some_and(|buckets| buckets.iter().any(|bucket| bucket.available_at.is_some()));
    if is_exhausted && verdict == DecisionKind::Permit {
        verdict = DecisionKind::Deny;
        reason = Some(Reason::VelocityLimit);
    }
    let mut out = v1::Judgement {
        bundle: bundle.digest().0.to_vec(),
        version: bundle.version(),
        verdict: verdict.as_str().into(),
        reason: reason.map(|r| r.as_str().into()).unwrap_or_default(),
        facts: evaluation.summary.clone(),
        ..v1::Judgement::default()
    };
    if let Decision::Deny(denied) = &evaluation.decision {
        out.errors = public_details(denied);
    }
    if detail_level == DetailLevel::Rules {
        add_rules(&mut out, evaluation);
        out.charges = match usage {
            Some(usage) => buckets_to_proto(Some(bundle), &evaluation.buckets, usage),
            None => evaluation
                .charges
                .iter()
                .map(|charge| charge_to_proto(Some(bundle), &evaluation.buckets, charge))
                .collect(),
        };
    }
    out
}

/// Encodes current or past limit usage.
pub fn buckets_to_proto(
    bundle: Option<&Bundle>,
    named: &[NamedBucket],
    usage: &[BucketSnapshot],
) -> Vec<v1::LimitCharge> {
    let one = |usage: &BucketSnapshot| {
        let BucketSnapshot { limit, bucket, max, window_ms, amount, .. } = usage.clone();
        v1::LimitCharge {
            taken: Some(usage.used.to_string()),
            left: Some(max.saturating_sub(usage.used).to_string()),
            full: usage.available_at.is_some(),
            room_at_ms: usage.available_at.map_or(0, |at| at.0),
            ..charge_to_proto(bundle, named, &Charge { limit, bucket, max, window_ms, amount })
        }
    };
    usage.iter().map(one).collect()
}

/// Encodes a request's charge on a limit bucket.
pub fn charge_to_proto(bundle: Option<&Bundle>, named: &[NamedBucket], charge: &Charge) -> v1::LimitCharge {
    let limits = bundle.map(Bundle::limit_summaries).unwrap_or_default();
    let decimals = limits.into_iter().find(|limit| limit.id == charge.limit).and_then(|limit| limit.decimals);
    let by =
        named.iter().find(|named| named.bucket == charge.bucket).map(|named| named.by.as_slice()).unwrap_or_default();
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
pub fn verdict_and_reason(decision: &Decision) -> (DecisionKind, Option<Reason>) {
    match decision {
        Decision::Permit { .. } => (DecisionKind::Permit, None),
        Decision::NeedsApproval(_) => (DecisionKind::NeedsApproval, Some(Reason::ApprovalsRequired)),
        Decision::Deny(denied) => (DecisionKind::Deny, Some(denied.reason)),
    }
}

/// The rules that decided, or whose approvals are missing.
pub fn deciding_rules(decision: &Decision) -> Vec<String> {
    match decision {
        Decision::Permit { rule } => rule.split(',').map(str::to_owned).collect(),
        Decision::NeedsApproval(needs) => needs.iter().flat_map(|n| n.paths.iter().map(|p| p.rule.clone())).collect(),
        Decision::Deny(Denial { forbidden_by, .. }) => forbidden_by.clone(),
    }
}

fn add_rules(out: &mut v1::Judgement, evaluation: &Evaluation) {
    out.rules = deciding_rules(&evaluation.decision);
    match &evaluation.decision {
        Decision::Permit { .. } => {}
        Decision::NeedsApproval(_) => {
            out.missing = missing_approvals(&evaluation.decision);
            out.approvers = evaluation.approvers.iter().map(ToString::to_string).collect();
        }
        Decision::Deny(denied) => {
            let near = denied.near_misses.iter();
            out.near_misses =
                near.map(|n| v1::NearMiss { rule: n.rule.clone(), condition: n.condition.clone() }).collect();
            out.errors
                .splice(..0, denied.errors.iter().filter(|_| !denied.is_builtin_check()).map(ToString::to_string));
        }
    }
}

/// The denial details that every caller may see: errors in the request's own content, or that no rule matches it.
fn public_details(denied: &Denial) -> Vec<String> {
    let mut details: Vec<_> = denied.content_faults().into_iter().map(String::from).collect();
    if denied.matches_no_rule() {
        details.push(NO_RULE.into());
        details.extend(denied.action.iter().map(|action| format!("action: {action}")));
    }
    details
}

/// Missing approvals: one text for each rule by which the request could be permitted.
pub fn missing_approvals(decision: &Decision) -> Vec<String> {
    match decision {
        Decision::NeedsApproval(needs) => needs.iter().flat_map(approval_paths).collect(),
        Decision::Permit { .. } | Decision::Deny(_) => Vec::new(),
    }
}

fn approval_paths(need: &ApprovalRequirement) -> impl Iterator<Item = String> {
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
        let cluster_id = |name| ClusterId::parse(name).unwrap();
        assert!(check_cluster(&cluster_id("prod"), &cluster_id("prod")).is_ok());
        let refused = check_cluster(&cluster_id("test"), &cluster_id("prod")).unwrap_err();
        assert_eq!(refused.reason, Reason::ParameterRange, "nothing is to be signed again");
        let detail = &refused.metadata["detail"];
        assert!(detail.contains("`test`") && detail.contains("`prod`"), "{detail}");
    }
}
