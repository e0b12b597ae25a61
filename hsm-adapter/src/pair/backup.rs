//! Backups with two HSMs. The primary creates and restores keys, and the caller replicates them to the standby as
//! usual.

use super::TokenPair;
use tally_domain::SecretBytes;
use tally_domain::ports::Pending;
use tally_domain::ports::hsm::{BackupHsm, HomeKey, HsmError, Installed, Recoverable};

impl BackupHsm for TokenPair {
    fn create_recoverable(&self, key: HomeKey, modulus: Vec<u8>) -> Pending<Result<Recoverable, HsmError>> {
        self.primary.create_recoverable(key, modulus)
    }

    fn restore_key(
        &self,
        key: HomeKey,
        carrier: SecretBytes,
        wrapped: Vec<u8>,
    ) -> Pending<Result<Installed, HsmError>> {
        self.primary.restore_key(key, carrier, wrapped)
    }
}
