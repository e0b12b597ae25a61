//! Maintenance of the two tables whose rows change constantly: `tally_owner` and `tally_replica`.
//!
//! A *database snapshot* is PostgreSQL's view for one transaction, not a snapshot of the store. While an old one is
//! open, PostgreSQL keeps every version of these rows. Afterwards, `VACUUM` frees their space but rarely returns it.

use crate::ReplicaError;
use crate::database::Session;
use crate::lease::number;

/// Creates the tables, or brings those of an earlier release up to date.
pub const DEFINITION: &str = include_str!("tables.sql");

/// Appends queue behind a statement that wants or holds a table lock, so such a statement gives up quickly.
const BRIEFLY: &str = "SET LOCAL lock_timeout = '200ms'; SET LOCAL statement_timeout = '1s';";

/// The size from which the tables are rewritten: about 20,000 versions of the owner's row. Normally they take a few
/// pages.
const REWRITE_BYTES: u64 = 8 << 20;

/// A rewrite must copy the row versions since the oldest database snapshot. This many fill half of [`REWRITE_BYTES`].
const REWRITE_AGE_MAX: u64 = 10_000;

/// The size of the tables, and the database snapshot that keeps them from shrinking.
#[derive(Default)]
pub struct Bloat {
    pub bytes: u64,
    /// The ID of the oldest transaction whose row versions PostgreSQL keeps.
    pub horizon: String,
    /// The number of transactions since then.
    age: u64,
}

/// Finds no snapshot if the views are hidden. Sessions without a user are autovacuum's, and those without a database
/// serve standbys. The query's own snapshot accounts for old write transactions in any database.
pub fn bloat(session: &mut Session) -> Result<Bloat, ReplicaError> {
    let sql = "SELECT pg_relation_size('tally_owner') + pg_relation_size('tally_replica'),
        has_table_privilege('pg_stat_activity', 'SELECT') AND has_table_privilege('pg_replication_slots', 'SELECT')";
    let row = session.rows(sql, &[])?.pop().ok_or(ReplicaError::NoJournal)?;
    let bytes = number(&row, 0)?;
    let may_read: bool = row.try_get(1)?;

    let sql = "SELECT coalesce((array_agg(id::text ORDER BY age(id) DESC))[1], ''), greatest(max(age(id)), 0)::bigint
               FROM (SELECT backend_xmin FROM pg_stat_activity
                     WHERE usesysid IS NOT NULL AND (datname IS NULL OR datname = current_database())
                     UNION ALL SELECT xmin FROM pg_replication_slots) AS horizons (id) WHERE id IS NOT NULL";
    let oldest = if may_read { session.rows(sql, &[]).unwrap_or_default().pop() } else { None };
    let Some(row) = oldest else { return Ok(Bloat { bytes, ..Bloat::default() }) };
    Ok(Bloat { bytes, horizon: row.try_get(0)?, age: number(&row, 1)? })
}

/// Adds what the tables of 0.2.0 lack, and rewrites tables that an old database snapshot has left large.
pub fn maintain(session: &mut Session) -> Result<(), ReplicaError> {
    let sql = "SELECT FROM pg_trigger WHERE tgrelid = 'tally_owner'::regclass AND tgname = 'tally_owner_key'";
    if session.rows(sql, &[])?.is_empty() {
        session.script(&format!("{BRIEFLY}\n{DEFINITION}"))?;
        tracing::info!("the database's tables are up to date");
    }
    let Bloat { bytes, age, .. } = bloat(session)?;
    if bytes >= REWRITE_BYTES && age <= REWRITE_AGE_MAX {
        // `VACUUM` blocks no append. `CLUSTER` does, but then finds only live rows in the index, whereas `VACUUM FULL`
        // would read the whole table.
        session.rows_sized(bytes as usize, "VACUUM (TRUNCATE false) tally_owner, tally_replica", &[])?;
        for table in ["tally_owner", "tally_replica"] {
            session.script(&format!("{BRIEFLY} CLUSTER {table} USING {table}_pkey"))?;
        }
        tracing::info!(bytes, "rewrote the tables that an old database snapshot had enlarged");
    }
    Ok(())
}
