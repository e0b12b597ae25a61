//! Tests the state that peers keep about a node, when they fence it, and that only its own signatures can stop it.

use crate::world::*;
use prost::Message as _;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::merkle::{Frontier, consistency_proof, leaf_hash, root};
use tally_domain::boot::BootCert;
use tally_domain::restored::{Acceptance, LastLogEntry, Start};
use tally_domain::{Digest, Incarnation};
use tally_ports::store::PeerHead;
use tally_signer::boot::BootIdentity;
use tally_signer::fence::{
    ConsistencyProof, CurrentState, FenceReason, HeartbeatContent, HeartbeatVerdict, LostState, PeerRecord,
    SignedState, find_lost_state, may_resume,
};

/// The index of node 1, whose heartbeats the peer evaluates.
const NODE: usize = 0;
const OTHER_NODE: usize = 1;

/// The number of log entries that the peer has seen in a heartbeat.
const SEEN: usize = 12;
/// The index of the log entry that the node has sent with its last vote.
const VOTED_AT: usize = 14;

const NO_PROOF: Option<ConsistencyProof> = None;

/// One start of a node. A copy of its disk starts with the same incarnation, but generates another boot key.
struct Boot {
    node: usize,
    incarnation: u64,
    key_seed: u8,
}

const FIFTH: Boot = Boot { node: NODE, incarnation: 5, key_seed: 50 };
const SIXTH: Boot = Boot { node: NODE, incarnation: 6, key_seed: 60 };
const SEVENTH: Boot = Boot { node: NODE, incarnation: 7, key_seed: 70 };

impl Boot {
    fn identity(self, w: &World) -> BootIdentity {
        w.started(self.node, self.incarnation, self.key_seed)
    }
}

fn leaves(n: u64, of: &str) -> Vec<Digest> {
    (0..n).map(|i| leaf_hash(format!("{of} {i}").as_bytes())).collect()
}

fn log(w: &World, leaves: &[Digest]) -> (Checkpoint, String) {
    let mut frontier = Frontier::new();
    leaves.iter().for_each(|leaf| frontier.append(*leaf));
    let log = Checkpoint::from_frontier(&w.bundle.roster().cluster, &name(NODE), &frontier);
    let origin = origin(&w.bundle.roster().cluster, &name(NODE));
    let note =
        log.with_signature(&origin, &w.identity(NODE).verifying_key(), &w.identity(NODE).sign(&log.unsigned_note()));
    (log, note)
}

/// A peer's state about node 1, after that node's fifth incarnation has shown this log.
struct Peer {
    record: PeerRecord,
    head: PeerHead,
    last: Incarnation,
}

impl Peer {
    fn of(w: &World, boot: &BootIdentity, leaves: &[Digest]) -> Self {
        let (log, checkpoint) = log(w, leaves);
        let mut record = PeerRecord::default();
        record.record_heartbeat(&cert(w, boot), boot.cert(), &[]);
        record.signed.checkpoint = checkpoint;
        Self { record, head: PeerHead { size: log.size, root: log.root, fenced: false }, last: boot.incarnation }
    }

    fn evaluate(
        &self,
        w: &World,
        boot: &BootIdentity,
        leaves: &[Digest],
        proof: Option<ConsistencyProof>,
    ) -> HeartbeatVerdict {
        self.evaluate_with_starts(w, boot, &[], leaves, proof)
    }

    fn evaluate_with_starts(
        &self,
        w: &World,
        boot: &BootIdentity,
        earlier: &[Start],
        leaves: &[Digest],
        proof: Option<ConsistencyProof>,
    ) -> HeartbeatVerdict {
        let cert = cert(w, boot);
        let (log, _) = log(w, leaves);
        let heartbeat = HeartbeatContent { cert: &cert, earlier_starts: earlier, log: &log, proof: proof.as_ref() };
        self.record.evaluate(w.bundle.roster(), Some(self.last), Some(&self.head), &heartbeat)
    }
}

fn cert(w: &World, boot: &BootIdentity) -> BootCert {
    BootCert::verify(boot.cert(), w.bundle.roster()).unwrap()
}

fn entry_of_last_vote(log: &[Digest]) -> LastLogEntry {
    LastLogEntry { index: VOTED_AT as u64, hash: log[VOTED_AT] }
}

fn proof_from(size: usize, leaves: &[Digest]) -> Option<ConsistencyProof> {
    let from = size as u64;
    Some(ConsistencyProof { from, hashes: consistency_proof(leaves, from).unwrap() })
}

#[test]
fn grown_log_must_extend_the_previously_seen_log() {
    let w = World::new();
    let boot = FIFTH.identity(&w);
    let old = leaves(20, "old");
    let other = leaves(30, "other");
    let peer = Peer::of(&w, &boot, &old[..SEEN]);

    // The log has grown.
    assert_eq!(peer.evaluate(&w, &boot, &old, proof_from(SEEN, &old)), HeartbeatVerdict::Consistent);
    assert_eq!(
        peer.evaluate(&w, &boot, &other, proof_from(SEEN, &other)),
        HeartbeatVerdict::Fence(FenceReason::LogDiverged)
    );

    // The log has the same size, or has shrunk.
    assert_eq!(peer.evaluate(&w, &boot, &old[..SEEN], proof_from(SEEN, &old[..SEEN])), HeartbeatVerdict::Consistent);
    assert_eq!(peer.evaluate(&w, &boot, &other[..SEEN], NO_PROOF), HeartbeatVerdict::Fence(FenceReason::LogDiverged));
    assert_eq!(
        peer.evaluate(&w, &boot, &old[..SEEN - 1], NO_PROOF),
        HeartbeatVerdict::Fence(FenceReason::LogTruncated)
    );

    // Until a node knows how much the peer has seen, it proves nothing, and the peer keeps its stored state.
    assert_eq!(peer.evaluate(&w, &boot, &old, proof_from(0, &old)), HeartbeatVerdict::Unproven);

    // Nodes of the first release show no proofs.
    assert_eq!(peer.evaluate(&w, &boot, &other, NO_PROOF), HeartbeatVerdict::Consistent);
}

#[test]
fn log_must_not_shrink_while_its_proof_is_outstanding() {
    let w = World::new();
    let boot = FIFTH.identity(&w);
    let log = leaves(30, "log");
    let mut peer = Peer::of(&w, &boot, &log[..SEEN]);
    let announced = 20;
    peer.record.unproven_size = announced as u64;

    assert_eq!(peer.evaluate(&w, &boot, &log[..announced], proof_from(0, &log)), HeartbeatVerdict::Unproven);
    assert_eq!(
        peer.evaluate(&w, &boot, &log[..announced - 1], proof_from(0, &log)),
        HeartbeatVerdict::Fence(FenceReason::LogTruncated)
    );
    assert_eq!(peer.evaluate(&w, &boot, &log, proof_from(SEEN, &log)), HeartbeatVerdict::Consistent);
}

#[test]
fn late_heartbeat_is_ignored_and_a_second_key_for_an_incarnation_is_fenced_as_a_copy() {
    let w = World::new();
    let fifth = FIFTH.identity(&w);
    let sixth = SIXTH.identity(&w);
    let seventh = SEVENTH.identity(&w);
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..SEEN]);

    // The peer learns of the sixth incarnation only from the seventh.
    peer.record.record_heartbeat(&cert(&w, &seventh), seventh.cert(), &[fifth.start(), sixth.start()]);
    peer.last = Incarnation(7);
    for late in [&fifth, &sixth] {
        assert_eq!(peer.evaluate(&w, late, &log[..5], NO_PROOF), HeartbeatVerdict::Late);
    }

    for (incarnation, reason) in
        [(5, FenceReason::Cloned), (6, FenceReason::Cloned), (7, FenceReason::Cloned), (4, FenceReason::EarlierStart)]
    {
        let copy = Boot { node: NODE, incarnation, key_seed: 99 }.identity(&w);
        assert_eq!(peer.evaluate(&w, &copy, &log, NO_PROOF), HeartbeatVerdict::Fence(reason), "{incarnation}");
    }

    // A restored node restarts until its incarnation exceeds any that the peer has seen. Its list of earlier starts
    // exposes it.
    let eighth = Boot { node: NODE, incarnation: 8, key_seed: 99 }.identity(&w);
    let restored = Boot { key_seed: 98, ..SIXTH }.identity(&w).start();
    assert_eq!(
        peer.evaluate_with_starts(&w, &eighth, &[restored], &log, NO_PROOF),
        HeartbeatVerdict::Fence(FenceReason::EarlierStart)
    );

    // State from a release that stored only incarnation numbers.
    let old = Peer { record: PeerRecord::default(), ..peer };
    assert_eq!(old.evaluate(&w, &seventh, &log, NO_PROOF), HeartbeatVerdict::Consistent);
    assert_eq!(old.evaluate(&w, &sixth, &log, NO_PROOF), HeartbeatVerdict::Fence(FenceReason::EarlierStart));
}

#[test]
fn later_incarnation_must_have_the_log_entry_sent_with_the_last_vote() {
    let w = World::new();
    let fifth = FIFTH.identity(&w);
    let sixth = SIXTH.identity(&w);
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..SEEN]);
    let leaf = entry_of_last_vote(&log);
    peer.record.signed.entry = Some(leaf.sign(fifth.key(), fifth.cert()));
    let without_entry = &log[..VOTED_AT];
    let with_entry = &log[..=VOTED_AT];

    // A vote may overtake a heartbeat of the same incarnation.
    assert_eq!(peer.evaluate(&w, &fifth, without_entry, NO_PROOF), HeartbeatVerdict::Consistent);

    assert_eq!(peer.evaluate(&w, &sixth, without_entry, NO_PROOF), HeartbeatVerdict::Fence(FenceReason::LogTruncated));
    assert_eq!(peer.evaluate(&w, &sixth, with_entry, NO_PROOF), HeartbeatVerdict::Consistent);
}

#[test]
fn node_stops_only_on_its_own_signature_over_state_that_it_lacks() {
    let w = World::new();
    let fifth = FIFTH.identity(&w);
    let sixth = SIXTH.identity(&w);
    let log_ = leaves(20, "log");
    let own = |boot: &BootIdentity, has: &[Digest], signed: &SignedState| {
        let verified = signed.verify(&name(NODE), w.bundle.roster());
        let at = |n: u64| usize::try_from(n).unwrap();
        let own = CurrentState {
            start: boot.start(),
            size: has.len() as u64,
            entry: verified.entry.as_ref().and_then(|(_, leaf)| has.get(at(leaf.index)).copied()),
            root: verified.log.as_ref().and_then(|log| has.get(..at(log.size)).map(root)),
        };
        find_lost_state(&verified, &own)
    };

    let leaf = entry_of_last_vote(&log_);
    let signed = SignedState {
        checkpoint: log(&w, &log_[..SEEN]).1,
        entry: Some(leaf.sign(fifth.key(), fifth.cert())),
        boot_certs: vec![fifth.cert().clone()],
    };
    assert_eq!(own(&fifth, &log_, &signed), None);
    assert_eq!(own(&sixth, &log_, &signed), None);

    let mut written_on = log_[..10].to_vec();
    let mut lost = log_[..VOTED_AT].to_vec();
    written_on.extend(leaves(20, "new"));
    lost.extend(leaves(3, "new"));
    assert_eq!(own(&sixth, &written_on, &signed), Some(LostState::Entry(VOTED_AT as u64)));
    assert_eq!(own(&sixth, &lost, &signed), Some(LostState::Entry(VOTED_AT as u64)));
    assert_eq!(own(&sixth, &log_[..VOTED_AT], &signed), Some(LostState::Entries(VOTED_AT as u64 + 1)));

    let checkpoint_only = SignedState { entry: None, ..signed.clone() };
    assert_eq!(own(&sixth, &written_on, &checkpoint_only), Some(LostState::Log(SEEN as u64)));
    assert_eq!(own(&sixth, &log_[..3], &checkpoint_only), Some(LostState::Entries(SEEN as u64)));

    let copy = Boot { key_seed: 99, ..FIFTH }.identity(&w);
    assert_eq!(own(&copy, &log_, &signed), Some(LostState::Start(Incarnation(5))));

    // Evidence that the node did not sign, or that was altered, is ignored.
    let peer = Boot { node: OTHER_NODE, incarnation: 9, key_seed: 90 }.identity(&w);
    let forged = SignedState {
        checkpoint: signed.checkpoint.replace("\n12\n", "\n99\n"),
        entry: Some(LastLogEntry { index: 99, hash: log_[0] }.sign(peer.key(), peer.cert())),
        boot_certs: vec![peer.cert().clone()],
    };
    assert_ne!(forged.checkpoint, signed.checkpoint);
    assert_eq!(own(&sixth, &log_[..3], &forged), None);

    let stolen =
        SignedState { entry: Some(LastLogEntry { index: 99, hash: log_[0] }.sign(peer.key(), fifth.cert())), ..forged };
    assert_eq!(own(&sixth, &log_[..3], &stolen), None);
}

#[test]
fn restored_node_resumes_once_accepted_by_the_peers_ahead_of_it_or_a_majority() {
    let silent = PeerRecord { has_seen_lost_state: false, has_accepted: false, ..PeerRecord::default() };
    let ahead = PeerRecord { has_seen_lost_state: true, ..silent.clone() };
    let has_accepted = PeerRecord { has_accepted: true, ..silent.clone() };
    let may = |peers: &[&PeerRecord]| may_resume(peers.iter().copied(), peers.len() + 1);

    // Three nodes.
    assert!(may(&[&silent, &silent]));
    assert!(may(&[&has_accepted, &has_accepted]));
    assert!(may(&[&ahead, &has_accepted]));
    assert!(!may(&[&ahead, &silent]));

    // Five nodes.
    assert!(!may(&[&ahead, &has_accepted, &silent, &silent]));
    assert!(may(&[&ahead, &has_accepted, &has_accepted, &silent]));
}

#[test]
fn operator_acceptance_records_the_log_size_and_starts_seen() {
    let w = World::new();
    let fifth = FIFTH.identity(&w);
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..SEEN]);
    let accepted = |peer: &Peer| peer.record.acceptance(&name(NODE), Some(&peer.head), NOW);

    assert_eq!((accepted(&peer).entries_seen, accepted(&peer).starts), (SEEN as u64, vec![fifth.start()]));

    peer.record.signed.entry = Some(entry_of_last_vote(&log).sign(fifth.key(), fifth.cert()));
    assert_eq!(accepted(&peer).entries_seen, VOTED_AT as u64 + 1);

    assert_eq!(Acceptance::from_bytes(&accepted(&peer).to_bytes()), Ok(accepted(&peer)));
    assert_eq!(PeerRecord::decode(peer.record.encode_to_vec().as_slice()), Ok(peer.record));
}
