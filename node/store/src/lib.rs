//! Durable state of one node in one SQLite file, behind [`tally_ports::store::Store`].
//!
//! The store applies each write batch atomically, as the interface's rules allow. It groups many callers' batches into
//! one transaction and one fsync, or into one entry of the [replicas'](replica) journal. It keeps the audit log
//! append-only and without gaps. It refuses a file that another node has open, that a newer version created, or that
//! belongs to another program.
//!
//! It does not encrypt or verify its input: callers encrypt shares and verify signatures. It stores no time of its own and needs
//! no async runtime. One dedicated thread writes, another checkpoints SQLite's write-ahead log, and reads run on the
//! caller's thread.
//!
//! On a full disk, the batches that do not fit fail and the store continues. A failed fsync stops all writing until the
//! file is reopened. The kernel may have dropped the pages, so a later successful fsync would prove nothing.

mod apply;
mod approvals;
mod archive;
mod bucket_names;
mod bundle;
mod checkpointer;
mod checks;
mod compaction;
mod downgrade;
mod epoch;
mod evidence;
mod expiry;
mod freeze;
mod hsm_backup;
pub mod io_state;
mod kek;
mod migrate;
mod open;
mod outbox;
mod packed;
mod read;
mod read_cache;
mod records;
pub mod replica;
mod reservations;
mod retirement;
mod routine;
mod sql;
mod state_sync;
mod tables;
#[cfg(feature = "testing")]
pub mod testing;
mod tombstones;
mod tree_hashes;
mod vault;
mod writer;

pub use compaction::CompactionProgress;
pub use downgrade::PREVIOUS_RELEASE;
pub use writer::{IndexedEntry, Scheduler, Task};

use checkpointer::WalCheckpointer;
use open::StoreParts;
use parking_lot::Mutex;
use routine::Rows;
use rusqlite::Connection;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::detached::ContentId;
use tally_domain::reservation::BucketLedger;
use tally_domain::{BucketId, Digest, Incarnation, KeyName, NodeName, RequestId, Tenant};
use tally_ports::Pending;
use tally_ports::store::rules::RequestRef;
use tally_ports::store::{
    ApprovalRow, Approvals, AttemptRow, BanRow, BundleRow, Bundles, CancellationRow, CheckpointRow, Committed,
    EpochRow, FreezeRow, Freezes, HsmKeyRow, InterruptedCheck, KekVersionRow, KeyRow, NamedBucket, PeerHead,
    PendingApprovalRow, PendingCheck, RequestRow, RetirementRow, RoundRow, Store, StoreError, UnfreezeRow, VetoRow,
    WriteBatch,
};
use writer::{Role, Writer};

/// Options for opening a store.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Quota of the database file in pages of 4 KiB; none means the disk is the limit.
    pub max_pages: Option<u32>,
    /// Open the store as one of a node's [replicas](replica). It accepts no write batch before
    /// [`SqliteStore::become_owner`].
    pub replica: bool,
}

/// The state of one node in one SQLite file. Dropping it writes what is queued and closes the file.
///
/// Fields drop in order: the writer's connection closes first and the checkpointer's last, and the lock is let go last.
pub struct SqliteStore {
    writer: Writer,
    reader: Mutex<Connection>,
    /// For the long reads of backups, which must not hold up those of requests.
    backup_reader: Mutex<Connection>,
    /// For event sinks, which may read a million audit log entries in a row.
    outbox: Mutex<Connection>,
    /// Held while the whole file is copied.
    copy_lock: Mutex<()>,
    settled_bundles: bundle::SettledBundles,
    path: PathBuf,
    checkpointer: Arc<WalCheckpointer>,
    _lock: File,
}

impl SqliteStore {
    /// Opens or creates the file.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if it cannot be created, is open elsewhere, has a newer schema or belongs to another
    /// program. [`StoreError::Damaged`] if it is corrupt.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::open_with(path, &Options::default())
    }

    /// Opens or creates the file with the given options.
    ///
    /// # Errors
    /// As [`SqliteStore::open`].
    pub fn open_with(path: &Path, options: &Options) -> Result<Self, StoreError> {
        let StoreParts { path, writer, reader, backup_reader, outbox, checkpointer, lock } = open::open(path, options)?;
        let checkpointer = Arc::new(checkpointer);
        Ok(Self {
            settled_bundles: bundle::SettledBundles::default(),
            writer: Writer::start(
                &path,
                writer,
                if options.replica { Role::Follower } else { Role::Standalone },
                checkpointer.clone(),
            )?,
            reader: Mutex::new(reader),
            backup_reader: Mutex::new(backup_reader),
            outbox: Mutex::new(outbox),
            copy_lock: Mutex::default(),
            path,
            checkpointer,
            _lock: lock,
        })
    }

    /// How far the rows of an earlier release have been compacted, or `None` if none are left.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn compaction_progress(&self) -> Result<Option<CompactionProgress>, StoreError> {
        compaction::progress(&self.reader())
    }

    /// Compacts about a hundred more of those requests.
    pub fn compact_next(&self) -> Pending<Result<(), StoreError>> {
        self.writer.compact_next()
    }

    /// The index of a signed request's `completed` entry. For a request of an earlier release, it is unknown until the
    /// compaction has reached it.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn result_entry(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<u64>, StoreError> {
        records::result_entry(&self.reader(), tenant, request)
    }

    /// Whether this node has released a partial signature in its last attempt at a request.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn has_released(&self, tenant: &Tenant, request: &RequestId) -> Result<bool, StoreError> {
        self.read_request((tenant, request), Rows::Attempts, |c| read::has_released(c, tenant, request))
    }

    /// Lets group commits include all write batches that the callers' runtime has ready. Without a scheduler, a group
    /// has only those that arrived during the previous one. Only the first call has an effect.
    pub fn set_scheduler(&self, scheduler: Box<dyn Scheduler>) {
        self.writer.set_scheduler(scheduler);
    }

    /// The last audit log entry that a write batch has made durable since the store was opened.
    pub fn last_written_entry(&self) -> Option<IndexedEntry> {
        self.writer.last_entry()
    }

    /// Reads rows of one request, unless it is [known to have none](read_cache).
    fn read_request<T: Default>(
        &self,
        request: RequestRef<'_>,
        rows: Rows,
        read: impl FnOnce(&Connection) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.writer.read_cache().read(request, rows, || self.look_up(read))
    }

    /// Reads a few rows that a write is likely to need next. Each commit empties the page caches of all connections but
    /// the writer's, so this uses that one if it is idle. It counts as an unfinished read either way.
    fn look_up<T>(&self, read: impl FnOnce(&Connection) -> T) -> T {
        let reader = self.reader();
        read(self.writer.idle_connection().as_deref().unwrap_or(&reader))
    }

    fn reader(&self) -> io_state::ReadGuard<'_> {
        self.writer.io.begin_read(&self.reader)
    }

    /// The store's unfinished I/O and write failures.
    pub fn io_state(&self) -> &Arc<io_state::IoState> {
        &self.writer.io
    }
}

impl Store for SqliteStore {
    fn commit(&self, batch: WriteBatch) -> Pending<Result<Committed, StoreError>> {
        self.writer.commit(batch)
    }

    fn request(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestRow>, StoreError> {
        self.read_request((tenant, request), Rows::Request, |c| {
            let start = self.writer.read_cache().begin_lookup();
            let known = read::request_if_known(c, tenant, request)?;
            if known.is_none() {
                self.writer.read_cache().insert_new(start, (tenant, request));
            }
            Ok(known.flatten())
        })
    }

    fn requests(&self, tenant: &Tenant, before: Option<u64>, limit: u32) -> Result<Vec<RequestRow>, StoreError> {
        read::requests(&self.reader(), tenant, before, limit)
    }

    fn attempts(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<AttemptRow>, StoreError> {
        self.read_request((tenant, request), Rows::Attempts, |c| read::attempts(c, tenant, request))
    }

    fn bucket(&self, bucket: &BucketId) -> Result<BucketLedger, StoreError> {
        reservations::bucket(&self.reader(), bucket)
    }

    fn named_buckets(&self, limit: u32) -> Result<Vec<NamedBucket>, StoreError> {
        bucket_names::named(&self.reader(), limit)
    }

    fn key(&self, name: &KeyName) -> Result<Option<KeyRow>, StoreError> {
        read::key(&self.reader(), name)
    }

    fn keys(&self) -> Result<Vec<KeyRow>, StoreError> {
        read::keys(&self.reader())
    }

    fn hsm_keys(&self) -> Result<Vec<HsmKeyRow>, StoreError> {
        read::hsm_keys(&self.reader())
    }

    fn key_epochs(&self, name: &KeyName) -> Result<Vec<EpochRow>, StoreError> {
        epoch::rows(&self.reader(), name)
    }

    fn hsm_key(&self, name: &KeyName) -> Result<Option<HsmKeyRow>, StoreError> {
        read::hsm_key(&self.reader(), name)
    }

    fn key_retirements(&self) -> Result<Vec<RetirementRow>, StoreError> {
        retirement::rows(&self.reader())
    }

    fn kek_versions(&self, kek: Option<&KeyName>) -> Result<Vec<KekVersionRow>, StoreError> {
        kek::versions(&self.reader(), kek)
    }

    fn is_key_kept(&self, name: &KeyName) -> Result<bool, StoreError> {
        read::is_key_kept(&self.reader(), name)
    }

    fn bans(&self) -> Result<Vec<BanRow>, StoreError> {
        checks::bans(&self.reader())
    }

    fn pending_checks(&self) -> Result<Vec<PendingCheck>, StoreError> {
        checks::pending_checks(&self.reader())
    }

    fn interrupted_checks(&self) -> Result<Vec<InterruptedCheck>, StoreError> {
        checks::all_interrupted(&self.reader())
    }

    fn incarnation(&self) -> Result<Incarnation, StoreError> {
        Ok(read::incarnation(&self.reader(), None)?.unwrap_or(Incarnation(0)))
    }

    fn peer_incarnation(&self, node: &NodeName) -> Result<Option<Incarnation>, StoreError> {
        read::incarnation(&self.reader(), Some(node))
    }

    fn peer_head(&self, node: &NodeName) -> Result<Option<PeerHead>, StoreError> {
        read::peer_head(&self.reader(), node)
    }

    fn peer_state(&self, node: &NodeName) -> Result<Option<Vec<u8>>, StoreError> {
        read::peer_record(&self.reader(), node)
    }

    fn content_entry(&self, id: &ContentId) -> Result<Option<u64>, StoreError> {
        read::content_entry(&self.reader(), id)
    }

    fn log_size(&self) -> Result<u64, StoreError> {
        read::log_size(&self.reader())
    }

    fn log_entries(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError> {
        read::log_entries(&self.reader(), from, limit)
    }

    fn frontier_at_or_before(&self, size: u64) -> Result<Option<Vec<u8>>, StoreError> {
        read::old_frontier(&self.reader(), size)
    }

    fn checkpoint(&self) -> Result<Option<CheckpointRow>, StoreError> {
        read::checkpoint(&self.reader())
    }
}

impl Approvals for SqliteStore {
    fn pending_approval(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<PendingApprovalRow>, StoreError> {
        self.read_request((tenant, request), Rows::Rare, |c| approvals::pending_request(c, tenant, request))
    }

    fn pending_approvals(&self) -> Result<Vec<PendingApprovalRow>, StoreError> {
        approvals::pending_requests(&self.reader())
    }

    fn expired_approvals(&self, tenant: &Tenant) -> Result<Vec<PendingApprovalRow>, StoreError> {
        approvals::ended(&self.reader(), tenant)
    }

    fn approvals(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<ApprovalRow>, StoreError> {
        self.read_request((tenant, request), Rows::Rare, |c| approvals::approvals(c, tenant, request))
    }

    fn cancellation(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<CancellationRow>, StoreError> {
        self.read_request((tenant, request), Rows::Rare, |c| approvals::cancellation(c, tenant, request))
    }
}

impl Freezes for SqliteStore {
    fn freezes(&self) -> Result<Vec<FreezeRow>, StoreError> {
        freeze::freezes(&self.reader())
    }

    fn unfreezes(&self) -> Result<Vec<UnfreezeRow>, StoreError> {
        freeze::unfreezes(&self.reader())
    }
}

impl Bundles for SqliteStore {
    fn active_bundle(&self) -> Result<Option<BundleName>, StoreError> {
        Ok(bundle::active(&self.reader())?.map(|active| active.name))
    }

    fn bundles(&self) -> Result<Vec<BundleRow>, StoreError> {
        self.settled_bundles.all(&self.reader())
    }

    fn bundle(&self, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError> {
        bundle::envelope(&self.reader(), digest)
    }

    fn rounds(&self, previous: &Digest) -> Result<Vec<RoundRow>, StoreError> {
        bundle::rounds(&self.reader(), previous)
    }

    fn vetoes(&self) -> Result<Vec<VetoRow>, StoreError> {
        bundle::vetoes(&self.reader())
    }
}
