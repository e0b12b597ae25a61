//! Encodes pending requests for clients and approvers.

use super::asked::decode_for_rejection;
use super::{DecodedRequest, decode_row, stored_approvals};
use crate::clock::now;
use crate::pipeline::request::offload_for_row;
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::approvals::SigningFailure;
use std::sync::Arc;
use tally_domain::approval::Verdict;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{Approval, EditionRule, Reason, Refusal, Tenant, passkey};
use tally_policy::{ApprovalPath, ApprovalRequirement, Quorum};
use tally_ports::store::{ApprovalRow, PendingApprovalRow};
use tally_proto::v1;
use tally_signer::approval::ApprovalState;

/// State of a request that has enough approvals.
const APPROVED: &str = "approved";

/// One pending request in full.
///
/// # Errors
/// A [`Refusal`] when this node cannot decode it.
pub async fn view(ctx: &Arc<Pipeline>, row: &PendingApprovalRow) -> Result<v1::PendingRequest, Refusal> {
    let approvals = stored_approvals(ctx, &row.tenant, row.request)?;
    view_with(ctx, row, &approvals).await
}

/// Like [`view`], with why the request waits, and the facts that the summary of an older edition lacks.
///
/// # Errors
/// As [`view`].
pub async fn view_for_approver(ctx: &Arc<Pipeline>, row: &PendingApprovalRow) -> Result<v1::PendingRequest, Refusal> {
    let approvals = stored_approvals(ctx, &row.tenant, row.request)?;
    let encode = async {
        let decoded = decode_row(ctx, row).await?;
        let unsigned_facts =
            decoded.policy_query().unsigned_facts(&ctx.bundle(), |edition| decoded.facts_under(edition));
        let reasons = Some(super::reasons::of(ctx, &decoded));
        Ok(v1::PendingRequest { unsigned_facts, reasons, ..pending_to_proto(ctx, row, &decoded, &approvals) })
    };
    offload_for_row(ctx, row, encode).await
}

/// As [`view`], even for the request of a revoked client.
///
/// # Errors
/// As [`view`].
pub async fn view_for_rejection(ctx: &Arc<Pipeline>, row: &PendingApprovalRow) -> Result<v1::PendingRequest, Refusal> {
    let approvals = stored_approvals(ctx, &row.tenant, row.request)?;
    let encode = async { Ok(pending_to_proto(ctx, row, &decode_for_rejection(ctx, row).await?, &approvals)) };
    offload_for_row(ctx, row, encode).await
}

/// Adds the owner of a key to a view's approvers, if they were asked earlier and may therefore reject the request.
///
/// # Errors
/// `MALFORMED`; as [`super::may_reject`].
pub async fn add_if_asked(
    ctx: &Arc<Pipeline>,
    row: &PendingApprovalRow,
    key: &str,
    view: &mut v1::PendingRequest,
) -> Result<(), Refusal> {
    let key = VerifyingKey::parse(key).map_err(|_| Refusal::malformed("rejecting_key"))?;
    let Some(name) = ctx.bundle().approver_with_key(&key) else { return Ok(()) };
    let is_listed = view.approvers.iter().any(|listed| listed.person == name.as_str());
    if !is_listed && super::may_reject(ctx, row, &name).await? {
        view.approvers.push(approver(&name, &[key]));
    }
    Ok(())
}

async fn view_with(
    ctx: &Arc<Pipeline>,
    row: &PendingApprovalRow,
    approvals: &[ApprovalRow],
) -> Result<v1::PendingRequest, Refusal> {
    offload_for_row(ctx, row, async { Ok(pending_to_proto(ctx, row, &decode_row(ctx, row).await?, approvals)) }).await
}

/// Lists the tenant's pending requests, without the summaries that approvers sign. Omits requests that this node cannot
/// currently decode.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn list_pending(ctx: &Arc<Pipeline>, tenant: &Tenant) -> Result<Vec<v1::PendingRequest>, Refusal> {
    let rows = ctx.store.pending_approvals()?;
    let mut all = Vec::new();
    let at = now();
    let open = |row: &&PendingApprovalRow| {
        !super::is_expired(row, at)
            && crate::pipeline::approval::cancel::check_not_cancelled(ctx, &row.tenant, row.request).is_ok()
    };
    for row in rows.iter().filter(|row| row.tenant == *tenant).filter(open) {
        if let Ok(full) = view_with(ctx, row, &stored_approvals(ctx, &row.tenant, row.request)?).await {
            all.push(v1::PendingRequest {
                summary: String::new(),
                approvers: Vec::new(),
                initiators: Vec::new(),
                ..full
            });
        }
    }
    Ok(all)
}

/// Lists the tenant's requests whose approval period is over, as expired, rejected or cancelled. They can no longer be
/// approved or rejected.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn list_ended(ctx: &Pipeline, tenant: &Tenant) -> Result<Vec<v1::PendingRequest>, Refusal> {
    // In this order, a request that ends between the two reads is in both lists, not in neither.
    let mut newly_expired = ctx.store.pending_approvals()?;
    let at = now();
    let mut rows = ctx.store.expired_approvals(tenant)?;
    newly_expired.retain(|row| row.tenant == *tenant && super::is_expired(row, at));
    newly_expired.retain(|row| !rows.iter().any(|ended| ended.request == row.request));
    rows.extend(newly_expired);
    let mut all = Vec::new();
    for row in rows {
        let request = ctx.store.request(&row.tenant, &row.request)?;
        let approvals = stored_approvals(ctx, &row.tenant, row.request)?;
        let closed_reason =
            super::check_open(ctx, &row.tenant, row.request, &approvals).err().map(|refusal| refusal.reason);
        let state = match closed_reason {
            None => "expired",
            Some(Reason::Rejected) => "rejected",
            Some(Reason::Cancelled) => "cancelled",
            Some(other) => return Err(other.into()),
        };
        all.extend(request.map(|request| v1::PendingRequest {
            node: ctx.name().to_string(),
            tenant: row.tenant.to_string(),
            request_id: row.request.0.to_vec(),
            client: request.reserved_id.client.to_string(),
            key: request.reserved_id.key.to_string(),
            intent_digest: request.reserved_id.intent_digest.0.to_vec(),
            bundle_digest: row.bundle.0.to_vec(),
            summary_digest: row.summary_digest.0.to_vec(),
            expires_at_ms: row.expires_at.0,
            owner: row.leader.to_string(),
            state: state.into(),
            said: approvals.iter().map(decision_to_proto).collect(),
            ..v1::PendingRequest::default()
        }));
    }
    Ok(all)
}

/// Adds a request's approvals and rejections. For a pending request, also adds the missing approvals.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn with_approvals(
    ctx: &Arc<Pipeline>,
    mut request: v1::Request,
    tenant: &Tenant,
) -> Result<v1::Request, Refusal> {
    let Some(id) = tally_domain::RequestId::from_slice(&request.request_id) else { return Ok(request) };
    name_exact_action(ctx, &mut request, tenant)?;
    let rows = stored_approvals(ctx, tenant, id)?;
    request.said = rows.iter().map(decision_to_proto).collect();
    if let Some(row) = super::pending_row(ctx, tenant, id)?
        && super::check_open(ctx, tenant, id, &rows).is_ok()
    {
        // Decoding may need peers, so only the owner replica can continue.
        ctx.check_not_follower()?;
        let pending = view(ctx, &row).await.ok();
        // An approved request may be being signed at this moment.
        let approved = pending.as_ref().is_some_and(|pending| pending.state == APPROVED);
        if super::is_expired(&row, now()) && !approved {
            mark_expired(&mut request);
        } else {
            mark_awaiting(&mut request);
            // A new bundle may have voided some of the stored approvals.
            if let Some(pending) =
                pending.as_ref().filter(|_| ctx.bundle().edition().has(EditionRule::ApprovalsOutliveBundles))
            {
                request.said.clone_from(&pending.said);
            }
            request.pending = pending;
        }
    }
    Ok(request)
}

/// Shows a forward as `forward`, for example, and not under its category `reveal`.
fn name_exact_action(ctx: &Pipeline, request: &mut v1::Request, tenant: &Tenant) -> Result<(), Refusal> {
    if crate::pipeline::request::may_have_exact_name(&request.action)
        && let Some(id) = tally_domain::RequestId::from_slice(&request.request_id)
        && let Some(intent) = crate::pipeline::request::exact_intent(ctx, tenant, id)?
    {
        request.action = intent.exact_action();
    }
    Ok(())
}

fn mark_awaiting(request: &mut v1::Request) {
    request.state = v1::RequestState::AwaitingApproval.into();
    request.reason = String::new();
}

fn mark_expired(request: &mut v1::Request) {
    request.state = v1::RequestState::Refused.into();
    request.reason = Reason::Expired.as_str().into();
}

/// A request as lists show it: marked as pending, without the details of the missing approvals.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn with_pending_state(ctx: &Pipeline, mut request: v1::Request, tenant: &Tenant) -> Result<v1::Request, Refusal> {
    name_exact_action(ctx, &mut request, tenant)?;
    if request.state() != v1::RequestState::Completed
        && let Some(id) = tally_domain::RequestId::from_slice(&request.request_id)
        && let Some(row) = super::pending_row(ctx, tenant, id)?
        && super::check_open(ctx, tenant, id, &stored_approvals(ctx, tenant, id)?).is_ok()
    {
        if super::is_expired(&row, now()) { mark_expired(&mut request) } else { mark_awaiting(&mut request) }
    }
    Ok(request)
}

fn pending_to_proto(
    ctx: &Pipeline,
    row: &PendingApprovalRow,
    decoded: &DecodedRequest,
    approvals: &[ApprovalRow],
) -> v1::PendingRequest {
    // Use one bundle throughout: another may become active meanwhile.
    let query = decoded.policy_query();
    let intent = decoded.verified().intent();
    let bundle = ctx.bundle();
    let now = now();
    let summary = query.summary(&bundle);
    let valid = query.valid_approvals(&bundle, approvals, now);
    let is_counted = |row: &&ApprovalRow| {
        let envelope = tally_signer::approval::decode_verdict(row);
        row.verdict == Verdict::Reject || envelope.is_some_and(|e| valid.contains(&e))
    };
    let mut blocker = SigningFailure::default();
    let (state, reason, needs) = match query.approval_state(&bundle, approvals, now) {
        ApprovalState::Pending(needs) => ("waiting", String::new(), needs),
        ApprovalState::Approved => {
            blocker = ctx.approvals.last_failure(&(row.tenant.clone(), row.request)).unwrap_or_default();
            (APPROVED, std::mem::take(&mut blocker.reason), Vec::new())
        }
        ApprovalState::Rejected(_) => ("rejected", String::new(), Vec::new()),
        ApprovalState::Denied(refusal) => ("denied", refusal.reason.as_str().into(), Vec::new()),
    };
    let approvers = bundle.approvers(&query.requirements(&bundle, now), &intent.client);
    v1::PendingRequest {
        node: ctx.name().to_string(),
        tenant: intent.tenant.to_string(),
        request_id: intent.request_id.0.to_vec(),
        client: intent.client.to_string(),
        key: intent.key.to_string(),
        intent_digest: decoded.verified().digest().0.to_vec(),
        bundle_digest: bundle.digest().0.to_vec(),
        summary: summary.text,
        summary_digest: summary.digest.0.to_vec(),
        expires_at_ms: tally_signer::approval::deadline(intent, approvals).0,
        owner: row.leader.to_string(),
        signers: decoded.nodes_needed(),
        state: state.into(),
        reason,
        needs: needs.iter().map(need).collect(),
        said: approvals.iter().filter(is_counted).map(decision_to_proto).collect(),
        approvers: approvers.into_iter().map(|(name, keys)| approver(&name, &keys)).collect(),
        limit: blocker.limit,
        room_at_ms: blocker.available_at.map_or(0, |at| at.0),
        initiators: bundle.operators(&intent.client).iter().map(|(name, keys)| approver(name, keys)).collect(),
        unsigned_facts: String::new(),
        reasons: None,
    }
}

fn need(need: &ApprovalRequirement) -> v1::ApprovalNeed {
    v1::ApprovalNeed { paths: need.paths.iter().map(path).collect() }
}

fn path(path: &ApprovalPath) -> v1::ApprovalPath {
    let quorums = |all: &[Quorum]| all.iter().map(quorum).collect();
    v1::ApprovalPath { rule: path.rule.clone(), needed: quorums(&path.needed), missing: quorums(&path.missing) }
}

pub(super) fn quorum(quorum: &Quorum) -> v1::GroupQuorum {
    v1::GroupQuorum { group: quorum.group.clone(), persons: u32::try_from(quorum.needed).unwrap_or(u32::MAX) }
}

fn decision_to_proto(row: &ApprovalRow) -> v1::PersonSaid {
    let verdict = match row.verdict {
        Verdict::Approve => "approved",
        Verdict::Reject => "rejected",
    };
    let envelope = tally_signer::approval::decode_verdict(row).unwrap_or_default();
    let key_id = envelope.signatures.first().map(|s| s.key_id.clone()).unwrap_or_default();
    // Clients of version 0.1 refuse a `key` that they cannot read.
    let (key, passkey) =
        if key_id.starts_with(passkey::PREFIX) { (String::new(), key_id) } else { (key_id, String::new()) };
    v1::PersonSaid {
        person: row.approver.to_string(),
        verdict: verdict.into(),
        at_ms: row.at.0,
        key,
        passkey,
        reason: Approval::reason(&envelope),
    }
}

fn approver(name: &tally_domain::ApproverName, keys: &[VerifyingKey]) -> v1::Approver {
    v1::Approver { person: name.to_string(), keys: keys.iter().map(ToString::to_string).collect() }
}
