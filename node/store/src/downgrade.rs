//! Converts a store back to the schema of the previous release, without losing what the node has signed since.
//!
//! The conversion is one transaction, so an interrupted downgrade leaves a valid store of the current schema.

use crate::SqliteStore;
use crate::migrate;
use crate::replica::history;
use tally_ports::store::StoreError;

/// The release that can open a downgraded store.
pub const PREVIOUS_RELEASE: &str = "0.3.0";
const PREVIOUS_SCHEMA: u32 = 29;

impl SqliteStore {
    /// Converts the file so that [`PREVIOUS_RELEASE`] can open it, and closes it. Opening it here migrates it again.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if the file is a replica's copy, has repeatable votes or an expiry mark, or if the
    /// disk fails.
    pub fn downgrade(self) -> Result<(), StoreError> {
        self.writer.handle().transact(|c| {
            if history::is_replica_copy(c)? {
                let detail = "the file is a replica's copy; run `tallyd --store-to sqlite` first".into();
                return Err(StoreError::Unavailable { detail });
            }
            if crate::bundle::has_repeatable_rounds(c)? {
                let detail = format!("the node has taken part in a revote, which {PREVIOUS_RELEASE} cannot read");
                return Err(StoreError::Unavailable { detail });
            }
            if crate::expiry::mark(c)?.is_some() {
                let detail = format!("tombstones have expired, and {PREVIOUS_RELEASE} would not refuse their intents");
                return Err(StoreError::Unavailable { detail });
            }
            migrate::run_migration(c, PREVIOUS_SCHEMA, include_str!("../migrations/downgrade.sql"))
        })
    }
}
