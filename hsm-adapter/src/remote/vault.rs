//! The part of the HSM port that serves token domains. One frame carries many rows.
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW. A strict key is the data key of a strict token domain,
//! and is unwrapped only inside the HSM. A row is one card number with its associated data.

use super::RemoteHsm;
use crate::health::Operation;
use crate::wire::{Bytes, Request, WireRowCiphertext};
use tally_domain::SecretBytes;
use tally_domain::token::Fingerprint;
use tally_ports::Pending;
use tally_ports::hsm::{
    HsmError, IndexKeyId, KekId, PlainRow, RowCiphertext, SealedRow, StrictKey, VaultHsm, VaultKey,
};

impl VaultHsm for RemoteHsm {
    fn create_vault_key(&self, key: VaultKey) -> Pending<Result<Option<Vec<u8>>, HsmError>> {
        self.call(Operation::CreateVaultKey, &Request::CreateVaultKey(key.into()))
    }

    fn replicate_vault_key(&self, key: VaultKey, transfer: Vec<u8>) -> Pending<Result<(), HsmError>> {
        let request = Request::ReplicateVaultKey { key: key.into(), transfer: Bytes(&transfer) };
        self.call(Operation::CreateVaultKey, &request)
    }

    fn destroy_vault_key(&self, key: VaultKey) -> Pending<Result<(), HsmError>> {
        self.call(Operation::DestroyVaultKey, &Request::DestroyVaultKey(key.into()))
    }

    fn fingerprints(&self, key: IndexKeyId, inputs: Vec<SecretBytes>) -> Pending<Result<Vec<Fingerprint>, HsmError>> {
        let inputs = inputs.iter().map(|input| Bytes(input.expose())).collect();
        self.call(Operation::Fingerprint, &Request::Fingerprints { key: key.0, inputs })
    }

    fn create_strict_key(&self, kek: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.call(Operation::CreateDataKey, &Request::CreateStrictKey { kek: kek.0 })
    }

    fn rewrap_strict_key(&self, key: StrictKey, to: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        let request = Request::RewrapStrictKey { key: (&key).into(), to: to.0 };
        self.call(Operation::Rewrap, &request)
    }

    fn seal_rows(&self, key: StrictKey, rows: Vec<PlainRow>) -> Pending<Result<Vec<RowCiphertext>, HsmError>> {
        let rows = rows.iter().map(|row| (Bytes(&row.aad), Bytes(row.plaintext.expose()))).collect();
        self.call(Operation::SealRows, &Request::SealRows { key: (&key).into(), rows })
    }

    fn unseal_rows(&self, key: StrictKey, rows: Vec<SealedRow>) -> Pending<Result<Vec<Option<SecretBytes>>, HsmError>> {
        let rows = rows.iter().map(|row| (Bytes(&row.aad), WireRowCiphertext::from(&row.encrypted))).collect();
        self.call(Operation::UnsealRows, &Request::UnsealRows { key: (&key).into(), rows })
    }

    fn evict_strict_keys(&self) -> Pending<Result<(), HsmError>> {
        self.call(Operation::DestroyVaultKey, &Request::EvictStrictKeys)
    }
}
