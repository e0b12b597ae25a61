//! Encoding and verification of freezes, and of the majority votes that lift them.

use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::boot::{self, BadSignedMessage, BootCert, BootCertCache, SignedMessage};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::freeze::{
    FREEZE_TYPE, FreezeSpec, LIFTS_MAX, UNFREEZE_TYPE, Unfreeze, UnfreezeCertificate, UnfreezeSpec,
};
use tally_domain::intent::BadIntent;
use tally_domain::quorum::Tolerance;
use tally_domain::roster::{NodeRole, Roster, RosterNode};
use tally_domain::*;

fn name(i: u8) -> NodeName {
    NodeName::parse(&format!("node-{i}")).unwrap()
}

fn hot() -> Scope {
    Scope::Key(KeyName::parse("hot").unwrap())
}

/// A roster of n nodes, and each one's boot key with its certificate.
fn cluster(n: u8) -> (Roster, Vec<(SigningKey, Envelope)>) {
    let identity = |i: u8| SigningKey::ed25519(&[i; 32]);
    let cluster = ClusterId::parse("test").unwrap();
    let nodes = (1..=n).map(|i| RosterNode {
        name: name(i),
        role: NodeRole::Signer,
        address: String::new(),
        identity: identity(i).verifying_key(),
        tls_spki_sha256: String::new(),
        next_tls_spki_sha256: None,
    });
    let boots = (1..=n).map(|i| {
        let key = SigningKey::ed25519(&[100 + i; 32]);
        let cert = BootCert {
            cluster: cluster.clone(),
            node: name(i),
            incarnation: Incarnation(1),
            boot_key: key.verifying_key(),
        };
        (key, identity(i).seal(boot::PAYLOAD_TYPE, cert.to_bytes()))
    });
    let boots = boots.collect();
    let nodes: Vec<_> = nodes.collect();
    let tolerance = Tolerance::default_for(nodes.len(), nodes.len());
    (
        Roster { cluster, nodes, clients: vec![], tolerance, earlier: vec![], boot_cache: BootCertCache::default() },
        boots,
    )
}

fn freeze(scope: Scope) -> Freeze {
    Freeze {
        cluster: ClusterId::parse("test").unwrap(),
        scope,
        id: FreezeId([7; 16]),
        intent: Digest::of(b"intent"),
        time: UnixMillis(1_000),
    }
}

fn unfreeze(ids: &[u8]) -> Unfreeze {
    Unfreeze {
        cluster: ClusterId::parse("test").unwrap(),
        intent: Digest::of(b"intent"),
        lifts: ids.iter().map(|i| FreezeName { by: name(1), id: FreezeId([*i; 16]) }).collect(),
    }
}

fn certificate(vote: &Unfreeze, boots: &[(SigningKey, Envelope)]) -> UnfreezeCertificate {
    UnfreezeCertificate { votes: boots.iter().map(|(key, cert)| vote.sign(key, cert)).collect() }
}

#[test]
fn cluster_freeze_covers_every_key_and_key_freeze_only_that_key() {
    let one = KeyName::parse("hot").unwrap();
    let other = KeyName::parse("all").unwrap();
    assert!(Scope::All.covers(&one) && Scope::All.covers(&other));
    assert!(hot().covers(&one) && !hot().covers(&other));
    // A key may be named `all`, which intents also use for the whole cluster. The two scopes stay distinct.
    let named_all = Scope::Key(other.clone());
    assert!(named_all.covers(&other) && !named_all.covers(&one));
    assert_eq!(named_all.intent_key(), Scope::All.intent_key());
    for scope in [Scope::All, hot(), named_all] {
        assert_eq!(Scope::from_text(&scope.to_text()), Some(scope));
    }
    assert_eq!(Scope::from_text("a b"), None);
}

#[test]
fn s_2_0_every_flipped_byte_of_a_freeze_is_refused() {
    let (roster, boots) = cluster(3);
    for scope in [Scope::All, hot()] {
        let freeze = freeze(scope);
        let good = freeze.sign(&boots[1].0, &boots[1].1);
        assert_eq!(Freeze::verify(&good, &roster), Ok((name(2), freeze.clone())));
        let bytes = good.encode_to_vec();
        for i in 0..bytes.len() {
            for bit in 0..8 {
                let mut bad = bytes.clone();
                bad[i] ^= 1 << bit;
                let Ok(message) = SignedMessage::decode(bad.as_slice()) else { continue };
                // Key ids are unsigned hints. Changing one leaves the content and the signer the same.
                if let Ok(read) = Freeze::verify(&message, &roster) {
                    assert_eq!(read, (name(2), freeze.clone()), "byte {i} bit {bit}");
                }
            }
        }
    }
}

#[test]
fn messages_from_unknown_nodes_or_other_clusters_or_of_other_types_are_rejected() {
    let (roster, boots) = cluster(3);
    let (_, larger) = cluster(4);
    let by_stranger = freeze(Scope::All).sign(&larger[3].0, &larger[3].1);
    assert_eq!(Freeze::verify(&by_stranger, &roster), Err(BadSignedMessage::UnknownNode));
    let borrowed = freeze(Scope::All).sign(&boots[0].0, &boots[1].1);
    assert_eq!(Freeze::verify(&borrowed, &roster), Err(BadSignedMessage::Signature));
    let elsewhere = Freeze { cluster: ClusterId::parse("prod").unwrap(), ..freeze(Scope::All) };
    assert_eq!(Freeze::verify(&elsewhere.sign(&boots[0].0, &boots[0].1), &roster), Err(BadSignedMessage::UnknownNode));
    let wrong_type = SignedMessage::sign(UNFREEZE_TYPE, freeze(Scope::All).to_bytes(), &boots[0].0, &boots[0].1);
    assert!(Freeze::verify(&wrong_type, &roster).is_err() && Unfreeze::verify(&wrong_type, &roster).is_err());
    let short = [freeze(hot()).to_bytes(), vec![0x98, 0x06, 1]].concat();
    let unknown_field = SignedMessage::sign(FREEZE_TYPE, short, &boots[0].0, &boots[0].1);
    assert_eq!(Freeze::verify(&unknown_field, &roster), Err(BadSignedMessage::Malformed));
    assert_eq!(Freeze::verify(&SignedMessage::default(), &roster), Err(BadSignedMessage::Malformed));
}

#[test]
fn unfreeze_requires_a_majority_of_all_nodes() {
    for (n, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (16, 9)] {
        let (roster, boots) = cluster(n);
        assert_eq!(roster.majority(), needed);
        let vote = unfreeze(&[1, 2]);
        for signers in 0..=boots.len() {
            let certificate = certificate(&vote, &boots[..signers]);
            let expected = if signers >= needed { Ok(vote.clone()) } else { Err(BadSignedMessage::Malformed) };
            assert_eq!(certificate.verify(&roster), expected, "{signers} of {n}");
        }
    }
}

#[test]
fn duplicate_or_differing_votes_do_not_form_a_majority() {
    let (roster, boots) = cluster(5);
    let vote = unfreeze(&[1]);
    let mut twice = certificate(&vote, &boots[..2]);
    twice.votes.push(twice.votes[0].clone());
    assert_eq!(twice.verify(&roster), Err(BadSignedMessage::Malformed));
    let mut mixed = certificate(&vote, &boots[..2]);
    mixed.votes.push(unfreeze(&[1, 2]).sign(&boots[2].0, &boots[2].1));
    assert_eq!(mixed.verify(&roster), Err(BadSignedMessage::Malformed));
    let mut frozen = certificate(&vote, &boots[..2]);
    frozen.votes.push(freeze(hot()).sign(&boots[2].0, &boots[2].1));
    assert_eq!(frozen.verify(&roster), Err(BadSignedMessage::Signature));
}

#[test]
fn unfreeze_names_must_be_a_sorted_bounded_non_empty_set() {
    let (roster, boots) = cluster(1);
    let lifts: BTreeSet<FreezeName> =
        (0..=u8::try_from(LIFTS_MAX).unwrap()).map(|i| FreezeName { by: name(1), id: FreezeId([i; 16]) }).collect();
    let open = |vote: &Unfreeze| Unfreeze::verify(&vote.sign(&boots[0].0, &boots[0].1), &roster);
    let mut vote = Unfreeze { lifts, ..unfreeze(&[]) };
    assert_eq!(open(&vote), Err(BadSignedMessage::Malformed));
    vote.lifts.pop_last();
    assert_eq!(open(&vote), Ok((name(1), vote.clone())));
    assert_eq!(open(&unfreeze(&[])), Err(BadSignedMessage::Malformed));

    // The same two names in reverse order are not a valid encoding.
    let one = unfreeze(&[1]).to_bytes();
    let two = unfreeze(&[1, 2]).to_bytes();
    let (head, names) = two.split_at(two.len() - 2 * (two.len() - one.len()));
    let (first, second) = names.split_at(names.len() / 2);
    for order in [[first, second], [second, first], [first, first]] {
        let bytes = [head, order[0], order[1]].concat();
        let verified =
            Unfreeze::verify(&SignedMessage::sign(UNFREEZE_TYPE, bytes.clone(), &boots[0].0, &boots[0].1), &roster);
        assert_eq!(verified.is_ok(), bytes == two);
    }
}

#[test]
fn specs_round_trip_and_invalid_ones_are_rejected() {
    for scope in [Scope::All, hot()] {
        let spec = FreezeSpec { scope: scope.clone() };
        assert_eq!(FreezeSpec::from_bytes(&spec.to_bytes()), Ok(spec.clone()));
        let lifts = unfreeze(&[1, 2]).lifts;
        let lift = UnfreezeSpec { scope, lifts };
        assert_eq!(UnfreezeSpec::from_bytes(&lift.to_bytes()), Ok(lift.clone()));
        assert_eq!(FreezeSpec::from_bytes(&lift.to_bytes()), Err(BadIntent::Field { field: "lifts" }));
        assert_eq!(UnfreezeSpec::from_bytes(&spec.to_bytes()), Err(BadIntent::Field { field: "lifts" }));
    }
    let scope = BadIntent::Field { field: "scope" };
    // Empty input, the cluster scope with a key, the key scope without one, and an unknown scope.
    for bytes in [&[][..], &[8, 1, 18, 1, b'k'], &[8, 2], &[8, 3], &[18, 1, b'k']] {
        assert_eq!(FreezeSpec::from_bytes(bytes), Err(scope.clone()), "{bytes:?}");
    }
    assert_eq!(FreezeSpec::from_bytes(&[8, 1, 24, 1]), Err(BadIntent::NotCanonical));
}
