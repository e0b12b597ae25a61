//! Roster changes: machines are replaced, join and leave, and each node activates the next bundle at its own pace.
//! A change of the ECDSA engine spreads in the same way.
//!
//! There are no bundle votes here. Every valid successor is accepted, which leaves the adversary more freedom.

use crate::cluster::Cluster;
use crate::genesis::Genesis;
use crate::guards::Guard;
use crate::journal::Journal;
use crate::node::Node;
use crate::world::machine_identity;
use prost::Message as _;
use rand::RngExt as _;
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::quorum::{BadRosterChange, RosterChange, check_successor};
use tally_domain::roster::{NodeRole, RosterNode};
use tally_domain::{Digest, NodeName};
use tally_policy::Bundle;
use tally_ports::store::{BundleWrite, Write, WriteBatch};

/// The probability, per event, that a lagging node receives the next bundle, or that a new machine retries state sync.
const CATCH_UP_PROBABILITY: f64 = 0.03;

fn bundle_name(bundle: &Bundle) -> BundleName {
    BundleName { version: bundle.version(), digest: bundle.digest() }
}

fn batch(write: Write) -> WriteBatch {
    WriteBatch { writes: vec![write], log_entries: Vec::new() }
}

impl Cluster {
    /// Publishes a bundle that assigns a node name to a new machine, which starts with an empty disk. A new name joins
    /// as a witness.
    ///
    /// # Errors
    /// The roster is not a valid successor. Nothing has changed.
    pub fn assign_machine(&mut self, name: &NodeName) -> Result<(), BadRosterChange> {
        let machine = self.world.bundle.version();
        let roster = self.world.bundle.roster();
        let role = roster.node(name).map_or(NodeRole::Witness, |old| old.role);
        let new = RosterNode {
            address: format!("{name}:1"),
            tls_spki_sha256: Digest::of(&machine.to_be_bytes()).to_string(),
            ..RosterNode::voter(name.clone(), role, machine_identity(name, machine).verifying_key())
        };
        let mut nodes = roster.nodes.clone();
        match nodes.iter_mut().find(|old| old.name == *name) {
            Some(old) => *old = new,
            None => nodes.push(new),
        }
        self.publish(&nodes)?;
        let mut journal = Journal::default();
        journal.machine = machine;
        let begin = BundleWrite::Begin { bundle: bundle_name(&self.world.bundle), envelope: None, at: self.now };
        journal.commit(batch(Write::Bundle(begin))).expect("an empty disk");
        self.install_machine(name, journal);
        Ok(())
    }

    /// Publishes a bundle that removes a node from the roster. Its machine keeps running.
    ///
    /// # Errors
    /// As [`Self::assign_machine`].
    pub fn remove_node(&mut self, name: &NodeName) -> Result<(), BadRosterChange> {
        let nodes = self.world.bundle.roster().nodes.iter().filter(|node| node.name != *name);
        self.publish(&nodes.cloned().collect::<Vec<_>>())
    }

    /// Publishes a bundle that selects the native ECDSA engine.
    pub fn publish_native_engine(&mut self) {
        let next = Arc::new(self.world.with_next_engine());
        self.history.world = next.clone();
        self.world = next;
    }

    fn publish(&mut self, nodes: &[RosterNode]) -> Result<(), BadRosterChange> {
        let next = Arc::new(self.world.with_next_roster(nodes));
        if self.disabled_guard != Some(Guard::RosterSuccession) {
            check_successor(self.world.bundle.roster(), next.bundle.roster())?;
        }
        self.history.world = next.clone();
        self.world = next;
        Ok(())
    }

    /// Reconnects a node's previous machine in place of its current one, as if the previous one had never been lost.
    pub fn swap_machines(&mut self, name: &NodeName) {
        let index = self
            .replaced_disks
            .iter()
            .rposition(|(disk_node, _)| disk_node == name)
            .expect("a seat that has had two machines");
        let (_, journal) = self.replaced_disks.remove(index);
        self.install_machine(name, journal);
    }

    fn install_machine(&mut self, name: &NodeName, journal: Journal) {
        let old = self.nodes.insert(name.clone(), Node::new(journal));
        self.replaced_disks.extend(old.map(|old| (name.clone(), old.journal)));
        self.net.retain(|packet| packet.from != *name && packet.to != *name);
        self.history.record_replacement(name);
        self.start(name);
    }

    /// Installs the node's share on its new machine, in place of a repair, and restarts it.
    pub fn install_share(&mut self, name: &NodeName, genesis: &Genesis) {
        let (key, stored) = genesis.journals[name].keys().next().expect("the one key");
        let write = Write::PutKey {
            name: key.clone(),
            request: genesis.created.record.request_id,
            record: stored.record,
            certificate: genesis.created.certificate.encode_to_vec(),
            sealed_share: stored.share,
            at: self.now,
        };
        self.write(name, batch(write)).expect("the key that it was told of, or none");
        self.crash(name);
        self.start(name);
    }

    /// A node's active bundle.
    pub(crate) fn bundle_at(&self, this_node: &NodeName) -> Arc<Bundle> {
        self.world.active_bundle_on(self.journal(this_node)).clone()
    }

    /// Activates the next bundle at a node, if there is one that lists its machine. Returns whether it did.
    pub fn activate_next(&mut self, this_node: &NodeName) -> bool {
        let world = self.world.clone();
        let active = self.bundle_at(this_node);
        let Some(next) = world.bundles().find(|next| next.version() > active.version()) else { return false };
        let removed_nodes = RosterChange::between(active.roster(), next.roster()).removed;
        if removed_nodes.contains(this_node) {
            return false;
        }
        let bundle = bundle_name(next);
        let previous = active.digest();
        let (envelope, certificate) = Default::default();
        let write = BundleWrite::Activate { bundle, previous, envelope, certificate, at: self.now };
        self.write(this_node, batch(Write::Bundle(write))).expect("the next bundle");
        self.nodes.get_mut(this_node).expect("a node").journal.peers.retain(|peer, _| !removed_nodes.contains(peer));
        true
    }

    /// From now on, nodes activate the next bundle and new machines run state sync at random moments.
    pub fn enable_catch_up(&mut self) {
        self.catch_up_enabled = true;
    }

    pub(crate) fn maybe_catch_up(&mut self, this_node: &NodeName) {
        if self.catch_up_enabled
            && self.is_up(this_node)
            && self.rng.random_bool(CATCH_UP_PROBABILITY)
            && !self.activate_next(this_node)
        {
            self.begin_sync(this_node);
        }
    }

    /// Whether the bundle of each of two machines lists the other, as mutual TLS demands.
    pub(crate) fn know_each_other(&self, a: &NodeName, b: &NodeName) -> bool {
        let both = [a, b].map(|this_node| self.world.active_bundle_on(self.journal(this_node)).roster());
        [a, b].into_iter().all(|name| both[0].node(name) == both[1].node(name))
    }
}
