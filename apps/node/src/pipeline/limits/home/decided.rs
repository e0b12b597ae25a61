//! Writes this node's permit for a home node's work, alone or together with its vote.

use crate::clock::now;
use crate::pipeline::limits::{self, usage};
use crate::pipeline::request::decisions;
use crate::pipeline::state::Pipeline;
use crate::state::disk::commit;
use std::sync::Arc;
use tally_audit::event::{BucketSnapshot, IntentSender};
use tally_domain::boot::SignedMessage;
use tally_domain::{Reason, Refusal};
use tally_ports::store::WriteBatch;
use tally_signer::admit::VerifiedIntent;
use tally_signer::approval::unless_rejected;
use tally_signer::freeze::unless_frozen;
use tally_signer::reservations::{HomeReservation, HomeWork};
use tally_signer::veto::while_bundle_active;

/// A request that this node's policy has permitted. The permit may not be in the audit log yet.
pub struct Decided<'a> {
    pub ctx: &'a Arc<Pipeline>,
    pub verified: &'a VerifiedIntent,
    pub origin: &'a IntentSender,
    pub work: &'a HomeWork,
    /// The request's description in the audit log.
    pub summary: &'a str,
}

impl Decided<'_> {
    /// Reserves the request ID and logs the permit, unless it is in the log already.
    ///
    /// # Errors
    /// As [`decisions::commit_permit`].
    pub async fn log_permit(&self) -> Result<(), Refusal> {
        decisions::commit_permit(self.ctx, self.verified, self.origin.clone(), self.rule(), self.permit_batch()).await
    }

    /// Votes for a reservation, and returns the vote once it is on disk (invariant 5). The permit shares the vote's
    /// write batch, so the node waits for the disk only once. If this fails, neither is written.
    pub(super) async fn vote(&self, reservation: &HomeReservation) -> Result<SignedMessage, Refusal> {
        let Self { ctx, verified, work, .. } = *self;
        let intent = verified.intent();
        let (vote, vote_batch) = reservation.vote(&ctx.boot, now());

        let mut batch = self.permit_batch();
        batch.writes.extend(vote_batch.writes);
        batch.writes.extend(limits::home_bucket_name_writes(ctx, work));
        batch.log_entries.extend(vote_batch.log_entries);
        let batch = while_bundle_active(batch, reservation.body().bundle);

        commit(ctx, unless_rejected(unless_frozen(batch, &intent.key), intent)).await?;
        decisions::note_permit(ctx, verified, self.rule());
        Ok(vote)
    }

    /// Logs the permit of a request that got no clearance, and returns the error for the client. An exhausted limit, a
    /// freeze and a retirement are logged as denials too. Other reasons are transient and do not count as decisions.
    pub(super) async fn log_failure(&self, refusal: Refusal) -> Refusal {
        let Self { ctx, verified, origin, work, .. } = *self;
        if let Err(not_logged) = self.log_permit().await {
            return not_logged;
        }

        match refusal.reason {
            Reason::VelocityLimit => {
                let buckets = usage::after_own_refusal(ctx, &work.claimant(), work.charges(), &refusal);
                decisions::log_refusal_with_usage(ctx, verified, origin.clone(), refusal, buckets).await
            }
            Reason::Frozen | Reason::KeyRetired => decisions::log_refusal(ctx, verified, origin.clone(), refusal).await,
            _ => refusal,
        }
    }

    /// Logs that the limits have budget again, if the request's last audit log entry says that they had none.
    pub(super) async fn log_budget_available(&self) -> Result<(), Refusal> {
        let summary = || self.summary.to_owned();
        decisions::log_budget_available(self.ctx, self.verified, self.origin, self.rule(), summary, || self.usage())
            .await
    }

    fn permit_batch(&self) -> WriteBatch {
        let Self { ctx, verified, origin, summary, .. } = *self;
        decisions::permit_batch(ctx, verified, origin.clone(), self.rule(), summary, Vec::new(), || self.usage())
    }

    fn rule(&self) -> &str {
        &self.work.task().rule
    }

    fn usage(&self) -> Vec<BucketSnapshot> {
        usage::current(self.ctx, &self.work.claimant(), self.work.charges())
    }
}
