//! Leads a refresh, repair or reshare for a client. `tally_signer::shares` makes the decisions. `member` implements
//! each participant's side.
//!
//! A change has two steps. First, the dealers (current holders that contribute their shares) run a session, after which
//! each new holder stores a prepared share. Then the nodes vote, and a quorum certificate switches the key to the new
//! epoch.

pub mod member;

use crate::clock::now;
use crate::features::backup;
use crate::features::bans::state::Bans;
use crate::features::bundle::BundleContext;
use crate::features::key::{KeyContext, sync_key};
use crate::features::shares::{SharesContext, epochs};
use crate::features::sign::SignContext;
use crate::features::sign::drive::{FailedSession, deliver};
use crate::net::wire;
use crate::pipeline::request::stored_result;
use crate::pipeline::state::Pipeline;
use crate::pipeline::{self, ActionLock, Admitted, Call, RunningRequest, Work};
use crate::randomness::fresh_rng;
use crate::state::extends;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use member::JoinedSession;
use prost::Message as _;
use rand::RngExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::join_names;
use tally_domain::key::epoch::{EpochCertificate, EpochVote};
use tally_domain::{Intent, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::request::ClearedPermit;
use tally_signer::session::SessionError;
use tally_signer::shares::plan::{NextAction, Proposal, Report};
use tally_signer::shares::switch::{CertifiedEpoch, SignedEpochVote};
use tally_signer::shares::{ChangeShares, admit_change, check_epoch, check_in_effect};

/// Maximum attempts in one call. Two leaders that block each other both retry after a random pause, which is long
/// compared with a proposal's round trip.
const TRIES_MAX: usize = 4;

/// The handles for refreshes, repairs and reshares.
pub struct ReshareContext {
    pipeline: Arc<Pipeline>,
    bans: Arc<Bans>,
    shares: Arc<SharesContext>,
    bundles: Arc<BundleContext>,
    sign: Arc<SignContext>,
    key: Arc<KeyContext>,
}

extends!(ReshareContext, pipeline: Pipeline);

impl ReshareContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        bans: &Arc<Bans>,
        shares: &Arc<SharesContext>,
        bundles: &Arc<BundleContext>,
        sign: &Arc<SignContext>,
        key: &Arc<KeyContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            bans: bans.clone(),
            shares: shares.clone(),
            bundles: bundles.clone(),
            sign: sign.clone(),
            key: key.clone(),
        })
    }
}
const PAUSE_MS: Range<u64> = 50..600;

type Permit = Arc<ClearedPermit<ChangeShares>>;

/// Makes new shares for a client and, unless `prepare_only`, switches to them.
///
/// # Errors
/// A [`Refusal`].
pub async fn change(
    ctx: Arc<ReshareContext>,
    call: Call,
    prepare_only: bool,
) -> Result<v1::ChangeSharesResponse, Refusal> {
    let request = call.verify_any().await?;
    let ctx = &ctx;
    let key = &request.verified.intent().key.clone();
    let mut response = pipeline::run(ctx, request, |ctx, verified, _| admit(ctx, verified, prepare_only)).await?;
    if response.switched {
        let certificate = Report::from_store(&*ctx.store, key, None)?.certificate.ok_or(Reason::Tampered)?;
        response.behind = announce(ctx, &certificate).await;
        backup::confirm::wait_for_holders(&ctx.shares.backup, key).await;
    }
    Ok(response)
}

fn admit(ctx: &ReshareContext, verified: VerifiedIntent, prepare_only: bool) -> Admitted<Change> {
    let name = verified.intent().key.clone();
    let freezes = ctx.freezes.ledger();
    let permit = ctx.with_key(&name, |key| admit_change(verified, key, &freezes, ctx.name(), &ctx.bundle(), now()))?;
    let is_active = ctx.store.key(&name)?.is_some_and(|row| row.certificate.is_some());
    if is_active { Ok((permit, Change { prepare_only })) } else { Err(Reason::KeyNotActive.into()) }
}

struct Change {
    prepare_only: bool,
}

impl Work for Change {
    type Context = ReshareContext;
    type Operation = ChangeShares;
    type Response = v1::ChangeSharesResponse;

    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;

    /// Fetches the key's active epoch. This node may have been unreachable, or may never have held a share.
    async fn prepare<'a>(ctx: &'a Arc<ReshareContext>, intent: &Intent) -> ActionLock<'a> {
        sync_key(&ctx.key, &intent.key).await;
        epochs::catch_up(&ctx.shares, ctx.peers.by_reachability(), &intent.key).await;
        None
    }

    fn response_for_retry(ctx: &ReshareContext, _: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        switched_response(ctx, result).map(Some)
    }

    async fn work(
        self,
        ctx: &Arc<ReshareContext>,
        cleared: ClearedPermit<ChangeShares>,
        _: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let permit = &Arc::new(cleared);
        let mut tries = 1..TRIES_MAX;
        let from = permit.operation().from();
        let mut excluded: BTreeSet<_> =
            from.participants.iter().filter(|peer| ctx.bans.is_banned(&from.name, peer)).cloned().collect();
        loop {
            let FailedSession { refusal, excluded: left_out, .. } = match self.try_once(ctx, permit, &excluded).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            // A dealer that is being removed from the key's holders must not be able to block the change.
            let leaving: Vec<_> =
                left_out.into_iter().filter(|peer| !permit.operation().holders().contains(peer)).collect();
            let is_retryable =
                matches!(refusal.reason, Reason::KeyChanging | Reason::SessionAborted) || !leaving.is_empty();
            if !is_retryable || tries.next().is_none() {
                return Err(refusal);
            }
            excluded.extend(leaving);
            let pause = Duration::from_millis(fresh_rng().random_range(PAUSE_MS));
            tokio::time::sleep(pause).await;
        }
    }

    fn is_refusal(reason: Reason) -> bool {
        matches!(reason, Reason::StaleEpoch | Reason::RepairNotAccepted)
    }
}

impl Change {
    async fn try_once(
        &self,
        ctx: &Arc<ReshareContext>,
        permit: &Permit,
        excluded: &BTreeSet<NodeName>,
    ) -> Result<v1::ChangeSharesResponse, FailedSession> {
        let key = &permit.intent().key;
        let request = Some(permit.intent().request_id);
        let mut reports = epochs::reports(&ctx.shares, ctx.peers.by_reachability(), key, request).await;
        check_epoch(
            &ctx.keys.get(key).ok_or(Refusal::new(Reason::KeyNotFound))?.record,
            permit.operation().from().epoch,
        )?;
        let voters = reports.keys().cloned().collect();
        reports.insert(ctx.name().clone(), Report::from_store(&*ctx.store, key, request)?);
        let record = match permit.operation().next(ctx.name(), &reports, excluded, ctx.bundle().roster(), now())? {
            NextAction::Deal(proposal) => run_dealing_session(ctx, permit, proposal).await?,
            NextAction::Vote(record) => *record,
        };
        let rule = permit.rule().into();
        if self.prepare_only {
            return Ok(v1::ChangeSharesResponse { epoch: record.epoch.0, switched: false, rule, behind: Vec::new() });
        }
        let _leading = ctx.shares.epochs().lead(key, permit.intent().request_id);
        epochs::switch(&ctx.shares, certify(ctx, permit, &record, voters).await?).await?;
        // The switch completes the request, unless another change has meanwhile moved this node to a later epoch.
        let Some(result) = stored_result(ctx, permit.verified())? else {
            check_epoch(&ctx.keys.get(key).ok_or(Refusal::new(Reason::KeyNotFound))?.record, record.epoch)?;
            return Err(Refusal::new(Reason::StaleEpoch).into());
        };
        Ok(v1::ChangeSharesResponse { rule, ..switched_response(ctx, &result)? })
    }
}

/// Builds the response from a change's stored result. Fails if a later change has undone it.
fn switched_response(ctx: &ReshareContext, result: &[u8]) -> Result<v1::ChangeSharesResponse, Refusal> {
    let new_record = EpochVote::from_bytes(result).map_err(|_| Refusal::malformed("action"))?.record;
    if let Some(later) = ctx.keys.get(&new_record.name).filter(|entry| entry.record.epoch > new_record.epoch) {
        check_in_effect(&new_record, &later.record)?;
    }
    Ok(v1::ChangeSharesResponse { epoch: new_record.epoch.0, switched: true, ..Default::default() })
}

/// Runs the session with all members, or with none. All are asked even if this node refuses, so that the client learns
/// of every operator whose consent is missing.
async fn run_dealing_session(
    ctx: &Arc<ReshareContext>,
    permit: &Permit,
    proposal: Proposal,
) -> Result<KeyRecord, FailedSession> {
    let members = permit.operation().members(&proposal, ctx.name(), now())?;
    let session = fresh_rng().random::<[u8; 16]>();
    let request = &v1::ProposeSharesRequest {
        order: Some(forwarded_request(permit)),
        session: session.to_vec(),
        epoch: proposal.epoch.0,
        dealers: proposal.dealers.iter().map(ToString::to_string).collect(),
    };
    let local_session = match JoinedSession::new(ctx, permit.clone(), proposal, session).await {
        Err(refusal) if refusal.reason == Reason::KeyChanging => return Err(refusal.into()),
        local_session => local_session,
    };
    let peers: Vec<_> = members.others().map(|(_, peer)| peer.clone()).collect();
    let call_peer = |peer| ctx.peers.call(peer, |mut p| async move { p.propose_shares(request.clone()).await });
    let responses = join_all(peers.iter().map(call_peer)).await;
    let mut refused: BTreeMap<_, _> =
        peers.iter().zip(responses).filter_map(|(peer, response)| Some((peer, response.err()?))).collect();
    match local_session {
        Ok(local_session) if refused.is_empty() => {
            return Ok(local_session.run(ctx).await?.ok_or(Refusal::new(Reason::Bug))?);
        }
        Ok(_) => {}
        Err(refusal) => drop(refused.insert(ctx.name(), refusal)),
    }
    let dismiss =
        |peer| deliver(&ctx.sign, &permit.intent().key, peer, session, members.me().get(), SessionError::dismissal());
    join_all(peers.iter().filter(|peer| !refused.contains_key(peer)).map(dismiss)).await;
    let first = refused.values().next().ok_or(Refusal::new(Reason::Bug))?;
    let same_reason =
        join_names(refused.iter().filter(|(_, other)| other.reason == first.reason).map(|(peer, _)| *peer));
    let left_out =
        refused.iter().filter(|(_, refusal)| refusal.reason != Reason::KeyChanging).map(|(peer, _)| (*peer).clone());
    Err(FailedSession { excluded: left_out.collect(), ..first.clone().with("node", same_reason).into() })
}

/// Collects the votes for prepared shares. Returns as soon as it has enough, because competing changes are blocked
/// until the switch.
async fn certify(
    ctx: &Arc<ReshareContext>,
    permit: &Permit,
    record: &KeyRecord,
    peers: Vec<NodeName>,
) -> Result<CertifiedEpoch, Refusal> {
    let me = ctx.name();
    let bundle = ctx.bundle();
    let mut responses = BTreeMap::from([(me.clone(), member::vote_for_epoch(ctx, me, permit, record).await?)]);
    let request = &v1::ProposeEpochRequest { order: Some(forwarded_request(permit)), record: record.to_bytes() };
    let call_peer = |peer: NodeName| async move {
        let response = ctx.peers.call(&peer, |mut p| async move { p.propose_epoch(request.clone()).await }).await;
        (peer, response)
    };
    let mut calls = peers.into_iter().map(call_peer).collect::<FuturesUnordered<_>>();
    let mut refused = None;
    loop {
        let certified = permit.certify(record, responses.clone(), bundle.roster());
        let old_holders = check_old_holders_voted(ctx, permit.operation().from(), &responses);
        let too_few = match (certified, old_holders) {
            (Ok(certified), Ok(())) => return Ok(certified),
            (Err(too_few), _) | (_, Err(too_few)) => too_few,
        };
        let Some((peer, response)) = calls.next().await else { return Err(refused.unwrap_or(too_few)) };
        match response {
            Ok(v1::ProposeEpochResponse { vote, holder }) => {
                let vote = wire::signed_message_from_proto(vote.unwrap_or_default());
                let holder = holder.map(wire::signed_message_from_proto);
                responses.insert(peer, SignedEpochVote { vote, record_signature: holder });
            }
            Err(refusal) if refusal.reason == Reason::Signers => {}
            Err(refusal) => refused = Some(refusal),
        }
    }
}

/// An old holder that has not voted may never learn of the change. Too many of them could by themselves deny or cancel a
/// request that the new holders have signed.
fn check_old_holders_voted(
    ctx: &ReshareContext,
    from: &KeyRecord,
    votes: &BTreeMap<NodeName, SignedEpochVote>,
) -> Result<(), Refusal> {
    let bundle = ctx.bundle();
    let remaining = from.participants.iter().filter(|holder| bundle.roster().node(holder).is_some());
    let unaware: Vec<_> = remaining.filter(|holder| !votes.contains_key(*holder)).collect();
    if unaware.len() < from.blocking_set_size() {
        return Ok(());
    }
    Err(Refusal::new(Reason::Participants).with("waits_for", join_names(unaware)))
}

/// Asks every node to switch epochs and erase its old share. Returns the nodes that have not confirmed.
async fn announce(ctx: &Arc<ReshareContext>, certificate: &EpochCertificate) -> Vec<String> {
    let bundle = ctx.bundle();
    let request = &v1::AnnounceEpochRequest { certificate: certificate.encode_to_vec() };
    let calls = bundle.roster().nodes.iter().map(|to| async move {
        let outcome = if to.name == *ctx.name() {
            member::on_certificate(ctx, request.clone()).await
        } else {
            ctx.peers.call_with_probe(&to.name, |mut p| async move { p.announce_epoch(request.clone()).await }).await
        };
        outcome.is_err().then(|| to.name.to_string())
    });
    join_all(calls).await.into_iter().flatten().collect()
}

fn forwarded_request(permit: &Permit) -> v1::PassedOrder {
    v1::PassedOrder {
        intent: Some(wire::envelope_to_proto(permit.verified().envelope())),
        bundle_digest: permit.bundle().0.to_vec(),
        approvals: permit.approvals().iter().map(wire::envelope_to_proto).collect(),
    }
}
