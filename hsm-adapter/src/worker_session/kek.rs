//! Creates KEKs, imports those of the primary HSM, and wraps data under them.

use super::{Try, WorkerSession};
use crate::config::{Role, configuration};
use crate::fault::{Class, Fault};
use crate::keys::Key;
use crate::seal;
use std::sync::OnceLock;
use tally_domain::SecretBytes;
use tally_domain::ports::hsm::{DataKey, HsmError, KekId, KekMade, KeyCheckValue, Seal};

impl WorkerSession {
    /// Creates a KEK. `transfer` preserves the wrapped KEK across attempts, so that a retry completes the same key.
    pub fn make_kek(&self, id: KekId, attempt: Try, transfer: &OnceLock<Vec<u8>>) -> Result<KekMade, Fault> {
        let key = Key::Kek(id);
        match self.role() {
            Role::Only => self.make(key, attempt)?,
            Role::Primary => self.make_to_be_shared(key, transfer)?,
            Role::Standby => return Err(configuration("a standby HSM cannot generate KEKs".into()).into()),
        }
        Ok(KekMade { check_value: seal::check_value(self, key)?, transfer: transfer.get().cloned() })
    }

    /// Creates a key that can be copied to the standby. Generates it in the session, wraps it into `transfer`, and
    /// unwraps it as a persistent object.
    pub(super) fn make_to_be_shared(&self, key: Key, transfer: &OnceLock<Vec<u8>>) -> Result<(), Fault> {
        {
            let _changing = self.changing()?;
            match (self.find(key)?, transfer.get()) {
                (Some(_), Some(_)) => {}
                (Some(_), None) => return Err(HsmError::KeyExists { what: key.name() }.into()),
                (None, kept) => {
                    self.must_be_ours(key)?;
                    let fresh = if kept.is_none() { self.generate_wrapped_key()? } else { Vec::new() };
                    let blob = transfer.get_or_init(|| fresh);
                    self.in_time()?;
                    self.unwrap_own(key, blob).map_err(|fault| match fault.class {
                        // This HSM has just wrapped the blob itself, so the fault is in the HSM and not in the data.
                        Class::Input => Fault::broken("C_WrapKey", "a key that does not unwrap"),
                        _ => fault,
                    })?;
                }
            }
        }
        self.prove(key)
    }

    /// Imports a KEK that the primary created, unless this HSM already has it.
    pub fn take_kek(&self, id: KekId, transfer: &[u8]) -> Result<KeyCheckValue, Fault> {
        self.take(Key::Kek(id), transfer)?;
        seal::check_value(self, Key::Kek(id))
    }

    /// Imports a key that the primary created, unless this HSM already has it.
    pub(super) fn take(&self, key: Key, transfer: &[u8]) -> Result<(), Fault> {
        if self.role() != Role::Standby {
            let what = "keys cannot be replicated to this HSM: it is not configured as a standby".into();
            return Err(configuration(what).into());
        }
        {
            let _changing = self.changing()?;
            if self.find(key)?.is_none() {
                self.must_be_ours(key)?;
                self.in_time()?;
                self.unwrap_taken(key, transfer)?;
            }
        }
        self.prove(key)
    }

    fn unwrap_taken(&self, key: Key, transfer: &[u8]) -> Result<(), Fault> {
        match self.unwrap_own(key, transfer) {
            Err(fault) if fault.class == Class::Doubt => {}
            outcome => return outcome,
        }
        // Either the data or the HSM is faulty. If another key can be transferred and this one fails again, it is the
        // data (S-4.2).
        self.must_transfer()?;
        self.unwrap_own(key, transfer).map_err(|fault| match fault.class {
            Class::Doubt => HsmError::Integrity.into(),
            _ => fault,
        })
    }

    /// Generates a random data key in the HSM and wraps it.
    pub fn make_data_key(&self, bytes: usize, under: &Seal) -> Result<DataKey, Fault> {
        let mut drawn = vec![0; bytes];
        let outcome = {
            let _using = self.using()?;
            self.session()?.generate_random_slice(&mut drawn)
        };
        let plaintext = SecretBytes::new(drawn);
        outcome?;
        Ok(DataKey { sealed: self.wrap(under, &plaintext)?, plaintext })
    }

    /// Encrypts under a KEK.
    pub fn wrap(&self, under: &Seal, plaintext: &SecretBytes) -> Result<Vec<u8>, Fault> {
        seal::seal(self, Key::Kek(under.kek), &under.aad, plaintext.expose())
    }

    /// Decrypts the output of [`WorkerSession::wrap`].
    pub fn unwrap(&self, under: &Seal, sealed: &[u8]) -> Result<SecretBytes, Fault> {
        seal::open(self, Key::Kek(under.kek), &under.aad, sealed)
    }
}
