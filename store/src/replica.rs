//! A store as one of a node's replicas. The owner hands what each group of steps has changed to a [`Journal`] before it
//! commits; followers run the same statements.
//!
//! Entries are numbered, and each belongs to a term: one replica's time as the owner. An owner never writes two entries
//! with one number, so two stores with the same [`Position`] have the same rows (Ongaro and Ousterhout, "In Search of an
//! Understandable Consensus Algorithm", 2014, the log matching property).

pub(crate) mod changes;
mod copy;
pub(crate) mod history;

pub use copy::TableDigest;

use crate::SqliteStore;
use crate::migrate::{self, MIGRATIONS};
use crate::sql::{damaged, engine};
use crate::writer::{Owner, Role};
use changes::Changes;
use rusqlite::TransactionBehavior;
use tally_domain::ports::store::StoreError;

/// The schema that this program reads and writes.
pub const SCHEMA: u32 = MIGRATIONS.len() as u32;

/// One replica's time as the owner. Random, not counted: a database that has lost commits would count one twice.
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

/// What one group of steps has changed.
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
    /// Where a store is when it has this entry.
    pub fn position(&self) -> Position {
        Position { seq: self.after.seq + 1, term: self.term }
    }
}

/// Where an owner's changes become durable. After an error of either method the store writes no more.
pub trait Journal: Send {
    /// Returns when the entry is durable, as the next one.
    ///
    /// # Errors
    /// When that is not known. The entry may be there all the same.
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError>;

    /// Returns when it is certain that nobody has written after `head`.
    ///
    /// # Errors
    /// When that is not known.
    fn confirm(&mut self, head: Position) -> Result<(), StoreError>;
}

/// What a file is to a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It has no log yet.
    Empty,
    /// It is a whole store of its own.
    Alone,
    /// It is a replica's copy.
    Replica(Position),
}

impl SqliteStore {
    /// What this file is to a journal.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn standing(&self) -> Result<Standing, StoreError> {
        history::standing(&self.reader())
    }

    /// Whether this store is at `position`, or has passed it.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn has(&self, position: Position) -> Result<bool, StoreError> {
        history::has(&self.reader(), position)
    }

    /// The file's schema. A follower's is its owner's, whatever its own program knows.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn schema(&self) -> Result<u32, StoreError> {
        migrate::version(&self.reader())
    }

    /// Changes whenever a step changes keys, freezes, bundles or anything else that a node keeps in memory.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn revision(&self) -> Result<u64, StoreError> {
        history::revision(&self.reader())
    }

    /// Makes the store as it is the beginning of a journal. From now on it opens as a replica only.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn join(&self, term: Term) -> Result<Position, StoreError> {
        let position = self.writer.pen().transact(|c| history::join(c, term))?;
        self.checkpointer.empty().map(|()| position)
    }

    /// Makes a replica's copy a store of its own.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn leave(&self) -> Result<(), StoreError> {
        self.writer.pen().transact(history::leave)?;
        self.checkpointer.empty()
    }

    /// Applies the next entries, all or none.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when one is not the next, or changes other rows here than it did at the owner.
    pub fn follow(&self, entries: &[Entry]) -> Result<(), StoreError> {
        self.checkpointer.stopped().cloned().map_or(Ok(()), Err)?;
        let mut pen = self.writer.pen();
        pen.transact(|c| {
            entries.iter().try_for_each(|entry| {
                if history::standing(c)? != Standing::Replica(entry.after) {
                    return Err(damaged(format!("entry {} is not the next of this copy", entry.position().seq)));
                }
                Changes::read(&entry.changes)?.run(c)?;
                history::advance(c, entry.position())
            })
        })?;
        pen.background.after_commit();
        Ok(())
    }

    /// Takes steps from now on, through `journal`. An older schema is migrated first, by entries like any other.
    ///
    /// # Errors
    /// When the file is no replica's, its schema is newer than [`SCHEMA`], or the journal fails.
    pub fn own(&self, term: Term, journal: Box<dyn Journal>) -> Result<(), StoreError> {
        self.own_with(term, journal, &MIGRATIONS)
    }

    pub(crate) fn own_with(&self, term: Term, journal: Box<dyn Journal>, scripts: &[&str]) -> Result<(), StoreError> {
        let mut pen = self.writer.pen();
        let Standing::Replica(head) = history::standing(&pen.connection)? else {
            return Err(StoreError::Unavailable { what: "the file is no replica's copy".into() });
        };
        let mut owner = Owner { journal, term, head };
        for (schema, script) in migrate::missing(&pen.connection, scripts)? {
            let tx = pen.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(engine)?;
            let changes = Changes::migration(schema, script);
            changes.run(&tx)?;
            owner.publish(&tx, &changes)?;
            tx.commit().map_err(engine)?;
        }
        pen.role = Role::Owner(owner);
        Ok(())
    }
}
