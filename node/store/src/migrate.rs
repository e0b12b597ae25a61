//! The schema, as numbered files, and their runner. The number of the last one applied is SQLite's `user_version`.

use crate::sql::sqlite_error;
use rusqlite::{Connection, TransactionBehavior};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};
use tally_ports::store::StoreError;

/// The migrations, in order. Never change a released one; add another instead. Each replica runs them separately, so
/// none may depend on the time or on randomness.
///
/// A node does not serve while they run, so work that grows with the store belongs in the background, as in
/// [`crate::compaction`]. Undo each unreleased migration in `migrations/downgrade.sql`.
pub const MIGRATIONS: [&str; 32] = [
    include_str!("../migrations/0001_first.sql"),
    include_str!("../migrations/0002_hsm_keys.sql"),
    include_str!("../migrations/0003_keks.sql"),
    include_str!("../migrations/0004_tokens.sql"),
    include_str!("../migrations/0005_freezes.sql"),
    include_str!("../migrations/0006_claims.sql"),
    include_str!("../migrations/0007_approvals.sql"),
    include_str!("../migrations/0008_bundles.sql"),
    include_str!("../migrations/0009_line_names.sql"),
    include_str!("../migrations/0010_domain_keys.sql"),
    include_str!("../migrations/0011_claim_sizes.sql"),
    include_str!("../migrations/0012_cancellations.sql"),
    include_str!("../migrations/0013_rows_in_order.sql"),
    include_str!("../migrations/0014_peers_kept.sql"),
    include_str!("../migrations/0015_interrupted_checks.sql"),
    include_str!("../migrations/0016_claimants.sql"),
    include_str!("../migrations/0017_key_ends.sql"),
    include_str!("../migrations/0018_contents.sql"),
    include_str!("../migrations/0019_key_epochs.sql"),
    include_str!("../migrations/0020_hand_over.sql"),
    include_str!("../migrations/0021_home_backups.sql"),
    include_str!("../migrations/0022_spent_presignatures.sql"),
    include_str!("../migrations/0023_sinks.sql"),
    include_str!("../migrations/0024_replicas.sql"),
    include_str!("../migrations/0025_backup_page_of_token.sql"),
    include_str!("../migrations/0026_packed_values.sql"),
    include_str!("../migrations/0027_tree_hashes.sql"),
    include_str!("../migrations/0028_retention.sql"),
    include_str!("../migrations/0029_evidence.sql"),
    include_str!("../migrations/0030_bundle_rounds.sql"),
    include_str!("../migrations/0031_kept_keys.sql"),
    include_str!("../migrations/0032_expiry.sql"),
];

/// How often long work reports that it is still running, so that an operator does not take it for a hang.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Marks the file as ours in SQLite's header ("tlly"), so that another program's database is not taken over.
const APPLICATION_ID: i32 = 0x746c_6c79;

/// Brings the schema up to the version that this program knows. It takes one transaction, so that the previous release
/// can still open the file after a failure.
pub fn migrate(c: &mut Connection) -> Result<(), StoreError> {
    let missing = missing(c, &MIGRATIONS)?;
    let tables = number(c, "SELECT COUNT(*) FROM sqlite_schema")?;
    let application = number(c, "SELECT application_id FROM pragma_application_id")?;
    let expected = if tables == 0 && version(c)? == 0 { 0 } else { i64::from(APPLICATION_ID) };
    if application != expected {
        return Err(StoreError::Unavailable {
            detail: "the file is another program's database; check `data_dir`".into(),
        });
    }
    if missing.is_empty() {
        return Ok(());
    }
    let tx = c.transaction_with_behavior(TransactionBehavior::Immediate).map_err(sqlite_error)?;
    with_progress(&missing, |schema, script| run_migration(&tx, schema, script))?;
    tx.commit().map_err(sqlite_error)
}

/// Calls `run` for each migration. Logs the progress, unless the store is new.
pub fn with_progress(
    migrations: &[(u32, &str)],
    mut run: impl FnMut(u32, &str) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    if matches!(migrations, [(1, _), ..]) {
        return migrations.iter().try_for_each(|&(schema, script)| run(schema, script));
    }
    let started_at = Instant::now();
    let steps = migrations.len();
    for (step, &(schema, script)) in (1_usize..).zip(migrations) {
        let report = move || {
            let seconds = started_at.elapsed().as_secs();
            tracing::info!(step, steps, schema, seconds, "migrating the store");
        };
        report();
        std::thread::scope(|scope| {
            let (_running, ended) = sync_channel::<()>(0);
            // The migration does not need this thread, so a failure to start it is ignored.
            let _reporter = std::thread::Builder::new().spawn_scoped(scope, move || {
                while ended.recv_timeout(REPORT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    report();
                }
            });
            run(schema, script)
        })?;
    }
    Ok(())
}

/// The number of the last migration that the file has.
pub fn version(c: &Connection) -> Result<u32, StoreError> {
    Ok(u32::try_from(number(c, "SELECT user_version FROM pragma_user_version")?).unwrap_or(u32::MAX))
}

/// Those of `scripts` that the file lacks, with their numbers.
pub fn missing<'a>(c: &Connection, scripts: &[&'a str]) -> Result<Vec<(u32, &'a str)>, StoreError> {
    let version = version(c)? as usize;
    let known = scripts.len();
    if version > known {
        let what = format!("the file has schema {version} and this program knows up to {known}; run a newer program");
        return Err(StoreError::Unavailable { detail: what });
    }
    Ok((1..).zip(scripts.iter().copied()).skip(version).collect())
}

/// Runs one migration, inside the caller's transaction.
pub fn run_migration(c: &Connection, schema: u32, script: &str) -> Result<(), StoreError> {
    c.execute_batch(script).map_err(sqlite_error)?;
    c.pragma_update(None, "application_id", APPLICATION_ID).map_err(sqlite_error)?;
    c.pragma_update(None, "user_version", schema).map_err(sqlite_error)
}

fn number(c: &Connection, sql: &str) -> Result<i64, StoreError> {
    c.query_row(sql, [], |row| row.get(0)).map_err(sqlite_error)
}
