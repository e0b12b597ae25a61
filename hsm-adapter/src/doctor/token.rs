//! Checks what the HSM and its module report about themselves.

use super::patient::Patient;
use super::{Finding, Verdict, found};
use crate::fault::Fault;
use crate::profile::Profile;
use cryptoki::context::{CInitializeArgs, CInitializeFlags};
use cryptoki::mechanism::MechanismType;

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

pub fn info(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let info = &patient.info;
    let library = patient.call("C_GetInfo", |_| patient.context.get_library_info())?;
    let profile = Profile::of(info.manufacturer_id(), info.model())?;
    patient.note("manufacturer", info.manufacturer_id());
    patient.note("model", info.model());
    patient.note("known as", &profile.name);
    let what = format!(
        "{} {}, serial {}, hardware {}, firmware {}; {} {}, PKCS#11 {}; built-in profile {}",
        info.manufacturer_id(),
        info.model(),
        info.serial_number(),
        info.hardware_version(),
        info.firmware_version(),
        library.library_description(),
        library.library_version(),
        library.cryptoki_version(),
        profile.name,
    );
    let mut findings = vec![found(Verdict::Ok, what)];
    let problems = [
        (info.write_protected(), "the HSM is write protected", "remove the write protection, because a node creates keys"),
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
        problems.into_iter().filter(|(is, ..)| *is).map(|(_, what, todo)| found(Verdict::Failed, what).so(todo)),
    );
    if !info.login_required() {
        let what = "the HSM does not require a PIN";
        findings.push(found(Verdict::Differs, what).so("set a PIN: without one, anyone with access to the module can use its keys"));
    }
    Ok(findings)
}

pub fn mechanisms(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let (mut offered, mut missing) = (Vec::new(), Vec::new());
    for (mechanism, of) in MECHANISMS {
        let asked = patient.ask("C_GetMechanismInfo", |_| patient.context.get_mechanism_info(patient.slot, mechanism));
        match asked {
            Ok(info) => offered.push(format!("{mechanism} {}-{}", info.min_key_size(), info.max_key_size())),
            Err(_) => missing
                .push(found(Verdict::NotOffered, format!("{mechanism}")).so(&format!("needed for: {of}")).optional()),
        }
    }
    let what = format!("supported, out of {} queried: {}", MECHANISMS.len(), offered.join(", "));
    Ok(std::iter::once(found(Verdict::Ok, what)).chain(missing).collect())
}

/// Reinitializes the module. This check must be last, because it destroys all sessions and their objects.
pub fn restart(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    patient.call("C_Finalize", |_| patient.context.clone().finalize())?;
    let begin = CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK);
    patient.call("C_Initialize", |_| patient.context.initialize(begin))?;
    let slots = patient.call("C_GetSlotList", |_| patient.context.get_slots_with_token())?;
    let there = slots.into_iter().any(|slot| {
        let info = patient.context.get_token_info(slot);
        info.is_ok_and(|i| i.serial_number() == patient.info.serial_number() && i.label() == patient.info.label())
    });
    patient.note("restart", there);
    Ok(vec![if there {
        found(Verdict::Ok, "the module finds its HSM again after C_Finalize and C_Initialize")
    } else {
        found(Verdict::Differs, "the module does not find its HSM again after C_Finalize and C_Initialize")
            .so("nothing: a node with `isolation = \"process\"` starts another process instead")
    }])
}
