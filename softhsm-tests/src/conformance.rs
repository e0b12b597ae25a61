//! The adapter's behaviour without faults, and the input that it refuses.

use crate::kind::{Kind, TestHsm};
use crate::process::wait;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_domain::digest::TaggedHash;
use tally_hsm_adapter::{Config, Mode, Pkcs11Hsm, provision};
use tally_ports::hsm::{BreakerState, Hsm, HsmError, PinState, SealingKeyId};

fn id(n: u8) -> SealingKeyId {
    SealingKeyId([n; 16])
}

fn secret(bytes: &[u8]) -> SecretBytes {
    SecretBytes::new(bytes.to_vec())
}

fn decrypt(hsm: &Pkcs11Hsm, n: u8, aad: &[u8], sealed: &[u8]) -> Result<Vec<u8>, HsmError> {
    wait(hsm.unseal(id(n), aad.to_vec(), sealed.to_vec())).map(|s| s.expose().to_vec())
}

fn only_object(session: &Session, class: ObjectClass) -> ObjectHandle {
    let found = session.find_objects(&[Attribute::Class(class)]).unwrap();
    assert_eq!(found.len(), 1);
    found[0]
}

fn connect_error(config: Config) -> String {
    match Pkcs11Hsm::connect(config).err() {
        Some(HsmError::Configuration { detail: what }) => what,
        other => panic!("{other:?}"),
    }
}

pub fn s_4_1_sealed_data_round_trips<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(id(1))).unwrap();
    for length in [0, 1, 32, 4_096] {
        let plain: Vec<u8> = (0..length).map(|i: u32| i as u8).collect();
        for aad in [&b""[..], b"share of node-1"] {
            let sealed = wait(hsm.seal(id(1), aad.to_vec(), secret(&plain))).unwrap();
            assert_eq!((sealed[0], sealed.len()), (2, 1 + 12 + 32 + plain.len() + 16));
            assert_eq!(decrypt(&hsm, 1, aad, &sealed).unwrap(), plain);
            let again = wait(hsm.seal(id(1), aad.to_vec(), secret(&plain))).unwrap();
            assert_ne!(sealed[1..13], again[1..13], "an IV was repeated");
        }
    }
    hsm.shutdown();
}

pub fn large_share_uses_a_data_key_and_the_old_format_still_decrypts<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(id(1))).unwrap();
    let plain = vec![7; 210_000];
    let [sealed, again] = [(); 2].map(|()| wait(hsm.seal(id(1), b"aad".to_vec(), secret(&plain))).unwrap());
    let body = 3 + (1 + 12 + 32 + 32 + 16);
    assert_eq!((sealed[0], sealed.len()), (4, body + plain.len() + 16));
    assert_ne!(sealed[body..][..32], again[body..][..32], "a data key was repeated");
    assert_eq!(decrypt(&hsm, 1, b"aad", &sealed).unwrap(), plain);
    assert_eq!(decrypt(&hsm, 1, b"axd", &sealed), Err(HsmError::Integrity));
    // The encrypted data key alone, and that key followed by another blob's encrypted share.
    let mut bad = vec![sealed[3..body].to_vec(), [&sealed[..body], &again[body..]].concat()];
    for offset in (0..body + 20).chain([sealed.len() - 1]) {
        let mut flipped = sealed.clone();
        flipped[offset] ^= 0x80;
        bad.extend([flipped, sealed[..offset].to_vec()]);
    }
    for (n, blob) in bad.iter().enumerate() {
        assert_eq!(decrypt(&hsm, 1, b"aad", blob).err(), Some(HsmError::Integrity), "{n}");
    }

    // Encrypt the whole share in the HSM, as the released version does.
    let session = token.extra_session();
    let mut iv = [9; 12];
    let digest = TaggedHash::new("tally/v1/sealed").field(b"aad").field(&plain).finish().0;
    let gcm = Mechanism::AesGcm(GcmParams::new(&mut iv, b"aad", 128.into()).unwrap());
    let whole =
        session.encrypt(&gcm, only_object(&session, ObjectClass::SECRET_KEY), &[&digest[..], &plain].concat()).unwrap();
    assert_eq!(decrypt(&hsm, 1, b"aad", &[&[2], &iv[..], &whole].concat()).unwrap(), plain);

    wait(hsm.destroy_sealing_key(id(1))).unwrap();
    assert!(matches!(decrypt(&hsm, 1, b"aad", &sealed), Err(HsmError::KeyNotFound { .. })));
}

pub fn s_4_2_modified_or_foreign_ciphertext_is_an_integrity_error<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    for n in [1, 2] {
        wait(hsm.create_sealing_key(id(n))).unwrap();
    }
    let sealed = wait(hsm.seal(id(1), b"aad".to_vec(), secret(&[7; 32]))).unwrap();
    let mut bad: Vec<(u8, &[u8], Vec<u8>)> =
        vec![(1, b"axd", sealed.clone()), (1, b"", sealed.clone()), (2, b"aad", sealed.clone())];
    for i in 0..sealed.len() {
        let mut flipped = sealed.clone();
        flipped[i] ^= 1;
        bad.push((1, b"aad", flipped));
        bad.push((1, b"aad", sealed[..i].to_vec()));
    }
    bad.push((1, b"aad", [sealed.as_slice(), &[0]].concat()));
    for (n, aad, blob) in bad {
        assert_eq!(decrypt(&hsm, n, aad, &blob), Err(HsmError::Integrity), "{blob:?}");
    }
    assert_eq!(decrypt(&hsm, 1, b"aad", &sealed).unwrap(), [7; 32]);
}

pub fn sealing_keys_are_created_once_and_destroyed_permanently<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    let not_found = |r: Result<(), HsmError>| assert!(matches!(r, Err(HsmError::KeyNotFound { .. })), "{r:?}");
    not_found(wait(hsm.seal(id(1), vec![], secret(b"x"))).map(|_| ()));
    not_found(decrypt(&hsm, 1, b"", &[2; 80]).map(|_| ()));
    not_found(wait(hsm.destroy_sealing_key(id(1))));

    wait(hsm.create_sealing_key(id(1))).unwrap();
    assert!(matches!(wait(hsm.create_sealing_key(id(1))), Err(HsmError::KeyExists { .. })));
    let sealed = wait(hsm.seal(id(1), vec![], secret(b"x"))).unwrap();
    wait(hsm.destroy_sealing_key(id(1))).unwrap();
    not_found(decrypt(&hsm, 1, b"", &sealed).map(|_| ()));

    wait(hsm.create_sealing_key(id(1))).unwrap();
    assert_eq!(decrypt(&hsm, 1, b"", &sealed), Err(HsmError::Integrity));
}

pub fn identity_key_is_created_once_and_its_signatures_verify<K: Kind>(dir: &Path) {
    let token = TestHsm::create::<K>(dir);
    let without = Pkcs11Hsm::connect(token.config()).err();
    assert!(
        matches!(&without, Some(HsmError::KeyNotFound { detail: what }) if what.contains("tally-identity")),
        "{without:?}"
    );

    let identity = provision(token.config()).unwrap();
    assert_eq!(provision(token.config()).unwrap(), identity);
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    assert_eq!(hsm.identity(), identity);
    for message in [vec![], b"vote".to_vec(), vec![9; 100_000]] {
        let signature = wait(hsm.sign_identity(message.clone())).unwrap();
        identity.verify(&message, &signature).unwrap();
        assert!(identity.verify(b"another", &signature).is_err());
    }
    let status = wait(hsm.status());
    assert_eq!((status.label, status.serial, status.sessions), (token.label, token.serial, 4));
    assert_eq!((status.breaker, status.pin, status.fault), (BreakerState::Closed, PinState::Good, None));
    assert_eq!((status.hung_workers, status.queued), (0, 0));
    assert_eq!(Path::new(&status.module), token.real.canonicalize().unwrap());
    assert!(status.capabilities.contains("(tested)"), "{}", status.capabilities);
    let latency_for = |name| status.latencies.iter().find(|l| l.operation == name);
    assert!(latency_for("signing").is_some_and(|l| l.count == 3 && l.p50_us <= l.p99_us), "{:?}", status.latencies);
    assert!(latency_for("sealing").is_none() && status.last_signed_ms_ago.is_some());
}

pub fn hsm_capabilities_match_its_profile<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    let profile: toml::Table = toml::from_str(K::PROFILE).unwrap();
    let profile_value = |key: &str| profile[key].as_str().unwrap();
    let capabilities = wait(hsm.status()).capabilities;
    let expected = [
        format!("profile {} (tested)", profile_value("name")),
        format!("GCM IV by {}", profile_value("gcm_iv")),
        format!("EC point {}", profile_value("ec_point")),
        format!("unwrap length {}", profile_value("unwrap_value_len")),
    ];
    for part in expected {
        assert!(capabilities.split(", ").any(|s| s == part), "{part}: {capabilities}");
    }
    // RFC 5649 has two mechanism numbers. Check the one that `cryptoki` can name.
    let (context, slot) = token.raw();
    let padded = context.get_mechanism_info(slot, MechanismType::AES_KEY_WRAP_PAD);
    assert_eq!(padded.is_ok(), profile["kwp_mechanism"].as_integer() == Some(0x210A), "{padded:?}");
}

pub fn s_4_4_keys_are_single_purpose_and_not_extractable<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(id(1))).unwrap();
    let session = token.extra_session();
    let protected = [
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Modifiable(false),
        Attribute::Unwrap(false),
        Attribute::Derive(false),
    ];
    let sealing = [
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::Wrap(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::ValueLen(32.into()),
        Attribute::AllowedMechanisms(vec![MechanismType::AES_GCM]),
    ];
    let signing =
        [Attribute::Sign(true), Attribute::Decrypt(false), Attribute::AllowedMechanisms(vec![MechanismType::EDDSA])];
    for (class, usage) in [(ObjectClass::SECRET_KEY, &sealing[..]), (ObjectClass::PRIVATE_KEY, &signing[..])] {
        let key = only_object(&session, class);
        for expected_attribute in protected.iter().chain(usage) {
            assert_eq!(
                session.get_attributes(key, &[expected_attribute.attribute_type()]).unwrap().first(),
                Some(expected_attribute)
            );
        }
        assert!(session.get_attributes(key, &[AttributeType::Value]).unwrap_or_default().is_empty());
        assert!(session.update_attributes(key, &[Attribute::Extractable(true)]).is_err());
        assert!(session.update_attributes(key, &[Attribute::Wrap(true)]).is_err());
    }
    let sealing_key = only_object(&session, ObjectClass::SECRET_KEY);
    assert!(session.encrypt(&Mechanism::AesEcb, sealing_key, &[0; 16]).is_err());
    assert!(session.wrap_key(&Mechanism::AesKeyWrap, sealing_key, sealing_key).is_err());
}

pub fn s_4_4_key_with_wrong_attributes_is_rejected<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    let session = token.extra_session();
    let generate_key = |id: &[u8], label: &str, more: &[Attribute]| {
        let common = [
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Id(id.to_vec()),
            Attribute::Label(label.into()),
            Attribute::ValueLen(32.into()),
            Attribute::Encrypt(true),
            Attribute::Decrypt(true),
            Attribute::Sign(false),
            Attribute::Verify(false),
            Attribute::Unwrap(false),
            Attribute::Derive(false),
            Attribute::AllowedMechanisms(vec![MechanismType::AES_GCM]),
        ];
        let template: Vec<_> = common.iter().chain(more).cloned().collect();
        session.generate_key(&Mechanism::AesKeyGen, &template).unwrap()
    };
    let protected = Attribute::Extractable(false);
    let unmodifiable = Attribute::Modifiable(false);
    let no_wrap = Attribute::Wrap(false);
    let own_label = "tally-sealing";
    let bad: [(&[u8], &str, [Attribute; 3], &str); 5] = [
        (
            &[1; 16],
            own_label,
            [Attribute::Extractable(true), unmodifiable.clone(), no_wrap.clone()],
            "Extractable(false)",
        ),
        (&[1; 16], own_label, [protected.clone(), Attribute::Modifiable(true), no_wrap.clone()], "Modifiable(false)"),
        (&[1; 16], own_label, [protected.clone(), unmodifiable.clone(), Attribute::Wrap(true)], "Wrap(false)"),
        (&[1; 16], "theirs", [protected.clone(), unmodifiable.clone(), no_wrap.clone()], "Label"),
        (&[1; 3], "theirs", [protected, unmodifiable, no_wrap], "this node did not create"),
    ];
    for (id_bytes, label, attributes, why) in bad {
        let key = generate_key(id_bytes, label, &attributes);
        if id_bytes.len() == 16 {
            let used = wait(hsm.seal(id(1), vec![], secret(b"x")));
            assert!(matches!(&used, Err(HsmError::Configuration { detail: what }) if what.contains(why)), "{used:?}");
        }
        let what = connect_error(token.config());
        assert!(what.contains(why), "{what}");
        session.destroy_object(key).unwrap();
    }
    Pkcs11Hsm::connect(token.config()).unwrap();
}

pub fn s_4_5_a_wrong_pin_is_tried_once<K: Kind>(dir: &Path) {
    let token = TestHsm::create::<K>(dir);
    let wrong = Config { pin: secret(b"not the pin"), ..token.config() };
    assert_eq!(Pkcs11Hsm::connect(wrong).err(), Some(HsmError::PinRefused));
    // The correct PIN would be accepted, so these errors show that it is not tried.
    assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
    assert_eq!(provision(token.config()).err(), Some(HsmError::PinRefused));
}

pub fn lost_login_is_renewed_transparently<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(id(1))).unwrap();
    let sealed = wait(hsm.seal(id(1), vec![], secret(b"x"))).unwrap();
    for _ in 0..5 {
        token.extra_session().logout().unwrap();
        assert_eq!(decrypt(&hsm, 1, b"", &sealed).unwrap(), b"x");
        token.extra_session().logout().unwrap();
        wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
        token.extra_session().logout().unwrap();
        let missing = wait(hsm.seal(id(9), vec![], secret(b"x")));
        assert!(matches!(missing, Err(HsmError::KeyNotFound { .. })), "{missing:?}");
        token.extra_session().logout().unwrap();
        wait(hsm.create_sealing_key(id(2))).unwrap();
        token.extra_session().logout().unwrap();
        wait(hsm.destroy_sealing_key(id(2))).unwrap();
    }
}

pub fn serial_number_selects_between_hsms_with_the_same_label<K: Kind>(dir: &Path) {
    let first = TestHsm::create::<K>(dir);
    let second = TestHsm::create::<K>(dir);
    assert_ne!(first.serial, second.serial);
    let without = Config { token_serial: None, ..first.config() };
    assert!(connect_error(without).contains("more than one HSM has label `node-1`"));
    let one = provision(first.config()).unwrap();
    let two = provision(second.config()).unwrap();
    assert_ne!(one, two);
    assert_eq!(Pkcs11Hsm::connect(first.config()).unwrap().identity(), one);
    assert_eq!(Pkcs11Hsm::connect(second.config()).unwrap().identity(), two);

    let wrong_label = Config { token_label: "node-2".into(), ..first.config() };
    assert!(connect_error(wrong_label).contains("no HSM with label `node-2`"));
    let wrong_serial = Config { token_serial: Some("0000".into()), ..first.config() };
    assert!(connect_error(wrong_serial).contains("serial `0000`"));
}

pub fn invalid_module_or_settings_are_named_in_the_error<K: Kind>(dir: &Path) {
    let token = TestHsm::create::<K>(dir);
    let text = dir.join("text.so");
    std::fs::write(&text, "not a library").unwrap();
    for module in [PathBuf::from("/bin/true"), text, dir.join("missing.so")] {
        let what = connect_error(Config { module: module.clone(), ..token.config() });
        assert!(what.contains(module.to_str().unwrap()), "{what}");
    }
    for bad in [
        Config { workers: 0, ..token.config() },
        Config { workers: 65, ..token.config() },
        Config { deadline: Duration::ZERO, ..token.config() },
    ] {
        assert!(connect_error(bad).contains("1 to 64 workers"));
    }
    // A missing storage directory stops the module, and the error has a hint.
    std::fs::remove_dir_all(K::storage(dir)).unwrap();
    let what = connect_error(token.config());
    assert!(what.contains(K::ENV) && what.contains("CKR_"), "{what}");
}

pub fn s_4_5_spy_module_is_rejected_in_production<K: Kind>(dir: &Path) {
    let token = TestHsm::create::<K>(dir);
    let copy = |name: &str, suffix: &[u8]| {
        let path = dir.join(name);
        let mut bytes = std::fs::read(&token.real).unwrap();
        bytes.extend_from_slice(suffix);
        std::fs::write(&path, bytes).unwrap();
        path
    };
    let named_as_spy = copy("pkcs11-spy.so", b"");
    let renamed = copy("innocent.so", b"\0PKCS11SPY_OUTPUT\0");
    let linked = dir.join("link.so");
    std::os::unix::fs::symlink(&named_as_spy, &linked).unwrap();
    for module in [&named_as_spy, &renamed, &linked] {
        let what = connect_error(Config { module: module.clone(), ..token.config() });
        assert!(what.contains("production mode") && what.contains(module.to_str().unwrap()), "{what}");
    }
    let development = Config { module: named_as_spy, mode: Mode::Development, ..token.config() };
    provision(development).unwrap();
}

pub fn expired_deadline_is_reported_as_not_started<K: Kind>(dir: &Path) {
    let token = TestHsm::create::<K>(dir);
    provision(token.config()).unwrap();
    let short_deadline = Config { deadline: Duration::from_nanos(1), ..token.config() };
    let hsm = Pkcs11Hsm::connect(short_deadline).unwrap();
    assert_eq!(wait(hsm.sign_identity(vec![])), Err(HsmError::Deadline { operation: "signing", started: false }));
}

pub fn concurrent_encryption_works_while_keys_are_created_and_destroyed<K: Kind>(dir: &Path) {
    let (_token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(id(0xff))).unwrap();
    /// Enough for the threads to overlap in every combination of calls, on any machine.
    const ROUNDS: usize = 50;
    let next = AtomicU8::new(0);
    std::thread::scope(|scope| {
        for thread in 0..16_u8 {
            let hsm = &hsm;
            let next = &next;
            scope.spawn(move || {
                for _ in 0..ROUNDS {
                    let key = if thread < 3 { thread } else { 0xff };
                    if thread < 3 {
                        wait(hsm.create_sealing_key(id(key))).unwrap();
                    }
                    let plain = [next.fetch_add(1, Ordering::Relaxed); 100];
                    let sealed = wait(hsm.seal(id(key), vec![thread], secret(&plain))).unwrap();
                    assert_eq!(decrypt(hsm, key, &[thread], &sealed).unwrap(), plain);
                    wait(hsm.sign_identity(sealed)).unwrap();
                    if thread < 3 {
                        wait(hsm.destroy_sealing_key(id(key))).unwrap();
                    }
                }
            });
        }
    });
}

pub fn keys_persist_across_a_shutdown<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(id(1))).unwrap();
    let sealed = wait(hsm.seal(id(1), vec![], secret(b"x"))).unwrap();
    let identity = hsm.identity();
    hsm.shutdown();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    assert_eq!((decrypt(&hsm, 1, b"", &sealed).unwrap(), hsm.identity()), (b"x".to_vec(), identity));
}
