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

fn leaves(n: u64, of: &str) -> Vec<Digest> {
    (0..n).map(|i| leaf_hash(format!("{of} {i}").as_bytes())).collect()
}

fn log(w: &World, leaves: &[Digest]) -> (Checkpoint, String) {
    let mut frontier = Frontier::new();
    leaves.iter().for_each(|leaf| frontier.append(*leaf));
    let log = Checkpoint::from_frontier(&w.bundle.roster().cluster, &name(0), &frontier);
    let origin = origin(&w.bundle.roster().cluster, &name(0));
    let note = log.with_signature(&origin, &w.identity(0).verifying_key(), &w.identity(0).sign(&log.unsigned_note()));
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

fn proof(from: u64, leaves: &[Digest]) -> Option<ConsistencyProof> {
    Some(ConsistencyProof { from, hashes: consistency_proof(leaves, from).unwrap() })
}

#[test]
fn grown_log_must_extend_the_previously_seen_log() {
    let w = World::new();
    let boot = w.started(0, 5, 50);
    let old = leaves(20, "old");
    let other = leaves(30, "other");
    let peer = Peer::of(&w, &boot, &old[..12]);
    assert_eq!(peer.evaluate(&w, &boot, &old, proof(12, &old)), HeartbeatVerdict::Consistent);
    assert_eq!(peer.evaluate(&w, &boot, &other, proof(12, &other)), HeartbeatVerdict::Fence(FenceReason::LogDiverged));
    assert_eq!(peer.evaluate(&w, &boot, &old[..12], proof(12, &old[..12])), HeartbeatVerdict::Consistent);
    assert_eq!(peer.evaluate(&w, &boot, &other[..12], None), HeartbeatVerdict::Fence(FenceReason::LogDiverged));
    assert_eq!(peer.evaluate(&w, &boot, &old[..11], None), HeartbeatVerdict::Fence(FenceReason::LogTruncated));
    // Until a node knows how much the peer has seen, it proves nothing, and the peer keeps its stored state.
    assert_eq!(peer.evaluate(&w, &boot, &old, proof(0, &old)), HeartbeatVerdict::Unproven);
    // Nodes of the first release show no proofs.
    assert_eq!(peer.evaluate(&w, &boot, &other, None), HeartbeatVerdict::Consistent);
}

#[test]
fn log_must_not_shrink_while_its_proof_is_outstanding() {
    let w = World::new();
    let boot = w.started(0, 5, 50);
    let log = leaves(30, "log");
    let mut peer = Peer::of(&w, &boot, &log[..12]);
    peer.record.unproven_size = 20;
    assert_eq!(peer.evaluate(&w, &boot, &log[..20], proof(0, &log)), HeartbeatVerdict::Unproven);
    assert_eq!(
        peer.evaluate(&w, &boot, &log[..19], proof(0, &log)),
        HeartbeatVerdict::Fence(FenceReason::LogTruncated)
    );
    assert_eq!(peer.evaluate(&w, &boot, &log, proof(12, &log)), HeartbeatVerdict::Consistent);
}

#[test]
fn late_heartbeat_is_ignored_and_a_second_key_for_an_incarnation_is_fenced_as_a_copy() {
    let w = World::new();
    let fifth = w.started(0, 5, 50);
    let sixth = w.started(0, 6, 60);
    let seventh = w.started(0, 7, 70);
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..12]);
    // The peer learns of the sixth incarnation only from the seventh.
    peer.record.record_heartbeat(&cert(&w, &seventh), seventh.cert(), &[fifth.start(), sixth.start()]);
    peer.last = Incarnation(7);
    for late in [&fifth, &sixth] {
        assert_eq!(peer.evaluate(&w, late, &log[..5], None), HeartbeatVerdict::Late);
    }
    for (incarnation, reason) in
        [(5, FenceReason::Cloned), (6, FenceReason::Cloned), (7, FenceReason::Cloned), (4, FenceReason::EarlierStart)]
    {
        let copy = w.started(0, incarnation, 99);
        assert_eq!(peer.evaluate(&w, &copy, &log, None), HeartbeatVerdict::Fence(reason), "{incarnation}");
    }
    // A restored node restarts until its incarnation exceeds any that the peer has seen. Its list of earlier starts
    // exposes it.
    let eighth = w.started(0, 8, 99);
    let restored = w.started(0, 6, 98).start();
    assert_eq!(
        peer.evaluate_with_starts(&w, &eighth, &[restored], &log, None),
        HeartbeatVerdict::Fence(FenceReason::EarlierStart)
    );
    // State from a release that stored only incarnation numbers.
    let old = Peer { record: PeerRecord::default(), ..peer };
    assert_eq!(old.evaluate(&w, &seventh, &log, None), HeartbeatVerdict::Consistent);
    assert_eq!(old.evaluate(&w, &sixth, &log, None), HeartbeatVerdict::Fence(FenceReason::EarlierStart));
}

#[test]
fn later_incarnation_must_have_the_log_entry_sent_with_the_last_vote() {
    let w = World::new();
    let fifth = w.started(0, 5, 50);
    let sixth = w.started(0, 6, 60);
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..12]);
    let leaf = LastLogEntry { index: 14, hash: log[14] };
    peer.record.signed.entry = Some(leaf.sign(fifth.key(), fifth.cert()));
    // A vote may overtake a heartbeat of the same incarnation.
    assert_eq!(peer.evaluate(&w, &fifth, &log[..13], None), HeartbeatVerdict::Consistent);
    assert_eq!(peer.evaluate(&w, &sixth, &log[..13], None), HeartbeatVerdict::Fence(FenceReason::LogTruncated));
    assert_eq!(peer.evaluate(&w, &sixth, &log[..15], None), HeartbeatVerdict::Consistent);
}

#[test]
fn node_stops_only_on_its_own_signature_over_state_that_it_lacks() {
    let w = World::new();
    let fifth = w.started(0, 5, 50);
    let sixth = w.started(0, 6, 60);
    let log_ = leaves(20, "log");
    let own = |boot: &BootIdentity, has: &[Digest], signed: &SignedState| {
        let verified = signed.verify(&name(0), w.bundle.roster());
        let at = |n: u64| usize::try_from(n).unwrap();
        let own = CurrentState {
            start: boot.start(),
            size: has.len() as u64,
            entry: verified.entry.as_ref().and_then(|(_, leaf)| has.get(at(leaf.index)).copied()),
            root: verified.log.as_ref().and_then(|log| has.get(..at(log.size)).map(root)),
        };
        find_lost_state(&verified, &own)
    };
    let leaf = LastLogEntry { index: 14, hash: log_[14] };
    let signed = SignedState {
        checkpoint: log(&w, &log_[..12]).1,
        entry: Some(leaf.sign(fifth.key(), fifth.cert())),
        boot_certs: vec![fifth.cert().clone()],
    };
    assert_eq!(own(&fifth, &log_, &signed), None);
    assert_eq!(own(&sixth, &log_, &signed), None);
    let mut written_on = log_[..10].to_vec();
    let mut lost = log_[..14].to_vec();
    written_on.extend(leaves(20, "new"));
    lost.extend(leaves(3, "new"));
    assert_eq!(own(&sixth, &written_on, &signed), Some(LostState::Entry(14)));
    assert_eq!(own(&sixth, &lost, &signed), Some(LostState::Entry(14)));
    assert_eq!(own(&sixth, &log_[..14], &signed), Some(LostState::Entries(15)));
    assert_eq!(own(&sixth, &written_on, &SignedState { entry: None, ..signed.clone() }), Some(LostState::Log(12)));
    assert_eq!(own(&sixth, &log_[..3], &SignedState { entry: None, ..signed.clone() }), Some(LostState::Entries(12)));
    assert_eq!(own(&w.started(0, 5, 99), &log_, &signed), Some(LostState::Start(Incarnation(5))));

    // Evidence that the node did not sign, or that was altered, is ignored.
    let peer = w.started(1, 9, 90);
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
    let peer = |ahead, has_accepted| PeerRecord { has_seen_lost_state: ahead, has_accepted, ..PeerRecord::default() };
    let ahead = peer(true, false);
    let has_accepted = peer(false, true);
    let silent = peer(false, false);
    let may = |peers: &[&PeerRecord]| may_resume(peers.iter().copied(), peers.len() + 1);
    assert!(may(&[&silent, &silent]) && may(&[&has_accepted, &has_accepted]) && may(&[&ahead, &has_accepted]));
    assert!(!may(&[&ahead, &silent]) && !may(&[&ahead, &has_accepted, &silent, &silent]));
    assert!(may(&[&ahead, &has_accepted, &has_accepted, &silent]));
}

#[test]
fn operator_acceptance_records_the_log_size_and_starts_seen() {
    let w = World::new();
    let fifth = w.started(0, 5, 50);
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..12]);
    let accepted = |peer: &Peer| peer.record.acceptance(&name(0), Some(&peer.head), NOW);
    assert_eq!((accepted(&peer).entries_seen, accepted(&peer).starts), (12, vec![fifth.start()]));
    peer.record.signed.entry = Some(LastLogEntry { index: 14, hash: log[14] }.sign(fifth.key(), fifth.cert()));
    assert_eq!(accepted(&peer).entries_seen, 15);
    assert_eq!(Acceptance::from_bytes(&accepted(&peer).to_bytes()), Ok(accepted(&peer)));
    assert_eq!(PeerRecord::decode(peer.record.encode_to_vec().as_slice()), Ok(peer.record));
}
