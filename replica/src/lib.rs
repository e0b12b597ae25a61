//! Replicas of one node. Each has the whole store in a SQLite file of its own; PostgreSQL holds the journal of the owner's
//! changes, a snapshot, and the lease (`docs/adr/0027-replicas-share-a-journal.md`).
//!
//! Does: makes one replica the [`Ownership`]'s holder at a time, and refuses the appends of any other; keeps a
//! [`Follower`]'s copy up to date; finds a database that has lost commits, and gives them back; moves a store
//! [in](move_in) and [out](move_out).
//! Does not: trust the database with anything but order and durability (it sees ciphertext only), know what a step is,
//! or run on an asynchronous runtime: every function here blocks.

mod cipher;
mod database;
mod durability;
mod error;
mod follower;
mod journal;
mod lease;
mod moving;
mod owner;
mod snapshot;
mod status;
#[cfg(feature = "testing")]
pub mod testing;

pub use cipher::JournalKey;
pub use database::Database;
pub use durability::{Durability, SynchronousCommit, Weakness};
pub use error::ReplicaError;
pub use follower::{Follower, Following, Holder, Turn};
pub use lease::LEASE;
pub use moving::{Proof, check_move_in, move_in, move_out};
pub use owner::{Loss, Ownership};
pub use snapshot::SNAPSHOT_AFTER_BYTES;
pub use status::{ReplicaStatus, Status};

use std::path::PathBuf;
use std::sync::Arc;
use tally_store::SqliteStore;

/// What one replica is configured with.
pub struct Settings {
    /// The node's database.
    pub database: Database,
    /// Cluster and name of the node; a database serves one.
    pub node: String,
    /// Where the other replicas reach this one. It is its name, too.
    pub address: String,
    /// Its data directory, which needs room for a second copy of the store.
    pub dir: PathBuf,
    /// Fewest bytes of journal between two snapshots; usually [`SNAPSHOT_AFTER_BYTES`].
    pub snapshot_after: u64,
}

impl Settings {
    /// The journal's key as the node's token has sealed it.
    ///
    /// # Errors
    /// When the database cannot be used, or does not hold this node's journal.
    pub fn sealed_key(&self) -> Result<Vec<u8>, ReplicaError> {
        let row = lease::read(&mut self.database.session())?;
        row.check_node(&self.node).map(|()| row.sealed_key)
    }
}

/// One replica: its settings, its copy of the store, and the journal's key.
pub struct Replica {
    /// Its settings.
    pub settings: Settings,
    /// Its copy, opened as a replica's.
    pub store: Arc<SqliteStore>,
    /// The key.
    pub key: Arc<JournalKey>,
}
