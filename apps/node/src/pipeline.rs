//! The request pipeline: verify the intent, evaluate the policy (including approvals), reserve limit budget, do the
//! work, record the outcome, respond. [`run`] drives it for every action except threshold signing. Each action supplies
//! an admission function and its [`Work`].
//!
//! A `Permit` is the value that admission returns when the policy allows a request. It becomes a `ClearedPermit`, which
//! the work requires, once budget is reserved on every matching velocity limit.

pub mod approval;
pub mod limits;
pub mod majority;
pub mod request;
mod running;
pub mod state;
mod verify;

pub use running::RunningRequest;
pub use verify::{Call, Request};

use crate::net::deadline;
use crate::state::old_state;
use futures_util::future::OptionFuture;
use limits::home::{self, Decided};
use request::decisions;
use running::UnloggedPermit;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Intent, Reason, Refusal, SecretBytes};
use tally_signer::admit::VerifiedIntent;
use tally_signer::request::{ClearedPermit, Operation, Permit};
use tokio::sync::{MutexGuard, Semaphore};

/// The time limit of work that must not be cut off halfway.
pub const NO_TIMEOUT: Duration = Duration::MAX;

/// The outcome of admission: the permit, and the work with everything that admission has read for it.
pub type Admitted<W> = Result<(Permit<<W as Work>::Operation>, W), Refusal>;

/// The lock of an action whose requests run one at a time.
pub type ActionLock<'a> = Option<MutexGuard<'a, ()>>;

/// A response that may contain a secret.
pub struct Reply {
    /// The encoded response without the secret.
    pub message: Vec<u8>,
    /// A plaintext or a card number, which no node stores.
    pub secret: Option<SecretBytes>,
}

/// The point at which a permit is written to the audit log.
pub enum LogPermit {
    /// In its own write batch, before the work.
    First,
    /// In the write batch that records the outcome, which saves a wait for the disk. Only for work that has no side
    /// effects before that write. A permit with limit charges is logged earlier, with this node's vote.
    WithOutcome,
    /// As `WithOutcome`, but the permit is logged even if the work fails, and is logged first if it rests on approvals.
    /// The work must use [`RunningRequest::record_result`].
    WithResult,
}

/// The work of one action at this node.
pub trait Work: Sized + Send {
    /// The state and handles of the feature that the action belongs to.
    type Context;
    /// The action in the form that the policy evaluates.
    type Operation: Operation + Send + Sync;
    type Response;

    /// Longest time for one request, all waits included.
    const TIME_MAX: Duration;
    /// The point at which the permit is written to the audit log.
    const LOG_PERMIT: LogPermit = LogPermit::First;

    /// Readies the state that the decision reads: fetches it from peers, or locks it until the request ends.
    fn prepare<'a>(_ctx: &'a Arc<Self::Context>, _intent: &Intent) -> impl Future<Output = ActionLock<'a>> + Send {
        async { None }
    }

    /// Bounds how many requests are being decided or collecting votes at once. An action needs this only if its calls
    /// take none of the node's work slots.
    fn admission_slots(_ctx: &Self::Context) -> Option<&Semaphore> {
        None
    }

    /// Returns the response to a repeated intent that completed earlier with this `result`. With `None`, the request is
    /// decided and executed again: secrets are not stored, and the client may have lost the right to see them.
    fn response_for_retry(
        ctx: &Self::Context,
        intent: &Intent,
        result: &[u8],
    ) -> Result<Option<Self::Response>, Refusal>;

    /// Does the work, records the outcome with [`RunningRequest::record`], and returns the response.
    fn work(
        self,
        ctx: &Arc<Self::Context>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> impl Future<Output = Result<Self::Response, Refusal>> + Send;

    /// Whether this error from the work is a denial, which is logged, rather than a failure.
    fn is_refusal(_reason: Reason) -> bool {
        false
    }
}

/// Carries out a client's request. `admit` checks it and asks policy; its last argument is the stored result, if the
/// same intent was completed before. `admit` is dropped as soon as the decision is made, which also drops any secret
/// input that it owns.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the request is for another node: this node then logs nothing.
pub async fn run<W: Work>(
    feature: &Arc<W::Context>,
    request: Request,
    admit: impl FnMut(&W::Context, VerifiedIntent, Option<&[u8]>) -> Admitted<W>,
) -> Result<W::Response, Refusal> {
    let ctx = &request.ctx.clone();
    let stages = async {
        let intent = request.verified.intent();
        let guard = ctx.inflight.take(&intent.tenant, intent.request_id).await;
        deadline::check()?;
        old_state::check_intent(ctx, intent)?;
        let _action_lock = W::prepare(feature, intent).await;
        let previous_result = request.or_log(request::stored_result(ctx, &request.verified)).await?;
        // The owner replica checks a follower's work when it commits the write batch. A repeated response has no write
        // batch, so only the owner may serve it.
        if previous_result.is_some() {
            ctx.check_not_follower()?;
        }
        if let Some(result) = &previous_result
            && let Some(response) = W::response_for_retry(feature, intent, result)?
        {
            return Ok(response);
        }
        let slot = OptionFuture::from(W::admission_slots(feature).map(Semaphore::acquire)).await;
        let (permit, work) = decide::<W>(feature, &request, previous_result.as_deref(), admit).await?;
        let (cleared, unlogged_permit) = reserve_limits(&request, permit, W::LOG_PERMIT).await?;
        drop(slot);
        let was_approved = !cleared.approvals().is_empty();
        let running =
            RunningRequest { request, previous_result, unlogged_permit, was_approved, guard: Arc::new(guard) };
        let refusal = match work.work(feature, cleared, &running).await {
            Err(refusal) if W::is_refusal(refusal.reason) => refusal,
            outcome => return outcome,
        };
        Err(running.log_refusal(refusal).await)
    };
    // Pinned, because the future is large, and the timeout would hold a second copy of it.
    let stages = std::pin::pin!(stages);
    tokio::time::timeout(W::TIME_MAX, stages).await.unwrap_or_else(|_| Err(Reason::Deadline.into()))
}

/// Decides the request with the approvals that this node has. A request that lacks approvals becomes pending. Other
/// denials are logged.
async fn decide<W: Work>(
    feature: &W::Context,
    Request { ctx, verified, origin }: &Request,
    previous_result: Option<&[u8]>,
    mut admit: impl FnMut(&W::Context, VerifiedIntent, Option<&[u8]>) -> Admitted<W>,
) -> Admitted<W> {
    let admitted = if W::Operation::SUPPORTS_APPROVAL {
        approval::decide_with_approvals(ctx, verified, |verified| admit(feature, verified, previous_result)).await
    } else {
        admit(feature, verified.clone(), previous_result)
    };
    // A completed request cannot become pending again, so a denial now is final.
    let may_need_approval = W::Operation::SUPPORTS_APPROVAL && previous_result.is_none();
    match admitted {
        Ok(admitted) => Ok(admitted),
        // A follower's state may be stale, so the owner replica decides again.
        Err(refusal) if ctx.replication.is_follower() => Err(refusal),
        Err(refusal) if refusal.reason == Reason::HomeNode => Err(refusal),
        Err(refusal) if may_need_approval => {
            Err(approval::queue_or_refuse(ctx, verified, origin.clone(), refusal).await)
        }
        Err(refusal) => Err(decisions::log_refusal(ctx, verified, origin.clone(), refusal).await),
    }
}

/// Logs the policy decision, unless that is deferred to the final write. Then reserves budget on every matching limit.
async fn reserve_limits<A: Operation>(
    request: &Request,
    permit: Permit<A>,
    log: LogPermit,
) -> Result<(ClearedPermit<A>, Option<UnloggedPermit>), Refusal> {
    let Request { ctx, verified, origin } = request;
    let work = permit.work();
    let summary = permit.summary(&ctx.bundle());
    let involves_peers = !work.charges().is_empty() || !permit.approvals().is_empty();
    if involves_peers {
        ctx.check_not_follower()?;
    }

    let is_deferred = match log {
        LogPermit::First => false,
        LogPermit::WithOutcome => work.charges().is_empty(),
        LogPermit::WithResult => !involves_peers,
    };
    if is_deferred {
        let unlogged_permit = UnloggedPermit { rule: permit.rule().into(), summary };
        return Ok((permit.start_uncharged()?, Some(unlogged_permit)));
    }

    let decided = Decided { ctx, verified, origin, work, summary: &summary };
    let clearance = home::certify(&decided, permit.operation().home_facts()).await?;
    Ok((permit.start(clearance)?, None))
}

/// Takes part in a request that another node leads, for an action that limits do not count: logs this node's own
/// decision, and the approvals that it rests on.
///
/// # Errors
/// A [`Refusal`].
pub async fn join<W: Work>(
    feature: &Arc<W::Context>,
    request: &Request,
    admit: impl FnOnce(&W::Context, VerifiedIntent, Option<&[u8]>) -> Admitted<W>,
) -> Result<ClearedPermit<W::Operation>, Refusal> {
    let Request { ctx, verified, origin } = request;
    let (permit, _) = request.or_log(admit(feature, verified.clone(), None)).await?;
    Decided { ctx, verified, origin, work: permit.work(), summary: &permit.summary(&ctx.bundle()) }
        .log_permit()
        .await?;
    approval::store_approvals(ctx, verified, permit.approvals()).await?;
    permit.start_uncharged()
}
