//! HSM key backup: wraps a new key to the recovery key, and restores a key from such a copy.
//!
//! A backup copy is the key wrapped under a single-use AES "carrier" key, which is in turn encrypted to the recovery
//! key. The "transfer key" is shared by a node's primary and standby HSMs, and wraps keys that are copied between them.

use super::{HomeKey, HsmError, KeyCheckValue};
use crate::Pending;
use tally_domain::HsmPublicKey;
use tally_domain::secret::SecretBytes;

/// A key that the HSM has unwrapped and will not export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstalledKey {
    /// The check value, of a [`HomeKey::Kek`].
    pub check_value: Option<KeyCheckValue>,
    /// The key wrapped under the transfer key, if it must be copied to a standby HSM.
    pub wrapped_for_standby: Option<Vec<u8>>,
}

/// A new key and its only backup copy. The copy has the two parts of `CKM_RSA_AES_KEY_WRAP`, a mechanism that few HSMs
/// offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoverableKey {
    /// The key in the HSM.
    pub installed: InstalledKey,
    /// The public key, for a signing key.
    pub public_key: Option<HsmPublicKey>,
    /// An AES-256 key for this one copy, under the recovery key: RSA-OAEP with SHA-1 and no label.
    pub carrier: Vec<u8>,
    /// The key under the carrier: AES-KW (RFC 3394), or for a signing key AES-KWP (RFC 5649) of PKCS #8.
    pub wrapped: Vec<u8>,
}

/// The HSM operations for key backup. Only the primary HSM performs them.
pub trait BackupHsm {
    /// Creates a key, and wraps it to the RSA key with this modulus and exponent 65537. Fails if the ID exists. Returns
    /// [`HsmError::Unsupported`], leaving nothing behind, if the HSM cannot wrap this kind of signing key.
    fn create_recoverable(&self, key: HomeKey, modulus: Vec<u8>) -> Pending<Result<RecoverableKey, HsmError>>;

    /// Unwraps a backup copy, given its decrypted carrier key. An existing key is left unchanged.
    fn restore_key(
        &self,
        key: HomeKey,
        carrier: SecretBytes,
        wrapped: Vec<u8>,
    ) -> Pending<Result<InstalledKey, HsmError>>;
}
