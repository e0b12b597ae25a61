//! Computes the tree hashes of entries that were logged before the store kept such hashes.
//!
//! Checkpoints add the hashes of new blocks, and this module works backwards from there. The hashed blocks are therefore
//! contiguous, and the first of them is all that a restart needs in order to resume.

use super::{damaged, stored_leaf_hashes};
use tally_audit::merkle::{BLOCK_ENTRIES, level_entries, root};
use tally_ports::store::{Store as _, StoreError, TreeHash, TreeHashes as _};
use tally_store::SqliteStore;

/// Blocks per write batch, which take about 30 ms to read.
const BATCH_BLOCKS: u64 = 32;

/// The hashes of the last few blocks that have none, followed by the higher hashes that they complete.
pub fn next_batch(store: &SqliteStore) -> Result<Vec<TreeHash>, StoreError> {
    // Any hash that ends after this size is written by a later checkpoint.
    let signed_size = store.checkpoint()?.map_or(0, |row| row.size);
    let end = store.first_hashed_block()?.unwrap_or(signed_size / BLOCK_ENTRIES);
    let Some(start) = end.checked_sub(1).map(|last| last - last % BATCH_BLOCKS) else { return Ok(Vec::new()) };
    let mut hashes = Vec::new();
    for index in start..end {
        let leaves = stored_leaf_hashes(store, index * BLOCK_ENTRIES..(index + 1) * BLOCK_ENTRIES)?;
        hashes.push(TreeHash { level: 1, index, hash: root(&leaves) });
    }
    let first_entry = start * BLOCK_ENTRIES;
    let mut children = Vec::from_iter(hashes.iter().map(|row| row.hash));
    for level in 2.. {
        let length = level_entries(level);
        if !first_entry.is_multiple_of(length) || first_entry.saturating_add(length) > signed_size {
            break;
        }
        let index = first_entry / length;
        let others = index * BLOCK_ENTRIES + children.len() as u64..(index + 1) * BLOCK_ENTRIES;
        let others = store.tree_hashes(level - 1, others)?;
        children.extend(others.ok_or_else(|| damaged(format!("table tree_hash has a gap after block {start}")))?);
        let hash = root(&children);
        hashes.push(TreeHash { level, index, hash });
        children = vec![hash];
    }
    Ok(hashes)
}
