//! Token domains on two HSMs. The primary generates their keys, and the standby receives copies. While the primary is
//! unavailable, the standby serves the operations that store nothing in an HSM. A key counts as destroyed once both
//! HSMs have destroyed it.
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW. A strict key is the data key of a strict token domain,
//! and is unwrapped only inside the HSM. A row is one card number with its associated data.

use super::HsmPair;
use tally_domain::SecretBytes;
use tally_domain::token::Fingerprint;
use tally_ports::Pending;
use tally_ports::hsm::{
    Hsm, HsmError, IndexKeyId, KekId, PlainRow, RowCiphertext, SealedRow, StrictKey, VaultHsm, VaultKey,
};

impl HsmPair {
    /// Runs an operation on both HSMs, and succeeds only if both do.
    pub(super) fn on_both(
        &self,
        call: impl Fn(&dyn Hsm) -> Pending<Result<(), HsmError>>,
    ) -> Pending<Result<(), HsmError>> {
        let primary_result = call(&*self.primary);
        let standby_result = self.on_standby(&call);
        Box::pin(async move {
            let primary_result = primary_result.await;
            let standby_result = standby_result.await;
            primary_result.and(standby_result)
        })
    }
}

impl VaultHsm for HsmPair {
    fn create_vault_key(&self, key: VaultKey) -> Pending<Result<Option<Vec<u8>>, HsmError>> {
        self.primary.create_vault_key(key)
    }

    fn replicate_vault_key(&self, key: VaultKey, wrapped_key: Vec<u8>) -> Pending<Result<(), HsmError>> {
        self.on_standby(|standby| standby.replicate_vault_key(key, wrapped_key))
    }

    fn destroy_vault_key(&self, key: VaultKey) -> Pending<Result<(), HsmError>> {
        self.on_both(move |hsm| hsm.destroy_vault_key(key))
    }

    fn fingerprints(&self, key: IndexKeyId, inputs: Vec<SecretBytes>) -> Pending<Result<Vec<Fingerprint>, HsmError>> {
        self.with_failover(move |hsm| hsm.fingerprints(key, inputs.iter().map(copy).collect()))
    }

    fn create_strict_key(&self, kek: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.with_failover(move |hsm| hsm.create_strict_key(kek))
    }

    fn rewrap_strict_key(&self, key: StrictKey, to: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.with_failover(move |hsm| hsm.rewrap_strict_key(key.clone(), to))
    }

    fn seal_rows(&self, key: StrictKey, rows: Vec<PlainRow>) -> Pending<Result<Vec<RowCiphertext>, HsmError>> {
        let row = |row: &PlainRow| PlainRow { aad: row.aad.clone(), plaintext: copy(&row.plaintext) };
        self.with_failover(move |hsm| hsm.seal_rows(key.clone(), rows.iter().map(row).collect()))
    }

    fn unseal_rows(&self, key: StrictKey, rows: Vec<SealedRow>) -> Pending<Result<Vec<Option<SecretBytes>>, HsmError>> {
        self.with_failover(move |hsm| hsm.unseal_rows(key.clone(), rows.clone()))
    }

    fn evict_strict_keys(&self) -> Pending<Result<(), HsmError>> {
        self.on_both(|hsm| hsm.evict_strict_keys())
    }
}

/// Copies a secret for one call, because a failover may need the original.
fn copy(secret: &SecretBytes) -> SecretBytes {
    SecretBytes::new(secret.expose().to_vec())
}
