//! The simulator's side of `tally_signer::host`: a node's clock, memory and journal.

mod lead;

use crate::drive::{InboxHandle, check_id, write_ban};
use crate::journal::RequestKey;
use crate::tasks::SimHost;
use rand::rngs::StdRng;
use rand::{Rng, RngExt as _, SeedableRng as _};
use std::rc::Rc;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::KeyRecord;
use tally_domain::reservation::BucketLedger;
use tally_domain::{BucketId, Charge, Digest, Intent, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_mpc::KeyShare;
use tally_policy::Bundle;
use tally_ports::store::{AttemptRow, BanRow, Write, WriteBatch};
use tally_signer::admit::{Permit, SignRequest, VerifiedIntent};
use tally_signer::boot::BootIdentity;
use tally_signer::checks;
use tally_signer::freeze::Freezes;
use tally_signer::host::{Host, KeyWithState, SessionKey};
use tally_signer::presign::Pool;
use tally_signer::reservations::FreeBudget;
use tally_signer::reservations::buckets::LimitBuckets;
use tally_signer::reservations::holds::Holds;
use tally_signer::session::{Failure, Members};
use tally_signer::veto::while_bundle_active;

fn request_key_of(intent: &Intent) -> RequestKey {
    (intent.tenant.clone(), intent.request_id)
}

impl Host for SimHost {
    type Guard = Rc<()>;
    type Inbox = InboxHandle;

    fn boot(&self) -> &Arc<BootIdentity> {
        &self.boot
    }

    fn now(&self) -> UnixMillis {
        self.with(|cluster, at| cluster.clock(at))
    }

    fn rng(&self) -> impl Rng {
        self.with(|cluster, _| StdRng::from_rng(&mut cluster.rng))
    }

    /// Always succeeds. A call whose deadline expires is dropped instead
    /// ([`Faults::deadline`](crate::Faults::deadline)).
    fn check_deadline(&self) -> Result<(), Refusal> {
        Ok(())
    }

    fn bundle(&self) -> Arc<Bundle> {
        self.with(|cluster, at| cluster.bundle_at(at))
    }

    fn freezes(&self) -> Arc<Freezes> {
        self.with(|cluster, at| Arc::new(cluster.journal(at).freezes().clone()))
    }

    fn key(&self, name: &KeyName) -> Option<KeyWithState> {
        self.with(|cluster, at| cluster.live(at).key(name)).map(|held| (held.record, held.state))
    }

    async fn share(&self, record: &KeyRecord) -> Result<Arc<KeyShare>, Refusal> {
        Ok(self.with(|cluster, at| cluster.live(at).key(&record.name)?.share).ok_or(Reason::NoShare)?)
    }

    fn pool(&self) -> Arc<Pool> {
        self.with(|cluster, at| cluster.live(at).pool.clone())
    }

    async fn compute<T>(&self, work: impl FnOnce() -> T) -> Result<T, Refusal> {
        if self.with(|cluster, _| cluster.rng.random_bool(cluster.faults.slow_write)) {
            self.sleep().await;
        }
        Ok(work())
    }

    fn note_failure(&self, failure: &Failure) {
        self.with(|cluster, at| {
            cluster.live(at).bans.extend(failure.ban().map(|ban| (ban.key, ban.peer)));
            cluster.history.record_failure(at, &"direct", failure);
        });
    }

    fn retry_ban_write(&self, ban: BanRow) {
        write_ban(self, ban, None);
    }

    fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.with(|cluster, at| cluster.enforces_ban(at, key, peer))
    }

    fn is_fenced(&self, peer: &NodeName) -> bool {
        self.with(|cluster, at| cluster.has_fenced(at, peer))
    }

    fn charges(&self, _: &Bundle, subject: &SignRequest) -> Result<Vec<Charge>, Refusal> {
        self.with(|cluster, _| cluster.world.charges(subject))
    }

    fn buckets(&self) -> &impl LimitBuckets {
        self
    }

    fn holds(&self) -> Arc<Holds> {
        self.with(
            |cluster, at| if cluster.checks_reservations(at) { cluster.live(at).holds.clone() } else { Arc::default() },
        )
    }

    fn try_lock(&self, intent: &Intent) -> Option<Rc<()>> {
        self.with(|cluster, at| cluster.live(at).try_lock(request_key_of(intent)))
    }

    fn open_inbox(&self, session: SessionKey, members: &Members) -> Result<InboxHandle, Refusal> {
        self.with(|cluster, at| cluster.open_inbox(at, session, members))
    }

    /// Unlike a real node, a simulated one does not count leftover pending-check markers as interruptions when it
    /// starts. Simulated crashes are so frequent that peers would soon be blocked (see [`tally_signer::checks`]).
    fn check_not_blocked(&self, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal> {
        let times = self.with(|cluster, at| cluster.journal(at).interruptions(&record.name, peer));
        checks::check_interruptions(times, &record.name, self.name(), peer)
    }

    fn mark_check_pending(&self, inbox: &mut InboxHandle, _: &KeyRecord, _: &[NodeName]) -> Result<Digest, Refusal> {
        Ok(check_id(inbox.session))
    }

    fn stored_result(&self, verified: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal> {
        self.with(|cluster, at| cluster.completed(at, verified))
    }

    fn attempts(&self, intent: &Intent) -> Result<Vec<AttemptRow>, Refusal> {
        Ok(self.with(|cluster, at| cluster.read_attempts(at, &request_key_of(intent))))
    }

    fn inherited(&self, intent: &Intent) -> Result<Option<InheritedRequest>, Refusal> {
        Ok(self.with(|cluster, at| cluster.journal(at).inherited(&request_key_of(intent)).cloned()))
    }

    /// The simulation's clients cancel nothing.
    fn check_not_cancelled(&self, _: &Intent) -> Result<(), Refusal> {
        Ok(())
    }

    async fn commit(&self, batch: WriteBatch) -> Result<(), Refusal> {
        self.write(|cluster, at| cluster.commit(at, batch)).await
    }

    fn permit_batch(&self, permit: &Permit, origin: &Origin, extra_writes: Vec<Write>) -> WriteBatch {
        let verified = permit.subject().verified();
        let mut batch = self.with(|cluster, at| cluster.decision_batch(at, verified, origin, Ok(permit.rule())));
        batch.writes.extend(extra_writes);
        while_bundle_active(batch, verified.bundle())
    }

    async fn commit_permit(&self, permit: &Permit, origin: &Origin, batch: WriteBatch) -> Result<(), Refusal> {
        self.write(|cluster, at| cluster.commit_decision(at, permit.subject().verified(), origin, batch)).await
    }

    async fn log_refusal(&self, verified: &VerifiedIntent, origin: &Origin, refusal: Refusal) -> Refusal {
        self.write(|cluster, at| cluster.log_refusal(at, verified, origin, &refusal)).await.err().unwrap_or(refusal)
    }

    async fn store_approvals(&self, permit: &Permit) -> Result<(), Refusal> {
        self.write(|cluster, at| cluster.store_approvals(at, permit.subject().verified(), permit.approvals())).await
    }
}

impl LimitBuckets for SimHost {
    fn with_ledger<T>(&self, bucket: BucketId, read: impl FnOnce(&BucketLedger) -> T) -> Result<T, Refusal> {
        let ledger =
            self.with(|cluster, at| cluster.checks_reservations(at).then(|| cluster.journal(at).bucket(&bucket)));
        Ok(read(&ledger.unwrap_or_default()))
    }

    fn with_budget<T>(
        &self,
        charge: &Charge,
        now: UnixMillis,
        read: impl FnOnce(&BucketLedger, &mut FreeBudget) -> T,
    ) -> Result<T, Refusal> {
        let ledger = self.with(|cluster, at| cluster.journal(at).bucket(&charge.bucket));
        Ok(read(&ledger, &mut FreeBudget::from_ledger(&ledger, charge, now)))
    }
}
