//! Switching from the legacy ECDSA engine to the native one, and compatibility with earlier releases.

use crate::harness::{ByParty, Key, Machine, Packet, context, key_2_of_3, party, rng, start_keygen_with};
use crate::legacy::legacy_key;
use crate::reshare::assert_signs_as;
use crate::sessions::Batch;
use secp256k1::{SECP256K1, SecretKey};
use tally_domain::{DerivationPath, EcdsaEngine, Scheme, SecretBytes, Threshold};
use tally_mpc::fault::{BadMessage, Misuse};
use tally_mpc::{Fault, KeyShare, Protocol, SessionContext, batch};

const BOTH: [u8; 2] = [1, 2];
const WRONG_ENGINE: Option<Fault> = Some(Fault::Caller { what: Misuse::Engine });

/// The key of the legacy engine, after the bundle has selected the native one.
fn switched_key() -> Key {
    Key { engine: EcdsaEngine::Native, ..legacy_key() }
}

#[test]
fn legacy_shares_sign_under_the_native_engine_with_the_same_key() {
    assert_signs_as(&legacy_key(), &switched_key(), &BOTH);
}

#[test]
fn native_reshare_stores_only_a_scalar_which_the_legacy_engine_refuses() {
    let old = switched_key();
    let new = old.reshare((2, 2), &[(1, 1), (2, 2)]);
    assert_signs_as(&old, &new, &BOTH);
    let [before, after] = [&old, &new].map(|key| key.shares[&party(1)].to_bytes().unwrap().expose().to_vec());
    assert!(before[0] == 1 && before.len() > 50_000);
    // Five numbers, the public key, two public shares with their count, and the scalar. Each value has a length.
    assert_eq!((after[0], after.len()), (2, 5 + 34 + (1 + 2 * 34) + 33));

    let handshake = new.handshakes(&BOTH).remove(&party(1));
    let back = Key { engine: EcdsaEngine::Legacy, ..new };
    for handshake in [None, handshake] {
        assert_eq!(back.start_signer(Batch::new(&BOTH, 1, 1), party(1), handshake).err(), WRONG_ENGINE);
    }
}

#[test]
fn native_engine_needs_pairings_with_exactly_the_other_signers() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let batch = Batch::new(&BOTH, 1, 1);
    key.pair(&[1, 3]);
    for handshake in [None, key.handshakes(&[1, 3]).remove(&party(1))] {
        assert_eq!(key.start_signer(batch, party(1), handshake).err(), WRONG_ENGINE);
    }
    // A legacy share does not make a native session fall back to the legacy engine.
    assert_eq!(switched_key().start_signer(batch, party(1), None).err(), WRONG_ENGINE);
}

/// Gives party 2 of each session the first message of party 1 of the other.
fn assert_refuse_each_other<M: Machine>(sessions: [(ByParty<M>, Vec<Packet>); 2]) {
    let [(one, first_of_one), (other, first_of_other)] = sessions;
    for (mut machines, queue) in [(one, first_of_other), (other, first_of_one)] {
        let packet = queue.iter().find(|packet| packet.from == party(1)).unwrap();
        let fault = machines.get_mut(&party(2)).unwrap().message(party(1), &packet.bytes).err();
        assert_eq!(fault, Some(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::OtherSession }));
    }
}

#[test]
fn nodes_with_different_engines_never_share_a_session() {
    let keys = [legacy_key(), switched_key()];
    let threshold = Threshold::new(2, 2).unwrap();
    let native = &keys[1];
    let keys = keys.each_ref();
    native.pair(&BOTH);
    assert_refuse_each_other(keys.map(|key| key.start_batch(Batch::new(&BOTH, 1, 1))));
    assert_refuse_each_other(keys.map(|key| key.start_batch(Batch::for_pool(&BOTH, 1, 1))));
    assert_refuse_each_other(keys.map(|key| key.start_reshare(threshold, &[(1, 1), (2, 2)], &mut rng(1))));
    assert_refuse_each_other(keys.map(|key| start_keygen_with(key.engine, key.record.scheme, threshold, 1)));

    // Signers notice it even earlier, because only the native engine sends an offer.
    let malformed = Err(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::Malformed });
    assert_eq!(batch::receive_offer(None, party(1), &native.handshake(1, &BOTH).offer(party(2))), malformed);
    assert_eq!(batch::receive_offer(Some(&mut native.handshake(2, &BOTH)), party(1), &[]), malformed);
}

/// The expected IDs follow the definition in release 0.2.0, whose nodes must be able to join these sessions.
#[test]
fn only_the_native_engine_changes_a_session_id() {
    let id = |scheme, engine| {
        let base = context(Protocol::Sign, scheme, Threshold::new(2, 3).unwrap(), &[party(1), party(3)], 0);
        let path = DerivationPath::parse("m/0/7").unwrap();
        let nonces = [1, 3].map(|i| (party(i), [i; 32])).into();
        SessionContext { engine, path, nonces, ..base }.id().digest().to_string()
    };
    let ecdsa = "ba8348aa9ae6124115f5cad77c2bec67dae0fe2f32ba2a585b6bd0d8e6ae6ceb";
    assert_eq!(id(Scheme::EcdsaSecp256k1, EcdsaEngine::Legacy), ecdsa);
    assert_ne!(id(Scheme::EcdsaSecp256k1, EcdsaEngine::Native), ecdsa);
    for engine in [EcdsaEngine::Legacy, EcdsaEngine::Native] {
        assert_eq!(id(Scheme::Ed25519, engine), "42585b0e10365164af549d800a513b7adedbdd3510c41d2f41b9033d8ffd899c");
    }
}

#[test]
fn ecdsa_share_of_every_release_opens_and_yields_its_scalar() {
    let compat = tally_checkout::path("tests/compat");
    for version in std::fs::read_to_string(compat.join("versions")).unwrap().lines() {
        let examples = std::fs::read_to_string(compat.join(version).join("examples")).unwrap();
        // Party 1 of a 2-of-2 key: version 1, and scheme 1.
        let line = examples.lines().find(|line| line.starts_with("share 0101")).unwrap();
        let stored = hex::decode(line.strip_prefix("share ").unwrap()).unwrap();
        let share = KeyShare::from_bytes(&SecretBytes::new(stored.clone())).unwrap();
        assert!(share.to_bytes().unwrap().expose() == stored, "{version}");
        // The scalar belongs to the first public share, which follows the public key.
        let scalar = SecretKey::from_byte_array(share.bare().scalar().expose().try_into().unwrap()).unwrap();
        assert_eq!(scalar.public_key(SECP256K1).serialize(), stored[41..74], "{version}");
    }
}
