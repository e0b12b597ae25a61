//! Tracks the store's unfinished I/O and its write failures in memory, so that a node can report a disk that hangs.

use parking_lot::{Mutex, MutexGuard};
use rusqlite::Connection;
use std::ops::Deref;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// How long a read waits for the connection before it uses the [`WaitHook`]. Most reads take under a tenth of this.
const SHORT_WAIT: Duration = Duration::from_millis(2);

/// Runs a wait that may be long. An async runtime uses it to move the waiting thread's other tasks elsewhere.
pub type WaitHook = fn(&mut dyn FnMut());

/// A snapshot of the store's I/O.
#[derive(Debug, Clone, Default)]
pub struct IoStatus {
    /// The age of the unfinished read on the connection that requests use.
    pub read: Option<Duration>,
    /// The age of the unfinished write or probe on the local disk.
    pub write: Option<Duration>,
    /// The age of the unfinished append to the replicas' journal.
    pub journal: Option<Duration>,
    /// Why the store cannot write. It is cleared when the disk accepts data again.
    pub write_error: Option<String>,
    /// Whether the store's files were deleted, moved or replaced while it was open.
    pub are_files_lost: bool,
}

/// What the writer thread is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Disk,
    Journal,
}

/// The live state behind [`IoStatus`]. None of its locks is held during I/O.
#[derive(Default)]
pub struct IoState {
    read: Mutex<Option<Instant>>,
    write: Mutex<Option<(Target, Instant)>>,
    write_error: Mutex<Option<String>>,
    files_lost: OnceLock<()>,
    wait_hook: OnceLock<WaitHook>,
}

impl IoState {
    /// Returns the current state without touching the disk.
    pub fn status(&self) -> IoStatus {
        let read = *self.read.lock();
        let write = *self.write.lock();
        let age = |wanted| write.filter(|(target, _)| *target == wanted).map(|(_, since)| since.elapsed());
        IoStatus {
            read: read.map(|since| since.elapsed()),
            write: age(Target::Disk),
            journal: age(Target::Journal),
            write_error: self.write_error.lock().clone(),
            are_files_lost: self.files_lost.get().is_some(),
        }
    }

    /// Sets how a read waits behind a slow one. Only the first call has an effect.
    pub fn set_wait_hook(&self, hook: WaitHook) {
        self.wait_hook.get_or_init(|| hook);
    }

    pub(crate) fn begin_write(&self, target: Target) {
        *self.write.lock() = Some((target, Instant::now()));
    }

    pub(crate) fn end_write(&self) {
        *self.write.lock() = None;
    }

    pub(crate) fn set_write_error(&self, error: Option<String>) {
        *self.write_error.lock() = error;
    }

    pub(crate) fn set_files_lost(&self) {
        self.files_lost.get_or_init(|| ());
    }

    /// Locks the read connection, and counts as an unfinished read until the guard is dropped.
    pub(crate) fn begin_read<'a>(&'a self, reader: &'a Mutex<Connection>) -> ReadGuard<'a> {
        let mut locked = reader.try_lock_for(SHORT_WAIT);
        if let Some(hook) = self.wait_hook.get().filter(|_| locked.is_none()) {
            hook(&mut || locked = Some(reader.lock()));
        }
        let connection = locked.unwrap_or_else(|| reader.lock());
        *self.read.lock() = Some(Instant::now());
        ReadGuard { state: self, connection }
    }
}

/// The read connection while it is in use.
pub(crate) struct ReadGuard<'a> {
    state: &'a IoState,
    connection: MutexGuard<'a, Connection>,
}

impl Deref for ReadGuard<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

impl Drop for ReadGuard<'_> {
    fn drop(&mut self) {
        *self.state.read.lock() = None;
    }
}
