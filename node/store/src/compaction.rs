//! Packs the rows that an earlier release has written, in small steps while the node serves.
//!
//! It follows the log, because old rows do not say where their entries are. Each step commits together with its
//! position, so it continues after a crash or on another replica. Reads do not depend on how far it has come.

use crate::packed::Unpacker;
use crate::read::number;
use crate::records::LoggedEntries;
use crate::sql::{column, damaged, first, run, scan};
use rusqlite::{Connection, params};
use tally_ports::store::StoreError;

/// The most log entries in one step, and their approximate total size. That is about a hundred signatures, for which
/// other writes wait some milliseconds.
const STEP_ENTRIES: u32 = 512;
const STEP_BYTES: usize = 1 << 20;

/// How far the compaction of an upgraded store has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionProgress {
    /// The number of log entries whose requests have been compacted.
    pub done: u64,
    /// The size of the log at the upgrade.
    pub total: u64,
}

impl CompactionProgress {
    /// The completed share, rounded down.
    pub fn percent(self) -> u64 {
        self.done.saturating_mul(100) / self.total.max(1)
    }
}

pub fn progress(c: &Connection) -> Result<Option<CompactionProgress>, StoreError> {
    first(c, "SELECT next_leaf, end_leaf FROM compaction", [], |row| {
        Ok(CompactionProgress { done: number(row, 0)?, total: number(row, 1)? })
    })
}

/// Compacts the requests of the next log entries. Entries that have been dropped meanwhile are skipped.
pub fn step(c: &Connection) -> Result<(), StoreError> {
    let Some(CompactionProgress { done, total }) = progress(c)? else { return Ok(()) };
    let mut unpacker = Unpacker::new(c);
    let mut start = None;
    let mut entries = Vec::new();
    let mut bytes = 0;
    let sql = "SELECT idx, leaf FROM log WHERE idx >= ?1 AND idx < ?2 ORDER BY idx LIMIT ?3";
    scan(c, sql, params![done.cast_signed(), total.cast_signed(), STEP_ENTRIES], |row| {
        let index = number(row, 0)?;
        if index != *start.get_or_insert(index) + entries.len() as u64 {
            return Err(damaged(format!("table log has a gap before entry {index}")));
        }
        let entry = unpacker.unpack_entry(column(row, 1)?)?;
        bytes += entry.len();
        entries.push(entry);
        Ok(bytes < STEP_BYTES)
    })?;
    let start = start.unwrap_or(total);
    LoggedEntries::new(start, &entries).compact_rows(c)?;
    match start + entries.len() as u64 {
        next if next < total => run(c, "UPDATE compaction SET next_leaf = ?1", params![next.cast_signed()]).map(drop),
        _ => run(c, "DELETE FROM compaction WHERE one = 1", params![]).map(drop),
    }
}
