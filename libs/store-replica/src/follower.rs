//! A replica that is not the owner. It keeps its copy up to date, and takes the lease when it expires.

use crate::cipher::fresh_id;
use crate::database::Session;
use crate::lease::{self, LEASE, Lease};
use crate::snapshot::{self, Scratch};
use crate::status::{self, REPORT_EVERY};
use crate::{Ownership, Replica, ReplicaError, journal, owner};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::ports::store::tokens::Vault as _;
use tally_store::SqliteStore;
use tally_store::replica::{Position, SCHEMA, Standing, Term};

/// The polling interval of a command that waits for the lease.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// How long a card that was shredded may stay in the write-ahead log of a follower's file.
const EMPTY_LOG_EVERY: Duration = Duration::from_secs(10);

/// A follower replica.
pub struct Follower {
    replica: Arc<Replica>,
    session: Session,
    listeners: Vec<u8>,
    reported: Option<Instant>,
    emptied: Instant,
}

/// The outcome of one round.
pub enum Turn {
    /// Another replica is the owner, or none is.
    Follows(Following),
    /// This replica is the owner, and its store accepts write batches.
    Owns(Ownership),
}

/// A follower's state after a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Following {
    /// Its copy lacks entries, so the next round should start immediately.
    Behind(Option<Holder>),
    /// Its copy has all that was written before this round.
    Level(Holder),
    /// Nobody is the owner just now.
    Vacant,
    /// There is no owner, and this replica must not take over. The named replica has entries that the database has
    /// lost.
    Shorter(String),
    /// Nobody is the owner, and this program is older than the store's schema.
    TooOld,
}

impl Following {
    /// The owner, if there is one.
    pub fn holder(&self) -> Option<&Holder> {
        match self {
            Self::Behind(holder) => holder.as_ref(),
            Self::Level(holder) => Some(holder),
            Self::Vacant | Self::Shorter(_) | Self::TooOld => None,
        }
    }
}

/// The replica that holds the lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// Its term.
    pub term: Term,
    /// Its address, as the database says.
    pub address: String,
    /// The listeners that it passed to [`Follower::new`], authenticated by the journal key.
    pub listeners: Vec<u8>,
}

impl Follower {
    /// Starts following. If this replica becomes the owner, `listeners` is announced to the others.
    pub fn new(replica: Arc<Replica>, listeners: Vec<u8>) -> Self {
        Self {
            session: replica.settings.database.session(),
            replica,
            listeners,
            reported: None,
            emptied: Instant::now(),
        }
    }

    /// Applies some entries, and takes the lease if it is free.
    ///
    /// # Errors
    /// [`ReplicaError`]; after one [of the database](ReplicaError::is_of_database) the next round may succeed.
    pub fn round(&mut self) -> Result<Turn, ReplicaError> {
        let (session, replica) = (&mut self.session, &*self.replica);
        let lease = lease::read(session)?;
        lease.check(replica)?;
        let is_level = catch_up(session, replica, &replica.store, lease.head)?;
        let own = snapshot::position(&replica.store)?;
        if lease.is_new_server || lease.is_over || self.reported.is_none_or(|at| at.elapsed() >= REPORT_EVERY) {
            status::report(session, replica, own)?;
            self.reported = Some(Instant::now());
        }
        if self.emptied.elapsed() >= EMPTY_LOG_EVERY {
            // The error can be ignored. A blocking reader will be gone next time, and a failing disk will fail the next
            // round.
            let _in_use = replica.store.forget();
            self.emptied = Instant::now();
        }
        if lease.is_new_server {
            lease::note_server(session)?;
        }
        Ok(Turn::Follows(match holder(replica, &lease) {
            holder if !is_level => Following::Behind(holder),
            Some(holder) => Following::Level(holder),
            None if !lease.is_over || lease.is_new_server => Following::Vacant,
            None if replica.store.schema()? > SCHEMA => Following::TooOld,
            None => return self.take(lease.head, own),
        }))
    }

    fn take(&mut self, head: Position, own: Position) -> Result<Turn, ReplicaError> {
        let (session, replica, term) = (&mut self.session, &self.replica, Term(fresh_id()?));
        let (listeners, asked) =
            (replica.key.seal(&lease::listeners_context(term), self.listeners.clone())?, owner::now());
        if !lease::take(session, (term, &replica.settings.address, &listeners), head, own)? {
            return Ok(Turn::Follows(status::longer(session, own)?.map_or(Following::Vacant, Following::Shorter)));
        }
        let ownership = Ownership::begin(replica.clone(), term, asked)?;
        if own != head {
            tracing::error!(
                from = head.seq + 1,
                to = own.seq,
                "the database has lost entries; this replica is restoring them"
            );
            snapshot::make(session, replica, term, &|| ownership.check())?;
        }
        replica.store.own(term, ownership.journal())?;
        Ok(Turn::Owns(ownership))
    }

    /// Becomes the owner for a command, while no replica is running. Waits for a dead owner's lease to expire.
    ///
    /// # Errors
    /// [`ReplicaError::Held`] while a replica is the owner; as [`Self::round`].
    pub fn take_over(mut self) -> Result<Ownership, ReplicaError> {
        let mut until = Instant::now() + LEASE + REPORT_EVERY;
        loop {
            match self.round()? {
                Turn::Owns(ownership) => return Ok(ownership),
                Turn::Follows(Following::Behind(None)) => until = Instant::now() + LEASE + REPORT_EVERY,
                Turn::Follows(Following::Shorter(replica)) => return Err(ReplicaError::Longer { replica }),
                Turn::Follows(Following::TooOld) => return Err(ReplicaError::TooOld),
                Turn::Follows(following) if Instant::now() > until => {
                    let holder = following.holder().map_or("another replica", |holder| &holder.address);
                    return Err(ReplicaError::Held { holder: holder.into() });
                }
                Turn::Follows(_) => std::thread::sleep(ASK_EVERY),
            }
        }
    }
}

fn holder(replica: &Replica, lease: &Lease) -> Option<Holder> {
    let term = lease.term.filter(|_| !lease.is_over)?;
    let listeners = replica.key.open(&lease::listeners_context(term), lease.listeners.clone())?;
    Some(Holder { term, address: lease.holder.clone(), listeners })
}

/// Advances `store` towards `head`. Returns whether it has reached or passed it.
pub fn catch_up(
    session: &mut Session,
    replica: &Replica,
    store: &SqliteStore,
    head: Position,
) -> Result<bool, ReplicaError> {
    let own = match store.standing()? {
        Standing::Alone => return Err(ReplicaError::OwnStore),
        Standing::Empty => return take_snapshot(session, replica, store, None).map(|()| false),
        Standing::Replica(_) if store.has(head)? => return Ok(true),
        Standing::Replica(own) if own.seq >= head.seq => return Err(ReplicaError::TwoHistories { seq: own.seq }),
        Standing::Replica(own) => own,
    };
    let entries = journal::read(session, &replica.key, own.seq, head.seq)?;
    match entries.first() {
        None => take_snapshot(session, replica, store, Some(own))?,
        Some(next) if next.after != own => return Err(ReplicaError::TwoHistories { seq: own.seq }),
        Some(_) => store.follow(&entries)?,
    }
    Ok(store.has(head)?)
}

/// Replaces a copy at position `own` with the newest snapshot, provided that the snapshot contains everything in the
/// copy.
fn take_snapshot(
    session: &mut Session,
    replica: &Replica,
    store: &SqliteStore,
    own: Option<Position>,
) -> Result<(), ReplicaError> {
    let newest = snapshot::newest(session)?.filter(|newest| own.is_none_or(|own| newest.seq > own.seq));
    let lacks = || own.map_or_else(|| "its snapshot".into(), |own| format!("entry {}", own.seq + 1));
    let newest = newest.ok_or_else(|| ReplicaError::Damaged { what: lacks() })?;
    tracing::info!(entry = newest.seq, "fetching a snapshot of the store");
    let scratch = Scratch::new(replica, "snapshot-in")?;
    snapshot::fetch(session, replica, &newest, &scratch)?;
    if let Some(own) = own
        && !scratch.open()?.has(own)?
    {
        return Err(ReplicaError::TwoHistories { seq: own.seq });
    }
    Ok(store.take_copy(&scratch.file())?)
}
