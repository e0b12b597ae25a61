//! Opening the file: engine version, mode, lock, settings, schema.

use crate::Options;
use crate::checkpointer::WalCheckpointer;
use crate::migrate::migrate;
use crate::replica::history;
use crate::sql::{sqlite_error, truncate_wal};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};
use std::ffi::OsString;
use std::fs::{File, OpenOptions, Permissions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_ports::store::StoreError;

/// First SQLite without the WAL-reset bug, which could lose committed data when two connections write and checkpoint.
const SQLITE_VERSION_MIN: i32 = 3_051_003;

/// How long a connection waits for another's lock. They contend only during recovery and checkpoints of the write-ahead
/// log, which take milliseconds.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// Statements kept compiled by each connection: more than the crate has, so that none is compiled twice.
const STATEMENT_CACHE_SIZE: usize = 256;

/// Size of the writer's page cache. With SQLite's default of 2 MiB, a batch of cards overflows the cache, and pages are
/// written and read back before the commit.
const CACHE_KIB: i64 = 16 * 1024;

/// Only the node's own user may read the file, because it holds encrypted shares and clients' requests.
const FILE_MODE: u32 = 0o600;

/// A replica's copy that ran standalone would be a second node with the same identity.
const MOVED_MESSAGE: &str = "it is a replica's copy of a store that has moved to PostgreSQL; put [store] back into the \
     configuration, or move the store back with `tallyd --store-to sqlite`";

pub struct StoreParts {
    pub path: PathBuf,
    pub writer: Connection,
    pub reader: Connection,
    pub backup_reader: Connection,
    pub outbox: Connection,
    pub checkpointer: WalCheckpointer,
    pub lock: File,
}

/// Opens or makes the file at `path`.
pub fn open(path: &Path, options: &Options) -> Result<StoreParts, StoreError> {
    if rusqlite::version_number() < SQLITE_VERSION_MIN {
        let what = format!("SQLite {} can lose committed data; 3.51.3 or newer is needed", rusqlite::version());
        return Err(StoreError::Unavailable { detail: what });
    }
    let with_path = |e: StoreError| add_path(path, e);
    let path = create(path).map_err(|e| io_error(path, &e))?;
    let lock = lock(&path, options.replica)?;
    std::fs::set_permissions(&path, Permissions::from_mode(FILE_MODE)).map_err(|e| io_error(&path, &e))?;
    let mut writer = connect(&path).map_err(with_path)?;
    configure_durability(&writer).map_err(with_path)?;
    recover_wal(&writer).map_err(with_path)?;
    match (history::is_replica_copy(&writer).map_err(with_path)?, options.replica) {
        (false, _) => migrate(&mut writer).map_err(with_path)?,
        // A replica gets its migrations through the journal.
        (true, true) => {}
        (true, false) => return Err(with_path(StoreError::Unavailable { detail: MOVED_MESSAGE.into() })),
    }
    if options.replica {
        // Each commit is durable in the journal before it reaches this file. Without an fsync per commit, a power loss
        // rolls the file back to an earlier commit, and it then catches up ("PRAGMA synchronous" in SQLite's manual).
        writer.pragma_update(None, "synchronous", "NORMAL").map_err(sqlite_error)?;
    }
    configure_memory(&writer).map_err(with_path)?;
    if let Some(pages) = options.max_pages {
        writer.pragma_update_and_check(None, "max_page_count", pages, |_| Ok(())).map_err(sqlite_error)?;
    }
    let reader = || {
        let reader = connect(&path).map_err(with_path)?;
        reader.pragma_update(None, "query_only", true).map_err(sqlite_error).map(|()| reader)
    };
    let backup_reader = reader()?;
    let outbox = reader()?;
    let reader = reader()?;
    let checkpoint_connection = connect(&path).map_err(with_path)?;
    configure_durability(&checkpoint_connection).map_err(with_path)?;
    let file = File::open(&path).map_err(|e| io_error(&path, &e))?;
    let checkpointer = WalCheckpointer::new(&mut writer, checkpoint_connection, file).map_err(with_path)?;
    Ok(StoreParts { path, writer, reader, backup_reader, outbox, checkpointer, lock })
}

/// Creates the file with private permissions if it does not exist. Returns its canonical path.
///
/// An existing file is not opened here: closing a second descriptor would drop SQLite's own locks in this process.
pub fn create(path: &Path) -> std::io::Result<PathBuf> {
    match OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(path) {
        Ok(file) => {
            file.sync_all()?;
            let path = path.canonicalize()?;
            if let Some(directory) = path.parent() {
                File::open(directory)?.sync_all()?;
            }
            Ok(path)
        }
        Err(e) if e.kind() == ErrorKind::AlreadyExists => path.canonicalize(),
        Err(e) => Err(e),
    }
}

/// Takes the store's exclusive lock. The lock file sits beside the database and is never removed, so that all processes
/// lock the same file.
fn lock(path: &Path, is_replica: bool) -> Result<File, StoreError> {
    let mut name = OsString::from(path);
    name.push(".lock");
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(&name)
        .map_err(|e| io_error(path, &e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) if is_replica => Err(StoreError::Unavailable {
            detail: format!(
                "`{}` is open in a running replica; to run this command, stop all replicas first",
                path.display()
            ),
        }),
        Err(TryLockError::WouldBlock) => Err(StoreError::Unavailable {
            detail: format!(
                "`{}` is open in another node; each node needs a file of its own. To run a maintenance command, stop \
                 the node first",
                path.display()
            ),
        }),
        Err(TryLockError::Error(e)) => Err(io_error(path, &e)),
    }
}

pub fn connect(path: &Path) -> Result<Connection, StoreError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let c = Connection::open_with_flags(path, flags).map_err(sqlite_error)?;
    c.busy_timeout(BUSY_TIMEOUT).map_err(sqlite_error)?;
    c.set_prepared_statement_cache_capacity(STATEMENT_CACHE_SIZE);
    c.pragma_update(None, "foreign_keys", true).map_err(sqlite_error)?;
    // Otherwise SQLite prepares a statement anew for each value that is bound to a LIMIT or a range. The plan would be
    // the same, because there are no statistics here.
    c.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true).map_err(sqlite_error)?;
    Ok(c)
}

/// Enables WAL mode with an fsync at each commit. Reads the settings back, because SQLite silently ignores a pragma
/// that it cannot apply.
fn configure_durability(c: &Connection) -> Result<(), StoreError> {
    let mode: String =
        c.pragma_update_and_check(None, "journal_mode", "WAL", |row| row.get(0)).map_err(sqlite_error)?;
    c.pragma_update(None, "synchronous", "FULL").map_err(sqlite_error)?;
    // Overwrite deleted data, because the keys that encrypted a deleted card number still exist.
    let overwrites: i64 =
        c.pragma_update_and_check(None, "secure_delete", true, |row| row.get(0)).map_err(sqlite_error)?;
    let synchronous: i64 = c.pragma_query_value(None, "synchronous", |row| row.get(0)).map_err(sqlite_error)?;
    if mode == "wal" && synchronous == 2 && overwrites == 1 {
        Ok(())
    } else {
        Err(StoreError::Unavailable {
            detail: format!(
                "SQLite cannot enable durable writes for this file (journal {mode}, sync {synchronous}, overwriting \
                 {overwrites})"
            ),
        })
    }
}

/// Keeps the writer's pages in memory, along with the statement journals that roll back a write batch. SQLite would
/// spill those to a temporary file from 64 KiB on ("Temporary Files Used By SQLite"), but they play no part in
/// durability. Write batches are bounded in size and migrations are not, so call this after migrating.
fn configure_memory(c: &Connection) -> Result<(), StoreError> {
    c.pragma_update(None, "temp_store", "MEMORY").map_err(sqlite_error)?;
    c.pragma_update(None, "cache_size", -CACHE_KIB).map_err(sqlite_error)
}

/// Moves the commits that the last process left in the write-ahead log into the database, on the disk.
///
/// After a failed fsync, the kernel marks the lost pages as clean, so the log appears intact until a power loss
/// (Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020). Copying them into the database
/// writes them again. If that fails, the store does not open.
fn recover_wal(c: &Connection) -> Result<(), StoreError> {
    truncate_wal(c).unwrap_or_else(|e| Err(sqlite_error(e))).map_err(|e| match e {
        StoreError::Unavailable { detail: what } => StoreError::Unavailable {
            detail: format!(
                "the last writes cannot be made durable ({what}); stop other programs that read this file, check the \
                 disk for faults and start again"
            ),
        },
        other => other,
    })
}

pub fn io_error(path: &Path, e: &std::io::Error) -> StoreError {
    StoreError::Unavailable { detail: format!("`{}`: {e}", path.display()) }
}

fn add_path(path: &Path, e: StoreError) -> StoreError {
    let with_path = |what: String| format!("`{}`: {what}", path.display());
    match e {
        StoreError::Unavailable { detail: what } => StoreError::Unavailable { detail: with_path(what) },
        StoreError::Damaged { detail: what } => StoreError::Damaged { detail: with_path(what) },
        other => other,
    }
}
