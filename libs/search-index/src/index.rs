//! Opens the index file and keeps it up to date with the audit log.
//!
//! In the tables, `leaf` is the index of an audit log entry, `words` is the client's note, and `place` is a payment's
//! position in its request. `paid` lists the addresses to which each key has signed a payment. The `likeness` column
//! holds the first and last characters of an address, so that lookalike addresses have the same value.

use crate::apply::apply;
use crate::error::ActivityError;
use crate::event::IndexEvent;
use rusqlite::{Connection, ErrorCode, OptionalExtension as _, params};
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use tally_domain::{Digest, RequestId, Tenant};
use tally_events::{CloudEvent, Kind, Log, Position, Reader};

/// Schema version. A file with a different version is rebuilt, never migrated.
const SCHEMA_VERSION: u32 = 1;

/// `request` holds everything that a search reads in one narrow row, so the worst case is a single table scan. `groups`
/// lists the groups asked for approval, each enclosed in commas. `low` and `high` are the smallest and largest payment
/// in sortable form. `payees` and `words` are in lower case.
const SCHEMA: &str = "
    CREATE TABLE position (leaf INTEGER NOT NULL, hash BLOB NOT NULL) STRICT;
    CREATE TABLE request (
        seq INTEGER PRIMARY KEY, time INTEGER NOT NULL, tenant TEXT NOT NULL, key TEXT NOT NULL, state TEXT NOT NULL,
        groups TEXT NOT NULL, low TEXT, high TEXT, words TEXT NOT NULL, payees TEXT NOT NULL
    ) STRICT;
    CREATE TABLE detail (
        seq INTEGER PRIMARY KEY, tenant TEXT NOT NULL, id TEXT NOT NULL, intent TEXT NOT NULL, client TEXT NOT NULL,
        action TEXT NOT NULL, note TEXT NOT NULL, summary TEXT NOT NULL, payments INTEGER NOT NULL,
        rule TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT '', transaction_id TEXT NOT NULL DEFAULT '',
        reported TEXT NOT NULL DEFAULT '', UNIQUE (id, tenant)
    ) STRICT;
    CREATE INDEX detail_by_transaction ON detail (lower(transaction_id)) WHERE transaction_id <> '';
    CREATE TABLE payment (
        seq INTEGER NOT NULL, place INTEGER NOT NULL, asset TEXT NOT NULL, amount TEXT NOT NULL, sortable TEXT NOT NULL,
        address TEXT NOT NULL, payee TEXT NOT NULL, likeness TEXT NOT NULL, PRIMARY KEY (seq, place)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE paid (
        tenant TEXT NOT NULL, key TEXT NOT NULL, likeness TEXT NOT NULL, address TEXT NOT NULL,
        PRIMARY KEY (tenant, key, likeness, address)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE event (
        leaf INTEGER NOT NULL, time INTEGER NOT NULL, kind TEXT NOT NULL, seq INTEGER, tenant TEXT, key TEXT,
        who TEXT NOT NULL, detail TEXT NOT NULL
    ) STRICT;
    CREATE INDEX event_by_request ON event (seq) WHERE seq IS NOT NULL;
    CREATE INDEX event_by_time ON event (time);";

const TABLES: [&str; 6] = ["position", "request", "detail", "payment", "paid", "event"];

/// The index of one log.
pub struct Index {
    pub(crate) connection: Connection,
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
        connection.set_prepared_statement_cache_capacity(64);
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
        Ok(Some(Self { connection }))
    }

    /// Indexes the next page of audit log entries before `end`, and returns the total number of entries indexed. Starts
    /// over if the log differs from the one indexed so far, for example after a restore.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn catch_up(&mut self, reader: &mut Reader<impl Log>, end: u64) -> Result<u64, ActivityError> {
        let transaction = self.connection.transaction()?;
        let last =
            transaction.query_one("SELECT leaf, hash FROM position", [], |row| Ok((row.get(0)?, Digest(row.get(1)?))));
        let from = match last.optional()?.map(|(entry, hash): (i64, _)| (entry.cast_unsigned(), hash)) {
            Some((entry, hash)) if reader.entry_hash(entry)? == Some(hash) => entry + 1,
            Some(_) => TABLES
                .iter()
                .try_for_each(|table| transaction.execute_batch(&format!("DELETE FROM {table}")))
                .map(|()| 0)?,
            None => 0,
        };
        let page = reader.page(Position::at(from), end)?;
        for event in &page.events {
            let (kind, entry, time) = (event.kind, event.position.entry, event.time);
            let data = event.json().get_mut("data").map(serde_json::Value::take).unwrap_or_default();
            let reason = if kind == Kind::Rejected { reader.rejection_reason(event)? } else { String::new() };
            let indexed = IndexEvent { kind, entry, time, data, reason };
            apply(&transaction, &indexed, || details(reader, &indexed, event))?;
        }
        if let Some(last) = page.next.entry.checked_sub(1).filter(|last| *last >= from)
            && let Some(hash) = reader.entry_hash(last)?
        {
            transaction.execute("DELETE FROM position", [])?;
            transaction.execute("INSERT INTO position VALUES (?1, ?2)", params![last.cast_signed(), hash.0])?;
        }
        transaction.commit()?;
        Ok(page.next.entry)
    }

    /// Inserts synthetic events in one transaction, for tests and benchmarks.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn insert_synthetic_events(
        &mut self,
        all: impl Iterator<Item = (IndexEvent, tally_events::RequestDetails)>,
    ) -> Result<(), ActivityError> {
        let transaction = self.connection.transaction()?;
        for (indexed, details) in all {
            apply(&transaction, &indexed, || Ok(details))?;
        }
        Ok(transaction.commit()?)
    }
}

fn details(
    reader: &mut Reader<impl Log>,
    indexed: &IndexEvent,
    event: &CloudEvent,
) -> Result<tally_events::RequestDetails, ActivityError> {
    let intent = hex::decode(indexed.text("intent")).ok().and_then(|bytes| Digest::from_slice(&bytes));
    let name = Tenant::parse(indexed.text("tenant")).ok().zip(RequestId::from_hex(indexed.text("request")));
    let Some(((tenant, id), intent)) = name.zip(intent) else { return Ok(tally_events::RequestDetails::default()) };
    Ok(reader.details(&tenant, id, intent, event)?.unwrap_or_default())
}

impl ActivityError {
    /// Whether the file is corrupt and must be rebuilt.
    pub fn is_corruption(&self) -> bool {
        let Self::Database(error) = self else { return false };
        matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase))
    }
}
