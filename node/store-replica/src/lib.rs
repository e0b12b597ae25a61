//! Replicas of one node. Each has the whole store in a SQLite file of its own; PostgreSQL holds the journal of the
//! owner's changes, a snapshot, and the lease (`docs/adr/0027-replicas-share-a-journal.md`).
//!
//! Does: grants [`Ownership`] to one replica at a time, and rejects appends from any other. Keeps a [`Follower`]'s copy
//! up to date, and compares it with the owner's. Detects a database that has lost commits, and restores them. Moves a
//! store [in](move_in) and [out](move_out).
//!
//! Does not: trust the database with anything but order and durability (it sees only ciphertext), interpret write
//! batches, or run on an asynchronous runtime. Every function here blocks.

mod cipher;
mod comparison;
mod database;
mod durability;
mod error;
mod findings;
mod follower;
mod journal;
mod last_owner;
mod lease;
mod owner;
mod snapshot;
mod status;
mod store_move;
mod tables;
#[cfg(feature = "testing")]
pub mod testing;

pub use cipher::JournalKey;
pub use comparison::CopyState;
pub use database::Database;
pub use durability::{Durability, DurabilityRisk, SynchronousCommit};
pub use error::ReplicaError;
pub use follower::{Follower, FollowerState, LeaseHolder, PollOutcome};
pub use last_owner::{Answer, Ask, TakeoverWait};
pub use lease::{DEFAULT_LEASE, LEASE_RANGE};
pub use owner::{LeaseLoss, Ownership};
pub use snapshot::SNAPSHOT_AFTER_BYTES;
pub use status::{ReplicaStatus, Status};
pub use store_move::{MoveProof, check_move_in, move_in, move_out, replace_lost_database};

use std::collections::BTreeMap;
use std::num::NonZeroU8;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tally_store::SqliteStore;

/// One replica's configuration.
pub struct Settings {
    pub database: Database,
    /// The node's cluster and name. A database serves only one node.
    pub node: String,
    /// The address at which the other replicas reach this one. It also serves as the replica's name.
    pub address: String,
    /// Its data directory, which needs room for a second copy of the store.
    pub dir: PathBuf,
    /// The minimum journal size in bytes between two snapshots; usually [`SNAPSHOT_AFTER_BYTES`].
    pub snapshot_after: u64,
    /// How long this replica's lease lasts after its last write. Other replicas may have another value.
    pub lease: Duration,
    /// How many replicas the operator runs, if known. Further ones that have stopped reporting are forgotten.
    pub replicas: Option<NonZeroU8>,
    /// How it asks the other replicas after a change of the database. Without it, they count as silent.
    pub ask: Option<Ask>,
}

impl Settings {
    /// Returns the journal key, encrypted by the node's HSM.
    ///
    /// # Errors
    /// When the database cannot be used, or does not hold this node's journal.
    pub fn sealed_key(&self) -> Result<Vec<u8>, ReplicaError> {
        self.database.check_no_pooler()?;
        let row = lease::read(&mut self.database.session())?;
        row.check_node(&self.node).map(|()| row.sealed_key)
    }
}

/// One replica: its settings, its copy of the store, and the journal's key.
pub struct Replica {
    pub settings: Settings,
    /// Its copy of the store, opened in replica mode.
    pub store: Arc<SqliteStore>,
    pub key: Arc<JournalKey>,
    /// Whether its files or its HSM failed their last check. The details go only to its own log.
    pub is_failing: AtomicBool,
    /// The [fingerprints](JournalKey::fingerprint) of its security settings, by names without a space or comma.
    pub fingerprints: parking_lot::Mutex<BTreeMap<&'static str, String>>,
}
