//! The one reader of this node's audit log. It reads entries from the store or, once they are dropped, from the
//! archive. It also computes roots and proofs.
//!
//! All methods are synchronous and may be called from a task. A wait for the archive is bounded, does not occupy a
//! worker of the runtime, and holds no connection to the store, so it never counts as a stalled disk.

mod archived;
pub mod backfill;
mod tail;
mod tree;

pub use tree::stored_leaf_hashes;

use super::archive::ArchiveHandle;
use archived::ArchiveReader;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use tail::LogTail;
use tally_archive::ArchiveError;
use tally_audit::Event;
use tally_domain::{ExactReason, Reason, Refusal, UnixMillis};
use tally_ports::store::{ArchiveStore as _, Outbox as _, Store as _, StoreError};
use tally_store::SqliteStore;

/// A read from the archive ends at this size, as one from the store does. It exceeds the largest detached content.
const READ_MAX_BYTES: usize = 64 << 20;

/// Why the audit log cannot be read.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("the node is still computing the tree hashes of its audit log after an upgrade; retry later")]
    HashesPending,
}

impl From<ReadError> for Refusal {
    /// The archive's own message names paths and servers, so it goes only to the operator's log.
    fn from(error: ReadError) -> Self {
        let state = match error {
            ReadError::Store(error) => return error.into(),
            ReadError::HashesPending => return Self::new(Reason::Storage).with("detail", error.to_string()),
            ReadError::Archive(ArchiveError::Missing { .. }) => "missing",
            ReadError::Archive(ArchiveError::Changed { .. }) => "changed",
            ReadError::Archive(_) => "unavailable",
        };
        Self::from(ExactReason::ARCHIVE_UNAVAILABLE).with("archive", state)
    }
}

fn damaged(detail: String) -> StoreError {
    tracing::error!(detail, "stored data is damaged");
    StoreError::Damaged { detail }
}

pub struct AuditLog {
    store: Arc<SqliteStore>,
    archived: Arc<ArchiveReader>,
    tail: Mutex<LogTail>,
}

impl AuditLog {
    pub fn new(store: Arc<SqliteStore>, archive: Arc<ArchiveHandle>) -> Arc<Self> {
        Arc::new(Self { store, archived: ArchiveReader::new(archive), tail: Mutex::default() })
    }

    /// The store, for code that must not depend on the archive.
    pub fn store(&self) -> &SqliteStore {
        &self.store
    }

    /// The last leaves and frontiers that the checkpoints cover.
    pub fn tail(&self) -> MutexGuard<'_, LogTail> {
        self.tail.lock()
    }

    /// The first entry that has not been dropped.
    pub fn first_stored(&self) -> Result<u64, ReadError> {
        Ok(self.store.archive_marks()?.first_stored)
    }

    /// The index and time of the first entry that has not been dropped, or `None` if the store has the whole log.
    pub fn retained_from(&self) -> Result<Option<(u64, UnixMillis)>, Refusal> {
        let mut first = self.first_stored()?;
        while first > 0 {
            match self.store.log_entries(first, 1) {
                Err(StoreError::Dropped { first_stored }) if first_stored > first => first = first_stored,
                read => {
                    let event = read?.pop().and_then(|entry| Event::from_entry(&entry).ok());
                    return Ok(Some((first, event.ok_or(Reason::Tampered)?.time)));
                }
            }
        }
        Ok(None)
    }

    /// Up to `limit` entries from index `from`. There are fewer only at the end of the log, or if they exceed 64 MiB.
    pub fn entries(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, ReadError> {
        self.read(from, limit, SqliteStore::log_entries)
    }

    /// As [`Self::entries`], on a connection that requests do not use. The caller must not be a worker of the runtime.
    pub fn entries_in_background(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, ReadError> {
        self.read(from, limit, SqliteStore::log_page)
    }

    /// One entry, which must exist.
    pub fn entry(&self, index: u64) -> Result<Vec<u8>, ReadError> {
        Ok(self.entries(index, 1)?.pop().ok_or_else(|| damaged(format!("the audit log lacks entry {index}")))?)
    }

    /// Always asks the store first. It reports a drop in the same read, so a concurrent drop cannot be missed.
    fn read(
        &self,
        from: u64,
        limit: u32,
        read_stored: impl Fn(&SqliteStore, u64, u32) -> Result<Vec<Vec<u8>>, StoreError>,
    ) -> Result<Vec<Vec<u8>>, ReadError> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut wanted = from..from.saturating_add(limit.into());
        while !wanted.is_empty() && bytes < READ_MAX_BYTES {
            match read_stored(&self.store, wanted.start, u32::try_from(wanted.end - wanted.start).unwrap_or(limit)) {
                Err(StoreError::Dropped { .. }) => {
                    let archived = self.archived.entries(self, wanted.clone())?;
                    wanted.start += archived.len() as u64;
                    bytes += archived.iter().map(Vec::len).sum::<usize>();
                    entries.extend(archived);
                }
                stored => {
                    entries.extend(stored?);
                    break;
                }
            }
        }
        Ok(entries)
    }
}
