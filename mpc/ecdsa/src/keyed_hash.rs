//! The keyed hash F of section 3. One presignature needs 5,760 of them for each peer.

#[cfg(target_arch = "x86_64")]
mod avx2;

use crate::block::Block;
use sha2::{Digest as _, Sha256};
use tally_domain::Digest;
use zeroize::{Zeroize, Zeroizing};

/// The hashes of one index and value, for the parts 0, 1 and 2.
pub(crate) type Parts = [[u8; 32]; 3];

/// Hashes one value.
pub(crate) fn keyed_hash(key: &Digest, index: u16, value: Block) -> Parts {
    [0, 1, 2].map(|part| {
        let hash = Sha256::new().chain_update(key.0).chain_update(index.to_be_bytes()).chain_update([part]);
        hash.chain_update(value.to_le_bytes()).finalize().into()
    })
}

/// Hashes each value with its position as the index, and converts the hashes.
pub(crate) fn keyed_hashes<T: Zeroize>(
    key: &Digest,
    values: impl ExactSizeIterator<Item = Block>,
    convert: impl Fn(&Parts) -> T,
) -> Zeroizing<Vec<T>> {
    // A vector that grows would leave unwiped copies behind.
    let mut results = Zeroizing::new(Vec::with_capacity(values.len()));
    let mut inputs = (0..=u16::MAX).zip(values);

    #[cfg(target_arch = "x86_64")]
    if let Some(hasher) = avx2::Hasher::new(key) {
        for _ in 0..inputs.len() / avx2::LANES {
            results.extend(hasher.hash(&mut inputs).iter().map(&convert));
        }
    }

    // These are the values that did not fill all lanes, or all values on a processor without AVX2.
    results.extend(inputs.by_ref().map(|(index, value)| convert(&keyed_hash(key, index, value))));
    results
}
