//! Runs the Wycheproof vectors against the verification that every node applies to a finished signature.

use k256::ecdsa::{RecoveryId, VerifyingKey};
use sha2::{Digest as _, Sha256};
use tally_domain::Scheme;
use tally_mpc::{Signature, verify};
use wycheproof::ecdsa::TestName;
use wycheproof::{TestResult, ecdsa, eddsa};

/// The largest accepted s: half the order of the curve.
const HALF: &str = "7fffffffffffffffffffffffffffffff5d576e7357a4501ddfe92f46681b20a0";

/// The verdict of nodes of earlier releases, which verify with `k256`.
fn k256_accepts(key: &[u8], digest: &[u8], r: [u8; 32], s: [u8; 32], id: u8) -> bool {
    let (Ok(signature), Some(id)) = (k256::ecdsa::Signature::from_scalars(r, s), RecoveryId::from_byte(id)) else {
        return false;
    };
    let recovered = VerifyingKey::recover_from_prehash(digest, &signature, id);
    signature.normalize_s() == signature && recovered.is_ok_and(|found| found.to_sec1_point(true).as_bytes() == key)
}

/// Verifies a signature, and checks that `k256` gives the same verdict.
fn accepts_ecdsa(key: &[u8], digest: &[u8], r: [u8; 32], s: [u8; 32], recovery_id: u8) -> bool {
    let verdict = verify(Scheme::EcdsaSecp256k1, key, digest, &Signature::Ecdsa { r, s, recovery_id });
    assert_eq!(verdict, digest.len() == 32 && k256_accepts(key, digest, r, s, recovery_id));
    verdict
}

/// Returns the number of recovery IDs with which the signature verifies.
fn valid_recovery_ids(key: &[u8], message: &[u8], r: [u8; 32], s: [u8; 32]) -> usize {
    let digest = Sha256::digest(message);
    (0..=u8::MAX).filter(|id| accepts_ecdsa(key, &digest, r, s, *id)).count()
}

fn compressed(point: &[u8]) -> Vec<u8> {
    secp256k1::PublicKey::from_slice(point).unwrap().serialize().to_vec()
}

/// Signatures as r and s in 64 bytes. Wycheproof accepts both high and low s. Nodes accept only low s, with the one
/// matching recovery ID.
#[test]
fn ecdsa_verification_matches_wycheproof() {
    let mut low = 0;
    let mut high = 0;
    let mut invalid = 0;
    for group in ecdsa::TestSet::load(TestName::EcdsaSecp256k1Sha256P1363).unwrap().test_groups {
        let key = compressed(&group.key.key);
        for test in group.tests {
            let Ok(bytes) = <[u8; 64]>::try_from(&test.sig[..]) else {
                assert!(test.result.must_fail(), "{}", test.tc_id);
                continue;
            };
            let r = bytes[..32].try_into().unwrap();
            let s = bytes[32..].try_into().unwrap();
            let is_low = *hex::encode(s) <= *HALF;
            let expected = usize::from(test.result == TestResult::Valid && is_low);
            assert_eq!(valid_recovery_ids(&key, &test.msg, r, s), expected, "{}", test.tc_id);
            match (test.result.must_fail(), is_low) {
                (true, _) => invalid += 1,
                (false, true) => low += 1,
                (false, false) => high += 1,
            }
        }
    }
    assert!(low > 10 && high > 10 && invalid > 10, "{low} {high} {invalid}");
}

/// DER signatures, for which a high s is invalid: it would be a second signature that the signer never made.
#[test]
fn ecdsa_verification_matches_wycheproof_on_malleability() {
    let mut valid = 0;
    let mut invalid = 0;
    for group in ecdsa::TestSet::load(TestName::EcdsaSecp256k1Sha256Bitcoin).unwrap().test_groups {
        let key = compressed(&group.key.key);
        for test in group.tests {
            let Ok(parsed) = k256::ecdsa::Signature::from_der(&test.sig) else {
                assert!(test.result.must_fail(), "{}", test.tc_id);
                continue;
            };
            let bytes: [u8; 64] = parsed.to_bytes().into();
            let r = bytes[..32].try_into().unwrap();
            let s = bytes[32..].try_into().unwrap();
            let expected = test.result == TestResult::Valid;
            assert_eq!(valid_recovery_ids(&key, &test.msg, r, s), usize::from(expected), "{}", test.tc_id);
            if expected { valid += 1 } else { invalid += 1 }
        }
    }
    assert!(valid > 10 && invalid > 10, "{valid} {invalid}");
}

/// Wycheproof has only digests of messages, and only keys in one encoding.
#[test]
fn ecdsa_verification_reduces_the_digest_and_needs_the_compressed_key() {
    let secret = secp256k1::SecretKey::from_byte_array([7; 32]).unwrap();
    let key = secret.public_key(secp256k1::SECP256K1);
    for digest in [[0; 32], [1; 32], secp256k1::constants::CURVE_ORDER, [0xff; 32]] {
        let signature = secp256k1::SECP256K1.sign_ecdsa_recoverable(secp256k1::Message::from_digest(digest), &secret);
        let (id, bytes) = signature.serialize_compact();
        let r = bytes[..32].try_into().unwrap();
        let s = bytes[32..].try_into().unwrap();
        let id = i32::from(id) as u8;
        assert!(accepts_ecdsa(&key.serialize(), &digest, r, s, id));
        assert!(!accepts_ecdsa(&key.serialize(), &digest[1..], r, s, id));
        let negated = key.negate(secp256k1::SECP256K1).serialize();
        for other in [key.serialize_uncompressed().as_slice(), &key.serialize()[1..], &negated, &[]] {
            assert!(!accepts_ecdsa(other, &digest, r, s, id));
        }
    }
}

#[test]
fn ed25519_verification_matches_wycheproof() {
    let mut valid = 0;
    let mut invalid = 0;
    for group in eddsa::TestSet::load(eddsa::TestName::Ed25519).unwrap().test_groups {
        for test in group.tests {
            let parsed = <[u8; 64]>::try_from(&test.sig[..]).ok();
            let accepts = |bytes| verify(Scheme::Ed25519, &group.key.pk, &test.msg, &Signature::Ed25519(bytes));
            let expected = test.result == TestResult::Valid;
            assert_eq!(parsed.is_some_and(accepts), expected, "{}", test.tc_id);
            if expected { valid += 1 } else { invalid += 1 }
        }
    }
    assert!(valid > 10 && invalid > 10, "{valid} {invalid}");
}
