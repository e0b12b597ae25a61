//! Records which segments of the audit log are in the archive, and drops their entries.

use crate::read::number;
use crate::routine::Rows;
use crate::sql::{column, first, run};
use crate::{SqliteStore, records, tombstones};
use rusqlite::{Connection, params};
use tally_domain::{Digest, UnixMillis};
use tally_ports::store::rules::{Read, RequestRef};
use tally_ports::store::{
    ArchiveMarks, ArchiveStore, ArchiveWrite, SegmentRow, ShrinkCandidate, StoreError, Tombstone,
};

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, write: &ArchiveWrite) -> Result<(), StoreError> {
    match write {
        ArchiveWrite::PutKey(sealed) => {
            run(c, "INSERT INTO archive_key (one, sealed) VALUES (1, ?1)", params![sealed]).map(drop)
        }
        ArchiveWrite::Mark(SegmentRow { entries, root, newest_at }) => {
            let sql = "INSERT INTO archive_segment (first_entry, end_entry, root, newest_at) VALUES (?1, ?2, ?3, ?4)";
            let [start, end, newest_at] = [entries.start, entries.end, newest_at.0].map(u64::cast_signed);
            run(c, sql, params![start, end, root.0, newest_at]).map(drop)
        }
        ArchiveWrite::Drop { before, announced_by } => drop_entries(c, *before, *announced_by),
        // The rules turn these into other edits.
        ArchiveWrite::Shrink { .. }
        | ArchiveWrite::Inherit(_)
        | ArchiveWrite::Expire { .. }
        | ArchiveWrite::InheritExpiryMark(_) => Ok(()),
    }
}

fn drop_entries(c: &Connection, before: u64, announced_by: u64) -> Result<(), StoreError> {
    check_compacted(c)?;
    records::detach_before(c, before)?;
    let before = before.cast_signed();
    let sql = "INSERT OR REPLACE INTO log_start (one, first_stored, announced_by) VALUES (1, ?1, ?2)";
    run(c, sql, params![before, announced_by.cast_signed()])?;
    for sql in [
        "DELETE FROM log WHERE idx < ?1",
        "DELETE FROM spent WHERE presignature IN (SELECT presignature FROM spent_at WHERE log_size <= ?1)",
        "DELETE FROM spent_at WHERE log_size <= ?1",
        // A frontier is of use only with the entries that follow it. `place` is its size divided by 16,384.
        "DELETE FROM old_frontier WHERE place <= ?1 / 16384 AND size < ?1",
    ] {
        run(c, sql, params![before])?;
    }
    Ok(())
}

/// Compaction reads the log to find the entries of an older version's requests, whose positions tombstones must keep.
pub fn check_compacted(c: &Connection) -> Read<()> {
    match crate::compaction::progress(c)? {
        Some(_) => Err(StoreError::Unavailable { detail: "retention waits until the store is compacted".into() }),
        None => Ok(()),
    }
}

/// Records a presignature as used, until the log entries of its vote are dropped.
pub fn spend(c: &Connection, presignature: &Digest) -> Result<(), StoreError> {
    run(c, "INSERT INTO spent (presignature) VALUES (?1)", params![presignature.0])?;
    let sql = "INSERT INTO spent_at (log_size, presignature) VALUES ((SELECT COALESCE(MAX(idx) + 1, 0) FROM log), ?1)";
    run(c, sql, params![presignature.0]).map(drop)
}

pub fn key(c: &Connection) -> Read<Option<Vec<u8>>> {
    first(c, "SELECT sealed FROM archive_key", [], |row| column(row, 0))
}

pub fn marks(c: &Connection) -> Read<ArchiveMarks> {
    let sql = "SELECT COALESCE((SELECT MAX(end_entry) FROM archive_segment), 0),
                      COALESCE((SELECT first_stored FROM log_start), 0), (SELECT announced_by FROM log_start),
                      (SELECT not_before FROM expiry_mark), (SELECT MIN(not_before) FROM tombstone_expiry)";
    let marks = first(c, sql, [], |row| {
        let optional = |index| column::<Option<i64>>(row, index).map(|value| value.map(i64::cast_unsigned));
        Ok(ArchiveMarks {
            archived: number(row, 0)?,
            first_stored: number(row, 1)?,
            announced_by: optional(2)?,
            expiry_mark: optional(3)?.map(UnixMillis),
            oldest_expirable: optional(4)?.map(UnixMillis),
        })
    })?;
    Ok(marks.unwrap_or_default())
}

/// Fails with [`StoreError::Dropped`] if a log entry has left the store.
pub fn check_stored(c: &Connection, entry: u64) -> Read<()> {
    let first_stored = marks(c)?.first_stored;
    if entry < first_stored { Err(StoreError::Dropped { first_stored }) } else { Ok(()) }
}

pub fn segment_containing(c: &Connection, entry: u64) -> Read<Option<SegmentRow>> {
    let sql = "SELECT first_entry, end_entry, root, newest_at FROM archive_segment WHERE end_entry > ?1
               ORDER BY end_entry LIMIT 1";
    first(c, sql, [i64::try_from(entry).unwrap_or(i64::MAX)], |row| {
        let root = Digest(column(row, 2)?);
        let newest_at = UnixMillis(number(row, 3)?);
        Ok(SegmentRow { entries: number(row, 0)?..number(row, 1)?, root, newest_at })
    })
}

impl ArchiveStore for SqliteStore {
    fn archive_key(&self) -> Read<Option<Vec<u8>>> {
        key(&self.reader())
    }

    fn archive_marks(&self) -> Read<ArchiveMarks> {
        marks(&self.reader())
    }

    fn segment_containing(&self, entry: u64) -> Read<Option<SegmentRow>> {
        segment_containing(&self.reader(), entry)
    }

    fn tombstone(&self, request: RequestRef<'_>) -> Read<Option<Tombstone>> {
        self.read_request(request, Rows::Rare, |c| tombstones::get(c, request))
    }

    fn list_tombstones(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<Tombstone>> {
        tombstones::list(&self.reader(), after, limit)
    }

    fn shrink_candidates(&self, from: u64, limit: u32) -> Read<Vec<ShrinkCandidate>> {
        // Old rows come from the disk, and requests must not wait for that.
        tombstones::candidates(&self.outbox.lock(), from, limit)
    }
}
