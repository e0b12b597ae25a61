//! HSMs that hang, break, disappear, come back, or are changed by other processes.

use crate::faults::Faults;
use crate::kind::Kind;
use crate::matrix::{connect_matrix, excused};
use crate::process::{LONG, in_another_process, until, wait};
use std::path::Path;
use std::time::{Duration, Instant};
use tally_domain::SecretBytes;
use tally_domain::ports::hsm::{BreakerState, Hsm, HsmError, PinState, SealingKeyId};
use tally_hsm_adapter::{Config, Pkcs11Hsm, provision};

const KEY: SealingKeyId = SealingKeyId([1; 16]);
const WORKERS: u32 = 2;

/// Creates an HSM behind the fault injection module, and a blob encrypted by it.
fn ready<K: Kind>(dir: &Path, deadline: Duration) -> (crate::kind::Token, Faults, Pkcs11Hsm, Vec<u8>) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.end();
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

fn opened(hsm: &Pkcs11Hsm, blob: &[u8]) -> Result<(), HsmError> {
    wait(hsm.open(KEY, vec![], blob.to_vec())).map(|p| assert_eq!(p.expose(), secret().expose()))
}

fn signs(hsm: &Pkcs11Hsm) -> bool {
    wait(hsm.sign_identity(b"vote".to_vec())).is_ok()
}

pub fn hung_call_times_out_and_other_calls_are_served<K: Kind>(dir: &Path) {
    let (_token, faults, hsm, blob) = ready::<K>(dir, Duration::from_secs(4));
    // Hang one call that uses keys and one that changes them.
    for (call, hung) in [("C_Decrypt", "opening"), ("C_GenerateKey", "making a key")] {
        faults.order(&format!("{call} hang count=1"));
        let late = match call {
            "C_Decrypt" => opened(&hsm, &blob),
            _ => wait(hsm.create_sealing_key(SealingKeyId([2; 16]))),
        };
        assert_eq!(late, Err(HsmError::Deadline { operation: hung, started: true }));
        // The call still hangs, but everything else works, including key changes.
        until("a worker in place of the one that hangs", || wait(hsm.status()).sessions == WORKERS);
        assert_eq!(wait(hsm.status()).hung, 1);
        assert!(signs(&hsm));
        opened(&hsm, &blob).unwrap();
        wait(hsm.create_sealing_key(SealingKeyId([3; 16]))).unwrap();
        wait(hsm.destroy_sealing_key(SealingKeyId([3; 16]))).unwrap();
        faults.end();
        until("the hung worker to come back", || wait(hsm.status()).hung == 0);
    }
    // The hung creation did complete. Its caller was told that the outcome was unknown.
    assert!(matches!(wait(hsm.create_sealing_key(SealingKeyId([2; 16]))), Err(HsmError::KeyExists { .. })));
}

pub fn sessions_closed_under_concurrent_calls_are_reopened<K: Kind>(dir: &Path) {
    let (token, faults, hsm, blob) = ready::<K>(dir, LONG);
    let (slot, end) = (token.raw().1.id(), Instant::now() + Duration::from_secs(2));
    faults.order(&format!("C_Sign close_all={slot}"));
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let (hsm, blob) = (&hsm, &blob);
            scope.spawn(move || {
                while Instant::now() < end {
                    let answer = if thread == 0 {
                        wait(hsm.sign_identity(b"vote".to_vec())).map(drop)
                    } else {
                        opened(hsm, blob)
                    };
                    assert!(answer.as_ref().err().is_none_or(excused), "{answer:?}");
                }
            });
        }
    });
    faults.end();
    until("the token to be in use again", || signs(&hsm) && opened(&hsm, &blob).is_ok());
}

pub fn calls_fail_immediately_when_all_workers_hang<K: Kind>(dir: &Path) {
    let (_token, faults, hsm, blob) = ready::<K>(dir, Duration::from_millis(500));
    faults.order("C_Decrypt hang");
    let calls: Vec<_> = (0..64).map(|_| hsm.open(KEY, vec![], blob.clone())).collect();
    let answers: Vec<_> = calls.into_iter().map(|c| wait(c).err().unwrap()).collect();
    let started = answers.iter().filter(|e| matches!(e, HsmError::Deadline { started: true, .. })).count();
    assert!((1..=2 * WORKERS as usize).contains(&started), "{answers:?}");
    assert!(answers.iter().all(|e| matches!(e, HsmError::Deadline { .. } | HsmError::Down { .. })), "{answers:?}");
    // Repeat until all workers hang. Any remaining worker probes the HSM, which still signs.
    until("down", || {
        let refused = opened(&hsm, &blob);
        matches!(refused, Err(HsmError::Down { .. })) && wait(hsm.status()).hung == 2 * WORKERS
    });
    let before = faults.count("C_Decrypt");
    for _ in 0..1_000 {
        assert!(matches!(opened(&hsm, &blob), Err(HsmError::Down { .. })));
    }
    assert_eq!(faults.count("C_Decrypt"), before, "an HSM that is down was called");
    let status = wait(hsm.status());
    assert!(matches!(status.fault, Some(HsmError::Down { .. })) && status.hung > 0, "{status:?}");
    faults.end();
    until("service", || opened(&hsm, &blob).is_ok() && signs(&hsm));
    until("all workers", || wait(hsm.status()).hung == 0);
    assert_eq!(wait(hsm.status()).sessions, WORKERS);
}

pub fn breaker_opens_on_hsm_failure_and_closes_on_recovery<K: Kind>(dir: &Path) {
    let (_token, faults, hsm, blob) = ready::<K>(dir, LONG);
    // Bad data never counts as an HSM fault.
    let mut bad = blob.clone();
    bad[20] ^= 1;
    for _ in 0..20 {
        assert_eq!(opened(&hsm, &bad), Err(HsmError::Integrity));
    }
    assert_eq!(wait(hsm.status()).breaker, BreakerState::Closed);

    faults.order("C_SignInit rv=0x30");
    until("an open breaker", || matches!(wait(hsm.sign_identity(vec![])), Err(HsmError::Down { .. })));
    let status = wait(hsm.status());
    assert_ne!(status.breaker, BreakerState::Closed);
    assert!(matches!(&status.fault, Some(HsmError::Down { why }) if why.contains("CKR_DEVICE_ERROR")), "{status:?}");
    // The HSM is probed in the background, with backoff.
    let (before, begun) = (faults.count("C_SignInit"), Instant::now());
    until("three more tries", || faults.count("C_SignInit") >= before + 3);
    // An upper bound on the rate, which a slow machine cannot break.
    let tries = faults.count("C_SignInit") - before;
    assert!((tries as f64) < 20.0 * begun.elapsed().as_secs_f64().max(1.0), "{tries}");
    faults.end();
    until("service", || signs(&hsm));
    assert_eq!(wait(hsm.status()).breaker, BreakerState::Closed);
    opened(&hsm, &blob).unwrap();
}

pub fn s_4_5_pin_rejected_at_a_later_login_is_not_retried<K: Kind>(dir: &Path) {
    let (token, faults, hsm, blob) = ready::<K>(dir, LONG);
    let slot = token.raw().1.id();
    faults.order(&format!("C_SignInit close_all={slot} count=1\nC_Login rv=0xa0\n"));
    for _ in 0..10 {
        assert_eq!(wait(hsm.sign_identity(vec![])), Err(HsmError::PinRefused));
        assert_eq!(opened(&hsm, &blob), Err(HsmError::PinRefused));
    }
    let status = wait(hsm.status());
    assert_eq!((status.pin, status.fault), (PinState::Refused, Some(HsmError::PinRefused)));
    drop(hsm);
    assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
    assert_eq!(faults.count("C_Login"), 1);
    // The PIN is not retried even if it would now be accepted. An operator must investigate.
    faults.end();
    assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
}

pub fn s_4_5_external_pin_change_affects_only_new_logins<K: Kind>(dir: &Path) {
    const NAME: &str = "s_4_5_external_pin_change_affects_only_new_logins";
    let (token, _faults, hsm, blob) = ready::<K>(dir, LONG);
    in_another_process::<K>(NAME, dir, &token, "wrong-pin");
    let warned = if K::TELLS_WRONG_PINS { PinState::CountLow } else { PinState::Good };
    assert_eq!(wait(hsm.status()).pin, warned);
    in_another_process::<K>(NAME, dir, &token, "change-pin");
    assert!(signs(&hsm));
    opened(&hsm, &blob).unwrap();
    in_another_process::<K>(NAME, dir, &token, "be-refused");
}

pub fn s_4_6_adapter_reconnects_after_an_hsm_outage<K: Kind>(dir: &Path) {
    let (_token, _faults, hsm, blob) = ready::<K>(dir, LONG);
    let (here, away) = (K::storage(dir), dir.join("away"));
    std::fs::rename(&here, &away).unwrap();
    for n in 0..10 {
        // An unreachable key must not be reported as missing.
        let (read, made) = (opened(&hsm, &blob), wait(hsm.create_sealing_key(SealingKeyId([9; 16]))));
        assert!(matches!(made, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{n}: {made:?}");
        let away = matches!(read, Err(HsmError::Device { .. } | HsmError::Down { .. }));
        assert!(away || (K::READS_WHILE_AWAY && read.is_ok()), "{n}: {read:?}");
    }
    if !K::READS_WHILE_AWAY {
        until("down", || matches!(wait(hsm.sign_identity(vec![])), Err(HsmError::Down { .. })));
        // Long enough for the module to be started anew while there is nothing to find.
        std::thread::sleep(Duration::from_secs(2));
        assert!(wait(hsm.status()).fault.is_some());
    }
    std::fs::rename(&away, &here).unwrap();
    until("the token", || opened(&hsm, &blob).is_ok() && signs(&hsm));
    let status = wait(hsm.status());
    assert_eq!((status.breaker, status.fault), (BreakerState::Closed, None));
    wait(hsm.create_sealing_key(SealingKeyId([9; 16]))).unwrap();
}

pub fn reinitialised_hsm_is_rejected<K: Kind>(dir: &Path) {
    let (token, _faults, hsm, blob) = ready::<K>(dir, LONG);
    in_another_process::<K>("reinitialised_hsm_is_rejected", dir, &token, "re-initialise");
    for n in 0..10 {
        // The label, the PIN and, as this process sees it, the serial number are unchanged. A key created here would be
        // lost.
        let made = wait(hsm.create_sealing_key(SealingKeyId([9; 16])));
        assert!(matches!(made, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{n}: {made:?}");
        let lost = opened(&hsm, &blob);
        assert!(matches!(lost, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{n}: {lost:?}");
    }
    std::thread::sleep(Duration::from_secs(1));
    assert!(!signs(&hsm) && wait(hsm.status()).fault.is_some());
    drop(hsm);
    let connected = Pkcs11Hsm::connect(token.config()).err();
    match &connected {
        Some(HsmError::KeyNotFound { .. } | HsmError::Device { .. }) => {}
        Some(HsmError::Configuration { what }) if what.contains("there is no HSM with label `node-1` and serial") => {
        }
        other => panic!("{other:?}"),
    }
}

pub fn connection_faults_are_reported_and_a_retry_succeeds<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.end();
    provision(token.config()).unwrap();
    connect_matrix(&token, &faults);
}
