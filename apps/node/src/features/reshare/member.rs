//! One participant's side of a change of shares. The node admits the client's request independently, once for the
//! session and again for its vote.

use super::{Change, Permit, admit, cleanup, repair};
use crate::approval::cancel;
use crate::bundle;
use crate::disk::commit;
use crate::net::links::CALL_TIMEOUT;
use crate::node::epochs::VotedChange;
use crate::node::sessions::{Inbound, SessionHandle, SessionKey};
use crate::node::{Node, fresh_rng, now};
use crate::peers::epochs;
use crate::pipeline::{self, Request, Work as _};
use crate::sign::drive::{FailedSession, drive};
use crate::timings::timings;
use crate::wire;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::ports::store::EpochState;
use tally_domain::{Epoch, KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::shares::check_epoch;
use tally_signer::shares::plan::{Proposal, Report};
use tally_signer::shares::session::{PreparedRecord, SharesInputs, SharesSession};
use tally_signer::shares::switch::{CertifiedEpoch, SignedEpochVote};
use tokio::sync::OwnedMutexGuard;
use tracing::Instrument as _;

/// How often a session checks that its members still answer heartbeats, which are sent every second.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum time for which a vote blocks competing changes. A leader needs one call for the votes and two writes. A
/// malicious or failed leader must not lock the key for longer.
const HOLD_MAX: Duration = CALL_TIMEOUT.saturating_mul(3);

/// A session that this node has agreed to.
pub(super) struct JoinedSession {
    lock: OwnedMutexGuard<()>,
    slot: SessionHandle,
    start: SharesInputs,
}

impl JoinedSession {
    pub(super) async fn new(
        node: &Arc<Node>,
        permit: Permit,
        proposal: Proposal,
        session: SessionKey,
    ) -> Result<Self, Refusal> {
        let (change, me) = (permit.operation(), node.name());
        let (members, key) = (change.members(&proposal, me, now())?, &change.from().name);
        members.others().try_for_each(|(_, peer)| node.peers.check_fence(peer))?;
        if let Some(banned) = node.bans.find_banned(key, &members.names()) {
            return Err(Refusal::new(Reason::PeerBanned).with("peer", banned.as_str()));
        }
        let mut share = None;
        if proposal.dealers.contains(me) {
            change.repaired().iter().try_for_each(|repaired| repair::check_accepted(&node.config, key, repaired))?;
            share = Some(node.keys.unseal_bare(change.from(), me, &*node.store, &*node.hsm).await?);
        }
        check_no_competing_change(node, &permit).await?;
        let lock = lock(node, key).await?;
        // A dealer honours its earlier votes even if it will not vote now, because a new machine among the voters knows
        // of none.
        if Report::own(&*node.store, key, None)?.last >= proposal.epoch.0 {
            return Err(Reason::KeyChanging.into());
        }
        let slot = node.sessions.open(session, &members)?;
        Ok(Self { lock, slot, start: SharesInputs { permit, boot: node.boot.clone(), proposal, members, share } })
    }

    /// Runs the session. The key is locked meanwhile, so the session aborts as soon as a member that it waits for is
    /// unreachable.
    pub(super) async fn run(self, node: &Arc<Node>) -> Result<PreparedRecord, FailedSession> {
        let Self { lock: _lock, slot, start } = self;
        let (key, members, inbox) = (start.permit.intent().key.clone(), start.members.clone(), slot.outbox.clone());
        let (session, first) = SharesSession::start(start, &mut fresh_rng());
        let driving = drive(node, slot.into(), key.clone(), members.me().get(), members.names(), session, first);
        let mut driving = std::pin::pin!(driving);
        loop {
            if let Ok(outcome) = tokio::time::timeout(LIVENESS_INTERVAL, &mut driving).await {
                node.epochs.schedule(&key, Duration::ZERO, None);
                return outcome;
            }
            // Post only to an empty inbox, because the members' messages need the capacity.
            if inbox.capacity() == inbox.max_capacity() {
                let unreachable = members.others().filter(|(_, peer)| !node.peers.status(peer).reachable);
                unreachable.for_each(|(_, peer)| drop(inbox.try_send(Inbound::Unreachable(peer.clone()))));
            }
        }
    }
}

pub(super) async fn lock(node: &Node, key: &KeyName) -> Result<OwnedMutexGuard<()>, Refusal> {
    Ok(tokio::time::timeout(timings().key_lock, node.epochs.key_lock(key).lock_owned())
        .await
        .map_err(|_| Reason::KeyChanging)?)
}

/// Fails while the leader of a competing change that has this node's vote may be about to switch epochs. Otherwise both
/// changes would be certified, and the later would undo the earlier. Any two quorums share a node that makes this
/// check.
async fn check_no_competing_change(node: &Arc<Node>, permit: &Permit) -> Result<(), Refusal> {
    let (from, own) = (permit.operation().from(), permit.intent().request_id);
    let rival =
        node.epochs.last_vote(&from.name, HOLD_MAX).filter(|rival| rival.request != own && rival.from == from.epoch);
    let Some(VotedChange { request, leader, .. }) = rival else { return Ok(()) };
    let is_in_progress = if leader == *node.name() {
        node.epochs.is_leading(&from.name, request)
    } else {
        let reports = epochs::reports(node, vec![leader.clone()], &from.name, Some(request)).await;
        epochs::catch_up_from(node, &reports, &from.name).await;
        reports.get(&leader).is_none_or(|report| report.leads)
    };
    check_epoch(&node.keys.get(&from.name).ok_or(Reason::KeyNotFound)?.record, from.epoch)?;
    if is_in_progress { Err(Refusal::new(Reason::KeyChanging).with("leader", leader.as_str())) } else { Ok(()) }
}

async fn admit_forwarded(
    node: &Arc<Node>,
    leader: &NodeName,
    forwarded: Option<v1::PassedOrder>,
) -> Result<Permit, Refusal> {
    let forwarded = forwarded.unwrap_or_default();
    bundle::leader_bundle::check(node, leader, &forwarded.bundle_digest).await?;
    let (mut request, _guard) = Request::from_leader(node, leader.clone(), forwarded.intent).await?;
    request.opened = request.opened.with_approvals(wire::envelopes_in(forwarded.approvals));
    let intent = request.opened.intent();
    cancel::check_not_cancelled(node, &intent.tenant, intent.request_id)?;
    let _turn = Change::prepare(node, intent).await;
    pipeline::join(&request, |node, opened, _| admit(node, opened, false)).await.map(Arc::new)
}

/// Joins a session that another node leads.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_proposal(
    node: Arc<Node>,
    leader: NodeName,
    request: v1::ProposeSharesRequest,
) -> Result<v1::ProposeSharesResponse, Refusal> {
    let permit = admit_forwarded(&node, &leader, request.order).await?;
    let dealers = request.dealers.iter().map(|name| NodeName::parse(name).map_err(|_| Refusal::malformed("dealers")));
    let proposal = Proposal { epoch: Epoch(request.epoch), dealers: dealers.collect::<Result<_, _>>()?, leader };
    let joined = JoinedSession::new(&node, permit, proposal, wire::session(&request.session)?).await?;
    // The driver logs a failure, and tells the other members.
    tokio::spawn(async move { drop(joined.run(&node).await) }.in_current_span());
    Ok(v1::ProposeSharesResponse {})
}

/// Answers a leader with this node's vote for prepared shares.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_record(
    node: Arc<Node>,
    leader: NodeName,
    request: v1::ProposeEpochRequest,
) -> Result<v1::ProposeEpochResponse, Refusal> {
    let permit = admit_forwarded(&node, &leader, request.order).await?;
    let record = KeyRecord::from_bytes(&request.record).map_err(|_| Refusal::malformed("record"))?;
    let SignedEpochVote { vote, holder } = assent(&node, &leader, &permit, &record).await?;
    Ok(v1::ProposeEpochResponse {
        vote: Some(wire::signed_message_out(&vote)),
        holder: holder.as_ref().map(wire::signed_message_out),
    })
}

/// Votes for the new epoch. A holder first decrypts its stored new share with the HSM, because the old share will be
/// erased on the strength of this vote.
pub(super) async fn assent(
    node: &Arc<Node>,
    leader: &NodeName,
    permit: &Permit,
    record: &KeyRecord,
) -> Result<SignedEpochVote, Refusal> {
    let (assent, batch) = permit.sign_vote(record, &node.boot, now())?;
    let _lock = lock(node, &record.name).await?;
    check_no_competing_change(node, permit).await?;
    if assent.holder.is_some() {
        node.keys.unseal(record, node.name(), &*node.store, &*node.hsm).await?;
    }
    commit(node, batch).await?;
    let (request, from) = (permit.intent().request_id, permit.operation().from().epoch);
    node.epochs.record_vote(&record.name, VotedChange { request, from, to: record.epoch, leader: leader.clone() });
    Ok(assent)
}

/// Switches to a certified epoch, and erases the old share.
///
/// # Errors
/// `MALFORMED`, `PROTOCOL_VIOLATION`, `STORAGE`, `HSM`; `KEY_CHANGING` if this node must keep a share of a later epoch.
pub async fn on_certificate(
    node: &Arc<Node>,
    request: v1::AnnounceEpochRequest,
) -> Result<v1::AnnounceEpochResponse, Refusal> {
    let certificate =
        EpochCertificate::decode(request.certificate.as_slice()).map_err(|_| Refusal::malformed("certificate"))?;
    let certified = CertifiedEpoch::verify(certificate, node.bundle().roster())?;
    let key = certified.record().name.clone();
    epochs::switch(node, certified).await?;
    cleanup::erase_old(node, &key).await?;
    let rows = node.store.key_epochs(&key)?;
    let has_another =
        rows.iter().any(|row| matches!(&row.state, EpochState::Voted { sealed_share } if !sealed_share.is_empty()));
    if has_another { Err(Reason::KeyChanging.into()) } else { Ok(v1::AnnounceEpochResponse {}) }
}
