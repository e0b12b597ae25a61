//! Keys with a backup under the recovery key. The HSM generates such a key as a session object and wraps it under a
//! temporary AES key, the carrier. It then stores the result of unwrapping that same backup. This proves that the
//! backup works, and the stored key is not extractable.

use super::WorkerSession;
use super::transfer::{RSA_EXPONENT, oaep};
use crate::config::{Role, configuration};
use crate::doctor::unlisted::without_parameters;
use crate::fault::{Class, Fault};
use crate::keys::{Key, SECRET_KEY_BYTES, keep};
use crate::profile::UnwrapValueLen;
use crate::{resident, seal};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use std::cell::RefCell;
use tally_domain::ports::hsm::{HomeKey, HsmError, Installed, KeyCheckValue, ObjectId, Recoverable};
use tally_domain::{HsmScheme, PublicKey, SecretBytes};

/// Size of the RSA key used to import a carrier key, because HSMs in FIPS mode do not import plaintext keys. The
/// ciphertext stays in the process that already has the carrier, so the smallest size that all HSMs support is enough.
const IMPORT_RSA_BITS: u64 = 2048;

/// `CKA_ID` of a temporary key pair that exists only until it is wrapped. If it had the stored key's ID, a search would
/// find two keys.
const PASSING_ID: ObjectId = ObjectId(*b"tally-to-be-kept");

/// Temporary session objects, destroyed when the operation ends.
type Passing = Vec<ObjectHandle>;

impl WorkerSession {
    /// Creates a key and its backup. `kept` preserves the backup across retries, because an attempt may store the key
    /// and lose the reply.
    pub fn make_recoverable(
        &self,
        home_key: HomeKey,
        modulus: &[u8],
        kept: &RefCell<Option<Recoverable>>,
    ) -> Result<Recoverable, Fault> {
        let key = Key::from(home_key);
        let mut made = self.with_passing(key, |passing| {
            if self.find(key)?.is_some() {
                return kept.borrow().clone().ok_or_else(|| HsmError::KeyExists { what: key.name() }.into());
            }
            let carrier = self.generate_passing(passing, true)?;
            let (wrapped, public_key) = self.generate_wrapped(passing, key, carrier)?;
            let installed =
                Installed { check_value: None, transfer: self.for_standby(passing, key, carrier, &wrapped)? };
            let made = Recoverable { installed, public_key, carrier: self.wrapped_for(modulus, carrier)?, wrapped };
            if made.carrier.len() != modulus.len() {
                return Err(Fault::broken("C_WrapKey", "an unexpected output length"));
            }
            kept.replace(Some(made.clone()));
            self.install(key, carrier, &made.wrapped).map(|()| made)
        })?;
        made.installed.check_value = self.proven(key)?;
        if let (Key::Signing(id, _), Some(public)) = (key, &made.public_key) {
            self.must_sign_for(id, public)?;
        }
        Ok(made)
    }

    /// Restores a key from its backup, unless the HSM already has it.
    pub fn restore(&self, home_key: HomeKey, carrier: &SecretBytes, wrapped: &[u8]) -> Result<Installed, Fault> {
        let key = Key::from(home_key);
        let transfer = self.with_passing(key, |passing| {
            let carrier = self.import_carrier(passing, carrier)?;
            if self.find(key)?.is_none() {
                self.install(key, carrier, wrapped)?;
            }
            self.for_standby(passing, key, carrier, wrapped)
        })?;
        Ok(Installed { check_value: self.proven(key)?, transfer })
    }

    /// Runs `work` under the exclusive object lock, and destroys its temporary objects whatever the outcome.
    fn with_passing<T>(&self, key: Key, work: impl FnOnce(&mut Passing) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.role() == Role::Standby || !self.rules().recoverable {
            return Err(configuration(
                "HSM key backups are available only on the primary HSM of a node with `[recovery]` configured".into(),
            )
            .into());
        }
        if let Key::Signing(_, scheme) = key {
            self.must_offer(scheme)?;
        }
        let _changing = self.changing()?;
        self.must_be_ours(key)?;
        let (session, mut passing) = (self.session()?, Passing::new());
        let outcome = work(&mut passing);
        // An extractable key must not be left behind. Reporting the session as lost closes it, which also destroys its
        // objects.
        let left = |_| Fault::session("C_DestroyObject", "a key that is left in the session");
        passing.into_iter().try_for_each(|object| session.destroy_object(object)).map_err(left)?;
        outcome
    }

    fn generate_passing(&self, passing: &mut Passing, carries: bool) -> Result<ObjectHandle, Fault> {
        let mut template = passing_secret(carries);
        template.push(Attribute::ValueLen(SECRET_KEY_BYTES.into()));
        Ok(self.session()?.generate_key(&Mechanism::AesKeyGen, &template).inspect(|key| passing.push(*key))?)
    }

    /// Generates a session key. Returns it wrapped under the carrier, with its public key if it has one.
    fn generate_wrapped(
        &self,
        passing: &mut Passing,
        key: Key,
        carrier: ObjectHandle,
    ) -> Result<(Vec<u8>, Option<PublicKey>), Fault> {
        let (session, wrapping) = (self.session()?, self.wrapping(key)?);
        let Key::Signing(_, scheme) = key else {
            return Ok((session.wrap_key(&wrapping, carrier, self.generate_passing(passing, false)?)?, None));
        };
        let (mechanism, mut public, mut private) = resident::templates(PASSING_ID, scheme, self.templates());
        for attribute in public.iter_mut().chain(&mut private) {
            match attribute {
                Attribute::Token(stored) => *stored = false,
                Attribute::Extractable(extractable) => *extractable = true,
                _ => {}
            }
        }
        let refused = |error| match Fault::from(error) {
            Fault { class: Class::Refused, .. } => cannot_leave(scheme),
            fault => fault,
        };
        let (public, private) = session.generate_key_pair(&mechanism, &public, &private).map_err(refused)?;
        passing.extend([private, public]);
        let wrapped = session.wrap_key(&wrapping, carrier, private).map_err(refused)?;
        Ok((wrapped, Some(resident::public_half(session, PASSING_ID, scheme)?)))
    }

    /// Chooses the wrapping mechanism. A PKCS #8 key can have any length, so it needs the padding of RFC 5649. An HSM
    /// without `CKM_AES_KEY_WRAP` (AWS CloudHSM) uses its padded mechanism for secret keys too.
    fn wrapping(&self, key: Key) -> Result<Mechanism<'static>, Fault> {
        let padded = self.profile().kwp_mechanism.map(|number| Mechanism::VendorDefined(without_parameters(number)));
        if let Key::Signing(_, scheme) = key {
            return padded.ok_or_else(|| cannot_leave(scheme));
        }
        let lacks_kw = self.profile().unwrap_value_len == UnwrapValueLen::Unavailable;
        Ok(padded.filter(|_| lacks_kw).unwrap_or(Mechanism::AesKeyWrap))
    }

    fn install(&self, key: Key, carrier: ObjectHandle, wrapped: &[u8]) -> Result<(), Fault> {
        self.in_time()?;
        let stored = self.unwrap_as(key, &self.wrapping(key)?, carrier, wrapped)?;
        keep(self.session()?, key, stored, self.rules())
    }

    /// Returns the key wrapped under the transfer key, if a standby HSM needs a copy.
    fn for_standby(
        &self,
        passing: &mut Passing,
        key: Key,
        carrier: ObjectHandle,
        wrapped: &[u8],
    ) -> Result<Option<Vec<u8>>, Fault> {
        if self.role() == Role::Only || matches!(key, Key::Signing(..)) {
            return Ok(None);
        }
        let template: Vec<_> = passing_secret(false).into_iter().chain(self.length()).collect();
        let unwrapped = self.session()?.unwrap_key(&Mechanism::AesKeyWrap, carrier, wrapped, &template)?;
        passing.push(unwrapped);
        self.wrapped_under_transfer(unwrapped).map(Some)
    }

    fn import_carrier(&self, passing: &mut Passing, carrier: &SecretBytes) -> Result<ObjectHandle, Fault> {
        if carrier.len() as u64 != SECRET_KEY_BYTES {
            return Err(HsmError::Integrity.into());
        }
        let public = [
            Attribute::Token(false),
            Attribute::Encrypt(true),
            Attribute::Wrap(false),
            Attribute::Verify(false),
            Attribute::ModulusBits(IMPORT_RSA_BITS.into()),
            Attribute::PublicExponent(RSA_EXPONENT.to_vec()),
        ];
        let (session, oaep) = (self.session()?, Mechanism::RsaPkcsOaep(oaep()));
        let (public, private) =
            session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &self.unwrapping_half())?;
        passing.extend([private, public]);
        let encrypted = session.encrypt(&oaep, public, carrier.expose())?;
        let template: Vec<_> = passing_secret(true).into_iter().chain(self.length()).collect();
        Ok(session.unwrap_key(&oaep, private, &encrypted, &template).inspect(|key| passing.push(*key))?)
    }

    /// Tests a stored key. Returns its check value if it is a KEK.
    fn proven(&self, key: Key) -> Result<Option<KeyCheckValue>, Fault> {
        self.prove(key)?;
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

/// Template for an extractable AES session key. If `carries` is set, it can wrap and unwrap other keys.
fn passing_secret(carries: bool) -> Vec<Attribute> {
    vec![
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(true),
        Attribute::Wrap(carries),
        Attribute::Unwrap(carries),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
    ]
}

fn cannot_leave(scheme: HsmScheme) -> Fault {
    HsmError::NotOffered { what: format!("a backup of {scheme} keys") }.into()
}
