//! Logs each received intent and its decision, including denials, before the node responds.
//!
//! A permit is a decision that the policy allows the request.

use super::content::verify_with_content;
use super::{administration, clocks};
use crate::clock::now;
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::logged_decisions::Decision;
use crate::state::disk::commit;
use crate::telemetry::metrics::names::REFUSALS;
use std::sync::Arc;
use tally_audit::event::{BucketSnapshot, EventBody, IntentSender};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{ClientId, EditionRule, Intent, LimitId, Reason, Refusal};
use tally_ports::store::{ApprovalWrite, PendingApprovalRow, ReserveId, Tombstone, Write, WriteBatch};
use tally_signer::admit::{self, VerifiedIntent, verdict};
use tally_signer::hsm_sign;
use tally_signer::import::ImportKey;
use tally_signer::request::Operation as _;
use tally_signer::retirement::RetirementRequest;
use tally_signer::shares::ChangeShares;
use tally_signer::tokens;
use tally_signer::veto::while_bundle_active;
use tally_signer::wrap;
use tally_tokenization::plaintext::{contains_pan, field_with_pan};

/// Longest summary of a request in the log.
const SUMMARY_MAX_CHARS: usize = 512;

/// Verifies an intent that a client has sent, which must be its own. If that fails, logs the intent with the error.
///
/// # Errors
/// As [`verify_with_content`].
pub async fn verify_intent(
    ctx: &Arc<Pipeline>,
    caller: ClientId,
    envelope: Envelope,
) -> Result<(VerifiedIntent, IntentSender), Refusal> {
    let origin = IntentSender::Client(caller);
    let envelope = Arc::new(envelope);
    match verify_with_content(ctx, envelope.clone(), &origin).await {
        Ok(verified) => {
            tracing::Span::current().record("request", verified.intent().request_id.to_string());
            Ok((verified, origin))
        }
        Err(refusal) => Err(refuse_unverified(ctx, &envelope, origin, refusal).await),
    }
}

/// Logs an intent that failed verification, and returns the error. If the intent contains a card number, only the error
/// is logged.
pub async fn refuse_unverified(
    ctx: &Arc<Pipeline>,
    envelope: &Envelope,
    from: IntentSender,
    refusal: Refusal,
) -> Refusal {
    let received_entry =
        EventBody::IntentReceived { envelope: envelope.clone(), sender: from, digest: content_digest(envelope) };
    let has_card = match Intent::read_unverified(envelope) {
        Ok(intent) => field_with_pan(&intent).is_some(),
        Err(_) => contains_pan(&envelope.payload),
    };
    let failed = EventBody::SessionFailed {
        request_id: None,
        reason: refusal.reason.as_str().into(),
        culprit: None,
        missing: Vec::new(),
    };
    let received_entry = Some(received_entry).filter(|_| !has_card);
    let log_entries = received_entry.into_iter().chain([failed]).map(|body| ctx.log_entry(body)).collect();
    match commit(ctx, WriteBatch { writes: Vec::new(), log_entries }).await {
        Ok(_) => refusal,
        Err(storage) => storage,
    }
}

/// Commits a write batch that contains a [`permit_batch`]. Logs the conflict if the store rejects it.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent; `BUNDLE_MISMATCH`, `STORAGE`.
pub async fn commit_permit(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    from: IntentSender,
    rule: &str,
    batch: WriteBatch,
) -> Result<(), Refusal> {
    match commit(ctx, batch).await {
        Ok(_) => {
            note_permit(ctx, verified, rule);
            Ok(())
        }
        Err(changed) if changed.reason == Reason::BundleMismatch => Err(changed),
        Err(conflict) => Err(log_conflict(ctx, verified, from, conflict).await),
    }
}

/// Builds the write batch that logs a permit and reserves the request ID for this intent. The store accepts it only
/// while the deciding bundle is active. A permit that is already in the log is not logged again.
///
/// `extra_writes` must be durable before the work begins too. `limits` returns the usage of the request's limits.
pub fn permit_batch(
    ctx: &Pipeline,
    verified: &VerifiedIntent,
    from: IntentSender,
    rule: &str,
    summary: &str,
    extra_writes: Vec<Write>,
    limits: impl FnOnce() -> Vec<BucketSnapshot>,
) -> WriteBatch {
    let writes = std::iter::once(reserve_id(verified)).chain(extra_writes).collect();
    let log_entries = match ctx.logged_decisions.is_new(verified, &Decision::new(verified, Ok(rule))) {
        true => log_entries(ctx, verified, from, Ok(rule), summary, limits()),
        false => Vec::new(),
    };
    while_bundle_active(WriteBatch { writes, log_entries }, verified.bundle())
}

/// Remembers that a permit is in the log.
pub fn note_permit(ctx: &Pipeline, verified: &VerifiedIntent, rule: &str) {
    let permit = Decision::new(verified, Ok(rule));
    if ctx.logged_decisions.is_new(verified, &permit) {
        ctx.logged_decisions.record(verified, permit);
    }
}

/// Logs the permit again, with the current usage of `limits`, if the last logged decision was a denial by a velocity
/// limit.
///
/// # Errors
/// `STORAGE`.
pub async fn log_budget_available(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    from: &IntentSender,
    rule: &str,
    summary: impl FnOnce() -> String,
    limits: impl FnOnce() -> Vec<BucketSnapshot>,
) -> Result<(), Refusal> {
    if !ctx.logged_decisions.last_hit_limit(verified) {
        return Ok(());
    }
    let log_entries = log_entries(ctx, verified, from.clone(), Ok(rule), &summary(), limits());
    commit(ctx, while_bundle_active(WriteBatch { writes: Vec::new(), log_entries }, verified.bundle())).await?;
    ctx.logged_decisions.record(verified, Decision::new(verified, Ok(rule)));
    Ok(())
}

/// Logs a denial and still reserves the request ID, so that it does not become free for another intent. Returns the
/// denial, or the error that prevented logging it.
pub async fn log_refusal(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    from: IntentSender,
    refusal: Refusal,
) -> Refusal {
    log_refusal_with_usage(ctx, verified, from, refusal, Vec::new()).await
}

/// Like [`log_refusal`], for a request that exceeds a velocity limit. `limits` is the usage to log.
pub async fn log_refusal_with_usage(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    from: IntentSender,
    refusal: Refusal,
    limits: Vec<BucketSnapshot>,
) -> Refusal {
    let refusal = clocks::with_diagnosis(ctx, refusal, &from);
    let intent = verified.intent();
    let refuse = Write::Refuse {
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        reason: refusal.reason.as_str().into(),
        at: now(),
    };
    let decision = Decision::new(verified, Err(&refusal));
    let log_entries = match ctx.logged_decisions.is_new(verified, &decision) {
        true => log_entries(ctx, verified, from.clone(), Err(&refusal), &summary(ctx, verified), limits),
        false => Vec::new(),
    };
    let batch = WriteBatch { writes: vec![reserve_id(verified), refuse], log_entries };
    let committed = commit(ctx, while_bundle_active(batch, verified.bundle())).await;
    // A late repetition of a call that may have been carried out must not be reported as refused.
    if !committed.as_ref().is_err_and(Tombstone::is_source_of) {
        tracing::info!(reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), "refused");
        count_refusal(ctx, &refusal, &from);
    }
    match committed {
        Ok(_) => {
            ctx.logged_decisions.record(verified, decision);
            refusal
        }
        Err(changed) if changed.reason == Reason::BundleMismatch => changed,
        Err(conflict) => log_conflict(ctx, verified, from, conflict).await,
    }
}

/// Counts a refusal in the metrics. The labels are ids of the active bundle's rules and limits only: a peer's refusal
/// may name anything.
fn count_refusal(ctx: &Pipeline, refusal: &Refusal, from: &IntentSender) {
    let bundle = ctx.bundle();
    let rule = || bundle.rules().map(|(id, _)| id).find(|id| refusal.metadata.get("rule").is_some_and(|r| r == id));
    let limit = bundle.limit_ids().find(|id| refusal.limit() == Some(id)).map(LimitId::as_str);
    let rule_label = limit.or_else(rule).unwrap_or_default();
    let from = if matches!(from, IntentSender::Client(_)) { "client" } else { "peer" };
    ctx.metrics.count(&REFUSALS, &[refusal.reason.as_str(), rule_label, from]);
}

/// Logs that a request is pending approval, and commits `batch`, which stores it as pending. The caller returns
/// `approvals_required` to the client.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent; `BUNDLE_MISMATCH`, `STORAGE`.
pub async fn log_pending(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    from: IntentSender,
    approvals_required: &Refusal,
    batch: WriteBatch,
) -> Result<(), Refusal> {
    let writes = std::iter::once(reserve_id(verified)).chain(batch.writes).collect();
    let decision = Decision::new(verified, Err(approvals_required));
    let mut log_entries = match ctx.logged_decisions.is_new(verified, &decision) {
        true => log_entries(ctx, verified, from.clone(), Err(approvals_required), &summary(ctx, verified), Vec::new()),
        false => Vec::new(),
    };
    log_entries.extend(batch.log_entries);
    match commit(ctx, while_bundle_active(WriteBatch { writes, log_entries }, verified.bundle())).await {
        Ok(()) => {
            ctx.logged_decisions.record(verified, decision);
            Ok(())
        }
        Err(changed) if changed.reason == Reason::BundleMismatch => Err(changed),
        Err(conflict) => Err(log_conflict(ctx, verified, from, conflict).await),
    }
}

/// Ends a request that has expired while it waited for approvals.
///
/// # Errors
/// `STORAGE`.
pub async fn log_expired(ctx: &Arc<Pipeline>, row: &PendingApprovalRow) -> Result<(), Refusal> {
    let tenant = row.tenant.clone();
    let request = row.request;
    let reason = Reason::Expired.as_str().to_owned();
    let at = now();
    let refuse = Write::Refuse { tenant: tenant.clone(), request, reason: reason.clone(), at };
    let end = Write::Approval(ApprovalWrite::End { tenant, request, at });
    let ended = EventBody::SessionFailed { request_id: Some(request), reason, culprit: None, missing: Vec::new() };
    commit(ctx, WriteBatch { writes: vec![end, refuse], log_entries: vec![ctx.log_entry(ended)] }).await.map(|_| ())
}

/// The summary of a refused request, as far as this node can decode it.
fn summary(ctx: &Pipeline, verified: &VerifiedIntent) -> String {
    if let Some(text) = wrap::describe(verified.intent()).or_else(|| tokens::describe(verified.intent())) {
        return text;
    }
    if let Ok(Some(import)) = ImportKey::read(verified.intent(), &ctx.bundle()) {
        return import.summary(verified.intent(), &ctx.bundle());
    }
    if verified.intent().action_kind().is_administrative() && verified.edition().has(EditionRule::DualControl) {
        let request = administration::read(ctx, verified.intent());
        return request.map(|request| request.summary(verified.intent(), &ctx.bundle())).unwrap_or_default();
    }
    if let Ok(operation) = ctx.with_key(&verified.intent().key, |key| ChangeShares::read(verified.intent(), key)) {
        return operation.summary(verified.intent(), &ctx.bundle());
    }
    if let Ok(operation) = ctx.with_key(&verified.intent().key, |key| RetirementRequest::read(verified.intent(), key)) {
        return operation.summary(verified.intent(), &ctx.bundle());
    }
    if let Some(entry) = ctx.hsm_keys.get(&verified.intent().key) {
        let sign_request = hsm_sign::decode_hsm_sign_request(verified.clone(), &entry.record, entry.state());
        return sign_request
            .map(|s| tally_policy::summary(&ctx.bundle(), verified.intent(), s.facts()))
            .unwrap_or_default();
    }
    let entry = ctx.keys.get(&verified.intent().key);
    let key = entry.as_ref().map(|h| (&*h.record, h.state));
    admit::decode_sign_request(verified.clone(), key)
        .map(|s| tally_policy::summary(&ctx.bundle(), verified.intent(), s.facts()))
        .unwrap_or_default()
}

/// Logs that a request ID could not be reserved, and returns the error.
pub async fn log_conflict(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    from: IntentSender,
    conflict: Refusal,
) -> Refusal {
    // A repetition is not a new decision. In the log, it would make events report a signed request as denied.
    if Tombstone::is_source_of(&conflict) {
        return conflict;
    }
    let log_entries = log_entries(ctx, verified, from, Err(&conflict), "", Vec::new());
    match commit(ctx, while_bundle_active(WriteBatch { writes: Vec::new(), log_entries }, verified.bundle())).await {
        Ok(_) => conflict,
        Err(storage) => storage,
    }
}

pub fn reserve_id(verified: &VerifiedIntent) -> Write {
    let intent = verified.intent();
    Write::ReserveId(ReserveId {
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        intent_digest: verified.digest(),
        client: intent.client.clone(),
        key: intent.key.clone(),
        action: intent.action,
        at: now(),
        expirable_since: intent.expirable_since(verified.edition()),
    })
}

/// Returns the audit log entry for a received intent.
pub fn received_entry(ctx: &Pipeline, verified: &VerifiedIntent, from: IntentSender) -> Vec<u8> {
    ctx.log_entry(EventBody::IntentReceived {
        envelope: verified.envelope().clone(),
        sender: from,
        digest: verified.digest(),
    })
}

/// Returns the audit log entries for an intent that was received and permitted.
pub fn permit_entries(
    ctx: &Pipeline,
    verified: &VerifiedIntent,
    from: IntentSender,
    rule: &str,
    summary: &str,
) -> Vec<Vec<u8>> {
    log_entries(ctx, verified, from, Ok(rule), summary, Vec::new())
}

fn log_entries(
    ctx: &Pipeline,
    verified: &VerifiedIntent,
    from: IntentSender,
    outcome: Result<&str, &Refusal>,
    summary: &str,
    limits: Vec<BucketSnapshot>,
) -> Vec<Vec<u8>> {
    let intent = verified.intent();
    let decided = EventBody::Decided {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: verified.digest(),
        verdict: verdict(outcome),
        bundle: verified.bundle(),
        summary: summary.chars().take(SUMMARY_MAX_CHARS).collect(),
        limits,
    };
    vec![received_entry(ctx, verified, from), ctx.log_entry(decided)]
}
