//! The node's side of `tally_signer::host`: its clock, memory, disk and log. It carries out effects and makes no
//! decisions.

mod lead;

use super::drive::{SessionMachine as _, report_failure};
use super::pending_checks::{CheckMarker, SessionWithMarker};
use super::time_limit::TimeLimit;
use crate::clock::now;
use crate::features::bans;
use crate::features::sign::SignContext;
use crate::net::cpu_burst::QueuedBurst;
use crate::net::deadline;
use crate::pipeline::approval::{self, cancel};
use crate::pipeline::limits;
use crate::pipeline::request::{self, decisions};
use crate::pipeline::state::inflight::InflightGuard;
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use rand::Rng;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::KeyRecord;
use tally_domain::{Charge, Digest, Intent, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_mpc::{KeyShare, Pairings};
use tally_policy::Bundle;
use tally_ports::store::{AttemptRow, BanRow, Write, WriteBatch};
use tally_signer::admit::{Permit, SignRequest, VerifiedIntent};
use tally_signer::boot::BootIdentity;
use tally_signer::freeze::Freezes;
use tally_signer::host::{Host, KeyWithState, SessionKey};
use tally_signer::presign::Pool;
use tally_signer::reservations::buckets::LimitBuckets;
use tally_signer::reservations::holds::Holds;
use tally_signer::session::{Failure, Members};
use tally_signer::sign_session::SignSession;

/// Implements the I/O interface that the leader and member logic of `tally-signer` call.
pub(super) struct NodeHost {
    ctx: Arc<SignContext>,
    pub(super) skipped: Arc<super::stalls::SkippedPeer>,
    pub(super) time_limit: TimeLimit,
    created_at: UnixMillis,
}

impl NodeHost {
    /// Create the host for a peer's call when the call arrives.
    pub(super) fn new(ctx: &Arc<SignContext>) -> Self {
        Self { ctx: ctx.clone(), skipped: Arc::default(), time_limit: TimeLimit::default(), created_at: now() }
    }

    fn summary(&self, permit: &Permit) -> String {
        tally_policy::summary(&self.ctx.bundle(), permit.subject().intent(), permit.subject().facts())
    }
}

impl Host for NodeHost {
    type Guard = InflightGuard;
    type Inbox = SessionWithMarker;

    fn boot(&self) -> &Arc<BootIdentity> {
        &self.ctx.boot
    }

    fn now(&self) -> UnixMillis {
        now()
    }

    fn received_at(&self) -> UnixMillis {
        self.created_at
    }

    fn rng(&self) -> impl Rng {
        fresh_rng()
    }

    fn check_deadline(&self) -> Result<(), Refusal> {
        deadline::check()
    }

    fn bundle(&self) -> Arc<Bundle> {
        self.ctx.bundle()
    }

    fn freezes(&self) -> Arc<Freezes> {
        self.ctx.freezes.ledger()
    }

    fn key(&self, name: &KeyName) -> Option<KeyWithState> {
        self.ctx.keys.get(name).map(|entry| (entry.record, entry.state))
    }

    async fn share(&self, record: &KeyRecord) -> Result<Arc<KeyShare>, Refusal> {
        self.ctx.keys.share(record, self.name(), &*self.ctx.store, &*self.ctx.hsm).await
    }

    fn pool(&self) -> Arc<Pool> {
        self.ctx.presignatures.clone()
    }

    fn pairings(&self) -> Arc<Pairings> {
        self.ctx.keys.pairings()
    }

    async fn compute<T>(&self, work: impl FnOnce() -> T) -> Result<T, Refusal> {
        // Run inline, because this costs less than admission or a hand-off to another thread. Yield first, so that this
        // computation's wait time still measures the node's load.
        let burst = QueuedBurst::new();
        tokio::task::yield_now().await;
        let burst = burst.start();
        let done = catch_unwind(AssertUnwindSafe(work));
        self.ctx.load.record_cpu_burst(burst.finish());
        done.map_err(|_| Reason::Bug.into())
    }

    fn note_failure(&self, failure: &Failure) {
        failure.ban().into_iter().for_each(|ban| self.ctx.bans.put(ban));
        report_failure(&self.ctx, SignSession::NAME, failure);
    }

    fn retry_ban_write(&self, ban: BanRow) {
        crate::lifecycle::spawn("ban write", bans::write_until_stored(Arc::clone(&self.ctx), ban, None));
    }

    fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.ctx.bans.is_banned(key, peer)
    }

    fn is_fenced(&self, peer: &NodeName) -> bool {
        self.ctx.peers.status(peer).fenced
    }

    fn charges(&self, bundle: &Bundle, sign_request: &SignRequest) -> Result<Vec<Charge>, Refusal> {
        limits::charges(bundle, sign_request)
    }

    fn buckets(&self) -> &impl LimitBuckets {
        &*self.ctx.pipeline
    }

    fn holds(&self) -> Arc<Holds> {
        self.ctx.budget_holds().clone()
    }

    fn try_lock(&self, intent: &Intent) -> Option<InflightGuard> {
        self.ctx.inflight().try_take(&intent.tenant, intent.request_id)
    }

    fn open_inbox(&self, session: SessionKey, members: &Members) -> Result<SessionWithMarker, Refusal> {
        self.ctx.sessions.open(session, members).map(SessionWithMarker::from)
    }

    fn check_not_blocked(&self, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal> {
        self.ctx.checks.check_allowed(&record.name, record.epoch, self.name(), peer)
    }

    fn mark_check_pending(
        &self,
        session: &mut SessionWithMarker,
        record: &KeyRecord,
        peers: &[NodeName],
    ) -> Result<Digest, Refusal> {
        Ok(session.check_marker.insert(CheckMarker::new(&self.ctx, record, peers)?).id())
    }

    fn stored_result(&self, verified: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal> {
        request::stored_result(&self.ctx, verified)
    }

    fn attempts(&self, intent: &Intent) -> Result<Vec<AttemptRow>, Refusal> {
        Ok(self.ctx.store.attempts(&intent.tenant, &intent.request_id)?)
    }

    fn inherited_request(&self, intent: &Intent) -> Result<Option<InheritedRequest>, Refusal> {
        Ok(self.ctx.store.inherited_request((&intent.tenant, &intent.request_id))?)
    }

    fn depends_on_former_holders(&self, intent: &Intent) -> Result<bool, Refusal> {
        let store = &*self.ctx.store;
        // This node may itself be a former holder by now.
        if self.ctx.keys.may_be_reshared(&intent.key, store)? {
            return Ok(true);
        }
        if !self.ctx.past_epochs.not_copied(&intent.key, store)?.is_empty() {
            return Ok(true);
        }
        let is_known = store.request(&intent.tenant, &intent.request_id)?.is_some();
        Ok(is_known && !self.ctx.past_epochs.former_holders(&intent.key, intent.request_id, store)?.is_empty())
    }

    fn check_not_cancelled(&self, intent: &Intent) -> Result<(), Refusal> {
        cancel::check_not_cancelled(&self.ctx, &intent.tenant, intent.request_id)
    }

    async fn commit(&self, batch: WriteBatch) -> Result<(), Refusal> {
        commit(&self.ctx, batch).await
    }

    fn permit_batch(&self, permit: &Permit, origin: &IntentSender, mut extra_writes: Vec<Write>) -> WriteBatch {
        let ctx = &self.ctx;
        let verified = permit.subject().verified();
        extra_writes.extend(limits::bucket_name_writes(ctx, permit));
        let usage = || limits::usage::current(ctx, &permit.claimant(), permit.charges());
        decisions::permit_batch(
            ctx,
            verified,
            origin.clone(),
            permit.rule(),
            &self.summary(permit),
            extra_writes,
            usage,
        )
    }

    async fn commit_permit(&self, permit: &Permit, origin: &IntentSender, batch: WriteBatch) -> Result<(), Refusal> {
        decisions::commit_permit(&self.ctx, permit.subject().verified(), origin.clone(), permit.rule(), batch).await
    }

    async fn log_refusal(&self, verified: &VerifiedIntent, origin: &IntentSender, refusal: Refusal) -> Refusal {
        decisions::log_refusal(&self.ctx, verified, origin.clone(), refusal).await
    }

    fn restored_at(&self) -> Option<UnixMillis> {
        self.ctx.fences.restored_at()
    }

    async fn store_approvals(&self, permit: &Permit) -> Result<(), Refusal> {
        approval::store_approvals(&self.ctx, permit.subject().verified(), permit.approvals()).await
    }
}
