//! Applies a group of write batches in one transaction.

use super::{Role, WriteHandle};
use crate::apply::apply;
use crate::checkpointer::failed_fsync;
use crate::io_state::{IoState, Target};
use crate::read_cache::ReadCache;
use crate::replica::changes::Changes;
use crate::replica::history;
use crate::sql::{WriteTransaction, is_failed_fsync, sqlite_error};
use crate::tables::Memo;
use crate::{compaction, read};
use rusqlite::Connection;
use tally_ports::store::{Committed, StoreError, Write, WriteBatch};

/// A change that is applied completely or not at all.
pub enum Work {
    Batch(WriteBatch),
    CompactionStep,
}

impl Work {
    fn apply(&self, c: &Connection, cache: &ReadCache, memo: &mut Memo) -> Result<Committed, StoreError> {
        match self {
            Self::Batch(batch) => apply(c, cache, memo, batch),
            Self::CompactionStep => {
                *memo = Memo::default();
                compaction::step(c)?;
                Ok(Committed { first_entry: read::log_size(c)? })
            }
        }
    }

    fn apply_as_owner(&self, c: &Connection, cache: &ReadCache, memo: &mut Memo) -> Result<Committed, StoreError> {
        if let Self::Batch(batch) = self {
            history::bump_revision(c, batch)?;
        }
        self.apply(c, cache, memo)
    }

    pub fn writes(&self) -> &[Write] {
        match self {
            Self::Batch(batch) => &batch.writes,
            // It only rewrites existing rows.
            Self::CompactionStep => &[],
        }
    }

    pub fn log_entries(&self) -> &[Vec<u8>] {
        match self {
            Self::Batch(batch) => &batch.log_entries,
            Self::CompactionStep => &[],
        }
    }
}

/// The outcome of each write batch in a group.
pub type Outcomes = Vec<Result<Committed, StoreError>>;

/// A group that was not written. After a fatal failure nothing more is written.
pub struct Failure {
    pub error: StoreError,
    pub fatal: bool,
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self { error, fatal: false }
    }
}

pub fn write_group(
    handle: &mut WriteHandle,
    cache: &ReadCache,
    batches: &[Work],
    io: &IoState,
) -> Result<Outcomes, Failure> {
    // The memo is put back only after a commit.
    let memo = std::mem::take(&mut handle.memo);
    let tx = WriteTransaction::begin(&mut handle.connection)?;
    match &mut handle.role {
        Role::Standalone => {
            let (results, memo) = apply_batches(&tx, batches, memo, |memo, c, batch| batch.apply(c, cache, memo))?;
            tx.commit().map_err(commit_failure)?;
            handle.memo = memo;
            Ok(results)
        }
        Role::Follower => Err(StoreError::Unavailable { detail: "this replica is not the owner".into() }.into()),
        Role::Owner(owner) => {
            let (results, (changes, memo)) =
                apply_batches(&tx, batches, (Changes::default(), memo), |(changes, memo), c, batch| {
                    changes.record(|| batch.apply_as_owner(c, cache, memo))
                })?;
            // From here on, the journal may have an entry that this file lacks, and no other entry may reuse its
            // number.
            io.begin_write(Target::Journal);
            let published = owner.publish(&tx, &changes);
            io.begin_write(Target::Disk);
            let committed = published.and_then(|()| tx.commit().map_err(sqlite_error));
            committed.map_err(|error| Failure { error, fatal: true })?;
            handle.memo = memo;
            Ok(results)
        }
    }
}

/// Applies the write batches that are not refused. Returns all outcomes and what `apply` recorded, which on a replica
/// is the changes for the journal.
///
/// A savepoint copies every page that its batch changes, and nearly all batches succeed. The first pass therefore uses
/// none. If a batch is refused, the transaction restarts without it, and with a savepoint for each of the others.
fn apply_batches<Notes: Default>(
    tx: &WriteTransaction<'_>,
    batches: &[Work],
    mut recorder: Notes,
    apply: impl Fn(&mut Notes, &Connection, &Work) -> Result<Committed, StoreError>,
) -> Result<(Outcomes, Notes), StoreError> {
    let mut outcomes = Vec::with_capacity(batches.len());
    let refused = match batches
        .iter()
        .try_for_each(|batch| apply(&mut recorder, tx, batch).map(|value| outcomes.push(Ok(value))))
    {
        Ok(()) => return Ok((outcomes, recorder)),
        Err(e @ StoreError::Unavailable { .. }) => return Err(e),
        Err(refused) => refused,
    };
    tx.restart()?;
    let mut recorder = Notes::default();
    let refused_index = outcomes.len();
    let retry = |(index, batch)| match index == refused_index {
        true => Ok(Err(refused.clone())),
        false => apply_in_savepoint(tx, |c| apply(&mut recorder, c, batch)),
    };
    Ok((batches.iter().enumerate().map(retry).collect::<Result<_, _>>()?, recorder))
}

/// A refused batch is rolled back alone. An engine failure fails the whole group, because SQLite may already have
/// rolled back the transaction.
fn apply_in_savepoint(
    tx: &WriteTransaction<'_>,
    apply: impl FnOnce(&Connection) -> Result<Committed, StoreError>,
) -> Result<Result<Committed, StoreError>, StoreError> {
    tx.savepoint()?;
    match apply(tx) {
        Ok(committed) => tx.release_savepoint().map(|()| Ok(committed)),
        Err(e @ StoreError::Unavailable { .. }) => Err(e),
        Err(e) => tx.roll_back_savepoint().map(|()| Err(e)),
    }
}

fn commit_failure(e: rusqlite::Error) -> Failure {
    if is_failed_fsync(&e) { Failure { error: failed_fsync(&e), fatal: true } } else { sqlite_error(e).into() }
}
