//! `tallyd --store-to`: moves a stopped node's store to PostgreSQL or back, and reports the checks that show nothing
//! was lost.

use super::store::{self, run_blocking};
use super::{first_start, hsm, log_check, startup_bundle};
use crate::config::Config;
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::fmt::Write as _;
use std::sync::Arc;
use tally_domain::Digest;
use tally_store::SqliteStore;
use tally_store_replica::{MoveProof, Replica};

/// The destination of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Destination {
    /// Move the store into the PostgreSQL database configured under `[store]`, for use by replicas.
    Postgres,
    /// Move the store out of PostgreSQL, into the `data_dir` of this replica only.
    Sqlite,
}

pub struct MoveReport {
    to: Destination,
    dry_run: bool,
    /// The verification result, including the audit log's size and root hash.
    proof: Option<MoveProof<(u64, Digest)>>,
}

/// Moves the store; with `dry_run` only checks that it could. `is_database_lost` lets a replica's copy move in.
///
/// # Errors
/// An error message for the operator.
pub async fn move_store(
    config: &Config,
    to: Destination,
    dry_run: bool,
    is_database_lost: bool,
) -> anyhow::Result<MoveReport> {
    ensure!(!is_database_lost || to == Destination::Postgres, "--database-lost needs `--store-to postgres`");
    let section = config.store.as_ref().context(
        "the configuration has no [store] section: add one that names the database (docs/operate/replicas.md)",
    )?;
    let settings = store::settings(config, section)?;
    let hsm = hsm::connect(config).context("cannot use the HSM")?;
    let check_config = config.clone();
    let identity = hsm.identity();
    let check = move |copy: &SqliteStore| log_check::verify_all(copy, &check_config, &identity);
    let proof = match to {
        Destination::Postgres => {
            let settings =
                run_blocking(move || tally_store_replica::check_move_in(&settings).map(|()| settings)).await??;
            first_start::check(config)?;
            if dry_run {
                return Ok(MoveReport { to, dry_run, proof: None });
            }
            let store = store::open_file(config)?;
            first_start::check_opened(config, &store)?;
            let key = store::new_journal_key(&settings, &*hsm).await?;
            tracing::info!("copying the store to the database and reading it back");
            let replica = Replica { settings, store, key, is_failing: false.into(), fingerprints: Default::default() };
            let upload = move || match is_database_lost {
                true => tally_store_replica::replace_lost_database(&replica, check),
                false => tally_store_replica::move_in(&replica, check),
            };
            let proof = run_blocking(upload).await??;
            first_start::finish(config)?;
            Some(proof)
        }
        Destination::Sqlite => {
            ensure!(
                !dry_run || startup_bundle::has_run(config),
                "`data_dir` has no copy of the store yet, and a dry run does not create one"
            );
            let replica: Arc<Replica> = store::replica(settings, store::open_file(config)?, &*hsm).await?;
            tracing::info!("waiting for the lease, then rebuilding the store from the database");
            run_blocking(move || tally_store_replica::move_out(&replica, dry_run, check)).await??
        }
    };
    Ok(MoveReport { to, dry_run, proof })
}

impl MoveReport {
    /// The human-readable report.
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a String cannot fail.
        if let Some(MoveProof { tables, check_result: (entries, root) }) = &self.proof {
            for table in tables.iter().filter(|table| table.rows > 0) {
                let _ = writeln!(text, "{:<18} {:>10} rows  {}", table.table, table.rows, table.digest);
            }
            let _ = writeln!(text, "All {} tables are the same in the file and in the database.", tables.len());
            let _ = writeln!(
                text,
                "The audit log has {entries} entries and the root {root}; it agrees with its signed checkpoint."
            );
        }
        text + match (self.to, self.dry_run) {
            (Destination::Postgres, true) => {
                "The database can accept a store; `data_dir` was not read. Nothing has moved: this was a dry run."
            }
            (Destination::Sqlite, true) => "The store can move. Nothing has moved: this was a dry run.",
            (Destination::Postgres, false) => {
                "The store is in PostgreSQL. Start this replica, and others with an empty `data_dir`."
            }
            (Destination::Sqlite, false) => {
                "The store is in `data_dir` alone. Remove [store] from the configuration, and start the node. When it \
                 serves, delete the `data_dir` of each other replica."
            }
        }
    }

    /// The JSON report, for scripts.
    pub fn to_json(&self) -> serde_json::Value {
        let tables = self.proof.iter().flat_map(|proof| &proof.tables);
        let tables: Vec<_> =
            tables.map(|t| json!({ "table": t.table, "rows": t.rows, "sha256": t.digest.to_string() })).collect();
        let log = self
            .proof
            .as_ref()
            .map(|proof| json!({ "size": proof.check_result.0, "root": proof.check_result.1.to_string() }));
        let to = if self.to == Destination::Postgres { "postgres" } else { "sqlite" };
        json!({ "to": to, "moved": !self.dry_run, "tables": tables, "log": log })
    }
}
