//! Checks that the HSM enforces the attributes of its keys.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectHandle};
use tally_hsm_adapter::internals::{Fault, FaultClass, Key, Templates, signing_keys};
use tally_ports::hsm::SealingKeyId;

/// The template of a node's sealing keys. The key is persistent if `persistent` is set, and a session object otherwise.
pub fn sealing_key_template(target: &HsmUnderTest<'_>, persistent: bool) -> Vec<Attribute> {
    let node_template = target.templates().adapt(Key::Sealing(SealingKeyId(target.new_object_id())).attributes());
    let mut template: Vec<_> = node_template
        .into_iter()
        .map(|attribute| match attribute {
            Attribute::Token(_) => Attribute::Token(persistent),
            other => other,
        })
        .collect();
    template.push(Attribute::ValueLen(32.into()));
    template
}

/// Returns the template attributes that the key does not match.
pub fn mismatched_attributes(
    target: &HsmUnderTest<'_>,
    key: ObjectHandle,
    template: &[Attribute],
) -> Result<Vec<String>, Fault> {
    let types: Vec<_> = template.iter().map(Attribute::attribute_type).collect();
    let actual = target.call("C_GetAttributeValue", |s| s.get_attributes(key, &types))?;
    Ok(template.iter().filter(|expected| !actual.contains(expected)).map(|expected| format!("{expected:?}")).collect())
}

pub fn templates(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let probed = target.call("C_GenerateKeyPair", signing_keys::probe_templates)?;
    // No profile can allow modifiable keys, so they have a check of their own.
    Ok(vec![match probed.map(|probed| Templates { modifiable_keys: false, ..probed }) {
        None => new_finding(Verdict::Refused, "the HSM cannot generate a P-256 or Ed25519 key pair with any template")
            .with_advice("a node needs one: look for a setting or policy of the HSM that forbids it"),
        Some(Templates::STANDARD) => {
            target.record_capability("templates", super::capability::OMITTED);
            new_finding(Verdict::Ok, "the HSM accepts every attribute that a profile can omit")
        }
        Some(probed) => {
            if let Ok(table) = toml::Value::try_from(probed) {
                target.record_capability("templates", table);
            }
            new_finding(Verdict::Differs, format!("the HSM refuses {}", probed.rejected_attributes()))
                .with_advice("set `profile` under [hsm] to the --out file, so that the node omits these attributes")
        }
    }])
}

pub fn sealing_template(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let mut template = sealing_key_template(target, false);
    let key = target.generate_key(&template)?;
    template.extend([Attribute::Local(true), Attribute::AlwaysSensitive(true), Attribute::NeverExtractable(true)]);
    let mismatches = mismatched_attributes(target, key, &template)?;
    Ok(vec![if mismatches.is_empty() {
        new_finding(Verdict::Ok, "a new key has the requested attributes")
    } else {
        new_finding(Verdict::Wrong, format!("a new key lacks requested attributes: {}", mismatches.join(", ")))
            .with_advice("a node refuses such keys: look for a policy of the HSM that overrides them")
    }])
}

pub fn defaults(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let key = target.generate_aes_key(&[])?;
    let types = [
        AttributeType::Sensitive,
        AttributeType::Extractable,
        AttributeType::Modifiable,
        AttributeType::Encrypt,
        AttributeType::Wrap,
    ];
    let actual = target.call("C_GetAttributeValue", |s| s.get_attributes(key, &types))?;
    let detail = format!("default attributes: {actual:?}");
    let has_safe_defaults =
        [Attribute::Sensitive(true), Attribute::Extractable(false)].iter().all(|a| actual.contains(a));
    Ok(vec![if has_safe_defaults {
        new_finding(Verdict::Ok, detail)
    } else {
        new_finding(Verdict::Differs, detail)
            .with_advice("nothing: a node sets every attribute explicitly, but other programs may not")
    }])
}

fn standard_key(target: &HsmUnderTest<'_>, extra_attributes: &[Attribute]) -> Result<ObjectHandle, Fault> {
    let usage = [Attribute::Encrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)];
    target.generate_aes_key(&[&usage, extra_attributes].concat())
}

/// The finding for a request that the HSM should have rejected.
fn not_enforced(detail: &str) -> Finding {
    new_finding(Verdict::Wrong, detail).with_advice("do not use this HSM: it does not enforce key attributes")
}

pub fn extractable(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let key = standard_key(target, &[Attribute::Modifiable(true)])?;
    let mut findings = Vec::new();
    for (weaker_attribute, detail) in [
        (Attribute::Extractable(true), "a non-extractable key can be made extractable"),
        (Attribute::Sensitive(false), "a sensitive key can be made non-sensitive"),
    ] {
        let change = std::slice::from_ref(&weaker_attribute);
        let changed = answer(target.call_raw("C_SetAttributeValue", |s| s.update_attributes(key, change)))?;
        let copied = answer(target.call_raw("C_CopyObject", |s| s.copy_object(key, change)))?;
        if let Ok(copy) = copied {
            target.track(Ok(copy))?;
        }
        // A module may report success without changing anything.
        let is_weakened = |key| {
            Ok::<_, Fault>(mismatched_attributes(target, key, std::slice::from_ref(&weaker_attribute))?.is_empty())
        };
        if (changed.is_ok() && is_weakened(key)?) || copied.is_ok_and(|copy| is_weakened(copy).unwrap_or(true)) {
            findings.push(not_enforced(detail));
        }
    }
    let read = target.call_raw("C_GetAttributeValue", |s| s.get_attributes(key, &[AttributeType::Value]));
    if read.is_ok_and(|values| !values.is_empty()) {
        findings.push(not_enforced("the value of a sensitive key can be read"));
    }
    if findings.is_empty() {
        findings.push(new_finding(Verdict::Ok, "a key's protection cannot be weakened by modifying or copying it"));
    }
    Ok(findings)
}

/// Fails if the HSM did not answer, because an outage does not show that it forbids a change.
fn answer<T>(outcome: Result<T, cryptoki::error::Error>) -> Result<Result<T, Fault>, Fault> {
    match outcome.map_err(Fault::from) {
        Err(fault) if matches!(fault.class, FaultClass::Device | FaultClass::Session) => Err(fault),
        answer => Ok(answer),
    }
}

pub fn modifiable(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    if target.templates().modifiable_keys {
        target.record_capability("modifiable keys", true);
        let advice = "set `modifiable_keys = true` under [hsm], if you accept that whoever has the PIN can change \
                      what a key may be used for";
        return Ok(vec![new_finding(Verdict::Differs, "the HSM refuses CKA_MODIFIABLE = false").with_advice(advice)]);
    }
    let key = standard_key(target, &[Attribute::Modifiable(false), Attribute::Decrypt(false)])?;
    let change = [Attribute::Decrypt(true)];
    let changed = answer(target.call_raw("C_SetAttributeValue", |s| s.update_attributes(key, &change)))?;
    Ok(vec![if changed.is_ok() && mismatched_attributes(target, key, &change)?.is_empty() {
        not_enforced("a usage can be added to a non-modifiable key")
    } else {
        new_finding(Verdict::Ok, "a non-modifiable key cannot be changed")
    }])
}

pub fn allowed_mechanisms(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let key = target.generate_key(&sealing_key_template(target, false))?;
    let ecb_result = target.call_raw("C_Encrypt", |s| s.encrypt(&Mechanism::AesEcb, key, &[0; 16]));
    Ok(vec![if ecb_result.is_ok() {
        new_finding(Verdict::Differs, "a key restricted to AES-GCM also encrypts with AES-ECB")
            .with_advice("do not let other programs use this HSM: it does not enforce a key's allowed mechanisms")
    } else {
        new_finding(Verdict::Ok, "a key works only with its allowed mechanism")
    }])
}

pub fn duplicate_ids(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let id = Attribute::Id(target.new_object_id().to_vec());
    let template = |n: u64| {
        let mut template = target.session_template(KeyType::AES, &[id.clone(), Attribute::Encrypt(true)]);
        template.push(Attribute::ValueLen(n.into()));
        template
    };
    target.generate_key(&template(32))?;
    let second = target.generate_key(&template(32));
    Ok(vec![match second {
        Ok(_) => new_finding(Verdict::Differs, "two keys can have the same label and ID")
            .with_advice("nothing: a node checks for an existing key before it creates one, and rejects duplicates"),
        Err(refused) => {
            new_finding(Verdict::Ok, format!("a second key with the same id is refused ({})", refused.error))
        }
    }])
}
