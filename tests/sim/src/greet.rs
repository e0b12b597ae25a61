//! Simulates heartbeats, in runs that enable them. Nodes record each other's starts and audit logs, and fence a
//! restored node, as in `apps/node/src/peers.rs`.

use crate::cluster::Cluster;
use crate::journal::Journal;
use crate::packet::Body;
use crate::world::machine_identity;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::merkle::{Frontier, consistency_proof, leaf_hash, root};
use tally_domain::boot::BootCert;
use tally_domain::ports::store::PeerHead;
use tally_domain::restored::LastLeaf;
use tally_domain::{Digest, Incarnation, NodeName};
use tally_signer::fence::{CurrentState, GreetingContent, GreetingVerdict, Kept, Proof, find_lost_state, may_resume};
use tally_signer::member::ProposalAnswer;

/// A node's record of another one, on its disk.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    kept: Kept,
    head: Option<PeerHead>,
    last: Option<Incarnation>,
}

/// The signed checkpoint of a log.
pub(crate) fn checkpoint(cluster: &Cluster, name: &NodeName, leaves: &[Vec<u8>]) -> (Checkpoint, String) {
    let mut frontier = Frontier::new();
    leaves.iter().for_each(|leaf| frontier.append(leaf_hash(leaf)));
    let of_log = Checkpoint::of(&cluster.world.bundle.roster().cluster, name, &frontier);
    let key = machine_identity(name, cluster.journal(name).machine);
    let origin = origin(&cluster.world.bundle.roster().cluster, name);
    let note = of_log.with_signature(&origin, &key.verifying_key(), &key.sign(&of_log.unsigned_note()));
    (of_log, note)
}

fn hashes(journal: &Journal) -> Vec<Digest> {
    journal.leaves().iter().map(|leaf| leaf_hash(leaf)).collect()
}

fn at(size: u64) -> usize {
    usize::try_from(size).expect("a short log")
}

impl Cluster {
    /// A copy of a node's disk as it is now.
    pub fn copy_of(&self, name: &NodeName) -> Journal {
        self.nodes[name].journal.clone()
    }

    /// A node is restored from an older copy of its disk, and starts again.
    pub fn restore(&mut self, name: &NodeName, copy: Journal) {
        self.crash(name);
        self.nodes.get_mut(name).expect("a node").journal = copy;
        self.start(name);
    }

    /// Makes nodes keep records of each other from now on. All running nodes exchange heartbeats immediately.
    pub fn greet(&mut self) {
        self.greets = true;
        // Twice, because a node reports its findings in its next heartbeat.
        for _ in 0..2 {
            for from in self.world.names.clone() {
                for to in self.world.names.clone().iter().filter(|to| **to != from) {
                    if self.is_up(&from) && self.is_up(to) {
                        self.greets(&from, to);
                    }
                }
            }
        }
    }

    /// Whether a node may take part: it has not found itself restored, or enough operators have accepted it.
    pub fn may_take_part(&self, name: &NodeName) -> bool {
        !self.greets || may_resume(self.journal(name).peers.values().map(|seen| &seen.kept), self.world.names.len())
    }

    /// Whether `at` takes messages of `from`: it may take part itself, and has not fenced `from`.
    pub(crate) fn works_with(&self, at: &NodeName, from: &NodeName) -> bool {
        self.may_take_part(at) && !self.has_fenced(at, from)
    }

    pub(crate) fn has_fenced(&self, at: &NodeName, peer: &NodeName) -> bool {
        self.journal(at).peers.get(peer).and_then(|seen| seen.head).is_some_and(|head| head.fenced)
    }

    /// Votes, partial signatures and results carry the sender's last audit log entry. Here it reaches the receiver
    /// immediately.
    pub(crate) fn tell_leaf(&mut self, from: &NodeName, to: &NodeName, body: &Body) {
        let tells = match body {
            Body::Propose { request, .. } => request.proposal.ahead.as_ref().is_some_and(|ahead| ahead.offer.is_some()),
            Body::Proposed { answer, .. } => matches!(answer, Ok(ProposalAnswer::Signs(_))),
            Body::Session { .. } | Body::Voted { .. } | Body::Recovered { .. } | Body::Complete { .. } => true,
            _ => false,
        };
        let Some(live) = self.nodes[from].live.as_ref().filter(|_| self.greets && tells && self.is_up(to)) else {
            return;
        };
        let leaves = self.journal(from).leaves();
        let last = leaves.last().expect("a node writes its start first");
        let leaf = LastLeaf { index: leaves.len() as u64 - 1, hash: leaf_hash(last) };
        let leaf = leaf.sign(live.boot.key(), live.boot.cert());
        self.seen(to, from).kept.signed.leaf = Some(leaf);
    }

    fn seen(&mut self, at: &NodeName, of: &NodeName) -> &mut Seen {
        self.nodes.get_mut(at).expect("a node").journal.peers.entry(of.clone()).or_default()
    }

    /// Simulates one heartbeat, including the signatures that the receiver sends back.
    fn greets(&mut self, from: &NodeName, to: &NodeName) {
        let world = self.world.clone();
        let roster = world.bundle.roster();
        let boot = self.live(from).boot.clone();
        let cert = BootCert::open(boot.cert(), roster).expect("an own certificate");
        let log = hashes(self.journal(from));
        let (shown, note) = checkpoint(self, from, self.journal(from).leaves());
        let seen = self.seen(to, from).clone();
        let known = seen.head.map_or(0, |head| head.size).min(shown.size);
        let proof = Proof { from: known, hashes: consistency_proof(&log, known).expect("a size that the log has") };
        let greeted = GreetingContent { cert: &cert, earlier: &[], log: &shown, proof: Some(&proof) };
        let judged = seen.kept.judge(roster, seen.last, seen.head.as_ref(), &greeted);
        let keeps = self.seen(to, from);
        match judged {
            _ if seen.head.is_some_and(|head| head.fenced) => {}
            GreetingVerdict::Good => {
                keeps.kept.keep_greeted(&cert, boot.cert(), &[]);
                keeps.kept.signed.checkpoint = note;
                keeps.last = Some(cert.incarnation);
                keeps.head = Some(PeerHead { size: shown.size, root: shown.root, fenced: false });
            }
            GreetingVerdict::Fence(_) => keeps.head = seen.head.map(|head| PeerHead { fenced: true, ..head }),
            GreetingVerdict::Unproven | GreetingVerdict::Late => {}
        }
        let signed = keeps.kept.signed.open(from, roster);
        let own = CurrentState {
            start: boot.start(),
            size: shown.size,
            leaf: signed.leaf.as_ref().and_then(|(_, leaf)| log.get(at(leaf.index)).copied()),
            root: signed.log.as_ref().and_then(|signed| log.get(..at(signed.size)).map(root)),
        };
        if find_lost_state(&signed, &own).is_some() {
            self.seen(from, to).kept.ahead = true;
        }
    }
}
