//! The node's side of `tally_signer::host`: its clock, memory, disk and log. It carries out effects and makes no
//! decisions.

mod lead;

use super::drive::{Machine as _, report};
use super::pending_checks::{Mark, Marked};
use crate::approval::{self, cancel};
use crate::disk::commit;
use crate::limits;
use crate::net::deadline;
use crate::net::turn::Turn;
use crate::node::inflight::Guard;
use crate::node::{Node, fresh_rng, now};
use crate::peers::bans;
use crate::request::{self, decisions};
use rand::Rng;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::bound::BoundRequest;
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::{AttemptRow, BanRow, Step, Write};
use tally_domain::{Charge, Digest, Intent, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_mpc::KeyShare;
use tally_policy::Bundle;
use tally_signer::admit::{Opened, Permit, Subject};
use tally_signer::boot::BootIdentity;
use tally_signer::claims::holds::Holds;
use tally_signer::claims::lines::Lines;
use tally_signer::freeze::Freezes;
use tally_signer::host::{Host, KnownKey, SessionKey};
use tally_signer::presign::Pool;
use tally_signer::session::{Failure, Members};
use tally_signer::sign_session::SignSession;

/// The node, as leader and member see it.
pub(super) struct NodeHost {
    node: Arc<Node>,
}

impl NodeHost {
    pub(super) fn new(node: &Arc<Node>) -> Self {
        Self { node: node.clone() }
    }

    fn summary(&self, permit: &Permit) -> String {
        tally_policy::summary(&self.node.bundle(), permit.subject().facts())
    }
}

impl Host for NodeHost {
    type Guard = Guard;
    type Seat = Marked;

    fn boot(&self) -> &Arc<BootIdentity> {
        &self.node.boot
    }

    fn now(&self) -> UnixMillis {
        now()
    }

    fn rng(&self) -> impl Rng {
        fresh_rng()
    }

    fn check_deadline(&self) -> Result<(), Refusal> {
        deadline::check()
    }

    fn bundle(&self) -> Arc<Bundle> {
        self.node.bundle()
    }

    fn freezes(&self) -> Arc<Freezes> {
        self.node.freezes.known()
    }

    fn key(&self, name: &KeyName) -> Option<KnownKey> {
        self.node.keys.get(name).map(|held| (held.record, held.state))
    }

    async fn share(&self, record: &KeyRecord) -> Result<Arc<KeyShare>, Refusal> {
        self.node.keys.share(record, self.name(), &*self.node.store, &*self.node.hsm).await
    }

    fn pool(&self) -> Arc<Pool> {
        self.node.pool.clone()
    }

    async fn compute<T>(&self, work: impl FnOnce() -> T) -> Result<T, Refusal> {
        // Run inline, because this costs less than admission or a hand-off to another thread. Yield first, so that the
        // turn's wait time still measures the node's load.
        let turn = Turn::begin();
        tokio::task::yield_now().await;
        let (turn, done) = (turn.runs(), catch_unwind(AssertUnwindSafe(work)));
        self.node.load.turn_took(turn.ends());
        done.map_err(|_| Reason::Bug.into())
    }

    fn note_failure(&self, failure: &Failure) {
        failure.ban().into_iter().for_each(|ban| self.node.bans.put(ban));
        report(&self.node, SignSession::NAME, failure);
    }

    fn keep_writing(&self, ban: BanRow) {
        tokio::spawn(bans::write(self.node.clone(), ban, None));
    }

    fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.node.bans.has(key, peer)
    }

    fn is_fenced(&self, peer: &NodeName) -> bool {
        self.node.peers.status(peer).fenced
    }

    fn charges(&self, bundle: &Bundle, subject: &Subject) -> Result<Vec<Charge>, Refusal> {
        limits::charges(bundle, subject)
    }

    fn lines(&self) -> &impl Lines {
        &*self.node
    }

    fn holds(&self) -> Arc<Holds> {
        self.node.holds.clone()
    }

    fn try_take(&self, intent: &Intent) -> Option<Guard> {
        self.node.inflight.try_take(&intent.tenant, intent.request_id)
    }

    fn open_seat(&self, session: SessionKey, members: &Members) -> Result<Marked, Refusal> {
        self.node.sessions.open(session, members).map(Marked::from)
    }

    fn may_check(&self, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal> {
        self.node.checks.allow(&record.name, record.epoch, self.name(), peer)
    }

    fn mark(&self, marked: &mut Marked, record: &KeyRecord, peers: &[NodeName]) -> Result<Digest, Refusal> {
        Ok(marked.mark.insert(Mark::new(&self.node, record, peers)?).id())
    }

    fn stored_result(&self, opened: &Opened) -> Result<Option<Vec<u8>>, Refusal> {
        request::stored_result(&self.node, opened)
    }

    fn attempts(&self, intent: &Intent) -> Result<Vec<AttemptRow>, Refusal> {
        Ok(self.node.store.attempts(&intent.tenant, &intent.request_id)?)
    }

    fn bound(&self, intent: &Intent) -> Result<Option<BoundRequest>, Refusal> {
        Ok(self.node.store.bound_request((&intent.tenant, &intent.request_id))?)
    }

    fn check_not_cancelled(&self, intent: &Intent) -> Result<(), Refusal> {
        cancel::check_not_cancelled(&self.node, &intent.tenant, intent.request_id)
    }

    async fn commit(&self, step: Step) -> Result<(), Refusal> {
        commit(&self.node, step).await
    }

    fn permit_step(&self, permit: &Permit, origin: &Origin, mut also: Vec<Write>) -> Step {
        let (node, opened) = (&self.node, permit.subject().opened());
        also.extend(limits::names(node, permit));
        let usage = || limits::usage::taken(node, &permit.claimant(), permit.charges());
        decisions::permit_step(node, opened, origin.clone(), permit.rule(), &self.summary(permit), also, usage)
    }

    async fn commit_permit(&self, permit: &Permit, origin: &Origin, step: Step) -> Result<(), Refusal> {
        decisions::commit_permit(&self.node, permit.subject().opened(), origin.clone(), permit.rule(), step).await
    }

    async fn log_refusal(&self, opened: &Opened, origin: &Origin, refusal: Refusal) -> Refusal {
        decisions::log_refusal(&self.node, opened, origin.clone(), refusal).await
    }

    async fn store_approvals(&self, permit: &Permit) -> Result<(), Refusal> {
        approval::store_approvals(&self.node, permit.subject().opened(), permit.approvals()).await
    }
}
