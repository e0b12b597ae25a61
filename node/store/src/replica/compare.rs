//! Compares the copies of a store while the owner keeps writing.
//!
//! Between two group commits, the owner hashes a small range of one table and appends the digest to the journal. A
//! follower that applies this entry is at the same position, so it must compute the same digest. A *comparison* is a
//! series of ranges that covers every table. Neither side needs a long transaction, which would keep erased data in
//! SQLite's write-ahead log.

use super::changes::{Changes, Value};
use super::copy::{hash_rows, key_columns, table_names};
use super::{Entry, Position, history};
use crate::SqliteStore;
use crate::open::connect;
use crate::sql::{column, first, sqlite_error};
use crate::writer::{Role, WriteHandle};
use rusqlite::{Connection, TransactionBehavior, params_from_iter};
use tally_ports::store::StoreError;

/// The approximate size of a range. Write batches wait while the owner hashes it, for about a millisecond.
const RANGE_BYTES: u64 = 256 << 10;

/// The owner's digest of one range, as the journal carries it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RangeDigest {
    #[prost(string, tag = "1")]
    table: String,
    /// The primary key after which the range begins. Empty at the start of the table.
    #[prost(message, repeated, tag = "2")]
    after: Vec<Value>,
    /// The range ends with the row that reaches this size, or with the table.
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(bytes, tag = "4")]
    digest: Vec<u8>,
    #[prost(bool, tag = "5")]
    is_first: bool,
    #[prost(bool, tag = "6")]
    is_last: bool,
}

/// What a follower found when it compared one range with the owner's digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeCheck {
    /// The table that contains the range.
    pub table: String,
    /// Whether both copies have the same rows in the range.
    pub matches: bool,
    /// Whether the range begins a comparison.
    pub is_first: bool,
    /// Whether the range ends a comparison.
    pub is_last: bool,
}

impl RangeDigest {
    pub fn check(self, c: &Connection) -> Result<RangeCheck, StoreError> {
        let matches = hash_rows(c, &self.table, &self.after, self.bytes)?.digest.0 == *self.digest;
        Ok(RangeCheck { table: self.table, matches, is_first: self.is_first, is_last: self.is_last })
    }
}

/// The owner's progress through one comparison.
pub struct Comparison<'a> {
    store: &'a SqliteStore,
    connection: Connection,
    /// The unfinished tables. The last is the current one.
    tables: Vec<String>,
    /// The last key that has been hashed in the current table.
    after: Vec<Value>,
    /// The current table's last key when its turn began. Without this bound, a fast writer could stay ahead forever.
    end: Vec<Value>,
    has_begun: bool,
}

impl SqliteStore {
    /// Prepares a comparison of the followers' copies with this one.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn comparison(&self) -> Result<Comparison<'_>, StoreError> {
        let connection = connect(&self.path)?;
        let tables = table_names(&connection)?;
        Ok(Comparison { store: self, connection, tables, after: Vec::new(), end: Vec::new(), has_begun: false })
    }
}

impl Comparison<'_> {
    /// Appends the digest of the next range to the journal. Returns its entry, or `None` if no range is left.
    ///
    /// # Errors
    /// If this replica is not the owner, or its file or the journal fails.
    pub fn publish_next(&mut self) -> Result<Option<Position>, StoreError> {
        let (c, Some(table)) = (&self.connection, self.tables.last().cloned()) else { return Ok(None) };
        if self.after.is_empty() {
            self.end = last_key(c, &table)?;
        }
        // Hash before taking the lock, so that write batches never wait for these pages to come from the disk.
        let position = history::replication_status(c)?;
        let mut hashed = hash_rows(c, &table, &self.after, RANGE_BYTES)?;
        let mut handle = self.store.writer.handle();
        if history::replication_status(c)? != position {
            hashed = hash_rows(c, &table, &self.after, RANGE_BYTES)?;
        }
        let next = match hashed.stopped_at {
            Some(key) if !is_past(c, &key, &self.end)? => key,
            _ => {
                self.tables.pop();
                Vec::new()
            }
        };
        let range = RangeDigest {
            table,
            after: std::mem::replace(&mut self.after, next),
            bytes: RANGE_BYTES,
            digest: hashed.digest.0.to_vec(),
            is_first: !std::mem::replace(&mut self.has_begun, true),
            is_last: self.tables.is_empty(),
        };
        publish(self.store, &mut handle, &range).map(Some)
    }
}

fn publish(store: &SqliteStore, handle: &mut WriteHandle, range: &RangeDigest) -> Result<Position, StoreError> {
    store.checkpointer.fatal_error().cloned().map_or(Ok(()), Err)?;
    let Role::Owner(owner) = &mut handle.role else {
        return Err(StoreError::Unavailable { detail: "this replica is not the owner".into() });
    };
    let entry = Entry { after: owner.head, term: owner.term, changes: Changes::from_digest(range).to_bytes() };
    let tx = handle.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(sqlite_error)?;
    history::advance(&tx, entry.position())?;
    // From here on, the journal may have an entry that this file lacks, and no other entry may reuse its number.
    let committed = owner.journal.append_digest(&entry).and_then(|()| tx.commit().map_err(sqlite_error));
    committed.inspect_err(|error| store.checkpointer.stop(error.clone()))?;
    owner.head = entry.position();
    handle.wal_thread.after_commit();
    Ok(entry.position())
}

/// The highest primary key of a table. Empty if the table has no rows.
fn last_key(c: &Connection, table: &str) -> Result<Vec<Value>, StoreError> {
    let key = key_columns(c, table)?;
    let sql = format!("SELECT {} FROM \"{table}\" ORDER BY {} DESC LIMIT 1", key.join(", "), key.join(" DESC, "));
    Ok(first(c, &sql, [], |row| Value::leading_columns(row, key.len()))?.unwrap_or_default())
}

/// Whether `key` sorts after `end` in SQLite's order.
fn is_past(c: &Connection, key: &[Value], end: &[Value]) -> Result<bool, StoreError> {
    if end.is_empty() {
        return Ok(true);
    }
    let sql = format!("SELECT ({0}) > ({0})", vec!["?"; key.len()].join(", "));
    Ok(first(c, &sql, params_from_iter(key.iter().chain(end)), |row| column(row, 0))?.unwrap_or(true))
}
