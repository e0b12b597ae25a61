//! The keys that a node stores in its HSM: their templates, their lookup, and the check of their attributes (S-4.4).
//! Callers must hold the exclusive object lock (see `gate`).
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW.

pub mod hints;
pub mod identity;
pub mod signing_keys;
pub mod trial;

use crate::config::Role;
use crate::doctor::scope;
use crate::fault::{Fault, config_error};
use crate::raw_mechanism::by_number;
use crate::templates::Templates;
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::time::Instant;
use tally_domain::ExactHsmScheme;
use tally_ports::hsm::{HsmError, IndexKeyId, KekId, ObjectId, OneTimeKeyId, SealingKeyId, VaultKey};

pub const IDENTITY_LABEL: &str = "tally-identity";
const SEALING_LABEL: &str = "tally-sealing";
const KEK_LABEL: &str = "tally-kek";
const TRANSFER_LABEL: &str = "tally-transfer";
const WRAPPING_LABEL: &str = "tally-kek-w";
const INDEX_LABEL: &str = "tally-index";
pub const ONE_TIME_LABEL: &str = "tally-one-time";

/// `CKA_ID` of the identity key. A node has exactly one. A private key with this ID but another label is rejected.
pub const IDENTITY_ID: [u8; 16] = *b"tally-identity-1";

/// `CKA_ID` of the transfer key. An HSM has at most one.
const TRANSFER_ID: [u8; 16] = *b"tally-transfer-1";

/// AES-256.
pub const SECRET_KEY_BYTES: u64 = 32;

/// Matches the strength of AES-128 (NIST SP 800-57). No known HSM rejects this size.
const TRANSPORT_RSA_BITS: u64 = 3072;

/// The settings that determine the attributes of keys in one HSM.
#[derive(Clone, Copy)]
pub struct KeyRules {
    pub role: Role,
    /// Whether the node has a recovery key.
    pub recoverable: bool,
    pub templates: Templates,
}

/// A key that a node stores in its HSM.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Key {
    /// The node's identity key. It signs audit log checkpoints, and certifies the boot key that signs votes.
    Identity,
    /// Encrypts this node's share of one threshold key in one epoch.
    Sealing(SealingKeyId),
    /// Wraps keys for clients.
    Kek(KekId),
    /// Wraps KEKs and token domain keys for transfer between a node's two HSMs. Both HSMs hold it.
    Transfer,
    /// Signs for clients.
    Signing(ObjectId, ExactHsmScheme),
    /// Serves a token domain.
    Vault(VaultKey),
    /// Unwraps one signing key that is imported.
    OneTime(OneTimeKeyId),
}

impl Key {
    /// The name of the key, for errors.
    pub fn name(self) -> String {
        match self {
            Self::Identity => format!("identity key `{IDENTITY_LABEL}`"),
            Self::Sealing(id) => format!("sealing key {}", hex(&id.0)),
            Self::Kek(id) => format!("KEK {}", hex(&id.0)),
            Self::Transfer => format!("transfer key `{TRANSFER_LABEL}`"),
            Self::Signing(id, scheme) => format!("{scheme} signing key {}", hex(&id.0)),
            Self::Vault(VaultKey::Wrapping(id)) => format!("KEK-W {}", hex(&id.0)),
            Self::Vault(VaultKey::Index(id)) => format!("blind-index key {}", hex(&id.0)),
            Self::OneTime(id) => format!("one-time key {}", hex(&id.0)),
        }
    }

    fn class(self) -> ObjectClass {
        match self {
            Self::Identity | Self::Signing(..) | Self::OneTime(_) => ObjectClass::PRIVATE_KEY,
            Self::Sealing(_) | Self::Kek(_) | Self::Transfer | Self::Vault(_) => ObjectClass::SECRET_KEY,
        }
    }

    fn id(self) -> Attribute {
        scope::id(&match self {
            Self::Identity => IDENTITY_ID.to_vec(),
            Self::Sealing(id) => id.0.to_vec(),
            Self::Kek(id) => id.0.to_vec(),
            Self::Transfer => TRANSFER_ID.to_vec(),
            Self::Signing(id, _) => id.0.to_vec(),
            Self::Vault(VaultKey::Wrapping(id)) => id.0.to_vec(),
            Self::Vault(VaultKey::Index(id)) => id.0.to_vec(),
            Self::OneTime(id) => id.0.to_vec(),
        })
    }

    /// All attributes of the private or secret object. Each key has a single purpose, and does not rely on the PKCS#11
    /// module's defaults.
    pub fn attributes(self) -> Vec<Attribute> {
        self.attributes_with_identity_scheme(ExactHsmScheme::Ed25519)
    }

    /// Like `attributes`, for an HSM whose identity key has this scheme.
    pub fn attributes_with_identity_scheme(self, identity: ExactHsmScheme) -> Vec<Attribute> {
        let (label, key_type, mechanism, usage) = match self {
            Self::Identity => {
                let (_, key_type, mechanism, usage) = signing_keys::private_key_spec(identity);
                (IDENTITY_LABEL, key_type, mechanism, usage)
            }
            Self::Sealing(_) => (SEALING_LABEL, KeyType::AES, MechanismType::AES_GCM, encrypt_usage()),
            Self::Kek(_) => (KEK_LABEL, KeyType::AES, MechanismType::AES_GCM, encrypt_usage()),
            Self::Transfer => (TRANSFER_LABEL, KeyType::AES, MechanismType::AES_KEY_WRAP, wrap_usage()),
            Self::Signing(_, scheme) => signing_keys::private_key_spec(scheme),
            Self::Vault(VaultKey::Wrapping(_)) => {
                (WRAPPING_LABEL, KeyType::AES, MechanismType::AES_KEY_WRAP, wrap_usage())
            }
            Self::Vault(VaultKey::Index(_)) => {
                (INDEX_LABEL, KeyType::GENERIC_SECRET, MechanismType::SHA256_HMAC, hmac_usage())
            }
            Self::OneTime(_) => {
                let usage = vec![Attribute::Sign(false), Attribute::SignRecover(false), Attribute::Decrypt(false)];
                (ONE_TIME_LABEL, KeyType::RSA, MechanismType::RSA_PKCS_OAEP, usage)
            }
        };
        let can_unwrap = matches!(self, Self::Transfer | Self::OneTime(_) | Self::Vault(VaultKey::Wrapping(_)));
        let common = [
            Attribute::Class(self.class()),
            Attribute::KeyType(key_type),
            scope::stored(),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Unwrap(can_unwrap),
            Attribute::Derive(false),
            Attribute::AllowedMechanisms(vec![mechanism]),
            scope::label(label),
            self.id(),
        ];
        // `Modifiable(false)` must be last. SoftHSM applies an unwrapped key's attributes one by one, and accepts none
        // after this one.
        common.into_iter().chain(usage).chain([Attribute::Modifiable(false)]).collect()
    }
}

/// Returns a key's handle, if the HSM has the key, after checking its attributes.
pub fn find(session: &Session, key: Key, rules: KeyRules) -> Result<Option<ObjectHandle>, Fault> {
    let found = session.find_objects(&[Attribute::Class(key.class()), key.id()])?;
    match found.as_slice() {
        [] => Ok(None),
        [handle] => check_attributes(session, key, *handle, rules).map(|()| Some(*handle)),
        _ => Err(config_error(format!(
            "the HSM has more than one {}: remove the one that this node did not create",
            key.name()
        ))
        .into()),
    }
}

/// Generates a key that does not yet exist in the HSM.
pub fn generate(session: &Session, key: Key, rules: KeyRules) -> Result<(), Fault> {
    if key.class() == ObjectClass::PRIVATE_KEY {
        // An earlier attempt may have destroyed a private key with wrong attributes and left its public key, which
        // would conflict with the new one.
        for leftover in session.find_objects(&[Attribute::Class(ObjectClass::PUBLIC_KEY), key.id()])? {
            session.destroy_object(leftover)?;
        }
    }
    let created = match key {
        Key::Identity => identity::generate(session, rules.templates)?,
        Key::Signing(id, scheme) => signing_keys::generate(session, id, scheme, rules.templates)?,
        Key::Sealing(_) | Key::Kek(_) => {
            let mut template = rules.templates.adapt(key.attributes());
            template.push(Attribute::ValueLen(SECRET_KEY_BYTES.into()));
            session.generate_key(&Mechanism::AesKeyGen, &template)?
        }
        Key::Vault(vault_key) => {
            let mut template = rules.templates.adapt(key.attributes());
            template.push(Attribute::ValueLen(SECRET_KEY_BYTES.into()));
            let mechanism = match vault_key {
                VaultKey::Wrapping(_) => Mechanism::AesKeyGen,
                VaultKey::Index(_) => {
                    rules.templates.hmac_key_gen_mechanism.map_or(Mechanism::GenericSecretKeyGen, by_number)
                }
            };
            session.generate_key(&mechanism, &template)?
        }
        Key::OneTime(_) => {
            let template = rules.templates.adapt(key.attributes());
            let (public, private) =
                session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &transport_public_template(), &template)?;
            session.destroy_object(public)?;
            private
        }
        // A transfer key is never generated in place: see `worker_session::transfer`.
        Key::Transfer => return Err(Fault::bad_result("C_GenerateKey", "a transfer key")),
    };
    verify_or_destroy(session, key, created, rules)
}

/// Template for the public half of an RSA key under which the HSM receives another key. It does not outlive its session.
pub fn transport_public_template() -> Vec<Attribute> {
    vec![
        Attribute::Token(false),
        Attribute::Wrap(true),
        Attribute::Encrypt(false),
        Attribute::Verify(false),
        Attribute::ModulusBits(TRANSPORT_RSA_BITS.into()),
        Attribute::PublicExponent(signing_keys::RSA_EXPONENT.to_vec()),
    ]
}

/// The number of retries, and the pause between them, when looking up a new key. Together they fit in half of the
/// default operation timeout.
const LOOKUP_RETRIES: usize = 10;
const LOOKUP_DELAY: std::time::Duration = std::time::Duration::from_millis(100);

/// Looks for a key that was just made. In a cluster of HSMs the call may reach one that does not have it yet ("Key
/// synchronization" in the AWS CloudHSM user guide).
pub fn retry_lookup<T>(mut lookup: impl FnMut() -> Result<Option<T>, Fault>) -> Result<Option<T>, Fault> {
    for _ in 0..LOOKUP_RETRIES {
        if let Some(found) = lookup()? {
            return Ok(Some(found));
        }
        std::thread::sleep(LOOKUP_DELAY);
    }
    lookup()
}

/// Checks the attributes of a key that was just made, and destroys the key if they are wrong.
pub fn verify_or_destroy(session: &Session, key: Key, created: ObjectHandle, rules: KeyRules) -> Result<(), Fault> {
    match retry_lookup(|| find(session, key, rules)) {
        Ok(Some(_)) => Ok(()),
        Ok(None) => Err(Fault::bad_result("C_GenerateKey", "a new key that cannot be found")),
        Err(fault) => {
            // Check class and id before destroying: the handle alone might mean another key.
            let class = Attribute::Class(key.class());
            let id = key.id();
            let types = [class.attribute_type(), id.attribute_type()];
            if session
                .get_attributes(created, &types)
                .is_ok_and(|actual| actual.contains(&class) && actual.contains(&id))
            {
                let _kept =
                    session.destroy_object(created).inspect_err(|e| tracing::error!(error = %e, "C_DestroyObject"));
            }
            Err(fault)
        }
    }
}

/// Rejects an HSM that holds a private or secret key that is not ours, or that has the wrong attributes (S-4.4).
/// Returns the keys with their handles.
pub fn check_all_keys(
    session: &Session,
    objects: Vec<(ObjectClass, ObjectHandle)>,
    rules: KeyRules,
    progress: &dyn Fn(),
) -> Result<Vec<(Key, ObjectHandle)>, Fault> {
    let mut keys = Vec::new();
    for (class, handle) in objects {
        progress();
        let attributes = session.get_attributes(handle, &IDENTIFYING_ATTRIBUTES)?;
        let Some(key) = identify(class, &attributes) else {
            let detail = format!(
                "the HSM has a key that this node did not create ({attributes:?}): remove it, or use another HSM"
            );
            return Err(config_error(detail).into());
        };
        check_attributes(session, key, handle, rules)?;
        keys.push((key, handle));
    }
    Ok(keys)
}

/// Lists as many of our keys as can be read before `until`, without checking their attributes.
pub fn list(session: &Session, until: Instant) -> Result<Vec<(Key, ObjectHandle)>, Fault> {
    let mut keys = Vec::new();
    let objects = stored_objects(session, Some(until), &|| ())?;
    for (class, handle) in objects.into_iter().take_while(|_| Instant::now() < until) {
        let attributes = session.get_attributes(handle, &IDENTIFYING_ATTRIBUTES)?;
        keys.extend(identify(class, &attributes).map(|key| (key, handle)));
    }
    Ok(keys)
}

/// Finds all private and secret keys, or as many as it can before `until`.
pub fn stored_objects(
    session: &Session,
    until: Option<Instant>,
    progress: &dyn Fn(),
) -> Result<Vec<(ObjectClass, ObjectHandle)>, Fault> {
    let mut all = Vec::new();
    for class in [ObjectClass::PRIVATE_KEY, ObjectClass::SECRET_KEY] {
        let handles = session.iter_objects(&[Attribute::Class(class), Attribute::Token(true)])?;
        for handle in handles.take_while(|_| until.is_none_or(|until| Instant::now() < until)) {
            all.push((class, handle?));
            progress();
        }
    }
    Ok(all)
}

/// The attributes that [`identify`] needs.
const IDENTIFYING_ATTRIBUTES: [AttributeType; 3] = [AttributeType::Id, AttributeType::Label, AttributeType::KeyType];

fn identify(class: ObjectClass, attributes: &[Attribute]) -> Option<Key> {
    let id = attributes.iter().find_map(|a| if let Attribute::Id(id) = a { Some(id.as_slice()) } else { None })?;
    if class == ObjectClass::SECRET_KEY {
        recognize(id, attributes)
    } else if *id == IDENTITY_ID {
        Some(Key::Identity)
    } else if attributes.contains(&Attribute::Label(ONE_TIME_LABEL.into())) {
        Some(Key::OneTime(OneTimeKeyId(id.try_into().ok()?)))
    } else {
        signing_keys::recognize(attributes)
    }
}

/// Identifies one of our secret keys by its label.
fn recognize(id: &[u8], attributes: &[Attribute]) -> Option<Key> {
    let id = id.try_into().ok()?;
    attributes.iter().find_map(|attribute| match attribute {
        Attribute::Label(label) if label == SEALING_LABEL.as_bytes() => Some(Key::Sealing(SealingKeyId(id))),
        Attribute::Label(label) if label == KEK_LABEL.as_bytes() => Some(Key::Kek(KekId(id))),
        Attribute::Label(label) if label == WRAPPING_LABEL.as_bytes() => {
            Some(Key::Vault(VaultKey::Wrapping(KekId(id))))
        }
        Attribute::Label(label) if label == INDEX_LABEL.as_bytes() => Some(Key::Vault(VaultKey::Index(IndexKeyId(id)))),
        Attribute::Label(label) if label == TRANSFER_LABEL.as_bytes() && id == TRANSFER_ID => Some(Key::Transfer),
        _ => None,
    })
}

/// Checks that a key's attributes match its template. Also checks that it was generated in the HSM and never left it,
/// except for keys that a node's two HSMs share or that are backed up under the recovery key.
pub fn check_attributes(session: &Session, key: Key, handle: ObjectHandle, rules: KeyRules) -> Result<(), Fault> {
    let generated_locally =
        [Attribute::Local(true), Attribute::AlwaysSensitive(true), Attribute::NeverExtractable(true)];
    let may_be_shared = matches!(key, Key::Kek(_) | Key::Transfer | Key::Vault(_));
    let may_have_backup = matches!(key, Key::Kek(_) | Key::Vault(_) | Key::Signing(..));
    let may_be_unwrapped = (may_be_shared && rules.role != Role::Only) || (may_have_backup && rules.recoverable);
    let origin: &[Attribute] = if may_be_unwrapped { &[] } else { &generated_locally };
    let templates = Templates { vendor_kw: rules.templates.names_vendor_kw, ..rules.templates };
    let expected =
        |identity| [templates.adapt(key.attributes_with_identity_scheme(identity)).as_slice(), origin].concat();
    let types: Vec<_> = expected(ExactHsmScheme::Ed25519).iter().map(Attribute::attribute_type).collect();
    let actual = session.get_attributes(handle, &types)?;
    // Identity keys of both schemes have the same attribute types, with different values.
    let is_ecdsa = actual.contains(&Attribute::KeyType(KeyType::EC));
    let expected = expected(if is_ecdsa { ExactHsmScheme::EcdsaP256 } else { ExactHsmScheme::Ed25519 });
    // An index key may be older than a change of the profile's `hmac_key_gen_mechanism`.
    let hmac_types = [KeyType::GENERIC_SECRET, KeyType::SHA256_HMAC].map(Attribute::KeyType);
    let is_hmac = hmac_types.iter().any(|key_type| actual.contains(key_type));
    match expected.iter().find(|w| !(actual.contains(w) || (is_hmac && hmac_types.contains(w)))) {
        None => Ok(()),
        Some(missing) if may_be_shared && generated_locally.contains(missing) => {
            let detail = format!(
                "the HSM shares its {} with another HSM, but no second HSM is configured: add `[hsm.standby]`, \
                 or `[recovery]` if the key was made with a backup",
                key.name()
            );
            Err(HsmError::Configuration { detail }.into())
        }
        Some(missing) => {
            let is_unwrapped = may_have_backup && generated_locally.contains(missing);
            let hint = match missing {
                Attribute::Modifiable(_) => "; if it was made with `modifiable_keys = true`, restore that setting",
                _ if is_unwrapped => "; if it was made with a backup, restore the `[recovery]` section",
                _ => "",
            };
            let detail = format!("the HSM's {} has the wrong attributes: it should have {missing:?}{hint}", key.name());
            Err(HsmError::Configuration { detail }.into())
        }
    }
}

/// Usage attributes for keys that only wrap and unwrap. A key that could also decrypt would expose the keys that it
/// wraps.
fn wrap_usage() -> Vec<Attribute> {
    vec![
        Attribute::Wrap(true),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
    ]
}

/// For keys that make HMACs, and do nothing else.
fn hmac_usage() -> Vec<Attribute> {
    vec![
        Attribute::Sign(true),
        Attribute::Verify(false),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Wrap(false),
    ]
}

/// For keys that encrypt and decrypt, and do nothing else.
fn encrypt_usage() -> Vec<Attribute> {
    vec![
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Wrap(false),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_that_one_hsm_of_a_cluster_lacks_is_found_at_another() {
        let mut results = [None, None, Some(7)].into_iter();
        assert!(matches!(retry_lookup(|| Ok(results.next().flatten())), Ok(Some(7))));
    }
}
