//! Key pair checks. They generate session keys from the adapter's templates, and verify signatures with the node's
//! code.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use tally_domain::ExactHsmScheme;
use tally_domain::algorithm::{Algorithm, Padding};
use tally_hsm_adapter::doctor::scope;
use tally_hsm_adapter::internals::{Fault, signing_keys, supports_rsa};
use tally_ports::hsm::ObjectId;

/// Signatures per key: enough for both high and low s to appear.
const SIGNATURES: u8 = 16;

pub fn identity(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let templates = target.templates();
    let scheme =
        target.call("C_GenerateKeyPair or C_Sign", |s| tally_hsm_adapter::internals::choose_scheme(s, templates))?;
    let (pair, id) = pair(target, scheme)?;
    let public = [Attribute::Class(ObjectClass::PUBLIC_KEY), scope::id(&id.0)];
    let public_keys = target.call("C_FindObjects", |s| s.find_objects(&public))?;
    let mut findings = check_signatures(target, pair, id, scheme)?;
    findings.retain(|finding| finding.verdict.is_failure());
    findings.push(match scheme {
        ExactHsmScheme::Ed25519 => new_finding(Verdict::Ok, "a new node gets an Ed25519 key"),
        _ => new_finding(Verdict::Differs, "the HSM has no Ed25519: a new node gets a P-256 key")
            .with_advice("nothing: nodes of both kinds work together"),
    });
    if let [public_key] = public_keys.as_slice() {
        let point = target.call("C_GetAttributeValue", |s| s.get_attributes(*public_key, &[AttributeType::EcPoint]))?;
        let is_raw_point =
            point.iter().any(|a| matches!(a, Attribute::EcPoint(point) if signing_keys::raw_point(point) == *point));
        target.record_capability("ec_point", if is_raw_point { "raw" } else { "der" });
        findings.push(match is_raw_point {
            false => new_finding(Verdict::Ok, "CKA_EC_POINT is an octet string in DER"),
            true => new_finding(Verdict::Differs, "CKA_EC_POINT is a raw point")
                .with_advice("nothing: a node accepts both encodings"),
        });
    }
    Ok(findings)
}

pub fn scheme(target: &HsmUnderTest<'_>, scheme: ExactHsmScheme) -> Result<Vec<Finding>, Fault> {
    let (pair, id) = pair(target, scheme)?;
    check_signatures(target, pair, id, scheme)
}

/// Reports each RSA scheme as a node decides on it. No key is generated, because one of 4096 bits can take a minute.
pub fn rsa_sizes(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let mut findings = Vec::new();
    for scheme in ExactHsmScheme::ALL {
        let Algorithm::Rsa(size, padding) = scheme.algorithm() else { continue };
        let is_offered =
            target.call("C_GetMechanismInfo", |_| supports_rsa(target.context, target.slot, size, padding))?;
        findings.push(match is_offered {
            true => new_finding(Verdict::Ok, format!("the HSM's mechanisms cover {scheme}")),
            false => new_finding(Verdict::NotOffered, format!("the HSM's mechanisms do not cover {scheme}"))
                .with_advice("use another scheme with this HSM"),
        });
    }
    Ok(findings)
}

/// Generates a key pair from the adapter's templates, but as session objects.
pub fn pair(target: &HsmUnderTest<'_>, scheme: ExactHsmScheme) -> Result<(ObjectHandle, ObjectId), Fault> {
    let id = ObjectId(target.new_object_id());
    let to_session_template = |template: Vec<Attribute>| -> Vec<Attribute> {
        let changed = template.into_iter().map(|attribute| match attribute {
            Attribute::Token(_) => Attribute::Token(false),
            other => other,
        });
        changed.collect()
    };
    let (mechanism, public, private) = signing_keys::templates(id, scheme, target.templates());
    let public = to_session_template(public);
    let private = to_session_template(private);
    let (public, private) = target.call("C_GenerateKeyPair", |s| s.generate_key_pair(&mechanism, &public, &private))?;
    target.track(Ok(public))?;
    Ok((target.track(Ok(private))?, id))
}

fn check_signatures(
    target: &HsmUnderTest<'_>,
    key: ObjectHandle,
    id: ObjectId,
    scheme: ExactHsmScheme,
) -> Result<Vec<Finding>, Fault> {
    let public =
        target.call("C_FindObjects or C_GetAttributeValue", |s| signing_keys::read_public_key(s, id, scheme))?;
    let mut high_s_count = 0;
    for n in 0..SIGNATURES {
        let to_sign = scheme.signing_input(&[n; 32]);
        let signature = target.call("C_Sign", |s| signing_keys::sign(s, key, scheme, &to_sign))?;
        let normalized = scheme.normalize(&signature).ok();
        let Some(normalized) = normalized.filter(|normalized| public.verify(&to_sign, normalized).is_ok()) else {
            return Ok(vec![
                new_finding(Verdict::Wrong, "a signature does not verify").with_advice("do not use this HSM to sign"),
            ]);
        };
        high_s_count += u8::from(normalized != signature);
    }
    let mut findings = vec![new_finding(Verdict::Ok, format!("{SIGNATURES} signatures verify"))];
    if high_s_count > 0 {
        let detail = format!("{high_s_count} of {SIGNATURES} signatures have a high s");
        findings
            .push(new_finding(Verdict::Differs, detail).with_advice("nothing: a node normalizes signatures to low s"));
    }
    // Signing depends only on the padding of `other_scheme`, not on its size.
    let (other_scheme, detail) = match scheme.algorithm().padding() {
        Some(Padding::Pss) => (ExactHsmScheme::Rsa3072Pkcs1, "a key restricted to RSA-PSS also signs with PKCS#1 v1.5"),
        Some(Padding::Pkcs1) => (ExactHsmScheme::Rsa3072, "a key restricted to PKCS#1 v1.5 also signs with RSA-PSS"),
        None => return Ok(findings),
    };
    if target.call("C_Sign", |s| signing_keys::sign(s, key, other_scheme, &[1; 32])).is_ok() {
        findings.push(new_finding(Verdict::Differs, detail).with_advice("do not let other programs use this HSM"));
    }
    Ok(findings)
}
