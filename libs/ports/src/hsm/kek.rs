//! Key-encryption keys (KEKs), which wrap other keys and never leave the HSM.

use crate::secret::SecretBytes;

/// The ID of a KEK in the HSM (`CKA_ID`). Each creation attempt uses a fresh random ID, so two attempts never share an
/// object, even if the first one's outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KekId(pub [u8; 16]);

/// The check value of a KEK. It shows whether two HSMs, or an HSM and a written record, have the same KEK, and reveals
/// nothing useful about the key. docs/adr/0006 explains how it is computed and why it differs from ANSI X9.24.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct KeyCheckValue(pub [u8; 3]);

impl std::fmt::Display for KeyCheckValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02X}"))
    }
}

/// A KEK that the HSM has just created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GeneratedKek {
    /// Its check value.
    pub check_value: KeyCheckValue,
    /// The KEK wrapped under the transfer key that the node's two HSMs share (AES-KW, RFC 3394), for
    /// [`super::Hsm::replicate_kek`]. `None` on a node with one HSM, which the KEK then never leaves.
    pub transfer: Option<Vec<u8>>,
}

/// Encryption parameters: the KEK, and the AAD to bind the ciphertext to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealParams {
    /// The KEK.
    pub kek: KekId,
    /// Additional authenticated data.
    pub aad: Vec<u8>,
}

/// A new data key, both in plaintext and encrypted under a KEK.
pub struct DataKey {
    /// The key.
    pub plaintext: SecretBytes,
    /// The encrypted key.
    pub sealed: Vec<u8>,
}
