//! Creates KEKs, imports those of the primary HSM, and wraps data under them.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby.

use super::{Attempt, WorkerSession, seal};
use crate::config::Role;
use crate::fault::{Fault, FaultClass, config_error};
use crate::keys::Key;
use std::sync::OnceLock;
use tally_domain::SecretBytes;
use tally_ports::hsm::{DataKey, GeneratedKek, HsmError, KekId, KeyCheckValue, SealParams};

impl WorkerSession {
    /// Creates a KEK. `wrapped_for_standby` preserves the wrapped KEK across attempts, so that a retry completes the
    /// same key.
    pub fn create_kek(
        &self,
        id: KekId,
        attempt: Attempt,
        wrapped_for_standby: &OnceLock<Vec<u8>>,
    ) -> Result<GeneratedKek, Fault> {
        let key = Key::Kek(id);
        match self.role() {
            Role::Only => self.create_key(key, attempt)?,
            Role::Primary => self.create_replicable(key, wrapped_for_standby)?,
            Role::Standby => return Err(config_error("a standby HSM cannot generate KEKs".into()).into()),
        }
        Ok(GeneratedKek {
            check_value: seal::check_value(self, key)?,
            wrapped_for_standby: wrapped_for_standby.get().cloned(),
        })
    }

    /// Creates a key that can be copied to the standby. Generates it in the session, wraps it into
    /// `wrapped_for_standby`, and unwraps it as a persistent object.
    pub(super) fn create_replicable(&self, key: Key, wrapped_for_standby: &OnceLock<Vec<u8>>) -> Result<(), Fault> {
        {
            let _changing = self.lock_exclusive()?;
            match (self.find(key)?, wrapped_for_standby.get()) {
                (Some(_), Some(_)) => {}
                (Some(_), None) => return Err(HsmError::KeyExists { detail: key.name() }.into()),
                (None, saved) => {
                    self.require_identity_key(key)?;
                    let new_blob = if saved.is_none() { self.generate_wrapped_key()? } else { Vec::new() };
                    let blob = wrapped_for_standby.get_or_init(|| new_blob);
                    self.check_deadline()?;
                    self.unwrap_and_store(key, blob).map_err(|fault| match fault.class {
                        // This HSM has just wrapped the blob itself, so the fault is in the HSM and not in the data.
                        FaultClass::Input => Fault::bad_result("C_WrapKey", "a key that does not unwrap"),
                        _ => fault,
                    })?;
                }
            }
        }
        self.test_key(key)
    }

    /// Imports a KEK that the primary created, unless this HSM already has it.
    pub fn import_kek(&self, id: KekId, wrapped_for_standby: &[u8]) -> Result<KeyCheckValue, Fault> {
        self.import_key(Key::Kek(id), wrapped_for_standby)?;
        seal::check_value(self, Key::Kek(id))
    }

    /// Imports a key that the primary created, unless this HSM already has it.
    pub(super) fn import_key(&self, key: Key, wrapped_for_standby: &[u8]) -> Result<(), Fault> {
        if self.role() != Role::Standby {
            let detail = "keys cannot be replicated to this HSM: it is not configured as a standby".into();
            return Err(config_error(detail).into());
        }
        {
            let _changing = self.lock_exclusive()?;
            if self.find(key)?.is_none() {
                self.require_identity_key(key)?;
                self.check_deadline()?;
                self.unwrap_imported(key, wrapped_for_standby)?;
            }
        }
        self.test_key(key)
    }

    fn unwrap_imported(&self, key: Key, wrapped_for_standby: &[u8]) -> Result<(), Fault> {
        match self.unwrap_and_store(key, wrapped_for_standby) {
            Err(fault) if fault.class == FaultClass::DataOrDevice => {}
            outcome => return outcome,
        }
        // Either the data or the HSM is faulty. If another key can be transferred and this one fails again, it is the
        // data (S-4.2).
        self.test_transfer_key()?;
        self.unwrap_and_store(key, wrapped_for_standby).map_err(|fault| match fault.class {
            FaultClass::DataOrDevice => HsmError::Integrity.into(),
            _ => fault,
        })
    }

    /// Generates a random data key in the HSM and wraps it.
    pub fn create_data_key(&self, bytes: usize, params: &SealParams) -> Result<DataKey, Fault> {
        let mut random = vec![0; bytes];
        let outcome = {
            let _using = self.lock_shared()?;
            self.session()?.generate_random_slice(&mut random)
        };
        let plaintext = SecretBytes::new(random);
        outcome?;
        Ok(DataKey { sealed: self.wrap(params, &plaintext)?, plaintext })
    }

    /// Encrypts under a KEK.
    pub fn wrap(&self, params: &SealParams, plaintext: &SecretBytes) -> Result<Vec<u8>, Fault> {
        seal::seal(self, Key::Kek(params.kek), &params.aad, plaintext.expose())
    }

    /// Decrypts the output of [`WorkerSession::wrap`].
    pub fn unwrap(&self, params: &SealParams, sealed: &[u8]) -> Result<SecretBytes, Fault> {
        seal::open(self, Key::Kek(params.kek), &params.aad, sealed)
    }
}
