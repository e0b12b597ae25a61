//! The table `tally_replica`: each replica's journal position, for operators and for choosing an owner.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database.

use crate::database::Session;
use crate::lease::number;
use crate::{DurabilityRisk, Replica, ReplicaError};
use std::time::Duration;
use tally_store::replica::{Position, SCHEMA};

/// How often a replica reports its position.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The replicas and their database, as the owner last saw them.
#[derive(Debug, Clone, Default)]
pub struct Status {
    /// The journal's last entry.
    pub head: u64,
    /// Every replica that has reported within the last hour, including the owner.
    pub replicas: Vec<ReplicaStatus>,
    /// The server's version.
    pub server_version: String,
    /// Its `synchronous_commit`.
    pub synchronous_commit: &'static str,
    /// Its `synchronous_standby_names`.
    pub standbys: String,
    /// A setting that has changed since the start, and that the next start would refuse.
    pub durability_risk: Option<DurabilityRisk>,
}

/// One replica.
#[derive(Debug, Clone)]
pub struct ReplicaStatus {
    /// Its address.
    pub address: String,
    /// Entries that its copy lacks.
    pub behind: u64,
    /// The time since its last report.
    pub since_report: Duration,
    /// Its program's version.
    pub version: String,
    /// The newest schema that its program knows.
    pub schema: u64,
}

pub fn report(session: &mut Session, replica: &Replica, local_position: Position) -> Result<(), ReplicaError> {
    let sql =
        "INSERT INTO tally_replica SELECT $1, $2, greatest(head - $2, 0), $3, $4, clock_timestamp() FROM tally_owner
               ON CONFLICT (address) DO UPDATE SET (seq, behind, version, schema, seen)
                   = (excluded.seq, excluded.behind, excluded.version, excluded.schema, excluded.seen)";
    let (version, schema) = (env!("CARGO_PKG_VERSION"), i64::from(SCHEMA));
    session.rows(sql, &[&replica.settings.address, &local_position.seq.cast_signed(), &version, &schema]).map(drop)
}

/// Returns a replica that has reported a position ahead of `local_position`.
pub fn replica_ahead(session: &mut Session, local_position: Position) -> Result<Option<String>, ReplicaError> {
    let sql = "SELECT address FROM tally_replica WHERE seq > greatest($1, (SELECT head FROM tally_owner)) ORDER BY \
         seq DESC LIMIT 1";
    Ok(session.rows(sql, &[&local_position.seq.cast_signed()])?.pop().map(|row| row.try_get(0)).transpose()?)
}

/// Reads the status. Also removes replicas that have not reported for an hour, unless they hold entries that the
/// database has lost.
pub fn read(session: &mut Session, replica: &Replica) -> Result<Status, ReplicaError> {
    let sql = "WITH gone AS (
                   DELETE FROM tally_replica WHERE seen < now() - interval '1 hour' AND seq <= (SELECT head FROM tally_owner)
               )
               SELECT address, CASE WHEN seen > now() - interval '3 s' THEN behind ELSE greatest(head - seq, 0) END,
                      greatest(extract(epoch FROM now() - seen) * 1000, 0)::bigint, version, schema, head
               FROM tally_replica, tally_owner ORDER BY address";
    let server = session.server_settings()?;
    let mut status = Status {
        durability_risk: server.durability_risk(replica.settings.database.durability),
        synchronous_commit: server.commit.as_str(),
        server_version: server.version,
        standbys: server.standbys,
        ..Status::default()
    };
    for row in session.rows(sql, &[])? {
        status.head = number(&row, 5)?;
        status.replicas.push(ReplicaStatus {
            address: row.try_get(0)?,
            behind: number(&row, 1)?,
            since_report: Duration::from_millis(number(&row, 2)?),
            version: row.try_get(3)?,
            schema: number(&row, 4)?,
        });
    }
    Ok(status)
}
