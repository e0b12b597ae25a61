//! Imports signing keys. The HSM unwraps a key as a session object and tests it. From there on, the key takes the path
//! of a generated one in `backup`, under a new carrier key that the importer does not know.

use super::backup::{TEMPORARY_ID, Temporaries, make_temporary, temporary_key_template};
use super::signing_keys::PROBE;
use super::transfer::oaep;
use super::{Attempt, WorkerSession};
use crate::fault::{Fault, FaultClass};
use crate::keys::{Key, ONE_TIME_LABEL, signing_keys};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use tally_domain::ExactHsmScheme;
use tally_domain::algorithm::Algorithm;
use tally_ports::hsm::{
    HsmError, InstalledKey, ObjectId, OneTimeKeyId, OneTimePublicKey, RecoverableKey, WrappedSigningKey,
};

impl WorkerSession {
    /// Creates a one-time key, if the HSM can wrap keys of this scheme. Nobody then wraps a key offline in vain.
    pub fn create_one_time_key(&self, id: OneTimeKeyId, scheme: ExactHsmScheme) -> Result<(), Fault> {
        let trial = Key::Signing(TEMPORARY_ID, scheme);
        self.with_temporaries(trial, |temporaries| match scheme.algorithm() {
            // A trial key would take seconds.
            Algorithm::Rsa(..) => self.wrapping_mechanism(trial).map(drop),
            Algorithm::Ecdsa(_) | Algorithm::Ed25519 => {
                let carrier = self.generate_temporary(temporaries, true)?;
                self.generate_wrapped(temporaries, trial, carrier).map(drop)
            }
        })?;
        self.create_key(Key::OneTime(id), Attempt::Retry)
    }

    /// Lists the one-time keys.
    pub fn one_time_keys(&self) -> Result<Vec<OneTimePublicKey>, Fault> {
        let _changing = self.lock_exclusive()?;
        let session = self.session()?;
        let template = [Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Label(ONE_TIME_LABEL.into())];
        let handles = session.find_objects(&template)?;
        // A logged-out session finds no objects and reports no error.
        self.find(Key::Identity)?.ok_or_else(|| self.missing_key_fault(Key::Identity))?;
        let unreadable = || Fault::bad_result("C_GetAttributeValue", "a one-time key without its ID or modulus");
        let read = |handle| {
            let attributes = session.get_attributes(handle, &[AttributeType::Id, AttributeType::Modulus])?;
            let [Attribute::Id(id), Attribute::Modulus(modulus)] = attributes.as_slice() else {
                return Err(unreadable());
            };
            let id = OneTimeKeyId(id.as_slice().try_into().map_err(|_| unreadable())?);
            Ok(OneTimePublicKey { id, modulus: modulus.clone() })
        };
        handles.into_iter().map(read).collect()
    }

    /// Fails unless the key unwraps, and signs for its public key.
    pub fn check_wrapped_key(&self, source: &WrappedSigningKey) -> Result<(), Fault> {
        let key = Key::Signing(TEMPORARY_ID, source.public_key.scheme());
        self.with_temporaries(key, |temporaries| self.unwrap_and_test(temporaries, source).map(drop))
    }

    /// Stores the key unless an earlier attempt has, and returns a backup for the recovery key with this modulus.
    pub fn import_signing_key(
        &self,
        id: ObjectId,
        source: &WrappedSigningKey,
        modulus: &[u8],
    ) -> Result<RecoverableKey, Fault> {
        let key = Key::Signing(id, source.public_key.scheme());
        let backup = self.with_temporaries(key, |temporaries| {
            let private = self.unwrap_and_test(temporaries, source)?;
            let carrier = self.generate_temporary(temporaries, true)?;
            let backup = RecoverableKey {
                installed: InstalledKey { check_value: None, wrapped_for_standby: None },
                public_key: Some(source.public_key.clone()),
                carrier: self.export_carrier(modulus, carrier)?,
                wrapped: self.session()?.wrap_key(&self.wrapping_mechanism(key)?, carrier, private)?,
            };
            if self.find(key)?.is_none() {
                self.install(key, carrier, &backup.wrapped)?;
            }
            Ok(backup)
        })?;
        self.test_key(key)?;
        self.check_key_pair(id, &source.public_key).map(|()| backup)
    }

    /// Returns the private key as a session object, after verifying a signature by it.
    fn unwrap_and_test(
        &self,
        temporaries: &mut Temporaries,
        source: &WrappedSigningKey,
    ) -> Result<ObjectHandle, Fault> {
        let session = self.session()?;
        let carrier = self.unwrap_carrier(source)?;
        temporaries.push(carrier);
        let scheme = source.public_key.scheme();
        let key = Key::Signing(TEMPORARY_ID, scheme);
        let mut template = self.templates().adapt(key.attributes());
        template.iter_mut().for_each(make_temporary);
        let mechanism = self.wrapping_mechanism(key)?;
        let private = session.unwrap_key(&mechanism, carrier, &source.wrapped, &template).map_err(blame_input)?;
        temporaries.push(private);
        let probe = scheme.signing_input(PROBE);
        let signature = signing_keys::sign(session, private, scheme, &probe).map_err(blame_input)?;
        let verified = scheme.normalize(&signature).and_then(|signature| source.public_key.verify(&probe, &signature));
        verified.map(|()| private).map_err(|_| HsmError::Integrity.into())
    }

    fn unwrap_carrier(&self, source: &WrappedSigningKey) -> Result<ObjectHandle, Fault> {
        let key = Key::OneTime(source.one_time_key);
        let one_time_key = self.find(key)?.ok_or_else(|| self.missing_key_fault(key))?;
        let mut template: Vec<_> = temporary_key_template(true).into_iter().chain(self.value_len_attribute()).collect();
        // The importer knows this key, so it must not wrap anything.
        for attribute in &mut template {
            if let Attribute::Wrap(allowed) | Attribute::Extractable(allowed) = attribute {
                *allowed = false;
            }
        }
        let mechanism = Mechanism::RsaPkcsOaep(oaep());
        self.session()?.unwrap_key(&mechanism, one_time_key, &source.carrier, &template).map_err(blame_input)
    }
}

/// Attributes an ambiguous error to the client's data. A bad file must not open the circuit breaker, or reveal which
/// step of its decryption has failed.
fn blame_input(error: impl Into<Fault>) -> Fault {
    match error.into() {
        Fault { class: FaultClass::DataOrDevice | FaultClass::Unknown, .. } => HsmError::Integrity.into(),
        fault => fault,
    }
}
