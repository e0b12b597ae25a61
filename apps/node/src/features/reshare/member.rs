//! One participant's side of a change of shares. The node admits the client's request independently, once for the
//! session and again for its vote.
//!
//! Dealers are the current holders that contribute their shares to the session. The new shares are stored as prepared,
//! and are used only once a quorum has voted for their epoch.

use super::{Change, Permit, admit};
use crate::clock::now;
use crate::features::reshare::ReshareContext;
use crate::features::shares::changes::VotedChange;
use crate::features::shares::{cleanup, epochs, repair};
use crate::features::sign::drive::{FailedSession, drive};
use crate::features::sign::sessions::{SessionHandle, SessionKey};
use crate::features::{backup, bundle};
use crate::net::links::CALL_TIMEOUT;
use crate::net::wire;
use crate::pipeline::approval::cancel;
use crate::pipeline::{self, Request, Work as _};
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use crate::state::inbox::Inbound;
use crate::timings::timings;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::{Epoch, KeyName, NodeName, Reason, Refusal};
use tally_ports::store::EpochState;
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
const VOTE_BLOCK_MAX: Duration = CALL_TIMEOUT.saturating_mul(3);

/// A session that this node has agreed to.
pub(super) struct JoinedSession {
    lock: OwnedMutexGuard<()>,
    handle: SessionHandle,
    inputs: SharesInputs,
}

impl JoinedSession {
    pub(super) async fn new(
        ctx: &Arc<ReshareContext>,
        permit: Permit,
        proposal: Proposal,
        session: SessionKey,
    ) -> Result<Self, Refusal> {
        let change = permit.operation();
        let me = ctx.name();
        let members = change.members(&proposal, me, now())?;
        let key = &change.from().name;
        members.others().try_for_each(|(_, peer)| ctx.peers.check_fence(peer))?;
        if let Some(banned) = ctx.bans.find_banned(key, &members.names()) {
            return Err(Refusal::new(Reason::PeerBanned).with("peer", banned.as_str()));
        }
        if change.holders().contains(me) {
            backup::check_writable(&ctx.shares.backup).await?;
        }
        let mut share = None;
        if proposal.dealers.contains(me) {
            change.repaired().iter().try_for_each(|repaired| repair::check_accepted(&ctx.config, key, repaired))?;
            share = Some(ctx.keys.unseal_bare(change.from(), me, &*ctx.store, &*ctx.hsm).await?);
        }
        check_no_competing_change(ctx, &permit).await?;
        let lock = lock(ctx, key).await?;
        // Refuse an epoch number that this node has already reached or voted for, even if it only deals now. The voters
        // may not detect the conflict, because a replacement machine has no record of earlier votes.
        if Report::from_store(&*ctx.store, key, None)?.highest_epoch >= proposal.epoch.0 {
            return Err(Reason::KeyChanging.into());
        }
        let handle = ctx.sign.sessions().open(session, &members)?;
        let boot = ctx.boot.clone();
        let engine = ctx.bundle().ecdsa_engine();
        Ok(Self { lock, handle, inputs: SharesInputs { permit, boot, engine, proposal, members, share } })
    }

    /// Runs the session. The key is locked meanwhile, so the session aborts as soon as a member that it waits for is
    /// unreachable.
    pub(super) async fn run(self, ctx: &Arc<ReshareContext>) -> Result<PreparedRecord, FailedSession> {
        let Self { lock: _lock, handle, inputs } = self;
        let key = inputs.permit.intent().key.clone();
        let members = inputs.members.clone();
        let inbox = handle.inbox_sender.clone();
        let (session, first) = SharesSession::start(inputs, &mut fresh_rng());
        let driver = drive(&ctx.sign, handle.into(), key.clone(), members.me().get(), members.names(), session, first);
        let mut driver = std::pin::pin!(driver);
        loop {
            if let Ok(outcome) = tokio::time::timeout(LIVENESS_INTERVAL, &mut driver).await {
                ctx.shares.epochs().schedule(&key, Duration::ZERO, None);
                return outcome;
            }
            // Post only to an empty inbox, because the members' messages need the capacity.
            if inbox.capacity() == inbox.max_capacity() {
                let unreachable = members.others().filter(|(_, peer)| !ctx.peers.status(peer).reachable);
                unreachable.for_each(|(_, peer)| drop(inbox.try_send(Inbound::Unreachable(peer.clone()))));
            }
        }
    }
}

pub(super) async fn lock(ctx: &ReshareContext, key: &KeyName) -> Result<OwnedMutexGuard<()>, Refusal> {
    Ok(tokio::time::timeout(timings().key_lock, ctx.shares.epochs().key_lock(key).lock_owned())
        .await
        .map_err(|_| Reason::KeyChanging)?)
}

/// Fails while the leader of a competing change that has this node's vote may be about to switch epochs. Otherwise both
/// changes would be certified, and the later would undo the earlier. Any two quorums share a node that makes this
/// check.
async fn check_no_competing_change(ctx: &Arc<ReshareContext>, permit: &Permit) -> Result<(), Refusal> {
    let from = permit.operation().from();
    let own_request = permit.intent().request_id;
    let competing_change = ctx
        .shares
        .epochs()
        .last_vote(&from.name, VOTE_BLOCK_MAX)
        .filter(|competing_change| competing_change.request != own_request && competing_change.from == from.epoch);
    let Some(VotedChange { request, leader, .. }) = competing_change else { return Ok(()) };
    let is_in_progress = if leader == *ctx.name() {
        ctx.shares.epochs().is_leading(&from.name, request)
    } else {
        let reports = epochs::reports(&ctx.shares, vec![leader.clone()], &from.name, Some(request)).await;
        epochs::catch_up_from(&ctx.shares, &reports, &from.name).await;
        reports.get(&leader).is_none_or(|report| report.leads)
    };
    check_epoch(&ctx.keys.get(&from.name).ok_or(Reason::KeyNotFound)?.record, from.epoch)?;
    if is_in_progress { Err(Refusal::new(Reason::KeyChanging).with("leader", leader.as_str())) } else { Ok(()) }
}

async fn admit_forwarded(
    ctx: &Arc<ReshareContext>,
    leader: &NodeName,
    forwarded: Option<v1::PassedOrder>,
) -> Result<Permit, Refusal> {
    let forwarded = forwarded.unwrap_or_default();
    bundle::leader_bundle::check(&ctx.bundles, leader, &forwarded.bundle_digest).await?;
    let (mut request, _guard) = Request::from_leader(ctx, leader.clone(), forwarded.intent).await?;
    request.verified = request.verified.with_approvals(wire::envelopes_from_proto(forwarded.approvals));
    let intent = request.verified.intent();
    cancel::check_not_cancelled(ctx, &intent.tenant, intent.request_id)?;
    let _action_lock = Change::prepare(ctx, intent).await;
    pipeline::join(ctx, &request, |ctx, verified, _| admit(ctx, verified, false)).await.map(Arc::new)
}

/// Joins a session that another node leads.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_proposal(
    ctx: Arc<ReshareContext>,
    leader: NodeName,
    request: v1::ProposeSharesRequest,
) -> Result<v1::ProposeSharesResponse, Refusal> {
    let permit = admit_forwarded(&ctx, &leader, request.order).await?;
    let dealers = request.dealers.iter().map(|name| NodeName::parse(name).map_err(|_| Refusal::malformed("dealers")));
    let proposal = Proposal { epoch: Epoch(request.epoch), dealers: dealers.collect::<Result<_, _>>()?, leader };
    let joined = JoinedSession::new(&ctx, permit, proposal, wire::session(&request.session)?).await?;
    // The driver logs a failure, and tells the other members.
    tokio::spawn(async move { drop(joined.run(&ctx).await) }.in_current_span());
    Ok(v1::ProposeSharesResponse {})
}

/// Answers a leader with this node's vote for prepared shares.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_vote_request(
    ctx: Arc<ReshareContext>,
    leader: NodeName,
    request: v1::ProposeEpochRequest,
) -> Result<v1::ProposeEpochResponse, Refusal> {
    let permit = admit_forwarded(&ctx, &leader, request.order).await?;
    let record = KeyRecord::from_bytes(&request.record).map_err(|_| Refusal::malformed("record"))?;
    let SignedEpochVote { vote, record_signature: holder } = vote_for_epoch(&ctx, &leader, &permit, &record).await?;
    Ok(v1::ProposeEpochResponse {
        vote: Some(wire::signed_message_to_proto(&vote)),
        holder: holder.as_ref().map(wire::signed_message_to_proto),
    })
}

/// Votes for the new epoch. A holder first decrypts its stored new share with the HSM, because the old share will be
/// erased on the strength of this vote.
pub(super) async fn vote_for_epoch(
    ctx: &Arc<ReshareContext>,
    leader: &NodeName,
    permit: &Permit,
    record: &KeyRecord,
) -> Result<SignedEpochVote, Refusal> {
    let (signed_vote, batch) = permit.sign_vote(record, &ctx.boot, now())?;
    let _lock = lock(ctx, &record.name).await?;
    check_no_competing_change(ctx, permit).await?;
    if signed_vote.record_signature.is_some() {
        ctx.keys.unseal(record, ctx.name(), &*ctx.store, &*ctx.hsm).await?;
    }
    commit(ctx, batch).await?;
    let request = permit.intent().request_id;
    let from = permit.operation().from().epoch;
    ctx.shares
        .epochs()
        .record_vote(&record.name, VotedChange { request, from, to: record.epoch, leader: leader.clone() });
    Ok(signed_vote)
}

/// Switches to a certified epoch, and erases the old share.
///
/// # Errors
/// `MALFORMED`, `PROTOCOL_VIOLATION`, `STORAGE`, `HSM`; `KEY_CHANGING` if this node must keep a share of a later epoch.
pub async fn on_certificate(
    ctx: &Arc<ReshareContext>,
    request: v1::AnnounceEpochRequest,
) -> Result<v1::AnnounceEpochResponse, Refusal> {
    let certificate =
        EpochCertificate::decode(request.certificate.as_slice()).map_err(|_| Refusal::malformed("certificate"))?;
    let certified = CertifiedEpoch::verify(certificate, ctx.bundle().roster())?;
    let key = certified.record().name.clone();
    epochs::switch(&ctx.shares, certified).await?;
    cleanup::erase_old(&ctx.shares, &key).await?;
    let rows = ctx.store.key_epochs(&key)?;
    let has_later_share =
        rows.iter().any(|row| matches!(&row.state, EpochState::Voted { sealed_share } if !sealed_share.is_empty()));
    if has_later_share { Err(Reason::KeyChanging.into()) } else { Ok(v1::AnnounceEpochResponse {}) }
}
