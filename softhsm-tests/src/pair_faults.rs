//! Injects every fault into every call that transfers a KEK between HSMs, at either end, and faults into pairing.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation
//! gives the rule syntax. For example, `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::matrix::{faults_of, is_acceptable};
use crate::pair::{kek, seal_params, second_hsm, secret, unwraps};
use crate::process::{case, wait, wait_until};
use std::path::Path;
use std::time::Duration;
use tally_hsm_adapter::{Config, HsmPair, provision_pair};
use tally_ports::hsm::{GeneratedKek, Hsm, HsmError, KekId};

/// Short, so that a call that hangs does not make the test long; many times what an operation takes.
const DEADLINE: Duration = Duration::from_millis(800);

/// The calls on the HSM that creates a KEK, and on the one that imports it.
const CALLS: [&str; 9] = [
    "primary C_WrapKey",
    "primary C_UnwrapKey",
    "primary C_GenerateKey",
    "primary C_DestroyObject",
    "primary C_FindObjects",
    "primary C_Encrypt",
    "standby C_UnwrapKey",
    "standby C_GetAttributeValue",
    "standby C_Encrypt",
];

/// The calls that pair two HSMs.
const PAIRING: [&str; 6] =
    ["C_GenerateKeyPair", "C_CreateObject", "C_WrapKey", "C_UnwrapKey", "C_DestroyObject", "C_FindObjects"];

pub fn every_transfer_fault_gives_a_typed_error_and_recovers<K: Kind>(dir: &Path) {
    let Some(case) = case::<K>("every_transfer_fault_gives_a_typed_error_and_recovers", &CALLS) else { return };
    let (end, call) = case.split_once(' ').unwrap();
    let (faulted, faults) = Faults::token::<K>(dir);
    faults.clear();
    let healthy = second_hsm::<K>(dir);
    let (primary, standby) = if end == "primary" { (&faulted, &healthy) } else { (&healthy, &faulted) };
    provision_pair(primary.config(), standby.config()).unwrap();
    let config = |token: &TestHsm| Config { deadline: DEADLINE, ..token.config() };
    let pair = HsmPair::connect(config(primary), config(standby)).unwrap();
    let slot = faulted.raw().1.id();
    for (n, fault) in (1_u8..).zip(faults_of(call, slot)) {
        let what = format!("{case} {fault}");
        // A busy machine can fail a call without any fault, so creation on the healthy HSM is retried.
        let made = if end == "primary" {
            faults.set(&format!("{call} {fault}\n"));
            wait(pair.create_kek(kek(n)))
        } else {
            let made = made(&pair, kek(n), &what);
            faults.set(&format!("{call} {fault}\n"));
            Ok(made)
        };
        assert!(made.as_ref().err().is_none_or(is_acceptable), "{what}: making: {:?}", made.err());
        let imported = made.as_ref().ok().map(|made| {
            let imported = wait(pair.replicate_kek(kek(n), made.wrapped_for_standby.clone().unwrap()));
            // An `Integrity` error would wrongly blame the blob.
            assert!(imported.as_ref().err().is_none_or(is_acceptable), "{what}: taking: {:?}", imported.err());
            imported
        });
        assert!(faults.count(call) > 0, "{what}: the fault was not triggered");
        faults.clear();
        wait_until(&format!("{what}: no recovery"), || {
            let status = wait(pair.status());
            let is_healthy =
                |fault: &Option<HsmError>, sessions, hung| (fault.is_none(), sessions, hung) == (true, 4, 0);
            let other = status.standby.unwrap();
            is_healthy(&status.fault, status.sessions, status.hung)
                && is_healthy(&other.fault, other.sessions, other.hung)
        });
        // A KEK reported as created or imported must have the reported check value, and be the same on both HSMs.
        if let Ok(made) = &made {
            let again = wait(pair.replicate_kek(kek(n), made.wrapped_for_standby.clone().unwrap())).unwrap();
            assert_eq!(again, made.check_value, "{what}");
            assert!(
                imported.and_then(Result::ok).is_none_or(|reported| reported == again),
                "{what}: another check value"
            );
            let sealed = wait(pair.wrap(seal_params(n), secret())).unwrap();
            faults.set("C_DecryptInit rv=0x30");
            unwraps(&pair, n, &sealed).unwrap();
            faults.clear();
        }
        wait_until(&format!("{what}: not destroyed"), || wait(pair.destroy_kek(kek(n))).is_ok());
    }
}

pub fn interrupted_pairing_can_be_retried<K: Kind>(dir: &Path) {
    let Some(call) = case::<K>("interrupted_pairing_can_be_retried", &PAIRING) else { return };
    // Each case needs two HSMs with RSA keys, so only some faults are tested.
    let cases =
        [("primary", "rv=0x30 after count=1"), ("standby", "rv=0x30 after count=1"), ("primary", "flip count=1")];
    let tokens = cases.map(|_| (Faults::token::<K>(dir), second_hsm::<K>(dir)));
    for ((end, fault), ((faulted, faults), healthy)) in cases.into_iter().zip(tokens) {
        let (primary, standby) = if end == "primary" { (&faulted, &healthy) } else { (&healthy, &faulted) };
        faults.set(&format!("{call} {fault}\n"));
        let first_error = provision_pair(primary.config(), standby.config()).err();
        assert!(first_error.as_ref().is_none_or(is_acceptable), "{end} {call} {fault}: {first_error:?}");
        faults.clear();
        let again = provision_pair(primary.config(), standby.config());
        assert!(again.is_ok(), "{end} {call} {fault}: {first_error:?} and then {:?}", again.err());
        let pair = HsmPair::connect(primary.config(), standby.config()).unwrap();
        assert_eq!(wait(pair.status()).standby.unwrap().fault, None, "{end} {call} {fault}");
    }
}

/// Creates a KEK on a healthy HSM, retrying if the machine is busy.
fn made(pair: &HsmPair, id: KekId, what: &str) -> GeneratedKek {
    let mut made = None;
    wait_until(&format!("{what}: not made"), || {
        made = wait(pair.create_kek(id)).ok();
        if made.is_none() {
            // The KEK may have been created despite the error.
            let _gone = wait(pair.destroy_kek(id));
        }
        made.is_some()
    });
    made.unwrap()
}
