use crate::harness::{context, key_2_of_3, make_key, party, rng, start_keygen};
use tally_domain::{Attempt, Epoch, PartyIndex, Scheme, SecretBytes, Threshold};
use tally_mpc::fault::Misuse;
use tally_mpc::{Fault, KeyShare, Keygen, Protocol};

const ALL: [Scheme; 3] = [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot];

#[test]
fn s_4_1_shares_match_their_record_and_no_other() {
    for scheme in ALL {
        let key = key_2_of_3(scheme);
        for (p, share) in &key.shares {
            assert!(share.matches(&key.record, *p));
            assert_eq!((share.party(), share.scheme(), share.threshold()), (*p, scheme, key.record.threshold));
            assert_eq!(share.public_key(), key.record.public_key);
        }
        let share = &key.shares[&party(1)];
        assert!(!share.matches(&key.record, party(2)));
        let mut other = key.record.clone();
        other.public_shares.swap(0, 1);
        assert!(!share.matches(&other, party(1)));
        let mut other = key.record.clone();
        other.threshold = Threshold::new(3, 3).unwrap();
        assert!(!share.matches(&other, party(1)));
    }
}

#[test]
fn shares_round_trip_and_corrupt_bytes_are_rejected() {
    for scheme in ALL {
        let key = key_2_of_3(scheme);
        let bytes = key.shares[&party(2)].to_bytes().unwrap();
        let again = KeyShare::from_bytes(&bytes).unwrap();
        assert!(again.matches(&key.record, party(2)));
        assert!(again.to_bytes().unwrap().expose() == bytes.expose());
        let corrupt = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut copy = bytes.expose().to_vec();
            change(&mut copy);
            KeyShare::from_bytes(&SecretBytes::new(copy)).err()
        };
        let bad = Some(Fault::Caller { what: Misuse::BadShare });
        assert_eq!(corrupt(&|b| b[0] = 3 - b[0]), bad, "the other version");
        assert_eq!(corrupt(&|b| b[0] = 3), bad, "an unknown version");
        assert_eq!(corrupt(&|b| b[1] = 1 + b[1] % 3), bad, "the next scheme");
        assert_eq!(corrupt(&|b| b[1] = 1 + (b[1] + 1) % 3), bad, "the one after that");
        assert_eq!(corrupt(&|b| b[2] = 3), bad, "another party's index");
        assert_eq!(corrupt(&|b| b.push(0)), bad, "trailing byte");
        assert_eq!(corrupt(&|b| b.truncate(b.len() - 1)), bad, "cut");
        assert_eq!(corrupt(&|b| b.clear()), bad, "empty");
        // Version, scheme, party, t, n, length, then the public key. Only FROST's secret part has a copy to compare.
        if scheme != Scheme::EcdsaSecp256k1 {
            assert_eq!(corrupt(&|b| b[9] ^= 1), bad, "public key");
        }
    }
}

#[test]
fn s_4_1_native_share_is_stored_as_one_scalar_and_no_damaged_byte_goes_unnoticed() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let share = &key.shares[&party(2)];
    let record = &key.record;
    let with_length = |bytes: &[u8]| [&[bytes.len() as u8], bytes].concat();
    // Version, scheme, party, t and n.
    let mut stored = [vec![2, 1, 2, 2, 3], with_length(&record.public_key), vec![3]].concat();
    stored.extend(record.public_shares.iter().flat_map(|point| with_length(point)));
    stored.extend(with_length(share.bare().scalar().expose()));
    assert!(share.to_bytes().unwrap().expose() == stored);
    let scalar_at = stored.len() - 32;
    for (at, bit) in (0..stored.len()).flat_map(|at| [(at, 1), (at, 0x80)]) {
        let mut damaged = stored.clone();
        damaged[at] ^= bit;
        // Damage to the public part can show only against the record, which a node compares before each use.
        if let Ok(share) = KeyShare::from_bytes(&SecretBytes::new(damaged)) {
            assert!(at < scalar_at && !share.matches(record, party(2)), "byte {at}");
        }
    }
    for byte in [0, 0xff] {
        stored[scalar_at..].fill(byte);
        assert!(KeyShare::from_bytes(&SecretBytes::new(stored.clone())).is_err(), "a scalar of bytes {byte}");
    }
}

#[test]
fn three_of_five_keygen_succeeds_in_many_delivery_orders() {
    for (seed, scheme) in (0..15).zip(ALL.into_iter().cycle()) {
        let key = make_key(scheme, 3, 5, seed);
        assert!(key.shares.iter().all(|(p, share)| share.matches(&key.record, *p)));
    }
}

#[test]
fn keys_of_two_sessions_differ_in_everything() {
    for scheme in ALL {
        let a = make_key(scheme, 2, 3, 1).record;
        let b = make_key(scheme, 2, 3, 2).record;
        assert_ne!(a.public_key, b.public_key);
        assert_ne!(a.chain_code, b.chain_code);
        assert_ne!(a.transcript, b.transcript);
    }
}

#[test]
fn rounds_and_missing_parties_are_reported() {
    let threshold = Threshold::new(2, 3).unwrap();
    let (mut machines, queue) = start_keygen(Scheme::Ed25519, threshold, 5);
    let machine = machines.get_mut(&party(1)).unwrap();
    assert_eq!((machine.round(), machine.missing()), (1, vec![party(2), party(3)]));
    let packet = queue.iter().find(|l| l.from == party(3) && l.to == party(1)).unwrap();
    machine.message(packet.from, &packet.bytes, &mut rng(0)).unwrap();
    assert_eq!((machine.round(), machine.missing()), (1, vec![party(2)]));
    let packet = queue.iter().find(|l| l.from == party(2) && l.to == party(1)).unwrap();
    machine.message(packet.from, &packet.bytes, &mut rng(0)).unwrap();
    assert_eq!((machine.round(), machine.missing()), (2, vec![party(2), party(3)]));
}

#[test]
fn non_participant_cannot_start_keygen() {
    let threshold = Threshold::new(2, 3).unwrap();
    let parties: Vec<PartyIndex> = threshold.parties().collect();
    let session = context(Protocol::Keygen, Scheme::Ed25519, threshold, &parties, 1).id();
    let fault = Keygen::start(Scheme::Ed25519, threshold, party(4), session, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Caller { what: Misuse::NotASigner }));
}

#[test]
fn s_3_19_every_part_of_the_context_changes_the_session_id() {
    let threshold = Threshold::new(2, 3).unwrap();
    let parties = [party(1), party(2)];
    let base = context(Protocol::Sign, Scheme::Ed25519, threshold, &parties, 1);
    let mut ids = std::collections::BTreeSet::from([base.id()]);
    let changes: [&dyn Fn(&mut tally_mpc::SessionContext); 15] = [
        &|c| c.protocol = Protocol::Keygen,
        &|c| c.scheme = Scheme::EcdsaSecp256k1,
        &|c| c.cluster = tally_domain::ClusterId::parse("other").unwrap(),
        &|c| c.key = tally_domain::KeyName::parse("cold").unwrap(),
        &|c| c.epoch = Epoch(2),
        &|c| c.threshold = Threshold::new(3, 3).unwrap(),
        &|c| c.parties[0].0 = party(3),
        &|c| c.parties[0].1 = crate::harness::node(party(9)),
        &|c| c.tenant = tally_domain::Tenant::parse("else").unwrap(),
        &|c| c.request.0[0] ^= 1,
        &|c| c.attempt = Attempt(2),
        &|c| c.digest.0[0] ^= 1,
        &|c| c.path = tally_domain::DerivationPath::parse("m/0").unwrap(),
        &|c| c.bundle.0[0] ^= 1,
        &|c| c.nonces.get_mut(&party(2)).unwrap()[0] ^= 1,
    ];
    for change in changes {
        let mut context = base.clone();
        change(&mut context);
        ids.insert(context.id());
    }
    assert_eq!(ids.len(), changes.len() + 1);
}
