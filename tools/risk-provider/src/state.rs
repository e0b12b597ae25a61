//! The state file. Beside these tables, it has those of the log follower and of the alerts.

use anyhow::{Context as _, ensure};
use rusqlite::Connection;
use std::fs::File;
use std::path::Path;
use tally_log_follower::{Observation, state_file};

/// Marks a SQLite file as a risk provider's state: "TRSK".
const APPLICATION_ID: i32 = 0x5452_534b;
const VERSION: i32 = 1;
const UNUSABLE: &str = "it is damaged, or is not the state of this release's risk provider; set `state` to a new file";
const FAULT_ADVICE: &str = "then replace the faulty machine, and set `state` to a new file";

const TABLES: &str = "
    -- The attested requests that may still be signed. Only these cannot be rebuilt from the logs.
    CREATE TABLE holds (
        key TEXT, request TEXT, is_usual INTEGER, client TEXT NOT NULL, expires_ms INTEGER NOT NULL,
        PRIMARY KEY (key, request, is_usual)) STRICT;
    CREATE INDEX holds_by_expiry ON holds (key, expires_ms);
    CREATE TABLE request_bundles (row INTEGER PRIMARY KEY, bundle BLOB NOT NULL) STRICT;
    -- The first contradiction in the logs of each key.
    CREATE TABLE faults (key TEXT PRIMARY KEY, detail TEXT NOT NULL) STRICT;";

/// Creates or checks the file. No other provider can use it while the returned lock exists.
pub(crate) fn open(path: &Path) -> anyhow::Result<(Connection, File)> {
    let lock = lock(path)?;
    let db = initialize(path).with_context(|| format!("cannot use the state file {}", path.display()))?;
    Ok((db, lock))
}

/// Keeps providers from using the file while the returned lock exists. Creates the file if it is missing.
pub(crate) fn lock(path: &Path) -> anyhow::Result<File> {
    let (_, lock) = state_file::lock(path, "tally risk-provider", "stop it first")?;
    Ok(lock)
}

/// Opens a file that a provider has set up, without locking it.
pub(crate) fn open_existing(path: &Path) -> anyhow::Result<Connection> {
    connect(path).and_then(check_format).with_context(|| format!("cannot use the state file {}", path.display()))
}

/// Opens a further connection, after [`open`].
pub(crate) fn connect(path: &Path) -> anyhow::Result<Connection> {
    state_file::open(path, UNUSABLE)
}

fn initialize(path: &Path) -> anyhow::Result<Connection> {
    let db = connect(path)?;
    if !db.prepare("SELECT 1 FROM sqlite_schema")?.exists([])? {
        db.execute_batch(&format!(
            "PRAGMA journal_mode = WAL;
             BEGIN; PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {VERSION}; {TABLES} COMMIT;"
        ))?;
    }
    check_format(db)
}

fn check_format(db: Connection) -> anyhow::Result<Connection> {
    let pragma = |name| db.pragma_query_value(None, name, |row| row.get::<_, i32>(0));
    ensure!(pragma("application_id")? == APPLICATION_ID && pragma("user_version")? == VERSION, UNUSABLE);
    Ok(db)
}

pub(crate) fn observe(db: &Connection, observation: Observation) -> anyhow::Result<()> {
    match observation {
        Observation::Signed(row, bundle) => {
            db.prepare_cached("INSERT INTO request_bundles VALUES (?, ?)")?.execute((row.0, bundle.0))?;
        }
        Observation::Fault { keys, detail, .. } => {
            let detail = format!("{detail}; {FAULT_ADVICE}");
            for key in keys {
                db.execute("INSERT OR IGNORE INTO faults VALUES (?, ?)", [key.as_str(), &detail])?;
            }
        }
    }
    Ok(())
}
