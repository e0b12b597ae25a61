//! The part of the HSM port that serves token domains.
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW. A strict key is the data key of a strict token domain,
//! and is unwrapped only inside the HSM. A row is one card number with its associated data.

use super::Pkcs11Hsm;
use crate::health::Operation;
use std::sync::OnceLock;
use tally_domain::SecretBytes;
use tally_domain::token::Fingerprint;
use tally_ports::Pending;
use tally_ports::hsm::{
    HsmError, IndexKeyId, KekId, PlainRow, RowCiphertext, SealedRow, StrictKey, VaultHsm, VaultKey,
};

impl VaultHsm for Pkcs11Hsm {
    fn create_vault_key(&self, key: VaultKey) -> Pending<Result<Option<Vec<u8>>, HsmError>> {
        let wrapped_for_standby = OnceLock::new();
        self.submit(Operation::CreateVaultKey, move |worker, attempt| {
            worker.create_vault_key(key, attempt, &wrapped_for_standby)
        })
    }

    fn replicate_vault_key(&self, key: VaultKey, wrapped_for_standby: Vec<u8>) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::CreateVaultKey, move |worker, _| worker.import_vault_key(key, &wrapped_for_standby))
    }

    fn destroy_vault_key(&self, key: VaultKey) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::DestroyVaultKey, move |worker, _| worker.destroy_vault_key(key))
    }

    fn fingerprints(&self, key: IndexKeyId, inputs: Vec<SecretBytes>) -> Pending<Result<Vec<Fingerprint>, HsmError>> {
        self.submit(Operation::Fingerprint, move |worker, _| worker.fingerprints(key, &inputs))
    }

    fn create_strict_key(&self, kek: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.submit(Operation::CreateDataKey, move |worker, _| worker.create_strict_key(kek))
    }

    fn rewrap_strict_key(&self, key: StrictKey, to: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.submit(Operation::Rewrap, move |worker, _| worker.rewrap_strict_key(&key, to))
    }

    fn seal_rows(&self, key: StrictKey, rows: Vec<PlainRow>) -> Pending<Result<Vec<RowCiphertext>, HsmError>> {
        self.submit(Operation::SealRows, move |worker, _| worker.seal_rows(&key, &rows))
    }

    fn unseal_rows(&self, key: StrictKey, rows: Vec<SealedRow>) -> Pending<Result<Vec<Option<SecretBytes>>, HsmError>> {
        self.submit(Operation::UnsealRows, move |worker, _| worker.open_rows(&key, &rows))
    }

    fn evict_strict_keys(&self) -> Pending<Result<(), HsmError>> {
        if self.shared.level.is_shares() {
            return Box::pin(std::future::ready(Ok(())));
        }
        self.submit(Operation::DestroyVaultKey, |worker, _| worker.evict_strict_keys())
    }
}
