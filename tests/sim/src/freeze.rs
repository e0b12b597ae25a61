//! Simulates freezes, as in `apps/node/src/features/freeze.rs` and `freeze/gossip.rs`. One node imposes a freeze and
//! gossips it to the others, in packets that may be lost. Lifting it takes a majority.

use crate::cluster::{Cluster, Interruption};
use crate::decisions::request_key;
use crate::faults::Faults;
use crate::packet::Body;
use rand::RngExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::{Freeze, FreezeId, FreezeName, NodeName, Scope, Tenant};
use tally_ports::store::WriteBatch;
use tally_signer::admit::{self, VerifiedIntent};
use tally_signer::freeze::{SignedFreeze, admit_freeze, admit_unfreeze, unfreeze_batch};

impl Cluster {
    /// A client will ask `node` for a freeze at some moment, once it is up.
    pub fn freeze(&mut self, node: &NodeName, envelope: &Envelope) {
        self.pending_freezes.push((node.clone(), envelope.clone()));
    }

    /// Decides at random whether a freeze happens now.
    pub(crate) fn maybe_freeze(&mut self, idle: bool) -> bool {
        let probability = if idle { 0.3 } else { 0.05 };
        if self.pending_freezes.is_empty() || !self.rng.random_bool(probability) {
            return false;
        }
        let which = self.rng.random_range(0..self.pending_freezes.len());
        let (node, envelope) = self.pending_freezes[which].clone();
        if self.is_up(&node) {
            self.pending_freezes.swap_remove(which);
            self.freeze_now(&node, &envelope);
        }
        true
    }

    fn freeze_now(&mut self, node: &NodeName, envelope: &Envelope) {
        let verified = admit::verify_intent(&self.world.bundle, envelope.clone()).expect("clients are honest");
        let tenant = verified.intent().tenant.clone();
        let permit = admit_freeze(verified.clone(), Some(&tenant), node, &self.world.bundle, self.now);
        let permit = permit.expect("permitted").start_uncharged().expect("no limit");
        let rule = permit.rule().to_owned();
        let mut batch = self.permit_batch(node, &verified, &rule);
        let id = FreezeId(self.rng.random());
        let now = self.now;
        let boot = self.running_node(node).boot.clone();
        let frozen = permit.freeze(id, &boot, now);
        let WriteBatch { writes, log_entries: entries } = frozen.batch(&boot, now);
        batch.writes.extend(writes);
        batch.log_entries.extend(entries);
        if self.commit(node, batch).is_ok() {
            self.history.record_freeze();
            self.gossip(node, &Body::Freeze { message: Arc::new(frozen.message) });
        }
    }

    /// Returns the write batch that reserves a request's ID and logs its permit.
    fn permit_batch(&mut self, node: &NodeName, verified: &VerifiedIntent, rule: &str) -> WriteBatch {
        let origin = IntentSender::Client(verified.intent().client.clone());
        self.decision_batch(node, verified, &origin, Ok(rule))
    }

    /// A node receives a freeze from any other node.
    pub(crate) fn receive_freeze(&mut self, node: &NodeName, message: &SignedMessage) {
        let Ok((by, freeze)) = Freeze::verify(message, self.world.bundle.roster()) else { return };
        let frozen = SignedFreeze { imposed_by: by, freeze, message: message.clone() };
        if !self.nodes[node].journal.freezes().contains(&frozen.name()) {
            let boot = self.running_node(node).boot.clone();
            let now = self.now;
            // If the write fails, the freeze is announced again.
            let _ = self.commit(node, frozen.batch(&boot, now));
        }
    }

    /// A node receives an unfreeze certificate.
    pub(crate) fn receive_unfreeze(&mut self, node: &NodeName, certificate: &UnfreezeCertificate) {
        let Ok(unfreeze) = certificate.verify(self.world.bundle.roster()) else { return };
        let boot = self.running_node(node).boot.clone();
        let now = self.now;
        let _ = self.commit(node, unfreeze_batch(&unfreeze, certificate, &boot, now));
    }

    /// Stops all faults and delivers every freeze to every node. Returns the freezes.
    pub fn sync_freezes(&mut self) -> Vec<(FreezeName, Scope)> {
        self.set_faults(Faults::NONE);
        self.heal(None);
        self.run();
        let mut known = BTreeSet::new();
        for name in self.world.names.clone() {
            let frozen: Vec<SignedFreeze> = self.nodes[&name].journal.freezes().in_force().cloned().collect();
            for frozen in frozen {
                known.insert((frozen.name(), frozen.freeze.scope.clone()));
                self.gossip(&name, &Body::Freeze { message: Arc::new(frozen.message) });
            }
        }
        self.run();
        known.into_iter().collect()
    }

    /// Lifts the freezes of a scope with the votes of `by`. Returns the certificate, even if it has too few votes.
    pub fn lift(&mut self, by: &[NodeName], envelope: &Envelope) -> UnfreezeCertificate {
        let verified = admit::verify_intent(&self.world.bundle, envelope.clone()).expect("clients are honest");
        let tenant: Tenant = request_key(&verified).0;
        let mut messages = Vec::new();
        for node in by {
            let known = self.nodes[node].journal.freezes().clone();
            let permit = admit_unfreeze(verified.clone(), Some(&tenant), &known, node, &self.world.bundle, self.now);
            let permit = permit.expect("permitted, and known to all").start_uncharged().expect("no limit");
            let permit_batch = self.permit_batch(node, &verified, permit.rule());
            let boot = self.running_node(node).boot.clone();
            let now = self.now;
            let (message, vote_batch) = permit.sign_vote(&boot, now);
            for batch in [permit_batch, vote_batch] {
                assert!(!matches!(self.commit(node, batch), Err(Interruption::Crashed)), "no faults");
            }
            messages.push(message);
        }
        let certificate = UnfreezeCertificate { votes: messages };
        if let (Some(first), Ok(_)) = (by.first(), certificate.verify(self.world.bundle.roster())) {
            self.receive_unfreeze(first, &certificate);
            self.gossip(first, &Body::Unfreeze { certificate: Arc::new(certificate.clone()) });
            self.run();
        }
        certificate
    }
}
