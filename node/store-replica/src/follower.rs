//! A replica that is not the owner. It keeps its copy up to date, and takes the lease when it expires.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database. The lease is the time-limited
//! right to be the owner. The listeners are opaque bytes that tell followers where the owner accepts connections. The
//! head is the journal's last entry.

use crate::cipher::fresh_id;
use crate::comparison::{CopyCheck, CopyState};
use crate::database::Session;
use crate::last_owner::{Search, TakeoverWait};
use crate::lease::{self, Lease, NEW_SERVER_WAIT};
use crate::snapshot::{self, ScratchDir};
use crate::status::{self, REPORT_INTERVAL};
use crate::{Ownership, Replica, ReplicaError, journal, owner};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_ports::store::tokens::Vault as _;
use tally_store::SqliteStore;
use tally_store::replica::{Position, ReplicationStatus, SCHEMA, Term};

/// The polling interval of a command that waits for the lease.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long erased card data may stay in the write-ahead log of a follower's file.
const WAL_TRUNCATE_INTERVAL: Duration = Duration::from_secs(10);

/// A follower whose disk has not answered the store's probe for this long leaves the lease to another replica.
const DISK_PROBE_MAX: Duration = Duration::from_secs(2);

pub struct Follower {
    replica: Arc<Replica>,
    session: Session,
    listeners: Vec<u8>,
    reported_at: Option<Instant>,
    truncated_at: Instant,
    copy_check: CopyCheck,
    copy: CopyState,
    /// The rest of the lease at the last poll, unless that poll may have extended it for a new server.
    lease_left: Option<Duration>,
    search: Search,
}

/// The outcome of one call of [`Follower::poll`].
pub enum PollOutcome {
    /// Another replica is the owner, or none is.
    Follows(FollowerState),
    /// This replica is the owner, and its store accepts write batches.
    Owns(Ownership),
}

/// A follower's state after a poll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowerState {
    /// Its copy lacks entries, so the next poll should start immediately.
    Behind(Option<LeaseHolder>),
    /// Its copy has every entry that was written before this poll.
    CaughtUp(LeaseHolder),
    /// Nobody is the owner just now.
    Vacant,
    /// There is no owner, and this replica must not take over. The named replica has entries that the database has
    /// lost.
    OtherReplicaAhead(String),
    /// Nobody is the owner, and this program is older than the store's schema.
    TooOld,
    /// Nobody is the owner, and this replica's copy differs from that of the last owner.
    CopyDiffers,
    /// The database has changed, and the last owner is not accounted for.
    Waits(TakeoverWait),
}

impl FollowerState {
    /// The owner, if there is one.
    pub fn holder(&self) -> Option<&LeaseHolder> {
        match self {
            Self::Behind(holder) => holder.as_ref(),
            Self::CaughtUp(holder) => Some(holder),
            Self::Vacant | Self::OtherReplicaAhead(_) | Self::TooOld | Self::CopyDiffers | Self::Waits(_) => None,
        }
    }
}

/// The replica that holds the lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseHolder {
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
            reported_at: None,
            truncated_at: Instant::now(),
            copy_check: CopyCheck::default(),
            copy: CopyState::Unchecked,
            lease_left: None,
            search: Search::default(),
        }
    }

    /// How this replica's copy compared with the owner's at the last poll.
    pub fn copy_state(&self) -> CopyState {
        self.copy
    }

    /// Applies some entries, and takes the lease if it is free.
    ///
    /// # Errors
    /// [`ReplicaError`]. After a [database error](ReplicaError::is_database_error), the next poll may succeed.
    pub fn poll(&mut self) -> Result<PollOutcome, ReplicaError> {
        let session = &mut self.session;
        let replica = &*self.replica;
        let lease = lease::read(session).inspect_err(|_| self.search.lose_sight())?;
        lease.check(replica)?;
        let is_caught_up = catch_up(session, replica, &replica.store, lease.head, Some(&mut self.copy_check))?;
        self.copy = self.copy_check.state(replica)?;
        self.lease_left = (!lease.is_new_server).then_some(lease.left);
        let local_position = snapshot::position(&replica.store)?;
        if lease.is_new_server || lease.is_expired || self.reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL)
        {
            status::report(session, replica, local_position, Some(self.copy))?;
            self.reported_at = Some(Instant::now());
        }
        if self.truncated_at.elapsed() >= WAL_TRUNCATE_INTERVAL {
            // The error can be ignored. The store retries, and a failing disk will fail the next poll.
            let _in_use = replica.store.purge_wal();
            self.truncated_at = Instant::now();
        }
        if lease.is_new_server {
            lease::record_server(session, false)?;
            // After a restore, only later reports count.
            status::report(session, replica, local_position, Some(self.copy))?;
        }
        let wait = self.search.advance(session, replica, &lease)?;
        Ok(PollOutcome::Follows(match holder(replica, &lease) {
            holder if !is_caught_up => FollowerState::Behind(holder),
            Some(holder) => FollowerState::CaughtUp(holder),
            None if !lease.is_expired || lease.is_new_server => FollowerState::Vacant,
            None if replica.store.schema()? > SCHEMA => FollowerState::TooOld,
            None if self.copy == CopyState::Differs => FollowerState::CopyDiffers,
            None if has_disk_fault(&replica.store) => FollowerState::Vacant,
            None => match wait {
                Some(wait) => FollowerState::Waits(wait),
                None => return self.take_lease(lease.head, local_position),
            },
        }))
    }

    fn take_lease(&mut self, head: Position, local_position: Position) -> Result<PollOutcome, ReplicaError> {
        let session = &mut self.session;
        let replica = &self.replica;
        let term = Term(fresh_id()?);
        let listeners = replica.key.seal(&lease::listeners_context(term), self.listeners.clone())?;
        let sent_at = owner::boot_time_ms();
        if !lease::take(session, &replica.settings, (term, &listeners), head, local_position)? {
            return Ok(PollOutcome::Follows(
                status::replica_ahead(session, local_position)?
                    .map_or(FollowerState::Vacant, FollowerState::OtherReplicaAhead),
            ));
        }
        let ownership = Ownership::begin(replica.clone(), term, sent_at)?;
        if local_position != head {
            tracing::error!(
                from = head.seq + 1,
                to = local_position.seq,
                "the database has lost entries; this replica is restoring them"
            );
            snapshot::create(session, replica, term, &|| ownership.check())?;
        }
        replica.store.become_owner(term, ownership.journal())?;
        Ok(PollOutcome::Owns(ownership))
    }

    /// Becomes the owner for a command, while no replica is running. Waits for a dead owner's lease to expire.
    ///
    /// # Errors
    /// [`ReplicaError::LeaseHeld`] while a replica is the owner; as [`Self::poll`].
    pub fn take_over(mut self) -> Result<Ownership, ReplicaError> {
        let patience = NEW_SERVER_WAIT + REPORT_INTERVAL;
        let mut until = Instant::now() + patience;
        loop {
            let left_before = self.lease_left;
            let outcome = self.poll()?;
            // The owner's lease may be longer than this replica's own, so wait for as long as nobody renews it.
            let is_running_out = left_before.zip(self.lease_left).is_none_or(|(before, now)| now < before);
            match outcome {
                PollOutcome::Owns(ownership) => return Ok(ownership),
                PollOutcome::Follows(FollowerState::Behind(None)) => until = Instant::now() + patience,
                PollOutcome::Follows(FollowerState::OtherReplicaAhead(replica)) => {
                    return Err(ReplicaError::ReplicaAhead { replica });
                }
                PollOutcome::Follows(FollowerState::TooOld) => return Err(ReplicaError::TooOld),
                PollOutcome::Follows(FollowerState::CopyDiffers) => return Err(ReplicaError::CopyDiffers),
                PollOutcome::Follows(FollowerState::Waits(wait)) => return Err(wait.into()),
                PollOutcome::Follows(state) if Instant::now() > until && !is_running_out => {
                    let holder = state.holder().map_or("another replica", |holder| &holder.address);
                    return Err(ReplicaError::LeaseHeld { holder: holder.into() });
                }
                PollOutcome::Follows(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }
}

/// A follower applies entries without an fsync, so it can be up to date on a disk that it could not serve from.
pub fn has_disk_fault(store: &SqliteStore) -> bool {
    let io = store.io_state().status();
    io.are_files_lost || io.write_error.is_some() || io.write.is_some_and(|age| age >= DISK_PROBE_MAX)
}

fn holder(replica: &Replica, lease: &Lease) -> Option<LeaseHolder> {
    let term = lease.term.filter(|_| !lease.is_expired)?;
    let listeners = replica.key.open(&lease::listeners_context(term), lease.listeners.clone())?;
    Some(LeaseHolder { term, address: lease.holder.clone(), listeners })
}

/// Advances `store` towards `head`. Returns whether it has reached or passed it. `copy_check` is given if `store` is
/// the replica's own copy.
pub fn catch_up(
    session: &mut Session,
    replica: &Replica,
    store: &SqliteStore,
    head: Position,
    copy_check: Option<&mut CopyCheck>,
) -> Result<bool, ReplicaError> {
    let local_position = match store.replication_status()? {
        ReplicationStatus::Standalone => return Err(ReplicaError::StandaloneStore),
        ReplicationStatus::Empty => return restore_snapshot(session, replica, store, None).map(|()| false),
        ReplicationStatus::Replica(_) if store.has_reached(head)? => return Ok(true),
        ReplicationStatus::Replica(local_position) if local_position.seq >= head.seq => {
            return Err(ReplicaError::Diverged { seq: local_position.seq });
        }
        ReplicationStatus::Replica(local_position) => local_position,
    };
    let entries = journal::read(session, &replica.key, local_position.seq, head.seq)?;
    match entries.first() {
        None => {
            // The skipped entries may belong to a comparison.
            copy_check.into_iter().for_each(|check| *check = CopyCheck::default());
            restore_snapshot(session, replica, store, Some(local_position))?;
        }
        Some(next) if next.after != local_position => return Err(ReplicaError::Diverged { seq: local_position.seq }),
        Some(_) => match copy_check {
            Some(check) => store.apply_and_compare(&entries, &mut |range| check.record(replica, &range))?,
            None => store.apply_entries(&entries)?,
        },
    }
    Ok(store.has_reached(head)?)
}

/// Replaces a copy at position `local_position` with the newest snapshot, provided that the snapshot contains
/// everything in the copy.
fn restore_snapshot(
    session: &mut Session,
    replica: &Replica,
    store: &SqliteStore,
    local_position: Option<Position>,
) -> Result<(), ReplicaError> {
    let newest = snapshot::newest(session)?
        .filter(|newest| local_position.is_none_or(|local_position| newest.seq > local_position.seq));
    let missing = || {
        local_position
            .map_or_else(|| "its snapshot".into(), |local_position| format!("entry {}", local_position.seq + 1))
    };
    let newest = newest.ok_or_else(|| ReplicaError::Damaged { what: missing() })?;
    tracing::info!(entry = newest.seq, "fetching a snapshot of the store");
    let scratch = ScratchDir::new(replica, "snapshot-in")?;
    snapshot::fetch(session, replica, &newest, &scratch)?;
    if let Some(local_position) = local_position
        && !scratch.open()?.has_reached(local_position)?
    {
        return Err(ReplicaError::Diverged { seq: local_position.seq });
    }
    Ok(store.restore_copy(&scratch.file())?)
}
