//! Stores that are the owner among replicas, and whose statements run a second time at a follower.

use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use std::path::Path;
use std::sync::{Arc, Mutex};
use tally_domain::ports::store::StoreError;
use tally_store::replica::{Entry, Journal, Position, Standing, Term};
use tally_store::{Options, SqliteStore};
use tempfile::TempDir;

/// The directory of a store in `node.db`. At the end of the test, a follower replays everything that the store has
/// written, and must end up with the same rows.
pub struct Replayed {
    dir: TempDir,
    entries: Entries,
}

#[derive(Clone, Default)]
struct Entries(Arc<Mutex<Vec<Entry>>>);

impl Journal for Entries {
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.0.lock().unwrap().push(entry.clone());
        Ok(())
    }

    fn confirm(&mut self, _: Position) -> Result<(), StoreError> {
        Ok(())
    }
}

impl Replayed {
    pub fn new() -> Self {
        Self { dir: TempDir::new().unwrap(), entries: Entries::default() }
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Opens the store, for a new term.
    pub fn open(&self) -> SqliteStore {
        let store = self.replica("node.db");
        store.own(Term(rand::random()), Box::new(self.entries.clone())).unwrap();
        store
    }

    fn replica(&self, file: &str) -> SqliteStore {
        let options = Options { replica: true, ..Options::default() };
        let store = SqliteStore::open_with(&self.path().join(file), &options).unwrap();
        if store.standing().unwrap() == Standing::Empty {
            store.join(Term([0; 16])).unwrap();
        }
        store
    }

    fn replay(&self) {
        let follower = self.replica("follower.db");
        follower.with_writer(|c| {
            c.authorizer(Some(repeatable)).unwrap();
            // This makes a LIMIT without an ORDER BY select different rows.
            c.pragma_update(None, "reverse_unordered_selects", true).unwrap();
        });
        follower.follow(&self.entries.0.lock().unwrap()).unwrap();
        // The test may still have the store open.
        let written = rusqlite::Connection::open(self.path().join("node.db")).unwrap();
        written.backup("main", self.path().join("copy.db"), None::<fn(_)>).unwrap();
        let owner = self.replica("copy.db");
        assert_eq!(follower.table_digests().unwrap(), owner.table_digests().unwrap());
        assert_eq!((follower.standing(), follower.revision()), (owner.standing(), owner.revision()));
    }
}

impl Drop for Replayed {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.replay();
        }
    }
}

pub fn store() -> (Replayed, SqliteStore) {
    let dir = Replayed::new();
    let store = dir.open();
    (dir, store)
}

/// Nondeterministic SQL functions.
const UNREPEATABLE: [&str; 14] = [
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

fn repeatable(context: AuthContext<'_>) -> Authorization {
    match context.action {
        AuthAction::Function { function_name } if UNREPEATABLE.contains(&function_name) => Authorization::Deny,
        _ => Authorization::Allow,
    }
}
