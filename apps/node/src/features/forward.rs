//! Forwards: inserts a stored card into a route's request, and sends it to a payment processor at most once.
//!
//! A forward has three steps, and their order gives the guarantee:
//!
//! 1. Decide, reserve the limits, decrypt the card and connect. Nothing is sent yet, so the intent may be repeated.
//! 2. Complete the request on disk with a provisional result. The store accepts that write once.
//! 3. Hand the request to the outbound process, and replace the provisional result with the filtered response.
//!
//! A repeated intent finds the stored result and never gets to step 3. If that result is still provisional, the node
//! stopped during step 3, and the outcome is unknown.

mod lookup;
mod repeats;
mod result;
mod send;

pub use lookup::without_unproven_refusal;
pub use result::stored_outcome;

use crate::clock::now;
use crate::features::hsm_backup::HsmBackupContext;
use crate::features::log::{LogContext, public};
use crate::features::vault::state::LoadedDomain;
use crate::features::vault::{self, VaultContext};
use crate::net::load;
use crate::pipeline::state::Pipeline;
use crate::pipeline::{self, ActionLock, Admitted, Call, LogPermit, NO_TIMEOUT, RunningRequest, Work};
use crate::state::{extends, restore_fence};
use result::StoredResult;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::reason::Class;
use tally_domain::{ActionKind, Edition, EditionRule, ExactReason, Intent, Reason, Refusal, Subject, UnixMillis};
use tally_ports::store::RequestState;
use tally_ports::store::tokens::TokenRow;
use tally_proto::v1;
use tally_routes::Route;
use tally_signer::admit::VerifiedIntent;
use tally_signer::card_actions::{admit_forward, invalid_value};
use tally_signer::hsm_sign::check_is_home;
use tally_signer::request::ClearedPermit;
use tally_tokenization::actions::{ForwardCall, values_commitment};
use tokio::sync::Semaphore;

/// The state and handles for forwards.
pub struct ForwardContext {
    pipeline: Arc<Pipeline>,
    vault: Arc<VaultContext>,
    hsm_backup: Arc<HsmBackupContext>,
    log: Arc<LogContext>,
    /// Bounds the forwards that are deciding, collecting votes or decrypting, to as many as one client has slots.
    /// Forwards take no slots, so a burst of them could otherwise crowd out signatures at the HSM, the disk and the
    /// peers. A forward that waits for its processor does not count.
    preparing: Semaphore,
}

extends!(ForwardContext, pipeline: Pipeline);

impl ForwardContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        vault: &Arc<VaultContext>,
        hsm_backup: &Arc<HsmBackupContext>,
        log: &Arc<LogContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            vault: vault.clone(),
            hsm_backup: hsm_backup.clone(),
            log: log.clone(),
            preparing: Semaphore::new(load::share_of_one_client(pipeline.config.load.slots.count())),
        })
    }

    fn is_home_of(&self, intent: &Intent) -> bool {
        self.hsm_keys.get_for_tenant(&intent.tenant, &intent.key).is_some_and(|key| key.record.home == *self.name())
    }
}

/// Carries out a client's forward. `request` has the data that is sent alongside the intent.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the domain, `NOT_SENT`, `FORWARD_IN_DOUBT`.
pub async fn forward(
    ctx: Arc<ForwardContext>,
    call: Call,
    request: Arc<v1::ForwardRequest>,
) -> Result<v1::ForwardResponse, Refusal> {
    let call = call.verify(ActionKind::Forward).await?;
    let intent = call.verified.intent().clone();
    // The pipeline would answer from this node's store, which may have the cancellation of a forward that was sent.
    if let Some(domain) = ctx.hsm_keys.get_for_tenant(&intent.tenant, &intent.key).filter(|key| key.is_domain()) {
        check_is_home(&domain.record.home, ctx.name(), ctx.bundle().roster())?;
    }

    let outcome =
        pipeline::run(&ctx, call, |ctx, verified, previous| admit(ctx, verified, previous.is_some(), &request)).await;
    if let Err(refusal) = &outcome
        && means_not_sent(refusal)
        && ctx.is_home_of(&intent)
    {
        let code = refusal.exact().map_or(refusal.reason.as_str(), |exact| exact.as_str());
        restore_fence::check_never_sent(&ctx, intent.not_before, request.first_attempt_at_ms.map(UnixMillis))
            .map_err(|doubt| doubt.with("this_attempt", code))?;
    }
    outcome
}

/// Whether a caller concludes from this error that the card was never sent.
fn means_not_sent(refusal: &Refusal) -> bool {
    match refusal.reason {
        Reason::Contention => refusal.exact() == Some(ExactReason::NOT_SENT),
        Reason::ApprovalsRequired | Reason::RequestIdConflict | Reason::AlreadySigned | Reason::Overloaded => false,
        reason => Forward::is_refusal(reason),
    }
}

/// A permitted forward with its checked input.
struct Forward {
    loaded: Arc<LoadedDomain>,
    row: TokenRow,
    route: Route,
    values: BTreeMap<String, String>,
    edition: Edition,
}

/// Decides a forward, and makes every check that needs no decrypted card, so that an invalid call uses no limit budget.
fn admit(
    ctx: &ForwardContext,
    verified: VerifiedIntent,
    already_completed: bool,
    request: &v1::ForwardRequest,
) -> Admitted<Forward> {
    let bundle = ctx.bundle();
    let (permit, loaded) = vault::with_domain(&ctx.vault, verified, |verified, domain, loaded| {
        // This comes first, because every other error would tell the caller that nothing was sent.
        if loaded.is_some() && domain.record.tenant == verified.intent().tenant {
            check_restore(ctx, verified.intent(), request.first_attempt_at_ms.map(UnixMillis))?;
        }
        admit_forward(verified, domain, already_completed, ctx.name(), &bundle, now())
    })?;
    let call = permit.operation();
    let route = bundle.route(&call.route).ok_or(Reason::Bug)?.clone();
    let (subject, values) = committed_values(call, request)?;
    route.check_values(&values).map_err(|bad| invalid_value(bad.field, bad.detail))?;
    if bundle.edition().has(EditionRule::NoFreeUrls) {
        route.check_no_free_url(&values).map_err(|bad| invalid_value(bad.field, bad.detail))?;
    }
    repeats::check(ctx, permit.intent(), call, request.repeats_check(), bundle.edition(), &route)?;
    loaded.check_subject(subject.as_ref())?;
    let row = vault::call::usable_row(&ctx.vault, &loaded, &call.token, false)?;
    vault::check_subject_matches(&row, subject.as_ref())?;
    ctx.outbound.check(&route).map_err(|cause| send::not_configured(&route, &cause))?;
    if route.needs_cvv() && !ctx.vault.vaults().cvvs.contains(&loaded.domain, &call.token) {
        return Err(ExactReason::CVV_MISSING.into());
    }
    Ok((permit, Forward { loaded, row, route, values, edition: bundle.edition() }))
}

/// Checks that a restore of this node does not rule out sending the forward.
fn check_restore(ctx: &ForwardContext, intent: &Intent, first_attempt: Option<UnixMillis>) -> Result<(), Refusal> {
    let not_before = intent.not_before;
    restore_fence::check(ctx, not_before.min(first_attempt.unwrap_or(not_before)))?;

    let never_sent = restore_fence::check_never_sent(ctx, not_before, first_attempt);
    let Some(doubt) = never_sent.err().filter(|refusal| refusal.reason == Reason::InDoubt) else { return Ok(()) };

    // An earlier refusal may have been reported as in doubt, which promises that the node sends nothing afterwards.
    // The store has only the last refusal, so a temporary one counts too.
    match ctx.store.request(&intent.tenant, &intent.request_id)?.map(|row| row.state) {
        Some(RequestState::Refused(code)) if code != Reason::ApprovalsRequired.as_str() => Err(doubt),
        _ => Ok(()),
    }
}

/// Reads the subject and the values, and checks them against the intent's commitment.
fn committed_values(
    call: &ForwardCall,
    request: &v1::ForwardRequest,
) -> Result<(Option<Subject>, BTreeMap<String, String>), Refusal> {
    let subject = vault::issue::subject(&request.subject)?;
    let salt = request.salt.as_slice().try_into().map_err(|_| Refusal::malformed("salt"))?;
    let values: BTreeMap<_, _> = request.values.iter().map(|one| (one.name.clone(), one.value.clone())).collect();
    if values.len() != request.values.len() || values_commitment(salt, subject.as_ref(), &values) != call.values {
        return Err(Refusal::malformed("values"));
    }
    Ok((subject, values))
}

impl Work for Forward {
    type Context = ForwardContext;
    type Operation = ForwardCall;
    type Response = v1::ForwardResponse;

    /// Cutting a forward off would lose its response. The HSM, the voters and the processor each have a timeout.
    const TIME_MAX: Duration = NO_TIMEOUT;
    const LOG_PERMIT: LogPermit = LogPermit::WithOutcome;

    async fn prepare<'a>(ctx: &'a Arc<ForwardContext>, intent: &Intent) -> ActionLock<'a> {
        if ctx.is_home_of(intent) && ctx.restore_fence.may_predate_start(intent.not_before) {
            // `admit` reports the outcome.
            drop(public::wait_for_peers(&ctx.log).await);
        }
        None
    }

    fn admission_slots(ctx: &ForwardContext) -> Option<&Semaphore> {
        Some(&ctx.preparing)
    }

    fn response_for_retry(
        ctx: &ForwardContext,
        intent: &Intent,
        result: &[u8],
    ) -> Result<Option<Self::Response>, Refusal> {
        // Another node may have the provisional result of an approved forward, and must not report it as in doubt.
        if !ctx.is_home_of(intent) {
            return Ok(None);
        }
        StoredResult::from_bytes(result)?.into_response().map(Some)
    }

    async fn work(
        self,
        ctx: &Arc<ForwardContext>,
        cleared: ClearedPermit<ForwardCall>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        match send::send_once(ctx, self, &cleared, running).await {
            // The duplicate is about to try again, so this caller must not conclude that nothing is sent.
            Err(refusal) if refusal.reason == ExactReason::NOT_SENT.category() && running.has_waiting_duplicate() => {
                Err(Reason::Contention.into())
            }
            outcome => outcome,
        }
    }

    /// `NOT_SENT` is logged too. The node then knows the request, so its client can look it up and cancel it.
    fn is_refusal(reason: Reason) -> bool {
        reason == ExactReason::NOT_SENT.category()
            || !matches!(
                reason.class(),
                Class::Unavailable | Class::Internal | Class::Aborted | Class::DeadlineExceeded
            )
    }
}
