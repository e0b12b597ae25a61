//! Injects every fault into every call that creates or uses signing keys.
//!
//! Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation gives the rule syntax. For example,
//! `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::Kind;
use crate::matrix::{fault_rules_for, is_acceptable};
use crate::process::{case, wait, wait_until};
use std::path::Path;
use tally_domain::{ExactHsmScheme, HsmPublicKey};
use tally_hsm_adapter::{Pkcs11Hsm, provision};
use tally_ports::hsm::{Hsm, HsmError, ObjectId};

const CALLS: [&str; 8] = [
    "C_GenerateKeyPair",
    "C_FindObjectsInit",
    "C_FindObjects",
    "C_GetAttributeValue",
    "C_SignInit",
    "C_Sign",
    "C_OpenSession",
    "C_GetSessionInfo",
];

const SCHEME: ExactHsmScheme = ExactHsmScheme::EcdsaP256;
const EXISTING_KEY: ObjectId = ObjectId([0xff; 16]);
const DIGEST: [u8; 32] = [7; 32];

fn create(hsm: &Pkcs11Hsm, id: ObjectId) -> Result<HsmPublicKey, HsmError> {
    wait(hsm.create_signing_key(id, SCHEME))
}

fn sign(hsm: &Pkcs11Hsm, id: ObjectId) -> Result<Vec<u8>, HsmError> {
    wait(hsm.sign(id, SCHEME, DIGEST.to_vec()))
}

pub fn every_signing_key_fault_gives_a_typed_error_and_recovers<K: Kind>(dir: &Path) {
    const NAME: &str = "every_signing_key_fault_gives_a_typed_error_and_recovers";
    let Some(call) = case::<K>(NAME, &CALLS) else { return };
    let (token, faults) = Faults::token::<K>(dir);
    faults.clear();
    provision(token.config()).unwrap();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    let existing = create(&hsm, EXISTING_KEY).unwrap();
    let slot = token.raw().1.id();
    // Key pair generation has a long timeout, so hung calls are tested with other operations.
    for (n, fault) in (1_u8..).zip(fault_rules_for(&call, slot)).filter(|(_, fault)| !fault.starts_with("hang")) {
        let label = format!("{call} {fault}");
        let new_key_id = ObjectId([n; 16]);
        // Sessions are opened and inspected only after one is lost.
        let session_loss_rule = if ["C_GetSessionInfo", "C_OpenSession"].contains(&call.as_str()) {
            format!("C_SignInit close_all={slot} count=1\n")
        } else {
            String::new()
        };
        faults.set(&format!("{session_loss_rule}{call} {fault}\n"));
        let signed = sign(&hsm, EXISTING_KEY);
        let created = create(&hsm, new_key_id);
        assert!(faults.count(&call) > 0, "{label}: the fault was not triggered");
        for error in [signed.as_ref().err(), created.as_ref().err()] {
            assert!(error.is_none_or(is_acceptable), "{label}: {error:?}");
        }
        faults.clear();
        // A signature alone does not show recovery. A health check that met the fault can open the circuit breaker while
        // that signature is in progress. A successful status probe leaves the breaker closed, with no failures counted.
        wait_until(&format!("{label}: no recovery"), || {
            sign(&hsm, EXISTING_KEY).is_ok() && wait(hsm.status()).fault.is_none()
        });
        // The caller verifies signatures. One may be invalid only if the HSM itself returned corrupt bytes.
        if let Ok(signature) = &signed {
            let is_valid = existing.verify(&DIGEST, signature).is_ok();
            assert!(is_valid || (call == "C_Sign" && fault.starts_with("flip")), "{label}: a wrong signature");
        }
        // A key reported as created exists. One that was created despite an error is found by a retry.
        let again = create(&hsm, new_key_id).unwrap_or_else(|e| panic!("{label}: {e}"));
        assert!(created.as_ref().is_ok_and(|created| *created == again) || created.is_err(), "{label}: another key");
        again.verify(&DIGEST, &sign(&hsm, new_key_id).unwrap()).unwrap();
    }
}
