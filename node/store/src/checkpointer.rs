//! Copies the write-ahead log into the database on a thread of its own, so that commits do not wait for that.
//!
//! SQLite restarts the log only if it is fully checkpointed when a write begins. With a busy writer, another thread
//! never achieves that. This thread therefore copies the bulk, and the writer copies the few pages added in the
//! meantime.
//!
//! A checkpoint that stops short of the log's end counts its pages as copied without an fsync (`walCheckpoint` in
//! SQLite's `wal.c`). This thread therefore syncs the file itself. After a failed fsync, the log is the only good copy
//! of those pages, and must stay unchanged until the store is reopened.
//!
//! In this file, "log" means SQLite's write-ahead log and "checkpoint" means copying it into the database file. Neither
//! refers to the audit log.

use crate::sql::{checkpoint_wal, is_failed_fsync, sqlite_error, truncate_wal};
use parking_lot::{Mutex, MutexGuard};
use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::hooks::Wal;
use std::ffi::c_int;
use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tally_ports::store::StoreError;

/// Log length, in pages, that triggers a checkpoint (16 MiB). A page that changes often is copied once for all its
/// changes.
const WAL_PAGES_TRIGGER: c_int = 4_000;

/// Log length at which the writer waits for the checkpoint. An ever-growing log would slow every read and fill the
/// disk.
const WAL_PAGES_MAX: c_int = 4 * WAL_PAGES_TRIGGER;

/// Number of background passes before the writer's final one. Each pass leaves only the pages written while it ran.
const PASSES: usize = 2;

/// The pause before a failed truncation is retried. Erased data stays in the log until a truncation succeeds.
const TRUNCATE_RETRY: Duration = Duration::from_secs(2);

/// How long a truncation waits for readers. Commits wait for as long as it does, and a freeze must take under a second.
const TRUNCATE_WAIT: Duration = Duration::from_millis(750);

/// The same for a retry, for which no caller waits.
const TRUNCATE_RETRY_WAIT: Duration = Duration::from_millis(20);

/// The connection that makes all checkpoints. It must be the last of the store's to close.
pub struct WalCheckpointer {
    /// Closes before `file`: closing any descriptor of a file drops the process's locks on it (fcntl(2)).
    connection: Mutex<Connection>,
    file: File,
    /// The log's length after the last commit.
    wal_pages: Arc<AtomicI32>,
    /// The bulk is copied, and the writer must copy the rest.
    is_bulk_copied: AtomicBool,
    /// The last checkpoint failed, and the failure has been logged.
    is_failing: AtomicBool,
    fatal_error: OnceLock<StoreError>,
    /// When to retry a failed truncation. This need not survive a crash, because opening the store truncates the log.
    truncate_at: Mutex<Option<Instant>>,
}

impl WalCheckpointer {
    /// Takes checkpoints over from `writer`. `file` is the database.
    pub fn new(writer: &mut Connection, connection: Connection, file: File) -> Result<Self, StoreError> {
        let wal_pages = Arc::new(AtomicI32::new(0));
        let hook_pages = wal_pages.clone();
        let hook = move |_: &mut Wal, length: c_int| {
            hook_pages.store(length, Ordering::Relaxed);
            Ok(())
        };
        writer.wal_hook(Some(hook)).map_err(sqlite_error)?;
        let (is_bulk_copied, is_failing, fatal_error, truncate_at) = Default::default();
        Ok(Self {
            connection: Mutex::new(connection),
            file,
            wal_pages,
            is_bulk_copied,
            is_failing,
            fatal_error,
            truncate_at,
        })
    }

    /// The error that stopped all writes, if any.
    pub fn fatal_error(&self) -> Option<&StoreError> {
        self.fatal_error.get()
    }

    /// Stops all writing after a failed fsync, and keeps the log from being copied and removed when the file closes.
    pub fn stop(&self, cause: StoreError) {
        self.stop_with(&self.lock(), cause);
    }

    /// Checkpoints the whole log and truncates it. After a failure, it is retried in the background until it succeeds.
    pub fn truncate_wal(&self) -> Result<(), StoreError> {
        self.truncate(&self.lock(), TRUNCATE_WAIT)
    }

    /// Schedules a truncation, unless one is scheduled already.
    pub fn truncate_wal_later(&self) {
        self.truncate_at.lock().get_or_insert_with(|| Instant::now() + TRUNCATE_RETRY);
    }

    fn truncate(&self, connection: &Connection, wait: Duration) -> Result<(), StoreError> {
        self.fatal_error().cloned().map_or(Ok(()), Err)?;
        // Clear this first, so that a request that arrives during the truncation is kept.
        *self.truncate_at.lock() = None;
        let outcome = connection.busy_timeout(wait).and_then(|()| truncate_wal(connection));
        outcome.unwrap_or_else(|e| Err(self.failure(connection, e))).inspect_err(|_| self.truncate_wal_later())
    }

    fn retry_truncation(&self) {
        let is_due = self.truncate_at.lock().is_some_and(|at| at <= Instant::now());
        if is_due
            && let Some(connection) = self.connection.try_lock()
            && self.truncate(&connection, TRUNCATE_RETRY_WAIT).is_ok()
        {
            tracing::info!("deleted data has now been removed from the write-ahead log");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        self.connection.lock()
    }

    fn stop_with(&self, connection: &Connection, cause: StoreError) {
        tracing::error!(error = %cause, "the store has stopped accepting writes");
        self.fatal_error.get_or_init(|| cause);
        if let Err(error) = connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true) {
            tracing::error!(%error, "cannot preserve the write-ahead log; do not trust this disk");
        }
    }

    fn failure(&self, connection: &Connection, error: rusqlite::Error) -> StoreError {
        if is_failed_fsync(&error) {
            self.stop_with(connection, failed_fsync(&error));
        }
        sqlite_error(error)
    }

    /// Checkpoints as much of the log as readers allow. A failure loses nothing, but the log grows.
    fn copy(&self, connection: &Connection) {
        if self.fatal_error().is_some() {
            return;
        }
        match checkpoint_wal(connection) {
            Ok(()) => self.is_failing.store(false, Ordering::Relaxed),
            Err(error) if is_failed_fsync(&error) => self.stop_with(connection, failed_fsync(&error)),
            Err(error) if !self.is_failing.swap(true, Ordering::Relaxed) => {
                tracing::error!(%error, "the database's write-ahead log cannot be written into the database; check the disk for faults");
            }
            Err(_) => {}
        }
    }

    fn copy_bulk(&self) {
        let connection = self.lock();
        if self.is_bulk_copied.load(Ordering::Relaxed) || self.wal_pages.load(Ordering::Relaxed) < WAL_PAGES_TRIGGER {
            return;
        }
        for _ in 0..PASSES {
            self.copy(&connection);
            if let Err(error) = self.file.sync_data() {
                return self.stop_with(&connection, failed_fsync(&error));
            }
        }
        self.is_bulk_copied.store(true, Ordering::Relaxed);
    }

    fn copy_rest(&self) {
        let connection = self.lock();
        self.copy(&connection);
        self.wal_pages.store(0, Ordering::Relaxed);
        self.is_bulk_copied.store(false, Ordering::Relaxed);
    }
}

/// The error of every write after a failed fsync.
pub fn failed_fsync(error: &impl std::fmt::Display) -> StoreError {
    let what =
        format!("fsync failed ({error}); restart the node to learn which of its last write batches are on the disk");
    StoreError::Unavailable { detail: what }
}

/// The writer's handle to the background checkpoint thread. Dropping it waits for any copy in progress.
pub struct WalCheckpointThread {
    checkpointer: Arc<WalCheckpointer>,
    wake: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl WalCheckpointThread {
    pub fn start(checkpointer: Arc<WalCheckpointer>) -> std::io::Result<Self> {
        let (wake, woken) = sync_channel(1);
        let shared = checkpointer.clone();
        let work = move || loop {
            match woken.recv_timeout(TRUNCATE_RETRY) {
                Ok(()) => shared.copy_bulk(),
                Err(RecvTimeoutError::Timeout) => shared.retry_truncation(),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        };
        let thread = std::thread::Builder::new().name("tally-wal".into()).spawn(work)?;
        Ok(Self { checkpointer, wake: Some(wake), thread: Some(thread) })
    }

    /// The writer calls this between two transactions, after it has answered.
    pub fn after_commit(&self) {
        let wal_pages = self.checkpointer.wal_pages.load(Ordering::Relaxed);
        if wal_pages >= WAL_PAGES_MAX || self.checkpointer.is_bulk_copied.load(Ordering::Relaxed) {
            self.checkpointer.copy_rest();
        } else if let Some(wake) = self.wake.as_ref().filter(|_| wal_pages >= WAL_PAGES_TRIGGER) {
            // If the channel is full, the thread has been woken already.
            let _ = wake.try_send(());
        } else {
            // A busy writer leaves the background thread no gap in which to take the write lock.
            self.checkpointer.retry_truncation();
        }
    }
}

impl Drop for WalCheckpointThread {
    fn drop(&mut self) {
        drop(self.wake.take());
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the store's checkpoint thread panicked");
        }
    }
}
