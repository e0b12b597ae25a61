//! A store as one of a node's replicas. Before committing a group of write batches, the owner appends its changes to a
//! [`Journal`]. Followers run the same SQL statements.
//!
//! Entries are numbered, and each belongs to a term: one replica's time as the owner. An owner never writes two entries
//! with one number, so two stores with the same [`Position`] have the same rows (Ongaro and Ousterhout, "In Search of
//! an Understandable Consensus Algorithm", 2014, the log matching property).

pub(crate) mod changes;
mod compare;
mod copy;
mod erasure;
pub(crate) mod history;

pub use compare::{Comparison, RangeCheck};
pub use copy::TableDigest;

use crate::SqliteStore;
use crate::migrate::{self, MIGRATIONS};
use crate::sql::{damaged, sqlite_error};
use crate::writer::{Owner, Role};
use changes::Changes;
use rusqlite::TransactionBehavior;
use tally_ports::store::StoreError;

/// The schema that this program reads and writes.
pub const SCHEMA: u32 = MIGRATIONS.len() as u32;

/// One replica's time as the owner. It is random rather than a counter, because a database that has lost commits would
/// reuse a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Term(pub [u8; 16]);

/// An entry of the journal, and with it the whole history before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The entry's number.
    pub seq: u64,
    /// The term that wrote it.
    pub term: Term,
}

/// A journal entry: the changes made by one group of write batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The entry before this one.
    pub after: Position,
    /// The term that wrote this one.
    pub term: Term,
    /// Statements with their values, or a migration.
    pub changes: Vec<u8>,
}

impl Entry {
    /// A store's position after applying this entry.
    pub fn position(&self) -> Position {
        Position { seq: self.after.seq + 1, term: self.term }
    }
}

/// The durable log of an owner's changes. After an error from any method, the store stops writing.
pub trait Journal: Send {
    /// Appends `entry` to the journal, and returns once it is durable.
    ///
    /// # Errors
    /// If durability is not confirmed. The entry may still have been written.
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError>;

    /// Appends an entry of a [`Comparison`]. Unlike a write batch, it does not show that the node still works.
    ///
    /// # Errors
    /// As [`Self::append`].
    fn append_digest(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.append(entry)
    }

    /// Returns when it is certain that nobody has written after `head`.
    ///
    /// # Errors
    /// If that cannot be confirmed.
    fn confirm(&mut self, head: Position) -> Result<(), StoreError>;
}

/// A database file's replication status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicationStatus {
    /// It is not a replica's copy, and its audit log is empty.
    Empty,
    Standalone,
    /// It is a replica's copy.
    Replica(Position),
}

impl SqliteStore {
    /// Returns this file's replication status.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn replication_status(&self) -> Result<ReplicationStatus, StoreError> {
        history::replication_status(&self.reader())
    }

    /// Whether this store is at `position`, or has passed it.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn has_reached(&self, position: Position) -> Result<bool, StoreError> {
        history::has_reached(&self.reader(), position)
    }

    /// The file's schema version. A follower has its owner's schema, whichever version its own program supports.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn schema(&self) -> Result<u32, StoreError> {
        migrate::version(&self.reader())
    }

    /// A counter that changes whenever a write batch changes keys, freezes, bundles or anything else that a node caches
    /// in memory.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn revision(&self) -> Result<u64, StoreError> {
        history::revision(&self.reader())
    }

    /// Starts a journal from the store's current state. From then on, the file opens only as a replica.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn start_journal(&self, term: Term) -> Result<Position, StoreError> {
        let position = self.writer.handle().transact(|c| {
            // A copy whose database was lost may have an older schema, and no owner is left to migrate it.
            let missing = migrate::missing(c, &MIGRATIONS)?;
            migrate::with_progress(&missing, |schema, script| migrate::run_migration(c, schema, script))?;
            history::start_journal(c, term)
        })?;
        self.checkpointer.truncate_wal().map(|()| position)
    }

    /// Turns a replica's copy into a standalone store.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn make_standalone(&self) -> Result<(), StoreError> {
        self.writer.handle().transact(history::make_standalone)?;
        self.checkpointer.truncate_wal()
    }

    /// Applies the next entries, all or none.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if an entry is out of sequence, or changes a different number of rows here than at the
    /// owner.
    pub fn apply_entries(&self, entries: &[Entry]) -> Result<(), StoreError> {
        self.apply_and_compare(entries, &mut |_| Ok(()))
    }

    /// As [`Self::apply_entries`]. `record` receives the outcome of each digest among the entries before they are
    /// committed, so that a crash cannot hide a difference.
    ///
    /// # Errors
    /// As [`Self::apply_entries`], and those of `record`.
    pub fn apply_and_compare(
        &self,
        entries: &[Entry],
        record: &mut dyn FnMut(RangeCheck) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.checkpointer.fatal_error().cloned().map_or(Ok(()), Err)?;
        let mut handle = self.writer.handle();
        handle.transact(|c| {
            entries.iter().try_for_each(|entry| {
                if history::replication_status(c)? != ReplicationStatus::Replica(entry.after) {
                    return Err(damaged(format!(
                        "entry {} does not follow this copy's last entry",
                        entry.position().seq
                    )));
                }
                let changes = Changes::read(&entry.changes)?;
                changes.run(c)?;
                if let Some(range) = changes.digest()? {
                    record(range.check(c)?)?;
                }
                history::advance(c, entry.position())
            })
        })?;
        handle.wal_thread.after_commit();
        Ok(())
    }

    /// Becomes the owner, accepting write batches through `journal`. An older schema is migrated first, by one
    /// journal entry, so that replicas of the previous release can still take over if a migration fails.
    ///
    /// # Errors
    /// If the file is not a replica's copy, its schema is newer than [`SCHEMA`], or the journal fails.
    pub fn become_owner(&self, term: Term, journal: Box<dyn Journal>) -> Result<(), StoreError> {
        self.become_owner_with(term, journal, &MIGRATIONS)
    }

    pub(crate) fn become_owner_with(
        &self,
        term: Term,
        journal: Box<dyn Journal>,
        scripts: &[&str],
    ) -> Result<(), StoreError> {
        let mut handle = self.writer.handle();
        let ReplicationStatus::Replica(head) = history::replication_status(&handle.connection)? else {
            return Err(StoreError::Unavailable { detail: "the file is not a replica's copy".into() });
        };
        let mut owner = Owner { journal, term, head };
        let missing = migrate::missing(&handle.connection, scripts)?;
        if let Some(&(newest, _)) = missing.last() {
            let tx =
                handle.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(sqlite_error)?;
            migrate::with_progress(&missing, |schema, script| migrate::run_migration(&tx, schema, script))?;
            let scripts: Vec<_> = missing.iter().map(|&(_, script)| script).collect();
            owner.publish(&tx, &Changes::migration(newest, &scripts.join("\n;\n")))?;
            tx.commit().map_err(sqlite_error)?;
        }
        handle.role = Role::Owner(owner);
        Ok(())
    }
}
