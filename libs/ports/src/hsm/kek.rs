//! Key-encryption keys (KEKs), which wrap other keys and never leave the HSM.

use super::{KekId, KeyCheckValue};
use tally_domain::secret::SecretBytes;

/// A KEK that the HSM has just created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GeneratedKek {
    /// The key check value, which shows whether two HSMs hold the same key.
    pub check_value: KeyCheckValue,
    /// The KEK wrapped under the transfer key that the node's two HSMs share (AES-KW, RFC 3394), for
    /// [`super::Hsm::replicate_kek`]. `None` on a node with one HSM, which the KEK then never leaves.
    pub wrapped_for_standby: Option<Vec<u8>>,
}

/// Encryption parameters: the KEK, and the AAD to bind the ciphertext to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealParams {
    pub kek: KekId,
    /// Additional authenticated data.
    pub aad: Vec<u8>,
}

/// A new data key, both in plaintext and encrypted under a KEK.
pub struct DataKey {
    pub plaintext: SecretBytes,
    /// The encrypted key.
    pub sealed: Vec<u8>,
}
