//! Converts a store back to the schema of the previous release, without losing what the node has signed since.
//!
//! The conversion is one transaction, so an interrupted downgrade leaves a valid store of the current schema.

use crate::SqliteStore;
use crate::migrate;
use crate::replica::history;
use tally_ports::store::StoreError;

/// The release that can open a downgraded store.
pub const PREVIOUS_RELEASE: &str = "0.4.0";
const PREVIOUS_SCHEMA: u32 = 32;

impl SqliteStore {
    /// Converts the file so that [`PREVIOUS_RELEASE`] can open it, and closes it. Opening it here migrates it again.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if the file is a replica's copy, or if the disk fails.
    pub fn downgrade(self) -> Result<(), StoreError> {
        self.writer.handle().transact(|c| {
            if history::is_replica_copy(c)? {
                let detail = "the file is a replica's copy; run `tallyd --store-to sqlite` first".into();
                return Err(StoreError::Unavailable { detail });
            }
            migrate::run_migration(c, PREVIOUS_SCHEMA, include_str!("../migrations/downgrade.sql"))
        })
    }
}
