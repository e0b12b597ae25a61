//! The replica that holds the lease: its appends, and a keeper thread that maintains the database in the background.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database. The lease is the time-limited
//! right to be the owner.

mod maintenance;

use crate::database::Session;
use crate::status::{self, REPORT_INTERVAL, SnapshotWatch};
use crate::{JournalKey, Replica, ReplicaError, Status, journal, lease, snapshot};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tally_ports::store::StoreError;
use tally_store::replica::{Entry, Journal, Position, Term};

/// The pause before the third and later attempts at an append. The second attempt follows immediately.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An append that takes longer is logged, because the disk is slow or the standby is unreachable.
const SLOW_APPEND: Duration = Duration::from_secs(1);

/// Why a replica is no longer the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LeaseLoss {
    /// Another replica holds the lease.
    #[error("another replica has taken over")]
    Replaced,
    /// The database has failed over to a copy that lacks commits.
    #[error("the database has lost committed journal entries")]
    CommitsLost,
    /// The lease has run out. Another replica may now be the owner, and requests must go to that replica.
    #[error("its lease expired because it has not written to the database for too long")]
    Expired,
    /// This replica released the lease.
    #[error("it is shutting down")]
    Released,
}

/// Milliseconds since boot. Unlike [`Instant`], this clock keeps running while the machine is suspended.
pub(crate) fn boot_time_ms() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    (time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).cast_unsigned()
}

/// The state shared by the writer, the keeper thread and the node.
struct LeaseState {
    term: Term,
    lease: Duration,
    /// When the last statement that renewed the lease was sent.
    renewed_at: AtomicU64,
    loss: OnceLock<LeaseLoss>,
    /// True during startup, while the keeper thread renews the lease. Afterwards only write batches renew it, so that a
    /// hung node loses it.
    starting: AtomicBool,
    appends: AtomicU64,
    status: Mutex<Status>,
    maintenance_error: Mutex<Option<String>>,
}

impl LeaseState {
    fn check(&self) -> Result<(), ReplicaError> {
        if u128::from(boot_time_ms().saturating_sub(self.renewed_at.load(Ordering::Relaxed))) >= self.lease.as_millis()
        {
            self.record_loss(LeaseLoss::Expired);
        }
        self.loss.get().map_or(Ok(()), |loss| Err(ReplicaError::LeaseLost(*loss)))
    }

    fn record_loss(&self, loss: LeaseLoss) -> ReplicaError {
        ReplicaError::LeaseLost(*self.loss.get_or_init(|| loss))
    }
}

/// The lease, while this replica holds it. Dropping it stops the store's writes and lets another replica take over
/// immediately.
pub struct Ownership {
    state: Arc<LeaseState>,
    replica: Arc<Replica>,
    keeper: Option<JoinHandle<()>>,
}

impl Ownership {
    pub(crate) fn begin(replica: Arc<Replica>, term: Term, sent_at: u64) -> Result<Self, ReplicaError> {
        let (lost, appends, status) = Default::default();
        let state = Arc::new(LeaseState {
            term,
            lease: replica.settings.lease,
            maintenance_error: Mutex::default(),
            renewed_at: sent_at.into(),
            loss: lost,
            starting: true.into(),
            appends,
            status,
        });
        let shared = state.clone();
        let thread_replica = replica.clone();
        let keeper =
            std::thread::Builder::new().name("tally-lease".into()).spawn(move || run_keeper(&shared, &thread_replica));
        Ok(Self {
            state,
            replica,
            keeper: Some(keeper.map_err(|e| ReplicaError::System { what: format!("thread: {e}") })?),
        })
    }

    pub(crate) fn term(&self) -> Term {
        self.state.term
    }

    pub(crate) fn journal(&self) -> Box<dyn Journal> {
        let session = self.replica.settings.database.session();
        Box::new(Appender { state: self.state.clone(), key: self.replica.key.clone(), session })
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Ends startup. From now on only write batches renew the lease, so the node commits one, even if empty, several
    /// times per lease.
    pub fn end_startup(&self) {
        self.state.starting.store(false, Ordering::Relaxed);
    }

    /// Checks that this replica is still the owner, as far as it knows. Safety does not rest on this, but on the term
    /// in each append.
    ///
    /// # Errors
    /// [`ReplicaError::LeaseLost`], from then on.
    pub fn check(&self) -> Result<(), ReplicaError> {
        self.state.check()
    }

    /// Entries with write batches that this replica has appended in this term.
    pub fn appends(&self) -> u64 {
        self.state.appends.load(Ordering::Relaxed)
    }

    /// The status of the replicas and the database, refreshed every second.
    pub fn status(&self) -> Status {
        let maintenance_error = self.state.maintenance_error.lock().clone();
        Status { maintenance_error, ..self.state.status.lock().clone() }
    }

    /// Ends the ownership for everything that shares it. Blocks until the database confirms or times out.
    pub fn release(&self) {
        if self.state.loss.set(LeaseLoss::Released).is_ok() {
            // Use a separate thread, because the caller's may belong to an asynchronous runtime.
            let release = || lease::release(&mut self.replica.settings.database.session(), self.state.term);
            if let Ok(Err(error)) = std::thread::scope(|scope| scope.spawn(release).join()) {
                tracing::warn!(%error, "cannot release the lease; another replica takes over when it expires");
            }
        }
    }
}

impl Drop for Ownership {
    fn drop(&mut self) {
        self.release();
        if let Some(keeper) = self.keeper.take() {
            keeper.thread().unpark();
            if keeper.join().is_err() {
                tracing::error!("the lease keeper thread panicked");
            }
        }
    }
}

/// Reports, reads the status, and starts the maintenance thread, until the ownership ends.
fn run_keeper(state: &LeaseState, replica: &Replica) {
    let mut session = replica.settings.database.session().without_pinned_commit_mode();
    let mut failing = false;
    std::thread::scope(|scope| {
        let mut watch = SnapshotWatch::default();
        let mut maintainer = None;
        while state.check().is_ok() {
            let outcome = renew_and_report(&mut session, state, replica, &mut watch);
            if let (Err(error), false, None) = (&outcome, failing, state.loss.get()) {
                tracing::warn!(%error, "cannot read the status of the replicas");
            }
            match &outcome {
                Err(ReplicaError::NotDurable(risk)) => state.status.lock().durability_risk = Some(risk.clone()),
                // One failure is usually a closed connection, which the next round replaces.
                Err(error) if failing => state.status.lock().read_error = Some(error.to_string()),
                _ => {}
            }
            failing = outcome.is_err();
            if !state.starting.load(Ordering::Relaxed) {
                maintainer.get_or_insert_with(|| scope.spawn(|| maintenance::run(state, replica)));
            }
            std::thread::park_timeout(REPORT_INTERVAL);
        }
        maintainer.iter().for_each(|thread| thread.thread().unpark());
    });
}

fn renew_and_report(
    session: &mut Session,
    state: &LeaseState,
    replica: &Replica,
    watch: &mut SnapshotWatch,
) -> Result<(), ReplicaError> {
    if state.starting.load(Ordering::Relaxed) {
        let sent_at = boot_time_ms();
        if !lease::renew(session, state.term, None, state.lease)? {
            return Err(state.record_loss(LeaseLoss::Replaced));
        }
        state.renewed_at.fetch_max(sent_at, Ordering::Relaxed);
    }
    status::report(session, replica, snapshot::position(&replica.store)?, None)?;
    lease::record_server(session, true)?;
    let status = status::read(session, replica, watch)?;
    *state.status.lock() = status;
    Ok(())
}

/// The journal handle of the store's writer thread.
struct Appender {
    state: Arc<LeaseState>,
    key: Arc<JournalKey>,
    session: Session,
}

impl Appender {
    /// Retries until the journal is known to end at `head`, or the ownership is lost. The caller's deadline is ignored,
    /// because giving up would leave it unknown whether the entry was written. `sealed` is the encrypted entry, if it
    /// is new. Without `renewal`, the lease ends when it would have ended anyway.
    fn append_with_retry(
        &mut self,
        head: Position,
        sealed: Option<&[u8]>,
        renewal: Option<Duration>,
    ) -> Result<(), ReplicaError> {
        let started_at = Instant::now();
        let mut tries = 0_u32;
        loop {
            self.state.check()?;
            let sent_at = boot_time_ms();
            match self.try_once(head, sealed, renewal) {
                Ok(true) if renewal.is_none() => break,
                Ok(true) => {
                    self.state.renewed_at.fetch_max(sent_at, Ordering::Relaxed);
                    break;
                }
                Ok(false) => {}
                Err(error @ ReplicaError::LeaseLost(_)) => return Err(error),
                Err(error) if tries == 1 => tracing::warn!(%error, "retrying a journal append"),
                Err(_) => {}
            }
            tries += 1;
            if tries > 1 {
                std::thread::sleep(RETRY_PAUSE);
            }
        }
        if started_at.elapsed() > SLOW_APPEND {
            tracing::warn!(ms = started_at.elapsed().as_millis(), "a journal append was slow");
        }
        Ok(())
    }

    fn try_once(
        &mut self,
        head: Position,
        sealed: Option<&[u8]>,
        renewal: Option<Duration>,
    ) -> Result<bool, ReplicaError> {
        let session = &mut self.session;
        let term = self.state.term;
        // If the append adds nothing, an earlier attempt may already have written the entry. The renewal succeeds only
        // if the journal ends at `head`.
        if sealed.map_or(Ok(false), |sealed| journal::append(session, head, sealed, renewal))?
            || lease::renew(session, term, Some(head.seq), self.state.lease)?
        {
            return Ok(true);
        }
        let lease = lease::read(session)?;
        if lease.head.seq + u64::from(sealed.is_some()) < head.seq {
            return Err(self.state.record_loss(LeaseLoss::CommitsLost));
        }
        if lease.term != Some(term) {
            return Err(self.state.record_loss(LeaseLoss::Replaced));
        }
        Ok(false)
    }
}

fn unavailable(error: ReplicaError) -> StoreError {
    StoreError::Unavailable { detail: error.to_string() }
}

impl Journal for Appender {
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        let sealed = journal::seal(&self.key, entry).map_err(unavailable)?;
        self.append_with_retry(entry.position(), Some(&sealed), Some(self.state.lease)).map_err(unavailable)?;
        self.state.appends.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// A comparison can take hours, and must not keep the lease for a node that hangs.
    fn append_digest(&mut self, entry: &Entry) -> Result<(), StoreError> {
        let sealed = journal::seal(&self.key, entry).map_err(unavailable)?;
        self.append_with_retry(entry.position(), Some(&sealed), None).map_err(unavailable)
    }

    fn confirm(&mut self, head: Position) -> Result<(), StoreError> {
        self.append_with_retry(head, None, Some(self.state.lease)).map_err(unavailable)
    }
}
