//! The single writer thread. It applies the queued write batches in one transaction, and answers once that is durable
//! on the local disk or in the replicas' journal.

use crate::apply::apply;
use crate::checkpointer::{Background, Checkpointer, failed_fsync};
use crate::replica::changes::Changes;
use crate::replica::{Entry, Journal, Position, Term, history};
use crate::sql::{begin_anew, engine, is_failed_fsync};
use futures_channel::oneshot;
use rusqlite::{Connection, Transaction, TransactionBehavior};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use tally_domain::ports::Pending;
use tally_domain::ports::store::{Committed, Step, StoreError};

/// Maximum number of queued write batches. A longer queue means that the disk is far behind, and it is better to fail
/// early.
const QUEUE_MAX: usize = 1024;

/// Maximum number of write batches per transaction. This amortizes the fsync while bounding how many batches one
/// failure affects.
const GROUP_MAX: usize = 256;

struct Job {
    step: Step,
    answer: oneshot::Sender<Result<Committed, StoreError>>,
}

/// The write connection, used by one thread at a time.
pub struct Pen {
    pub background: Background,
    pub connection: Connection,
    pub role: Role,
}

/// The store's role in replication.
pub enum Role {
    /// This store is the node's only one.
    Alone,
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

impl Pen {
    /// Runs `work` in a transaction, bypassing the queue and the journal.
    pub fn transact<T>(&mut self, work: impl FnOnce(&Connection) -> Result<T, StoreError>) -> Result<T, StoreError> {
        let tx = self.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(engine)?;
        let done = work(&tx)?;
        tx.commit().map(|()| done).map_err(engine)
    }
}

/// The queue to the writing thread. Dropping it lets the thread finish the queue and waits for it.
pub struct Writer {
    queue: Option<SyncSender<Job>>,
    thread: Option<JoinHandle<()>>,
    pen: Arc<Mutex<Pen>>,
}

impl Writer {
    /// Starts the thread with its connection.
    pub fn start(connection: Connection, role: Role, checkpointer: Arc<Checkpointer>) -> Result<Self, StoreError> {
        let no_thread = |e| StoreError::Unavailable { what: format!("cannot start a thread: {e}") };
        let (queue, jobs) = sync_channel(QUEUE_MAX);
        let background = Background::start(checkpointer.clone()).map_err(no_thread)?;
        let pen = Arc::new(Mutex::new(Pen { background, connection, role }));
        let shared = pen.clone();
        let thread = std::thread::Builder::new()
            .name("tally-store".into())
            .spawn(move || write(&shared, &jobs, &checkpointer))
            .map_err(no_thread)?;
        Ok(Self { queue: Some(queue), thread: Some(thread), pen })
    }

    /// Locks the connection between two group commits. A panic rolls back its transaction, so mutex poisoning is
    /// ignored.
    pub fn pen(&self) -> MutexGuard<'_, Pen> {
        self.pen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a write batch immediately. The future completes when the batch is durable or refused.
    pub fn commit(&self, step: Step) -> Pending<Result<Committed, StoreError>> {
        let (answer, later) = oneshot::channel();
        let sent = match &self.queue {
            Some(queue) => queue.try_send(Job { step, answer }).map_err(|e| match e {
                TrySendError::Full(_) => "too many write batches are waiting for the disk",
                TrySendError::Disconnected(_) => GONE,
            }),
            None => Err(GONE),
        };
        Box::pin(async move {
            sent.map_err(|what| StoreError::Unavailable { what: what.into() })?;
            later.await.unwrap_or_else(|_| Err(StoreError::Unavailable { what: GONE.into() }))
        })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.queue.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the store's writer thread panicked");
        }
    }
}

const GONE: &str = "the writing thread has died; restart the node";

fn write(pen: &Mutex<Pen>, jobs: &Receiver<Job>, checkpointer: &Checkpointer) {
    while let Ok(first) = jobs.recv() {
        let mut pen = pen.lock().unwrap_or_else(PoisonError::into_inner);
        let (steps, answers): (Vec<_>, Vec<_>) =
            std::iter::once(first).chain(jobs.try_iter().take(GROUP_MAX - 1)).map(|job| (job.step, job.answer)).unzip();
        let outcome = match checkpointer.stopped() {
            Some(e) => Err(e.clone().into()),
            None => write_group(&mut pen, &steps),
        };
        let results = outcome.unwrap_or_else(|failure| {
            tracing::error!(error = %failure.error, steps = steps.len(), "a group of write batches was not written");
            if failure.fatal {
                checkpointer.stop(failure.error.clone());
            }
            steps.iter().map(|_| Err(failure.error.clone())).collect()
        });
        for (answer, result) in answers.into_iter().zip(results) {
            // A caller that has stopped waiting can read the outcome from the store.
            let _gone = answer.send(result);
        }
        pen.background.after_commit();
    }
}

/// The outcome of each write batch in a group.
type Outcomes = Vec<Result<Committed, StoreError>>;

/// A group that was not written. After a fatal failure nothing more is written.
struct Failure {
    error: StoreError,
    fatal: bool,
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self { error, fatal: false }
    }
}

fn write_group(pen: &mut Pen, steps: &[Step]) -> Result<Outcomes, Failure> {
    let mut tx = pen.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(engine)?;
    match &mut pen.role {
        Role::Alone => {
            let (results, ()) = write_steps(&mut tx, steps, |(), c, step| apply(c, step))?;
            tx.commit().map(|()| results).map_err(commit_failure)
        }
        Role::Follower => Err(StoreError::Unavailable { what: "this replica is not the owner".into() }.into()),
        Role::Owner(owner) => {
            let (results, changes) = write_steps(&mut tx, steps, |changes: &mut Changes, c, step| {
                changes.record(|| history::revise(c, step).and_then(|()| apply(c, step)))
            })?;
            // From here on, the journal may have an entry that this file lacks, and no other entry may reuse its
            // number.
            let committed = owner.publish(&tx, &changes).and_then(|()| tx.commit().map_err(engine));
            committed.map(|()| results).map_err(|error| Failure { error, fatal: true })
        }
    }
}

/// Applies the write batches that are not refused. Returns all outcomes and the notes that `apply` collected.
///
/// A savepoint copies every page that its batch changes, and nearly all batches succeed. The first pass therefore uses
/// none. If a batch is refused, the transaction restarts without it, and with a savepoint for each of the others.
fn write_steps<Notes: Default>(
    tx: &mut Transaction<'_>,
    steps: &[Step],
    apply: impl Fn(&mut Notes, &Connection, &Step) -> Result<Committed, StoreError>,
) -> Result<(Outcomes, Notes), StoreError> {
    let (mut notes, mut outcomes) = (Notes::default(), Vec::with_capacity(steps.len()));
    let refused =
        match steps.iter().try_for_each(|step| apply(&mut notes, tx, step).map(|done| outcomes.push(Ok(done)))) {
            Ok(()) => return Ok((outcomes, notes)),
            Err(e @ StoreError::Unavailable { .. }) => return Err(e),
            Err(refused) => refused,
        };
    begin_anew(tx)?;
    let (mut notes, left_out) = (Notes::default(), outcomes.len());
    let again = |(at, step)| match at == left_out {
        true => Ok(Err(refused.clone())),
        false => write_step(tx, |c| apply(&mut notes, c, step)),
    };
    Ok((steps.iter().enumerate().map(again).collect::<Result<_, _>>()?, notes))
}

/// A refused batch is rolled back alone. An engine failure fails the whole group, because SQLite may already have
/// rolled back the transaction.
fn write_step(
    tx: &mut Transaction<'_>,
    apply: impl FnOnce(&Connection) -> Result<Committed, StoreError>,
) -> Result<Result<Committed, StoreError>, StoreError> {
    let savepoint = tx.savepoint().map_err(engine)?;
    match apply(&savepoint) {
        Ok(committed) => savepoint.commit().map(|()| Ok(committed)).map_err(engine),
        Err(e @ StoreError::Unavailable { .. }) => Err(e),
        Err(e) => savepoint.finish().map(|()| Err(e)).map_err(engine),
    }
}

fn commit_failure(e: rusqlite::Error) -> Failure {
    if is_failed_fsync(&e) { Failure { error: failed_fsync(&e), fatal: true } } else { engine(e).into() }
}
