//! Roots and proofs from the hashes that a node stores for every eighth level of its Merkle tree.
//!
//! A hash of *level* 1 covers a *block* of 256 aligned leaves, one of level 2 covers 256 blocks, and so on. Any other
//! subtree's root follows from at most 128 hashes of one level. A proof therefore reads a few hundred hashes for each
//! level, and leaves from at most two blocks.

use super::{BadProof, Frontier, Subtree, consistency_ranges, node_hash, root};
use std::ops::Range;
use tally_domain::Digest;

/// The height of the tree between two stored levels, as in C2SP tlog-tiles.
pub(super) const LEVEL_HEIGHT: u32 = 8;

/// The number of log entries in a block.
pub const BLOCK_ENTRIES: u64 = 1 << LEVEL_HEIGHT;

/// The number of log entries that one hash of a level covers.
pub const fn level_entries(level: u32) -> u64 {
    BLOCK_ENTRIES.saturating_pow(level)
}

/// Provides the hashes of one log.
#[expect(clippy::missing_errors_doc, reason = "the implementation defines the errors")]
pub trait HashSource {
    /// Why hashes cannot be read.
    type Error;

    /// The hashes of these leaves, which are all in one block.
    fn leaf_hashes(&self, leaves: Range<u64>) -> Result<Vec<Digest>, Self::Error>;

    /// The hashes with these indexes at a level, or `None` unless all of them are stored. The tree then computes them
    /// from the level below.
    fn stored_hashes(&self, level: u32, indexes: Range<u64>) -> Result<Option<Vec<Digest>>, Self::Error>;
}

/// A Merkle tree whose hashes are read on demand. No size or index passed to it may exceed the log.
pub struct StoredTree<S> {
    source: S,
    known: Vec<Subtree>,
}

#[expect(clippy::missing_errors_doc, reason = "all methods return the source's errors")]
impl<S: HashSource> StoredTree<S> {
    /// `known` is any frontier of the same log. Its subtrees are not read from the source.
    pub fn new(source: S, known: &Frontier) -> Self {
        Self { source, known: known.subtrees() }
    }

    /// The frontier of the first `size` leaves.
    pub fn frontier(&self, size: u64) -> Result<Frontier, S::Error> {
        Ok(Frontier { size, roots: self.roots(perfect_ranges(0..size))? })
    }

    /// The same proof as [`super::inclusion_proof`] over the first `size` leaves.
    pub fn inclusion(&self, index: u64, size: u64) -> Result<Vec<Digest>, S::Error> {
        self.roots(siblings(&(index..index + 1), 0..size))
    }

    /// The same proof as [`super::consistency_proof`] over the first `size` leaves.
    pub fn consistency(&self, old_size: u64, size: u64) -> Result<Vec<Digest>, S::Error> {
        self.roots(consistency_ranges(old_size, size))
    }

    /// Checks that the log with the frontier `signed` has these block hashes, from block `first` on.
    pub fn verify_blocks(
        &self,
        signed: &Frontier,
        first: u64,
        mut hashes: &[Digest],
    ) -> Result<Result<(), BadProof>, S::Error> {
        let subtrees = signed.subtrees();
        for blocks in perfect_ranges(first..first + hashes.len() as u64) {
            let leaves = blocks.start * BLOCK_ENTRIES..blocks.end * BLOCK_ENTRIES;
            let outer = subtrees.iter().find(|s| s.leaves.start <= leaves.start && leaves.end <= s.leaves.end);
            let Some((outer, part)) = outer.zip(hashes.split_off(..blocks.count())) else { return Ok(Err(BadProof)) };
            let mut hash = root(part);
            for sibling in siblings(&leaves, outer.leaves.clone()) {
                let is_left = sibling.start < leaves.start;
                let other = self.root(sibling)?;
                hash = if is_left { node_hash(&other, &hash) } else { node_hash(&hash, &other) };
            }
            if hash != outer.root {
                return Ok(Err(BadProof));
            }
        }
        Ok(Ok(()))
    }

    fn roots(&self, subtrees: Vec<Range<u64>>) -> Result<Vec<Digest>, S::Error> {
        subtrees.into_iter().map(|leaves| self.root(leaves)).collect()
    }

    /// The root of a subtree, which is either perfect or at the tree's right edge.
    fn root(&self, leaves: Range<u64>) -> Result<Digest, S::Error> {
        if let Some(known) = self.known.iter().find(|known| known.leaves == leaves) {
            return Ok(known.root);
        }
        let length = leaves.end - leaves.start;
        if length >= BLOCK_ENTRIES && length.is_power_of_two() {
            let level = length.ilog2() / LEVEL_HEIGHT;
            let indexes = leaves.start / level_entries(level)..leaves.end / level_entries(level);
            if let Some(hashes) = self.source.stored_hashes(level, indexes)? {
                return Ok(root(&hashes));
            }
        }
        if length <= BLOCK_ENTRIES {
            return Ok(root(&self.source.leaf_hashes(leaves)?));
        }
        let (left, right) = children(leaves);
        Ok(node_hash(&self.root(left)?, &self.root(right)?))
    }
}

/// Splits a subtree of two or more leaves at the largest power of two below its length.
fn children(tree: Range<u64>) -> (Range<u64>, Range<u64>) {
    let middle = tree.start + (1 << (tree.end - tree.start - 1).ilog2());
    (tree.start..middle, middle..tree.end)
}

/// The siblings on the path from a perfect subtree up to the root of `tree`, nearest first.
fn siblings(subtree: &Range<u64>, mut tree: Range<u64>) -> Vec<Range<u64>> {
    let mut path = Vec::new();
    while tree.end - tree.start > subtree.end - subtree.start {
        let (left, right) = children(tree);
        let sibling;
        (tree, sibling) = if subtree.start < left.end { (left, right) } else { (right, left) };
        path.push(sibling);
    }
    path.reverse();
    path
}

/// Splits a range into the fewest perfect subtrees.
fn perfect_ranges(mut range: Range<u64>) -> Vec<Range<u64>> {
    let mut parts = Vec::new();
    while !range.is_empty() {
        let end = range.start + (1 << (range.end - range.start).ilog2().min(range.start.trailing_zeros()));
        parts.push(range.start..end);
        range.start = end;
    }
    parts
}
