//! The part of the HSM port that serves backups.
//!
//! A key's backup is wrapped under a single-use AES key, the carrier key. The carrier key is in turn encrypted to the
//! RSA recovery key. `modulus` is the recovery key's public modulus.

use super::RemoteHsm;
use crate::health::Operation;
use crate::wire::{Bytes, Request};
use tally_domain::SecretBytes;
use tally_ports::Pending;
use tally_ports::hsm::{BackupHsm, HomeKey, HsmError, InstalledKey, RecoverableKey};

impl BackupHsm for RemoteHsm {
    fn create_recoverable(&self, key: HomeKey, modulus: Vec<u8>) -> Pending<Result<RecoverableKey, HsmError>> {
        self.call(
            Operation::CreateRecoverable.generating(key),
            &Request::CreateRecoverable { key: key.into(), modulus: Bytes(&modulus) },
        )
    }

    fn restore_key(
        &self,
        key: HomeKey,
        carrier: SecretBytes,
        wrapped: Vec<u8>,
    ) -> Pending<Result<InstalledKey, HsmError>> {
        let request =
            Request::RestoreKey { key: key.into(), carrier: Bytes(carrier.expose()), wrapped: Bytes(&wrapped) };
        self.call(Operation::RestoreKey, &request)
    }
}
