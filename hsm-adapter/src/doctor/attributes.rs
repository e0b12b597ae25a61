//! Checks that the HSM enforces the attributes of its keys.

use super::patient::Patient;
use super::{Finding, Verdict, found};
use crate::fault::Fault;
use crate::keys::Key;
use crate::templates::Templates;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectHandle};
use tally_domain::ports::hsm::SealingKeyId;

/// The template of a node's sealing keys. The key is persistent if `on_token` is set, and a session object otherwise.
pub fn sealing(patient: &Patient<'_>, on_token: bool) -> Vec<Attribute> {
    let own = patient.templates().fit(Key::Sealing(SealingKeyId(patient.id())).attributes());
    let mut template: Vec<_> = own
        .into_iter()
        .map(|attribute| match attribute {
            Attribute::Token(_) => Attribute::Token(on_token),
            Attribute::Label(_) => Attribute::Label(patient.label.clone().into()),
            other => other,
        })
        .collect();
    template.push(Attribute::ValueLen(32.into()));
    template
}

/// Returns the template attributes that the key does not match.
pub fn not_as_asked(patient: &Patient<'_>, key: ObjectHandle, template: &[Attribute]) -> Result<Vec<String>, Fault> {
    let types: Vec<_> = template.iter().map(Attribute::attribute_type).collect();
    let given = patient.call("C_GetAttributeValue", |s| s.get_attributes(key, &types))?;
    Ok(template.iter().filter(|wanted| !given.contains(wanted)).map(|wanted| format!("{wanted:?}")).collect())
}

pub fn templates(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    Ok(vec![match patient.call("C_GenerateKeyPair", Templates::probe)? {
        None => found(Verdict::Refused, "the HSM cannot generate a P-256 or Ed25519 key pair with any template")
            .so("a node needs one: look for a setting or policy of the HSM that forbids it"),
        Some(Templates::STANDARD) => found(Verdict::Ok, "the HSM accepts every attribute that a node uses"),
        Some(seen) => {
            if let Ok(table) = toml::Value::try_from(seen) {
                patient.note("templates", table);
            }
            found(Verdict::Differs, format!("the HSM refuses {}", seen.refused()))
                .so("set `profile` under [hsm] to the --out file, so that the node omits these attributes")
        }
    }])
}

pub fn sealing_template(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let mut template = sealing(patient, false);
    let key = patient.generated(&template)?;
    template.extend([Attribute::Local(true), Attribute::AlwaysSensitive(true), Attribute::NeverExtractable(true)]);
    let wrong = not_as_asked(patient, key, &template)?;
    Ok(vec![if wrong.is_empty() {
        found(Verdict::Ok, "a new key has the requested attributes")
    } else {
        found(Verdict::Wrong, format!("a new key lacks requested attributes: {}", wrong.join(", ")))
            .so("a node refuses such keys: look for a policy of the HSM that overrides them")
    }])
}

pub fn defaults(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let key = patient.aes(&[])?;
    let types = [
        AttributeType::Sensitive,
        AttributeType::Extractable,
        AttributeType::Modifiable,
        AttributeType::Encrypt,
        AttributeType::Wrap,
    ];
    let given = patient.call("C_GetAttributeValue", |s| s.get_attributes(key, &types))?;
    let what = format!("default attributes: {given:?}");
    let safe = [Attribute::Sensitive(true), Attribute::Extractable(false)].iter().all(|a| given.contains(a));
    Ok(vec![if safe {
        found(Verdict::Ok, what)
    } else {
        found(Verdict::Differs, what).so("nothing: a node sets every attribute explicitly, but other programs may not")
    }])
}

fn usual(patient: &Patient<'_>, more: &[Attribute]) -> Result<ObjectHandle, Fault> {
    let usage = [Attribute::Encrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)];
    patient.aes(&[&usage, more].concat())
}

/// The finding for a request that the HSM should have rejected.
fn accepted(what: &str) -> Finding {
    found(Verdict::Wrong, what).so("do not use this HSM: it does not enforce key attributes")
}

pub fn extractable(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let key = usual(patient, &[Attribute::Modifiable(true)])?;
    let mut findings = Vec::new();
    for (weaker, what) in [
        (Attribute::Extractable(true), "a non-extractable key can be made extractable"),
        (Attribute::Sensitive(false), "a sensitive key can be made non-sensitive"),
    ] {
        let changed = patient.ask("C_SetAttributeValue", |s| s.update_attributes(key, std::slice::from_ref(&weaker)));
        let copied = patient.ask("C_CopyObject", |s| s.copy_object(key, std::slice::from_ref(&weaker)));
        if let Ok(copy) = copied {
            patient.keep(Ok(copy))?;
        }
        // A module may report success without changing anything.
        let weak = |key| Ok::<_, Fault>(not_as_asked(patient, key, std::slice::from_ref(&weaker))?.is_empty());
        if (changed.is_ok() && weak(key)?) || copied.is_ok_and(|copy| weak(copy).unwrap_or(true)) {
            findings.push(accepted(what));
        }
    }
    let read = patient.ask("C_GetAttributeValue", |s| s.get_attributes(key, &[AttributeType::Value]));
    if read.is_ok_and(|values| !values.is_empty()) {
        findings.push(accepted("the value of a sensitive key can be read"));
    }
    if findings.is_empty() {
        findings.push(found(Verdict::Ok, "a key's protection cannot be weakened by modifying or copying it"));
    }
    Ok(findings)
}

pub fn modifiable(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let key = usual(patient, &[Attribute::Modifiable(false), Attribute::Decrypt(false)])?;
    let change = [Attribute::Decrypt(true)];
    let changed = patient.ask("C_SetAttributeValue", |s| s.update_attributes(key, &change));
    Ok(vec![if changed.is_ok() && not_as_asked(patient, key, &change)?.is_empty() {
        accepted("a usage can be added to a non-modifiable key")
    } else {
        found(Verdict::Ok, "a non-modifiable key cannot be changed")
    }])
}

pub fn allowed_mechanisms(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let key = patient.generated(&sealing(patient, false))?;
    let other = patient.ask("C_Encrypt", |s| s.encrypt(&Mechanism::AesEcb, key, &[0; 16]));
    Ok(vec![if other.is_ok() {
        found(Verdict::Differs, "a key restricted to AES-GCM also encrypts with AES-ECB")
            .so("do not let other programs use this HSM: it does not enforce a key's allowed mechanisms")
    } else {
        found(Verdict::Ok, "a key works only with its allowed mechanism")
    }])
}

pub fn equal_ids(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let id = Attribute::Id(patient.id().to_vec());
    let template = |n: u64| {
        let mut template = patient.temporary(KeyType::AES, &[id.clone(), Attribute::Encrypt(true)]);
        template.push(Attribute::ValueLen(n.into()));
        template
    };
    patient.generated(&template(32))?;
    let second = patient.generated(&template(32));
    Ok(vec![match second {
        Ok(_) => found(Verdict::Differs, "two keys can have the same label and ID")
            .so("nothing: a node checks for an existing key before it creates one, and rejects duplicates"),
        Err(refused) => found(Verdict::Ok, format!("a second key with the same id is refused ({})", refused.error)),
    }])
}
