//! Retires and destroys keys for clients. A majority of nodes must vote, and each evaluates the policy itself. The
//! leader then sends the quorum certificate to every node and returns each node's progress.

pub mod erase;
pub mod gossip;

use crate::clock::now;
use crate::features::bundle::{self, BundleContext};
use crate::features::freeze::{self, FreezeContext};
use crate::features::shares::SharesContext;
use crate::net::wire;
use crate::pipeline::approval::{cancel, stored_approvals};
use crate::pipeline::state::Pipeline;
use crate::pipeline::{self, ActionLock, Admitted, Call, Request, RunningRequest, Work, majority, request};
use crate::state::disk::commit;
use crate::state::extends;
use erase::erase;
use futures_util::future::join_all;
use gossip::{certificate_from_proto, certificate_to_proto, own_record, receive};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyState;
use tally_domain::key::end::{KeyRetirement, RetirementCertificate, RetirementState, RetirementVote};
use tally_domain::reason::Cause;
use tally_domain::{ActionKind, Digest, EditionRule, Intent, KeyName, NodeName, Reason, Refusal};
use tally_ports::store::tokens::Vault;
use tally_proto::v1;
use tally_signer::admit::{VerifiedIntent, check_sign_times};
use tally_signer::approval::{ApprovalQuery, check_not_rejected};
use tally_signer::request::ClearedPermit;
use tally_signer::retirement::{RetirementRequest, admit_retirement};

/// The state and handles for retiring and destroying keys.
pub struct RetirementContext {
    pipeline: Arc<Pipeline>,
    shares: Arc<SharesContext>,
    freeze: Arc<FreezeContext>,
    bundles: Arc<BundleContext>,
    vault_store: Arc<dyn Vault>,
    /// The digest of each peer's list of quorum certificates at the last fetch. If this node skipped one of them, the
    /// two nodes' digests never match, and this record prevents endless refetching.
    fetched: RwLock<BTreeMap<NodeName, Digest>>,
    /// Held while a certificate is checked and written, so that it is logged once even if several peers send it.
    write_lock: tokio::sync::Mutex<()>,
    /// Held while a secret is erased. It is a separate lock, so that a slow HSM does not delay retirements.
    erase_lock: tokio::sync::Mutex<()>,
}

extends!(RetirementContext, pipeline: Pipeline);

impl RetirementContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        shares: &Arc<SharesContext>,
        freeze: &Arc<FreezeContext>,
        bundles: &Arc<BundleContext>,
        vault_store: Arc<dyn Vault>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            shares: shares.clone(),
            freeze: freeze.clone(),
            bundles: bundles.clone(),
            vault_store,
            fetched: RwLock::default(),
            write_lock: tokio::sync::Mutex::default(),
            erase_lock: tokio::sync::Mutex::default(),
        })
    }

    /// Whether a peer with this digest may have certificates that this node has not seen.
    fn needs_fetch(&self, peer: &NodeName, digest: Digest) -> bool {
        digest != self.retirements.digest() && self.fetched.read().get(peer) != Some(&digest)
    }

    /// Notes that this node has fetched the peer's list of certificates that has this digest.
    fn mark_fetched(&self, peer: &NodeName, digest: Digest) {
        self.fetched.write().insert(peer.clone(), digest);
    }
}

/// Retires or destroys a key for a client. If the operation is already certified, only completes it on the nodes that
/// are behind.
///
/// # Errors
/// A [`Refusal`]; `PARTICIPANTS` when fewer than a majority of nodes permit it.
pub async fn retire_or_destroy(
    ctx: Arc<RetirementContext>,
    call: Call,
    kind: KeyRetirement,
) -> Result<v1::KeyEnd, Refusal> {
    let request = call.verify(ActionKind::of_category(kind.action())).await?;
    let ctx = &ctx;
    let key = &request.verified.intent().key.clone();
    let rule = if is_certified(ctx, &request.verified, kind).await {
        String::new()
    } else {
        pipeline::run(ctx, request, admit).await?
    };
    let retired = ctx.retirements.get(key).ok_or(Reason::Tampered)?;
    own_record(ctx, &retired.vote)?;
    let bundle = ctx.bundle();
    let certificate = certificate_to_proto(&retired.certificate);
    let nodes = join_all(bundle.roster().nodes.iter().map(|node| announce(ctx, &node.name, key, &certificate))).await;
    Ok(v1::KeyEnd { rule, request_id: retired.vote.request_id.0.to_vec(), certificate: Some(certificate), nodes })
}

/// Whether the operation is already certified and the client may request it. If so, it needs no more votes or
/// approvals.
async fn is_certified(ctx: &Arc<RetirementContext>, verified: &VerifiedIntent, kind: KeyRetirement) -> bool {
    let intent = verified.intent();
    if ctx.retirements.state(&intent.key) < Some(kind.state_once_certified())
        || check_still_valid(ctx, verified).is_err()
    {
        return false;
    }
    let _action_lock = RetirementWork::prepare(ctx, intent).await;
    let operation = ctx.with_key(&intent.key, |key| RetirementRequest::read(intent, key));
    let decided =
        operation.and_then(|operation| ApprovalQuery::for_operation(verified, &operation).decide(&ctx.bundle(), now()));
    decided.err().is_none_or(|refusal| refusal.reason == Reason::ApprovalsRequired)
}

/// Checks that a request is either completed, or within its validity period and neither cancelled nor rejected.
fn check_still_valid(ctx: &RetirementContext, verified: &VerifiedIntent) -> Result<(), Refusal> {
    if request::stored_result(ctx, verified)?.is_some() {
        return Ok(());
    }
    let intent = verified.intent();
    check_sign_times(intent, now())?;
    cancel::check_not_cancelled(ctx, &intent.tenant, intent.request_id)?;
    check_not_rejected(&stored_approvals(ctx, &intent.tenant, intent.request_id)?)
}

fn admit(ctx: &RetirementContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<RetirementWork> {
    let name = verified.intent().key.clone();
    let freezes = ctx.freezes.ledger();
    let permit =
        ctx.with_key(&name, |key| admit_retirement(verified, key, &freezes, ctx.name(), &ctx.bundle(), now()))?;
    // The name of a pending key may still be assigned to a different key record.
    let state = ctx.hsm_keys.get(&name).map(|entry| entry.state()).or_else(|| Some(ctx.keys.get(&name)?.state));
    if state == Some(KeyState::Active) { Ok((permit, RetirementWork)) } else { Err(Reason::KeyNotActive.into()) }
}

struct RetirementWork;

impl Work for RetirementWork {
    type Context = RetirementContext;
    type Operation = RetirementRequest;
    /// The rule that permitted the request.
    type Response = String;

    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;

    /// Fetches the record of a threshold key, because a witness has none of its own.
    async fn prepare<'a>(ctx: &'a Arc<RetirementContext>, intent: &Intent) -> ActionLock<'a> {
        if ctx.hsm_keys.get(&intent.key).is_none() {
            request::fetch_key_record(ctx, &intent.key).await;
        }
        None
    }

    fn response_for_retry(_: &RetirementContext, _: &Intent, _: &[u8]) -> Result<Option<String>, Refusal> {
        Ok(Some(String::new()))
    }

    async fn work(
        self,
        ctx: &Arc<RetirementContext>,
        cleared: ClearedPermit<RetirementRequest>,
        running: &RunningRequest,
    ) -> Result<String, Refusal> {
        let own_vote = cast_vote(ctx, &cleared).await?;
        let vote = cleared.vote();
        let proposal = &v1::ProposeKeyEndRequest {
            intent: Some(wire::envelope_to_proto(cleared.verified().envelope())),
            bundle_digest: cleared.bundle().0.to_vec(),
            approvals: cleared.approvals().iter().map(wire::envelope_to_proto).collect(),
            retirement: ctx.retirements.get(&vote.key).map(|retired| certificate_to_proto(&retired.certificate)),
        };
        let request_vote = |peer| async move {
            check_peer_version(ctx, &peer)?;
            Ok(ctx
                .peers
                .call_with_probe(&peer, |mut p| async move { p.propose_key_end(proposal.clone()).await })
                .await?
                .vote)
        };
        let votes = majority::collect(ctx, own_vote, request_vote, |message, roster| {
            RetirementVote::verify(message, roster)
                .ok()
                .and_then(|(voter, peer_vote)| (peer_vote == vote).then_some(voter))
        });
        let votes = votes.await?;
        let needed = RetirementCertificate::votes_needed(ctx.bundle().roster());
        if votes.len() < needed {
            return Err(Refusal::new(Reason::Participants).with_cause(Cause::TooFew { needed, available: votes.len() }));
        }
        receive(ctx, RetirementCertificate { votes }).await?;
        // `receive` has completed the request, unless another request for the same operation came first.
        running.complete(Default::default(), vote.to_bytes()).await?;
        Ok(cleared.rule().to_owned())
    }
}

/// Answers a leader with this node's vote, if this node's policy permits the request.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_proposal(
    ctx: &Arc<RetirementContext>,
    leader: NodeName,
    proposal: v1::ProposeKeyEndRequest,
) -> Result<v1::ProposeKeyEndResponse, Refusal> {
    bundle::leader_bundle::check(&ctx.bundles, &leader, &proposal.bundle_digest).await?;
    if let Some(retirement) = proposal.retirement {
        receive(ctx, certificate_from_proto(retirement)).await?;
    }
    let (request, _guard) = Request::from_leader(ctx, leader, proposal.intent).await?;
    let request = request.with_approvals(proposal.approvals)?;
    let _action_lock = RetirementWork::prepare(ctx, request.verified.intent()).await;
    let vote = cast_vote(ctx, &pipeline::join(ctx, &request, admit).await?).await?;
    Ok(v1::ProposeKeyEndResponse { vote: Some(wire::signed_message_to_proto(&vote)) })
}

/// Signs this node's vote. It is on the disk before it is returned.
async fn cast_vote(
    ctx: &RetirementContext,
    cleared: &ClearedPermit<RetirementRequest>,
) -> Result<SignedMessage, Refusal> {
    let (vote, batch) = cleared.sign_vote(&ctx.boot, now());
    commit(ctx, batch).await?;
    Ok(vote)
}

/// Asks one node to apply a quorum certificate. Returns the state that the node reports, or the reason for the failure.
async fn announce(
    ctx: &Arc<RetirementContext>,
    to: &NodeName,
    key: &KeyName,
    certificate: &v1::KeyEndCertificate,
) -> v1::KeyEndAtNode {
    let response = async {
        if to == ctx.name() {
            return Ok(finish(ctx, key).await);
        }
        check_peer_version(ctx, to)?;
        if ctx.freezes.ledger().check_unfrozen(key).is_err() {
            // The peer must not erase the key because it has missed the freeze.
            freeze::gossip::announce_to(&ctx.freeze, to).await;
        }
        let request = v1::AnnounceKeyEndRequest { certificate: Some(certificate.clone()) };
        ctx.peers.call_with_probe(to, |mut p| async move { p.announce_key_end(request).await }).await
    };
    let (state, reason) = match response.await {
        Ok(response) => (RetirementState::parse(&response.state), Reason::parse(&response.reason)),
        Err(refusal) => (None, Some(refusal.reason)),
    };
    let state = state.map_or("", RetirementState::as_str).into();
    let reason = reason.map_or("", Reason::as_str).into();
    v1::KeyEndAtNode { node: to.to_string(), state, reason }
}

/// Applies a quorum certificate from a peer and returns this node's progress.
///
/// # Errors
/// As [`receive`].
pub async fn on_announcement(
    ctx: &Arc<RetirementContext>,
    request: v1::AnnounceKeyEndRequest,
) -> Result<v1::AnnounceKeyEndResponse, Refusal> {
    let key = receive(ctx, certificate_from_proto(request.certificate.unwrap_or_default())).await?;
    Ok(finish(ctx, &key).await)
}

async fn finish(ctx: &RetirementContext, key: &KeyName) -> v1::AnnounceKeyEndResponse {
    let reason = erase(ctx, key).await.err().map_or("", |refusal| refusal.reason.as_str()).into();
    v1::AnnounceKeyEndResponse { state: ctx.retirements.state(key).map_or("", RetirementState::as_str).into(), reason }
}

/// Fails for a peer that runs version 0.1. It lacks these calls and would otherwise appear unreachable.
fn check_peer_version(ctx: &RetirementContext, peer: &NodeName) -> Result<(), Refusal> {
    let is_older = EditionRule::KeyRetirement.is_missing_at(ctx.peers.status(peer).edition);
    if is_older { Err(Reason::BundleEdition.into()) } else { Ok(()) }
}
