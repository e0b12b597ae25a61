//! Opens the index file and keeps it up to date with the audit log.

use crate::apply::apply;
use crate::error::ActivityError;
use crate::event::IndexEvent;
use crate::schema::{SCHEMA, SCHEMA_VERSION, TABLES};
use crate::trigrams;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OptionalExtension as _, params};
use std::fs::OpenOptions;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use tally_domain::{Refusal, UnixMillis};
use tally_events::{IndexPage, Unread};

pub struct Index {
    pub(crate) connection: Connection,
    /// The time of the first entry that the node has not dropped, if it has dropped any.
    pub(crate) complete_since: Option<UnixMillis>,
    /// The index of that entry, or 0.
    pub(crate) first_stored: u64,
    /// The ranges of entries in which the last pruning left nothing to do.
    pub(crate) pruned: Vec<Range<u64>>,
    /// The day for which old outflow was last deleted.
    pub(crate) outflow_pruned: Option<UnixMillis>,
}

/// Where indexing continues.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) next: u64,
    /// The hash of the entry before `next`, if that entry was indexed.
    pub(crate) last_hash: Option<[u8; 32]>,
}

impl Cursor {
    pub(crate) fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { next: row.get::<_, i64>(0)?.cast_unsigned(), last_hash: row.get(1)? })
    }

    pub(crate) fn load(c: &Connection) -> rusqlite::Result<Self> {
        Ok(c.query_one("SELECT next, hash FROM position", [], Self::read).optional()?.unwrap_or_default())
    }

    pub(crate) fn store(self, c: &Connection) -> rusqlite::Result<()> {
        c.execute("DELETE FROM position", [])?;
        c.execute("INSERT INTO position VALUES (?1, ?2)", params![self.next.cast_signed(), self.last_hash]).map(|_| ())
    }
}

impl Index {
    /// Opens the index file. Creates an empty one if the file is missing, corrupt or of a different version.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn open(path: &Path) -> Result<Self, ActivityError> {
        match Self::connect(path) {
            Ok(Some(index)) => return Ok(index),
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(None) | Err(_) => Self::remove(path)?,
        }
        Self::connect(path)?.ok_or(rusqlite::Error::InvalidQuery.into())
    }

    /// Removes the files of an index that is not open.
    ///
    /// # Errors
    /// [`ActivityError::File`].
    pub fn remove(path: &Path) -> Result<(), ActivityError> {
        for suffix in ["-wal", "-shm", ""] {
            let mut name = path.as_os_str().to_owned();
            name.push(suffix);
            match std::fs::remove_file(name) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    }

    fn connect(path: &Path) -> Result<Option<Self>, ActivityError> {
        // The index contains clients' notes, so it must be as private as the store.
        OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        let connection = Connection::open(path)?;
        connection.set_prepared_statement_cache_capacity(128);
        // Otherwise SQLite compiles many statements again for each value that is bound, in case it allows a better plan.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        connection.pragma_update_and_check(None, "journal_mode", "WAL", |_| Ok(()))?;
        // A power failure may lose the last commits. Their entries are then read from the log again.
        connection.pragma_update(None, "synchronous", "NORMAL")?;
        match connection.pragma_query_value(None, "user_version", |row| row.get::<_, u32>(0))? {
            0 => {
                connection.execute_batch(&format!("BEGIN; {SCHEMA} PRAGMA user_version = {SCHEMA_VERSION}; COMMIT"))?
            }
            SCHEMA_VERSION => {}
            _ => return Ok(None),
        }
        Ok(Some(Self { connection, complete_since: None, first_stored: 0, pruned: Vec::new(), outflow_pruned: None }))
    }

    /// Indexes the next page of audit log entries before `end`, and returns the entry at which it stopped. Empties the
    /// index if the log differs from the one indexed so far, for example after a restore.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn catch_up(
        &mut self,
        end: u64,
        read: impl FnOnce(Unread) -> Result<Option<IndexPage>, Refusal>,
    ) -> Result<u64, ActivityError> {
        let transaction = self.connection.transaction()?;
        let from = Cursor::load(&transaction)?;
        let page = read(Unread { entries: from.next..end, last_hash: from.last_hash })?;
        let reached = page.map(|page| index_page(&transaction, &page, self.first_stored)).transpose()?;
        match reached {
            Some(cursor) if cursor == from => {}
            Some(cursor) => cursor.store(&transaction)?,
            None => clear(&transaction)?,
        }
        transaction.commit()?;
        Ok(reached.map_or(0, |cursor| cursor.next))
    }

    /// Inserts synthetic events in one transaction, for tests and benchmarks.
    ///
    /// Entries from 2^63 on sort before all real ones and do not move the index's position. A node therefore keeps
    /// their requests in its index, and goes on indexing its own log.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn insert_synthetic_events(
        &mut self,
        all: impl Iterator<Item = (IndexEvent, tally_events::RequestDetails)>,
    ) -> Result<(), ActivityError> {
        let transaction = self.connection.transaction()?;
        let mut cursor = Cursor::load(&transaction)?;
        for (indexed, details) in all {
            apply(&transaction, &indexed, self.first_stored, || Ok(details))?;
            if indexed.entry.cast_signed() >= 0 {
                cursor = Cursor { next: indexed.entry + 1, last_hash: None };
            }
        }
        trigrams::add_queued(&transaction)?;
        cursor.store(&transaction)?;
        Ok(transaction.commit()?)
    }
}

/// Indexes one page, and returns where indexing continues.
pub(crate) fn index_page(c: &Connection, page: &IndexPage, first_stored: u64) -> Result<Cursor, ActivityError> {
    for event in &page.events {
        let entry = event.position.entry;
        let data = event.json().get_mut("data").map(serde_json::Value::take).unwrap_or_default();
        let reason = page.reasons.get(&entry).cloned().unwrap_or_default();
        let indexed = IndexEvent { kind: event.kind, entry, time: event.time, data, reason };
        apply(c, &indexed, first_stored, || Ok(page.details.get(indexed.text("intent")).cloned().unwrap_or_default()))?;
    }
    if !page.events.is_empty() {
        trigrams::add_queued(c)?;
    }
    Ok(Cursor { next: page.next, last_hash: page.last_hash })
}

pub(crate) fn clear(c: &Connection) -> rusqlite::Result<()> {
    trigrams::clear(c)?;
    TABLES.iter().try_for_each(|table| c.execute_batch(&format!("DELETE FROM {table}")))
}

impl ActivityError {
    /// Whether the file is corrupt and must be rebuilt.
    pub fn is_corruption(&self) -> bool {
        let Self::Database(error) = self else { return false };
        matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase))
    }
}
