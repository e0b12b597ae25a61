//! Injects every fault into every call. The adapter must return a typed error or a correct result, and recover when the
//! fault ends.
//!
//! Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation gives the rule syntax. For example,
//! `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::process::{case, wait, wait_until};
use std::path::Path;
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_hsm_adapter::{Config, Pkcs11Hsm, provision};
use tally_ports::hsm::{Hsm, HsmError, KekId, KeyCheckValue, SealParams, SealingKeyId};

/// Short, so that a call that hangs does not make the test long; many times what an operation takes.
const DEADLINE: Duration = Duration::from_millis(800);

/// Longer than [`DEADLINE`].
const DELAY_PAST_DEADLINE: &str = "delay_ms=1200 count=1";

/// The call has been made; its reply says that the device is broken.
const LOST_REPLY: &str = "rv=0x30 after count=1";

/// The calls that an adapter makes once it is connected.
const CALLS: [&str; 18] = [
    "C_SignInit",
    "C_Sign",
    "C_EncryptInit",
    "C_Encrypt",
    "C_DecryptInit",
    "C_Decrypt",
    "C_GenerateRandom",
    "C_FindObjectsInit",
    "C_FindObjects",
    "C_FindObjectsFinal",
    "C_GetAttributeValue",
    "C_GenerateKey",
    "C_DestroyObject",
    "C_OpenSession",
    "C_CloseSession",
    "C_GetSessionInfo",
    "C_GetTokenInfo",
    "C_Login",
];

/// Calls that return data.
const CALLS_WITH_OUTPUT: [&str; 7] =
    ["C_Sign", "C_Encrypt", "C_Decrypt", "C_GenerateRandom", "C_FindObjects", "C_GetAttributeValue", "C_GenerateKey"];

/// Calls that are made again while an operation is under way: their second reply can be lost too.
const REPEATED_CALLS: [&str; 5] = ["C_Sign", "C_Encrypt", "C_Decrypt", "C_FindObjects", "C_GetAttributeValue"];

/// The return codes to inject, in this order: invalid session, not logged in, device error, device removed, device out
/// of memory, general error, function failed, invalid ciphertext, AEAD decryption failed, invalid mechanism, invalid
/// key handle, operation already active, not initialized, and a vendor-defined code.
const CODES: [&str; 14] = [
    "0xb3",
    "0x101",
    "0x30",
    "0x32",
    "0x31",
    "0x5",
    "0x6",
    "0x40",
    "0x42",
    "0x70",
    "0x60",
    "0x90",
    "0x190",
    "0x80000001",
];

/// The results of the adapter operations that each case runs.
struct Outcomes {
    signed: Result<(), HsmError>,
    opened: Result<(), HsmError>,
    sealed: Result<Vec<u8>, HsmError>,
    created: Result<(), HsmError>,
    destroyed: Result<(), HsmError>,
    unwrapped: Result<(), HsmError>,
    /// A data key's plaintext and ciphertext.
    data_key: Result<(Vec<u8>, Vec<u8>), HsmError>,
    kek_created: Result<KeyCheckValue, HsmError>,
    kek_destroyed: Result<(), HsmError>,
}

/// Data that was encrypted before the faults.
struct ExistingData {
    sealed: Vec<u8>,
    wrapped: Vec<u8>,
}

pub fn every_call_fault_gives_a_typed_error_and_recovers<K: Kind>(dir: &Path) {
    let Some(call) = case::<K>("every_call_fault_gives_a_typed_error_and_recovers", &CALLS) else { return };
    let (token, faults) = Faults::token::<K>(dir);
    faults.clear();
    provision(token.config()).unwrap();
    let existing = {
        let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
        wait(hsm.create_sealing_key(EXISTING_KEY)).unwrap();
        wait(hsm.create_kek(EXISTING_KEK)).unwrap();
        ExistingData {
            sealed: wait(hsm.seal(EXISTING_KEY, b"aad".to_vec(), secret())).unwrap(),
            wrapped: wait(hsm.wrap(seal_params(EXISTING_KEK), secret())).unwrap(),
        }
    };
    let hsm = Pkcs11Hsm::connect(Config { deadline: DEADLINE, ..token.config() }).unwrap();
    let slot = token.raw().1.id();
    // The adapter logs in only after losing its login, so close its sessions first.
    let first = if call == "C_Login" { format!("C_SignInit close_all={slot} count=1\n") } else { String::new() };
    for (n, fault) in (1_u8..).zip(fault_rules_for(&call, slot)) {
        let label = format!("{call} {fault}");
        // Every key needs a unique ID.
        let fresh = FreshKeys { sealing: SealingKeyId([n; 16]), kek: KekId([0x80 | n; 16]) };
        faults.set(&format!("{first}{call} {fault}\n"));
        let outcomes = run_operations(&hsm, &fresh, &existing);
        wait(hsm.status());
        assert!(faults.count(&call) > 0, "{label}: the fault was not triggered");
        let wrong_tag = fault.contains("rv=0x40") || fault.contains("rv=0x42");
        assert_acceptable_errors(&outcomes, &label, call == "C_Decrypt" && wrong_tag);
        if call == "C_Decrypt" && wrong_tag {
            assert_eq!(outcomes.opened, Err(HsmError::Integrity), "{label}: modified data is not an HSM fault");
        }
        if fault == LOST_REPLY {
            assert_reconciled(&outcomes, &call);
        }
        faults.clear();
        await_recovery(&hsm, &existing, &label);
        assert_key_state(&hsm, fresh.sealing, &outcomes, &label);
        assert_kek_state(&hsm, fresh.kek, &outcomes, &label);
    }
}

const EXISTING_KEY: SealingKeyId = SealingKeyId([0xff; 16]);
const EXISTING_KEK: KekId = KekId([0xfe; 16]);

/// Keys that a case makes and destroys.
struct FreshKeys {
    sealing: SealingKeyId,
    kek: KekId,
}

fn seal_params(kek: KekId) -> SealParams {
    SealParams { kek, aad: b"aad".to_vec() }
}

/// The fault rules to test for one PKCS#11 function.
pub fn fault_rules_for(call: &str, slot: u64) -> Vec<String> {
    let mut all: Vec<String> = CODES.iter().map(|code| format!("rv={code} count=1")).collect();
    // Persistent faults, which open the circuit breaker or exhaust the retries.
    all.extend(["rv=0x30", "rv=0x5", "rv=0xb3"].map(String::from));
    // The reply is lost; the call has been made.
    all.extend([LOST_REPLY, "rv=0xb3 after count=1"].map(String::from));
    if REPEATED_CALLS.contains(&call) {
        all.extend(["rv=0x30 skip=1 count=1", "rv=0x30 after skip=1 count=1"].map(String::from));
    }
    all.extend([format!("close_all={slot} count=1"), format!("close_all={slot} rv=0xb3 count=1")]);
    if CALLS_WITH_OUTPUT.contains(&call) {
        all.extend(["flip count=1", "flip"].map(String::from));
    }
    all.extend([DELAY_PAST_DEADLINE, "hang count=1"].map(String::from));
    all
}

fn run_operations(hsm: &Pkcs11Hsm, fresh: &FreshKeys, existing: &ExistingData) -> Outcomes {
    let signed = wait(hsm.sign_identity(b"vote".to_vec()));
    let opened = wait(hsm.unseal(EXISTING_KEY, b"aad".to_vec(), existing.sealed.clone()));
    let sealed = wait(hsm.seal(EXISTING_KEY, b"aad".to_vec(), secret()));
    let unwrapped = wait(hsm.unwrap(seal_params(EXISTING_KEK), existing.wrapped.clone()));
    let data_key = wait(hsm.generate_data_key(32, seal_params(EXISTING_KEK)));
    let created = wait(hsm.create_sealing_key(fresh.sealing));
    let kek_created = wait(hsm.create_kek(fresh.kek));
    let assert_plaintext = |p: SecretBytes| assert_eq!(p.expose(), secret().expose(), "a wrong plaintext");
    Outcomes {
        signed: signed.map(|s| hsm.identity().verify(b"vote", &s).expect("a wrong signature")),
        opened: opened.map(assert_plaintext),
        sealed,
        unwrapped: unwrapped.map(assert_plaintext),
        data_key: data_key.map(|key| (key.plaintext.expose().to_vec(), key.sealed)),
        created,
        destroyed: wait(hsm.destroy_sealing_key(fresh.sealing)),
        kek_created: kek_created.map(|created| created.check_value),
        kek_destroyed: wait(hsm.destroy_kek(fresh.kek)),
    }
}

/// Whether an error is acceptable during an HSM fault. It may report the fault or a timeout, but never bad data or
/// keys.
pub fn is_acceptable(error: &HsmError) -> bool {
    matches!(
        error,
        HsmError::Device { .. } | HsmError::Deadline { .. } | HsmError::Down { .. } | HsmError::Configuration { .. }
    )
}

fn assert_acceptable_errors(outcomes: &Outcomes, label: &str, may_be_integrity: bool) {
    for (operation, error) in [
        ("signing", outcomes.signed.as_ref().err()),
        ("sealing", outcomes.sealed.as_ref().err()),
        ("making", outcomes.created.as_ref().err()),
        ("drawing a data key", outcomes.data_key.as_ref().err()),
        ("making a KEK", outcomes.kek_created.as_ref().err()),
        // Destroying a KEK that was never created succeeds too.
        ("destroying a KEK", outcomes.kek_destroyed.as_ref().err()),
    ] {
        assert!(error.is_none_or(is_acceptable), "{label}: {operation}: {error:?}");
    }
    for (operation, error) in
        [("opening", outcomes.opened.as_ref().err()), ("unwrapping", outcomes.unwrapped.as_ref().err())]
    {
        assert!(
            error.is_none_or(|e| is_acceptable(e) || (may_be_integrity && *e == HsmError::Integrity)),
            "{label}: {operation}: {error:?}"
        );
    }
    // The key may never have been made.
    let destroyed = outcomes.destroyed.as_ref().err();
    let not_created = outcomes.created.is_err();
    assert!(
        destroyed.is_none_or(|e| is_acceptable(e) || (not_created && matches!(e, HsmError::KeyNotFound { .. }))),
        "{label}: destroying: {destroyed:?}"
    );
}

/// Checks that the adapter looks up the real outcome when a call that changes the HSM loses its reply.
fn assert_reconciled(outcomes: &Outcomes, call: &str) {
    let outcome = match call {
        "C_GenerateKey" => &outcomes.created,
        "C_DestroyObject" => &outcomes.destroyed,
        _ => return,
    };
    // On a machine so busy that the deadline passes, the outcome is unknown after all.
    assert!(matches!(outcome, Ok(()) | Err(HsmError::Deadline { .. })), "{call}: {outcome:?}");
}

fn await_recovery(hsm: &Pkcs11Hsm, existing: &ExistingData, label: &str) {
    wait_until(&format!("{label}: no recovery"), || {
        wait(hsm.sign_identity(b"again".to_vec())).is_ok()
            && wait(hsm.unseal(EXISTING_KEY, b"aad".to_vec(), existing.sealed.clone())).is_ok()
            && wait(hsm.unwrap(seal_params(EXISTING_KEK), existing.wrapped.clone())).is_ok()
    });
    wait_until(&format!("{label}: workers missing"), || {
        let status = wait(hsm.status());
        (status.sessions, status.hung_workers, status.fault) == (4, 0, None)
    });
}

/// Checks that the HSM's state matches the reported outcomes.
fn assert_key_state(hsm: &Pkcs11Hsm, fresh: SealingKeyId, outcomes: &Outcomes, label: &str) {
    if let Ok(sealed) = &outcomes.sealed {
        let opened = wait(hsm.unseal(EXISTING_KEY, b"aad".to_vec(), sealed.clone()));
        assert!(opened.is_ok(), "{label}: the ciphertext does not decrypt: {:?}", opened.err());
    }
    let exists = match wait(hsm.seal(fresh, vec![], secret())) {
        Ok(_) => true,
        Err(HsmError::KeyNotFound { .. }) => false,
        Err(other) => panic!("{label}: {other}"),
    };
    match (&outcomes.created, &outcomes.destroyed) {
        // The creation may still complete at any time.
        (Err(HsmError::Deadline { started: true, .. }), _) => {}
        (_, Ok(())) => assert!(!exists, "{label}: the key was not destroyed"),
        // An unknown outcome may go either way, but an operation that never started must have no effect.
        (Ok(()), Err(HsmError::Down { .. } | HsmError::Deadline { started: false, .. })) => {
            assert!(exists, "{label}: the key was not made, or was destroyed");
        }
        (_, Err(HsmError::KeyNotFound { .. })) => assert!(!exists, "{label}: the key is there after all"),
        _ => {}
    }
    if exists {
        wait(hsm.destroy_sealing_key(fresh)).unwrap();
    }
}

/// Checks that the KEKs' state matches the reported outcomes.
fn assert_kek_state(hsm: &Pkcs11Hsm, fresh: KekId, outcomes: &Outcomes, label: &str) {
    if let Ok((plain, sealed)) = &outcomes.data_key {
        let unwrapped = wait(hsm.unwrap(seal_params(EXISTING_KEK), sealed.clone()));
        let unwrapped = unwrapped.unwrap_or_else(|e| panic!("{label}: a data key does not unwrap: {e}"));
        assert_eq!(unwrapped.expose(), plain, "{label}");
    }
    let exists = match wait(hsm.wrap(seal_params(fresh), secret())) {
        Ok(_) => true,
        Err(HsmError::KeyNotFound { .. }) => false,
        Err(other) => panic!("{label}: {other}"),
    };
    let may_complete = matches!(outcomes.kek_created, Err(HsmError::Deadline { started: true, .. }));
    assert!(may_complete || outcomes.kek_destroyed.is_err() || !exists, "{label}: the KEK was not destroyed");
    wait(hsm.destroy_kek(fresh)).unwrap();
    assert!(matches!(wait(hsm.wrap(seal_params(fresh), secret())), Err(HsmError::KeyNotFound { .. })), "{label}");
}

fn secret() -> SecretBytes {
    SecretBytes::new(b"a share".to_vec())
}

/// Injects faults into the calls made while connecting.
pub fn test_connection_faults(token: &TestHsm, faults: &Faults) {
    const CALLS: [&str; 22] = [
        "C_GetSlotList",
        "C_OpenSession",
        "C_Login",
        "C_GetSessionInfo",
        "C_FindObjectsInit",
        "C_FindObjects",
        "C_GetAttributeValue",
        "C_SignInit",
        "C_Sign",
        "C_GetTokenInfo",
        "C_GenerateKey",
        "C_EncryptInit",
        "C_Encrypt",
        "C_WrapKey",
        "C_UnwrapKey",
        "C_GetMechanismList",
        "C_GetMechanismInfo",
        "C_GenerateKeyPair",
        "C_CreateObject",
        "C_DecryptInit",
        "C_Decrypt",
        "C_DestroyObject",
    ];
    for call in CALLS {
        for code in ["0x30", "0x5", "0xb3", "0x80000001"] {
            // The fault is persistent, because the adapter survives a single one.
            faults.set(&format!("{call} rv={code}"));
            let outcome = Pkcs11Hsm::connect(token.config());
            assert!(faults.count(call) > 0, "{call} is not made");
            // These codes may be a policy against plaintext keys or against wrapping, which a node can do without.
            let may_be_policy = matches!(
                (call, code),
                ("C_CreateObject", "0x30" | "0x5" | "0x80000001")
                    | ("C_WrapKey", "0x5" | "0x80000001")
                    | ("C_UnwrapKey", "0x80000001")
            );
            match outcome.err() {
                error if may_be_policy => assert_eq!(error, None, "{call} {code}"),
                // The session's state is needed only when something else is wrong.
                None => assert_eq!(call, "C_GetSessionInfo", "{code}"),
                Some(HsmError::Device { .. } | HsmError::Configuration { .. }) => {}
                Some(other) => panic!("{call} {code}: {other}"),
            }
            faults.clear();
        }
    }
    for (call, mechanism) in [("C_Encrypt", "AES-GCM"), ("C_Decrypt", "AES-GCM"), ("C_WrapKey", "AES-KW")] {
        // The HSM returns wrong results, from its self-test onwards.
        faults.set(&format!("{call} flip"));
        let outcome = Pkcs11Hsm::connect(token.config()).err();
        let names_mechanism = |label: &str| label.contains(mechanism) && label.contains("self-test");
        assert!(
            matches!(&outcome, Some(HsmError::Configuration { detail: label }) if names_mechanism(label)),
            "{call}: {outcome:?}"
        );
    }
    // An HSM that cannot import keys is self-tested without vectors.
    faults.set("C_CreateObject rv=0xd1");
    let status = wait(Pkcs11Hsm::connect(token.config()).unwrap().status());
    assert!(
        faults.count("C_CreateObject") > 0 && status.capabilities.contains("self-test by round trip"),
        "{status:?}"
    );
    faults.clear();
    let status = wait(Pkcs11Hsm::connect(token.config()).unwrap().status());
    assert!(status.capabilities.contains("self-test by vectors"), "{status:?}");
}
