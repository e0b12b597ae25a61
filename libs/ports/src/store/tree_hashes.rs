//! The hashes of the audit log's Merkle tree that a node keeps permanently, even when it drops the entries.

use super::StoreError;
use std::ops::Range;
use tally_domain::digest::Digest;

/// The root of the subtree over 256^`level` aligned log entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeHash {
    /// 1 for a block of 256 entries, 2 for 256 blocks, and so on.
    pub level: u32,
    /// The subtree's position among those of its level.
    pub index: u64,
    pub hash: Digest,
}

/// Reads of the stored tree hashes.
#[expect(clippy::missing_errors_doc, reason = "all reads fail alike")]
pub trait TreeHashes {
    /// The hashes with these indexes at a level, or `None` unless all of them are stored.
    fn tree_hashes(&self, level: u32, indexes: Range<u64>) -> Result<Option<Vec<Digest>>, StoreError>;

    /// The first block that has a hash. It is above 0 while an upgraded store is being hashed.
    fn first_hashed_block(&self) -> Result<Option<u64>, StoreError>;
}
