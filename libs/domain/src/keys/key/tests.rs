//! Tests of the certificates that create a key, give it new shares and retire it.

use super::change::{ShareChange, ShareChangeParams};
use super::end::{KeyRetirement, RetirementCertificate, RetirementVote};
use super::epoch::{EpochCertificate, EpochVote};
use super::*;
use crate::base::ids::Incarnation;
use crate::cluster::boot::{self, BootCert, BootCertCache};
use crate::cluster::quorum::Tolerance;
use crate::cluster::roster::{NodeRole, RosterNode};
use crate::request::intent::Action;
use tally_formats::ShareChangeBody;

const HOLDERS: &[u8] = &[1, 2, 3];

fn name(node: u8) -> NodeName {
    NodeName::parse(&format!("node-{node}")).unwrap()
}

fn identity(node: u8) -> SigningKey {
    SigningKey::ed25519(&[node; 32])
}

/// Five nodes, of which three are a majority and four are a quorum.
fn roster() -> Roster {
    let node = |node: u8| RosterNode {
        name: name(node),
        role: NodeRole::Signer,
        address: String::new(),
        identity: identity(node).verifying_key(),
        tls_spki_sha256: String::new(),
        next_tls_spki_sha256: None,
    };
    Roster {
        cluster: ClusterId::parse("test").unwrap(),
        nodes: (1..=5).map(node).collect(),
        clients: Vec::new(),
        tolerance: Tolerance { faulty: 1, restored: 0 },
        earlier: Vec::new(),
        boot_cache: BootCertCache::default(),
    }
}

fn signed_by(nodes: &[u8], sign: impl Fn(&SigningKey, &Envelope) -> SignedMessage) -> Vec<SignedMessage> {
    let message = |node: &u8| {
        let key = SigningKey::ed25519(&[100 + *node; 32]);
        let cluster = ClusterId::parse("test").unwrap();
        let cert = BootCert { cluster, node: name(*node), incarnation: Incarnation(1), boot_key: key.verifying_key() };
        sign(&key, &identity(*node).seal(boot::PAYLOAD_TYPE, cert.to_bytes()))
    };
    nodes.iter().map(message).collect()
}

fn record() -> KeyRecord {
    KeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: KeyName::parse("hot").unwrap(),
        tenant: Tenant::parse("acme").unwrap(),
        request_id: RequestId([1; 16]),
        scheme: Scheme::Ed25519,
        purpose: Purpose::Message,
        threshold: Threshold::new(2, 3).unwrap(),
        epoch: Epoch(2),
        participants: HOLDERS.iter().copied().map(name).collect(),
        public_key: vec![2; 32],
        public_shares: vec![vec![3; 32]; 3],
        chain_code: Digest([4; 32]),
        transcript: Digest([5; 32]),
        imported: false,
    }
}

fn record_of_another_session() -> KeyRecord {
    KeyRecord { transcript: Digest([6; 32]), ..record() }
}

fn key_certificate(record: &KeyRecord, nodes: &[u8]) -> KeyCertificate {
    KeyCertificate { signed_records: signed_by(nodes, |key, cert| record.sign(key, cert)) }
}

#[test]
fn a_key_needs_the_same_record_from_exactly_its_holders() {
    let verify = |nodes: &[u8]| key_certificate(&record(), nodes).verify(&roster()).ok();
    assert_eq!(verify(HOLDERS), Some(record()));
    assert_eq!(verify(&[]), None);
    assert_eq!(verify(&[1, 2]), None, "a holder is missing");
    assert_eq!(verify(&[1, 2, 4]), None, "another node replaces a holder");
    assert_eq!(verify(&[1, 2, 3, 4]), None, "another node signs too");
    assert_eq!(verify(&[1, 2, 3, 3]), None, "a holder signs twice");

    let mut mixed = key_certificate(&record(), &[1, 2]);
    mixed.signed_records.extend(key_certificate(&record_of_another_session(), &[3]).signed_records);
    assert!(mixed.verify(&roster()).is_err());
}

#[test]
fn a_record_has_one_position_for_each_holder() {
    let repeated_holder = KeyRecord { participants: vec![name(1), name(2), name(2)], ..record() };
    let missing_holder = KeyRecord { participants: vec![name(1), name(2)], ..record() };
    let missing_share = KeyRecord { public_shares: vec![vec![3; 32]; 2], ..record() };
    for wrong in [repeated_holder, missing_holder, missing_share] {
        assert!(KeyRecord::from_bytes(&wrong.to_bytes()).is_err(), "{wrong:?}");
    }
}

#[test]
fn new_shares_need_a_quorum_and_all_new_holders_for_the_same_record() {
    let vote = EpochVote { record: record(), request_id: RequestId([7; 16]), intent: Digest([8; 32]) };
    let votes = |nodes: &[u8]| signed_by(nodes, |key, cert| vote.sign(key, cert));
    let verify = |holders, votes| EpochCertificate { holders, votes }.verify(&roster()).ok();
    let all_holders = || key_certificate(&record(), HOLDERS);
    let quorum = || votes(&[1, 2, 3, 4]);

    assert_eq!(verify(all_holders(), quorum()), Some(vote.clone()));
    assert_eq!(verify(all_holders(), votes(&[1, 2, 3])), None, "a majority is not a quorum");
    assert_eq!(verify(all_holders(), votes(&[1, 2, 3, 3])), None, "a node votes twice");
    assert_eq!(verify(key_certificate(&record(), &[1, 2]), quorum()), None, "a holder is missing");
    assert_eq!(verify(key_certificate(&record_of_another_session(), HOLDERS), quorum()), None);

    let other_vote = EpochVote { intent: Digest([9; 32]), ..vote.clone() };
    let mut mixed = votes(&[1, 2, 3]);
    mixed.extend(signed_by(&[4], |key, cert| other_vote.sign(key, cert)));
    assert_eq!(verify(all_holders(), mixed), None);
}

#[test]
fn a_retirement_needs_the_same_vote_from_a_majority_that_cannot_all_be_malicious() {
    let KeyRecord { cluster, name: key, tenant, request_id, .. } = record();
    let stage = KeyRetirement::Retire;
    let digest = Digest([8; 32]);
    let vote = RetirementVote { cluster, key, record: digest, stage, tenant, request_id, intent: digest };
    let votes = |nodes: &[u8]| signed_by(nodes, |key, cert| vote.sign(key, cert));
    let verify = |votes, roster: Roster| RetirementCertificate { votes }.verify(&roster).ok();

    assert_eq!(verify(votes(&[1, 4, 5]), roster()), Some(vote.clone()));
    assert_eq!(verify(votes(&[1, 4]), roster()), None);
    assert_eq!(verify(votes(&[1, 4, 4]), roster()), None, "a node votes twice");

    let three_malicious = || Roster { tolerance: Tolerance { faulty: 3, restored: 0 }, ..roster() };
    assert_eq!(verify(votes(&[1, 4, 5]), three_malicious()), None);
    assert_eq!(verify(votes(&[1, 2, 4, 5]), three_malicious()), Some(vote.clone()));

    // The result is read from the first vote, so one node must not be able to turn a retirement into a destruction.
    let destruction = RetirementVote { stage: KeyRetirement::Destroy, ..vote.clone() };
    let mut mixed = signed_by(&[2], |key, cert| destruction.sign(key, cert));
    mixed.extend(votes(&[1, 4, 5]));
    assert_eq!(verify(mixed, roster()), None);
}

#[test]
fn a_change_of_shares_has_one_encoding() {
    let read = |action, t, nodes: &[u8]| {
        let nodes = nodes.iter().map(|node| name(*node).to_string()).collect();
        let bytes = ShareChangeBody { from: 1, t, nodes }.encode_to_vec();
        ShareChangeParams::from_bytes(action, &bytes).ok().map(|params| params.change)
    };
    assert_eq!(read(Action::RepairKey, 0, &[1, 2]), Some(ShareChange::Repair([name(1), name(2)].into())));
    assert_eq!(read(Action::RepairKey, 0, &[2, 1]), None, "unsorted names");
    assert_eq!(read(Action::RepairKey, 0, &[1, 1]), None, "a repeated name");
    assert_eq!(read(Action::RepairKey, 2, &[1, 2]), None, "a repair has no threshold");
    assert_eq!(read(Action::RefreshKey, 0, &[1]), None, "a refresh has no names");
}
