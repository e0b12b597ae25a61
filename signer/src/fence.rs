//! Fencing of nodes that were restored from an older copy of their state. Such a node has lost votes and could cast
//! conflicting ones. Peers store the state that a node has reported and signed, and fence it if a heartbeat lacks some
//! of that state. They also return the node's own signatures to it, and it stops if one covers state that it lacks. A
//! node never stops on a peer's assertion alone (S-3.5, S-3.6). In this module, a *start* is one run of a node,
//! identified by its incarnation number and boot key.

use std::fmt;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::merkle::verify_consistency;
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::dsse::Envelope;
use tally_domain::restored::{Acceptance, LastLogEntry, STARTS_MAX, Start, StartBody};
use tally_domain::roster::Roster;
use tally_domain::{Digest, Incarnation, NodeName, UnixMillis};
use tally_ports::store::PeerHead;

/// A node's own signatures, as stored by a peer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SignedState {
    /// Checkpoint of the longest log that the peer has accepted as the node's; empty if there is none.
    #[prost(string, tag = "1")]
    pub checkpoint: String,
    /// The highest [`LastLogEntry`].
    #[prost(message, optional, tag = "2")]
    pub entry: Option<SignedMessage>,
    /// The boot certificate of the node's last start, and that of a conflicting start if one was seen.
    #[prost(message, repeated, tag = "3")]
    pub boot_certs: Vec<Envelope>,
}

/// A node's record of a peer, besides [`PeerHead`] and the peer's last start.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PeerRecord {
    /// The peer's own signatures.
    #[prost(message, required, tag = "1")]
    pub signed: SignedState,
    /// Its last starts, oldest first, at most [`STARTS_MAX`].
    #[prost(message, repeated, tag = "2")]
    pub starts: Vec<StartBody>,
    /// The encoded [`Acceptance`] with which this node's operator readmitted the peer despite its lost state. It is
    /// stored until the peer has logged it.
    #[prost(bytes = "vec", tag = "3")]
    pub pending_acceptance: Vec<u8>,
    /// Digest of the last acceptance of this node by the peer's operator, which is in this node's log.
    #[prost(bytes = "vec", tag = "4")]
    pub received_acceptance: Vec<u8>,
    /// The peer has presented this node's own signature over state that this node lacks, and the peer's operator has
    /// not accepted the loss.
    #[prost(bool, tag = "5")]
    pub has_seen_lost_state: bool,
    /// The peer's operator has accepted this node since the node last detected a rollback.
    #[prost(bool, tag = "6")]
    pub has_accepted: bool,
    /// When this node last detected its own rollback, in Unix milliseconds. The records of all peers have it, so that
    /// it outlasts the replacement of one.
    #[prost(uint64, optional, tag = "7")]
    pub restored_at_ms: Option<u64>,
    /// The size of a log that the peer has signed, but has not proved to extend the known one, or 0. A peer cannot give
    /// the proof while its archive is unreachable. Its log must not shrink meanwhile.
    #[prost(uint64, tag = "8")]
    pub unproven_size: u64,
    /// A [`LastLogEntry`] of this node that the peer has sent back, and that cannot be checked without the archive. It
    /// is kept here because the peer replaces its copy at the next signature.
    #[prost(message, optional, tag = "9")]
    pub unchecked_entry: Option<SignedMessage>,
    /// Only in the node's own record: its encoded notes on what a restore has left to do.
    #[prost(bytes = "vec", tag = "10")]
    pub restore_notes: Vec<u8>,
}

/// The parts of [`SignedState`] whose signatures verify.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifiedSignatures {
    /// The longest log.
    pub log: Option<Checkpoint>,
    /// The highest audit log entry, with the certificate of the start in which it was the last one.
    pub entry: Option<(BootCert, LastLogEntry)>,
    /// The boot certificates of the node's starts.
    pub starts: Vec<BootCert>,
}

impl SignedState {
    /// Checks every signature, and leaves out what `node` has not signed.
    pub fn verify(&self, node: &NodeName, roster: &Roster) -> VerifiedSignatures {
        let Some(roster_node) = roster.node(node) else { return VerifiedSignatures::default() };
        let origin = origin(&roster.cluster, node);
        let entry = self.entry.as_ref().and_then(|entry| LastLogEntry::verify(entry, roster).ok());
        let starts = self.boot_certs.iter().filter_map(|cert| BootCert::verify(cert, roster).ok());
        VerifiedSignatures {
            log: Checkpoint::verify(&self.checkpoint, &origin, &origin, &roster_node.identity).ok(),
            entry: entry.filter(|(cert, _)| cert.node == *node),
            starts: starts.filter(|cert| cert.node == *node).collect(),
        }
    }
}

/// A node's present state, at the points that its own earlier signatures cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentState {
    pub start: Start,
    /// The number of audit log entries.
    pub size: u64,
    /// The hash of the entry at the signed index, if it exists.
    pub entry: Option<Digest>,
    /// The root hash at the signed log size, if the log is that long.
    pub root: Option<Digest>,
}

/// State that a node has signed but no longer has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LostState {
    /// A different start, numbered the same as the current one or higher.
    Start(Incarnation),
    /// An audit log with this many entries.
    Entries(u64),
    /// The audit log entry at this index, which now differs.
    Entry(u64),
    /// The audit log prefix of this length, which now differs.
    Log(u64),
}

impl fmt::Display for LostState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(Incarnation(start)) => write!(f, "incarnation {start}, which differs from the running one"),
            Self::Entries(size) => write!(f, "an audit log of {size} entries"),
            Self::Entry(index) => write!(f, "a different audit log entry at index {index}"),
            Self::Log(size) => write!(f, "an audit log whose first {size} entries differ"),
        }
    }
}

/// Finds state that a node has signed but no longer has. Read `current` after receiving `signed`, because all state is
/// on disk before it is signed.
pub fn find_lost_state(signed: &VerifiedSignatures, current: &CurrentState) -> Option<LostState> {
    let conflicts = |cert: &&BootCert| {
        cert.incarnation >= current.start.incarnation && Start::from_boot_cert(cert) != current.start
    };
    if let Some(cert) = signed.starts.iter().find(conflicts) {
        return Some(LostState::Start(cert.incarnation));
    }
    if let Some((_, entry)) = &signed.entry {
        if entry.index >= current.size {
            return Some(LostState::Entries(entry.index + 1));
        }
        if current.entry != Some(entry.hash) {
            return Some(LostState::Entry(entry.index));
        }
    }
    match &signed.log {
        Some(log) if log.size > current.size => Some(LostState::Entries(log.size)),
        Some(log) if current.root != Some(log.root) => Some(LostState::Log(log.size)),
        _ => None,
    }
}

/// Proves that an audit log extends the one that the peer last saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsistencyProof {
    /// The log size that the peer last saw, as far as the node knows.
    pub from: u64,
    /// RFC 6962 consistency proof.
    pub hashes: Vec<Digest>,
}

pub struct HeartbeatContent<'a> {
    /// The boot certificate of the sender's current start.
    pub cert: &'a BootCert,
    /// The earlier starts, according to the sender.
    pub earlier_starts: &'a [Start],
    /// The sender's audit log checkpoint.
    pub log: &'a Checkpoint,
    /// `None` from version 0.1, and from version 0.2 if the receiver was unreachable for a very long time.
    pub proof: Option<&'a ConsistencyProof>,
}

/// The result of checking a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatVerdict {
    /// The heartbeat covers all known state. Store it.
    Consistent,
    /// The heartbeat may be valid, but the node has yet to prove that its log extends the known one. Keep the known
    /// one.
    Unproven,
    /// The heartbeat is from an earlier start and was overtaken by one from a later start. Ignore it.
    Late,
    /// The node reports less state than it had. Fence it.
    Fence(FenceReason),
}

/// Why a node is fenced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FenceReason {
    /// One start has two keys, so one of them belongs to a clone of the node.
    Cloned,
    /// The node has resumed from the state of an earlier start.
    EarlierStart,
    /// Audit log entries are missing.
    LogTruncated,
    /// Audit log entries have changed.
    LogDiverged,
}

impl fmt::Display for FenceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cloned => "the node has two boot keys for one incarnation, so a copy of it is running",
            Self::EarlierStart => "the node resumed from the state of an earlier incarnation",
            Self::LogTruncated => "the node's audit log is shorter than before",
            Self::LogDiverged => "the node's audit log has diverged from the one seen before",
        })
    }
}

impl PeerRecord {
    /// The start that is known under this number, with its key.
    fn start(&self, incarnation: Incarnation) -> Option<Start> {
        let start = self.starts.iter().rev().find(|start| start.incarnation == incarnation.0)?;
        start.try_into().ok()
    }

    /// Checks a heartbeat against the peer's known history: its last start, its longest log, and this record.
    pub fn evaluate(
        &self,
        roster: &Roster,
        last_incarnation: Option<Incarnation>,
        head: Option<&PeerHead>,
        heartbeat: &HeartbeatContent<'_>,
    ) -> HeartbeatVerdict {
        let HeartbeatContent { cert, earlier_starts, log, proof } = heartbeat;
        let conflicts = |start: &Start| self.start(start.incarnation).is_some_and(|recorded| recorded != *start);
        if earlier_starts.iter().any(conflicts) {
            return HeartbeatVerdict::Fence(FenceReason::EarlierStart);
        }
        match self.start(cert.incarnation) {
            Some(recorded) if recorded != Start::from_boot_cert(cert) => {
                return HeartbeatVerdict::Fence(FenceReason::Cloned);
            }
            Some(_) if last_incarnation.is_some_and(|last_incarnation| cert.incarnation < last_incarnation) => {
                return HeartbeatVerdict::Late;
            }
            None if last_incarnation.is_some_and(|last_incarnation| cert.incarnation < last_incarnation) => {
                return HeartbeatVerdict::Fence(FenceReason::EarlierStart);
            }
            _ => {}
        }
        // Within one start, a vote may overtake a heartbeat that was signed before it.
        let entry = self.signed.entry.as_ref().and_then(|entry| LastLogEntry::verify(entry, roster).ok());
        let covers_last_entry = entry
            .is_none_or(|(entry_cert, entry)| entry_cert.incarnation >= cert.incarnation || log.size > entry.index);
        let Some(head) = head else {
            return if covers_last_entry {
                HeartbeatVerdict::Consistent
            } else {
                HeartbeatVerdict::Fence(FenceReason::LogTruncated)
            };
        };
        if !covers_last_entry || log.size < head.size.max(self.unproven_size) {
            return HeartbeatVerdict::Fence(FenceReason::LogTruncated);
        }
        if log.size == head.size {
            return if log.root == head.root {
                HeartbeatVerdict::Consistent
            } else {
                HeartbeatVerdict::Fence(FenceReason::LogDiverged)
            };
        }
        match proof {
            None => HeartbeatVerdict::Consistent,
            Some(proof) if proof.from != head.size => HeartbeatVerdict::Unproven,
            Some(proof) => match verify_consistency(head.size, &head.root, log.size, &log.root, &proof.hashes) {
                Ok(()) => HeartbeatVerdict::Consistent,
                Err(_) => HeartbeatVerdict::Fence(FenceReason::LogDiverged),
            },
        }
    }

    /// The starts that are known, oldest first.
    pub fn starts(&self) -> Vec<Start> {
        self.starts.iter().filter_map(|start| start.try_into().ok()).collect()
    }

    /// Records a start, unless its number is already known.
    pub fn record_start(&mut self, start: Start) {
        if self.start(start.incarnation).is_none() {
            self.starts.push(start.into());
            self.starts.sort_by_key(|start| start.incarnation);
            self.starts.drain(..self.starts.len().saturating_sub(STARTS_MAX));
        }
    }

    /// Records a heartbeat's start and the earlier ones, whose first heartbeats may still be in transit.
    pub fn record_heartbeat(&mut self, cert: &BootCert, envelope: &Envelope, earlier_starts: &[Start]) {
        if self.start(cert.incarnation).is_none() {
            earlier_starts
                .iter()
                .filter(|start| start.incarnation < cert.incarnation)
                .for_each(|start| self.record_start(*start));
            self.record_start(Start::from_boot_cert(cert));
            self.signed.boot_certs = vec![envelope.clone()];
        }
    }

    /// Records the certificate of a start that conflicts with the last one. The certificate is sent to both copies of
    /// the peer, so that each can detect the other.
    pub fn record_conflicting_start(&mut self, envelope: &Envelope) {
        self.signed.boot_certs.truncate(1);
        if !self.signed.boot_certs.contains(envelope) {
            self.signed.boot_certs.push(envelope.clone());
        }
    }

    /// Builds an operator's acceptance of a peer, which acknowledges that the peer may have lost all its known state.
    pub fn acceptance(&self, node: &NodeName, head: Option<&PeerHead>, at: UnixMillis) -> Acceptance {
        let entry = self.signed.entry.as_ref().and_then(LastLogEntry::read_unverified);
        let size_from_last_entry = entry.map_or(0, |entry| entry.index.saturating_add(1));
        Acceptance {
            node: node.clone(),
            entries_seen: size_from_last_entry.max(head.map_or(0, |head| head.size)).max(self.unproven_size),
            starts: self.starts(),
            accepted_at: at,
        }
    }
}

/// Whether a node that detected its own rollback may resume. It may if no remaining peer has seen state that the node
/// has lost. It also may if the node and the peers whose operators have accepted it form a majority. The other peers
/// still refuse it until their operators accept it too.
pub fn may_resume<'a>(peers: impl Iterator<Item = &'a PeerRecord>, nodes: usize) -> bool {
    let mut saw_lost_state = 0;
    let mut accepted = 0;
    for peer in peers {
        saw_lost_state += usize::from(peer.has_seen_lost_state);
        accepted += usize::from(peer.has_accepted);
    }
    saw_lost_state == 0 || accepted > 0 && 2 * (accepted + 1) > nodes
}
