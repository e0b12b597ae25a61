//! The stored hashes of the audit log's Merkle tree.

use crate::SqliteStore;
use crate::read::number;
use crate::sql::{all, column, first, run};
use rusqlite::{Connection, params};
use std::ops::Range;
use tally_domain::Digest;
use tally_ports::store::{StoreError, TreeHash, TreeHashes};

/// Adds hashes. A stored hash is never replaced.
pub fn put(c: &Connection, hashes: &[TreeHash]) -> Result<(), StoreError> {
    let sql = "INSERT INTO tree_hash (level, idx, hash) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING";
    hashes.iter().try_for_each(|row| run(c, sql, params![row.level, row.index.cast_signed(), row.hash.0]).map(|_| ()))
}

impl TreeHashes for SqliteStore {
    fn tree_hashes(&self, level: u32, indexes: Range<u64>) -> Result<Option<Vec<Digest>>, StoreError> {
        let sql = "SELECT hash FROM tree_hash WHERE level = ?1 AND idx >= ?2 AND idx < ?3 ORDER BY idx";
        let start = indexes.start.cast_signed();
        let end = indexes.end.cast_signed();
        let hashes = all(&self.reader(), sql, params![level, start, end], |row| column(row, 0).map(Digest))?;
        Ok((hashes.len() == indexes.count()).then_some(hashes))
    }

    fn first_hashed_block(&self) -> Result<Option<u64>, StoreError> {
        first(&self.reader(), "SELECT idx FROM tree_hash WHERE level = 1 ORDER BY idx LIMIT 1", [], |row| {
            number(row, 0)
        })
    }
}
