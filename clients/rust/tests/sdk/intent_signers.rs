//! Intents that a callback signs.

use crate::files::Files;
use p256::ecdsa::Signature;
use tally_client::{BoundPlaintext, ClientError, Exit, IntentSigner, Profile, RequestParams, SignedIntent};
use tally_domain::dsse::SigningKey;
use tally_domain::{RequestId, SecretBytes};

fn p256_key() -> SigningKey {
    SigningKey::p256(&[9; 32]).unwrap()
}

fn profile(signer: IntentSigner) -> Profile {
    Profile::load(&Files::new(&["https://127.0.0.1:7101".into()]).path()).unwrap().with_intent_signer(signer)
}

/// Signs an intent with a callback that passes its signature through `change`, and verifies it as a node does.
fn sign(key: SigningKey, change: fn(Vec<u8>) -> Vec<u8>) -> Result<(), ClientError> {
    let signer = IntentSigner::new(key.verifying_key(), move |message| Ok::<_, String>(change(key.sign(message))));
    let profile = profile(signer);
    SignedIntent::from_bytes(&hello().sign(&profile)?.to_bytes(), &profile).unwrap();
    Ok(())
}

fn hello() -> RequestParams {
    RequestParams::sign_message("fast".parse().unwrap(), b"hello".to_vec())
}

fn with_high_s(signature: &[u8]) -> Signature {
    let (r, s) = Signature::from_slice(signature).unwrap().split_scalars();
    Signature::from_scalars(r, -s).unwrap()
}

fn failing() -> IntentSigner {
    IntentSigner::new(p256_key().verifying_key(), |_| Err("throttled"))
}

#[test]
fn every_encoding_of_a_valid_signature_is_accepted_and_nothing_else() {
    sign(SigningKey::ed25519(&[8; 32]), |same| same).unwrap();
    sign(p256_key(), |same| same).unwrap();
    sign(p256_key(), |low| with_high_s(&low).to_bytes().to_vec()).unwrap();
    sign(p256_key(), |low| with_high_s(&low).to_der().as_bytes().to_vec()).unwrap();
    let wrong: [fn(Vec<u8>) -> Vec<u8>; 3] = [|_| Vec::new(), |_| vec![0; 64], |_| p256_key().sign(b"other")];
    for change in wrong {
        for key in [SigningKey::ed25519(&[8; 32]), p256_key()] {
            assert!(sign(key, change).unwrap_err().to_string().contains("must verify under its public key"));
        }
    }
}

#[test]
fn failure_of_the_callback_keeps_its_cause() {
    let error = hello().sign(&profile(failing())).unwrap_err();
    assert!(matches!(&error, ClientError::IntentSigner(cause) if cause.to_string() == "throttled"));
    assert_eq!(error.exit(), Exit::Unavailable);
}

#[test]
fn derived_salt_comes_from_the_retry_secret_and_never_from_the_callback() {
    let bind = |signer, id| BoundPlaintext::new(&profile(signer), RequestId([id; 16]), SecretBytes::new(vec![1]));
    assert!(bind(failing(), 1).is_err_and(|error| error.to_string().contains("with_retry_secret")));
    let commitment = |secret, id| bind(failing().with_retry_secret([secret; 32]), id).unwrap().commitment();
    let first = commitment(1, 1);
    assert_eq!(first, commitment(1, 1));
    assert_ne!(first, commitment(2, 1));
    assert_ne!(first, commitment(1, 2));
}
