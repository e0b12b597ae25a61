//! Injects every fault into every call that transfers a KEK between HSMs, at either end, and faults into pairing.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation
//! gives the rule syntax. For example, `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::matrix::{fault_rules_for, is_acceptable};
use crate::pair::{check_unwrap, kek, seal_params, second_hsm, secret};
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
const PAIRING_CALLS: [&str; 6] =
    ["C_GenerateKeyPair", "C_CreateObject", "C_WrapKey", "C_UnwrapKey", "C_DestroyObject", "C_FindObjects"];

pub fn every_transfer_fault_gives_a_typed_error_and_recovers<K: Kind>(dir: &Path) {
    let Some(case) = case::<K>("every_transfer_fault_gives_a_typed_error_and_recovers", &CALLS) else { return };
    let (faulty_role, call) = case.split_once(' ').unwrap();
    let (faulted, faults) = Faults::token::<K>(dir);
    faults.clear();
    let healthy = second_hsm::<K>(dir);
    let (primary, standby) = if faulty_role == "primary" { (&faulted, &healthy) } else { (&healthy, &faulted) };
    provision_pair(primary.config(), standby.config()).unwrap();
    let config = |token: &TestHsm| Config { deadline: DEADLINE, ..token.config() };
    let pair = HsmPair::connect(config(primary), config(standby)).unwrap();
    let slot = faulted.raw().1.id();
    for (n, fault) in (1_u8..).zip(fault_rules_for(call, slot)) {
        let label = format!("{case} {fault}");
        // A busy machine can fail a call without any fault, so creation on the healthy HSM is retried.
        let created = if faulty_role == "primary" {
            faults.set(&format!("{call} {fault}\n"));
            wait(pair.create_kek(kek(n)))
        } else {
            let created = create_kek_with_retry(&pair, kek(n), &label);
            faults.set(&format!("{call} {fault}\n"));
            Ok(created)
        };
        assert!(created.as_ref().err().is_none_or(is_acceptable), "{label}: making: {:?}", created.err());
        let imported = created.as_ref().ok().map(|created| {
            let imported = wait(pair.replicate_kek(kek(n), created.wrapped_for_standby.clone().unwrap()));
            // An `Integrity` error would wrongly blame the blob.
            assert!(imported.as_ref().err().is_none_or(is_acceptable), "{label}: taking: {:?}", imported.err());
            imported
        });
        assert!(faults.count(call) > 0, "{label}: the fault was not triggered");
        faults.clear();
        wait_until(&format!("{label}: no recovery"), || {
            let status = wait(pair.status());
            let is_healthy =
                |fault: &Option<HsmError>, sessions, hung| (fault.is_none(), sessions, hung) == (true, 4, 0);
            let other = status.standby.unwrap();
            is_healthy(&status.fault, status.sessions, status.hung_workers)
                && is_healthy(&other.fault, other.sessions, other.hung_workers)
        });
        // A KEK reported as created or imported must have the reported check value, and be the same on both HSMs.
        if let Ok(created) = &created {
            let again = wait(pair.replicate_kek(kek(n), created.wrapped_for_standby.clone().unwrap())).unwrap();
            assert_eq!(again, created.check_value, "{label}");
            assert!(
                imported.and_then(Result::ok).is_none_or(|reported| reported == again),
                "{label}: another check value"
            );
            let sealed = wait(pair.wrap(seal_params(n), secret())).unwrap();
            faults.set("C_DecryptInit rv=0x30");
            check_unwrap(&pair, n, &sealed).unwrap();
            faults.clear();
        }
        wait_until(&format!("{label}: not destroyed"), || wait(pair.destroy_kek(kek(n))).is_ok());
    }
}

pub fn interrupted_pairing_can_be_retried<K: Kind>(dir: &Path) {
    let Some(call) = case::<K>("interrupted_pairing_can_be_retried", &PAIRING_CALLS) else { return };
    // Each case needs two HSMs with RSA keys, so only some faults are tested.
    let cases =
        [("primary", "rv=0x30 after count=1"), ("standby", "rv=0x30 after count=1"), ("primary", "flip count=1")];
    let tokens = cases.map(|_| (Faults::token::<K>(dir), second_hsm::<K>(dir)));
    for ((faulty_role, fault), ((faulted, faults), healthy)) in cases.into_iter().zip(tokens) {
        let (primary, standby) = if faulty_role == "primary" { (&faulted, &healthy) } else { (&healthy, &faulted) };
        faults.set(&format!("{call} {fault}\n"));
        let first_error = provision_pair(primary.config(), standby.config()).err();
        assert!(first_error.as_ref().is_none_or(is_acceptable), "{faulty_role} {call} {fault}: {first_error:?}");
        faults.clear();
        let again = provision_pair(primary.config(), standby.config());
        assert!(again.is_ok(), "{faulty_role} {call} {fault}: {first_error:?} and then {:?}", again.err());
        let pair = HsmPair::connect(primary.config(), standby.config()).unwrap();
        assert_eq!(wait(pair.status()).standby.unwrap().fault, None, "{faulty_role} {call} {fault}");
    }
}

/// Creates a KEK on a healthy HSM, retrying if the machine is busy.
fn create_kek_with_retry(pair: &HsmPair, id: KekId, label: &str) -> GeneratedKek {
    let mut created = None;
    wait_until(&format!("{label}: not made"), || {
        created = wait(pair.create_kek(id)).ok();
        if created.is_none() {
            // The KEK may have been created despite the error.
            let _gone = wait(pair.destroy_kek(id));
        }
        created.is_some()
    });
    created.unwrap()
}
