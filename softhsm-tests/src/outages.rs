//! HSMs that hang, break, disappear, come back, or are changed by other processes.
//!
//! Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation gives the rule syntax. For example,
//! `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::Kind;
use crate::matrix::{is_acceptable, test_connection_faults};
use crate::process::{WAIT_TIMEOUT, in_another_process, wait, wait_until};
use std::path::Path;
use std::time::{Duration, Instant};
use tally_domain::SecretBytes;
use tally_hsm_adapter::{Config, Pkcs11Hsm, provision};
use tally_ports::hsm::{BreakerState, Hsm, HsmError, PinState, SealingKeyId};

const KEY: SealingKeyId = SealingKeyId([1; 16]);
const WORKERS: u32 = 2;

/// Creates an HSM behind the fault injection module, and a blob encrypted by it.
fn setup<K: Kind>(dir: &Path, deadline: Duration) -> (crate::kind::TestHsm, Faults, Pkcs11Hsm, Vec<u8>) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.clear();
    provision(token.config()).unwrap();
    let blob = {
        let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
        wait(hsm.create_sealing_key(KEY)).unwrap();
        wait(hsm.seal(KEY, vec![], secret())).unwrap()
    };
    let hsm = Pkcs11Hsm::connect(Config { workers: WORKERS, deadline, ..token.config() }).unwrap();
    (token, faults, hsm, blob)
}

fn secret() -> SecretBytes {
    SecretBytes::new(b"a share".to_vec())
}

fn decrypt(hsm: &Pkcs11Hsm, blob: &[u8]) -> Result<(), HsmError> {
    wait(hsm.unseal(KEY, vec![], blob.to_vec())).map(|p| assert_eq!(p.expose(), secret().expose()))
}

fn can_sign(hsm: &Pkcs11Hsm) -> bool {
    wait(hsm.sign_identity(b"vote".to_vec())).is_ok()
}

pub fn hung_call_times_out_and_other_calls_are_served<K: Kind>(dir: &Path) {
    let (_token, faults, hsm, blob) = setup::<K>(dir, Duration::from_secs(4));
    // Hang one call that uses keys and one that changes them.
    for (call, hung) in [("C_Decrypt", "opening"), ("C_GenerateKey", "making a key")] {
        faults.set(&format!("{call} hang count=1"));
        let outcome = match call {
            "C_Decrypt" => decrypt(&hsm, &blob),
            _ => wait(hsm.create_sealing_key(SealingKeyId([2; 16]))),
        };
        assert_eq!(outcome, Err(HsmError::Deadline { operation: hung, started: true }));
        // The call still hangs, but everything else works, including key changes.
        wait_until("a worker in place of the one that hangs", || wait(hsm.status()).sessions == WORKERS);
        assert_eq!(wait(hsm.status()).hung_workers, 1);
        assert!(can_sign(&hsm));
        decrypt(&hsm, &blob).unwrap();
        wait(hsm.create_sealing_key(SealingKeyId([3; 16]))).unwrap();
        wait(hsm.destroy_sealing_key(SealingKeyId([3; 16]))).unwrap();
        faults.clear();
        wait_until("the hung worker to come back", || wait(hsm.status()).hung_workers == 0);
    }
    // The hung creation did complete. Its caller was told that the outcome was unknown.
    assert!(matches!(wait(hsm.create_sealing_key(SealingKeyId([2; 16]))), Err(HsmError::KeyExists { .. })));
}

pub fn sessions_closed_under_concurrent_calls_are_reopened<K: Kind>(dir: &Path) {
    let (token, faults, hsm, blob) = setup::<K>(dir, WAIT_TIMEOUT);
    let slot = token.raw().1.id();
    let end = Instant::now() + Duration::from_secs(2);
    faults.set(&format!("C_Sign close_all={slot}"));
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let hsm = &hsm;
            let blob = &blob;
            scope.spawn(move || {
                while Instant::now() < end {
                    let result = if thread == 0 {
                        wait(hsm.sign_identity(b"vote".to_vec())).map(drop)
                    } else {
                        decrypt(hsm, blob)
                    };
                    assert!(result.as_ref().err().is_none_or(is_acceptable), "{result:?}");
                }
            });
        }
    });
    faults.clear();
    wait_until("the token to be in use again", || can_sign(&hsm) && decrypt(&hsm, &blob).is_ok());
}

pub fn calls_fail_immediately_when_all_workers_hang<K: Kind>(dir: &Path) {
    let (_token, faults, hsm, blob) = setup::<K>(dir, Duration::from_millis(500));
    faults.set("C_Decrypt hang");
    let calls: Vec<_> = (0..64).map(|_| hsm.unseal(KEY, vec![], blob.clone())).collect();
    let errors: Vec<_> = calls.into_iter().map(|c| wait(c).err().unwrap()).collect();
    let started = errors.iter().filter(|e| matches!(e, HsmError::Deadline { started: true, .. })).count();
    assert!((1..=2 * WORKERS as usize).contains(&started), "{errors:?}");
    assert!(errors.iter().all(|e| matches!(e, HsmError::Deadline { .. } | HsmError::Down { .. })), "{errors:?}");
    // Repeat until all workers hang. Any remaining worker probes the HSM, which still signs.
    wait_until("down", || {
        let refused = decrypt(&hsm, &blob);
        matches!(refused, Err(HsmError::Down { .. })) && wait(hsm.status()).hung_workers == 2 * WORKERS
    });
    let before = faults.count("C_Decrypt");
    for _ in 0..1_000 {
        assert!(matches!(decrypt(&hsm, &blob), Err(HsmError::Down { .. })));
    }
    assert_eq!(faults.count("C_Decrypt"), before, "an HSM that is down was called");
    let status = wait(hsm.status());
    assert!(matches!(status.fault, Some(HsmError::Down { .. })) && status.hung_workers > 0, "{status:?}");
    faults.clear();
    wait_until("service", || decrypt(&hsm, &blob).is_ok() && can_sign(&hsm));
    wait_until("all workers", || wait(hsm.status()).hung_workers == 0);
    assert_eq!(wait(hsm.status()).sessions, WORKERS);
}

pub fn breaker_opens_on_hsm_failure_and_closes_on_recovery<K: Kind>(dir: &Path) {
    let (_token, faults, hsm, blob) = setup::<K>(dir, WAIT_TIMEOUT);
    // Bad data never counts as an HSM fault.
    let mut bad = blob.clone();
    bad[20] ^= 1;
    for _ in 0..20 {
        assert_eq!(decrypt(&hsm, &bad), Err(HsmError::Integrity));
    }
    assert_eq!(wait(hsm.status()).breaker, BreakerState::Closed);

    faults.set("C_SignInit rv=0x30");
    wait_until("an open breaker", || matches!(wait(hsm.sign_identity(vec![])), Err(HsmError::Down { .. })));
    let status = wait(hsm.status());
    assert_ne!(status.breaker, BreakerState::Closed);
    assert!(
        matches!(&status.fault, Some(HsmError::Down { detail: why }) if why.contains("CKR_DEVICE_ERROR")),
        "{status:?}"
    );
    // The HSM is probed in the background, with backoff.
    let before = faults.count("C_SignInit");
    let started_at = Instant::now();
    wait_until("three more tries", || faults.count("C_SignInit") >= before + 3);
    // An upper bound on the rate, which a slow machine cannot break.
    let tries = faults.count("C_SignInit") - before;
    assert!((tries as f64) < 20.0 * started_at.elapsed().as_secs_f64().max(1.0), "{tries}");
    faults.clear();
    wait_until("service", || can_sign(&hsm));
    assert_eq!(wait(hsm.status()).breaker, BreakerState::Closed);
    decrypt(&hsm, &blob).unwrap();
}

pub fn s_4_5_pin_rejected_at_a_later_login_is_not_retried<K: Kind>(dir: &Path) {
    let (token, faults, hsm, blob) = setup::<K>(dir, WAIT_TIMEOUT);
    let slot = token.raw().1.id();
    faults.set(&format!("C_SignInit close_all={slot} count=1\nC_Login rv=0xa0\n"));
    for _ in 0..10 {
        assert_eq!(wait(hsm.sign_identity(vec![])), Err(HsmError::PinRefused));
        assert_eq!(decrypt(&hsm, &blob), Err(HsmError::PinRefused));
    }
    let status = wait(hsm.status());
    assert_eq!((status.pin, status.fault), (PinState::Refused, Some(HsmError::PinRefused)));
    drop(hsm);
    assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
    assert_eq!(faults.count("C_Login"), 1);
    // The PIN is not retried even if it would now be accepted. An operator must investigate.
    faults.clear();
    assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
}

pub fn s_4_5_external_pin_change_affects_only_new_logins<K: Kind>(dir: &Path) {
    const NAME: &str = "s_4_5_external_pin_change_affects_only_new_logins";
    let (token, _faults, hsm, blob) = setup::<K>(dir, WAIT_TIMEOUT);
    in_another_process::<K>(NAME, dir, &token, "wrong-pin");
    let expected_pin_state = if K::REPORTS_WRONG_PINS { PinState::CountLow } else { PinState::Good };
    assert_eq!(wait(hsm.status()).pin, expected_pin_state);
    in_another_process::<K>(NAME, dir, &token, "change-pin");
    assert!(can_sign(&hsm));
    decrypt(&hsm, &blob).unwrap();
    in_another_process::<K>(NAME, dir, &token, "be-refused");
}

pub fn s_4_6_adapter_reconnects_after_an_hsm_outage<K: Kind>(dir: &Path) {
    let (_token, _faults, hsm, blob) = setup::<K>(dir, WAIT_TIMEOUT);
    let storage = K::storage(dir);
    let away = dir.join("away");
    std::fs::rename(&storage, &away).unwrap();
    for n in 0..10 {
        // An unreachable key must not be reported as missing.
        let read = decrypt(&hsm, &blob);
        let created = wait(hsm.create_sealing_key(SealingKeyId([9; 16])));
        assert!(matches!(created, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{n}: {created:?}");
        let away = matches!(read, Err(HsmError::Device { .. } | HsmError::Down { .. }));
        assert!(away || (K::READS_WITHOUT_STORAGE && read.is_ok()), "{n}: {read:?}");
    }
    if !K::READS_WITHOUT_STORAGE {
        wait_until("down", || matches!(wait(hsm.sign_identity(vec![])), Err(HsmError::Down { .. })));
        // Long enough for the module to be started anew while there is nothing to find.
        std::thread::sleep(Duration::from_secs(2));
        assert!(wait(hsm.status()).fault.is_some());
    }
    std::fs::rename(&away, &storage).unwrap();
    wait_until("the token", || decrypt(&hsm, &blob).is_ok() && can_sign(&hsm));
    let status = wait(hsm.status());
    assert_eq!((status.breaker, status.fault), (BreakerState::Closed, None));
    wait(hsm.create_sealing_key(SealingKeyId([9; 16]))).unwrap();
}

pub fn reinitialised_hsm_is_rejected<K: Kind>(dir: &Path) {
    let (token, _faults, hsm, blob) = setup::<K>(dir, WAIT_TIMEOUT);
    in_another_process::<K>("reinitialised_hsm_is_rejected", dir, &token, "re-initialise");
    for n in 0..10 {
        // The label, the PIN and, as this process sees it, the serial number are unchanged. A key created here would be
        // lost.
        let created = wait(hsm.create_sealing_key(SealingKeyId([9; 16])));
        assert!(matches!(created, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{n}: {created:?}");
        let lost = decrypt(&hsm, &blob);
        assert!(matches!(lost, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{n}: {lost:?}");
    }
    std::thread::sleep(Duration::from_secs(1));
    assert!(!can_sign(&hsm) && wait(hsm.status()).fault.is_some());
    drop(hsm);
    let connected = Pkcs11Hsm::connect(token.config()).err();
    match &connected {
        Some(HsmError::KeyNotFound { .. } | HsmError::Device { .. }) => {}
        Some(HsmError::Configuration { detail: what })
            if what.contains("there is no HSM with label `node-1` and serial") => {}
        other => panic!("{other:?}"),
    }
}

pub fn connection_faults_are_reported_and_a_retry_succeeds<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.clear();
    provision(token.config()).unwrap();
    test_connection_faults(&token, &faults);
}
