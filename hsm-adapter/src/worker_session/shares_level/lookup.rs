//! Finds the operator's two key pairs by their labels, and refuses an HSM that was set up for the other level.

use super::format::{OaepHash, PublicKeys};
use super::{OperatorKeys, RSA_KEY};
use crate::config::{Level, not_offered};
use crate::fault::{Fault, config_error};
use crate::keys::signing_keys::raw_point;
use crate::keys::{IDENTITY_ID, Key};
use crate::worker_session::WorkerSession;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::sync::atomic::AtomicBool;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{HsmScheme, PublicKey};
use tally_ports::hsm::HsmError;

const PRIVATE_KEYS: Attribute = Attribute::Class(ObjectClass::PRIVATE_KEY);

/// Finds a private key, and checks that it cannot leave the HSM. The caller must hold the exclusive object lock.
pub fn private_key(worker: &WorkerSession, key: Key) -> Result<ObjectHandle, Fault> {
    let label = label(worker, key)?;
    let session = worker.session()?;
    let login_mark = worker.token().login_mark();
    let handle = match session.find_objects(&[PRIVATE_KEYS, Attribute::Label(label.into())])?.as_slice() {
        [handle] => *handle,
        // The key was there at the start, and a session that has lost its login finds nothing.
        [] if worker.shared.operator_keys.get().is_some() => {
            if key != Key::Identity {
                private_key(worker, Key::Identity)?;
                if worker.token().has_same_login(login_mark) {
                    return Err(HsmError::KeyNotFound { detail: format!("sealing key `{label}`") }.into());
                }
            }
            return Err(Fault::session_lost("C_FindObjects", &format!("no key labelled `{label}`")));
        }
        [] => return Err(unfit(key, label, "is missing")),
        _ => return Err(config_error(format!("the HSM has more than one private key labelled `{label}`")).into()),
    };
    if !(has(session, handle, &Attribute::Sensitive(true))? && has(session, handle, &Attribute::Extractable(false))?) {
        return Err(unfit(key, label, "must be sensitive and not extractable"));
    }
    Ok(handle)
}

/// Reads both public keys. Only the self-test shows that they match the private keys.
pub fn operator_keys(worker: &WorkerSession) -> Result<OperatorKeys, Fault> {
    let _changing = worker.lock_exclusive()?;
    let session = worker.session()?;
    // Not a search by ID, because some modules accept only IDs of their own form.
    for handle in session.find_objects(&[PRIVATE_KEYS])? {
        if has(session, handle, &Attribute::Id(IDENTITY_ID.to_vec()))? {
            let detail = "the HSM holds the keys of a node at the full level: replace the node to change its level";
            return Err(config_error(detail.into()).into());
        }
    }

    let mut warnings = Vec::new();
    for key in [Key::Identity, RSA_KEY] {
        if !has(session, private_key(worker, key)?, &Attribute::NeverExtractable(true))? {
            let label = label(worker, key)?;
            warnings.push(format!("a copy of the key `{label}` may exist: its CKA_NEVER_EXTRACTABLE is not true"));
        }
    }

    let point = match public_attributes(worker, Key::Identity, &[AttributeType::EcPoint])?.as_slice() {
        [Attribute::EcPoint(point)] => PublicKey::from_key(HsmScheme::EcdsaP256, &raw_point(point)).ok(),
        _ => None,
    };
    let Some(PublicKey::P256(point)) = point else {
        return Err(unfit(Key::Identity, label(worker, Key::Identity)?, "has no public key on P-256"));
    };

    let numbers = public_attributes(worker, RSA_KEY, &[AttributeType::Modulus, AttributeType::PublicExponent])?;
    if let [Attribute::Modulus(modulus), Attribute::PublicExponent(exponent)] = numbers.as_slice()
        && let Some(public) = PublicKeys::new(VerifyingKey::P256(point), modulus, exponent)
    {
        return Ok(OperatorKeys {
            public,
            hash: OaepHash::Sha256,
            warnings,
            decryption_failed: AtomicBool::new(false),
        });
    }
    Err(unfit(RSA_KEY, label(worker, RSA_KEY)?, "has no public RSA key of 2,048 to 8,192 bits"))
}

/// Keeps the full level off an HSM that has an operator's two keys. With a generated identity key beside them, neither
/// level would accept the HSM. The caller must hold the exclusive object lock, and have found no identity key.
pub fn refuse_operator_keys(session: &Session) -> Result<(), Fault> {
    for key_type in [KeyType::EC, KeyType::RSA] {
        if session.find_objects(&[PRIVATE_KEYS, Attribute::KeyType(key_type)])?.is_empty() {
            return Ok(());
        }
    }
    let detail = "the HSM holds key pairs but no identity key of the full level: if they are for the level `shares`, \
                  set `level = \"shares\"` under [hsm], or replace the node to change its level";
    Err(config_error(detail.into()).into())
}

/// Reads from a key's public object. Some tools give it no ID, and others another label. If there is none, the private
/// object may have the attributes.
fn public_attributes(worker: &WorkerSession, key: Key, types: &[AttributeType]) -> Result<Vec<Attribute>, Fault> {
    let session = worker.session()?;
    let private = private_key(worker, key)?;
    for link in session.get_attributes(private, &[AttributeType::Label, AttributeType::Id])? {
        if let [public] = session.find_objects(&[Attribute::Class(ObjectClass::PUBLIC_KEY), link])?.as_slice() {
            return Ok(session.get_attributes(*public, types)?);
        }
    }
    Ok(session.get_attributes(private, types)?)
}

fn label(worker: &WorkerSession, key: Key) -> Result<&str, Fault> {
    match (&worker.shared.level, key) {
        (Level::Shares { identity_key, .. }, Key::Identity) => Ok(identity_key),
        (Level::Shares { sealing_key, .. }, Key::Sealing(_)) => Ok(sealing_key),
        _ => Err(not_offered(&key.name()).into()),
    }
}

fn has(session: &Session, object: ObjectHandle, attribute: &Attribute) -> Result<bool, Fault> {
    Ok(session.get_attributes(object, &[attribute.attribute_type()])?.contains(attribute))
}

fn unfit(key: Key, label: &str, problem: &str) -> Fault {
    let kind = if key == Key::Identity { "a P-256" } else { "an RSA" };
    let remedy = format!("create {kind} key labelled `{label}` with the vendor's tool");
    config_error(format!("the HSM's key `{label}` {problem}: check the label; only for a new node, {remedy}")).into()
}
