//! Moves a stopped node's store into or out of the database. In both directions the store is rebuilt from the database,
//! and the move happens only if both copies have the same rows. Either move can be rerun after a crash.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database.

use crate::cipher::fresh_id;
use crate::database::Session;
use crate::follower::catch_up;
use crate::lease::{self, LAYOUT, State, server, timeline};
use crate::snapshot::{self, ScratchDir};
use crate::{Follower, Replica, ReplicaError, Settings, tables};
use std::sync::Arc;
use tally_store::SqliteStore;
use tally_store::replica::{Position, ReplicationStatus, TableDigest, Term};

/// Evidence that the replica's file and the database hold the same data.
pub struct MoveProof<T> {
    /// Rows and digest of each table.
    pub tables: Vec<TableDigest>,
    /// The result of the caller's check on the copy rebuilt from the database.
    pub check_result: T,
}

/// Checks that the database can accept a store. It must have none, or only one that was moved out or never fully moved
/// in.
///
/// # Errors
/// [`ReplicaError::MovedIn`], `OtherNode`, and any error that makes the database unusable.
pub fn check_move_in(settings: &Settings) -> Result<(), ReplicaError> {
    settings.database.check_no_pooler()?;
    match lease::read(&mut settings.database.session()) {
        Err(ReplicaError::NoJournal) => Ok(()),
        Err(error) => Err(error),
        Ok(lease) => {
            lease.check_node(&settings.node)?;
            if lease.state == State::Ready { Err(ReplicaError::MovedIn) } else { Ok(()) }
        }
    }
}

/// Starts a journal from a new or standalone store. `check` receives the store as rebuilt from the database.
///
/// # Errors
/// As [`check_move_in`]; [`ReplicaError::ReplicaCopy`], `TableMismatch`; those of `check`.
pub fn move_in<T, E: From<ReplicaError>>(
    replica: &Replica,
    check: impl FnOnce(&SqliteStore) -> Result<T, E>,
) -> Result<MoveProof<T>, E> {
    // Even an owner's copy does not show whether another replica has taken over since, and still serves.
    if let ReplicationStatus::Replica(position) = check_source(replica)?
        && !is_interrupted_move(&replica.settings, position)?
    {
        return Err(ReplicaError::ReplicaCopy { seq: position.seq }.into());
    }
    start_journal(replica, check)
}

/// As [`move_in`], for a replica's copy whose database the operator has declared lost.
///
/// # Errors
/// As [`check_move_in`]; [`ReplicaError::NoReplicaCopy`], `TableMismatch`; those of `check`.
pub fn replace_lost_database<T, E: From<ReplicaError>>(
    replica: &Replica,
    check: impl FnOnce(&SqliteStore) -> Result<T, E>,
) -> Result<MoveProof<T>, E> {
    let ReplicationStatus::Replica(position) = check_source(replica)? else {
        return Err(ReplicaError::NoReplicaCopy.into());
    };
    tracing::warn!(entry = position.seq, "requests and cards after this copy's last journal entry are lost");
    start_journal(replica, check)
}

/// Makes the checks that no option overrides, and returns what the replica's file is.
fn check_source(replica: &Replica) -> Result<ReplicationStatus, ReplicaError> {
    check_move_in(&replica.settings)?;
    check_not_outdated(replica)?;
    if replica.copy_differs()? {
        return Err(ReplicaError::CopyDiffers);
    }
    Ok(replica.store.replication_status()?)
}

/// Whether a move by this replica left its file at `position`. A move adds one entry to the file, and only then records
/// it in the database.
fn is_interrupted_move(settings: &Settings, position: Position) -> Result<bool, ReplicaError> {
    match lease::read(&mut settings.database.session()) {
        Ok(lease) => Ok(lease.holder == settings.address && position.seq <= lease.head.seq + 1),
        Err(ReplicaError::NoJournal) => Ok(position.seq == 0),
        Err(error) => Err(error),
    }
}

fn start_journal<T, E: From<ReplicaError>>(
    replica: &Replica,
    check: impl FnOnce(&SqliteStore) -> Result<T, E>,
) -> Result<MoveProof<T>, E> {
    let Replica { settings, store, .. } = replica;
    let mut session = settings.database.session();
    let term = Term(fresh_id()?);
    session.script(tables::DEFINITION)?;
    let was_standalone =
        !matches!(store.replication_status().map_err(ReplicaError::from)?, ReplicationStatus::Replica(_));
    // Do this first, so that the file can never run standalone while a replica may start from the database.
    let head = store.start_journal(term).map_err(ReplicaError::from)?;
    let proof = upload(&mut session, replica, head)
        .map_err(E::from)
        .and_then(|()| verify_rebuilt(&mut session, replica, head, check));
    if proof.is_err() && was_standalone {
        store.make_standalone().map_err(ReplicaError::from)?;
    }
    let proof = proof?;
    let sql = "UPDATE tally_owner SET state = 'ready', term = NULL WHERE term = $1 RETURNING one";
    match session.changes_rows(sql, &[&&term.0[..]])? {
        true => Ok(proof),
        false => Err(ReplicaError::MovedIn.into()),
    }
}

/// Rejects a follower's outdated copy. After a move out, the store has continued in a single file, and the other copies
/// must not come back.
fn check_not_outdated(replica: &Replica) -> Result<(), ReplicaError> {
    let lease = match lease::read(&mut replica.settings.database.session()) {
        Err(ReplicaError::NoJournal) => return Ok(()),
        lease => lease?,
    };
    match replica.store.replication_status()? {
        ReplicationStatus::Standalone => Ok(()),
        // An interrupted move into the database.
        ReplicationStatus::Replica(local_position) if local_position.seq > lease.head.seq => Ok(()),
        _ if lease.state == State::Moved && lease.holder != replica.settings.address => {
            Err(ReplicaError::MovedOut { to: lease.holder })
        }
        _ => Ok(()),
    }
}

fn upload(session: &mut Session, replica: &Replica, head: Position) -> Result<(), ReplicaError> {
    let sql = concat!(
        "WITH owner AS (
             INSERT INTO tally_owner VALUES (1, $1, $2, $3, 'moving', $4, $5, '', clock_timestamp(), ",
        server!(),
        ", $6, $4, 0)
             ON CONFLICT (one) DO UPDATE SET (sealed_key, state, term, holder, until, server, head, head_term)
                 = ($3, 'moving', $4, $5, excluded.until, excluded.server, $6, $4)
             WHERE tally_owner.state <> 'ready' AND tally_owner.node = $2 RETURNING one
         ), replicas AS (DELETE FROM tally_replica WHERE EXISTS (SELECT FROM owner)) SELECT one FROM owner"
    );
    let Settings { node, address, .. } = &replica.settings;
    let term = &head.term.0[..];
    if !session.changes_rows(sql, &[&LAYOUT, node, &replica.key.sealed, &term, address, &head.seq.cast_signed()])? {
        return Err(ReplicaError::MovedIn);
    }
    session.script(TRUNCATE_ALL)?;
    snapshot::create(session, replica, head.term, &|| Ok(()))
}

const TRUNCATE_ALL: &str = "TRUNCATE tally_journal, tally_snapshot, tally_piece";

/// Brings the replica's file up to date, makes it a standalone store, and empties the database. No other replica can
/// start from the database afterwards. `check` receives the store as rebuilt from the database.
///
/// Returns no proof if it only completes an interrupted move. With `dry_run`, it returns the proof and moves nothing.
///
/// # Errors
/// As [`Follower::take_over`]; [`ReplicaError::TableMismatch`]; those of `check`.
pub fn move_out<T, E: From<ReplicaError>>(
    replica: &Arc<Replica>,
    dry_run: bool,
    check: impl FnOnce(&SqliteStore) -> Result<T, E>,
) -> Result<Option<MoveProof<T>>, E> {
    let mut session = replica.settings.database.session();
    let lease = lease::read(&mut session)?;
    let status = replica.store.replication_status().map_err(ReplicaError::from)?;
    if status == ReplicationStatus::Standalone {
        return Err(ReplicaError::NotMoved.into());
    }
    let was_interrupted = lease.state != State::Ready
        && lease.holder == replica.settings.address
        && status == ReplicationStatus::Replica(lease.head);
    let mut proof = None;
    if !was_interrupted {
        let ownership = Follower::new(replica.clone(), Vec::new()).take_over()?;
        proof = Some(verify_rebuilt(&mut session, replica, snapshot::position(&replica.store)?, check)?);
        let sql = "UPDATE tally_owner SET state = 'moved' WHERE term = $1 RETURNING one";
        if !dry_run && !session.changes_rows(sql, &[&&ownership.term().0[..]])? {
            return Err(ReplicaError::LeaseLost(crate::LeaseLoss::Replaced).into());
        }
    }
    if !dry_run {
        replica.store.make_standalone().map_err(ReplicaError::from)?;
        // Do this last. Until the file is a standalone store on disk, the database is the durable copy.
        session.script(TRUNCATE_ALL)?;
    }
    Ok(proof)
}

/// Builds the store anew from the database, as a replica with an empty disk would, and compares.
fn verify_rebuilt<T, E: From<ReplicaError>>(
    session: &mut Session,
    replica: &Replica,
    head: Position,
    check: impl FnOnce(&SqliteStore) -> Result<T, E>,
) -> Result<MoveProof<T>, E> {
    let scratch = ScratchDir::new(replica, "proof")?;
    let rebuilt = scratch.open()?;
    while !catch_up(session, replica, &rebuilt, head, None)? {}
    let tables = same_tables(&replica.store, &rebuilt)?;
    Ok(MoveProof { tables, check_result: check(&rebuilt)? })
}

fn same_tables(one: &SqliteStore, other: &SqliteStore) -> Result<Vec<TableDigest>, ReplicaError> {
    let one = one.table_digests()?;
    let other = other.table_digests()?;
    match one.iter().chain(&other).find(|table| !one.contains(table) || !other.contains(table)) {
        Some(mismatch) => Err(ReplicaError::TableMismatch { table: mismatch.table.clone() }),
        None => Ok(one),
    }
}
