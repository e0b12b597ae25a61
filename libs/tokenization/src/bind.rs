//! Binds encrypted rows, data keys and fingerprints to their token domain.
//!
//! A data key encrypts card numbers. A blind-index key computes the HMAC fingerprints by which they are looked up.

use crate::pan::Pan;
use tally_domain::SecretBytes;
use tally_domain::digest::{Digest, TaggedHash};
use tally_domain::token::{CardToken, DataKeyNumber, TokenDomain};

/// Tag that separates fingerprints from anything else that a blind-index key could be made to authenticate.
const INDEX_TAG: &str = "tally/v1/blind-index";

/// The AAD of a card token's row. A row that is moved to another card token, domain or key version fails to decrypt.
pub fn row_aad(domain: &TokenDomain, token: &CardToken, key: DataKeyNumber) -> Digest {
    domain_hash("tally/v1/token-row", domain).field(token.as_str().as_bytes()).number(u64::from(key.0)).finish()
}

/// The AAD of a domain's data key under its KEK.
pub fn data_key_aad(domain: &TokenDomain, key: DataKeyNumber) -> Digest {
    domain_hash("tally/v1/token-data-key", domain).number(u64::from(key.0)).finish()
}

/// The input that the blind-index key authenticates: tag, tenant, domain and the bare digits. Each comes after its
/// length as eight big-endian bytes, so that no two inputs have the same bytes. It holds the card number, and is wiped
/// like one.
pub fn index_input(domain: &TokenDomain, pan: &Pan) -> SecretBytes {
    let fields =
        [INDEX_TAG.as_bytes(), domain.tenant.as_str().as_bytes(), domain.name.as_str().as_bytes(), pan.expose()];
    // Allocated at its full size: a vector that grew would leave a copy of the card number in memory.
    let mut bytes = Vec::with_capacity(fields.iter().map(|field| 8 + field.len()).sum());
    for field in fields {
        bytes.extend_from_slice(&(field.len() as u64).to_be_bytes());
        bytes.extend_from_slice(field);
    }
    SecretBytes::new(bytes)
}

/// Starts a hash about a domain.
pub(crate) fn domain_hash(tag: &str, domain: &TokenDomain) -> TaggedHash {
    TaggedHash::new(tag).field(domain.tenant.as_str().as_bytes()).field(domain.name.as_str().as_bytes())
}
