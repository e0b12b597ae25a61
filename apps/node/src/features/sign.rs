//! Signs for a client. `tally_signer::lead` and `tally_signer::member` make the choices; `host` carries out their
//! effects, `drive` runs a session, `join` answers another node that leads, and `presign` computes presignatures.

mod advice;
pub mod approved;
mod checks;
pub mod drive;
mod host;
pub mod hsm;
pub mod join;
mod messages;
pub mod pending_checks;
pub mod presign;
pub mod sessions;
mod stalls;
mod time_limit;

use crate::features::backup::BackupContext;
use crate::features::bans::state::Bans;
use crate::features::bundle::BundleContext;
use crate::features::heartbeat::HeartbeatContext;
use crate::features::shares::SharesContext;
use crate::net::load::Load;
use crate::pipeline::request::{decisions, offload_if};
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use checks::OtChecks;
use host::NodeHost;
use presign::RefillWaiters;
use sessions::Sessions;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::dsse::Envelope;
use tally_domain::{ClientId, Refusal};
use tally_signer::admit::VerifiedIntent;
use tally_signer::lead;
use tally_signer::presign::Pool;
use tally_signer::size;
use time_limit::LongRequests;

/// The state and handles for signing.
pub struct SignContext {
    pipeline: Arc<Pipeline>,
    bans: Arc<Bans>,
    backup: Arc<BackupContext>,
    pub(super) shares: Arc<SharesContext>,
    bundles: Arc<BundleContext>,
    heartbeat: Arc<HeartbeatContext>,
    load: Arc<Load>,
    sessions: Arc<Sessions>,
    presignatures: Arc<Pool>,
    refill_waiters: RefillWaiters,
    checks: OtChecks,
    long_requests: LongRequests,
    /// Held while the large requests that are pending approval are reviewed.
    large_review: Arc<tokio::sync::Mutex<()>>,
}

extends!(SignContext, pipeline: Pipeline);

impl SignContext {
    /// Loads the state from the store.
    pub fn load(
        pipeline: &Arc<Pipeline>,
        bans: &Arc<Bans>,
        backup: &Arc<BackupContext>,
        shares: &Arc<SharesContext>,
        bundles: &Arc<BundleContext>,
        heartbeat: &Arc<HeartbeatContext>,
        load: Arc<Load>,
    ) -> anyhow::Result<Arc<Self>> {
        let signing = &pipeline.config.signing;
        let pool = Pool::new(pipeline.name().clone(), signing.presignatures.into()).keeping_ready(&signing.keep_ready);

        Ok(Arc::new(Self {
            pipeline: pipeline.clone(),
            bans: bans.clone(),
            backup: backup.clone(),
            shares: shares.clone(),
            bundles: bundles.clone(),
            heartbeat: heartbeat.clone(),
            load,
            sessions: Arc::default(),
            presignatures: Arc::new(pool),
            refill_waiters: RefillWaiters::new(std::thread::available_parallelism().map_or(1, usize::from)),
            checks: OtChecks::load(&*pipeline.store, &pipeline.keys)?,
            long_requests: LongRequests::default(),
            large_review: Arc::default(),
        }))
    }

    /// The protocol sessions that this node takes part in.
    pub fn sessions(&self) -> &Arc<Sessions> {
        &self.sessions
    }

    pub fn presignatures(&self) -> &Arc<Pool> {
        &self.presignatures
    }
}

/// Signs for a client and returns the encoded result. The same intent always gets the same bytes.
/// `jwt_signing_input` is a secret, and is used only if the intent is for a JWT.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign(
    ctx: &Arc<SignContext>,
    caller: ClientId,
    envelope: Envelope,
    jwt_signing_input: &[u8],
) -> Result<Vec<u8>, Refusal> {
    let (verified, origin) = decisions::verify_intent(ctx, caller, envelope).await?;
    let tenant = verified.intent().tenant.clone();
    let request = verified.intent().request_id;
    let signed = sign_verified(ctx, verified, origin, jwt_signing_input).await;
    signed.map_err(|refusal| advice::advise(ctx, &tenant, request, refusal))
}

/// Signs a request whose intent is verified. Called by [`sign`], or without the client once the request is approved.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign_verified(
    ctx: &Arc<SignContext>,
    verified: VerifiedIntent,
    origin: IntentSender,
    jwt_signing_input: &[u8],
) -> Result<Vec<u8>, Refusal> {
    let is_large = size::is_large(verified.intent());
    let end = time_limit::initial_end(verified.intent());
    let host = NodeHost::new(ctx);
    let work = async {
        match ctx.hsm_keys.get_for_tenant(&verified.intent().tenant, &verified.intent().key) {
            Some(entry) => hsm::sign(ctx, verified, origin, entry, jwt_signing_input, &host.time_limit).await,
            None => {
                ctx.check_not_follower()?;
                presign::wait_if_busy(ctx, &verified.intent().key).await;
                loop {
                    // Boxed, so that a signature in the HSM does not carry the state of a leader.
                    match Box::pin(lead::sign(&host, &verified, &origin)).await {
                        Err(refusal) if host.skipped.disable_after(&refusal) => {}
                        outcome => break outcome,
                    }
                }
            }
        }
    };
    // Pinned, because the future is large, and each wrapper would copy it.
    let work = std::pin::pin!(work);
    host.time_limit.run(end, std::pin::pin!(offload_if(ctx, is_large, work))).await
}
