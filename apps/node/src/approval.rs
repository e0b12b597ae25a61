//! Requests that are pending approval. Stores them, verifies approvers' signed approvals and rejections, and
//! re-evaluates the policy with those. `sign/approved.rs` signs a request once it has enough approvals. Card numbers
//! are revealed, and keys retired or destroyed, only when the client repeats its request.

pub mod cancel;
mod gossip;
mod view;

pub use gossip::{hand_result, on_announcement, spread, tell_result};
pub use view::{list_ended, list_waiting, view, with_approvals, with_waiting_state};

use crate::disk::commit;
use crate::node::approvals::RequestName;
use crate::node::{Node, now};
use crate::request;
use crate::request::decisions;
use crate::request::tenants;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::{Origin, What};
use tally_domain::dsse::Envelope;
use tally_domain::key::change::ShareChange;
use tally_domain::key::end::{KeyEnd, KeyEndCertificate};
use tally_domain::ports::store::{ApprovalRow, RequestRow, RequestState, Step, WaitingRow};
use tally_domain::{Approval, NodeName, Quorum, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_signer::admit::{self, Opened, Subject};
use tally_signer::approval::{Question, check_not_rejected, envelope_of, new_approvals_step, statement_step};
use tally_signer::hsm_sign::{self, HsmSubject};
use tally_signer::key_end::EndKey;
use tally_signer::shares::ChangeShares;
use tally_signer::tokens::TokenSubject;

/// Maximum pending requests per node, shared between tenants. Approvers handle a few dozen a day and see all of them in
/// one list.
pub const WAITING_MAX: usize = 1_000;

/// A decoded request of a kind that can require approval.
pub enum DecodedRequest {
    /// To sign with a threshold key.
    Threshold(Box<Subject>),
    /// To sign with a key in some node's HSM.
    Hsm(Box<HsmSubject>),
    /// To reveal cards of some node's token domain.
    Tokens(Box<TokenSubject>),
    /// To retire or destroy a key, with the number of votes required.
    KeyEnd(Box<Opened>, EndKey, u32),
    /// To create new shares of a key, with the number of votes required.
    Shares(Box<Opened>, Box<ChangeShares>, u32),
}

impl DecodedRequest {
    /// The request as input to policy evaluation.
    pub fn question(&self) -> Question<'_> {
        match self {
            Self::Threshold(subject) => Question::new(subject.opened(), subject.facts()),
            Self::Hsm(subject) => Question::new(subject.opened(), subject.facts()),
            Self::Tokens(subject) => subject.question(),
            Self::KeyEnd(opened, ask, _) => Question::of(opened, ask),
            Self::Shares(opened, ask, _) => Question::of(opened, &**ask),
        }
    }

    /// The request.
    pub fn opened(&self) -> &Opened {
        match self {
            Self::Threshold(subject) => subject.opened(),
            Self::Hsm(subject) => subject.opened(),
            Self::Tokens(subject) => subject.opened(),
            Self::KeyEnd(opened, ..) | Self::Shares(opened, ..) => opened,
        }
    }

    /// The number of nodes required to execute the request.
    pub fn signers(&self) -> u32 {
        match self {
            Self::Threshold(subject) => subject.record().threshold.t().into(),
            Self::Hsm(_) | Self::Tokens(_) => 1,
            Self::KeyEnd(.., votes) | Self::Shares(.., votes) => *votes,
        }
    }
}

/// Decodes a request that can require approval. A node without a share fetches the key's quorum certificate from
/// `whom`.
///
/// # Errors
/// As [`admit::subject`].
pub async fn decode(node: &Arc<Node>, opened: Opened, whom: &NodeName) -> Result<DecodedRequest, Refusal> {
    let name = opened.intent().key.clone();
    if ShareChange::ACTIONS.contains(&opened.intent().action) {
        request::learn_key(node, &name).await;
        let ask = node.with_key(&name, |key| ChangeShares::read(opened.intent(), key))?;
        let votes = u32::try_from(Quorum::of(node.bundle().roster()).votes()).unwrap_or(u32::MAX);
        return Ok(DecodedRequest::Shares(Box::new(opened), Box::new(ask), votes));
    }
    if KeyEnd::of(opened.intent().action).is_some() {
        if node.hsm_keys.get(&name).is_none() {
            request::learn_key(node, &name).await;
        }
        let ask = node.with_key(&name, |key| EndKey::read(opened.intent(), key))?;
        let votes = u32::try_from(KeyEndCertificate::votes_needed(node.bundle().roster())).unwrap_or(u32::MAX);
        return Ok(DecodedRequest::KeyEnd(Box::new(opened), ask, votes));
    }
    if let Some(held) = node.hsm_keys.get(&name) {
        if held.is_domain() {
            if held.record.tenant != opened.intent().tenant {
                return Err(Reason::DomainNotFound.into());
            }
            return Ok(DecodedRequest::Tokens(Box::new(TokenSubject::read(opened)?)));
        }
        let subject = hsm_sign::subject(opened, &held.record, held.state())?;
        return Ok(DecodedRequest::Hsm(Box::new(subject)));
    }
    let held = request::known_key(node, whom, &name).await;
    let key = held.as_ref().map(|(record, state)| (&**record, *state));
    Ok(DecodedRequest::Threshold(Box::new(admit::subject(opened, key)?)))
}

/// Verifies and decodes a stored request that is pending approval.
///
/// # Errors
/// `TAMPERED` when a stored row cannot be decoded; as [`decode`].
pub async fn decode_row(node: &Arc<Node>, row: &WaitingRow) -> Result<DecodedRequest, Refusal> {
    let envelope = Envelope::decode(row.intent.as_slice()).map_err(|_| Reason::Tampered)?;
    let opened = request::content::open_with_content(node, envelope, &Origin::Peer(row.owner.clone())).await?;
    decode(node, opened, &row.owner).await
}

/// The approvals and rejections of a request.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn stored_approvals(node: &Node, tenant: &Tenant, request: RequestId) -> Result<Vec<ApprovalRow>, Refusal> {
    Ok(node.store.approvals(tenant, &request)?)
}

/// Runs `decide`. If the request needs approvals, runs it again with those that this node has.
///
/// # Errors
/// As `decide`; `REJECTED`, `CANCELLED`.
pub async fn decide_with_approvals<T>(
    node: &Arc<Node>,
    opened: &Opened,
    mut decide: impl FnMut(Opened) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    cancel::check_not_cancelled(node, &opened.intent().tenant, opened.intent().request_id)?;
    let missing = match decide(opened.clone()) {
        Err(refusal) if refusal.reason == Reason::ApprovalsRequired => refusal,
        decided => return decided,
    };
    let intent = opened.intent();
    let rows = stored_approvals(node, &intent.tenant, intent.request_id)?;
    check_not_rejected(&rows)?;
    if rows.is_empty() {
        return Err(missing);
    }
    let read = decode(node, opened.clone(), node.name()).await?;
    decide(opened.clone().with_approvals(read.question().valid_approvals(&node.bundle(), &rows, now())))
}

/// Logs why this node does not sign a client's request. A request that lacks approvals becomes pending.
pub async fn wait_or_refuse(node: &Arc<Node>, opened: &Opened, origin: Origin, refusal: Refusal) -> Refusal {
    match refusal.reason {
        Reason::ApprovalsRequired => wait(node, opened, origin, refusal).await,
        _ => decisions::log_refusal(node, opened, origin, refusal).await,
    }
}

/// Checks that a request is still open: no approver has rejected it, and its client has not cancelled it.
///
/// # Errors
/// `REJECTED`, `CANCELLED`; `STORAGE`, `TAMPERED`.
pub fn check_open(node: &Node, tenant: &Tenant, request: RequestId, rows: &[ApprovalRow]) -> Result<(), Refusal> {
    check_not_rejected(rows)?;
    cancel::check_not_cancelled(node, tenant, request)
}

/// Stores a client's request as pending approval and announces it to every node. Returns the error for the client.
async fn wait(node: &Arc<Node>, opened: &Opened, origin: Origin, missing: Refusal) -> Refusal {
    match begin(node, opened, origin.clone(), &missing).await {
        Ok(name) => {
            gossip::tell_all(node, &name).await;
            missing
        }
        Err(refusal) if refusal.reason == Reason::Overloaded => {
            decisions::log_refusal(node, opened, origin, refusal).await
        }
        Err(refusal) => refusal,
    }
}

async fn begin(node: &Arc<Node>, opened: &Opened, origin: Origin, missing: &Refusal) -> Result<RequestName, Refusal> {
    let read = decode(node, opened.clone(), node.name()).await?;
    let _learning = node.approvals.learning().await;
    let waits = store_waiting(node, &read, origin, node.name(), missing).await?;
    let intent = opened.intent();
    let name = (intent.tenant.clone(), intent.request_id);
    if waits {
        node.approvals.changed(&name);
    }
    Ok(name)
}

/// Stores a request as pending, unless it already is under the active bundle. Returns whether it was newly stored. The
/// caller must hold the guard of [`learning`](crate::node::approvals::Approvals::learning).
async fn store_waiting(
    node: &Arc<Node>,
    read: &DecodedRequest,
    origin: Origin,
    owner: &NodeName,
    missing: &Refusal,
) -> Result<bool, Refusal> {
    let (opened, intent) = (read.opened(), read.opened().intent());
    let known = waiting(node, &intent.tenant, intent.request_id)?;
    let news = known.is_none_or(|row| row.bundle != node.bundle().digest());
    let step = if news {
        let all = node.store.all_waiting()?;
        let tenants = tenants::of(node.bundle().roster());
        if !tenants::may_take(WAITING_MAX, all.iter().map(|row| &row.tenant), &intent.tenant, &tenants) {
            let detail = format!(
                "this node allows {WAITING_MAX} requests pending approval, and this tenant has used up its quota"
            );
            return Err(Refusal::new(Reason::Overloaded).with("detail", detail));
        }
        read.question().wait(&node.bundle(), owner, &node.boot, now())
    } else {
        Step::default()
    };
    decisions::log_waiting(node, opened, origin, missing, step).await?;
    Ok(news)
}

/// Whether this node knows a request through the approval workflow: it is pending, has approvals, or was cancelled.
pub fn is_known(node: &Node, row: &RequestRow) -> bool {
    let (tenant, request) = (&row.claim.tenant, row.claim.request);
    let waits = waiting(node, tenant, request).is_ok_and(|row| row.is_some());
    let has_approvals = || stored_approvals(node, tenant, request).is_ok_and(|rows| !rows.is_empty());
    waits || has_approvals() || cancel::check_not_cancelled(node, tenant, request).is_err()
}

/// The stored row of a request, if it is pending approval here.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn waiting(node: &Node, tenant: &Tenant, request: RequestId) -> Result<Option<WaitingRow>, Refusal> {
    Ok(node.store.waiting(tenant, &request)?)
}

/// Whether a pending request has expired. It stays in the store a little longer, for nodes whose clocks are behind.
fn is_past(row: &WaitingRow, now: UnixMillis) -> bool {
    now >= row.expires_at
}

/// Returns a request that is pending approval here, or the reason it is not pending.
///
/// # Errors
/// `REQUEST_NOT_FOUND`, `REJECTED`, `CANCELLED`, `EXPIRED`, `NOT_WAITING`.
pub fn find_waiting(node: &Node, tenant: &Tenant, request: RequestId) -> Result<WaitingRow, Refusal> {
    cancel::check_not_cancelled(node, tenant, request)?;
    if let Some(row) = waiting(node, tenant, request)? {
        return if is_past(&row, now()) { Err(Reason::Expired.into()) } else { Ok(row) };
    }
    let row = node.store.request(tenant, &request)?.ok_or(Reason::RequestNotFound)?;
    check_not_rejected(&stored_approvals(node, tenant, request)?)?;
    Err(match row.state {
        RequestState::Refused(word) if word == Reason::Expired.as_str() => Reason::Expired.into(),
        RequestState::Received | RequestState::Refused(_) | RequestState::Completed(_) => Reason::NotWaiting.into(),
    })
}

/// Accepts a signed approval or rejection from any client of the tenant. Returns the request, which may now have enough
/// approvals.
///
/// # Errors
/// A [`Refusal`] that says why the approval or rejection is invalid.
pub async fn submit(node: &Arc<Node>, tenant: &Tenant, envelope: Envelope) -> Result<WaitingRow, Refusal> {
    let malformed = |_| Refusal::new(Reason::Malformed).with("field", "approval");
    let (claimed_tenant, request) = Approval::claimed_request(&envelope).map_err(malformed)?;
    tracing::Span::current().record("request", request.to_string());
    if claimed_tenant != *tenant {
        return Err(Reason::Acl.into());
    }
    let row = find_waiting(node, tenant, request)?;
    let name = (tenant.clone(), request);
    match learn_approval(node, &row, &envelope).await {
        Ok(true) => {
            node.approvals.changed(&name);
            gossip::tell_all(node, &name).await;
        }
        Ok(false) => {}
        Err(refusal) => return Err(log_refused(node, request, refusal).await),
    }
    Ok(row)
}

/// Verifies and stores a signed approval or rejection, unless this node already has it. Returns whether it is new.
async fn learn_approval(node: &Arc<Node>, row: &WaitingRow, envelope: &Envelope) -> Result<bool, Refusal> {
    let has_it = |known: &[ApprovalRow]| known.iter().filter_map(envelope_of).any(|e| e == *envelope);
    // Check for a duplicate before decoding too. Every peer announces every approval, and the request may be large.
    if has_it(&stored_approvals(node, &row.tenant, row.request)?) {
        return Ok(false);
    }
    let learn = async {
        let read = decode_row(node, row).await?;
        let _learning = node.approvals.learning().await;
        let known = stored_approvals(node, &row.tenant, row.request)?;
        if has_it(&known) {
            return Ok(false);
        }
        let approval = read.question().check(&node.bundle(), envelope, &known, now())?;
        commit(node, statement_step(&approval, envelope, &node.boot, now())).await?;
        tracing::info!(person = %approval.person, verdict = ?approval.verdict, "an approver's decision was recorded");
        Ok(true)
    };
    request::aside_for_row(node, row, learn).await
}

/// Logs why an approval or rejection was not accepted.
async fn log_refused(node: &Arc<Node>, request: RequestId, refusal: Refusal) -> Refusal {
    tracing::info!(reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), "an approval was refused");
    let what = What::SessionFailed {
        request_id: Some(request),
        what: refusal.reason.as_str().into(),
        culprit: None,
        missing: Vec::new(),
    };
    match commit(node, Step { writes: Vec::new(), leaves: vec![node.leaf(what)] }).await {
        Ok(_) => refusal,
        Err(storage) => storage,
    }
}

/// Stores the leader-supplied approvals under which this node permits the request, so that they precede its vote in the
/// audit log.
///
/// # Errors
/// `REJECTED`; `STORAGE`.
pub async fn store_approvals(node: &Arc<Node>, opened: &Opened, approvals: &[Envelope]) -> Result<(), Refusal> {
    if approvals.is_empty() {
        return Ok(());
    }
    let intent = opened.intent();
    let rows = stored_approvals(node, &intent.tenant, intent.request_id)?;
    let step = new_approvals_step(approvals, &rows, &node.boot, now())?;
    if step.writes.is_empty() { Ok(()) } else { commit(node, step).await }
}
