//! Fencing of nodes that were restored from an older copy of their state. Such a node has lost votes and could cast
//! conflicting ones. Peers store the state that a node has reported and signed, and fence it if a heartbeat shows less.
//! They also return the node's own signatures to it, and it stops if one covers state that it lacks. A node never stops
//! on a peer's assertion alone (S-3.5, S-3.6).

use std::fmt;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::merkle::verify_consistency;
use tally_domain::boot::{BootCert, Statement};
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::PeerHead;
use tally_domain::restored::{Acceptance, LastLeaf, STARTS_MAX, Start, StartBody};
use tally_domain::roster::Roster;
use tally_domain::{Digest, Incarnation, NodeName, UnixMillis};

/// A node's own signatures, as stored by a peer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Signed {
    /// Checkpoint of the longest log that the peer has accepted as the node's; empty if there is none.
    #[prost(string, tag = "1")]
    pub checkpoint: String,
    /// The highest [`LastLeaf`].
    #[prost(message, optional, tag = "2")]
    pub leaf: Option<Statement>,
    /// The boot certificate of the node's last start, and that of a conflicting start if one was seen.
    #[prost(message, repeated, tag = "3")]
    pub boot_certs: Vec<Envelope>,
}

/// A node's record of a peer, besides [`PeerHead`] and the peer's last start.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Kept {
    /// The peer's own signatures.
    #[prost(message, required, tag = "1")]
    pub signed: Signed,
    /// Its last starts, oldest first, at most [`STARTS_MAX`].
    #[prost(message, repeated, tag = "2")]
    pub starts: Vec<StartBody>,
    /// The [`Acceptance`] of this node's operator, until the peer has it in its log.
    #[prost(bytes = "vec", tag = "3")]
    pub accepted: Vec<u8>,
    /// Digest of the last acceptance of this node by the peer's operator, which is in this node's log.
    #[prost(bytes = "vec", tag = "4")]
    pub heard: Vec<u8>,
    /// The peer has presented this node's own signature over state that this node lacks, and the peer's operator has
    /// not accepted the loss.
    #[prost(bool, tag = "5")]
    pub ahead: bool,
    /// The peer's operator has accepted this node since the node last detected a rollback.
    #[prost(bool, tag = "6")]
    pub agrees: bool,
}

/// The parts of [`Signed`] whose signatures verify.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifiedSignatures {
    /// The longest log.
    pub log: Option<Checkpoint>,
    /// The highest audit log entry, with the certificate of the start in which it was the last one.
    pub leaf: Option<(BootCert, LastLeaf)>,
    /// The boot certificates of the node's starts.
    pub starts: Vec<BootCert>,
}

impl Signed {
    /// Checks every signature, and leaves out what `node` has not signed.
    pub fn open(&self, node: &NodeName, roster: &Roster) -> VerifiedSignatures {
        let Some(in_roster) = roster.node(node) else { return VerifiedSignatures::default() };
        let origin = origin(&roster.cluster, node);
        let leaf = self.leaf.as_ref().and_then(|leaf| LastLeaf::open(leaf, roster).ok());
        let starts = self.boot_certs.iter().filter_map(|cert| BootCert::open(cert, roster).ok());
        VerifiedSignatures {
            log: Checkpoint::open(&self.checkpoint, &origin, &origin, &in_roster.identity).ok(),
            leaf: leaf.filter(|(cert, _)| cert.node == *node),
            starts: starts.filter(|cert| cert.node == *node).collect(),
        }
    }
}

/// A node's present state, at the points that its own earlier signatures cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentState {
    /// This start.
    pub start: Start,
    /// The number of audit log entries.
    pub size: u64,
    /// The hash of the entry at the signed index, if it exists.
    pub leaf: Option<Digest>,
    /// The root hash at the signed log size, if the log is that long.
    pub root: Option<Digest>,
}

/// State that a node has signed but no longer has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LostState {
    /// A different start, numbered the same as the current one or higher.
    Start(Incarnation),
    /// An audit log with this many entries.
    Leaves(u64),
    /// The audit log entry at this index, which now differs.
    Leaf(u64),
    /// The audit log prefix of this length, which now differs.
    Log(u64),
}

impl fmt::Display for LostState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(Incarnation(start)) => write!(f, "incarnation {start}, which differs from the running one"),
            Self::Leaves(size) => write!(f, "an audit log of {size} entries"),
            Self::Leaf(index) => write!(f, "a different audit log entry at index {index}"),
            Self::Log(size) => write!(f, "an audit log whose first {size} entries differ"),
        }
    }
}

/// Finds state that a node has signed but no longer has. Read `own` after receiving `signed`, because all state is on
/// disk before it is signed.
pub fn find_lost_state(signed: &VerifiedSignatures, own: &CurrentState) -> Option<LostState> {
    let other = |cert: &&BootCert| cert.incarnation >= own.start.incarnation && Start::of(cert) != own.start;
    if let Some(cert) = signed.starts.iter().find(other) {
        return Some(LostState::Start(cert.incarnation));
    }
    if let Some((_, leaf)) = &signed.leaf {
        if leaf.index >= own.size {
            return Some(LostState::Leaves(leaf.index + 1));
        }
        if own.leaf != Some(leaf.hash) {
            return Some(LostState::Leaf(leaf.index));
        }
    }
    match &signed.log {
        Some(log) if log.size > own.size => Some(LostState::Leaves(log.size)),
        Some(log) if own.root != Some(log.root) => Some(LostState::Log(log.size)),
        _ => None,
    }
}

/// Proves that an audit log extends the one that the peer last saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    /// The log size that the peer last saw, as far as the node knows.
    pub from: u64,
    /// RFC 6962 consistency proof.
    pub hashes: Vec<Digest>,
}

/// The content of a heartbeat.
pub struct GreetingContent<'a> {
    /// The boot certificate of the sender's current start.
    pub cert: &'a BootCert,
    /// The earlier starts, according to the sender.
    pub earlier: &'a [Start],
    /// The sender's audit log checkpoint.
    pub log: &'a Checkpoint,
    /// `None` if the sender does not support proofs, or if the peer was unreachable for a very long time.
    pub proof: Option<&'a Proof>,
}

/// The result of checking a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GreetingVerdict {
    /// The heartbeat covers all known state. Store it.
    Good,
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
    Copy,
    /// The node has resumed from the state of an earlier start.
    EarlierStart,
    /// Audit log entries are missing.
    Shorter,
    /// Audit log entries have changed.
    OtherLog,
}

impl fmt::Display for FenceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Copy => "the node has two boot keys for one incarnation, so a copy of it is running",
            Self::EarlierStart => "the node resumed from the state of an earlier incarnation",
            Self::Shorter => "the node's audit log is shorter than before",
            Self::OtherLog => "the node's audit log has diverged from the one seen before",
        })
    }
}

impl Kept {
    /// The start that is known under this number, with its key.
    fn start(&self, incarnation: Incarnation) -> Option<Start> {
        let start = self.starts.iter().rev().find(|start| start.incarnation == incarnation.0)?;
        start.try_into().ok()
    }

    /// Checks a heartbeat against the peer's known history: its last start, its longest log, and this record.
    pub fn judge(
        &self,
        roster: &Roster,
        last: Option<Incarnation>,
        head: Option<&PeerHead>,
        shown: &GreetingContent<'_>,
    ) -> GreetingVerdict {
        let GreetingContent { cert, earlier, log, proof } = shown;
        let other = |start: &Start| self.start(start.incarnation).is_some_and(|known| known != *start);
        if earlier.iter().any(other) {
            return GreetingVerdict::Fence(FenceReason::EarlierStart);
        }
        match self.start(cert.incarnation) {
            Some(known) if known != Start::of(cert) => return GreetingVerdict::Fence(FenceReason::Copy),
            Some(_) if last.is_some_and(|last| cert.incarnation < last) => return GreetingVerdict::Late,
            None if last.is_some_and(|last| cert.incarnation < last) => {
                return GreetingVerdict::Fence(FenceReason::EarlierStart);
            }
            _ => {}
        }
        // Within one start, a vote may overtake a heartbeat that was signed before it.
        let leaf = self.signed.leaf.as_ref().and_then(|leaf| LastLeaf::open(leaf, roster).ok());
        let goes_on = leaf.is_none_or(|(of, leaf)| of.incarnation >= cert.incarnation || log.size > leaf.index);
        let Some(head) = head else {
            return if goes_on { GreetingVerdict::Good } else { GreetingVerdict::Fence(FenceReason::Shorter) };
        };
        if !goes_on || log.size < head.size {
            return GreetingVerdict::Fence(FenceReason::Shorter);
        }
        if log.size == head.size {
            return if log.root == head.root {
                GreetingVerdict::Good
            } else {
                GreetingVerdict::Fence(FenceReason::OtherLog)
            };
        }
        match proof {
            None => GreetingVerdict::Good,
            Some(proof) if proof.from != head.size => GreetingVerdict::Unproven,
            Some(proof) => match verify_consistency(head.size, &head.root, log.size, &log.root, &proof.hashes) {
                Ok(()) => GreetingVerdict::Good,
                Err(_) => GreetingVerdict::Fence(FenceReason::OtherLog),
            },
        }
    }

    /// The starts that are known, oldest first.
    pub fn starts(&self) -> Vec<Start> {
        self.starts.iter().filter_map(|start| start.try_into().ok()).collect()
    }

    /// Records a start, unless its number is already known.
    pub fn keep_start(&mut self, start: Start) {
        if self.start(start.incarnation).is_none() {
            self.starts.push(start.into());
            self.starts.sort_by_key(|start| start.incarnation);
            self.starts.drain(..self.starts.len().saturating_sub(STARTS_MAX));
        }
    }

    /// Records a heartbeat's start and the earlier ones, whose first heartbeats may still be in transit.
    pub fn keep_greeted(&mut self, cert: &BootCert, envelope: &Envelope, earlier: &[Start]) {
        if self.start(cert.incarnation).is_none() {
            earlier
                .iter()
                .filter(|start| start.incarnation < cert.incarnation)
                .for_each(|start| self.keep_start(*start));
            self.keep_start(Start::of(cert));
            self.signed.boot_certs = vec![envelope.clone()];
        }
    }

    /// Records the certificate of a start that conflicts with the last one. It is sent to both nodes that run under the
    /// name.
    pub fn keep_other_start(&mut self, envelope: &Envelope) {
        self.signed.boot_certs.truncate(1);
        if !self.signed.boot_certs.contains(envelope) {
            self.signed.boot_certs.push(envelope.clone());
        }
    }

    /// Builds an operator's acceptance of a peer, which acknowledges that the peer may have lost all its known state.
    pub fn acceptance(&self, node: &NodeName, head: Option<&PeerHead>, at: UnixMillis) -> Acceptance {
        let leaf = self.signed.leaf.as_ref().and_then(LastLeaf::read_unverified);
        let by_leaf = leaf.map_or(0, |leaf| leaf.index.saturating_add(1));
        Acceptance {
            node: node.clone(),
            leaves: by_leaf.max(head.map_or(0, |head| head.size)),
            starts: self.starts(),
            at,
        }
    }
}

/// Whether a node that detected its own rollback may resume. It may if no remaining peer has seen later state of it. It
/// also may if the node and the peers whose operators have accepted it form a majority. The other peers still refuse it
/// until their operators accept it too.
pub fn may_resume<'a>(peers: impl Iterator<Item = &'a Kept>, nodes: usize) -> bool {
    let (mut ahead, mut agree) = (0, 0);
    for peer in peers {
        ahead += usize::from(peer.ahead);
        agree += usize::from(peer.agrees);
    }
    ahead == 0 || agree > 0 && 2 * (agree + 1) > nodes
}
