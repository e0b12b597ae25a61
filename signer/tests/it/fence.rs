//! Tests the state that peers keep about a node, when they fence it, and that only its own signatures can stop it.

use crate::world::*;
use prost::Message as _;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::merkle::{Frontier, consistency_proof, leaf_hash, root};
use tally_domain::boot::BootCert;
use tally_domain::ports::store::PeerHead;
use tally_domain::restored::{Acceptance, LastLeaf, Start};
use tally_domain::{Digest, Incarnation};
use tally_signer::boot::BootIdentity;
use tally_signer::fence::{
    CurrentState, FenceReason, GreetingContent, GreetingVerdict, Kept, LostState, Proof, Signed, find_lost_state,
    may_resume,
};

fn leaves(n: u64, of: &str) -> Vec<Digest> {
    (0..n).map(|i| leaf_hash(format!("{of} {i}").as_bytes())).collect()
}

fn log(w: &World, leaves: &[Digest]) -> (Checkpoint, String) {
    let mut frontier = Frontier::new();
    leaves.iter().for_each(|leaf| frontier.append(*leaf));
    let log = Checkpoint::of(&w.bundle.roster().cluster, &name(0), &frontier);
    let origin = origin(&w.bundle.roster().cluster, &name(0));
    let note = log.with_signature(&origin, &w.identity(0).verifying_key(), &w.identity(0).sign(&log.unsigned_note()));
    (log, note)
}

/// A peer's state about node 1, after that node's fifth incarnation has shown this log.
struct Peer {
    kept: Kept,
    head: PeerHead,
    last: Incarnation,
}

impl Peer {
    fn of(w: &World, boot: &BootIdentity, leaves: &[Digest]) -> Self {
        let (log, checkpoint) = log(w, leaves);
        let mut kept = Kept::default();
        kept.keep_greeted(&cert(w, boot), boot.cert(), &[]);
        kept.signed.checkpoint = checkpoint;
        Self { kept, head: PeerHead { size: log.size, root: log.root, fenced: false }, last: boot.incarnation }
    }

    fn judges(&self, w: &World, boot: &BootIdentity, leaves: &[Digest], proof: Option<Proof>) -> GreetingVerdict {
        self.told(w, boot, &[], leaves, proof)
    }

    fn told(
        &self,
        w: &World,
        boot: &BootIdentity,
        earlier: &[Start],
        leaves: &[Digest],
        proof: Option<Proof>,
    ) -> GreetingVerdict {
        let (cert, (log, _)) = (cert(w, boot), log(w, leaves));
        let greeted = GreetingContent { cert: &cert, earlier, log: &log, proof: proof.as_ref() };
        self.kept.judge(w.bundle.roster(), Some(self.last), Some(&self.head), &greeted)
    }
}

fn cert(w: &World, boot: &BootIdentity) -> BootCert {
    BootCert::open(boot.cert(), w.bundle.roster()).unwrap()
}

fn proof(from: u64, leaves: &[Digest]) -> Option<Proof> {
    Some(Proof { from, hashes: consistency_proof(leaves, from).unwrap() })
}

#[test]
fn grown_log_must_extend_the_previously_seen_log() {
    let w = World::new();
    let (boot, old, other) = (w.started(0, 5, 50), leaves(20, "old"), leaves(30, "other"));
    let peer = Peer::of(&w, &boot, &old[..12]);
    assert_eq!(peer.judges(&w, &boot, &old, proof(12, &old)), GreetingVerdict::Good);
    assert_eq!(peer.judges(&w, &boot, &other, proof(12, &other)), GreetingVerdict::Fence(FenceReason::OtherLog));
    assert_eq!(peer.judges(&w, &boot, &old[..12], proof(12, &old[..12])), GreetingVerdict::Good);
    assert_eq!(peer.judges(&w, &boot, &other[..12], None), GreetingVerdict::Fence(FenceReason::OtherLog));
    assert_eq!(peer.judges(&w, &boot, &old[..11], None), GreetingVerdict::Fence(FenceReason::Shorter));
    // Until a node knows how much the peer has seen, it proves nothing, and the peer keeps its stored state.
    assert_eq!(peer.judges(&w, &boot, &old, proof(0, &old)), GreetingVerdict::Unproven);
    // Nodes of the first release show no proofs.
    assert_eq!(peer.judges(&w, &boot, &other, None), GreetingVerdict::Good);
}

#[test]
fn late_heartbeat_is_ignored_and_a_second_key_for_an_incarnation_is_fenced_as_a_copy() {
    let w = World::new();
    let (fifth, sixth, seventh) = (w.started(0, 5, 50), w.started(0, 6, 60), w.started(0, 7, 70));
    let log = leaves(20, "log");
    let mut peer = Peer::of(&w, &fifth, &log[..12]);
    // The peer learns of the sixth incarnation only from the seventh.
    peer.kept.keep_greeted(&cert(&w, &seventh), seventh.cert(), &[fifth.start(), sixth.start()]);
    peer.last = Incarnation(7);
    for late in [&fifth, &sixth] {
        assert_eq!(peer.judges(&w, late, &log[..5], None), GreetingVerdict::Late);
    }
    for (incarnation, less) in
        [(5, FenceReason::Copy), (6, FenceReason::Copy), (7, FenceReason::Copy), (4, FenceReason::EarlierStart)]
    {
        let copy = w.started(0, incarnation, 99);
        assert_eq!(peer.judges(&w, &copy, &log, None), GreetingVerdict::Fence(less), "{incarnation}");
    }
    // A restored node restarts until its incarnation exceeds any that the peer has seen. Its list of earlier starts
    // exposes it.
    let (eighth, restored) = (w.started(0, 8, 99), w.started(0, 6, 98).start());
    assert_eq!(peer.told(&w, &eighth, &[restored], &log, None), GreetingVerdict::Fence(FenceReason::EarlierStart));
    // State from a release that stored only incarnation numbers.
    let old = Peer { kept: Kept::default(), ..peer };
    assert_eq!(old.judges(&w, &seventh, &log, None), GreetingVerdict::Good);
    assert_eq!(old.judges(&w, &sixth, &log, None), GreetingVerdict::Fence(FenceReason::EarlierStart));
}

#[test]
fn later_incarnation_must_have_the_log_entry_sent_with_the_last_vote() {
    let w = World::new();
    let (fifth, sixth, log) = (w.started(0, 5, 50), w.started(0, 6, 60), leaves(20, "log"));
    let mut peer = Peer::of(&w, &fifth, &log[..12]);
    let leaf = LastLeaf { index: 14, hash: log[14] };
    peer.kept.signed.leaf = Some(leaf.sign(fifth.key(), fifth.cert()));
    // A vote may overtake a heartbeat of the same incarnation.
    assert_eq!(peer.judges(&w, &fifth, &log[..13], None), GreetingVerdict::Good);
    assert_eq!(peer.judges(&w, &sixth, &log[..13], None), GreetingVerdict::Fence(FenceReason::Shorter));
    assert_eq!(peer.judges(&w, &sixth, &log[..15], None), GreetingVerdict::Good);
}

#[test]
fn node_stops_only_on_its_own_signature_over_state_that_it_lacks() {
    let w = World::new();
    let (fifth, sixth, log_) = (w.started(0, 5, 50), w.started(0, 6, 60), leaves(20, "log"));
    let own = |boot: &BootIdentity, has: &[Digest], signed: &Signed| {
        let opened = signed.open(&name(0), w.bundle.roster());
        let at = |n: u64| usize::try_from(n).unwrap();
        let own = CurrentState {
            start: boot.start(),
            size: has.len() as u64,
            leaf: opened.leaf.as_ref().and_then(|(_, leaf)| has.get(at(leaf.index)).copied()),
            root: opened.log.as_ref().and_then(|log| has.get(..at(log.size)).map(root)),
        };
        find_lost_state(&opened, &own)
    };
    let leaf = LastLeaf { index: 14, hash: log_[14] };
    let signed = Signed {
        checkpoint: log(&w, &log_[..12]).1,
        leaf: Some(leaf.sign(fifth.key(), fifth.cert())),
        boot_certs: vec![fifth.cert().clone()],
    };
    assert_eq!(own(&fifth, &log_, &signed), None);
    assert_eq!(own(&sixth, &log_, &signed), None);
    let (mut written_on, mut lost) = (log_[..10].to_vec(), log_[..14].to_vec());
    written_on.extend(leaves(20, "new"));
    lost.extend(leaves(3, "new"));
    assert_eq!(own(&sixth, &written_on, &signed), Some(LostState::Leaf(14)));
    assert_eq!(own(&sixth, &lost, &signed), Some(LostState::Leaf(14)));
    assert_eq!(own(&sixth, &log_[..14], &signed), Some(LostState::Leaves(15)));
    assert_eq!(own(&sixth, &written_on, &Signed { leaf: None, ..signed.clone() }), Some(LostState::Log(12)));
    assert_eq!(own(&sixth, &log_[..3], &Signed { leaf: None, ..signed.clone() }), Some(LostState::Leaves(12)));
    assert_eq!(own(&w.started(0, 5, 99), &log_, &signed), Some(LostState::Start(Incarnation(5))));

    // Evidence that the node did not sign, or that was altered, is ignored.
    let peer = w.started(1, 9, 90);
    let made_up = Signed {
        checkpoint: signed.checkpoint.replace("\n12\n", "\n99\n"),
        leaf: Some(LastLeaf { index: 99, hash: log_[0] }.sign(peer.key(), peer.cert())),
        boot_certs: vec![peer.cert().clone()],
    };
    assert_ne!(made_up.checkpoint, signed.checkpoint);
    assert_eq!(own(&sixth, &log_[..3], &made_up), None);
    let stolen = Signed { leaf: Some(LastLeaf { index: 99, hash: log_[0] }.sign(peer.key(), fifth.cert())), ..made_up };
    assert_eq!(own(&sixth, &log_[..3], &stolen), None);
}

#[test]
fn restored_node_resumes_once_accepted_by_the_peers_ahead_of_it_or_a_majority() {
    let peer = |ahead, agrees| Kept { ahead, agrees, ..Kept::default() };
    let (ahead, agrees, silent) = (peer(true, false), peer(false, true), peer(false, false));
    let may = |peers: &[&Kept]| may_resume(peers.iter().copied(), peers.len() + 1);
    assert!(may(&[&silent, &silent]) && may(&[&agrees, &agrees]) && may(&[&ahead, &agrees]));
    assert!(!may(&[&ahead, &silent]) && !may(&[&ahead, &agrees, &silent, &silent]));
    assert!(may(&[&ahead, &agrees, &agrees, &silent]));
}

#[test]
fn operator_acceptance_records_the_log_size_and_starts_seen() {
    let w = World::new();
    let (fifth, log) = (w.started(0, 5, 50), leaves(20, "log"));
    let mut peer = Peer::of(&w, &fifth, &log[..12]);
    let accepted = |peer: &Peer| peer.kept.acceptance(&name(0), Some(&peer.head), NOW);
    assert_eq!((accepted(&peer).leaves, accepted(&peer).starts), (12, vec![fifth.start()]));
    peer.kept.signed.leaf = Some(LastLeaf { index: 14, hash: log[14] }.sign(fifth.key(), fifth.cert()));
    assert_eq!(accepted(&peer).leaves, 15);
    assert_eq!(Acceptance::from_bytes(&accepted(&peer).to_bytes()), Ok(accepted(&peer)));
    assert_eq!(Kept::decode(peer.kept.encode_to_vec().as_slice()), Ok(peer.kept));
}
