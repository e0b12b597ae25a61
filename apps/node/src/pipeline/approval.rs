//! Requests that are pending approval. Stores them, verifies approvers' signed approvals and rejections, and
//! re-evaluates the policy with those. `features::sign::approved` signs a request once it has enough approvals. Card
//! numbers are revealed, and keys or freezes administered, only when the client repeats its request.
//!
//! A pending request's origin node (`owner` on the wire) is the node to which the client sent it.

pub mod administration;
mod asked;
pub mod cancel;
mod gossip;
mod reasons;
mod view;
mod window;

pub use asked::may_reject;
pub use gossip::{broadcast_result, broadcast_result_except, deliver_result, gossip_pending, on_announcement};
pub use view::{
    add_if_asked, list_ended, list_pending, view, view_for_approver, view_for_rejection, with_approvals,
    with_pending_state,
};
pub use window::approval_expiry;

use crate::clock::now;
use crate::pipeline::request::{self, decisions, tenants};
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::approvals::RequestName;
use crate::state::disk::commit;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::{EventBody, IntentSender};
use tally_domain::approval::{ExtendedWindow, Verdict};
use tally_domain::dsse::Envelope;
use tally_domain::facts::Facts;
use tally_domain::intent::Pending;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::{Action, Approval, Edition, NodeName, Quorum, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_ports::store::{ApprovalRow, PendingApprovalRow, RequestRow, RequestState, WriteBatch};
use tally_signer::administration::AdminRequest;
use tally_signer::admit::{self, SignRequest, VerifiedIntent};
use tally_signer::approval::{
    ApprovalQuery, check_after_restore, check_deadline, check_not_rejected, decode_verdict, new_approvals_batch,
    verdict_batch,
};
use tally_signer::hsm_sign::{self, HsmSignRequest};
use tally_signer::import::ImportKey;
use tally_signer::retirement::RetirementRequest;
use tally_signer::shares::ChangeShares;
use tally_signer::tokens::TokenRequest;

/// Maximum pending requests per node, shared between tenants. Approvers handle a few dozen a day and see all of them in
/// one list.
pub const PENDING_MAX: usize = 1_000;

/// A decoded request of a kind that can require approval.
pub enum DecodedRequest {
    Threshold(Box<SignRequest>),
    /// To sign with a key in some node's HSM.
    Hsm(Box<HsmSignRequest>),
    /// To reveal cards of some node's token domain.
    Tokens(Box<TokenRequest>),
    /// To retire or destroy a key, with the number of votes required.
    KeyRetirement(Box<VerifiedIntent>, RetirementRequest, u32),
    /// To create new shares of a key, with the number of votes required.
    Shares(Box<VerifiedIntent>, Box<ChangeShares>, u32),
    Import(Box<VerifiedIntent>, Box<ImportKey>),
    /// To create a key, change a KEK or a token domain, or lift freezes, with the number of nodes that must agree.
    Administration(Box<VerifiedIntent>, Box<AdminRequest>, u32),
}

impl DecodedRequest {
    /// The request as input to policy evaluation.
    pub fn policy_query(&self) -> ApprovalQuery<'_> {
        match self {
            Self::Threshold(decoded) => ApprovalQuery::new(decoded.verified(), decoded.facts()),
            Self::Hsm(decoded) => ApprovalQuery::new(decoded.verified(), decoded.facts()),
            Self::Tokens(decoded) => decoded.approval_query(),
            Self::KeyRetirement(verified, operation, _) => ApprovalQuery::for_operation(verified, operation),
            Self::Import(verified, operation) => ApprovalQuery::for_operation(verified, &**operation),
            Self::Shares(verified, operation, _) => ApprovalQuery::for_operation(verified, &**operation),
            Self::Administration(verified, operation, _) => ApprovalQuery::for_operation(verified, &**operation),
        }
    }

    pub fn verified(&self) -> &VerifiedIntent {
        match self {
            Self::Threshold(decoded) => decoded.verified(),
            Self::Hsm(decoded) => decoded.verified(),
            Self::Tokens(decoded) => decoded.verified(),
            Self::Import(verified, _) => verified,
            Self::KeyRetirement(verified, ..) | Self::Shares(verified, ..) | Self::Administration(verified, ..) => {
                verified
            }
        }
    }

    /// The facts of a request to sign, as another edition decodes them.
    fn facts_under(&self, edition: Edition) -> Option<Result<Facts, Refusal>> {
        match self {
            Self::Threshold(request) => Some(request.facts_under(edition)),
            Self::Hsm(request) => Some(request.facts_under(edition)),
            _ => None,
        }
    }

    /// The number of nodes required to execute the request.
    pub fn nodes_needed(&self) -> u32 {
        match self {
            Self::Threshold(decoded) => decoded.record().threshold.t().into(),
            Self::Hsm(_) | Self::Tokens(_) => 1,
            Self::Import(_, operation) => operation.params().target.spec.threshold.n().into(),
            Self::KeyRetirement(.., votes) | Self::Shares(.., votes) | Self::Administration(.., votes) => *votes,
        }
    }
}

/// Decodes a request that can require approval. A node without a share fetches the key's quorum certificate from
/// `peer`.
///
/// # Errors
/// As [`admit::decode_sign_request`].
pub async fn decode(ctx: &Arc<Pipeline>, verified: VerifiedIntent, peer: &NodeName) -> Result<DecodedRequest, Refusal> {
    if let Some(operation) = ImportKey::read(verified.intent(), &ctx.bundle())? {
        return Ok(DecodedRequest::Import(Box::new(verified), Box::new(operation)));
    }
    let name = verified.intent().key.clone();
    match verified.intent().action_kind().pending() {
        Pending::Administration | Pending::ChangeAtHome => administration::decode(ctx, verified).await,
        Pending::NewShares => {
            request::fetch_key_record(ctx, &name).await;
            let operation = ctx.with_key(&name, |key| ChangeShares::read(verified.intent(), key))?;
            let votes = u32::try_from(Quorum::for_roster(ctx.bundle().roster()).votes()).unwrap_or(u32::MAX);
            Ok(DecodedRequest::Shares(Box::new(verified), Box::new(operation), votes))
        }
        Pending::Retirement => {
            if ctx.hsm_keys.get(&name).is_none() {
                request::fetch_key_record(ctx, &name).await;
            }
            let operation = ctx.with_key(&name, |key| RetirementRequest::read(verified.intent(), key))?;
            let votes = u32::try_from(RetirementCertificate::votes_needed(ctx.bundle().roster())).unwrap_or(u32::MAX);
            Ok(DecodedRequest::KeyRetirement(Box::new(verified), operation, votes))
        }
        Pending::KeyUse | Pending::Never => decode_key_use(ctx, verified, peer).await,
    }
}

/// Decodes a request to sign or a request to a token domain, depending on its key. Refuses any other action.
async fn decode_key_use(
    ctx: &Arc<Pipeline>,
    verified: VerifiedIntent,
    peer: &NodeName,
) -> Result<DecodedRequest, Refusal> {
    let name = verified.intent().key.clone();
    if let Some(entry) = ctx.hsm_keys.get(&name) {
        if entry.is_domain() {
            if entry.record.tenant != verified.intent().tenant {
                return Err(Reason::DomainNotFound.into());
            }
            return Ok(DecodedRequest::Tokens(Box::new(TokenRequest::read(verified)?)));
        }
        let decoded = hsm_sign::decode_hsm_sign_request(verified, &entry.record, entry.state())?;
        return Ok(DecodedRequest::Hsm(Box::new(decoded)));
    }
    let entry = request::get_or_fetch_key(ctx, peer, &name).await;
    let key = entry.as_ref().map(|(record, state)| (&**record, *state));
    Ok(DecodedRequest::Threshold(Box::new(admit::decode_sign_request(verified, key)?)))
}

/// Verifies and decodes a stored request that is pending approval.
///
/// # Errors
/// `TAMPERED` when a stored row cannot be decoded; as [`decode`].
pub async fn decode_row(ctx: &Arc<Pipeline>, row: &PendingApprovalRow) -> Result<DecodedRequest, Refusal> {
    let envelope = Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?;
    let verified =
        request::content::verify_with_content(ctx, envelope, &IntentSender::Peer(row.leader.clone())).await?;
    decode(ctx, verified, &row.leader).await
}

/// The approvals and rejections of a request.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn stored_approvals(ctx: &Pipeline, tenant: &Tenant, request: RequestId) -> Result<Vec<ApprovalRow>, Refusal> {
    Ok(ctx.store.approvals(tenant, &request)?)
}

/// Runs `decide`. If the request needs approvals, runs it again with those that this node has.
///
/// # Errors
/// As `decide`; `REJECTED`, `CANCELLED`, `EXPIRED`, `RECOVERING`.
pub async fn decide_with_approvals<T>(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    mut decide: impl FnMut(VerifiedIntent) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let intent = verified.intent();
    cancel::check_not_cancelled(ctx, &intent.tenant, intent.request_id)?;
    // A rejection holds even if a new bundle requires no approval. For signatures, the store enforces that.
    if !matches!(intent.action, Action::Sign | Action::Tokenize) {
        check_not_rejected(&stored_approvals(ctx, &intent.tenant, intent.request_id)?)?;
    }
    let approvals_required = match decide(verified.clone()) {
        Err(refusal) if refusal.reason == Reason::ApprovalsRequired => refusal,
        decided => return decided,
    };
    let rows = stored_approvals(ctx, &intent.tenant, intent.request_id)?;
    check_not_rejected(&rows)?;
    check_deadline(intent, &rows, now())?;
    check_after_restore(intent, ctx.fences.restored_at())?;
    if rows.is_empty() {
        return Err(approvals_required);
    }
    let decoded = decode(ctx, verified.clone(), ctx.name()).await?;
    decide(verified.clone().with_approvals(decoded.policy_query().valid_approvals(&ctx.bundle(), &rows, now())))
}

/// Logs why this node does not sign a client's request. A request that lacks approvals becomes pending.
pub async fn queue_or_refuse(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: IntentSender,
    refusal: Refusal,
) -> Refusal {
    match refusal.reason {
        Reason::ApprovalsRequired => queue_for_approval(ctx, verified, origin, refusal).await,
        _ => decisions::log_refusal(ctx, verified, origin, refusal).await,
    }
}

/// Checks that a request is still open: no approver has rejected it, and its client has not cancelled it.
///
/// # Errors
/// `REJECTED`, `CANCELLED`; `STORAGE`, `TAMPERED`.
pub fn check_open(ctx: &Pipeline, tenant: &Tenant, request: RequestId, rows: &[ApprovalRow]) -> Result<(), Refusal> {
    check_not_rejected(rows)?;
    cancel::check_not_cancelled(ctx, tenant, request)
}

/// Stores a client's request as pending approval and announces it to every node. Returns the error for the client.
async fn queue_for_approval(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: IntentSender,
    approvals_required: Refusal,
) -> Refusal {
    match start_pending(ctx, verified, origin.clone(), &approvals_required).await {
        Ok(name) => {
            gossip::announce_to_all(ctx, &name).await;
            approvals_required
        }
        Err(refusal) if refusal.reason == Reason::Overloaded => {
            decisions::log_refusal(ctx, verified, origin, refusal).await
        }
        Err(refusal) => refusal,
    }
}

async fn start_pending(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: IntentSender,
    approvals_required: &Refusal,
) -> Result<RequestName, Refusal> {
    let decoded = decode(ctx, verified.clone(), ctx.name()).await?;
    let _lock = ctx.approvals.write_lock().await;
    let is_new = store_pending(ctx, &decoded, origin, ctx.name(), approvals_required).await?;
    let intent = verified.intent();
    let name = (intent.tenant.clone(), intent.request_id);
    if is_new {
        ctx.approvals.mark_changed(&name);
    }
    Ok(name)
}

/// Stores a request as pending, unless it already is under the active bundle. Returns whether it was newly stored. The
/// caller must hold the guard of [`write_lock`](crate::pipeline::state::approvals::Approvals::write_lock).
async fn store_pending(
    ctx: &Arc<Pipeline>,
    decoded: &DecodedRequest,
    origin: IntentSender,
    origin_node: &NodeName,
    approvals_required: &Refusal,
) -> Result<bool, Refusal> {
    let verified = decoded.verified();
    let intent = decoded.verified().intent();
    let stored = pending_row(ctx, &intent.tenant, intent.request_id)?;
    let is_new = stored.is_none_or(|row| row.bundle != ctx.bundle().digest());
    let batch = if is_new {
        let all = ctx.store.pending_approvals()?;
        let tenants = tenants::in_roster(ctx.bundle().roster());
        if !tenants::may_take_slot(PENDING_MAX, all.iter().map(|row| &row.tenant), &intent.tenant, &tenants) {
            let detail = format!(
                "this node allows {PENDING_MAX} requests pending approval, and this tenant has used up its quota; \
                 retry after some of its requests have completed or expired"
            );
            return Err(Refusal::new(Reason::Overloaded).with("detail", detail));
        }
        let verdicts = stored_approvals(ctx, &intent.tenant, intent.request_id)?;
        check_deadline(intent, &verdicts, now())?;
        decoded.policy_query().pending_batch(&ctx.bundle(), &verdicts, origin_node, &ctx.boot, now())
    } else {
        WriteBatch::default()
    };
    decisions::log_pending(ctx, verified, origin, approvals_required, batch).await?;
    Ok(is_new)
}

/// Whether this node knows a request through the approval workflow: it is pending, has approvals, or was cancelled.
pub fn is_known(ctx: &Pipeline, row: &RequestRow) -> bool {
    let tenant = &row.reserved_id.tenant;
    let request = row.reserved_id.request;
    let is_pending = pending_row(ctx, tenant, request).is_ok_and(|row| row.is_some());
    let has_approvals = || stored_approvals(ctx, tenant, request).is_ok_and(|rows| !rows.is_empty());
    is_pending || has_approvals() || cancel::check_not_cancelled(ctx, tenant, request).is_err()
}

/// The stored row of a request, if it is pending approval here.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn pending_row(ctx: &Pipeline, tenant: &Tenant, request: RequestId) -> Result<Option<PendingApprovalRow>, Refusal> {
    Ok(ctx.store.pending_approval(tenant, &request)?)
}

/// Whether a pending request has expired. It stays in the store a little longer, for nodes whose clocks are behind.
fn is_expired(row: &PendingApprovalRow, now: UnixMillis) -> bool {
    now >= row.expires_at
}

/// Returns a request that is pending approval here, or the reason it is not pending.
///
/// # Errors
/// `REQUEST_NOT_FOUND`, `REJECTED`, `CANCELLED`, `EXPIRED`, `NOT_WAITING`.
pub fn find_pending(ctx: &Pipeline, tenant: &Tenant, request: RequestId) -> Result<PendingApprovalRow, Refusal> {
    cancel::check_not_cancelled(ctx, tenant, request)?;
    if let Some(row) = pending_row(ctx, tenant, request)? {
        return if is_expired(&row, now()) { Err(Reason::Expired.into()) } else { Ok(row) };
    }
    let row = ctx.store.request(tenant, &request)?.ok_or(Reason::RequestNotFound)?;
    check_not_rejected(&stored_approvals(ctx, tenant, request)?)?;
    Err(match row.state {
        RequestState::Refused(reason) if reason == Reason::Expired.as_str() => Reason::Expired.into(),
        RequestState::Received | RequestState::Refused(_) | RequestState::Completed(_) => Reason::NotWaiting.into(),
    })
}

/// Accepts a signed approval or rejection from any client of the tenant. Returns the request, which may now have enough
/// approvals.
///
/// # Errors
/// A [`Refusal`] that says why the approval or rejection is invalid.
pub async fn submit(ctx: &Arc<Pipeline>, tenant: &Tenant, envelope: Envelope) -> Result<PendingApprovalRow, Refusal> {
    let malformed = |_| Refusal::new(Reason::Malformed).with("field", "approval");
    let (claimed_tenant, request) = Approval::claimed_request(&envelope).map_err(malformed)?;
    tracing::Span::current().record("request", request.to_string());
    if claimed_tenant != *tenant {
        return Err(Reason::Acl.into());
    }
    let row = find_pending(ctx, tenant, request)?;
    window::require_final_if_last(ctx, &row, &envelope).await?;
    let name = (tenant.clone(), request);
    match accept_approval(ctx, &row, &envelope).await {
        Ok(true) => {
            ctx.approvals.mark_changed(&name);
            gossip::announce_to_all(ctx, &name).await;
        }
        Ok(false) => {}
        Err(refusal) => return Err(log_refused(ctx, request, refusal).await),
    }
    Ok(row)
}

/// Verifies and stores a signed approval or rejection, unless this node already has it. Returns whether it is new.
async fn accept_approval(ctx: &Arc<Pipeline>, row: &PendingApprovalRow, envelope: &Envelope) -> Result<bool, Refusal> {
    let is_duplicate = |stored: &[ApprovalRow]| stored.iter().filter_map(decode_verdict).any(|e| e == *envelope);
    // Check for a duplicate before decoding too. Every peer announces every approval, and the request may be large.
    if is_duplicate(&stored_approvals(ctx, &row.tenant, row.request)?) {
        return Ok(false);
    }
    let accept = async {
        let (decoded, is_asked_rejection) = match Approval::read_unverified(envelope) {
            Ok(claimed) if claimed.verdict == Verdict::Reject => {
                let decoded = asked::decode_for_rejection(ctx, row).await?;
                let was_asked = asked::was_asked(ctx, &decoded, &claimed.approver).await?;
                (decoded, was_asked)
            }
            _ => (decode_row(ctx, row).await?, false),
        };

        let _lock = ctx.approvals.write_lock().await;
        let stored = stored_approvals(ctx, &row.tenant, row.request)?;
        if is_duplicate(&stored) {
            return Ok(false);
        }
        let approval = if is_asked_rejection {
            decoded.policy_query().check_rejection(&ctx.bundle(), envelope, now())?
        } else {
            decoded.policy_query().check(&ctx.bundle(), envelope, &stored, now())?
        };
        // The store keeps an approver's first rejection, so nodes with different ones would exchange them forever.
        if stored.iter().any(|earlier| earlier.verdict == Verdict::Reject && earlier.approver == approval.approver) {
            return Ok(false);
        }

        let batch = verdict_batch(&approval, envelope, &ctx.boot, now());
        commit(ctx, window::with_deadline(ctx, decoded.verified().intent(), batch)?).await?;
        tracing::info!(person = %approval.approver, verdict = ?approval.verdict, "an approver's decision was recorded");
        Ok(true)
    };
    request::offload_for_row(ctx, row, accept).await
}

/// Logs why an approval or rejection was not accepted.
async fn log_refused(ctx: &Arc<Pipeline>, request: RequestId, refusal: Refusal) -> Refusal {
    tracing::info!(reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), "an approval was refused");
    let body = EventBody::SessionFailed {
        request_id: Some(request),
        reason: refusal.reason.as_str().into(),
        culprit: None,
        missing: Vec::new(),
    };
    match commit(ctx, WriteBatch { writes: Vec::new(), log_entries: vec![ctx.log_entry(body)] }).await {
        Ok(_) => refusal,
        Err(storage) => storage,
    }
}

/// Stores the leader-supplied approvals under which this node permits the request, so that they precede its vote in the
/// audit log.
///
/// # Errors
/// `REJECTED`, `EXPIRED`; `STORAGE`.
pub async fn store_approvals(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    approvals: &[Envelope],
) -> Result<(), Refusal> {
    if approvals.is_empty() {
        return Ok(());
    }
    let intent = verified.intent();
    // Without the lock, this write could replace a final approval that arrives at the same time.
    let _lock = if ExtendedWindow::of(intent).is_some() { Some(ctx.approvals.write_lock().await) } else { None };
    let rows = stored_approvals(ctx, &intent.tenant, intent.request_id)?;
    let batch = new_approvals_batch(intent, approvals, &rows, &ctx.boot, now())?;
    if batch.log_entries.is_empty() { Ok(()) } else { commit(ctx, window::with_deadline(ctx, intent, batch)?).await }
}
