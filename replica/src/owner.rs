//! The replica that holds the lease: its appends, and a thread that looks after the database meanwhile.

use crate::database::Session;
use crate::lease::{self, LEASE};
use crate::status::{self, REPORT_EVERY};
use crate::{JournalKey, Replica, ReplicaError, Status, journal, snapshot};
use rustix::time::{ClockId, clock_gettime};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tally_domain::ports::store::StoreError;
use tally_store::replica::{Entry, Journal, Position, Term};

/// Pause before an append is tried a third time, and each time after that. The second try follows at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An append that takes longer is logged: the disk is slow, or the standby is away.
const SLOW: Duration = Duration::from_secs(1);

/// Pause after a snapshot that has failed: each try copies the whole store.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(60);

/// Why a replica is no longer the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    /// Another has the lease.
    #[error("another replica has taken over")]
    Replaced,
    /// The database has failed over to a copy that lacks commits.
    #[error("the database has lost entries that it had confirmed")]
    CommitsLost,
    /// The lease has run out. Another replica may have it, and callers must find that one.
    #[error("it has written nothing to the database for as long as a lease lasts")]
    Expired,
    /// It has let go.
    #[error("it stops")]
    Released,
}

/// Milliseconds since the machine started. Unlike [`Instant`] it goes on while the machine is suspended.
pub(crate) fn now() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    (time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).cast_unsigned()
}

/// What the writer, the keeper and the node share.
struct Held {
    term: Term,
    /// When the last statement that renewed the lease was sent.
    renewed: AtomicU64,
    lost: OnceLock<Loss>,
    /// The keeper renews the lease. Afterwards only steps do, so that a node whose work hangs loses it.
    starting: AtomicBool,
    appends: AtomicU64,
    status: Mutex<Status>,
}

impl Held {
    fn check(&self) -> Result<(), ReplicaError> {
        if u128::from(now().saturating_sub(self.renewed.load(Ordering::Relaxed))) >= LEASE.as_millis() {
            self.lose(Loss::Expired);
        }
        self.lost.get().map_or(Ok(()), |loss| Err(ReplicaError::Lost(*loss)))
    }

    fn lose(&self, loss: Loss) -> ReplicaError {
        ReplicaError::Lost(*self.lost.get_or_init(|| loss))
    }
}

/// The lease, while this replica holds it. Dropping it lets another take over at once; the store then writes no more.
pub struct Ownership {
    held: Arc<Held>,
    replica: Arc<Replica>,
    keeper: Option<JoinHandle<()>>,
}

impl Ownership {
    pub(crate) fn begin(replica: Arc<Replica>, term: Term, asked: u64) -> Result<Self, ReplicaError> {
        let (lost, appends, status) = Default::default();
        let held = Arc::new(Held { term, renewed: asked.into(), lost, starting: true.into(), appends, status });
        let (shared, kept) = (held.clone(), replica.clone());
        let keeper = std::thread::Builder::new().name("tally-lease".into()).spawn(move || keep(&shared, &kept));
        Ok(Self { held, replica, keeper: Some(keeper.map_err(|_| ReplicaError::System { what: "thread" })?) })
    }

    pub(crate) fn term(&self) -> Term {
        self.held.term
    }

    pub(crate) fn journal(&self) -> Box<dyn Journal> {
        let session = self.replica.settings.database.session();
        Box::new(Appender { held: self.held.clone(), key: self.replica.key.clone(), session })
    }

    /// The replica.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// From now on only steps renew the lease: the node commits one, if only an empty one, several times in a [`LEASE`].
    pub fn serves(&self) {
        self.held.starting.store(false, Ordering::Relaxed);
    }

    /// Checks that this replica is still the owner, as far as it knows. Safety does not rest on this, but on the term in
    /// each append.
    ///
    /// # Errors
    /// [`ReplicaError::Lost`], from then on.
    pub fn check(&self) -> Result<(), ReplicaError> {
        self.held.check()
    }

    /// Entries that this replica has appended in this term.
    pub fn appends(&self) -> u64 {
        self.held.appends.load(Ordering::Relaxed)
    }

    /// Replicas and database, as of the last second.
    pub fn status(&self) -> Status {
        self.held.status.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Ends the ownership now, for all that share it. Blocks until the database knows, or has not answered.
    pub fn release(&self) {
        if self.held.lost.set(Loss::Released).is_ok() {
            // On a thread of its own, because the caller's may be a runtime's.
            let release = || lease::release(&mut self.replica.settings.database.session(), self.held.term);
            if let Ok(Err(error)) = std::thread::scope(|scope| scope.spawn(release).join()) {
                tracing::warn!(%error, "the lease is not given back; another replica takes over when it has run out");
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
                tracing::error!("the thread that keeps the lease had died");
            }
        }
    }
}

/// Reports, reads the status, and starts snapshots, until the ownership ends.
fn keep(held: &Held, replica: &Replica) {
    let (mut session, mut failing) = (replica.settings.database.session().observing(), false);
    std::thread::scope(|scope| {
        let mut snapshots = None;
        while held.check().is_ok() {
            let outcome = look_after(&mut session, held, replica);
            if let (Err(error), false, None) = (&outcome, failing, held.lost.get()) {
                tracing::warn!(%error, "the state of the replicas is not known");
            }
            failing = outcome.is_err();
            if !held.starting.load(Ordering::Relaxed) {
                snapshots.get_or_insert_with(|| scope.spawn(|| make_snapshots(held, replica)));
            }
            std::thread::park_timeout(REPORT_EVERY);
        }
        snapshots.iter().for_each(|thread| thread.thread().unpark());
    });
}

fn look_after(session: &mut Session, held: &Held, replica: &Replica) -> Result<(), ReplicaError> {
    if held.starting.load(Ordering::Relaxed) {
        let asked = now();
        if !lease::renew(session, held.term, None)? {
            return Err(held.lose(Loss::Replaced));
        }
        held.renewed.fetch_max(asked, Ordering::Relaxed);
    }
    status::report(session, replica, snapshot::position(&replica.store)?)?;
    lease::note_server(session)?;
    let status = status::read(session, replica)?;
    *held.status.lock().unwrap_or_else(PoisonError::into_inner) = status;
    Ok(())
}

fn make_snapshots(held: &Held, replica: &Replica) {
    let mut session = replica.settings.database.session();
    while held.check().is_ok() {
        let mut pause = REPORT_EVERY;
        // A database that does not answer is the keeper's to tell.
        if snapshot::is_due(&mut session, replica).unwrap_or(false)
            && let Err(error) = snapshot::make(&mut session, replica, held.term, &|| held.check())
            && held.check().is_ok()
        {
            tracing::warn!(%error, "no snapshot is made; the journal grows until one is");
            pause = SNAPSHOT_RETRY;
        }
        std::thread::park_timeout(pause);
    }
}

/// The journal as the store's writing thread has it.
struct Appender {
    held: Arc<Held>,
    key: Arc<JournalKey>,
    session: Session,
}

impl Appender {
    /// Goes on until the journal is known to end at `head`, or the ownership is over. A caller's deadline has no say in
    /// this: giving up would leave it open whether the entry is there. `sealed` is that entry, if it is new.
    fn settle(&mut self, head: Position, sealed: Option<&[u8]>) -> Result<(), ReplicaError> {
        let (began, mut tries) = (Instant::now(), 0_u32);
        loop {
            self.held.check()?;
            let asked = now();
            match self.try_once(head, sealed) {
                Ok(true) => {
                    self.held.renewed.fetch_max(asked, Ordering::Relaxed);
                    break;
                }
                Ok(false) => {}
                Err(error @ ReplicaError::Lost(_)) => return Err(error),
                Err(error) if tries == 1 => tracing::warn!(%error, "an append is tried again"),
                Err(_) => {}
            }
            tries += 1;
            if tries > 1 {
                std::thread::sleep(RETRY_PAUSE);
            }
        }
        if began.elapsed() > SLOW {
            tracing::warn!(ms = began.elapsed().as_millis(), "an append was slow");
        }
        Ok(())
    }

    fn try_once(&mut self, head: Position, sealed: Option<&[u8]>) -> Result<bool, ReplicaError> {
        let (session, term) = (&mut self.session, self.held.term);
        // If the append adds nothing, an earlier try may have.
        if sealed.map_or(Ok(false), |sealed| journal::append(session, head, sealed))?
            || lease::renew(session, term, Some(head.seq))?
        {
            return Ok(true);
        }
        let lease = lease::read(session)?;
        if lease.head.seq + u64::from(sealed.is_some()) < head.seq {
            return Err(self.held.lose(Loss::CommitsLost));
        }
        if lease.term != Some(term) {
            return Err(self.held.lose(Loss::Replaced));
        }
        Ok(false)
    }
}

fn unavailable(error: ReplicaError) -> StoreError {
    StoreError::Unavailable { what: error.to_string() }
}

impl Journal for Appender {
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        let sealed = journal::seal(&self.key, entry).map_err(unavailable)?;
        self.settle(entry.position(), Some(&sealed)).map_err(unavailable)?;
        self.held.appends.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn confirm(&mut self, head: Position) -> Result<(), StoreError> {
        self.settle(head, None).map_err(unavailable)
    }
}
