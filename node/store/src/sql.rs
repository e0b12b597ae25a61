//! Runs SQL statements and maps SQLite errors to store errors.

use crate::replica::changes;
use rusqlite::{Connection, Error, ErrorCode, Params, Row, ToSql, ffi};
use std::ops::Deref;
use tally_ports::store::StoreError;

/// Runs a statement that returns no rows. Returns the number of rows changed.
///
/// Every writing statement goes through here, and must produce the same rows when a replica replays it. Times and
/// random values must be parameters, and a `LIMIT` needs an order without ties.
pub fn run(c: &Connection, sql: &str, values: &[&dyn ToSql]) -> Result<usize, StoreError> {
    let mut statement = c.prepare_cached(sql).map_err(sqlite_error)?;
    let changed = statement.execute(values).map_err(sqlite_error)?;
    if changed > 0 {
        changes::record_statement(sql, values, changed)?;
    }
    Ok(changed)
}

/// Visits the rows of a query for as long as `visit` returns `true`.
pub fn scan(
    c: &Connection,
    sql: &str,
    params: impl Params,
    mut visit: impl FnMut(&Row<'_>) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    let mut statement = c.prepare_cached(sql).map_err(sqlite_error)?;
    let mut rows = statement.query(params).map_err(sqlite_error)?;
    while let Some(row) = rows.next().map_err(sqlite_error)? {
        if !visit(row)? {
            break;
        }
    }
    Ok(())
}

/// All rows of a query.
pub fn all<T>(
    c: &Connection,
    sql: &str,
    params: impl Params,
    decode: impl Fn(&Row<'_>) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    let mut statement = c.prepare_cached(sql).map_err(sqlite_error)?;
    let mut rows = statement.query(params).map_err(sqlite_error)?;
    let mut out = Vec::new();
    while let Some(row) = rows.next().map_err(sqlite_error)? {
        out.push(decode(row)?);
    }
    Ok(out)
}

/// The first row of a query, if there is one.
pub fn first<T>(
    c: &Connection,
    sql: &str,
    params: impl Params,
    decode: impl Fn(&Row<'_>) -> Result<T, StoreError>,
) -> Result<Option<T>, StoreError> {
    let mut statement = c.prepare_cached(sql).map_err(sqlite_error)?;
    let mut rows = statement.query(params).map_err(sqlite_error)?;
    rows.next().map_err(sqlite_error)?.map(decode).transpose()
}

pub fn column<T: rusqlite::types::FromSql>(row: &Row<'_>, index: usize) -> Result<T, StoreError> {
    row.get(index).map_err(sqlite_error)
}

/// The transaction of a group commit. It is rolled back unless it is committed. Unlike [`rusqlite::Transaction`], it
/// does not compile `BEGIN` and `COMMIT` anew each time.
pub struct WriteTransaction<'a>(&'a Connection);

impl<'a> WriteTransaction<'a> {
    pub fn begin(c: &'a mut Connection) -> Result<Self, StoreError> {
        control(c, "BEGIN IMMEDIATE").map_err(sqlite_error)?;
        Ok(Self(c))
    }

    pub fn commit(self) -> Result<(), Error> {
        control(self.0, "COMMIT")
    }

    /// Rolls back all changes and begins anew.
    pub fn restart(&self) -> Result<(), StoreError> {
        self.0.execute_batch("ROLLBACK; BEGIN IMMEDIATE").map_err(sqlite_error)
    }

    pub fn savepoint(&self) -> Result<(), StoreError> {
        control(self.0, "SAVEPOINT batch").map_err(sqlite_error)
    }

    pub fn release_savepoint(&self) -> Result<(), StoreError> {
        control(self.0, "RELEASE batch").map_err(sqlite_error)
    }

    pub fn roll_back_savepoint(&self) -> Result<(), StoreError> {
        self.0.execute_batch("ROLLBACK TO batch; RELEASE batch").map_err(sqlite_error)
    }
}

impl Deref for WriteTransaction<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.0
    }
}

impl Drop for WriteTransaction<'_> {
    fn drop(&mut self) {
        // SQLite may have rolled back already, after an error.
        if !self.0.is_autocommit()
            && let Err(error) = self.0.execute_batch("ROLLBACK")
        {
            tracing::error!(%error, "cannot roll back a transaction");
        }
    }
}

/// Runs a statement that begins or ends a transaction or a savepoint.
fn control(c: &Connection, sql: &str) -> Result<(), Error> {
    c.prepare_cached(sql)?.execute([]).map(drop)
}

/// Checkpoints and truncates the write-ahead log. The outer error is SQLite's. The inner one means that another
/// connection is using the log.
pub fn truncate_wal(c: &Connection) -> Result<Result<(), StoreError>, Error> {
    let busy: i64 = c.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
    if busy == 0 {
        return Ok(Ok(()));
    }
    Ok(Err(StoreError::Unavailable { detail: "the write-ahead log is in use; try again".into() }))
}

/// Checkpoints as much of the write-ahead log as readers allow, without blocking.
pub fn checkpoint_wal(c: &Connection) -> Result<(), Error> {
    c.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))
}

/// Whether the error is of an fsync, after which the kernel may have dropped the pages.
pub fn is_failed_fsync(e: &Error) -> bool {
    matches!(e.sqlite_error().map(|f| f.extended_code), Some(ffi::SQLITE_IOERR_FSYNC | ffi::SQLITE_IOERR_DIR_FSYNC))
}

/// Classifies an SQLite error as a full disk, a damaged file, or another disk or engine failure.
pub fn sqlite_error(e: Error) -> StoreError {
    // Callers get only an error code, so log the text for the operator.
    tracing::error!(error = %e, "a database operation failed");
    match &e {
        Error::SqliteFailure(f, _) if f.code == ErrorCode::DiskFull => {
            StoreError::Unavailable { detail: format!("full: {e}; make room on the disk or raise the quota") }
        }
        Error::SqliteFailure(f, _) if matches!(f.code, ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
            StoreError::Damaged { detail: e.to_string() }
        }
        Error::FromSqlConversionFailure(..)
        | Error::InvalidColumnType(..)
        | Error::IntegralValueOutOfRange(..)
        | Error::Utf8Error(..) => StoreError::Damaged { detail: e.to_string() },
        _ => StoreError::Unavailable { detail: e.to_string() },
    }
}

/// A stored value that this program could not have written.
pub fn damaged(what: impl Into<String>) -> StoreError {
    let what = what.into();
    tracing::error!(what, "stored data is damaged");
    StoreError::Damaged { detail: what }
}
