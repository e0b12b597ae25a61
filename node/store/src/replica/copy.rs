//! Full copies of a store, and the digests that verify that two copies are equal.

use super::changes::Value;
use super::history;
use crate::SqliteStore;
use crate::open::{connect, create};
use crate::sql::{all, column, sqlite_error};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, params_from_iter};
use sha2::{Digest as _, Sha256};
use std::path::Path;
use tally_domain::Digest;
use tally_ports::store::StoreError;

/// A summary of one table's contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableDigest {
    pub table: String,
    /// How many rows it has.
    pub rows: u64,
    /// SHA-256 over all of them, in the order of its primary key.
    pub digest: Digest,
}

impl SqliteStore {
    /// Writes a consistent snapshot of the store to a new file. Writes continue in the meantime.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn save_copy(&self, to: &Path) -> Result<(), StoreError> {
        let _copying = self.copy_lock.lock();
        let to = create(to).map_err(|e| crate::open::io_error(to, &e))?;
        copy(&connect(&self.path)?, &mut connect(&to)?)
    }

    /// Replaces all rows by those of a file that [`Self::save_copy`] has written, in one transaction.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn restore_copy(&self, from: &Path) -> Result<(), StoreError> {
        let mut write_handle = self.writer.handle();
        copy(&connect(from)?, &mut write_handle.connection)?;
        write_handle.wal_thread.after_commit();
        Ok(())
    }

    /// The digest of every table that holds the node's state.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn table_digests(&self) -> Result<Vec<TableDigest>, StoreError> {
        let mut connection = connect(&self.path)?;
        let c = connection.transaction().map_err(sqlite_error)?;
        let digest = |table: String| {
            let HashedRows { rows, digest, .. } = hash_rows(&c, &table, &[], u64::MAX)?;
            Ok(TableDigest { table, rows, digest })
        };
        table_names(&c)?.into_iter().map(digest).collect()
    }
}

/// Copies page by page, because `VACUUM INTO` may change row IDs ("VACUUM" in SQLite's manual).
fn copy(from: &Connection, to: &mut Connection) -> Result<(), StoreError> {
    // Copy all pages in one call, which is one read transaction. An incremental copy would restart after each commit.
    match Backup::new(from, to).and_then(|backup| backup.step(-1)).map_err(sqlite_error)? {
        StepResult::Done => Ok(()),
        _ => Err(StoreError::Unavailable { detail: "the store's SQLite file is in use, and was not copied".into() }),
    }
}

/// The tables that hold the node's state.
pub fn table_names(c: &Connection) -> Result<Vec<String>, StoreError> {
    let sql = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name";
    let tables = all(c, sql, [], |row| column::<String>(row, 0))?;
    Ok(tables.into_iter().filter(|table| !history::TABLES.contains(&table.as_str())).collect())
}

/// The quoted columns of a table's primary key.
pub fn key_columns(c: &Connection, table: &str) -> Result<Vec<String>, StoreError> {
    let sql = "SELECT format('\"%w\"', name) FROM pragma_table_info(?1) WHERE pk > 0 ORDER BY pk";
    let key = all(c, sql, [table], |row| column::<String>(row, 0))?;
    Ok(if key.is_empty() { vec!["rowid".into()] } else { key })
}

pub struct HashedRows {
    pub rows: u64,
    pub digest: Digest,
    /// The key of the row that reached the size limit, or `None` if the table ended first.
    pub stopped_at: Option<Vec<Value>>,
}

/// Hashes rows in key order, after the key `after` if it is not empty, until they reach `bytes_max`. Replicas of
/// different releases compare the result, so neither the encoding nor the counting of bytes may change.
pub fn hash_rows(c: &Connection, table: &str, after: &[Value], bytes_max: u64) -> Result<HashedRows, StoreError> {
    let key = key_columns(c, table)?;
    let order = key.join(", ");
    let marks = vec!["?"; after.len()].join(", ");
    let filter = if after.is_empty() { String::new() } else { format!("WHERE ({order}) > ({marks})") };
    let sql = format!("SELECT {order}, * FROM \"{table}\" {filter} ORDER BY {order}");
    let mut statement = c.prepare(&sql).map_err(sqlite_error)?;
    let columns = statement.column_count();
    let mut found = statement.query(params_from_iter(after)).map_err(sqlite_error)?;
    let mut hash = Sha256::new();
    let mut rows = 0;
    let mut hashed_bytes = 0;
    let mut stopped_at = None;
    while let Some(row) = found.next().map_err(sqlite_error)? {
        rows += 1;
        for column_index in key.len()..columns {
            let mut add = |kind: u8, bytes: &[u8]| {
                hash.update([kind]);
                hash.update((bytes.len() as u64).to_be_bytes());
                hash.update(bytes);
                hashed_bytes += (size_of::<u8>() + size_of::<u64>() + bytes.len()) as u64;
            };
            match row.get_ref(column_index).map_err(sqlite_error)? {
                ValueRef::Null => add(0, &[]),
                ValueRef::Integer(number) => add(1, &number.to_be_bytes()),
                ValueRef::Real(number) => add(2, &number.to_be_bytes()),
                ValueRef::Text(bytes) => add(3, bytes),
                ValueRef::Blob(bytes) => add(4, bytes),
            }
        }
        if hashed_bytes >= bytes_max {
            stopped_at = Some(Value::leading_columns(row, key.len())?);
            break;
        }
    }
    Ok(HashedRows { rows, digest: Digest(hash.finalize().into()), stopped_at })
}
