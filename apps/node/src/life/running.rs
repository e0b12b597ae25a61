//! Records the outcome of a request's work.

use super::Request;
use crate::approval;
use crate::disk::commit;
use crate::node::inflight::Guard;
use crate::node::now;
use crate::request::decisions;
use std::sync::Arc;
use tally_domain::ports::store::Step;
use tally_domain::{Reason, Refusal};
use tally_signer::lead::Audience;
use tally_signer::request::complete;

/// A request while its work runs.
pub struct Running {
    pub(super) request: Request,
    pub(super) unlogged: Option<UnloggedPermit>,
    pub(super) was_approved: bool,
    /// The stored result, if the same intent was completed before.
    pub before: Option<Vec<u8>>,
    /// The request's in-flight lock. A streaming call holds it beyond the first response.
    pub guard: Arc<Guard>,
}

/// A permit that goes into the log with the outcome.
pub(super) struct UnloggedPermit {
    pub rule: String,
    pub summary: String,
}

impl Running {
    /// Commits a write batch of the work durably.
    ///
    /// # Errors
    /// As [`commit`].
    pub async fn record(&self, step: Step) -> Result<(), Refusal> {
        commit(&self.request.node, self.with_permit(step)).await
    }

    /// As [`Self::record`], and completes the request with `result` in the same write batch.
    ///
    /// # Errors
    /// As [`commit`].
    pub async fn complete(&self, mut step: Step, result: Vec<u8>) -> Result<(), Refusal> {
        step.writes.push(complete(self.request.opened.intent(), result, now()));
        self.record(step).await
    }

    /// Prepends the request and its permit to a write batch, unless they are already logged.
    pub fn with_permit(&self, mut step: Step) -> Step {
        let Request { node, opened, origin } = &self.request;
        if let Some(UnloggedPermit { rule, summary }) = &self.unlogged {
            step.writes.insert(0, decisions::reserve_id(opened));
            step.leaves.splice(0..0, decisions::permit_leaves(node, opened, origin.clone(), rule, summary));
        }
        step
    }

    /// Announces a durable result if the request needed approvals, because the other nodes still list it as pending.
    pub fn end_wait(&self, result: &[u8]) {
        if self.was_approved {
            approval::tell_result(&self.request.node, Audience::All, &self.request.opened, result);
        }
    }

    pub(super) async fn log_refusal(&self, refusal: Refusal) -> Refusal {
        let Request { node, opened, origin } = &self.request;
        match refusal.reason {
            Reason::RequestIdConflict => decisions::log_conflict(node, opened, origin.clone(), refusal).await,
            _ => decisions::log_refusal(node, opened, origin.clone(), refusal).await,
        }
    }
}
