//! Simulates heartbeats, in runs that enable them. Nodes record each other's starts and audit logs, and fence a
//! restored node, as in `apps/node/src/features/heartbeat.rs`.

use crate::cluster::Cluster;
use crate::journal::Journal;
use crate::packet::Body;
use crate::world::machine_identity;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::merkle::{Frontier, consistency_proof, leaf_hash, root};
use tally_domain::boot::BootCert;
use tally_domain::restored::LastLogEntry;
use tally_domain::{Digest, Incarnation, NodeName};
use tally_ports::store::PeerHead;
use tally_signer::fence::{
    ConsistencyProof, CurrentState, HeartbeatContent, HeartbeatVerdict, PeerRecord, find_lost_state, may_resume,
};
use tally_signer::member::ProposalResponse;

/// A node's record of another one, on its disk.
#[derive(Clone, Default)]
pub(crate) struct PeerState {
    record: PeerRecord,
    head: Option<PeerHead>,
    last: Option<Incarnation>,
}

/// The signed checkpoint of a log.
pub(crate) fn checkpoint(cluster: &Cluster, name: &NodeName, entries: &[Vec<u8>]) -> (Checkpoint, String) {
    let mut frontier = Frontier::new();
    entries.iter().for_each(|entry| frontier.append(leaf_hash(entry)));
    let unsigned = Checkpoint::from_frontier(&cluster.world.bundle.roster().cluster, name, &frontier);
    let key = machine_identity(name, cluster.journal(name).machine);
    let origin = origin(&cluster.world.bundle.roster().cluster, name);
    let note = unsigned.with_signature(&origin, &key.verifying_key(), &key.sign(&unsigned.unsigned_note()));
    (unsigned, note)
}

fn hashes(journal: &Journal) -> Vec<Digest> {
    journal.entries().iter().map(|entry| leaf_hash(entry)).collect()
}

fn to_index(size: u64) -> usize {
    usize::try_from(size).expect("a short log")
}

impl Cluster {
    /// A copy of a node's disk as it is now.
    pub fn copy_disk(&self, name: &NodeName) -> Journal {
        self.nodes[name].journal.clone()
    }

    /// A node is restored from an older copy of its disk, and starts again.
    pub fn restore(&mut self, name: &NodeName, copy: Journal) {
        self.crash(name);
        self.nodes.get_mut(name).expect("a node").journal = copy;
        self.start(name);
    }

    /// Makes nodes keep records of each other from now on. All running nodes exchange heartbeats immediately.
    pub fn enable_heartbeats(&mut self) {
        self.heartbeats_enabled = true;
        // Twice, because a node reports its findings in its next heartbeat.
        for _ in 0..2 {
            for from in self.world.names.clone() {
                for to in self.world.names.clone().iter().filter(|to| **to != from) {
                    if self.is_up(&from) && self.is_up(to) {
                        self.send_heartbeat(&from, to);
                    }
                }
            }
        }
    }

    /// Whether a node may take part: it has not found itself restored, or enough operators have accepted it.
    pub fn may_take_part(&self, name: &NodeName) -> bool {
        !self.heartbeats_enabled
            || may_resume(
                self.journal(name).peers.values().map(|peer_state| &peer_state.record),
                self.world.names.len(),
            )
    }

    /// Whether `node` takes messages of `from`: it may take part itself, and has not fenced `from`.
    pub(crate) fn accepts_from(&self, node: &NodeName, from: &NodeName) -> bool {
        self.may_take_part(node) && !self.has_fenced(node, from)
    }

    pub(crate) fn has_fenced(&self, node: &NodeName, peer: &NodeName) -> bool {
        self.journal(node).peers.get(peer).and_then(|peer_state| peer_state.head).is_some_and(|head| head.fenced)
    }

    /// Votes, partial signatures and results carry the sender's last audit log entry. Here it reaches the receiver
    /// immediately.
    pub(crate) fn send_last_entry(&mut self, from: &NodeName, to: &NodeName, body: &Body) {
        let carries_entry = match body {
            Body::Propose { request, .. } => request
                .proposal
                .pooled_presignature
                .as_ref()
                .is_some_and(|pooled| pooled.direct_signing_offer.is_some()),
            Body::ProposeReply { response, .. } => {
                matches!(response, Ok(ProposalResponse::Signed(_) | ProposalResponse::Voted(_)))
            }
            Body::Exchange { .. } | Body::ExchangeReply { response: Ok(_), .. } => true,
            Body::Session { .. } | Body::VoteReply { .. } | Body::RecoverReply { .. } | Body::Complete { .. } => true,
            _ => false,
        };
        let Some(live) =
            self.nodes[from].running.as_ref().filter(|_| self.heartbeats_enabled && carries_entry && self.is_up(to))
        else {
            return;
        };
        let entries = self.journal(from).entries();
        let last = entries.last().expect("a node writes its start first");
        let entry = LastLogEntry { index: entries.len() as u64 - 1, hash: leaf_hash(last) };
        let entry = entry.sign(live.boot.key(), live.boot.cert());
        self.peer_state(to, from).record.signed.entry = Some(entry);
    }

    fn peer_state(&mut self, node: &NodeName, peer: &NodeName) -> &mut PeerState {
        self.nodes.get_mut(node).expect("a node").journal.peers.entry(peer.clone()).or_default()
    }

    /// Simulates one heartbeat, including the signatures that the receiver sends back.
    fn send_heartbeat(&mut self, from: &NodeName, to: &NodeName) {
        let world = self.world.clone();
        let roster = world.bundle.roster();
        let boot = self.running_node(from).boot.clone();
        let cert = BootCert::verify(boot.cert(), roster).expect("an own certificate");
        let log = hashes(self.journal(from));
        let (current, note) = checkpoint(self, from, self.journal(from).entries());
        let peer_state = self.peer_state(to, from).clone();
        let known_size = peer_state.head.map_or(0, |head| head.size).min(current.size);
        let proof = ConsistencyProof {
            from: known_size,
            hashes: consistency_proof(&log, known_size).expect("a size that the log has"),
        };
        let proof =
            if self.can_read(from, known_size) { proof } else { ConsistencyProof { from: 0, hashes: Vec::new() } };
        let proof = Some(&proof);
        let heartbeat = HeartbeatContent { cert: &cert, earlier_starts: &[], log: &current, proof };
        let verdict = peer_state.record.evaluate(roster, peer_state.last, peer_state.head.as_ref(), &heartbeat);
        let stored = self.peer_state(to, from);
        match verdict {
            _ if peer_state.head.is_some_and(|head| head.fenced) => {}
            HeartbeatVerdict::Consistent => {
                stored.record.record_heartbeat(&cert, boot.cert(), &[]);
                stored.record.signed.checkpoint = note;
                stored.last = Some(cert.incarnation);
                stored.head = Some(PeerHead { size: current.size, root: current.root, fenced: false });
            }
            HeartbeatVerdict::Fence(_) => stored.head = peer_state.head.map(|head| PeerHead { fenced: true, ..head }),
            HeartbeatVerdict::Unproven => stored.record.unproven_size = current.size,
            HeartbeatVerdict::Late => {}
        }
        let mut signed = stored.record.signed.verify(from, roster);
        // A position that only an unavailable archive has is checked later.
        signed.entry.take_if(|(_, entry)| !self.can_read(from, entry.index));
        signed.log.take_if(|log| !self.can_read(from, log.size));
        let sender_state = CurrentState {
            start: boot.start(),
            size: current.size,
            entry: signed.entry.as_ref().and_then(|(_, entry)| log.get(to_index(entry.index)).copied()),
            root: signed.log.as_ref().and_then(|signed| log.get(..to_index(signed.size)).map(root)),
        };
        if find_lost_state(&signed, &sender_state).is_some() {
            self.peer_state(from, to).record.has_seen_lost_state = true;
        }
    }
}
