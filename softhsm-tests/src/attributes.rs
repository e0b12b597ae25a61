//! The key attributes that the module itself enforces, tested without the adapter. The adapter's key templates rely on
//! these (S-4.4). Modules let any caller add usages to a modifiable key, so the templates make keys unmodifiable.

use crate::kind::{Kind, TestHsm};
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::Path;

/// Generates an AES session key, with safe defaults for the attributes not in `more`.
fn generate_key(session: &Session, more: &[Attribute]) -> ObjectHandle {
    let safe = [
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Modifiable(true),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Wrap(false),
        Attribute::Unwrap(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
        Attribute::ValueLen(32.into()),
    ];
    let is_overridden = |wanted: &Attribute| more.iter().any(|m| m.attribute_type() == wanted.attribute_type());
    let template: Vec<_> = safe.into_iter().filter(|a| !is_overridden(a)).chain(more.iter().cloned()).collect();
    session.generate_key(&Mechanism::AesKeyGen, &template).unwrap()
}

fn gcm(session: &Session, key: ObjectHandle) -> bool {
    let mut iv = [1; 12];
    let params = GcmParams::new(&mut iv, &[], 128.into()).unwrap();
    session.encrypt(&Mechanism::AesGcm(params), key, b"plain").is_ok()
}

fn ecb(session: &Session, key: ObjectHandle) -> bool {
    session.encrypt(&Mechanism::AesEcb, key, &[0; 16]).is_ok()
}

fn wraps(session: &Session, key: ObjectHandle) -> bool {
    let wrapped = generate_key(session, &[Attribute::Extractable(true)]);
    let outcome = session.wrap_key(&Mechanism::AesKeyWrap, key, wrapped).is_ok();
    session.destroy_object(wrapped).unwrap();
    outcome
}

/// Whether `key` unwraps `blob`.
fn unwraps(session: &Session, key: ObjectHandle, blob: &[u8]) -> bool {
    let template = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
    ];
    session.unwrap_key(&Mechanism::AesKeyWrap, key, blob, &template).is_ok()
}

pub fn s_4_4_key_protection_attributes_cannot_be_weakened<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let key = generate_key(&session, &[Attribute::Encrypt(true)]);
    for downgrade in [Attribute::Sensitive(false), Attribute::Extractable(true)] {
        assert!(session.update_attributes(key, std::slice::from_ref(&downgrade)).is_err(), "{downgrade:?}");
        let copied = session.copy_object(key, std::slice::from_ref(&downgrade));
        assert!(copied.is_err(), "copied with {downgrade:?}");
    }
    // Any caller can add usages to a modifiable key, which is why all the adapter's keys are unmodifiable.
    session.update_attributes(key, &[Attribute::Decrypt(true)]).unwrap();

    let fixed = generate_key(&session, &[Attribute::Encrypt(true), Attribute::Modifiable(false)]);
    let changes = [
        Attribute::Decrypt(true),
        Attribute::Wrap(true),
        Attribute::Sensitive(false),
        Attribute::Extractable(true),
        Attribute::Modifiable(true),
        Attribute::Label("other".into()),
    ];
    for change in changes {
        assert!(session.update_attributes(fixed, std::slice::from_ref(&change)).is_err(), "{change:?}");
    }
}

pub fn s_4_4_key_value_cannot_be_read<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let wrapping = generate_key(&session, &[Attribute::Wrap(true)]);
    for (sensitive, extractable) in [(true, false), (true, true), (false, false)] {
        let key = generate_key(&session, &[Attribute::Sensitive(sensitive), Attribute::Extractable(extractable)]);
        let read = session.get_attributes(key, &[AttributeType::Value]).unwrap_or_default();
        assert!(read.is_empty(), "sensitive {sensitive}, extractable {extractable}");
        let wrapped = session.wrap_key(&Mechanism::AesKeyWrap, wrapping, key);
        assert_eq!(wrapped.is_ok(), extractable, "sensitive {sensitive}");
    }
}

pub fn s_4_4_key_usage_attributes_are_enforced<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let able = generate_key(&session, &[Attribute::Wrap(true), Attribute::Unwrap(true)]);
    let wrapped = generate_key(&session, &[Attribute::Extractable(true)]);
    let blob = session.wrap_key(&Mechanism::AesKeyWrap, able, wrapped).unwrap();
    assert!(unwraps(&session, able, &blob) && !gcm(&session, able) && !ecb(&session, able));

    let encrypts = generate_key(&session, &[Attribute::Encrypt(true)]);
    assert!(gcm(&session, encrypts) && ecb(&session, encrypts));
    assert!(session.decrypt(&Mechanism::AesEcb, encrypts, &[0; 16]).is_err());
    assert!(!wraps(&session, encrypts) && !unwraps(&session, encrypts, &blob));
    assert!(session.sign(&Mechanism::AesCMac, encrypts, b"message").is_err());

    let wraps_only = generate_key(&session, &[Attribute::Wrap(true)]);
    assert!(wraps(&session, wraps_only) && !unwraps(&session, wraps_only, &blob));
}

pub fn s_4_4_allowed_mechanisms_are_enforced<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let able = |allowed| {
        let all = [
            Attribute::Encrypt(true),
            Attribute::Decrypt(true),
            Attribute::Wrap(true),
            Attribute::Unwrap(true),
            Attribute::Sign(true),
        ];
        generate_key(&session, &[&all[..], &[Attribute::AllowedMechanisms(vec![allowed])]].concat())
    };
    let seals = able(MechanismType::AES_GCM);
    assert!(gcm(&session, seals) && !ecb(&session, seals) && !wraps(&session, seals));
    assert!(session.decrypt(&Mechanism::AesEcb, seals, &[0; 16]).is_err());
    assert!(session.sign(&Mechanism::AesCMac, seals, b"message").is_err());

    let kek = able(MechanismType::AES_KEY_WRAP);
    assert!(wraps(&session, kek) && !gcm(&session, kek) && !ecb(&session, kek));
    let wrapped = generate_key(&session, &[Attribute::Extractable(true)]);
    let blob = session.wrap_key(&Mechanism::AesKeyWrap, kek, wrapped).unwrap();
    assert!(unwraps(&session, kek, &blob) && !unwraps(&session, seals, &blob));
}

pub fn modified_or_truncated_blob_does_not_unwrap<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let key = generate_key(&session, &[Attribute::Wrap(true), Attribute::Unwrap(true)]);
    let wrapped = generate_key(&session, &[Attribute::Extractable(true)]);
    let blob = session.wrap_key(&Mechanism::AesKeyWrap, key, wrapped).unwrap();
    assert_eq!(blob.len(), 40);
    for at in 0..blob.len() {
        let mut flipped = blob.clone();
        flipped[at] ^= 1;
        assert!(!unwraps(&session, key, &flipped) && !unwraps(&session, key, &blob[..at]), "{at}");
    }
    assert!(unwraps(&session, key, &blob));
}
