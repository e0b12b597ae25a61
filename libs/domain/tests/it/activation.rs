//! Encoding and verification of votes, vetoes and quorum certificates for policy bundles.

use prost::Message as _;
use tally_domain::activation::{
    BUNDLE_VETO_TYPE, BUNDLE_VOTE_TYPE, BundleCertificate, BundleName, BundleVeto, BundleVote, VetoParams,
};
use tally_domain::boot::{self, BadSignedMessage, BootCert, BootCertCache, SignedMessage};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::quorum::Tolerance;
use tally_domain::roster::{NodeRole, Roster, RosterNode};
use tally_domain::*;

fn name(i: u8) -> NodeName {
    NodeName::parse(&format!("node-{i}")).unwrap()
}

/// A roster of three signers and so many witnesses, and each one's boot key with its certificate.
fn cluster(witnesses: u8) -> (Roster, Vec<(SigningKey, Envelope)>) {
    let identity = |i: u8| SigningKey::ed25519(&[i; 32]);
    let cluster = ClusterId::parse("test").unwrap();
    let n = 3 + witnesses;
    let node = |i: u8| RosterNode {
        name: name(i),
        role: if i <= 3 { NodeRole::Signer } else { NodeRole::Witness },
        address: String::new(),
        identity: identity(i).verifying_key(),
        tls_spki_sha256: String::new(),
        next_tls_spki_sha256: None,
    };
    let boot = |i: u8| {
        let key = SigningKey::ed25519(&[100 + i; 32]);
        let boot_key = key.verifying_key();
        let cert = BootCert { cluster: cluster.clone(), node: name(i), incarnation: Incarnation(1), boot_key };
        (key, identity(i).seal(boot::PAYLOAD_TYPE, cert.to_bytes()))
    };
    let boots = (1..=n).map(boot).collect();
    let tolerance = Tolerance::default_for(3, n.into());
    (
        Roster {
            cluster: cluster.clone(),
            nodes: (1..=n).map(node).collect(),
            clients: vec![],
            tolerance,
            earlier: vec![],
            boot_cache: BootCertCache::default(),
        },
        boots,
    )
}

fn bundle(version: u64) -> BundleName {
    BundleName { version, digest: Digest::of(&version.to_be_bytes()) }
}

fn vote(version: u64) -> BundleVote {
    let cluster = ClusterId::parse("test").unwrap();
    BundleVote { cluster, previous: bundle(1).digest, bundle: bundle(version), excluded: [].into(), round: 0 }
}

fn votes(boots: &[(SigningKey, Envelope)], which: &[usize], vote: &BundleVote) -> Vec<SignedMessage> {
    which.iter().map(|i| vote.sign(&boots[*i].0, &boots[*i].1)).collect()
}

#[test]
fn votes_and_vetoes_are_bound_to_their_node_and_have_one_encoding() {
    let (roster, boots) = cluster(0);
    let (key, cert) = &boots[1];
    let signed_vote = vote(2).sign(key, cert);
    assert_eq!(BundleVote::verify(&signed_vote, &roster), Ok((name(2), vote(2))));
    let veto = BundleVeto {
        cluster: roster.cluster.clone(),
        bundle: bundle(2),
        intent: Digest::of(b"intent"),
        time: UnixMillis(5),
    };
    let message = veto.sign(key, cert);
    assert_eq!(BundleVeto::verify(&message, &roster), Ok((name(2), veto.clone())));
    // A vote never verifies as a veto, or a veto as a vote.
    assert!(BundleVeto::verify(&signed_vote, &roster).is_err());
    assert!(BundleVote::verify(&message, &roster).is_err());
    let other = Roster { cluster: ClusterId::parse("other").unwrap(), ..roster.clone() };
    assert!(BundleVote::verify(&signed_vote, &other).is_err());
    // Changing a signed byte breaks the signature. A signed message with unknown fields is malformed.
    let longer = [vote(2).to_bytes(), vec![0xf8, 1, 1]].concat();
    let unknown = SignedMessage::sign(BUNDLE_VOTE_TYPE, longer, key, cert);
    assert_eq!(BundleVote::verify(&unknown, &roster), Err(BadSignedMessage::Malformed));
    let short = SignedMessage::sign(BUNDLE_VETO_TYPE, vec![8, 1], key, cert);
    assert_eq!(BundleVeto::verify(&short, &roster), Err(BadSignedMessage::Malformed));
    let bytes = signed_vote.encode_to_vec();
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        let read = SignedMessage::decode(flipped.as_slice()).ok();
        let verified = read.and_then(|s| BundleVote::verify(&s, &roster).ok());
        assert!(verified.is_none_or(|message| message == (name(2), vote(2))), "byte {at}");
    }
}

#[test]
fn s_2_3_certificate_requires_identical_votes_from_a_quorum() {
    for (witnesses, enough, few) in [(0, &[0, 1, 2][..], &[0, 1][..]), (2, &[0, 2, 3, 4], &[0, 1, 2])] {
        let (roster, boots) = cluster(witnesses);
        let certificate = |votes| BundleCertificate { votes };
        assert_eq!(certificate(votes(&boots, enough, &vote(2))).verify(&roster), Ok(vote(2)));
        let refused = |votes| certificate(votes).verify(&roster).unwrap_err();
        assert_eq!(refused(votes(&boots, few, &vote(2))), BadSignedMessage::Malformed);
        assert_eq!(refused(Vec::new()), BadSignedMessage::Malformed);
        // A duplicate vote, and a vote for a different bundle.
        let twice = [votes(&boots, few, &vote(2)), votes(&boots, &[0], &vote(2))].concat();
        assert_eq!(refused(twice), BadSignedMessage::Malformed);
        let mixed = [votes(&boots, few, &vote(2)), votes(&boots, &enough[few.len()..], &vote(3))].concat();
        assert_eq!(refused(mixed), BadSignedMessage::Malformed);
    }
}

#[test]
fn veto_spec_is_parsed_strictly() {
    let spec = VetoParams { bundle: bundle(7) };
    assert_eq!(VetoParams::from_bytes(&spec.to_bytes()), Ok(spec));
    assert_eq!(VetoParams::intent_key().unwrap().as_str(), "policy");
    for bad in [Vec::new(), vec![8, 7], [spec.to_bytes(), vec![0x18, 1]].concat()] {
        assert!(VetoParams::from_bytes(&bad).is_err());
    }
}

#[test]
fn remaining_nodes_certify_without_a_lost_node_and_a_replaced_machine_cannot_vote() {
    let (roster, boots) = cluster(0);
    let without = |gone: &[u8]| BundleVote { excluded: gone.iter().map(|i| name(*i)).collect(), ..vote(2) };
    let certificate = |which: &[usize], gone: &[u8]| BundleCertificate { votes: votes(&boots, which, &without(gone)) };
    assert_eq!(certificate(&[0, 1], &[3]).verify(&roster), Ok(without(&[3])));
    for (which, gone) in [(&[0, 1][..], &[][..]), (&[0, 2], &[3]), (&[0], &[2, 3]), (&[0, 1], &[9])] {
        assert!(certificate(which, gone).verify(&roster).is_err(), "{which:?} without {gone:?}");
    }
    let mut nodes = roster.nodes.clone();
    nodes[2].identity = SigningKey::ed25519(&[33; 32]).verifying_key();
    let next = roster.successor(nodes, roster.tolerance);
    let old = certificate(&[0, 1, 2], &[]);
    assert_eq!(next.verify_with_history(|past| old.verify(past)), Ok(vote(2)));
    assert_eq!(old.verify(&next), Err(BadSignedMessage::Signature));
}

#[test]
fn a_certificate_has_only_votes_and_only_those_of_one_round() {
    use tally_domain::activation::rounds::VoteKind;
    let (roster, boots) = cluster(0);
    let in_round = |round| BundleVote { round, ..vote(2) };
    let with_third = |third| {
        BundleCertificate { votes: [votes(&boots, &[0, 1], &in_round(1)), vec![third]].concat() }.verify(&roster)
    };
    let (key, cert) = &boots[2];
    assert_eq!(with_third(in_round(1).sign(key, cert)), Ok(in_round(1)));
    assert!(with_third(in_round(0).sign(key, cert)).is_err());
    assert!(with_third(in_round(2).sign(key, cert)).is_err());
    assert!(with_third(in_round(1).sign_ready(VoteKind::Repeatable, key, cert)).is_err());
}
