//! Simulates freezes, as in `apps/node/src/freeze.rs` and `freeze/gossip.rs`. One node imposes a freeze and gossips it to
//! the others, in packets that may be lost. Lifting it takes a majority.

use crate::cluster::{Cluster, Stop};
use crate::decisions::request_key;
use crate::faults::Faults;
use crate::packet::Body;
use rand::RngExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::ports::store::Step;
use tally_domain::{Freeze, FreezeId, FreezeName, NodeName, Scope, Tenant};
use tally_signer::admit::{self, Opened};
use tally_signer::freeze::{Frozen, admit_freeze, admit_unfreeze, lift_step};

impl Cluster {
    /// A client will ask `at` for a freeze at some moment, once it is up.
    pub fn freeze(&mut self, at: &NodeName, envelope: &Envelope) {
        self.frosts.push((at.clone(), envelope.clone()));
    }

    /// Decides at random whether a freeze happens now.
    pub(crate) fn maybe_freeze(&mut self, calm: bool) -> bool {
        let soon = if calm { 0.3 } else { 0.05 };
        if self.frosts.is_empty() || !self.rng.random_bool(soon) {
            return false;
        }
        let which = self.rng.random_range(0..self.frosts.len());
        let (at, envelope) = self.frosts[which].clone();
        if self.is_up(&at) {
            self.frosts.swap_remove(which);
            self.freeze_now(&at, &envelope);
        }
        true
    }

    fn freeze_now(&mut self, at: &NodeName, envelope: &Envelope) {
        let opened = admit::open(&self.world.bundle, envelope.clone()).expect("clients are honest");
        let tenant = opened.intent().tenant.clone();
        let permit = admit_freeze(opened.clone(), Some(&tenant), at, &self.world.bundle, self.now);
        let permit = permit.expect("permitted").start_uncharged().expect("no limit");
        let rule = permit.rule().to_owned();
        let mut step = self.decided(at, &opened, &rule);
        let (id, now) = (FreezeId(self.rng.random()), self.now);
        let boot = self.live(at).boot.clone();
        let frozen = permit.freeze(id, &boot, now);
        let Step { writes, leaves } = frozen.step(&boot, now);
        step.writes.extend(writes);
        step.leaves.extend(leaves);
        if self.commit(at, step).is_ok() {
            self.history.froze();
            self.gossip(at, &Body::Freeze { statement: Arc::new(frozen.statement) });
        }
    }

    /// Returns the write batch that reserves a request's ID and logs its permit.
    fn decided(&mut self, at: &NodeName, opened: &Opened, rule: &str) -> Step {
        let origin = Origin::Client(opened.intent().client.clone());
        self.decision_step(at, opened, &origin, Ok(rule))
    }

    /// A node receives a freeze from any other node.
    pub(crate) fn hear_freeze(&mut self, at: &NodeName, statement: &Statement) {
        let Ok((by, freeze)) = Freeze::open(statement, self.world.bundle.roster()) else { return };
        let frozen = Frozen { by, freeze, statement: statement.clone() };
        if !self.nodes[at].journal.freezes().knows(&frozen.name()) {
            let (boot, now) = (self.live(at).boot.clone(), self.now);
            // If the write fails, the freeze is announced again.
            let _ = self.commit(at, frozen.step(&boot, now));
        }
    }

    /// A node receives an unfreeze certificate.
    pub(crate) fn hear_lift(&mut self, at: &NodeName, certificate: &UnfreezeCertificate) {
        let Ok(unfreeze) = certificate.open(self.world.bundle.roster()) else { return };
        let (boot, now) = (self.live(at).boot.clone(), self.now);
        let _ = self.commit(at, lift_step(&unfreeze, certificate, &boot, now));
    }

    /// Stops all faults and delivers every freeze to every node. Returns the freezes.
    pub fn spread_freezes(&mut self) -> Vec<(FreezeName, Scope)> {
        self.set_faults(Faults::NONE);
        self.mend(None);
        self.run();
        let mut known = BTreeSet::new();
        for name in self.world.names.clone() {
            let frozen: Vec<Frozen> = self.nodes[&name].journal.freezes().in_force().cloned().collect();
            for frozen in frozen {
                known.insert((frozen.name(), frozen.freeze.scope.clone()));
                self.gossip(&name, &Body::Freeze { statement: Arc::new(frozen.statement) });
            }
        }
        self.run();
        known.into_iter().collect()
    }

    /// Lifts the freezes of a scope with the votes of `by`. Returns the certificate, even if it has too few votes.
    pub fn lift(&mut self, by: &[NodeName], envelope: &Envelope) -> UnfreezeCertificate {
        let opened = admit::open(&self.world.bundle, envelope.clone()).expect("clients are honest");
        let tenant: Tenant = request_key(&opened).0;
        let mut statements = Vec::new();
        for at in by {
            let known = self.nodes[at].journal.freezes().clone();
            let permit = admit_unfreeze(opened.clone(), Some(&tenant), &known, at, &self.world.bundle, self.now);
            let permit = permit.expect("permitted, and known to all").start_uncharged().expect("no limit");
            let decided = self.decided(at, &opened, permit.rule());
            let (boot, now) = (self.live(at).boot.clone(), self.now);
            let (statement, word) = permit.sign_statement(&boot, now);
            for step in [decided, word] {
                assert!(!matches!(self.commit(at, step), Err(Stop::Crashed)), "no faults");
            }
            statements.push(statement);
        }
        let certificate = UnfreezeCertificate { statements };
        if let (Some(first), Ok(_)) = (by.first(), certificate.open(self.world.bundle.roster())) {
            self.hear_lift(first, &certificate);
            self.gossip(first, &Body::Lift { certificate: Arc::new(certificate.clone()) });
            self.run();
        }
        certificate
    }
}
