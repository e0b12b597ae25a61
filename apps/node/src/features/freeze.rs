//! Freezes and unfreezes keys for clients. A single node can freeze immediately. Unfreezing requires a majority of
//! nodes, each of which decides independently.

pub mod gossip;
mod owner;
mod state;
pub mod unstopped;

use crate::clock::now;
use crate::net::wire;
use crate::pipeline::request::tenants::{self, key_tenant, may_take_slot};
use crate::pipeline::request::{self};
use crate::pipeline::state::Pipeline;
use crate::pipeline::{self, ActionLock, Admitted, Call, Request, RunningRequest, Work, majority};
use crate::state::disk::commit;
use crate::state::extends;
use crate::state::freezes::decode_stored;
use crate::telemetry::causes::tampered;
use gossip::{announce_to, announce_to_all};
use prost::Message as _;
use state::{Announcements, FreezeItem};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::boot::SignedMessage;
use tally_domain::freeze::{FreezeSpec, IN_FORCE_MAX, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::{ActionKind, FreezeId, Intent, NodeName, Reason, Refusal, Scope, Tenant};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::approval::with_commitment;
use tally_signer::freeze::{SignedFreeze, admit_freeze, admit_unfreeze, unfreeze_batch};
use tally_signer::request::ClearedPermit;

/// The state and handles for freezes.
pub struct FreezeContext {
    pipeline: Arc<Pipeline>,
    announcements: Announcements,
}

extends!(FreezeContext, pipeline: Pipeline);

impl FreezeContext {
    /// Loads the state from the store.
    pub fn load(pipeline: &Arc<Pipeline>) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self { pipeline: pipeline.clone(), announcements: Announcements::load(&*pipeline.store)? }))
    }

    /// The peers' responses to each freeze and unfreeze.
    pub fn announcements(&self) -> &Announcements {
        &self.announcements
    }

    /// Applies a certificate that lifts freezes, after it is durable.
    fn record_unfreeze(&self, unfreeze: &Unfreeze, certificate: UnfreezeCertificate) {
        self.freezes.lift(unfreeze);
        self.announcements.record_unfreeze(unfreeze, certificate);
    }
}

/// Freezes a key or the whole cluster for a client. If this intent was already executed here, returns the same freeze.
///
/// # Errors
/// A [`Refusal`].
pub async fn freeze(ctx: Arc<FreezeContext>, call: Call) -> Result<v1::FreezeResponse, Refusal> {
    let request = call.verify(ActionKind::Freeze).await?;
    let key_owner = match FreezeSpec::from_bytes(&request.verified.intent().content) {
        Ok(FreezeSpec { scope: Scope::Key(key) }) => owner::find(&ctx, &key).await,
        Ok(FreezeSpec { scope: Scope::All }) | Err(_) => None,
    };
    let (signed_freeze, rule) =
        pipeline::run(&ctx, request, |ctx, verified, _| admit(ctx, verified, key_owner.as_ref())).await?;
    let acks = announce_to_all(&ctx, &FreezeItem::Freeze(signed_freeze.name())).await;
    Ok(v1::FreezeResponse { freeze: Some(wire::freeze_to_proto(&signed_freeze)), rule, told: Some(acks) })
}

fn check_not_lifted(ctx: &FreezeContext, signed_freeze: &SignedFreeze) -> Result<(), Refusal> {
    if ctx.freezes.ledger().is_lifted(&signed_freeze.name()) {
        let detail = "this request's freeze has been lifted; use a new request ID to freeze again";
        return Err(Refusal::new(Reason::FreezeNotFound).with("detail", detail));
    }
    Ok(())
}

fn admit(ctx: &FreezeContext, verified: VerifiedIntent, key_owner: Option<&Tenant>) -> Admitted<FreezeWork> {
    let permit = admit_freeze(verified, key_owner, ctx.name(), &ctx.bundle(), now())?;
    check_capacity(ctx, &permit.intent().tenant, &permit.operation().scope)?;
    Ok((permit, FreezeWork))
}

struct FreezeWork;

impl Work for FreezeWork {
    type Context = FreezeContext;
    type Operation = FreezeSpec;
    type Response = (SignedFreeze, String);

    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;

    fn response_for_retry(ctx: &FreezeContext, _: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        let signed_freeze = decode_stored(ctx.name(), result)?;
        check_not_lifted(ctx, &signed_freeze)?;
        Ok(Some((signed_freeze, String::new())))
    }

    async fn work(
        self,
        ctx: &Arc<FreezeContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        // After a failover, two nodes execute the same request, and the shared ID shows that. A node never returns
        // another node's freeze instead, because a malicious node could have sent its peers different freezes under one
        // name.
        let rule = cleared.rule().to_owned();
        let id = FreezeId::of_intent(&cleared.verified().digest());
        let signed_freeze = cleared.freeze(id, &ctx.boot, now());
        // A restored node may have forgotten the request, and must not report a lifted freeze as being in force.
        check_not_lifted(ctx, &signed_freeze)?;
        running.complete(signed_freeze.batch(&ctx.boot, now()), signed_freeze.message.encode_to_vec()).await?;
        tracing::warn!(scope = %signed_freeze.freeze.scope, freeze = %signed_freeze.name(), "frozen at a client's request");
        ctx.freezes.record_freeze(signed_freeze.clone());
        Ok((signed_freeze, rule))
    }
}

/// Refuses a freeze beyond the maximum number of active freezes that this node may impose, and a freeze of a single key
/// beyond the tenant's share of that limit.
fn check_capacity(ctx: &FreezeContext, tenant: &Tenant, scope: &Scope) -> Result<(), Refusal> {
    let freezes = ctx.freezes.ledger();
    freezes.check_quota(ctx.name(), scope, ctx.bundle().roster(), false)?;
    let own_freezes = freezes.in_force().filter(|signed_freeze| signed_freeze.imposed_by == *ctx.name());
    let key_tenants: Vec<Tenant> =
        own_freezes.filter_map(|signed_freeze| key_tenant(ctx, signed_freeze.freeze.scope.key()?)).collect();
    if *scope == Scope::All
        || may_take_slot(IN_FORCE_MAX, &key_tenants, tenant, &tenants::in_roster(ctx.bundle().roster()))
    {
        return Ok(());
    }
    let detail = "this node's remaining capacity for key freezes is reserved for other tenants; lift some freezes, \
         or ask another node";
    Err(Refusal::new(Reason::Overloaded).with("detail", detail))
}

/// Lifts freezes for a client. If this intent was already executed here, returns the same quorum certificate.
///
/// # Errors
/// A [`Refusal`]; `PARTICIPANTS` when fewer than a majority of nodes permit it.
pub async fn unfreeze(ctx: Arc<FreezeContext>, call: Call) -> Result<v1::UnfreezeResponse, Refusal> {
    let request = call.verify(ActionKind::Unfreeze).await?;
    let verified = request.verified.clone();
    let (certificate, rule) = pipeline::run(&ctx, request, admit_lift).await?;
    let acks = announce_to_all(&ctx, &FreezeItem::Unfreeze(verified.digest())).await;
    let lifts = UnfreezeSpec::from_bytes(&verified.intent().content)?.lifts;
    let lifted = lifts.iter().map(wire::freeze_name_to_proto).collect();
    Ok(v1::UnfreezeResponse { lifted, rule, certificate: wire::unfreeze_to_proto(&certificate), told: Some(acks) })
}

fn admit_lift(ctx: &FreezeContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<UnfreezeWork> {
    let key_owner = key_tenant(ctx, &verified.intent().key);
    let freezes = ctx.freezes.ledger();
    Ok((admit_unfreeze(verified, key_owner.as_ref(), &freezes, ctx.name(), &ctx.bundle(), now())?, UnfreezeWork))
}

struct UnfreezeWork;

impl Work for UnfreezeWork {
    type Context = FreezeContext;
    type Operation = UnfreezeSpec;
    type Response = (UnfreezeCertificate, String);

    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;

    /// Fetches the frozen key's record to find its tenant. A witness loses that record when it restarts.
    async fn prepare<'a>(ctx: &'a Arc<FreezeContext>, intent: &Intent) -> ActionLock<'a> {
        if ctx.freezes.ledger().in_force().any(|signed_freeze| signed_freeze.freeze.scope.key() == Some(&intent.key)) {
            request::fetch_key_record(ctx, &intent.key).await;
        }
        None
    }

    fn response_for_retry(_: &FreezeContext, _: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok(Some((UnfreezeCertificate::decode(result).map_err(tampered("an unfreeze"))?, String::new())))
    }

    async fn work(
        self,
        ctx: &Arc<FreezeContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let own_vote = sign_unfreeze(ctx, &cleared).await?;
        let proposal = &v1::ProposeUnfreezeRequest {
            intent: Some(wire::envelope_to_proto(cleared.verified().envelope())),
            approvals: cleared.approvals().iter().map(wire::envelope_to_proto).collect(),
        };
        let request_vote = |peer| async move {
            // A peer signs only for freezes that it knows.
            announce_to(ctx, &peer).await;
            let response =
                ctx.peers.call_with_probe(&peer, |mut p| async move { p.propose_unfreeze(proposal.clone()).await });
            Ok(response.await?.statement)
        };
        let votes = majority::collect(ctx, own_vote, request_vote, |vote, roster| {
            Unfreeze::verify(vote, roster)
                .ok()
                .and_then(|(voter, peer_vote)| cleared.matches(&peer_vote).then_some(voter))
        });
        let certificate = UnfreezeCertificate { votes: votes.await? };
        let unfreeze = certificate.verify(ctx.bundle().roster()).map_err(|_| Reason::Bug)?;
        let _lock = ctx.announcements.write_lock().await;
        running
            .complete(unfreeze_batch(&unfreeze, &certificate, &ctx.boot, now()), certificate.encode_to_vec())
            .await?;
        tracing::warn!(scope = %cleared.operation().scope, freezes = unfreeze.lifts.len(), "freezes are lifted at a client's request");
        ctx.record_unfreeze(&unfreeze, certificate.clone());
        Ok((certificate, cleared.rule().to_owned()))
    }
}

/// Answers the leader of an unfreeze request with this node's signed vote, if its policy permits the unfreeze.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose_unfreeze(
    ctx: &Arc<FreezeContext>,
    leader: NodeName,
    proposal: v1::ProposeUnfreezeRequest,
) -> Result<v1::ProposeUnfreezeResponse, Refusal> {
    let (request, _guard) = Request::from_leader(ctx, leader, proposal.intent).await?;
    let request = request.with_approvals(proposal.approvals)?;
    let _action_lock = UnfreezeWork::prepare(ctx, request.verified.intent()).await;
    let vote = sign_unfreeze(ctx, &pipeline::join(ctx, &request, admit_lift).await?).await?;
    Ok(v1::ProposeUnfreezeResponse { statement: Some(wire::signed_message_to_proto(&vote)) })
}

/// Signs this node's unfreeze vote. The vote is durable before it is returned.
async fn sign_unfreeze(ctx: &FreezeContext, cleared: &ClearedPermit<UnfreezeSpec>) -> Result<SignedMessage, Refusal> {
    let (vote, batch) = cleared.sign_vote(&ctx.boot, now());
    commit(ctx, with_commitment(batch, cleared.verified())).await?;
    Ok(vote)
}
