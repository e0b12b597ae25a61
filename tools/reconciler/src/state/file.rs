//! Creates, locks and checks the state file.

use anyhow::{Context as _, ensure};
use rusqlite::Connection;
use std::fs::File;
use std::path::{Path, PathBuf};
use tally_domain::ClusterId;
use tally_log_follower::state_file::{lock, open};

/// Marks a SQLite file as a reconciler's state: "TREC".
const APPLICATION_ID: i32 = 0x5452_4543;

/// The version of the tables of all parts. Release 0.3.0 has version 1, and 0.4.0 has version 2. Neither may continue a
/// later file, because the check of balances would not know what they have scanned.
const VERSION: i32 = 3;

/// The state file, which no other reconciler can use while this value exists.
pub(crate) struct StateFile {
    pub(crate) path: PathBuf,
    _lock: File,
}

impl StateFile {
    /// Locks the file, creates it if necessary, and checks that it belongs to `cluster`.
    pub(crate) fn open(path: &Path, cluster: &ClusterId) -> anyhow::Result<Self> {
        let name = path.display();
        let (path, lock) = lock(path, "tally reconcile", "stop it, or read the file of its --report option")?;
        initialize(&path, cluster).with_context(|| format!("cannot use the state file {name}"))?;
        Ok(Self { path, _lock: lock })
    }
}

fn initialize(path: &Path, cluster: &ClusterId) -> anyhow::Result<()> {
    let db = open(path, REBUILD)?;
    let tables: i64 = db.query_row("SELECT count(*) FROM sqlite_schema", [], |row| row.get(0)).context(REBUILD)?;
    if tables == 0 {
        db.pragma_update(None, "journal_mode", "WAL")?;
        let transaction = db.unchecked_transaction()?;
        db.pragma_update(None, "application_id", APPLICATION_ID)?;
        db.pragma_update(None, "user_version", 1)?;
        db.execute_batch(super::TABLES)?;
        db.execute("INSERT INTO cluster VALUES (?)", [cluster.as_str()])?;
        transaction.commit()?;
    }
    check_version(&db)?;
    let owner: String = db.query_row("SELECT name FROM cluster", [], |row| row.get(0))?;
    ensure!(owner == cluster.as_str(), "it belongs to cluster {owner}, not {cluster}; set `state` to another file");

    let transaction = db.unchecked_transaction()?;
    if !is_current(&db)? {
        db.execute_batch(super::VERSION_2)?;
    }
    db.pragma_update(None, "user_version", VERSION)?;
    transaction.commit()?;
    Ok(db.execute_batch(crate::deposits::TABLES)?)
}

const REBUILD: &str = "it is damaged, or is not a reconciler's state; set `state` to a new file, which is then rebuilt";

/// Opens a connection to an existing state file. It does not need the lock.
pub(crate) fn connect(path: &Path) -> anyhow::Result<Connection> {
    let checked = open(path, REBUILD).and_then(|db| check_version(&db).map(|()| db));
    checked.with_context(|| format!("cannot use the state file {}", path.display()))
}

/// Whether the file has all shared tables. Only the lock's holder upgrades it, because an older program may be using it.
pub(crate) fn is_current(db: &Connection) -> anyhow::Result<bool> {
    Ok(db.pragma_query_value(None, "user_version", |row| row.get::<_, i32>(0))? > 1)
}

fn check_version(db: &Connection) -> anyhow::Result<()> {
    let pragma = |name| db.pragma_query_value(None, name, |row| row.get::<_, i32>(0));
    ensure!(pragma("application_id")? == APPLICATION_ID, REBUILD);
    let version = pragma("user_version")?;
    ensure!(
        (1..=VERSION).contains(&version),
        "it has version {version}, and this program reads version {VERSION}; use the `tally` that wrote it, or set \
         `state` to a new file, which is then rebuilt"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    fn open_error(path: &Path, cluster: &str) -> Option<String> {
        StateFile::open(path, &ClusterId::parse(cluster).unwrap()).err().map(|error| format!("{error:#}"))
    }

    #[test]
    fn the_file_is_private_and_has_one_process_cluster_and_version() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.db");
        let first = StateFile::open(&path, &ClusterId::parse("prod").unwrap()).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(open_error(&path, "prod").unwrap().contains("another `tally reconcile`"));
        let db = connect(&path).unwrap();
        drop(first);
        assert_eq!(open_error(&path, "prod"), None);
        assert!(open_error(&path, "test").unwrap().contains("belongs to cluster prod"));
        db.pragma_update(None, "user_version", VERSION + 1).unwrap();
        assert!(open_error(&path, "prod").unwrap().contains("it has version 4"));
    }

    #[test]
    fn other_files_are_refused_and_left_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let text = dir.path().join("text");
        let database = dir.path().join("database");
        std::fs::write(&text, "state = 1\n".repeat(100)).unwrap();
        Connection::open(&database).unwrap().execute_batch("CREATE TABLE payments (id)").unwrap();
        for path in [text, database] {
            let before = std::fs::read(&path).unwrap();
            assert!(open_error(&path, "prod").unwrap().contains("is not a reconciler's state"));
            assert_eq!(std::fs::read(&path).unwrap(), before);
        }
    }
}
