//! Full copies of a store, and the digests that verify that two copies are equal.

use super::history;
use crate::SqliteStore;
use crate::open::{connect, create};
use crate::sql::{all, column, sqlite_error};
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::types::ValueRef;
use sha2::{Digest as _, Sha256};
use std::path::Path;
use tally_domain::Digest;
use tally_ports::store::StoreError;

/// A summary of one table's contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableDigest {
    /// Its name.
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
        let sql = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name";
        let tables = all(&c, sql, [], |row| column::<String>(row, 0))?;
        tables.into_iter().filter(|table| !history::TABLES.contains(&table.as_str())).map(|t| digest(&c, t)).collect()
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

fn digest(c: &Connection, table: String) -> Result<TableDigest, StoreError> {
    let sql = "SELECT format('\"%w\"', name) FROM pragma_table_info(?1) WHERE pk > 0 ORDER BY pk";
    let key = all(c, sql, [&table], |row| column::<String>(row, 0))?;
    let order = if key.is_empty() { "rowid".into() } else { key.join(", ") };
    let mut statement = c.prepare(&format!("SELECT * FROM \"{table}\" ORDER BY {order}")).map_err(sqlite_error)?;
    let columns = statement.column_count();
    let (mut found, mut hash, mut rows) = (statement.query([]).map_err(sqlite_error)?, Sha256::new(), 0);
    while let Some(row) = found.next().map_err(sqlite_error)? {
        rows += 1;
        for column_index in 0..columns {
            let mut add = |kind: u8, bytes: &[u8]| {
                hash.update([kind]);
                hash.update((bytes.len() as u64).to_be_bytes());
                hash.update(bytes);
            };
            match row.get_ref(column_index).map_err(sqlite_error)? {
                ValueRef::Null => add(0, &[]),
                ValueRef::Integer(number) => add(1, &number.to_be_bytes()),
                ValueRef::Real(number) => add(2, &number.to_be_bytes()),
                ValueRef::Text(bytes) => add(3, bytes),
                ValueRef::Blob(bytes) => add(4, bytes),
            }
        }
    }
    Ok(TableDigest { table, rows, digest: Digest(hash.finalize().into()) })
}
