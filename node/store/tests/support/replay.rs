//! Stores that are the owner among replicas, and whose statements run a second time at a follower.

use parking_lot::Mutex;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use std::path::Path;
use std::sync::Arc;
use tally_ports::store::StoreError;
use tally_store::replica::{Entry, Journal, Position, RangeCheck, ReplicationStatus, Term};
use tally_store::{Options, SqliteStore};
use tempfile::TempDir;

/// The directory of a store in `node.db`. At the end of the test, a follower replays everything that the store has
/// written, and must end up with the same rows.
pub struct ReplayedDir {
    dir: TempDir,
    entries: Entries,
}

#[derive(Clone, Default)]
struct Entries(Arc<Mutex<Vec<Entry>>>);

impl Journal for Entries {
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.0.lock().push(entry.clone());
        Ok(())
    }

    fn confirm(&mut self, _: Position) -> Result<(), StoreError> {
        Ok(())
    }
}

impl ReplayedDir {
    pub fn new() -> Self {
        Self { dir: TempDir::new().unwrap(), entries: Entries::default() }
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Whether any journal entry that `work` writes may erase a secret.
    pub fn erases_secrets(&self, work: impl FnOnce()) -> bool {
        let before = self.entries.0.lock().len();
        work();
        self.entries.0.lock().iter().skip(before).any(Entry::may_erase_secrets)
    }

    /// Opens the store, for a new term.
    pub fn open(&self) -> SqliteStore {
        let store = self.replica("node.db");
        store.become_owner(Term(rand::random()), Box::new(self.entries.clone())).unwrap();
        store
    }

    fn replica(&self, file: &str) -> SqliteStore {
        let options = Options { replica: true, ..Options::default() };
        let store = SqliteStore::open_with(&self.path().join(file), &options).unwrap();
        if store.replication_status().unwrap() == ReplicationStatus::Empty {
            store.start_journal(Term([0; 16])).unwrap();
        }
        store
    }

    fn replay(&self) {
        let follower = self.replica("follower.db");
        follower.with_writer(|c| {
            c.authorizer(Some(allow_deterministic)).unwrap();
            // This makes a LIMIT without an ORDER BY select different rows.
            c.pragma_update(None, "reverse_unordered_selects", true).unwrap();
        });
        let mut expect_match = |range: RangeCheck| {
            assert!(range.matches, "{range:?}");
            Ok(())
        };
        follower.apply_and_compare(&self.entries.0.lock(), &mut expect_match).unwrap();
        // The test may still have the store open.
        let written = rusqlite::Connection::open(self.path().join("node.db")).unwrap();
        written.backup("main", self.path().join("copy.db"), None::<fn(_)>).unwrap();
        let owner = self.replica("copy.db");
        assert_eq!(follower.table_digests().unwrap(), owner.table_digests().unwrap());
        assert_eq!(
            (follower.replication_status(), follower.revision()),
            (owner.replication_status(), owner.revision())
        );
    }
}

impl Drop for ReplayedDir {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.replay();
        }
    }
}

pub fn store() -> (ReplayedDir, SqliteStore) {
    let dir = ReplayedDir::new();
    let store = dir.open();
    (dir, store)
}

/// Nondeterministic SQL functions.
const NONDETERMINISTIC: [&str; 14] = [
    "changes",
    "current_date",
    "current_time",
    "current_timestamp",
    "date",
    "datetime",
    "julianday",
    "last_insert_rowid",
    "random",
    "randomblob",
    "strftime",
    "time",
    "total_changes",
    "unixepoch",
];

fn allow_deterministic(context: AuthContext<'_>) -> Authorization {
    match context.action {
        AuthAction::Function { function_name } if NONDETERMINISTIC.contains(&function_name) => Authorization::Deny,
        _ => Authorization::Allow,
    }
}
