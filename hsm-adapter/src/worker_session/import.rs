//! Imports signing keys. The HSM unwraps a key as a session object and tests it. From there on, the key takes the path
//! of a generated one in `backup`, under a new carrier key that the importer does not know.

use super::backup::{TEMPORARY_ID, Temporaries, make_temporary, temporary_key_template};
use super::signing_keys::PROBE;
use super::transfer::oaep;
use super::{Attempt, WorkerSession};
use crate::fault::Fault;
use crate::keys::{Key, ONE_TIME_LABEL, identity, signing_keys};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use tally_domain::algorithm::Algorithm;
use tally_domain::{ExactHsmScheme, HsmPublicKey};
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

    pub fn one_time_keys(&self) -> Result<Vec<OneTimePublicKey>, Fault> {
        let _changing = self.lock_exclusive()?;
        let session = self.session()?;
        let template = [Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Label(ONE_TIME_LABEL.into())];
        let handles = session.find_objects(&template)?;
        // A logged-out session finds no objects and reports no error.
        self.find(Key::Identity)?.ok_or_else(|| self.missing_key_fault(Key::Identity))?;
        handles.into_iter().map(|handle| read_one_time_key(session, handle)).collect()
    }

    /// Does all that an import does, but with session objects. The one-time key stands in for the recovery key.
    pub fn check_wrapped_key(&self, source: &WrappedSigningKey) -> Result<(), Fault> {
        let key = Key::Signing(TEMPORARY_ID, source.public_key.scheme());
        self.with_temporaries(key, |temporaries| {
            let private = self.unwrap_source(temporaries, source)?;
            let carrier = self.generate_temporary(temporaries, true)?;
            let stand_in = read_one_time_key(self.session()?, self.one_time_key(source)?)?;
            self.export_carrier(&stand_in.modulus, carrier)?;
            let wrapped = self.export(key, carrier, private)?;
            self.unwrap_and_test(temporaries, carrier, &wrapped, &source.public_key).map(drop)
        })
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
            let private = self.unwrap_source(temporaries, source)?;
            let carrier = self.generate_temporary(temporaries, true)?;
            let backup = RecoverableKey {
                installed: InstalledKey { check_value: None, wrapped_for_standby: None },
                public_key: Some(source.public_key.clone()),
                carrier: self.export_carrier(modulus, carrier)?,
                wrapped: self.export(key, carrier, private)?,
            };
            if self.find(key)?.is_none() {
                self.install(key, &self.wrapping_mechanism(key)?, carrier, &backup.wrapped)?;
            }
            Ok(backup)
        })?;
        self.test_key(key)?;
        self.check_key_pair(id, &source.public_key).map(|()| backup)
    }

    /// Unwraps the client's key. A bad file must not open the circuit breaker, or reveal which step has failed.
    fn unwrap_source(&self, temporaries: &mut Temporaries, source: &WrappedSigningKey) -> Result<ObjectHandle, Fault> {
        let one_time_key = self.one_time_key(source)?;
        let feature = format!("importing {} keys with RSA-OAEP and AES-KWP", source.public_key.scheme());
        let mut unwrap = || {
            let carrier = self.unwrap_carrier(one_time_key, source).inspect(|key| temporaries.push(*key))?;
            self.unwrap_and_test(temporaries, carrier, &source.wrapped, &source.public_key)
        };
        match unwrap() {
            Err(fault) if fault.is_ambiguous() => {}
            outcome => return outcome.map_err(|e| e.refusal_as_lack_of(&feature)),
        }

        // If the HSM unwraps and signs with other keys, and this one fails again, it is the data (S-4.2).
        self.test_wrapping()?;
        identity::choose_scheme(self.session()?, self.templates())?;
        unwrap().map_err(|fault| if fault.is_ambiguous() { HsmError::Integrity.into() } else { fault })
    }

    /// Returns the private key as a session object, after verifying a signature by it.
    fn unwrap_and_test(
        &self,
        temporaries: &mut Temporaries,
        carrier: ObjectHandle,
        wrapped: &[u8],
        public_key: &HsmPublicKey,
    ) -> Result<ObjectHandle, Fault> {
        let session = self.session()?;
        let scheme = public_key.scheme();
        let key = Key::Signing(TEMPORARY_ID, scheme);
        let mut template = self.templates().adapt(key.attributes());
        template.iter_mut().for_each(make_temporary);
        let mechanism = self.wrapping_mechanism(key)?;
        let private = session.unwrap_key(&mechanism, carrier, wrapped, &template)?;
        temporaries.push(private);
        let probe = scheme.signing_input(PROBE);
        let signature = signing_keys::sign(session, private, scheme, &probe)?;
        let verified = scheme.normalize(&signature).and_then(|signature| public_key.verify(&probe, &signature));
        verified.map(|()| private).map_err(|_| HsmError::Integrity.into())
    }

    fn one_time_key(&self, source: &WrappedSigningKey) -> Result<ObjectHandle, Fault> {
        let key = Key::OneTime(source.one_time_key);
        self.find(key)?.ok_or_else(|| self.missing_key_fault(key))
    }

    fn unwrap_carrier(&self, one_time_key: ObjectHandle, source: &WrappedSigningKey) -> Result<ObjectHandle, Fault> {
        let mut template: Vec<_> = temporary_key_template(true).into_iter().chain(self.value_len_attribute()).collect();
        // The importer knows this key, so it must not wrap anything.
        for attribute in &mut template {
            if let Attribute::Wrap(allowed) | Attribute::Extractable(allowed) = attribute {
                *allowed = false;
            }
        }
        let mechanism = Mechanism::RsaPkcsOaep(oaep());
        self.session()?.unwrap_key(&mechanism, one_time_key, &source.carrier, &template).map_err(Fault::from)
    }
}

fn read_one_time_key(session: &Session, handle: ObjectHandle) -> Result<OneTimePublicKey, Fault> {
    let unreadable = || Fault::bad_result("C_GetAttributeValue", "a one-time key without its ID or modulus");
    let attributes = session.get_attributes(handle, &[AttributeType::Id, AttributeType::Modulus])?;
    let [Attribute::Id(id), Attribute::Modulus(modulus)] = attributes.as_slice() else {
        return Err(unreadable());
    };
    let id = OneTimeKeyId(id.as_slice().try_into().map_err(|_| unreadable())?);
    Ok(OneTimePublicKey { id, modulus: modulus.clone() })
}
