//! Merkle trees over leaf hashes as in RFC 6962 section 2.1: frontiers, inclusion proofs, consistency proofs.
//!
//! Everything works on leaf *hashes*. A [`Frontier`] suffices to append. A [`StoredTree`] builds proofs for a log that
//! does not fit in memory.

mod stored;

pub use stored::{BLOCK_ENTRIES, HashSource, StoredTree, level_entries};

use sha2::{Digest as _, Sha256};
use std::ops::Range;
use tally_domain::Digest;

/// Maximum log size, enough for 30,000 leaves per second for 300 years. A larger stored size indicates corruption.
pub const SIZE_MAX: u64 = 1 << 48;

/// Hash of a leaf: SHA-256(0x00 || leaf).
pub fn leaf_hash(leaf: &[u8]) -> Digest {
    Digest::of(&[&[0], leaf].concat())
}

/// Hash of an inner node: SHA-256(0x01 || left || right).
fn node_hash(left: &Digest, right: &Digest) -> Digest {
    Digest(Sha256::new_with_prefix([1]).chain_update(left.0).chain_update(right.0).finalize().into())
}

/// Root of the empty tree: SHA-256 of nothing.
fn empty_root() -> Digest {
    Digest::of(b"")
}

/// Enough of a tree to append and to compute the root, without the leaves: the roots of the perfect subtrees, largest
/// and leftmost first, one for each bit that is set in the size.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Frontier {
    size: u64,
    roots: Vec<Digest>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the stored bytes are not a valid Merkle tree frontier")]
pub struct BadFrontier;

impl Frontier {
    /// The frontier of the empty log.
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of leaves.
    pub fn size(&self) -> u64 {
        self.size
    }

    pub fn append(&mut self, leaf_hash: Digest) {
        self.append_with(leaf_hash, |_, _, _| {});
    }

    /// Appends the hash of one leaf. Calls `completed` with the level, index and value of each hash of a
    /// [`StoredTree`] that the leaf completes.
    pub fn append_with(&mut self, leaf_hash: Digest, mut completed: impl FnMut(u32, u64, Digest)) {
        // As in binary counting: each set low bit is a perfect subtree that the new leaf completes to a larger one.
        let mut root = leaf_hash;
        for height in 1..=self.size.trailing_ones() {
            if let Some(left) = self.roots.pop() {
                root = node_hash(&left, &root);
            }
            if height.is_multiple_of(stored::LEVEL_HEIGHT) {
                completed(height / stored::LEVEL_HEIGHT, self.size >> height, root);
            }
        }
        self.roots.push(root);
        self.size += 1;
    }

    /// The root that a checkpoint states.
    pub fn root(&self) -> Digest {
        let mut smallest_first = self.roots.iter().rev();
        let Some(last) = smallest_first.next() else { return empty_root() };
        smallest_first.fold(*last, |right, left| node_hash(left, &right))
    }

    /// The perfect subtrees, largest and leftmost first.
    pub fn subtrees(&self) -> Vec<Subtree> {
        let lengths = (0..u64::BITS).rev().map(|bit| self.size & 1 << bit).filter(|length| *length > 0);
        let mut start = 0;
        let subtree = |(length, root): (u64, &Digest)| {
            let leaves = start..start + length;
            start = leaves.end;
            Subtree { leaves, root: *root }
        };
        lengths.zip(&self.roots).map(subtree).collect()
    }

    /// Returns the frontier of the longest prefix that consists of whole subtrees of this frontier and has at most
    /// `size` leaves.
    pub fn prefix_up_to(&self, size: u64) -> Self {
        let subtrees: Vec<_> = self.subtrees().into_iter().take_while(|s| s.leaves.end <= size).collect();
        Self {
            size: subtrees.last().map_or(0, |s| s.leaves.end),
            roots: subtrees.into_iter().map(|s| s.root).collect(),
        }
    }

    /// Size as eight big-endian bytes, then the roots.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = self.size.to_be_bytes().to_vec();
        self.roots.iter().for_each(|r| out.extend_from_slice(&r.0));
        out
    }

    /// Reads [`Frontier::to_bytes`].
    ///
    /// # Errors
    /// [`BadFrontier`] when the number of roots does not fit the size, or the size is above [`SIZE_MAX`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadFrontier> {
        let (size, rest) = bytes.split_first_chunk::<8>().ok_or(BadFrontier)?;
        let size = u64::from_be_bytes(*size);
        let (roots, left_over) = rest.as_chunks::<32>();
        let root_count_matches = u64::try_from(roots.len()).is_ok_and(|n| n == u64::from(size.count_ones()));
        if size > SIZE_MAX || !root_count_matches || !left_over.is_empty() {
            return Err(BadFrontier);
        }
        Ok(Self { size, roots: roots.iter().map(|r| Digest(*r)).collect() })
    }
}

/// Leaves that a frontier holds as one root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subtree {
    /// Which leaves; a power of two of them.
    pub leaves: Range<u64>,
    pub root: Digest,
}

/// Root over all leaf hashes.
pub fn root(leaf_hashes: &[Digest]) -> Digest {
    let mut frontier = Frontier::new();
    leaf_hashes.iter().for_each(|h| frontier.append(*h));
    frontier.root()
}

/// A proof was asked for a leaf or a size that the log does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("leaf index or tree size {requested} is out of range for a log of {size} leaves")]
pub struct OutOfRange {
    /// The requested leaf index or size.
    pub requested: u64,
    /// Number of leaves in the log.
    pub size: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the Merkle proof does not verify")]
pub struct BadProof;

/// The audit path of one leaf: PATH(m, D\[n\]) of RFC 6962 section 2.1.1, nearest sibling first.
///
/// # Errors
/// [`OutOfRange`] when there is no such leaf.
pub fn inclusion_proof(leaf_hashes: &[Digest], index: u64) -> Result<Vec<Digest>, OutOfRange> {
    let size = leaf_hashes.len() as u64;
    let out_of_range = OutOfRange { requested: index, size };
    let mut position = usize::try_from(index).ok().filter(|i| *i < leaf_hashes.len()).ok_or(out_of_range)?;
    let mut tree = leaf_hashes;
    let mut path = Vec::new();
    while let Some((left, right)) = split(tree) {
        if position < left.len() {
            path.push(root(right));
            tree = left;
        } else {
            path.push(root(left));
            position -= left.len();
            tree = right;
        }
    }
    path.reverse();
    Ok(path)
}

/// Shows that the log of the first `old_size` leaves is a prefix of the whole: PROOF(m, D\[n\]) of RFC 6962 section
/// 2.1.2. Empty for size 0 and for the whole.
///
/// # Errors
/// [`OutOfRange`] when the log is not that large.
pub fn consistency_proof(leaf_hashes: &[Digest], old_size: u64) -> Result<Vec<Digest>, OutOfRange> {
    let size = leaf_hashes.len() as u64;
    let out_of_range = OutOfRange { requested: old_size, size };
    if old_size > size {
        return Err(out_of_range);
    }
    let to_index = |n: u64| usize::try_from(n).map_err(|_| out_of_range);
    let subtree_root = |leaves: Range<u64>| {
        leaf_hashes.get(to_index(leaves.start)?..to_index(leaves.end)?).map(root).ok_or(out_of_range)
    };
    consistency_ranges(old_size, size).into_iter().map(subtree_root).collect()
}

/// Returns the range of leaves covered by each hash of a consistency proof. The ranges before `old_size` are subtrees
/// of the frontier at that size, so a caller that has that frontier only needs to read the later leaves.
pub fn consistency_ranges(old_size: u64, size: u64) -> Vec<Range<u64>> {
    if old_size == 0 {
        return Vec::new();
    }
    let mut tree = 0..size;
    let mut starts_at_left_edge = true;
    let mut proof = Vec::new();
    while old_size < tree.end {
        // The left subtree's size is the largest power of two below the length.
        let middle = tree.start + (1 << (tree.end - tree.start - 1).ilog2());
        if old_size <= middle {
            proof.push(middle..tree.end);
            tree.end = middle;
        } else {
            proof.push(tree.start..middle);
            tree.start = middle;
            starts_at_left_edge = false;
        }
    }
    // The verifier knows the old root already when the old tree is this very subtree from the left edge on.
    if !starts_at_left_edge {
        proof.push(tree);
    }
    proof.reverse();
    proof
}

/// Splits a tree at the largest power of two below its length. Returns `None` for a single leaf.
fn split(tree: &[Digest]) -> Option<(&[Digest], &[Digest])> {
    let last_index = tree.len().checked_sub(1).filter(|n| *n > 0)?;
    tree.split_at_checked(1 << last_index.ilog2())
}

/// Checks an audit path (RFC 9162 section 2.1.3.2).
///
/// # Errors
/// [`BadProof`].
pub fn verify_inclusion(
    leaf_hash: &Digest,
    index: u64,
    size: u64,
    proof: &[Digest],
    root: &Digest,
) -> Result<(), BadProof> {
    if index >= size {
        return Err(BadProof);
    }
    let mut index = index;
    let mut last = size - 1;
    let mut hash = *leaf_hash;
    for sibling in proof {
        if last == 0 {
            return Err(BadProof);
        }
        if index & 1 == 1 || index == last {
            hash = node_hash(sibling, &hash);
            skip_levels_without_sibling(&mut index, &mut last);
        } else {
            hash = node_hash(&hash, sibling);
        }
        index >>= 1;
        last >>= 1;
    }
    if last == 0 && hash == *root { Ok(()) } else { Err(BadProof) }
}

/// Checks that the tree of `old_root` is a prefix of the tree of `new_root` (RFC 9162 section 2.1.4.2). The RFC does
/// not cover an empty old tree. This function requires an empty proof for it.
///
/// # Errors
/// [`BadProof`].
pub fn verify_consistency(
    old_size: u64,
    old_root: &Digest,
    new_size: u64,
    new_root: &Digest,
    proof: &[Digest],
) -> Result<(), BadProof> {
    if old_size > new_size {
        return Err(BadProof);
    }
    if old_size == new_size || old_size == 0 {
        let old_root_valid = if old_size == 0 { *old_root == empty_root() } else { true };
        let same = old_size != new_size || old_root == new_root;
        return if old_root_valid && same && proof.is_empty() { Ok(()) } else { Err(BadProof) };
    }
    let mut index = old_size - 1;
    let mut last = new_size - 1;
    let levels_to_skip = index.trailing_ones();
    index >>= levels_to_skip;
    last >>= levels_to_skip;
    // A perfect old tree is a node of the new one; the proof leaves out what the verifier has.
    let (start, rest) = if old_size.is_power_of_two() && !proof.is_empty() {
        (old_root, proof)
    } else {
        proof.split_first().ok_or(BadProof)?
    };
    let mut old = *start;
    let mut new = *start;
    for sibling in rest {
        if last == 0 {
            return Err(BadProof);
        }
        if index & 1 == 1 || index == last {
            old = node_hash(sibling, &old);
            new = node_hash(sibling, &new);
            skip_levels_without_sibling(&mut index, &mut last);
        } else {
            new = node_hash(&new, sibling);
        }
        index >>= 1;
        last >>= 1;
    }
    if last == 0 && old == *old_root && new == *new_root { Ok(()) } else { Err(BadProof) }
}

/// The last node of a level may have no sibling; it is then the same node one level up.
fn skip_levels_without_sibling(index: &mut u64, last: &mut u64) {
    while *index & 1 == 0 && *index != 0 {
        *index >>= 1;
        *last >>= 1;
    }
}
