//! Signature verification and hashing against published vectors and against a second implementation.

use p256::ecdsa::signature::hazmat::{PrehashSigner as _, PrehashVerifier as _};
use sha2::{Digest as _, Sha256};
use tally_domain::{Digest, PublicKey, ed25519};

/// Key, message and signature of tests 1 to 3 in RFC 8032, section 7.1.
const RFC_8032: [(&str, &[u8], &str); 3] = [
    (
        "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
        &[],
        "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155\
         5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b",
    ),
    (
        "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c",
        &[0x72],
        "92a009a9f0d4cab8720e820b5f642540a2b27b5416503f8fb3762223ebdb69da\
         085ac1e43e15996e458f3613d0f11d8c387b2eaeb4302aeeb00d291612bb0c00",
    ),
    (
        "fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025",
        &[0xaf, 0x82],
        "6291d657deec24024827e69c3abe01a30ce548a284743a445e3680d7db5ac3ac\
         18ff9b538d16f290ae67f760984dc6594a7c15e9716ed28dc027beceea1ec40a",
    ),
];

#[test]
fn ed25519_accepts_the_examples_of_rfc_8032() {
    for (key, message, signature) in RFC_8032 {
        let key = hex::decode(key).unwrap().try_into().unwrap();
        let signature = hex::decode(signature).unwrap().try_into().unwrap();
        assert!(ed25519::verify(&key, message, &signature));
        assert!(!ed25519::verify(&key, b"another message", &signature));
    }
}

#[test]
fn p256_gives_the_verdicts_of_the_p256_crate_for_low_s() {
    let order = hex::decode("ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551").unwrap();
    // A digest is reduced modulo the group's order, so the first two are the same to ECDSA.
    let edges: [[u8; 32]; 3] = [[0; 32], order.try_into().unwrap(), [0xff; 32]];
    let digests: Vec<_> = edges.into_iter().chain((0..3).map(|seed| Digest::of(&[seed]).0)).collect();
    for (seed, digest) in digests.iter().enumerate() {
        let secret = p256::ecdsa::SigningKey::from_slice(&Digest::of(&seed.to_le_bytes()).0).unwrap();
        let key = PublicKey::P256(*secret.verifying_key());
        let signature: p256::ecdsa::Signature = secret.sign_prehash(digest).unwrap();
        let valid = signature.normalize_s().to_bytes().to_vec();
        key.verify(digest, &valid).unwrap();
        let negated = p256::ecdsa::Signature::from_scalars(*signature.r(), -*signature.s()).unwrap();
        let (r, s) = valid.split_at(32);
        let modified = edges.iter().flat_map(|edge| [[r, edge].concat(), [&edge[..], s].concat()]);
        for candidate in modified.chain([valid.clone(), [s, r].concat(), negated.to_bytes().to_vec()]) {
            for digest in &digests {
                let expected = p256::ecdsa::Signature::from_slice(&candidate).is_ok_and(|parsed| {
                    parsed.normalize_s() == parsed && secret.verifying_key().verify_prehash(digest, &parsed).is_ok()
                });
                assert_eq!(key.verify(digest, &candidate).is_ok(), expected, "key {seed}, {candidate:02x?}");
            }
        }
    }
}

#[test]
fn digest_is_sha_256_at_every_length_of_padding() {
    let bytes: Vec<u8> = (0..=200).collect();
    for length in 0..bytes.len() {
        assert_eq!(Digest::of(&bytes[..length]).0[..], Sha256::digest(&bytes[..length])[..]);
    }
}
