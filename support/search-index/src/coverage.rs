//! Records in `log_mark` when the log began, and when the node took up work as a new or restored machine. The log lacks
//! requests that the cluster handled before that.

use crate::error::ActivityError;
use crate::event::IndexEvent;
use crate::index::Index;
use rusqlite::{Connection, params};
use tally_domain::UnixMillis;
use tally_events::Kind;

pub(crate) fn record(c: &Connection, event: &IndexEvent) -> Result<(), ActivityError> {
    if event.entry == 0 || matches!(event.kind, Kind::NodeJoined | Kind::NodeAccepted) {
        c.execute(
            "INSERT INTO log_mark VALUES (?1, ?2)",
            params![event.entry.cast_signed(), event.time.0.cast_signed()],
        )?;
    }
    Ok(())
}

impl Index {
    /// When the node finished its state sync, or was last accepted after a restore. In a cluster that was rebuilt, the
    /// start of the log counts too.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn joined_at(&self, is_rebuilt: bool) -> Result<Option<UnixMillis>, ActivityError> {
        let mut query = self.connection.prepare_cached("SELECT max(time) FROM log_mark WHERE leaf > 0 OR ?1")?;
        let time: Option<i64> = query.query_one([is_rebuilt], |row| row.get(0))?;
        Ok(time.map(|time| UnixMillis(time.cast_unsigned())))
    }
}
