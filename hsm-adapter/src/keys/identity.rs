//! A node's identity key. It is Ed25519, or ECDSA on P-256 if the HSM lacks Ed25519, as in the FIPS modes of Thales
//! Luna 7 and AWS CloudHSM. Callers must hold the exclusive object lock (see `gate`), except when signing.

use crate::fault::{Fault, FaultClass, config_error};
use crate::keys::{IDENTITY_ID, IDENTITY_LABEL, Key, signing_keys};
use crate::profile::EcPoint;
use crate::templates::Templates;
use cryptoki::object::{Attribute, AttributeType, ObjectHandle};
use cryptoki::session::Session;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{Digest, ExactHsmScheme, HsmScheme, PublicKey};
use tally_ports::hsm::ObjectId;

const ONLY_MODIFIABLE: &str = "the HSM refuses CKA_MODIFIABLE = false: if you accept that whoever has its PIN can \
    change what its keys may do, set `modifiable_keys = true` in its section of the node's configuration";

/// Chooses the scheme of a new identity key by trying it. The mechanism list is not reliable, because an HSM's mode may
/// forbid a listed mechanism.
pub fn choose_scheme(session: &Session, templates: Templates) -> Result<ExactHsmScheme, Fault> {
    match signing_keys::try_signing(session, ExactHsmScheme::Ed25519, templates) {
        // Some HSMs reject Ed25519 with a vendor-specific code. If P-256 works, the HSM is not broken.
        Err(fault) if matches!(fault.class, FaultClass::Refused | FaultClass::Unknown) => {}
        outcome => return outcome.map(|()| ExactHsmScheme::Ed25519),
    }
    match signing_keys::try_signing(session, ExactHsmScheme::EcdsaP256, templates) {
        Err(fault) if fault.class == FaultClass::Refused => Err(match signing_keys::probe_templates(session)? {
            Some(probed) if probed.modifiable_keys && !templates.modifiable_keys => {
                config_error(ONLY_MODIFIABLE.into()).into()
            }
            Some(probed) if !templates.rejected_attributes().contains(&probed.rejected_attributes()) => {
                profile_mismatch(probed)
            }
            _ => fault,
        }),
        outcome => outcome.map(|()| ExactHsmScheme::EcdsaP256),
    }
}

fn profile_mismatch(probed: Templates) -> Fault {
    let detail = format!(
        "the HSM refuses {} in templates, and its profile does not say so: run `tally hsm doctor --out FILE`, and \
         set `profile` under [hsm] to that file",
        probed.rejected_attributes()
    );
    config_error(detail).into()
}

/// Generates the key pair, and returns the private key's handle.
pub fn generate(session: &Session, templates: Templates) -> Result<ObjectHandle, Fault> {
    let scheme = choose_scheme(session, templates)?;
    let (mechanism, public) = signing_keys::public_template(IDENTITY_LABEL, ObjectId(IDENTITY_ID), scheme);
    let private = templates.adapt(Key::Identity.attributes_with_identity_scheme(scheme));
    Ok(session.generate_key_pair(&mechanism, &templates.adapt(public), &private)?.1)
}

/// Returns the public key, and the encoding that the HSM uses for its point.
pub fn public(session: &Session) -> Result<(VerifyingKey, EcPoint), Fault> {
    let found = signing_keys::find_public_keys(session, ObjectId(IDENTITY_ID))?;
    let [handle] = found.as_slice() else {
        return Err(config_error(format!(
            "the HSM has {} public key objects for the identity key, instead of one",
            found.len()
        ))
        .into());
    };
    let point = session.get_attributes(*handle, &[AttributeType::EcPoint])?;
    let [Attribute::EcPoint(point)] = point.as_slice() else {
        return Err(config_error(
            "the identity key has no public point (CKA_EC_POINT) in the HSM; check the HSM with `tally hsm doctor`"
                .into(),
        )
        .into());
    };
    let raw_point = signing_keys::raw_point(point);
    let key = match PublicKey::from_key(HsmScheme::EcdsaP256, &raw_point) {
        Ok(PublicKey::P256(key)) => VerifyingKey::P256(key),
        _ => VerifyingKey::ed25519(&raw_point)
            .map_err(|_| config_error("the identity key is neither an Ed25519 nor a P-256 key".into()))?,
    };
    Ok((key, if raw_point == *point { EcPoint::Raw } else { EcPoint::Der }))
}

/// Signs in the form that [`VerifyingKey::verify`] expects. For P-256, that is over the message's SHA-256 and with low
/// s.
pub fn sign(session: &Session, key: ObjectHandle, public: &VerifyingKey, message: &[u8]) -> Result<Vec<u8>, Fault> {
    match public {
        VerifyingKey::Ed25519(_) => signing_keys::sign(session, key, ExactHsmScheme::Ed25519, message),
        VerifyingKey::P256(_) => {
            let signature = signing_keys::sign(session, key, ExactHsmScheme::EcdsaP256, &Digest::of(message).0)?;
            ExactHsmScheme::EcdsaP256
                .normalize(&signature)
                .map_err(|_| Fault::bad_result("C_Sign", "a malformed ECDSA signature"))
        }
    }
}
