//! The key attributes that the module itself enforces, tested without the adapter. The adapter's key templates rely on
//! these (S-4.4). Modules let any caller add usages to a modifiable key, so the templates make keys unmodifiable.

use crate::kind::{Kind, TestHsm};
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::Path;

/// Generates an AES session key, with safe defaults for the attributes not in `overrides`.
fn generate_key(session: &Session, overrides: &[Attribute]) -> ObjectHandle {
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
    let is_overridden = |wanted: &Attribute| overrides.iter().any(|m| m.attribute_type() == wanted.attribute_type());
    let template: Vec<_> = safe.into_iter().filter(|a| !is_overridden(a)).chain(overrides.iter().cloned()).collect();
    session.generate_key(&Mechanism::AesKeyGen, &template).unwrap()
}

fn can_encrypt_gcm(session: &Session, key: ObjectHandle) -> bool {
    let mut iv = [1; 12];
    let params = GcmParams::new(&mut iv, &[], 128.into()).unwrap();
    session.encrypt(&Mechanism::AesGcm(params), key, b"plain").is_ok()
}

fn can_encrypt_ecb(session: &Session, key: ObjectHandle) -> bool {
    session.encrypt(&Mechanism::AesEcb, key, &[0; 16]).is_ok()
}

fn can_wrap(session: &Session, key: ObjectHandle) -> bool {
    let wrapped = generate_key(session, &[Attribute::Extractable(true)]);
    let outcome = session.wrap_key(&Mechanism::AesKeyWrap, key, wrapped).is_ok();
    session.destroy_object(wrapped).unwrap();
    outcome
}

fn can_unwrap(session: &Session, key: ObjectHandle, blob: &[u8]) -> bool {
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

    let unmodifiable_key = generate_key(&session, &[Attribute::Encrypt(true), Attribute::Modifiable(false)]);
    let changes = [
        Attribute::Decrypt(true),
        Attribute::Wrap(true),
        Attribute::Sensitive(false),
        Attribute::Extractable(true),
        Attribute::Modifiable(true),
        Attribute::Label("other".into()),
    ];
    for change in changes {
        assert!(session.update_attributes(unmodifiable_key, std::slice::from_ref(&change)).is_err(), "{change:?}");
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
    let wrapping_key = generate_key(&session, &[Attribute::Wrap(true), Attribute::Unwrap(true)]);
    let wrapped = generate_key(&session, &[Attribute::Extractable(true)]);
    let blob = session.wrap_key(&Mechanism::AesKeyWrap, wrapping_key, wrapped).unwrap();
    assert!(
        can_unwrap(&session, wrapping_key, &blob)
            && !can_encrypt_gcm(&session, wrapping_key)
            && !can_encrypt_ecb(&session, wrapping_key)
    );

    let encryption_key = generate_key(&session, &[Attribute::Encrypt(true)]);
    assert!(can_encrypt_gcm(&session, encryption_key) && can_encrypt_ecb(&session, encryption_key));
    assert!(session.decrypt(&Mechanism::AesEcb, encryption_key, &[0; 16]).is_err());
    assert!(!can_wrap(&session, encryption_key) && !can_unwrap(&session, encryption_key, &blob));
    assert!(session.sign(&Mechanism::AesCMac, encryption_key, b"message").is_err());

    let wraps_only = generate_key(&session, &[Attribute::Wrap(true)]);
    assert!(can_wrap(&session, wraps_only) && !can_unwrap(&session, wraps_only, &blob));
}

pub fn s_4_4_allowed_mechanisms_are_enforced<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let key_restricted_to = |allowed| {
        let all = [
            Attribute::Encrypt(true),
            Attribute::Decrypt(true),
            Attribute::Wrap(true),
            Attribute::Unwrap(true),
            Attribute::Sign(true),
        ];
        generate_key(&session, &[&all[..], &[Attribute::AllowedMechanisms(vec![allowed])]].concat())
    };
    let gcm_key = key_restricted_to(MechanismType::AES_GCM);
    assert!(can_encrypt_gcm(&session, gcm_key) && !can_encrypt_ecb(&session, gcm_key) && !can_wrap(&session, gcm_key));
    assert!(session.decrypt(&Mechanism::AesEcb, gcm_key, &[0; 16]).is_err());
    assert!(session.sign(&Mechanism::AesCMac, gcm_key, b"message").is_err());

    let kek = key_restricted_to(MechanismType::AES_KEY_WRAP);
    assert!(can_wrap(&session, kek) && !can_encrypt_gcm(&session, kek) && !can_encrypt_ecb(&session, kek));
    let wrapped = generate_key(&session, &[Attribute::Extractable(true)]);
    let blob = session.wrap_key(&Mechanism::AesKeyWrap, kek, wrapped).unwrap();
    assert!(can_unwrap(&session, kek, &blob) && !can_unwrap(&session, gcm_key, &blob));
}

pub fn modified_or_truncated_blob_does_not_unwrap<K: Kind>(dir: &Path) {
    let session = TestHsm::create::<K>(dir).standalone_session();
    let key = generate_key(&session, &[Attribute::Wrap(true), Attribute::Unwrap(true)]);
    let wrapped = generate_key(&session, &[Attribute::Extractable(true)]);
    let blob = session.wrap_key(&Mechanism::AesKeyWrap, key, wrapped).unwrap();
    assert_eq!(blob.len(), 40);
    for offset in 0..blob.len() {
        let mut flipped = blob.clone();
        flipped[offset] ^= 1;
        assert!(!can_unwrap(&session, key, &flipped) && !can_unwrap(&session, key, &blob[..offset]), "{offset}");
    }
    assert!(can_unwrap(&session, key, &blob));
}
