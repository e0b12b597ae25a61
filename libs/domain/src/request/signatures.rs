//! Requests with several signatures: the maximum count, the digest that votes cover, and lists of raw digests.

use crate::base::digest::{Digest, TaggedHash};
use crate::base::edition::{Edition, EditionRule};
use crate::base::path::DerivationPath;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use tally_formats::{RawDigestBody, RawDigestList};

/// Maximum number of signatures in a list of raw digests, and in any request before edition 3. Threshold ECDSA sends
/// about 75 KB per signature to each other signer, and this many complete within one ordinary call.
pub const SIGNATURES_MAX: usize = 100;

/// Maximum number of signatures in a Bitcoin transaction from edition 3, and so in any request. A transaction of the
/// standard weight has at most 1,738 signed inputs, if all of them spend Taproot outputs.
pub const SWEEP_SIGNATURES_MAX: usize = 1_750;

/// Maximum number of signatures in a Bitcoin transaction.
pub const fn signatures_max(edition: Edition) -> usize {
    if edition.has(EditionRule::LargeSweeps) { SWEEP_SIGNATURES_MAX } else { SIGNATURES_MAX }
}

/// Computes the digest that votes cover for an ordered list of signatures, from the path and digest of each. For a
/// single signature it is that signature's own digest, which matches what nodes of every software version compute.
pub fn voted_digest(signatures: &[(&DerivationPath, Digest)]) -> Digest {
    if let [(_, only)] = signatures {
        return *only;
    }
    let hash = TaggedHash::new("tally/v1/signatures").number(signatures.len() as u64);
    signatures.iter().fold(hash, |hash, (path, digest)| hash.field(&path.to_bytes()).field(&digest.0)).finish()
}

/// One entry of a list of raw digests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawDigest {
    /// The digest to sign.
    pub digest: Digest,
    /// The whole path of the child that signs, which must begin with the intent's path. `m` means the intent's path.
    pub path: DerivationPath,
    /// For a Taproot output that commits to scripts: their Merkle root (BIP-341).
    pub merkle_root: Option<Digest>,
}

impl RawDigest {
    /// The content of a request for this digest alone: the digest, then the Merkle root if there is one.
    pub fn to_bytes(&self) -> Vec<u8> {
        std::iter::once(self.digest).chain(self.merkle_root).flat_map(|digest| digest.0).collect()
    }

    /// The content of a request for all of `list`.
    pub fn encode_list(list: &[Self]) -> Vec<u8> {
        let entry = |raw: &Self| RawDigestBody {
            digest: raw.digest.0.to_vec(),
            path: raw.path.steps().to_vec(),
            merkle_root: raw.merkle_root.iter().flat_map(|root| root.0).collect(),
        };
        RawDigestList { digests: list.iter().map(entry).collect() }.encode_to_vec()
    }

    /// Reads the content of such a request.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn decode_list(content: &[u8]) -> Result<Vec<Self>, BadIntent> {
        let digest = |bytes: &[u8], field| Digest::from_slice(bytes).ok_or(BadIntent::Field { field });
        let entry = |body: RawDigestBody| {
            Ok(Self {
                digest: digest(&body.digest, "digest")?,
                path: DerivationPath::new(body.path).map_err(|_| BadIntent::Field { field: "path" })?,
                merkle_root: match body.merkle_root.as_slice() {
                    [] => None,
                    root => Some(digest(root, "merkle_root")?),
                },
            })
        };
        decode_canonical::<RawDigestList>(content)?.digests.into_iter().map(entry).collect()
    }
}
