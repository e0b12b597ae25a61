//! Keys with a backup under the recovery key. The HSM generates such a key as a session object and wraps it under a
//! temporary AES key, the carrier. It then stores the result of unwrapping that same backup. This proves that the
//! backup works, and the stored key is not extractable.
//!
//! The carrier key is exported encrypted to the RSA recovery key, whose public modulus the caller supplies. The
//! transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby.

mod restore;

use super::transfer::oaep;
use super::{WorkerSession, seal};
use crate::config::Role;
use crate::fault::{Fault, FaultClass, config_error, confirm_refusal};
use crate::keys::{Key, SECRET_KEY_BYTES, signing_keys, trial, verify_or_destroy};
use crate::profile::UnwrapValueLen;
use crate::raw_mechanism::by_number;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use std::cell::RefCell;
use tally_domain::{HsmPublicKey, SecretBytes};
use tally_ports::hsm::{HomeKey, HsmError, InstalledKey, KeyCheckValue, ObjectId, RecoverableKey};

/// Size of the RSA key used to import a carrier key, because HSMs in FIPS mode do not import plaintext keys. The
/// ciphertext stays in the process that already has the carrier, so the smallest size that all HSMs support is enough.
const IMPORT_RSA_BITS: u64 = 2048;

/// `CKA_ID` of a temporary key pair that exists only until it is wrapped. If it had the stored key's ID, a search would
/// find two keys.
pub(super) const TEMPORARY_ID: ObjectId = ObjectId(*b"tally-to-be-kept");

/// The mechanism that carries a carrier key, for errors.
const OAEP: &str = "key transport by RSA-OAEP with SHA-1, which backups need";

/// Temporary session objects, destroyed when the operation ends.
pub(super) type Temporaries = Vec<ObjectHandle>;

impl WorkerSession {
    /// Creates a key and its backup. `saved_backup` preserves the backup across retries, because an attempt may store
    /// the key and lose the reply.
    pub fn create_recoverable(
        &self,
        home_key: HomeKey,
        modulus: &[u8],
        saved_backup: &RefCell<Option<RecoverableKey>>,
    ) -> Result<RecoverableKey, Fault> {
        let key = Key::from(home_key);
        let mut created = self.with_temporaries(key, |temporaries| {
            if self.find(key)?.is_some() {
                return saved_backup.borrow().clone().ok_or_else(|| HsmError::KeyExists { detail: key.name() }.into());
            }
            let carrier = self.generate_temporary(temporaries, true)?;
            let (wrapped, public_key) = self.generate_wrapped(temporaries, key, carrier)?;
            let installed = InstalledKey {
                check_value: None,
                wrapped_for_standby: self.wrap_for_standby(temporaries, key, carrier, &wrapped)?,
            };
            let created =
                RecoverableKey { installed, public_key, carrier: self.export_carrier(modulus, carrier)?, wrapped };
            saved_backup.replace(Some(created.clone()));
            self.install(key, &self.wrapping_mechanism(key)?, carrier, &created.wrapped).map(|()| created)
        })?;
        created.installed.check_value = self.test_stored_key(key)?;
        if let (Key::Signing(id, _), Some(public)) = (key, &created.public_key) {
            self.check_key_pair(id, public)?;
        }
        Ok(created)
    }

    /// Runs `work` under the exclusive object lock, and destroys its temporary objects whatever the outcome.
    pub(super) fn with_temporaries<T>(
        &self,
        key: Key,
        work: impl FnOnce(&mut Temporaries) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        if self.role() == Role::Standby || !self.rules().recoverable {
            return Err(config_error(
                "HSM key backups are available only on the primary HSM of a node with `[recovery]` configured".into(),
            )
            .into());
        }
        self.require_support(key)?;
        let _changing = self.lock_exclusive()?;
        self.require_identity_key(key)?;
        let session = self.session()?;
        let mut temporaries = Temporaries::new();
        let outcome = work(&mut temporaries);
        // An extractable key must not be left behind. Reporting the session as lost closes it, which also destroys its
        // objects.
        let cleanup_fault = |_| Fault::session_lost("C_DestroyObject", "a key that is left in the session");
        temporaries.into_iter().try_for_each(|object| session.destroy_object(object)).map_err(cleanup_fault)?;
        outcome
    }

    pub(super) fn generate_temporary(
        &self,
        temporaries: &mut Temporaries,
        is_carrier: bool,
    ) -> Result<ObjectHandle, Fault> {
        let mut template = temporary_key_template(is_carrier);
        template.push(Attribute::ValueLen(SECRET_KEY_BYTES.into()));
        let session = self.session()?;
        let generate = || Ok(session.generate_key(&Mechanism::AesKeyGen, &template)?);
        confirm_refusal(generate, || trial::test_generation(session))
            .inspect(|key| temporaries.push(*key))
            .map_err(|e| e.refusal_as_lack_of("extractable session keys, which a backup needs"))
    }

    /// Generates a session key. Returns it wrapped under the carrier, with its public key if it has one.
    pub(super) fn generate_wrapped(
        &self,
        temporaries: &mut Temporaries,
        key: Key,
        carrier: ObjectHandle,
    ) -> Result<(Vec<u8>, Option<HsmPublicKey>), Fault> {
        let session = self.session()?;
        // Fail before an RSA key is generated in vain.
        self.wrapping_mechanism(key)?;
        let Key::Signing(_, scheme) = key else {
            return Ok((self.export(key, carrier, self.generate_temporary(temporaries, false)?)?, None));
        };
        let (mechanism, mut public, mut private) = signing_keys::templates(TEMPORARY_ID, scheme, self.templates());
        public.iter_mut().chain(&mut private).for_each(make_temporary);
        let generate = || Ok(session.generate_key_pair(&mechanism, &public, &private)?);
        let (public, private) =
            confirm_refusal(generate, || signing_keys::try_signing(session, scheme, self.templates()))
                .map_err(|e| e.refusal_as_lack_of(&backup_of(key)))?;
        temporaries.extend([private, public]);
        let wrapped = self.export(key, carrier, private)?;
        Ok((wrapped, Some(signing_keys::read_public_key(session, TEMPORARY_ID, scheme)?)))
    }

    /// Chooses the wrapping mechanism. A PKCS #8 key can have any length, so it needs the padding of RFC 5649. An HSM
    /// without RFC 3394 uses its padded mechanism for secret keys too.
    pub(super) fn wrapping_mechanism(&self, key: Key) -> Result<Mechanism<'static>, Fault> {
        let number = if matches!(key, Key::Signing(..)) {
            self.profile().kwp_mechanism
        } else {
            Some(self.number_for_secrets())
        };
        number.map(by_number).ok_or_else(|| no_kwp(key))
    }

    fn number_for_secrets(&self) -> u64 {
        self.profile().kwp_mechanism.filter(|_| !self.has_kw()).unwrap_or(self.kw_number())
    }

    /// Fails unless the HSM wraps and unwraps as it did when the node connected.
    pub(super) fn test_wrapping(&self) -> Result<(), Fault> {
        if self.shared.capabilities.get().is_some_and(|c| c.probed.secret_value_len == UnwrapValueLen::Unavailable) {
            return trial::test_generation(self.session()?);
        }
        trial::wrap_and_unwrap(self.session()?, self.number_for_secrets(), self.value_len_attribute().is_some())
    }

    /// Wraps the session object that stands for `key` under the carrier.
    pub(super) fn export(&self, key: Key, carrier: ObjectHandle, object: ObjectHandle) -> Result<Vec<u8>, Fault> {
        let mechanism = self.wrapping_mechanism(key)?;
        let wrap = || Ok(self.session()?.wrap_key(&mechanism, carrier, object)?);
        confirm_refusal(wrap, || self.test_wrapping()).map_err(|e| e.refusal_as_lack_of(&backup_of(key)))
    }

    /// Stores a key that the HSM does not have yet.
    pub(super) fn install(
        &self,
        key: Key,
        mechanism: &Mechanism,
        carrier: ObjectHandle,
        wrapped: &[u8],
    ) -> Result<(), Fault> {
        let store = || {
            self.check_deadline()?;
            // The first call may have stored it, and lost only its reply.
            self.find(key)?.map_or_else(|| self.unwrap_as(key, mechanism, carrier, wrapped), Ok)
        };
        let mut stored = confirm_refusal(store, || self.test_wrapping());

        // The control stores nothing, so a repeated ambiguous error may still be a fault of the HSM's storage.
        if let Err(Fault { class, error: HsmError::Device { .. } }) = &mut stored
            && *class == FaultClass::Refused
        {
            let mut template = self.stored_key_template(key);
            template.retain(|attribute| !matches!(attribute, Attribute::Token(_)));
            template.push(Attribute::Token(false));
            match self.session()?.unwrap_key(mechanism, carrier, wrapped, &template).map_err(Fault::from) {
                Ok(copy) => {
                    // This class closes the session, which also destroys the copy.
                    *class = FaultClass::Unknown;
                    let _destroyed = self.session()?.destroy_object(copy);
                }
                Err(fault) if fault.is_ambiguous() || fault.class == FaultClass::Refused => {}
                Err(fault) => return Err(fault),
            }
        }

        let stored = stored.map_err(|e| e.refusal_as_lack_of(&format!("unwrapping {}", backup_of(key))))?;
        verify_or_destroy(self.session()?, key, stored, self.rules())
    }

    /// Returns the key wrapped under the transfer key, if a standby HSM needs a copy.
    fn wrap_for_standby(
        &self,
        temporaries: &mut Temporaries,
        key: Key,
        carrier: ObjectHandle,
        wrapped: &[u8],
    ) -> Result<Option<Vec<u8>>, Fault> {
        if self.role() == Role::Only || matches!(key, Key::Signing(..)) {
            return Ok(None);
        }
        let template: Vec<_> = temporary_key_template(false).into_iter().chain(self.value_len_attribute()).collect();
        let unwrapped = self.session()?.unwrap_key(&self.kw(), carrier, wrapped, &template)?;
        temporaries.push(unwrapped);
        self.wrap_under_transfer_key(unwrapped).map(Some)
    }

    /// Encrypts a carrier key to the recovery key.
    pub(super) fn export_carrier(&self, modulus: &[u8], carrier: ObjectHandle) -> Result<Vec<u8>, Fault> {
        let encrypted = self.wrap_for_rsa_key(modulus, carrier).map_err(|e| e.refusal_as_lack_of(OAEP))?;
        if encrypted.len() != modulus.len() {
            return Err(Fault::bad_result("C_WrapKey", "an unexpected output length"));
        }
        Ok(encrypted)
    }

    pub(crate) fn import_carrier(
        &self,
        temporaries: &mut Temporaries,
        carrier: &SecretBytes,
    ) -> Result<ObjectHandle, Fault> {
        let public = [
            Attribute::Token(false),
            Attribute::Encrypt(true),
            Attribute::Wrap(false),
            Attribute::Verify(false),
            Attribute::ModulusBits(IMPORT_RSA_BITS.into()),
            Attribute::PublicExponent(signing_keys::RSA_EXPONENT.to_vec()),
        ];
        let session = self.session()?;
        let oaep = Mechanism::RsaPkcsOaep(oaep());
        let (public, private) =
            session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &self.unwrapping_key_template())?;
        temporaries.extend([private, public]);
        let encrypted = session.encrypt(&oaep, public, carrier.expose())?;
        let mut template = temporary_key_template(true);
        template.retain(|attribute| !matches!(attribute, Attribute::Extractable(_) | Attribute::Wrap(_)));
        template.extend([Attribute::Extractable(false), Attribute::Wrap(false)]);
        template.extend(self.value_len_attribute());
        Ok(session.unwrap_key(&oaep, private, &encrypted, &template).inspect(|key| temporaries.push(*key))?)
    }

    /// Tests a stored key. Returns its check value if it is a KEK.
    fn test_stored_key(&self, key: Key) -> Result<Option<KeyCheckValue>, Fault> {
        self.test_key(key)?;
        matches!(key, Key::Kek(_)).then(|| seal::check_value(self, key)).transpose()
    }
}

impl From<HomeKey> for Key {
    fn from(key: HomeKey) -> Self {
        match key {
            HomeKey::Kek(id) => Self::Kek(id),
            HomeKey::Vault(key) => Self::Vault(key),
            HomeKey::Signing(id, scheme) => Self::Signing(id, scheme),
        }
    }
}

/// Template for an extractable AES session key. If `is_carrier` is set, it can wrap and unwrap other keys.
pub(super) fn temporary_key_template(is_carrier: bool) -> Vec<Attribute> {
    vec![
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(true),
        Attribute::Wrap(is_carrier),
        Attribute::Unwrap(is_carrier),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
    ]
}

/// Changes an attribute of a stored key into that of an extractable session key.
pub(super) fn make_temporary(attribute: &mut Attribute) {
    match attribute {
        Attribute::Token(stored) => *stored = false,
        Attribute::Extractable(extractable) => *extractable = true,
        _ => {}
    }
}

/// Names a key's kind of backup, for errors.
fn backup_of(key: Key) -> String {
    match key {
        Key::Signing(_, scheme) => format!("a backup of {scheme} keys with AES-KWP"),
        _ => "a backup of secret keys with AES-KW or AES-KWP".into(),
    }
}

fn no_kwp(key: Key) -> Fault {
    HsmError::Unsupported { detail: format!("{}: its profile has no `kwp_mechanism`", backup_of(key)) }.into()
}
