//! The single writer thread. It applies the queued write batches in one transaction, and answers once that is durable
//! on the local disk or in the replicas' journal.
//!
//! The journal is the ordered log of the store's changes, which a node's replicas share in PostgreSQL.

mod files;
mod group;
mod queue;

pub use queue::{Scheduler, Task};

use crate::checkpointer::{WalCheckpointThread, WalCheckpointer};
use crate::io_state::{IoState, Target};
use crate::read_cache::{Affected, ReadCache, Writing};
use crate::replica::changes::Changes;
use crate::replica::{Entry, Journal, Position, Term, history};
use crate::sql::sqlite_error;
use crate::tables::Memo;
use files::StoreFiles;
use futures_channel::oneshot;
use group::{Failure, Outcomes, Work, write_group};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use queue::{Next, Queue, WRITER_DIED};
use rusqlite::{Connection, TransactionBehavior};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use tally_ports::Pending;
use tally_ports::store::{Committed, StoreError, WriteBatch};

type Reply = oneshot::Sender<Result<Committed, StoreError>>;

/// An audit log entry with its index.
pub type IndexedEntry = (u64, Arc<[u8]>);

struct Job {
    work: Work,
    reply: Reply,
}

/// The write connection, used by one thread at a time.
pub struct WriteHandle {
    pub wal_thread: WalCheckpointThread,
    pub connection: Connection,
    pub role: Role,
    memo: Memo,
}

/// The store's role in replication.
pub enum Role {
    /// This store is the node's only one.
    Standalone,
    /// Another replica is the owner, so write batches are refused.
    Follower,
    /// This replica writes for all replicas.
    Owner(Owner),
}

/// A replica while it writes the journal.
pub struct Owner {
    pub journal: Box<dyn Journal>,
    pub term: Term,
    pub head: Position,
}

impl Owner {
    /// Makes the changes of an open transaction durable in the journal. Even without changes, it confirms ownership
    /// with the journal. A batch that only checks for a freeze would prove nothing on a replica that has been replaced.
    pub fn publish(&mut self, tx: &Connection, changes: &Changes) -> Result<(), StoreError> {
        if changes.is_empty() {
            return self.journal.confirm(self.head);
        }
        let entry = Entry { after: self.head, term: self.term, changes: changes.to_bytes() };
        history::advance(tx, entry.position())?;
        self.journal.append(&entry)?;
        self.head = entry.position();
        Ok(())
    }
}

impl WriteHandle {
    /// Runs `work` in a transaction, bypassing the queue and the journal.
    pub fn transact<T>(&mut self, work: impl FnOnce(&Connection) -> Result<T, StoreError>) -> Result<T, StoreError> {
        let tx = self.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(sqlite_error)?;
        let value = work(&tx)?;
        tx.commit().map(|()| value).map_err(sqlite_error)
    }
}

/// The locked write connection. Fields drop in order, so the write ends before the next one can begin.
pub struct HandleGuard<'a> {
    _writing: Writing<'a>,
    handle: MutexGuard<'a, WriteHandle>,
}

impl Deref for HandleGuard<'_> {
    type Target = WriteHandle;

    fn deref(&self) -> &WriteHandle {
        &self.handle
    }
}

impl DerefMut for HandleGuard<'_> {
    fn deref_mut(&mut self) -> &mut WriteHandle {
        &mut self.handle
    }
}

/// The queue to the writing thread. Dropping it lets the thread finish the queue and waits for it.
pub struct Writer {
    queue: Arc<Queue<Job>>,
    thread: Option<JoinHandle<()>>,
    shared: Arc<Shared>,
    pub io: Arc<IoState>,
}

/// The state that the writer thread shares with callers.
struct Shared {
    handle: Mutex<WriteHandle>,
    read_cache: ReadCache,
    last_entry: Mutex<Option<IndexedEntry>>,
}

impl Writer {
    pub fn start(
        path: &Path,
        connection: Connection,
        role: Role,
        checkpointer: Arc<WalCheckpointer>,
    ) -> Result<Self, StoreError> {
        let spawn_error = |e| StoreError::Unavailable { detail: format!("cannot start a thread: {e}") };
        let wal_thread = WalCheckpointThread::start(checkpointer.clone()).map_err(spawn_error)?;
        let handle = Mutex::new(WriteHandle { wal_thread, connection, role, memo: Memo::default() });
        let shared = Arc::new(Shared { handle, read_cache: ReadCache::default(), last_entry: Mutex::default() });
        let queue = Queue::new();
        let io = Arc::<IoState>::default();
        let files = StoreFiles::new(path)?;
        let worker = Worker { queue: queue.clone(), shared: shared.clone(), checkpointer, io: io.clone(), files };
        let thread =
            std::thread::Builder::new().name("tally-store".into()).spawn(move || worker.run()).map_err(spawn_error)?;
        Ok(Self { queue, thread: Some(thread), shared, io })
    }

    /// Locks the connection between two group commits. A panic rolls back its transaction.
    pub fn handle(&self) -> HandleGuard<'_> {
        let mut handle = self.shared.handle.lock();
        handle.memo = Memo::default();
        HandleGuard { _writing: self.shared.read_cache.begin_write(Affected::Any), handle }
    }

    /// The write connection, for one short read, unless it is in use or a failed rollback has left changes in it.
    pub fn idle_connection(&self) -> Option<MappedMutexGuard<'_, Connection>> {
        let handle = self.shared.handle.try_lock().filter(|handle| handle.connection.is_autocommit())?;
        Some(MutexGuard::map(handle, |handle| &mut handle.connection))
    }

    pub fn read_cache(&self) -> &ReadCache {
        &self.shared.read_cache
    }

    pub fn last_entry(&self) -> Option<IndexedEntry> {
        self.shared.last_entry.lock().clone()
    }

    pub fn set_scheduler(&self, scheduler: Box<dyn Scheduler>) {
        self.queue.scheduler.get_or_init(|| scheduler);
    }

    /// Queues a write batch immediately. The future completes when the batch is durable or refused.
    pub fn commit(&self, batch: WriteBatch) -> Pending<Result<Committed, StoreError>> {
        self.enqueue(Work::Batch(batch))
    }

    /// Queues the next step of the [`compaction`], in the same way as a write batch.
    pub fn compact_next(&self) -> Pending<Result<(), StoreError>> {
        let step = self.enqueue(Work::CompactionStep);
        Box::pin(async move { step.await.map(|_| ()) })
    }

    fn enqueue(&self, work: Work) -> Pending<Result<Committed, StoreError>> {
        let (reply, receiver) = oneshot::channel();
        let sent = self.queue.push(Job { work, reply });
        Box::pin(async move {
            sent.map_err(|what| StoreError::Unavailable { detail: what.into() })?;
            receiver.await.unwrap_or_else(|_| Err(StoreError::Unavailable { detail: WRITER_DIED.into() }))
        })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.queue.close();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the store's writer thread panicked");
        }
    }
}

/// The state of the writer thread.
struct Worker {
    queue: Arc<Queue<Job>>,
    shared: Arc<Shared>,
    checkpointer: Arc<WalCheckpointer>,
    io: Arc<IoState>,
    files: StoreFiles,
}

impl Drop for Worker {
    /// After a panic, this fails the queued batches and all later ones.
    fn drop(&mut self) {
        self.queue.close();
        while !self.queue.take_group().is_empty() {}
    }
}

impl Worker {
    fn run(&self) {
        loop {
            match self.queue.wait() {
                Next::Write => self.write(),
                Next::Probe => self.probe(),
                Next::Stop => return,
            }
            self.io.end_write();
        }
    }

    fn write(&self) {
        // A comparison of replicas holds the connection while it appends to the journal. A slow lookup reports itself.
        self.io.begin_write(Target::Journal);
        let mut handle = self.shared.handle.lock();
        self.io.begin_write(Target::Disk);
        let (batches, replies): (Vec<_>, Vec<_>) =
            self.queue.take_group().into_iter().map(|job| (job.work, job.reply)).unzip();
        let writing = self.shared.read_cache.begin_write(Affected::by(batches.iter().flat_map(Work::writes)));
        let outcome = match self.checkpointer.fatal_error() {
            Some(e) => Err(e.clone().into()),
            // The files are checked after the commit, so that no write that follows their deletion is acknowledged.
            None => write_group(&mut handle, &self.shared.read_cache, &batches, &self.io)
                .and_then(|results| self.check_files().map(|()| results)),
        };
        drop(writing);
        let results = outcome.unwrap_or_else(|failure| {
            tracing::error!(error = %failure.error, steps = batches.len(), "a group of write batches was not written");
            self.record_failure(&failure);
            batches.iter().map(|_| Err(failure.error.clone())).collect()
        });
        // A batch without log entries may change nothing, and then succeeds even on a full disk.
        if let Some(entry) = last_entry(&batches, &results) {
            *self.shared.last_entry.lock() = Some(entry);
            self.io.set_write_error(None);
        }
        self.answer(replies, results);
        handle.wal_thread.after_commit();
    }

    fn answer(&self, replies: Vec<Reply>, results: Outcomes) {
        // Each reply from this thread could wake one of the runtime's threads, so a group's replies travel together.
        let scheduler = self.queue.scheduler.get().filter(|_| replies.len() > 1);
        let send_all = move || {
            for (reply, result) in replies.into_iter().zip(results) {
                // A caller that has stopped waiting can read the outcome from the store.
                let _gone = reply.send(result);
            }
        };
        match scheduler {
            Some(scheduler) => scheduler.spawn(Task::new(send_all)),
            None => send_all(),
        }
    }

    fn probe(&self) {
        self.io.begin_write(Target::Disk);
        if let Some(error) = self.checkpointer.fatal_error() {
            self.io.set_write_error(Some(error.to_string()));
        } else if let Err(failure) = self.check_files() {
            self.record_failure(&failure);
        } else if self.io.status().write_error.is_none() {
            self.files.probe();
        } else if self.files.accepts_data() {
            self.io.set_write_error(None);
        }
    }

    fn check_files(&self) -> Result<(), Failure> {
        self.files.check_in_place().map_err(|error| {
            self.io.set_files_lost();
            Failure { error, fatal: true }
        })
    }

    fn record_failure(&self, failure: &Failure) {
        self.io.set_write_error(Some(failure.error.to_string()));
        if failure.fatal {
            self.checkpointer.stop(failure.error.clone());
        }
    }
}

/// The last audit log entry that a group has committed.
fn last_entry(batches: &[Work], results: &Outcomes) -> Option<IndexedEntry> {
    batches.iter().zip(results).rev().find_map(|(batch, result)| {
        let (last, earlier) = batch.log_entries().split_last()?;
        Some((result.as_ref().ok()?.first_entry + earlier.len() as u64, last.as_slice().into()))
    })
}
