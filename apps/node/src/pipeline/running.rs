//! Records the outcome of a request's work.

use super::Request;
use crate::clock::now;
use crate::pipeline::approval;
use crate::pipeline::request::decisions;
use crate::pipeline::state::inflight::InflightGuard;
use crate::state::disk::commit;
use crate::timings::timings;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::{Reason, Refusal};
use tally_ports::store::WriteBatch;
use tally_signer::lead::Audience;
use tally_signer::request::complete;

/// A permit's log entries get a new time stamp if the work has taken longer than this. The audit warns of a clock error
/// when an entry is a second older than the one before it.
const PERMIT_AGE_MAX: Duration = Duration::from_millis(50);

/// A request while its work runs.
pub struct RunningRequest {
    pub(super) request: Request,
    pub(super) unlogged_permit: Option<UnloggedPermit>,
    pub(super) was_approved: bool,
    /// The stored result, if the same intent was completed before.
    pub previous_result: Option<Vec<u8>>,
    /// The request's in-flight lock. A streaming call holds it beyond the first response.
    pub guard: Arc<InflightGuard>,
}

/// The policy's decision to allow the request, when it is logged together with the outcome instead of before the work.
pub(super) struct UnloggedPermit {
    pub rule: String,
    pub summary: String,
}

impl RunningRequest {
    /// Commits a write batch of the work durably.
    ///
    /// # Errors
    /// As [`commit`].
    pub async fn record(&self, batch: WriteBatch) -> Result<(), Refusal> {
        commit(&self.request.ctx, self.with_permit(batch)).await
    }

    /// As [`Self::record`], and completes the request with `result` in the same write batch.
    ///
    /// # Errors
    /// As [`commit`].
    pub async fn complete(&self, mut batch: WriteBatch, result: Vec<u8>) -> Result<(), Refusal> {
        batch.writes.push(complete(self.request.verified.intent(), result, now()));
        self.record(batch).await
    }

    /// Runs `work`, commits the write batch that it returns, and then returns its value. An unlogged permit shares that
    /// commit. If the work fails or is slow, or the store refuses its result, the permit gets a commit of its own.
    /// The audit log therefore has the same entries as if the permit had been logged first.
    ///
    /// # Errors
    /// The error of `work`; as [`commit`] and [`decisions::commit_permit`].
    pub async fn record_result<T>(
        &self,
        work: impl Future<Output = Result<(WriteBatch, T), Refusal>>,
    ) -> Result<T, Refusal> {
        let Request { ctx, verified, origin } = &self.request;
        let mut work = std::pin::pin!(work);
        if let Some(UnloggedPermit { rule, summary }) = &self.unlogged_permit {
            let permit = || decisions::permit_batch(ctx, verified, origin.clone(), rule, summary, Vec::new(), Vec::new);
            // Built before the work, so that its entries have the time of the decision.
            let mut batch = permit();
            let built_at = Instant::now();
            let outcome = tokio::time::timeout(timings().unlogged_permit, &mut work).await;
            if built_at.elapsed() > PERMIT_AGE_MAX {
                batch = permit();
            }
            let (permit_alone, failure) = match outcome {
                Ok(Ok((result, value))) => {
                    batch.writes.extend(result.writes);
                    batch.log_entries.extend(result.log_entries);
                    match commit(ctx, batch).await {
                        Ok(()) => return Ok(value),
                        // The follower forwards the request to the owner replica, which logs its own decision.
                        Err(refusal) if ctx.replication.is_follower() => return Err(refusal),
                        Err(refusal) => (permit(), Some(refusal)),
                    }
                }
                Ok(Err(refusal)) => (batch, Some(refusal)),
                Err(_still_running) => (batch, None),
            };
            decisions::commit_permit(ctx, verified, origin.clone(), rule, permit_alone).await?;
            failure.map_or(Ok(()), Err)?;
        }
        let (batch, value) = work.await?;
        commit(ctx, batch).await.map(|()| value)
    }

    /// Prepends the request and its permit to a write batch, unless they are already logged.
    pub fn with_permit(&self, mut batch: WriteBatch) -> WriteBatch {
        let Request { ctx, verified, origin } = &self.request;
        if let Some(UnloggedPermit { rule, summary }) = &self.unlogged_permit {
            batch.writes.insert(0, decisions::reserve_id(verified));
            batch.log_entries.splice(0..0, decisions::permit_entries(ctx, verified, origin.clone(), rule, summary));
        }
        batch
    }

    /// Whether another call with the same request ID is waiting for this one to end.
    pub fn has_waiting_duplicate(&self) -> bool {
        let intent = self.request.verified.intent();
        self.request.ctx.inflight.has_waiter(&intent.tenant, intent.request_id)
    }

    /// Announces a durable result if the request needed approvals, because the other nodes still list it as pending.
    pub fn announce_if_approved(&self, result: &[u8]) {
        if self.was_approved {
            approval::broadcast_result(&self.request.ctx, Audience::All, &self.request.verified, result);
        }
    }

    pub(super) async fn log_refusal(&self, refusal: Refusal) -> Refusal {
        let Request { ctx, verified, origin } = &self.request;
        match refusal.reason {
            Reason::RequestIdConflict => decisions::log_conflict(ctx, verified, origin.clone(), refusal).await,
            _ => decisions::log_refusal(ctx, verified, origin.clone(), refusal).await,
        }
    }
}
