//! The part of the HSM port that serves backups.
//!
//! A key's backup is wrapped under a single-use AES key, the carrier key. The carrier key is in turn encrypted to the
//! RSA recovery key. `modulus` is the recovery key's public modulus.

use super::Pkcs11Hsm;
use crate::health::Operation;
use std::cell::RefCell;
use tally_domain::SecretBytes;
use tally_ports::Pending;
use tally_ports::hsm::{BackupHsm, HomeKey, HsmError, InstalledKey, RecoverableKey};

impl BackupHsm for Pkcs11Hsm {
    fn create_recoverable(&self, key: HomeKey, modulus: Vec<u8>) -> Pending<Result<RecoverableKey, HsmError>> {
        let saved_backup = RefCell::default();
        self.submit(Operation::CreateRecoverable.generating(key), move |worker, _| {
            worker.create_recoverable(key, &modulus, &saved_backup)
        })
    }

    fn restore_key(
        &self,
        key: HomeKey,
        carrier: SecretBytes,
        wrapped: Vec<u8>,
    ) -> Pending<Result<InstalledKey, HsmError>> {
        self.submit(Operation::RestoreKey, move |worker, _| worker.restore(key, &carrier, &wrapped))
    }
}
