//! Backups with two HSMs. The primary creates and restores keys, and the caller replicates them to the standby as
//! usual.
//!
//! A key's backup is wrapped under a single-use AES key, the carrier key. The carrier key is in turn encrypted to the
//! RSA recovery key. `modulus` is the recovery key's public modulus.

use super::HsmPair;
use tally_domain::SecretBytes;
use tally_ports::Pending;
use tally_ports::hsm::{BackupHsm, HomeKey, HsmError, InstalledKey, RecoverableKey};

impl BackupHsm for HsmPair {
    fn create_recoverable(&self, key: HomeKey, modulus: Vec<u8>) -> Pending<Result<RecoverableKey, HsmError>> {
        self.primary.create_recoverable(key, modulus)
    }

    fn restore_key(
        &self,
        key: HomeKey,
        carrier: SecretBytes,
        wrapped: Vec<u8>,
    ) -> Pending<Result<InstalledKey, HsmError>> {
        self.primary.restore_key(key, carrier, wrapped)
    }
}
