//! The tables `replica` and `term`: which entries of a journal a file has.
//!
//! The journal is the ordered log of the store's changes, which a node's replicas share in PostgreSQL.

use super::{Position, ReplicationStatus, Term};
use crate::read::{log_size, number};
use crate::sql::{column, damaged, first, run, sqlite_error};
use rusqlite::{Connection, params};
use tally_ports::store::hsm_backup::BackupWrite;
use tally_ports::store::tokens::VaultWrite;
use tally_ports::store::{BundleWrite, FreezeWrite, KekWrite, StoreError, Write, WriteBatch};

/// The two bookkeeping tables. They differ between a store and its copies while it is moved to another backend.
pub const TABLES: [&str; 2] = ["replica", "term"];

/// Whether the file is a replica's copy. It may be of a schema that has no such table.
pub fn is_replica_copy(c: &Connection) -> Result<bool, StoreError> {
    let exists = |sql| first(c, sql, [], |_| Ok(())).map(|row| row.is_some());
    Ok(exists("SELECT 1 FROM sqlite_schema WHERE name = 'replica'")? && exists("SELECT 1 FROM replica WHERE active")?)
}

pub fn replication_status(c: &Connection) -> Result<ReplicationStatus, StoreError> {
    let sql = "SELECT last, id FROM term WHERE (SELECT active FROM replica) ORDER BY first DESC LIMIT 1";
    match first(c, sql, [], |row| Ok(Position { seq: number(row, 0)?, term: Term(column(row, 1)?) }))? {
        Some(position) => Ok(ReplicationStatus::Replica(position)),
        None if log_size(c)? == 0 => Ok(ReplicationStatus::Empty),
        None => Ok(ReplicationStatus::Standalone),
    }
}

pub fn has_reached(c: &Connection, Position { seq, term }: Position) -> Result<bool, StoreError> {
    let sql = "SELECT last >= ?1 AND id = ?2 FROM term WHERE first <= ?1 ORDER BY first DESC LIMIT 1";
    Ok(first(c, sql, params![seq.cast_signed(), term.0], |row| column(row, 0))?.unwrap_or(false))
}

/// Records that the file has the next entry. Each replica does this itself, so it is not part of the entry.
pub fn advance(c: &Connection, Position { seq, term }: Position) -> Result<(), StoreError> {
    let row = params![seq.cast_signed(), term.0];
    let write = |sql| c.prepare_cached(sql).and_then(|mut statement| statement.execute(row)).map_err(sqlite_error);
    if write("UPDATE term SET last = ?1 WHERE first = (SELECT MAX(first) FROM term) AND id = ?2")? == 0 {
        write("INSERT INTO term (first, last, id) VALUES (?1, ?1, ?2)")?;
    }
    Ok(())
}

/// Earlier terms are kept, so that copies from an earlier journal are recognized as older states of this store.
pub fn start_journal(c: &Connection, term: Term) -> Result<Position, StoreError> {
    let next = first(c, "SELECT COALESCE(MAX(last) + 1, 0) FROM term", [], |row| number(row, 0))?;
    let position = Position { seq: next.ok_or_else(|| damaged("table term"))?, term };
    run(
        c,
        "INSERT INTO replica (one, active, revision) VALUES (1, 1, 0) ON CONFLICT DO UPDATE SET active = 1",
        params![],
    )?;
    advance(c, position).map(|()| position)
}

pub fn make_standalone(c: &Connection) -> Result<(), StoreError> {
    run(c, "UPDATE replica SET active = 0", params![]).map(drop)
}

pub fn revision(c: &Connection) -> Result<u64, StoreError> {
    Ok(first(c, "SELECT revision FROM replica", [], |row| number(row, 0))?.unwrap_or(0))
}

/// Increments the revision if a write batch may have changed state that a node caches in memory.
pub fn bump_revision(c: &Connection, batch: &WriteBatch) -> Result<(), StoreError> {
    if batch.writes.iter().all(leaves_caches_valid) {
        return Ok(());
    }
    run(c, "UPDATE replica SET revision = revision + 1", params![]).map(drop)
}

/// Whether a write changes only rows that followers reread for each call. A new kind of write is assumed to affect
/// cached state until it is listed here.
fn leaves_caches_valid(write: &Write) -> bool {
    matches!(
        write,
        Write::ReserveId(_)
            | Write::FreeId { .. }
            | Write::Refuse { .. }
            | Write::Vote { .. }
            | Write::ReserveBudget { .. }
            | Write::SpendPresignature(_)
            | Write::NameBucket(_)
            | Write::IndexContent(_)
            | Write::Release { .. }
            | Write::Abandon { .. }
            | Write::Complete { .. }
            | Write::Finalize { .. }
            | Write::Approval(_)
            | Write::Archive(_)
            | Write::CheckPending { .. }
            | Write::CheckDone { .. }
            | Write::PeerIncarnation { .. }
            | Write::PeerHead { .. }
            | Write::PeerState { .. }
            | Write::Sink(_)
            | Write::Evidence(_)
            | Write::TreeHashes(_)
            | Write::Checkpoint { .. }
            | Write::Kek(KekWrite::Use { .. })
            | Write::Freeze(FreezeWrite::NotFrozen { .. })
            | Write::Bundle(BundleWrite::StillActive { .. })
            | Write::Vault(
                VaultWrite::PutTokens { .. }
                    | VaultWrite::Use { .. }
                    | VaultWrite::Update { .. }
                    | VaultWrite::Suspend { .. }
                    | VaultWrite::Shred { .. }
                    | VaultWrite::Backup(
                        BackupWrite::Saved { .. } | BackupWrite::Generation(_) | BackupWrite::Maintain(_)
                    )
            )
    )
}
