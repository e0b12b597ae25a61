//! HSM operations for token domains: fingerprinting card numbers and, in strict domains, encrypting them.
//!
//! Frequent operations are batched, so that many rows share one call, one queue slot and one key.
//!
//! In a strict domain, the data key that encrypts card numbers is usable only inside the HSM. It is stored wrapped
//! under the domain's KEK, which is called a KEK-W. A "row" is one card number, and to "seal" it is to encrypt it.

use super::{HsmError, IndexKeyId, KekId, VaultKey};
use crate::Pending;
use tally_domain::secret::SecretBytes;
use tally_domain::token::Fingerprint;

/// Maximum rows per call. A network HSM handles about a thousand per second, and a call must finish within its
/// deadline.
pub const ROWS_MAX: usize = 256;

/// A data key that only an HSM can unwrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StrictKey {
    /// The KEK-W.
    pub kek: KekId,
    /// The data key under it.
    pub wrapped: Vec<u8>,
}

/// A card number to encrypt.
pub struct PlainRow {
    /// Additional authenticated data.
    pub aad: Vec<u8>,
    /// The card number.
    pub plaintext: SecretBytes,
}

/// A card number encrypted with AES-256-GCM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowCiphertext {
    pub iv: [u8; 12],
    /// Ciphertext and tag.
    pub ciphertext: Vec<u8>,
}

/// A card number to decrypt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealedRow {
    /// Additional authenticated data.
    pub aad: Vec<u8>,
    /// The encrypted card number.
    pub encrypted: RowCiphertext,
}

/// The HSM operations for the card vault. Calls with more than [`ROWS_MAX`] rows are rejected.
pub trait VaultHsm {
    /// Creates a key. If the outcome of a call is unknown, the caller retries with a new ID.
    ///
    /// On a node with two HSMs, returns the key wrapped under their shared transfer key, for
    /// [`VaultHsm::replicate_vault_key`]. Otherwise the key never leaves its HSM.
    fn create_vault_key(&self, key: VaultKey) -> Pending<Result<Option<Vec<u8>>, HsmError>>;

    /// Copies a key from the primary to the standby HSM. An existing key is left unchanged.
    fn replicate_vault_key(&self, key: VaultKey, wrapped_for_standby: Vec<u8>) -> Pending<Result<(), HsmError>>;

    /// Destroys a key in all of the node's HSMs, and succeeds if it does not exist. Destroying a KEK-W also removes the
    /// data keys that it unwrapped.
    fn destroy_vault_key(&self, key: VaultKey) -> Pending<Result<(), HsmError>>;

    /// HMAC-SHA-256 of each input under a blind-index key.
    fn fingerprints(&self, key: IndexKeyId, inputs: Vec<SecretBytes>) -> Pending<Result<Vec<Fingerprint>, HsmError>>;

    /// Generates a data key in the HSM and returns it wrapped. The HSM retains no copy.
    fn create_strict_key(&self, kek: KekId) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Unwraps a data key inside the HSM and wraps it with another KEK-W.
    fn rewrap_strict_key(&self, key: StrictKey, to: KekId) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Encrypts each row inside the HSM.
    fn seal_rows(&self, key: StrictKey, rows: Vec<PlainRow>) -> Pending<Result<Vec<RowCiphertext>, HsmError>>;

    /// Decrypts each row inside the HSM. Returns `None` for a row that was modified or is bound to a different AAD.
    fn unseal_rows(&self, key: StrictKey, rows: Vec<SealedRow>) -> Pending<Result<Vec<Option<SecretBytes>>, HsmError>>;

    /// Removes all unwrapped data keys from the node's HSMs.
    fn evict_strict_keys(&self) -> Pending<Result<(), HsmError>>;
}
