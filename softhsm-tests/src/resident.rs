//! Tests of signing keys that are stored whole in the HSM: creation, signing, destruction and attributes.

use crate::kind::{Kind, TestHsm};
use crate::process::wait;
use aws_lc_rs::digest::{SHA384, SHA512, digest};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::Path;
use tally_domain::algorithm::{Algorithm, RsaSize};
use tally_domain::spki::Parts;
use tally_domain::{Digest, ExactHsmScheme, HsmPublicKey};
use tally_hsm_adapter::Pkcs11Hsm;
use tally_ports::hsm::{BreakerState, Hsm, HsmError, ObjectId};

/// The schemes that the module offers, each with an ID that is the same for every module. RSA-4096 takes long to
/// generate, so only the test of backups has it.
fn supported_schemes<K: Kind>() -> impl Iterator<Item = (u8, ExactHsmScheme)> {
    (1..)
        .zip(ExactHsmScheme::ALL.iter().copied())
        .filter(|(_, scheme)| K::SCHEMES.contains(scheme))
        .filter(|(_, scheme)| !matches!(scheme.algorithm(), Algorithm::Rsa(RsaSize::Bits4096, _)))
}

fn id(n: u8) -> ObjectId {
    ObjectId([n; 16])
}

fn private_key(session: &Session, n: u8) -> ObjectHandle {
    let expected = [Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Id(vec![n; 16])];
    let found = session.find_objects(&expected).unwrap();
    assert_eq!(found.len(), 1);
    found[0]
}

fn to_sign(scheme: ExactHsmScheme, message: &[u8]) -> Vec<u8> {
    match scheme {
        ExactHsmScheme::Ed25519 => message.to_vec(),
        ExactHsmScheme::EcdsaP384 => digest(&SHA384, message).as_ref().to_vec(),
        _ => Digest::of(message).0.to_vec(),
    }
}

/// Verifies with libraries that the adapter does not use: AWS-LC and libsecp256k1.
fn verifies_independently(key: &HsmPublicKey, scheme: ExactHsmScheme, message: &[u8], signature: &[u8]) -> bool {
    match (scheme, key.parts()) {
        (ExactHsmScheme::EcdsaP256, Parts::Point { x, y }) => {
            let point = [&[4], &x[..], &y].concat();
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signature).is_ok()
        }
        (ExactHsmScheme::EcdsaP384, _) => {
            UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, key.to_spki()).verify(message, signature).is_ok()
        }
        (_, Parts::Point { .. }) => {
            let key = secp256k1::PublicKey::from_slice(&key.secp256k1_compressed().unwrap()).unwrap();
            let digest = secp256k1::Message::from_digest(Digest::of(message).0);
            let signature = secp256k1::ecdsa::Signature::from_compact(signature).unwrap();
            secp256k1::SECP256K1.verify_ecdsa(digest, &signature, &key).is_ok()
        }
        (_, Parts::Ed25519(key)) => UnparsedPublicKey::new(&ED25519, key).verify(message, signature).is_ok(),
        (ExactHsmScheme::Rsa2048Pkcs1 | ExactHsmScheme::Rsa3072Pkcs1, Parts::Rsa { n, e }) => {
            RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature).is_ok()
        }
        (_, Parts::Rsa { n, e }) => {
            RsaPublicKeyComponents { n, e }.verify(&RSA_PSS_2048_8192_SHA256, message, signature).is_ok()
        }
    }
}

pub fn every_scheme_signs_and_other_libraries_verify<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    for (n, scheme) in supported_schemes::<K>() {
        let key = wait(hsm.create_signing_key(id(n), scheme)).unwrap();
        // Half of SoftHSM's ECDSA signatures have a high s, which the adapter must never return.
        for i in 0..16_u8 {
            let message = [b"message ", &[i][..]].concat();
            let signature = wait(hsm.sign(id(n), scheme, to_sign(scheme, &message))).unwrap();
            key.verify(&to_sign(scheme, &message), &signature).unwrap();
            assert!(verifies_independently(&key, scheme, &message, &signature), "{scheme}");
            assert!(!verifies_independently(&key, scheme, b"another", &signature), "{scheme}");
        }
    }
    a_pkcs1_key_signs_longer_digests(&hsm, id(5));
    // Neither RSA key signs with the other's padding.
    for (n, scheme) in [(4, ExactHsmScheme::Rsa3072Pkcs1), (5, ExactHsmScheme::Rsa3072)] {
        let refused = wait(hsm.sign(id(n), scheme, vec![1; 32]));
        assert!(matches!(refused, Err(HsmError::Configuration { .. })), "{refused:?}");
    }
}

fn a_pkcs1_key_signs_longer_digests(hsm: &Pkcs11Hsm, id: ObjectId) {
    let scheme = ExactHsmScheme::Rsa3072Pkcs1;
    let Parts::Rsa { n, e } = wait(hsm.create_signing_key(id, scheme)).unwrap().parts() else { panic!("not RSA") };
    for (hash, algorithm) in [(&SHA384, &RSA_PKCS1_2048_8192_SHA384), (&SHA512, &RSA_PKCS1_2048_8192_SHA512)] {
        let signature = wait(hsm.sign(id, scheme, digest(hash, b"message").as_ref().to_vec())).unwrap();
        RsaPublicKeyComponents { n: &n, e: &e }.verify(algorithm, b"message", &signature).unwrap();
    }
    assert!(matches!(wait(hsm.sign(id, scheme, vec![1; 20])), Err(HsmError::Unsupported { .. })));
}

pub fn retried_creation_returns_the_same_key_and_rejects_another_scheme<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    for (n, scheme) in supported_schemes::<K>() {
        let first = wait(hsm.create_signing_key(id(n), scheme)).unwrap();
        assert_eq!(wait(hsm.create_signing_key(id(n), scheme)).unwrap(), first);
        if !matches!(scheme.algorithm(), Algorithm::Rsa(..)) {
            assert_ne!(wait(hsm.create_signing_key(id(n + 100), scheme)).unwrap(), first);
        }
    }
    let keys: Vec<_> = supported_schemes::<K>().map(|(n, s)| wait(hsm.create_signing_key(id(n), s)).unwrap()).collect();
    // Creation fails under an ID that already has another scheme's key.
    for scheme in [ExactHsmScheme::Ed25519, ExactHsmScheme::Rsa3072] {
        let refused = wait(hsm.create_signing_key(id(1), scheme));
        assert!(matches!(refused, Err(HsmError::Configuration { .. })), "{refused:?}");
    }
    if K::SCHEMES.contains(&ExactHsmScheme::EcdsaSecp256k1) {
        // The two curves share a key type, so the public key distinguishes them.
        let refused = wait(hsm.create_signing_key(id(1), ExactHsmScheme::EcdsaSecp256k1));
        assert!(matches!(refused, Err(HsmError::Configuration { .. })), "{refused:?}");
    }
    // The same holds for the sizes of RSA.
    let refused = wait(hsm.create_signing_key(id(7), ExactHsmScheme::Rsa3072));
    assert!(matches!(refused, Err(HsmError::Configuration { .. })), "{refused:?}");
    hsm.shutdown();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    for ((n, scheme), key) in supported_schemes::<K>().zip(keys) {
        let signature = wait(hsm.sign(id(n), scheme, to_sign(scheme, b"later"))).unwrap();
        assert!(verifies_independently(&key, scheme, b"later", &signature), "{scheme}");
    }
}

pub fn unsupported_scheme_is_reported_as_not_offered<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    let capabilities = wait(hsm.status()).capabilities;
    let listed = capabilities.split_once(", keys ").unwrap().1.split(' ').collect::<Vec<_>>();
    assert_eq!(listed, K::SCHEMES.iter().map(|s| s.as_str()).collect::<Vec<_>>());
    for scheme in ExactHsmScheme::ALL.iter().copied().filter(|s| !K::SCHEMES.contains(s)) {
        for _ in 0..5 {
            let refused = wait(hsm.create_signing_key(id(1), scheme)).err();
            assert_eq!(refused, Some(HsmError::Unsupported { detail: format!("{scheme} keys") }));
        }
    }
    // This does not count as an HSM fault.
    assert_eq!(wait(hsm.status()).breaker, BreakerState::Closed);
}

pub fn missing_signing_key_is_reported_as_not_found<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    for &scheme in ExactHsmScheme::ALL {
        let missing = wait(hsm.sign(id(9), scheme, vec![1; 32]));
        assert!(matches!(missing, Err(HsmError::KeyNotFound { .. })), "{missing:?}");
    }
}

pub fn destroying_a_signing_key_removes_only_its_key_pair<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    let scheme = ExactHsmScheme::EcdsaP256;
    let [first, other] = [1, 2].map(|n| wait(hsm.create_signing_key(id(n), scheme)).unwrap());
    for _ in 0..2 {
        wait(hsm.destroy_signing_key(id(1), scheme)).unwrap();
    }
    let missing = wait(hsm.sign(id(1), scheme, vec![1; 32]));
    assert!(matches!(missing, Err(HsmError::KeyNotFound { .. })), "{missing:?}");
    assert_eq!(wait(hsm.create_signing_key(id(2), scheme)).unwrap(), other);
    // A leftover public key would be a duplicate under this ID.
    assert_ne!(wait(hsm.create_signing_key(id(1), scheme)).unwrap(), first);
}

pub fn s_4_4_signing_keys_are_single_purpose_and_not_extractable<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    let session = token.extra_session();
    for (n, scheme) in supported_schemes::<K>() {
        wait(hsm.create_signing_key(id(n), scheme)).unwrap();
        let (key_type, mechanism, value) = match scheme {
            ExactHsmScheme::EcdsaP256 | ExactHsmScheme::EcdsaP384 | ExactHsmScheme::EcdsaSecp256k1 => {
                (KeyType::EC, MechanismType::ECDSA, AttributeType::Value)
            }
            ExactHsmScheme::Ed25519 => (KeyType::EC_EDWARDS, MechanismType::EDDSA, AttributeType::Value),
            ExactHsmScheme::Rsa2048 | ExactHsmScheme::Rsa3072 => {
                (KeyType::RSA, MechanismType::RSA_PKCS_PSS, AttributeType::PrivateExponent)
            }
            _ => (KeyType::RSA, MechanismType::RSA_PKCS, AttributeType::PrivateExponent),
        };
        let key = private_key(&session, n);
        for expected in [
            Attribute::KeyType(key_type),
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::AlwaysSensitive(true),
            Attribute::Extractable(false),
            Attribute::NeverExtractable(true),
            Attribute::Modifiable(false),
            Attribute::Local(true),
            Attribute::Sign(true),
            Attribute::SignRecover(false),
            Attribute::Decrypt(false),
            Attribute::Unwrap(false),
            Attribute::Derive(false),
            Attribute::AllowedMechanisms(vec![mechanism]),
        ] {
            let actual = session.get_attributes(key, &[expected.attribute_type()]).unwrap();
            assert_eq!(actual.first(), Some(&expected), "{scheme}");
        }
        assert!(session.get_attributes(key, &[value]).unwrap_or_default().is_empty(), "{scheme}");
        assert!(session.update_attributes(key, &[Attribute::Extractable(true)]).is_err());
        assert!(session.update_attributes(key, &[Attribute::Decrypt(true)]).is_err());
    }
    // The mechanism that a key was made for, and no other.
    assert!(session.sign(&Mechanism::RsaPkcs, private_key(&session, 4), &[1; 32]).is_err());
    let kek =
        [Attribute::Token(false), Attribute::ValueLen(32.into()), Attribute::Wrap(true), Attribute::Sensitive(true)];
    let kek = session.generate_key(&Mechanism::AesKeyGen, &kek).unwrap();
    for (n, _) in supported_schemes::<K>() {
        assert!(session.wrap_key(&Mechanism::AesKeyWrap, kek, private_key(&session, n)).is_err());
    }
}

pub fn s_4_4_signing_key_with_wrong_attributes_is_rejected<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    let session = token.extra_session();
    let p256 = [0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
    let public = [Attribute::Token(true), Attribute::EcParams(p256.to_vec()), Attribute::Id(vec![1; 16])];
    let insecure_template = [
        Attribute::Token(true),
        Attribute::Sign(true),
        Attribute::Sensitive(false),
        Attribute::Extractable(true),
        Attribute::Id(vec![1; 16]),
    ];
    session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &insecure_template).unwrap();
    let created = wait(hsm.create_signing_key(id(1), ExactHsmScheme::EcdsaP256)).map(drop);
    let signed = wait(hsm.sign(id(1), ExactHsmScheme::EcdsaP256, vec![1; 32])).map(drop);
    for refused in [created, signed] {
        assert!(matches!(&refused, Err(HsmError::Configuration { .. })), "{refused:?}");
    }
}
