//! Checks what the HSM and its module report about themselves.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use cryptoki::context::{CInitializeArgs, CInitializeFlags};
use cryptoki::mechanism::MechanismType;
use tally_hsm_adapter::internals::Fault;

/// Mechanisms, and what a node uses each of them for.
const MECHANISMS: [(MechanismType, &str); 13] = [
    (MechanismType::AES_KEY_GEN, "all encryption"),
    (MechanismType::AES_GCM, "all encryption"),
    (MechanismType::AES_KEY_WRAP, "KEK replication to a standby HSM"),
    (MechanismType::AES_KEY_WRAP_PAD, "backups of HSM signing keys, if the profile uses it for AES-KWP"),
    (MechanismType::SHA256_HMAC, "card fingerprints in token domains"),
    (MechanismType::ECC_EDWARDS_KEY_PAIR_GEN, "Ed25519 keys in the HSM"),
    (MechanismType::EDDSA, "Ed25519 keys in the HSM"),
    (MechanismType::ECC_KEY_PAIR_GEN, "ECDSA keys"),
    (MechanismType::ECDSA, "ECDSA keys"),
    (MechanismType::RSA_PKCS_KEY_PAIR_GEN, "RSA keys, and KEK replication to a standby HSM"),
    (MechanismType::RSA_PKCS_PSS, "RSA keys"),
    (MechanismType::RSA_PKCS_OAEP, "KEK replication to a standby HSM"),
    (MechanismType::SHA256, "nothing: the node computes digests itself"),
];

pub fn info(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let info = &target.info;
    let library = target.call("C_GetInfo", |_| target.context.get_library_info())?;
    let profile = target.base_profile()?;
    target.record_capability("manufacturer", info.manufacturer_id());
    target.record_capability("model", info.model());
    target.record_capability("serial", info.serial_number());
    target.record_capability("known as", &profile.name);
    let detail = format!(
        "{} {}, serial {}, hardware {}, firmware {}; {} {}, PKCS#11 {}; {} profile {}",
        info.manufacturer_id(),
        info.model(),
        info.serial_number(),
        info.hardware_version(),
        info.firmware_version(),
        library.library_description(),
        library.library_version(),
        library.cryptoki_version(),
        if target.task.order.profile.is_some() { "given" } else { "built-in" },
        profile.name,
    );
    // tpm2-pkcs11 pads its names with zeros.
    let mut findings = vec![new_finding(Verdict::Ok, detail.replace('\0', ""))];
    let problems = [
        (
            info.write_protected(),
            "the HSM is write protected",
            "remove the write protection, because a node creates keys",
        ),
        (
            !info.rng(),
            "the HSM reports that it has no random number generator",
            "use another HSM: a node needs it to generate IVs and keys",
        ),
        (info.user_pin_final_try(), "one more wrong PIN locks the HSM", "log in with the right PIN elsewhere first"),
        (
            info.protected_authentication_path(),
            "the PIN must be entered on the HSM itself",
            "disable the protected authentication path, which a node cannot use",
        ),
    ];
    findings.extend(
        problems
            .into_iter()
            .filter(|(applies, ..)| *applies)
            .map(|(_, detail, advice)| new_finding(Verdict::Failed, detail).with_advice(advice)),
    );
    if !info.login_required() {
        let detail = "the HSM does not require a PIN";
        findings.push(
            new_finding(Verdict::Differs, detail)
                .with_advice("set a PIN: without one, anyone with access to the module can use its keys"),
        );
    }
    Ok(findings)
}

pub fn mechanisms(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let mut offered = Vec::new();
    let mut missing = Vec::new();
    for (mechanism, purpose) in MECHANISMS {
        let result =
            target.call_raw("C_GetMechanismInfo", |_| target.context.get_mechanism_info(target.slot, mechanism));
        match result {
            Ok(info) => offered.push(format!("{mechanism} {}-{}", info.min_key_size(), info.max_key_size())),
            Err(_) => missing.push(
                new_finding(Verdict::NotOffered, format!("{mechanism}"))
                    .with_advice(&format!("needed for: {purpose}"))
                    .optional(),
            ),
        }
    }
    let detail = format!("supported, out of {} queried: {}", MECHANISMS.len(), offered.join(", "));
    Ok(std::iter::once(new_finding(Verdict::Ok, detail)).chain(missing).collect())
}

/// Reinitializes the module. This check must be last, because it destroys all sessions and their objects.
pub fn restart(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    target.call("C_Finalize", |_| target.context.clone().finalize())?;
    let init_args = CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK);
    target.call("C_Initialize", |_| target.context.initialize(init_args))?;
    let slots = target.call("C_GetSlotList", |_| target.context.get_slots_with_token())?;
    let rediscovered = slots.into_iter().any(|slot| {
        let info = target.module.token_info(slot);
        info.is_ok_and(|i| i.serial_number() == target.info.serial_number() && i.label() == target.info.label())
    });
    target.record_capability("restart", rediscovered);
    Ok(vec![if rediscovered {
        new_finding(Verdict::Ok, "the module finds its HSM again after C_Finalize and C_Initialize")
    } else {
        new_finding(Verdict::Differs, "the module does not find its HSM again after C_Finalize and C_Initialize")
            .with_advice("nothing: a node with `isolation = \"process\"` starts another process instead")
    }])
}
