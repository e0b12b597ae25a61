//! Dealing an existing key, the holders' checks, and the reshare that follows.

use crate::harness::{Key, context, input, node, rng, run, to_packets};
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519};
use curve25519_dalek::EdwardsPoint;
use secp256k1::{Keypair, SECP256K1, SecretKey};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::key::import::{Dealt, ImportParams, ImportRequest, ImportTarget, OneTimeKey};
use tally_domain::{Digest, Epoch, KeySpec, Purpose, Scheme, SecretBytes, Threshold, UnixMillis};
use tally_mpc::import::{BadDealing, DealtShare, check_public_shares, deal};
use tally_mpc::{Protocol, reconstruct_key};

const SCHEMES: [Scheme; 3] = [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot];

/// A canonical scalar in either byte order, on both curves.
const SECRET: [u8; 32] = [7; 32];

fn dealt(scheme: Scheme, (t, n): (u32, u32), secret: &[u8], seed: u64) -> Dealt {
    deal(scheme, Threshold::new(t, n).unwrap(), &SecretBytes::new(secret.to_vec()), &mut rng(seed)).unwrap()
}

fn params(scheme: Scheme, (t, n): (u32, u32), dealt: &Dealt) -> ImportParams {
    let spec = KeySpec { scheme, threshold: Threshold::new(t, n).unwrap(), purpose: Purpose::Transaction };
    let holders: Vec<_> = spec.threshold.parties().map(node).collect();
    let cluster = "test".parse().unwrap();
    let tenant = "acme".parse().unwrap();
    let name = "hot".parse().unwrap();
    let target = ImportTarget::new(cluster, tenant, name, spec, holders.clone()).unwrap();
    let key = SigningKey::ed25519(&[1; 32]);
    let cert = Envelope::default();
    let keys =
        holders.into_iter().map(|node| OneTimeKey::sign(target.clone(), node, vec![], UnixMillis(1), &key, &cert));
    ImportParams::new(&ImportRequest::new(keys.collect()).unwrap(), dealt, Digest([5; 32]))
}

/// Imports a key 2 of 3, and checks that the new shares give the same key and differ from the dealt ones.
fn import(scheme: Scheme, secret: &[u8]) -> Key {
    let dealt = dealt(scheme, (2, 3), secret, 1);
    let params = params(scheme, (2, 3), &dealt);
    let threshold = params.target.spec.threshold;
    let session = context(Protocol::Keygen, scheme, threshold, &[], 0).id();
    let mut machines = BTreeMap::new();
    let mut queue = Vec::new();
    let mut rng = rng(2);
    for (party, scalar) in threshold.parties().zip(&dealt.shares) {
        let share = DealtShare::new(&params, &node(party), scalar).unwrap();
        let (machine, first) = share.reshare(session, &mut rng).unwrap();
        machines.insert(party, machine);
        queue.extend(to_packets(party, first));
    }
    let key = Key::from_outputs(Epoch(1), run(machines, queue, 3, |_| {}));
    assert_eq!((&key.record.public_key, key.record.chain_code), (&params.public_key, params.chain_code));
    assert!(key.record.public_shares.iter().all(|share| !params.public_shares.contains(share)));
    let bare: Vec<_> = key.shares.values().skip(1).map(|share| share.bare()).collect();
    assert_eq!(reconstruct_key(&key.record, &bare).unwrap().expose(), secret);
    key
}

#[test]
fn imported_ecdsa_and_ed25519_keys_sign_under_the_original_public_key() {
    let input = input(&[9; 32], "m");
    let original = SecretKey::from_byte_array(SECRET).unwrap().public_key(SECP256K1).serialize();
    let signature = import(Scheme::EcdsaSecp256k1, &SECRET).sign(&[1, 3], &input, 4).0;
    reference_verify_ecdsa(&original, &input.message, &signature);

    let original = EdwardsPoint::mul_base(&curve25519_dalek::Scalar::from_bytes_mod_order(SECRET)).compress();
    let signature = import(Scheme::Ed25519, &SECRET).sign(&[2, 3], &input, 4).0;
    reference_verify_ed25519(original.as_bytes(), &input.message, &signature);
}

#[test]
fn imported_taproot_key_of_either_parity_signs_for_its_output_key() {
    let secret = SecretKey::from_byte_array(SECRET).unwrap();
    let (internal, _) = Keypair::from_secret_key(SECP256K1, &secret).x_only_public_key();
    let tag = Sha256::digest("TapTweak");
    let tweak = Sha256::new().chain_update(tag).chain_update(tag).chain_update(internal.serialize()).finalize();
    let (output, _) = internal.add_tweak(SECP256K1, &secp256k1::Scalar::from_be_bytes(tweak.into()).unwrap()).unwrap();
    let mut prefixes = Vec::new();
    for secret in [secret, secret.negate()] {
        let key = import(Scheme::Taproot, &secret.secret_bytes());
        assert_eq!(key.record.public_key, secret.public_key(SECP256K1).serialize());
        prefixes.push(key.record.public_key[0]);
        let child = input(&[9; 32], "m/0/1");
        let child_key = secp256k1::XOnlyPublicKey::from_byte_array(key.child(&child.path).try_into().unwrap()).unwrap();
        for (input, public_key) in [(input(&[9; 32], "m"), output), (child, child_key)] {
            let signature = secp256k1::schnorr::Signature::from_byte_array(key.sign(&[1, 2], &input, 4).0.to_bytes());
            SECP256K1.verify_schnorr(&signature, &input.message, &public_key).unwrap();
        }
    }
    assert_ne!(prefixes[0], prefixes[1]);
}

#[test]
fn public_shares_must_lie_on_one_polynomial_of_degree_exactly_t_minus_one() {
    for scheme in SCHEMES {
        let good = params(scheme, (4, 5), &dealt(scheme, (4, 5), &SECRET, 1));
        assert_eq!(check_public_shares(&good), Ok(()));
        let dealt_with = |t| check_public_shares(&params(scheme, (4, 5), &dealt(scheme, (t, 5), &SECRET, 1)));
        assert_eq!((dealt_with(3), dealt_with(5)), (Err(BadDealing::Degree), Err(BadDealing::Polynomial)));

        let changed = |change: &dyn Fn(&mut ImportParams)| {
            let mut params = good.clone();
            change(&mut params);
            check_public_shares(&params).unwrap_err()
        };
        let other = dealt(scheme, (4, 5), &[8; 32], 2);
        for i in 0..5 {
            assert_eq!(changed(&|p| p.public_shares[i] = other.public_shares[i].clone()), BadDealing::Polynomial);
        }
        assert_eq!(changed(&|p| p.public_shares.swap(0, 4)), BadDealing::Polynomial);
        assert_eq!(changed(&|p| p.public_key = other.public_key.clone()), BadDealing::Polynomial);
        assert_eq!(changed(&|p| p.public_shares = vec![p.public_key.clone(); 5]), BadDealing::Degree);
        assert_eq!(changed(&|p| p.public_shares.truncate(4)), BadDealing::Point);
        // On Ed25519, zeros encode a point of order four.
        assert_eq!(changed(&|p| p.public_key.fill(0)), BadDealing::Point);
    }
    let mut constant = params(Scheme::Taproot, (2, 2), &dealt(Scheme::Taproot, (2, 2), &SECRET, 1));
    constant.public_shares = vec![constant.public_key.clone(); 2];
    assert_eq!(check_public_shares(&constant), Err(BadDealing::Degree));
}

#[test]
fn holder_accepts_only_its_own_share_and_dealer_only_a_valid_key() {
    for scheme in SCHEMES {
        let again = dealt(scheme, (2, 3), &SECRET, 2);
        let dealt = dealt(scheme, (2, 3), &SECRET, 1);
        let params = params(scheme, (2, 3), &dealt);
        let check = |node: &str, scalar| DealtShare::new(&params, &node.parse().unwrap(), scalar).err();
        assert_eq!(check("node-1", &dealt.shares[0]), None);
        let short = SecretBytes::new(vec![1; 31]);
        for (node, scalar) in [
            ("node-1", &dealt.shares[1]),
            ("node-1", &again.shares[0]),
            ("node-1", &short),
            ("node-9", &dealt.shares[0]),
        ] {
            assert_eq!(check(node, scalar), Some(BadDealing::Share));
        }
        for secret in [vec![0; 32], vec![0xff; 32], vec![7; 33]] {
            assert!(deal(scheme, params.target.spec.threshold, &SecretBytes::new(secret), &mut rng(1)).is_err());
        }
    }
}
