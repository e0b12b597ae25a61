//! Format 5 against examples that another implementation made.

use super::*;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{OaepPrivateDecryptingKey, PrivateDecryptingKey};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use tally_domain::ExactHsmScheme;

const CONTEXT: Context<'static> = Context { id: SealingKeyId([7; 16]), aad: b"context" };

fn recorded_text(name: &str) -> String {
    let all: serde_json::Value = serde_json::from_str(include_str!("../../../../tests/format-5.json")).unwrap();
    all[name].as_str().unwrap().to_owned()
}

fn recorded(name: &str) -> Vec<u8> {
    let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).unwrap(), 16).unwrap();
    recorded_text(name).as_bytes().chunks(2).map(byte).collect()
}

fn keys_with(modulus: &[u8]) -> Option<PublicKeys> {
    PublicKeys::new(VerifyingKey::parse(&recorded_text("identity")).unwrap(), modulus, &[1, 0, 1])
}

fn keys() -> PublicKeys {
    keys_with(&recorded("modulus")).unwrap()
}

fn decrypt(hash: OaepHash, encrypted: &[u8]) -> Result<SecretBytes, Fault> {
    let key = OaepPrivateDecryptingKey::new(PrivateDecryptingKey::from_pkcs8(&recorded("rsa_pkcs8")).unwrap()).unwrap();
    let algorithm = match hash {
        OaepHash::Sha1 => &OAEP_SHA1_MGF1SHA1,
        OaepHash::Sha256 => &OAEP_SHA256_MGF1SHA256,
    };
    Ok(SecretBytes::new(key.decrypt(algorithm, encrypted, &mut [0; 256], None).unwrap().to_vec()))
}

fn refusal(keys: &PublicKeys, context: Context<'_>, sealed: &[u8]) -> HsmError {
    keys.open(context, sealed, |_, _| panic!("the data reached the HSM")).map(drop).unwrap_err().error
}

#[test]
fn recorded_examples_open_however_the_modulus_is_padded() {
    let padded = keys_with(&[vec![0], recorded("modulus")].concat()).unwrap();
    for keys in [keys(), padded] {
        for name in ["sha1", "sha256"] {
            assert_eq!(keys.open(CONTEXT, &recorded(name), decrypt).unwrap().expose(), b"a share");
        }
    }
}

#[test]
fn altered_data_never_reaches_the_hsm() {
    let keys = keys();
    let sealed = recorded("sha256");
    // The first and last byte of each field.
    for at in [0, 1, 2, 33, 34, 289, 290, 296, 297, 312, 313, 376] {
        let mut altered = sealed.clone();
        altered[at] ^= 3;
        assert_eq!(refusal(&keys, CONTEXT, &altered), HsmError::Integrity, "byte {at}");
        assert_eq!(refusal(&keys, CONTEXT, &sealed[..at]), HsmError::Integrity, "{at} bytes");
    }
    for other in [Context { id: SealingKeyId([8; 16]), ..CONTEXT }, Context { aad: b"other", ..CONTEXT }] {
        assert_eq!(refusal(&keys, other, &sealed), HsmError::Integrity);
    }
    assert_eq!(refusal(&keys, Context { aad: b"context\x05", ..CONTEXT }, &sealed[1..]), HsmError::Integrity);
    for other in [[sealed, vec![0]].concat(), recorded("high_s"), recorded("unknown_hash")] {
        assert_eq!(refusal(&keys, CONTEXT, &other), HsmError::Integrity);
    }
}

#[test]
fn a_forgery_from_the_public_key_is_refused() {
    let keys = keys();
    let stranger = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let self_signed = keys.seal(OaepHash::Sha256, CONTEXT, b"planted", |message| {
        let signature = stranger.sign(&SystemRandom::new(), message).unwrap();
        Ok(ExactHsmScheme::EcdsaP256.normalize(signature.as_ref()).unwrap())
    });
    let copied = keys.seal(OaepHash::Sha256, CONTEXT, b"planted", |_| Ok(recorded("sha256").split_off(313)));
    for forged in [self_signed.unwrap(), copied.unwrap()] {
        let data_key = decrypt(OaepHash::Sha256, &forged[34..290]).unwrap();
        assert_eq!(decrypt_body(&data_key, CONTEXT.aad, &forged[290..313]).unwrap().expose(), b"planted");
        assert_eq!(refusal(&keys, CONTEXT, &forged), HsmError::Integrity);
    }
}

#[test]
fn another_rsa_key_or_a_faulty_hsm_is_not_damaged_data() {
    let sealed = recorded("sha256");
    assert!(matches!(refusal(&keys_with(&[0xff; 384]).unwrap(), CONTEXT, &sealed), HsmError::KeyNotFound { .. }));

    let wrong = keys().open(CONTEXT, &sealed, |_, _| Ok(SecretBytes::new(vec![0; 32])));
    assert!(matches!(wrong, Err(Fault { error: HsmError::Device { .. }, .. })));
}
