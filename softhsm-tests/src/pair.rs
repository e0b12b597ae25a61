//! A node's primary and standby HSMs. The standby uses a separate copy of the module, so that faults affect only the
//! primary.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation
//! gives the rule syntax. For example, `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::process::{wait, wait_until};
use cryptoki::mechanism::MechanismType;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_hsm_adapter::{Config, HsmPair, Pkcs11Hsm, Role, provision, provision_pair};
use tally_ports::hsm::{BreakerState, GeneratedKek, Hsm, HsmError, KekId, SealParams, SealingKeyId};

/// The timeout for hung calls.
const DEADLINE: Duration = Duration::from_millis(500);

const CALLERS: u32 = 8;

/// Creates an HSM without fault injection. Call this before using the module, which does not see HSMs created later.
pub fn second_hsm<K: Kind>(dir: &Path) -> TestHsm {
    let copy = dir.join("second.so");
    if !copy.exists() {
        std::fs::copy(K::module(), &copy).unwrap();
    }
    TestHsm { module: copy.clone(), real: copy, ..TestHsm::create::<K>(dir) }
}

/// Creates two paired HSMs, the first behind the fault injection module.
fn paired_hsms<K: Kind>(dir: &Path) -> (TestHsm, TestHsm, Faults) {
    let (first, faults) = Faults::token::<K>(dir);
    faults.clear();
    let second = second_hsm::<K>(dir);
    let identity = provision_pair(first.config(), second.config()).unwrap();
    assert_eq!(provision_pair(first.config(), second.config()).unwrap(), identity, "pairing is idempotent");
    assert_eq!(provision(first.config()).unwrap(), identity, "the node is the primary's identity");
    (first, second, faults)
}

fn connected_pair<K: Kind>(dir: &Path) -> (TestHsm, TestHsm, Faults, HsmPair) {
    let (first, second, faults) = paired_hsms::<K>(dir);
    let pair = HsmPair::connect(first.config(), second.config()).unwrap();
    (first, second, faults, pair)
}

pub fn kek(n: u8) -> KekId {
    KekId([n; 16])
}

pub fn seal_params(n: u8) -> SealParams {
    SealParams { kek: kek(n), aad: b"aad".to_vec() }
}

pub fn secret() -> SecretBytes {
    SecretBytes::new(b"a data key".to_vec())
}

pub fn check_unwrap(hsm: &dyn Hsm, n: u8, sealed: &[u8]) -> Result<(), HsmError> {
    wait(hsm.unwrap(seal_params(n), sealed.to_vec())).map(|p| assert_eq!(p.expose(), secret().expose()))
}

fn replicated_kek(pair: &HsmPair, n: u8) -> GeneratedKek {
    let created = wait(pair.create_kek(kek(n))).unwrap();
    let imported = wait(pair.replicate_kek(kek(n), created.wrapped_for_standby.clone().unwrap())).unwrap();
    assert_eq!(imported, created.check_value);
    created
}

fn connect_as(token: &TestHsm, role: Role) -> Result<Pkcs11Hsm, HsmError> {
    Pkcs11Hsm::connect(Config { role, ..token.config() })
}

fn find_by_label(session: &Session, label: &str) -> ObjectHandle {
    let found = session.find_objects(&[Attribute::Label(label.into())]).unwrap();
    assert_eq!(found.len(), 1, "{label}");
    found[0]
}

pub fn replicated_kek_works_on_both_hsms<K: Kind>(dir: &Path) {
    let (first, second, _faults, pair) = connected_pair::<K>(dir);
    let created = replicated_kek(&pair, 1);
    let transfer = created.wrapped_for_standby.unwrap();
    assert_eq!(transfer.len(), 40, "a 256-bit key under AES-KW");
    assert_eq!(
        wait(pair.replicate_kek(kek(1), transfer.clone())).unwrap(),
        created.check_value,
        "replication is idempotent"
    );
    let other = replicated_kek(&pair, 2);
    assert_ne!(other.check_value, created.check_value);
    let data_key = wait(pair.generate_data_key(32, seal_params(1))).unwrap();
    let status = wait(pair.status());
    assert_eq!((status.serial, status.standby.unwrap().serial), (first.serial.clone(), second.serial.clone()));
    drop(pair);

    let primary = connect_as(&first, Role::Primary).unwrap();
    let standby = connect_as(&second, Role::Standby).unwrap();
    assert_ne!(primary.identity(), standby.identity());
    for (from, to) in [(&primary, &standby), (&standby, &primary)] {
        let sealed = wait(from.wrap(seal_params(1), secret())).unwrap();
        check_unwrap(to, 1, &sealed).unwrap();
        let again = wait(to.rewrap(seal_params(1), sealed, seal_params(2))).unwrap();
        check_unwrap(from, 2, &again).unwrap();
        let opened = wait(to.unwrap(seal_params(1), data_key.sealed.clone())).unwrap();
        assert_eq!(opened.expose(), data_key.plaintext.expose());
    }
    // Each HSM refuses the other role's operation, with an explanation.
    for refused in [wait(standby.create_kek(kek(3))).map(drop), wait(primary.replicate_kek(kek(1), transfer)).map(drop)]
    {
        assert!(
            matches!(&refused, Err(HsmError::Configuration { detail: what }) if what.contains("standby")),
            "{refused:?}"
        );
    }
    assert!(matches!(wait(primary.create_kek(kek(1))), Err(HsmError::KeyExists { .. })));
}

pub fn s_4_4_replicated_keys_are_not_extractable<K: Kind>(dir: &Path) {
    let (first, second, _faults, pair) = connected_pair::<K>(dir);
    replicated_kek(&pair, 1);
    let protections = [
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Modifiable(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
    ];
    let usage = |encrypts: bool, mechanism| {
        [
            Attribute::Encrypt(encrypts),
            Attribute::Decrypt(encrypts),
            Attribute::Wrap(!encrypts),
            Attribute::Unwrap(!encrypts),
            Attribute::AllowedMechanisms(vec![mechanism]),
        ]
    };
    let kinds = [
        ("tally-kek", usage(true, MechanismType::AES_GCM)),
        ("tally-transfer", usage(false, MechanismType::AES_KEY_WRAP)),
    ];
    for token in [&first, &second] {
        let session = token.extra_session();
        for (label, usage) in &kinds {
            let key = find_by_label(&session, label);
            for expected in protections.iter().chain(usage) {
                assert_eq!(
                    session.get_attributes(key, &[expected.attribute_type()]).unwrap().first(),
                    Some(expected),
                    "{label}"
                );
            }
            assert!(session.get_attributes(key, &[AttributeType::Value]).unwrap_or_default().is_empty());
            assert!(session.update_attributes(key, &[Attribute::Extractable(true)]).is_err());
            assert!(session.update_attributes(key, &[Attribute::Encrypt(true)]).is_err());
        }
        // No temporary RSA key or session key is left over from the transfer.
        for (class, number) in
            [(ObjectClass::SECRET_KEY, 2), (ObjectClass::PRIVATE_KEY, 1), (ObjectClass::PUBLIC_KEY, 1)]
        {
            assert_eq!(session.find_objects(&[Attribute::Class(class)]).unwrap().len(), number, "{class}");
        }
    }
}

/// The key 00 01 .. 1f, whose check value was computed with OpenSSL.
pub fn key_check_value_matches_a_known_answer<K: Kind>(dir: &Path) {
    let (_first, second, _faults, pair) = connected_pair::<K>(dir);
    let session = second.extra_session();
    let known = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Modifiable(false),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::Wrap(false),
        Attribute::Unwrap(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
        Attribute::AllowedMechanisms(vec![MechanismType::AES_GCM]),
        Attribute::Label("tally-kek".into()),
        Attribute::Id(vec![7; 16]),
        Attribute::Value((0..32).collect()),
    ];
    session.create_object(&known).unwrap();
    let value = wait(pair.replicate_kek(kek(7), vec![0; 40])).unwrap();
    assert_eq!(value.to_string(), "FB7C3C");
}

pub fn s_4_2_modified_transfer_is_an_integrity_error_and_not_an_hsm_fault<K: Kind>(dir: &Path) {
    let (_first, _second, _faults, pair) = connected_pair::<K>(dir);
    let created = wait(pair.create_kek(kek(1))).unwrap();
    let transfer = created.wrapped_for_standby.unwrap();
    let mut bad: Vec<Vec<u8>> = vec![vec![], transfer[..32].to_vec(), [transfer.as_slice(), &[0; 8]].concat()];
    bad.extend((0..transfer.len()).map(|offset| {
        let mut flipped = transfer.clone();
        flipped[offset] ^= 0x10;
        flipped
    }));
    for blob in bad {
        assert_eq!(wait(pair.replicate_kek(kek(1), blob)), Err(HsmError::Integrity));
    }
    let standby = wait(pair.status()).standby.unwrap();
    assert_eq!((standby.breaker, standby.fault), (BreakerState::Closed, None));
    assert_eq!(wait(pair.replicate_kek(kek(1), transfer)).unwrap(), created.check_value);
}

pub fn unpaired_hsms_are_rejected_with_a_reason<K: Kind>(dir: &Path) {
    let refused = |outcome: Result<(), HsmError>, why: &str| {
        assert!(matches!(&outcome, Err(HsmError::Configuration { detail: what }) if what.contains(why)), "{outcome:?}");
    };
    // These HSMs share one module, and each has its own login.
    let [one, two, three, four] = [(); 4].map(|()| TestHsm::create::<K>(dir));
    for token in [&one, &two] {
        provision(token.config()).unwrap();
        refused(connect_as(token, Role::Primary).map(drop), "no transfer key");
    }
    refused(provision_pair(one.config(), one.config()).map(drop), "as primary and as standby");
    provision_pair(one.config(), two.config()).unwrap();
    refused(HsmPair::connect(one.config(), one.config()).map(drop), "as primary and as standby");
    // An HSM with a transferred key cannot be used standalone.
    let pair = HsmPair::connect(one.config(), two.config()).unwrap();
    replicated_kek(&pair, 1);
    drop(pair);
    refused(connect_as(&one, Role::Only).map(drop), "with another HSM, but no second HSM");
    // Half of one pair, and half of another.
    refused(provision_pair(one.config(), three.config()).map(drop), "only the HSM");
    refused(provision_pair(three.config(), two.config()).map(drop), "only the HSM");
    provision_pair(three.config(), four.config()).unwrap();
    refused(provision_pair(one.config(), four.config()).map(drop), "not a pair");
    let mixed = HsmPair::connect(one.config(), four.config()).unwrap();
    let standby = wait(mixed.status()).standby.unwrap();
    refused(standby.fault.map_or(Ok(()), Err), "not a pair");
    let sealed = wait(mixed.wrap(seal_params(1), secret())).unwrap();
    check_unwrap(&mixed, 1, &sealed).unwrap();
}

pub fn node_starts_without_its_standby_and_reports_it<K: Kind>(dir: &Path) {
    let (first, second, faults, pair) = connected_pair::<K>(dir);
    let created = replicated_kek(&pair, 1);
    drop(pair);
    let gone = Config { token_serial: Some("0000".into()), ..second.config() };
    let pair = HsmPair::connect(first.config(), gone).unwrap();
    let sealed = wait(pair.wrap(seal_params(1), secret())).unwrap();
    let status = wait(pair.status());
    let standby = status.standby.unwrap();
    assert_eq!((status.fault, standby.sessions, standby.breaker), (None, 0, BreakerState::Open));
    assert!(matches!(&standby.fault, Some(HsmError::Configuration { detail: what }) if what.contains("0000")));
    // Operations that need the standby fail with its error. An operation that fails on the primary returns the
    // primary's error.
    let imported = wait(pair.replicate_kek(kek(1), created.wrapped_for_standby.unwrap())).map(drop);
    for outcome in [imported, wait(pair.destroy_kek(kek(1)))] {
        assert!(
            matches!(&outcome, Err(HsmError::Configuration { detail: what }) if what.contains("0000")),
            "{outcome:?}"
        );
    }
    faults.set("C_DecryptInit rv=0x30");
    let lost = check_unwrap(&pair, 1, &sealed);
    assert!(
        matches!(lost, Err(HsmError::Device { .. } | HsmError::Down { .. } | HsmError::KeyNotFound { .. })),
        "{lost:?}"
    );
}

pub fn failover_under_load_loses_only_calls_that_had_started<K: Kind>(dir: &Path) {
    let (first, second, faults) = paired_hsms::<K>(dir);
    let config = |token: &TestHsm| Config { workers: 2, deadline: DEADLINE, ..token.config() };
    let standby_config = Config { workers: 2, ..second.config() };
    let pair = HsmPair::connect(config(&first), standby_config).unwrap();
    replicated_kek(&pair, 1);
    for (fault, may_be_lost) in [
        ("* rv=0x30", false),
        ("C_EncryptInit rv=0x32\nC_DecryptInit rv=0x32\nC_SignInit rv=0x32", false),
        ("C_EncryptInit rv=0x5\nC_DecryptInit rv=0x5\nC_SignInit rv=0x5\nC_OpenSession rv=0x5", false),
        ("C_Encrypt hang\nC_Decrypt hang", true),
    ] {
        let stop = AtomicBool::new(false);
        let done = AtomicU32::new(0);
        let lost = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..CALLERS {
                scope.spawn(|| {
                    while !stop.load(Ordering::Relaxed) {
                        let sealed = wait(pair.wrap(seal_params(1), secret()));
                        match sealed.and_then(|sealed| check_unwrap(&pair, 1, &sealed)) {
                            Ok(()) => drop(done.fetch_add(1, Ordering::Relaxed)),
                            Err(error) => lost.lock().push(error),
                        }
                    }
                });
            }
            let await_progress = |what: &str| {
                let before = done.load(Ordering::Relaxed);
                wait_until(what, || done.load(Ordering::Relaxed) > before + 200);
            };
            await_progress("work at the primary");
            faults.set(fault);
            wait_until("faults", || !std::fs::read_to_string(dir.join("faulted")).unwrap_or_default().is_empty());
            await_progress("work at the standby");
            faults.clear();
            wait_until("the primary", || wait(pair.status()).fault.is_none());
            await_progress("work at the primary again");
            stop.store(true, Ordering::Relaxed);
        });
        for error in lost.into_inner() {
            let started = matches!(error, HsmError::Deadline { started: true, .. });
            assert!(may_be_lost && started, "{fault}: {error}");
        }
        let status = wait(pair.status());
        assert_eq!((status.breaker, status.standby.unwrap().breaker), (BreakerState::Closed, BreakerState::Closed));
    }
    // The primary is asked again, and not only the standby.
    faults.set("C_EncryptInit delay_ms=0");
    wait(pair.wrap(seal_params(1), secret())).unwrap();
    assert!(faults.count("C_EncryptInit") > 0);
}

pub fn creation_and_signing_never_fail_over<K: Kind>(dir: &Path) {
    let (first, second, faults, pair) = connected_pair::<K>(dir);
    replicated_kek(&pair, 1);
    let sealed = wait(pair.wrap(seal_params(1), secret())).unwrap();
    let mut changed = sealed.clone();
    changed[40] ^= 1;
    let before = second.extra_session().find_objects(&[]).unwrap().len();
    faults.set("* rv=0x30");
    for _ in 0..4 {
        check_unwrap(&pair, 1, &sealed).unwrap();
        assert_eq!(check_unwrap(&pair, 1, &changed), Err(HsmError::Integrity));
        let primary_only = [
            wait(pair.create_kek(kek(2))).map(drop),
            wait(pair.create_sealing_key(SealingKeyId([3; 16]))),
            wait(pair.seal(SealingKeyId([1; 16]), vec![], secret())).map(drop),
            wait(pair.sign_identity(b"vote".to_vec())).map(drop),
            // The standby has no such KEK, so the primary's error is returned.
            wait(pair.wrap(seal_params(9), secret())).map(drop),
        ];
        for refused in primary_only {
            assert!(matches!(refused, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{refused:?}");
        }
    }
    assert_eq!(second.extra_session().find_objects(&[]).unwrap().len(), before, "something was made on the standby");
    faults.clear();
    wait_until("the primary", || wait(pair.sign_identity(vec![])).is_ok());
    // If a healthy primary lacks the KEK, the call does not fail over to the standby, which still has it.
    drop(pair);
    wait(connect_as(&first, Role::Primary).unwrap().destroy_kek(kek(1))).unwrap();
    check_unwrap(&connect_as(&second, Role::Standby).unwrap(), 1, &sealed).unwrap();
    let pair = HsmPair::connect(first.config(), second.config()).unwrap();
    assert_eq!(wait(pair.status()).standby.unwrap().fault, None);
    let missing = check_unwrap(&pair, 1, &sealed);
    assert!(matches!(missing, Err(HsmError::KeyNotFound { .. })), "{missing:?}");
}

pub fn kek_destruction_succeeds_only_when_both_hsms_confirm<K: Kind>(dir: &Path) {
    let (first, second, faults, pair) = connected_pair::<K>(dir);
    replicated_kek(&pair, 1);
    let sealed = wait(pair.wrap(seal_params(1), secret())).unwrap();
    faults.set("* rv=0x30");
    for _ in 0..4 {
        let result = wait(pair.destroy_kek(kek(1)));
        assert!(matches!(result, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{result:?}");
    }
    faults.clear();
    wait_until("both", || wait(pair.destroy_kek(kek(1))).is_ok());
    wait(pair.destroy_kek(kek(1))).unwrap();
    drop(pair);
    for (token, role) in [(&first, Role::Primary), (&second, Role::Standby)] {
        let gone = check_unwrap(&connect_as(token, role).unwrap(), 1, &sealed);
        assert!(matches!(gone, Err(HsmError::KeyNotFound { .. })), "{gone:?}");
    }
}
