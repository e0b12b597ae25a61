//! Checks the entries and the stored tree hashes under one signed subtree, in short steps.

use crate::state::audit_log::stored_leaf_hashes;
use tally_audit::merkle::{BLOCK_ENTRIES, Frontier, Subtree, level_entries, root};
use tally_ports::store::{StoreError, TreeHash, TreeHashes as _};
use tally_store::SqliteStore;

/// The number of dropped blocks in one step. Their hashes take about as long to read as one block of entries.
const DROPPED_BLOCKS_PER_STEP: u64 = 1_024;

/// The check of one subtree of the log's Merkle tree.
pub struct SubtreeCheck {
    expected: Subtree,
    /// A tree whose leaves are the hashes of the blocks read so far. A subtree smaller than a block counts as one.
    blocks: Frontier,
}

impl SubtreeCheck {
    pub fn new(expected: Subtree) -> Self {
        Self { expected, blocks: Frontier::new() }
    }

    fn next_entry(&self) -> u64 {
        self.expected.leaves.start + self.blocks.size() * BLOCK_ENTRIES
    }

    pub fn is_finished(&self) -> bool {
        self.next_entry() >= self.expected.leaves.end
    }

    /// Reads the next part. Returns `false` on a mismatch. After an error, the step can be repeated.
    pub fn step(&mut self, store: &SqliteStore) -> Result<bool, StoreError> {
        let from = self.next_entry();
        let end = self.expected.leaves.end;
        let block = from / BLOCK_ENTRIES;
        let mut computed = Vec::new();
        let hashes = match stored_leaf_hashes(store, from..end.min(from + BLOCK_ENTRIES)) {
            Err(StoreError::Dropped { first_stored }) => {
                let dropped_end = first_stored.min(end).div_ceil(BLOCK_ENTRIES);
                store.tree_hashes(1, block..dropped_end.min(block + DROPPED_BLOCKS_PER_STEP))?.unwrap_or_default()
            }
            leaves => {
                let hash = root(&leaves?);
                computed.extend((end - from >= BLOCK_ENTRIES).then_some(TreeHash { level: 1, index: block, hash }));
                vec![hash]
            }
        };
        let mut blocks = self.blocks.clone();
        for block_hash in &hashes {
            blocks.append_with(*block_hash, |levels_above, offset, hash| {
                let level = levels_above + 1;
                let index = self.expected.leaves.start / level_entries(level) + offset;
                computed.push(TreeHash { level, index, hash });
            });
        }
        for TreeHash { level, index, hash } in computed {
            // An upgraded store may not have the hash yet.
            if store.tree_hashes(level, index..index + 1)?.is_some_and(|stored| stored != [hash]) {
                return Ok(false);
            }
        }
        self.blocks = blocks;
        Ok(!hashes.is_empty() && (!self.is_finished() || self.blocks.root() == self.expected.root))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::indexing_slicing, reason = "tests fail loudly")]

    use super::*;
    use tally_audit::merkle::leaf_hash;
    use tally_domain::Digest;
    use tally_ports::store::{Store as _, Write, WriteBatch};

    async fn store_with(log_entries: Vec<Vec<u8>>, hashes: Vec<TreeHash>) -> (SqliteStore, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let store = SqliteStore::open(&folder.path().join("store")).unwrap();
        store.commit(WriteBatch { writes: vec![Write::TreeHashes(hashes)], log_entries }).await.unwrap();
        (store, folder)
    }

    fn entries(count: u32) -> Vec<Vec<u8>> {
        (0..count).map(|n| format!("entry {n}").into_bytes()).collect()
    }

    /// The number of subtrees of the signed entries that the store does not match.
    fn mismatches(store: &SqliteStore, signed: &[Vec<u8>]) -> usize {
        let mut frontier = Frontier::new();
        signed.iter().for_each(|entry| frontier.append(leaf_hash(entry)));
        let differs = |subtree: &Subtree| {
            let mut check = SubtreeCheck::new(subtree.clone());
            std::iter::from_fn(|| (!check.is_finished()).then(|| check.step(store))).any(|step| step != Ok(true))
        };
        frontier.subtrees().into_iter().filter(differs).count()
    }

    #[tokio::test]
    async fn changed_missing_or_moved_log_entry_is_detected_at_any_position() {
        let log = entries(300);
        let (store, _folder) = store_with(log.clone(), Vec::new()).await;
        assert_eq!(mismatches(&store, &log), 0);
        for n in 0..log.len() {
            let mut modified = log.clone();
            let mut swapped = log.clone();
            modified[n][0] ^= 1;
            assert_eq!(mismatches(&store, &modified), 1, "leaf {n}");
            swapped.swap(n, (n + 1) % log.len());
            assert!(mismatches(&store, &swapped) > 0, "leaf {n} swapped");
        }
        assert!([301, 304, 512, 600].into_iter().all(|signed| mismatches(&store, &entries(signed)) > 0));
    }

    #[tokio::test]
    async fn changed_tree_hash_is_detected_at_each_level() {
        let log = entries(65_536 + 512 + 256);
        let wrong = [(2, 0), (1, 257)].map(|(level, index)| TreeHash { level, index, hash: Digest([7; 32]) });
        let (store, _folder) = store_with(log.clone(), wrong.into()).await;
        assert_eq!(mismatches(&store, &log), 2);
    }
}
