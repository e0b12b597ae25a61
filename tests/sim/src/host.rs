//! The simulator's side of `tally_signer::host`: a node's clock, memory and journal.

mod lead;

use crate::drive::{Seat, check_id, write_ban};
use crate::journal::RequestKey;
use crate::tasks::SimHost;
use rand::rngs::StdRng;
use rand::{Rng, RngExt as _, SeedableRng as _};
use std::rc::Rc;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::bound::BoundRequest;
use tally_domain::claim::LineMemory;
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::{AttemptRow, BanRow, Step, Write};
use tally_domain::{Charge, Digest, Intent, KeyName, LineId, NodeName, Reason, Refusal, UnixMillis};
use tally_mpc::KeyShare;
use tally_policy::Bundle;
use tally_signer::admit::{Opened, Permit, Subject};
use tally_signer::boot::BootIdentity;
use tally_signer::checks;
use tally_signer::claims::Room;
use tally_signer::claims::holds::Holds;
use tally_signer::claims::lines::Lines;
use tally_signer::freeze::Freezes;
use tally_signer::host::{Host, KnownKey, SessionKey};
use tally_signer::presign::Pool;
use tally_signer::session::{Failure, Members};
use tally_signer::veto::while_active;

fn name_of(intent: &Intent) -> RequestKey {
    (intent.tenant.clone(), intent.request_id)
}

impl Host for SimHost {
    type Guard = Rc<()>;
    type Seat = Seat;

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

    fn key(&self, name: &KeyName) -> Option<KnownKey> {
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
            cluster.history.failed(at, &"direct", failure);
        });
    }

    fn keep_writing(&self, ban: BanRow) {
        write_ban(self, ban, None);
    }

    fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.with(|cluster, at| cluster.heeds_ban(at, key, peer))
    }

    fn is_fenced(&self, peer: &NodeName) -> bool {
        self.with(|cluster, at| cluster.has_fenced(at, peer))
    }

    fn charges(&self, _: &Bundle, subject: &Subject) -> Result<Vec<Charge>, Refusal> {
        self.with(|cluster, _| cluster.world.charges(subject))
    }

    fn lines(&self) -> &impl Lines {
        self
    }

    fn holds(&self) -> Arc<Holds> {
        self.with(|cluster, at| if cluster.checks_claims(at) { cluster.live(at).holds.clone() } else { Arc::default() })
    }

    fn try_take(&self, intent: &Intent) -> Option<Rc<()>> {
        self.with(|cluster, at| cluster.live(at).try_take(name_of(intent)))
    }

    fn open_seat(&self, session: SessionKey, members: &Members) -> Result<Seat, Refusal> {
        self.with(|cluster, at| cluster.open_seat(at, session, members))
    }

    /// A simulated start does not count marks: a schedule crashes nodes far more often than the bound allows.
    fn may_check(&self, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal> {
        let times = self.with(|cluster, at| cluster.journal(at).interruptions(&record.name, peer));
        checks::below_bound(times, &record.name, self.name(), peer)
    }

    fn mark(&self, seat: &mut Seat, _: &KeyRecord, _: &[NodeName]) -> Result<Digest, Refusal> {
        Ok(check_id(seat.session))
    }

    fn stored_result(&self, opened: &Opened) -> Result<Option<Vec<u8>>, Refusal> {
        self.with(|cluster, at| cluster.completed(at, opened))
    }

    fn attempts(&self, intent: &Intent) -> Result<Vec<AttemptRow>, Refusal> {
        Ok(self.with(|cluster, at| cluster.read_attempts(at, &name_of(intent))))
    }

    fn bound(&self, intent: &Intent) -> Result<Option<BoundRequest>, Refusal> {
        Ok(self.with(|cluster, at| cluster.journal(at).bound(&name_of(intent)).cloned()))
    }

    /// The simulation's clients cancel nothing.
    fn check_not_cancelled(&self, _: &Intent) -> Result<(), Refusal> {
        Ok(())
    }

    async fn commit(&self, step: Step) -> Result<(), Refusal> {
        self.write(|cluster, at| cluster.commit(at, step)).await
    }

    fn permit_step(&self, permit: &Permit, origin: &Origin, also: Vec<Write>) -> Step {
        let opened = permit.subject().opened();
        let mut step = self.with(|cluster, at| cluster.decision_step(at, opened, origin, Ok(permit.rule())));
        step.writes.extend(also);
        while_active(step, opened.bundle())
    }

    async fn commit_permit(&self, permit: &Permit, origin: &Origin, step: Step) -> Result<(), Refusal> {
        self.write(|cluster, at| cluster.commit_decision(at, permit.subject().opened(), origin, step)).await
    }

    async fn log_refusal(&self, opened: &Opened, origin: &Origin, refusal: Refusal) -> Refusal {
        self.write(|cluster, at| cluster.log_refusal(at, opened, origin, &refusal)).await.err().unwrap_or(refusal)
    }

    async fn store_approvals(&self, permit: &Permit) -> Result<(), Refusal> {
        self.write(|cluster, at| cluster.store_statements(at, permit.subject().opened(), permit.approvals())).await
    }
}

impl Lines for SimHost {
    fn look<T>(&self, line: LineId, look: impl FnOnce(&LineMemory) -> T) -> Result<T, Refusal> {
        let memory = self.with(|cluster, at| cluster.checks_claims(at).then(|| cluster.journal(at).line(&line)));
        Ok(look(&memory.unwrap_or_default()))
    }

    fn room<T>(
        &self,
        charge: &Charge,
        now: UnixMillis,
        look: impl FnOnce(&LineMemory, &mut Room) -> T,
    ) -> Result<T, Refusal> {
        let memory = self.with(|cluster, at| cluster.journal(at).line(&charge.line));
        Ok(look(&memory, &mut Room::of(&memory, charge, now)))
    }
}
