//! Logs each received intent and its decision, including denials, before the node responds.

use super::clocks;
use super::content::open_with_content;
use crate::disk::commit;
use crate::node::logged_decisions::Decision;
use crate::node::{Node, now};
use crate::watch::metrics::names::REFUSALS;
use std::sync::Arc;
use tally_audit::event::{LineStood, Origin, What};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::ports::store::{ApprovalWrite, ReserveId, Step, WaitingRow, Write};
use tally_domain::{ClientId, Intent, LimitId, Reason, Refusal};
use tally_signer::admit::{self, Opened, verdict};
use tally_signer::hsm_sign;
use tally_signer::key_end::EndKey;
use tally_signer::request::Ask as _;
use tally_signer::shares::ChangeShares;
use tally_signer::tokens;
use tally_signer::veto::while_active;
use tally_signer::wrap;
use tally_tokenization::plain::{card_field, holds_card};

/// Longest summary of a request in the log.
const SUMMARY_MAX_CHARS: usize = 512;

/// Verifies an intent that a client has sent, which must be its own. If that fails, logs the intent with the error.
///
/// # Errors
/// As [`open_with_content`].
pub async fn open_intent(node: &Arc<Node>, caller: ClientId, envelope: Envelope) -> Result<(Opened, Origin), Refusal> {
    let origin = Origin::Client(caller);
    match open_with_content(node, envelope.clone(), &origin).await {
        Ok(opened) => {
            tracing::Span::current().record("request", opened.intent().request_id.to_string());
            Ok((opened, origin))
        }
        Err(refusal) => Err(refuse_unopened(node, &envelope, origin, refusal).await),
    }
}

/// Logs an intent that failed verification, and returns the error. If the intent contains a card number, only the error
/// is logged.
pub async fn refuse_unopened(node: &Arc<Node>, envelope: &Envelope, from: Origin, refusal: Refusal) -> Refusal {
    let received = What::IntentReceived { envelope: envelope.clone(), from, digest: content_digest(envelope) };
    let has_card = match Intent::read_unverified(envelope) {
        Ok(intent) => card_field(&intent).is_some(),
        Err(_) => holds_card(&envelope.payload),
    };
    let failed = What::SessionFailed {
        request_id: None,
        what: refusal.reason.as_str().into(),
        culprit: None,
        missing: Vec::new(),
    };
    let received = Some(received).filter(|_| !has_card);
    let leaves = received.into_iter().chain([failed]).map(|what| node.leaf(what)).collect();
    match commit(node, Step { writes: Vec::new(), leaves }).await {
        Ok(_) => refusal,
        Err(storage) => storage,
    }
}

/// Logs a permit and reserves the request ID for this intent. `also` holds other writes that must be durable before the
/// work begins, and goes into the same write batch. `limits` returns the usage of the request's limits, for the log.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent; `STORAGE`.
pub async fn log_permit_with_usage(
    node: &Arc<Node>,
    opened: &Opened,
    from: Origin,
    rule: &str,
    summary: &str,
    also: Vec<Write>,
    limits: impl FnOnce() -> Vec<LineStood>,
) -> Result<(), Refusal> {
    let step = permit_step(node, opened, from.clone(), rule, summary, also, limits);
    commit_permit(node, opened, from, rule, step).await
}

/// Commits a write batch that contains a [`permit_step`]. Logs the conflict if the store rejects it.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent; `BUNDLE_MISMATCH`, `STORAGE`.
pub async fn commit_permit(
    node: &Arc<Node>,
    opened: &Opened,
    from: Origin,
    rule: &str,
    step: Step,
) -> Result<(), Refusal> {
    match commit(node, step).await {
        Ok(_) => {
            note_permit(node, opened, rule);
            Ok(())
        }
        Err(changed) if changed.reason == Reason::BundleMismatch => Err(changed),
        Err(conflict) => Err(log_conflict(node, opened, from, conflict).await),
    }
}

/// Builds the write batch of [`log_permit_with_usage`], for a caller that extends it and commits it with
/// [`commit_permit`]. The store accepts it only while the deciding bundle is active. A permit that is already in the
/// log is not logged again.
pub fn permit_step(
    node: &Node,
    opened: &Opened,
    from: Origin,
    rule: &str,
    summary: &str,
    also: Vec<Write>,
    limits: impl FnOnce() -> Vec<LineStood>,
) -> Step {
    let writes = std::iter::once(reserve_id(opened)).chain(also).collect();
    let leaves = match node.logged_decisions.is_news(opened, &Decision::of(opened, Ok(rule))) {
        true => leaves(node, opened, from, Ok(rule), summary, limits()),
        false => Vec::new(),
    };
    while_active(Step { writes, leaves }, opened.bundle())
}

/// Remembers that a permit is in the log.
fn note_permit(node: &Node, opened: &Opened, rule: &str) {
    let permit = Decision::of(opened, Ok(rule));
    if node.logged_decisions.is_news(opened, &permit) {
        node.logged_decisions.note(opened, permit);
    }
}

/// Logs the permit again, with the current usage of `limits`, if the last logged decision was a denial by a velocity
/// limit.
///
/// # Errors
/// `STORAGE`.
pub async fn log_room_found(
    node: &Arc<Node>,
    opened: &Opened,
    from: &Origin,
    rule: &str,
    summary: impl FnOnce() -> String,
    limits: impl FnOnce() -> Vec<LineStood>,
) -> Result<(), Refusal> {
    if !node.logged_decisions.had_no_room(opened) {
        return Ok(());
    }
    let leaves = leaves(node, opened, from.clone(), Ok(rule), &summary(), limits());
    commit(node, while_active(Step { writes: Vec::new(), leaves }, opened.bundle())).await?;
    node.logged_decisions.note(opened, Decision::of(opened, Ok(rule)));
    Ok(())
}

/// Logs a denial and still reserves the request ID, so that it does not become free for another intent. Returns the
/// denial, or the error that prevented logging it.
pub async fn log_refusal(node: &Arc<Node>, opened: &Opened, from: Origin, refusal: Refusal) -> Refusal {
    log_refusal_with_usage(node, opened, from, refusal, Vec::new()).await
}

/// Like [`log_refusal`], for a request that exceeds a velocity limit. `limits` is the usage to log.
pub async fn log_refusal_with_usage(
    node: &Arc<Node>,
    opened: &Opened,
    from: Origin,
    refusal: Refusal,
    limits: Vec<LineStood>,
) -> Refusal {
    let refusal = clocks::explained(node, refusal, &from);
    let intent = opened.intent();
    tracing::info!(reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), "refused");
    count(node, &refusal, &from);
    let refuse = Write::Refuse {
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        reason: refusal.reason.as_str().into(),
        at: now(),
    };
    let decision = Decision::of(opened, Err(&refusal));
    let leaves = match node.logged_decisions.is_news(opened, &decision) {
        true => leaves(node, opened, from.clone(), Err(&refusal), &summary(node, opened), limits),
        false => Vec::new(),
    };
    let step = Step { writes: vec![reserve_id(opened), refuse], leaves };
    match commit(node, while_active(step, opened.bundle())).await {
        Ok(_) => {
            node.logged_decisions.note(opened, decision);
            refusal
        }
        Err(changed) if changed.reason == Reason::BundleMismatch => changed,
        Err(conflict) => log_conflict(node, opened, from, conflict).await,
    }
}

/// Counts a refusal in the metrics. The labels are ids of the active bundle's rules and limits only: a peer's refusal
/// may name anything.
fn count(node: &Node, refusal: &Refusal, from: &Origin) {
    let bundle = node.bundle();
    let rule = || bundle.rules().map(|(id, _)| id).find(|id| refusal.metadata.get("rule").is_some_and(|r| r == id));
    let limit = bundle.limit_ids().find(|id| refusal.limit() == Some(id)).map(LimitId::as_str);
    let decided = limit.or_else(rule).unwrap_or_default();
    let from = if matches!(from, Origin::Client(_)) { "client" } else { "peer" };
    node.metrics.count(&REFUSALS, &[refusal.reason.as_str(), decided, from]);
}

/// Logs that a request is pending approval, and commits `step`, which stores it as pending. The caller returns
/// `missing` to the client.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent; `STORAGE`.
pub async fn log_waiting(
    node: &Arc<Node>,
    opened: &Opened,
    from: Origin,
    missing: &Refusal,
    step: Step,
) -> Result<(), Refusal> {
    let writes = std::iter::once(reserve_id(opened)).chain(step.writes).collect();
    let decision = Decision::of(opened, Err(missing));
    let mut leaves = match node.logged_decisions.is_news(opened, &decision) {
        true => leaves(node, opened, from.clone(), Err(missing), &summary(node, opened), Vec::new()),
        false => Vec::new(),
    };
    leaves.extend(step.leaves);
    match commit(node, Step { writes, leaves }).await {
        Ok(()) => {
            node.logged_decisions.note(opened, decision);
            Ok(())
        }
        Err(conflict) => Err(log_conflict(node, opened, from, conflict).await),
    }
}

/// Ends a request that has expired while it waited for approvals.
///
/// # Errors
/// `STORAGE`.
pub async fn log_expired(node: &Arc<Node>, row: &WaitingRow) -> Result<(), Refusal> {
    let (tenant, request, reason) = (row.tenant.clone(), row.request, Reason::Expired.as_str().to_owned());
    let at = now();
    let refuse = Write::Refuse { tenant: tenant.clone(), request, reason: reason.clone(), at };
    let end = Write::Approval(ApprovalWrite::End { tenant, request, at });
    let ended = What::SessionFailed { request_id: Some(request), what: reason, culprit: None, missing: Vec::new() };
    commit(node, Step { writes: vec![end, refuse], leaves: vec![node.leaf(ended)] }).await.map(|_| ())
}

/// The summary of a refused request, as far as this node can decode it.
fn summary(node: &Node, opened: &Opened) -> String {
    if let Some(text) = wrap::describe(opened.intent()).or_else(|| tokens::describe(opened.intent())) {
        return text;
    }
    if let Ok(ask) = node.with_key(&opened.intent().key, |key| ChangeShares::read(opened.intent(), key)) {
        return ask.summary(opened.intent(), &node.bundle());
    }
    if let Ok(ask) = node.with_key(&opened.intent().key, |key| EndKey::read(opened.intent(), key)) {
        return ask.summary(opened.intent(), &node.bundle());
    }
    if let Some(held) = node.hsm_keys.get(&opened.intent().key) {
        let subject = hsm_sign::subject(opened.clone(), &held.record, held.state());
        return subject.map(|s| tally_policy::summary(&node.bundle(), s.facts())).unwrap_or_default();
    }
    let held = node.keys.get(&opened.intent().key);
    let key = held.as_ref().map(|h| (&*h.record, h.state));
    admit::subject(opened.clone(), key).map(|s| tally_policy::summary(&node.bundle(), s.facts())).unwrap_or_default()
}

/// Logs that a request ID could not be reserved, and returns the error.
pub async fn log_conflict(node: &Arc<Node>, opened: &Opened, from: Origin, conflict: Refusal) -> Refusal {
    let leaves = leaves(node, opened, from, Err(&conflict), "", Vec::new());
    match commit(node, while_active(Step { writes: Vec::new(), leaves }, opened.bundle())).await {
        Ok(_) => conflict,
        Err(storage) => storage,
    }
}

/// Returns the write that reserves a request ID for an intent.
pub fn reserve_id(opened: &Opened) -> Write {
    let intent = opened.intent();
    Write::ReserveId(ReserveId {
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        intent_digest: opened.digest(),
        client: intent.client.clone(),
        key: intent.key.clone(),
        action: intent.action,
        at: now(),
    })
}

/// Returns the audit log entry for a received intent.
pub fn received(node: &Node, opened: &Opened, from: Origin) -> Vec<u8> {
    node.leaf(What::IntentReceived { envelope: opened.envelope().clone(), from, digest: opened.digest() })
}

/// Returns the audit log entries for an intent that was received and permitted.
pub fn permit_leaves(node: &Node, opened: &Opened, from: Origin, rule: &str, summary: &str) -> Vec<Vec<u8>> {
    leaves(node, opened, from, Ok(rule), summary, Vec::new())
}

fn leaves(
    node: &Node,
    opened: &Opened,
    from: Origin,
    outcome: Result<&str, &Refusal>,
    summary: &str,
    limits: Vec<LineStood>,
) -> Vec<Vec<u8>> {
    let intent = opened.intent();
    let decided = What::Decided {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: opened.digest(),
        verdict: verdict(outcome),
        bundle: opened.bundle(),
        summary: summary.chars().take(SUMMARY_MAX_CHARS).collect(),
        limits,
    };
    vec![received(node, opened, from), node.leaf(decided)]
}
