//! Wrapped data as clients store it. It names its KEK and version, so that it can be unwrapped years later.

use super::{EncryptionContext, PLAINTEXT_MAX_BYTES};
use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::{ClusterId, KeyName, NAME_MAX_BYTES, Tenant};
use crate::keys::hsm_object::KekId;
use crate::keys::kek::KekNumber;

/// The prefix of wrapped data: magic bytes and the format version.
const MAGIC: [u8; 5] = *b"tlyw\x01";

/// Maximum overhead of HSM encryption: format, KEK ID, IV and tag, plus a margin for the formats of other HSMs.
const SEALED_OVERHEAD_MAX_BYTES: usize = 128;

/// Largest wrapped data: the largest plaintext under the longest name.
pub const BLOB_MAX_BYTES: usize =
    MAGIC.len() + 1 + NAME_MAX_BYTES + 4 + 16 + 2 + PLAINTEXT_MAX_BYTES + SEALED_OVERHEAD_MAX_BYTES;

/// Wrapped data, split into its parts. Nothing in it has been checked yet; unwrapping does that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappedKey {
    /// The KEK that unwraps it, and the plaintext's length.
    pub label: WrapLabel,
    /// The ciphertext from the HSM.
    pub sealed: Vec<u8>,
}

/// The unencrypted header of wrapped data. The HSM binds the ciphertext to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrapLabel {
    pub kek: KeyName,
    pub number: KekNumber,
    /// The HSM object ID of the KEK version.
    pub id: KekId,
    /// Length of the plaintext, in bytes.
    pub bytes: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the bytes are not wrapped data from this service")]
pub struct BadBlob;

impl WrappedKey {
    /// Encodes, in order: magic and format, the length-prefixed KEK name, the version (four bytes, big-endian), the KEK
    /// ID, the plaintext length (two bytes) and the ciphertext.
    pub fn to_bytes(&self) -> Vec<u8> {
        let WrapLabel { kek, number, id, bytes } = &self.label;
        let name = kek.as_str().as_bytes();
        let mut out = MAGIC.to_vec();
        // A name has at most 64 bytes.
        out.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
        out.extend_from_slice(name);
        out.extend_from_slice(&number.0.to_be_bytes());
        out.extend_from_slice(&id.0);
        out.extend_from_slice(&bytes.to_be_bytes());
        out.extend_from_slice(&self.sealed);
        out
    }

    /// Splits wrapped data into its parts.
    ///
    /// # Errors
    /// [`BadBlob`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadBlob> {
        if bytes.len() > BLOB_MAX_BYTES {
            return Err(BadBlob);
        }
        let rest = bytes.strip_prefix(&MAGIC).ok_or(BadBlob)?;
        let (length, rest) = rest.split_first().ok_or(BadBlob)?;
        let (name, rest) = rest.split_at_checked(usize::from(*length)).ok_or(BadBlob)?;
        let (number, rest) = rest.split_first_chunk::<4>().ok_or(BadBlob)?;
        let (id, rest) = rest.split_first_chunk::<16>().ok_or(BadBlob)?;
        let (plaintext_len, sealed) = rest.split_first_chunk::<2>().ok_or(BadBlob)?;
        let name = std::str::from_utf8(name).map_err(|_| BadBlob)?;
        let label = WrapLabel {
            kek: KeyName::parse(name).map_err(|_| BadBlob)?,
            number: KekNumber(u32::from_be_bytes(*number)),
            id: KekId(*id),
            bytes: u16::from_be_bytes(*plaintext_len),
        };
        Ok(Self { label, sealed: sealed.to_vec() })
    }
}

impl WrapLabel {
    /// The AAD of the ciphertext: cluster, tenant, this label and the client's encryption context. The HSM
    /// authenticates all of it when it unwraps.
    pub fn aad(&self, cluster: &ClusterId, tenant: &Tenant, context: &EncryptionContext) -> Digest {
        let head = TaggedHash::new("tally/v1/wrapped-key")
            .field(cluster.as_str().as_bytes())
            .field(tenant.as_str().as_bytes())
            .field(self.kek.as_str().as_bytes())
            .number(u64::from(self.number.0))
            .field(&self.id.0)
            .number(u64::from(self.bytes));
        let pairs = context.pairs();
        pairs.fold(head, |hash, (key, value)| hash.field(key.as_bytes()).field(value.as_bytes())).finish()
    }
}
