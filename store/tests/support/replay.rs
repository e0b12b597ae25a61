//! Stores whose statements run a second time, as they will on replicas.

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::types::Value;
use std::path::Path;
use tally_store::{SqliteStore, journal};
use tempfile::TempDir;

/// The directory of a store in `node.db`. At the end of the test everything that the store has written is written to an
/// empty database too, which must then have the same rows.
pub struct Replayed(TempDir);

impl Replayed {
    pub fn new() -> Self {
        let dir = TempDir::new().unwrap();
        journal::keep(dir.path().canonicalize().unwrap());
        Self(dir)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Replayed {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            replay(&self.path().join("node.db"));
        }
    }
}

pub fn store() -> (Replayed, SqliteStore) {
    let dir = Replayed::new();
    let store = SqliteStore::open(&dir.path().join("node.db")).unwrap();
    (dir, store)
}

fn replay(file: &Path) {
    let written = Connection::open(file).unwrap();
    // A store that has written nothing has no journal yet.
    written.execute_batch(journal::TABLE).unwrap();
    let mut replica = Connection::open_in_memory().unwrap();
    let schema = "SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL AND name <> 'journal' ORDER BY rowid";
    for sql in texts(&written, schema) {
        replica.execute(&sql, []).unwrap();
    }
    replica.authorizer(Some(repeatable)).unwrap();
    // A LIMIT without an order takes other rows here.
    replica.pragma_update(None, "reverse_unordered_selects", true).unwrap();
    for sql in texts(&written, "SELECT statement FROM journal ORDER BY seq") {
        replica.execute(&sql, []).map_err(|e| format!("{e}: {sql}")).unwrap();
    }
    replica.pragma_update(None, "reverse_unordered_selects", false).unwrap();
    for table in texts(&replica, "SELECT name FROM sqlite_schema WHERE type = 'table'") {
        assert_eq!(rows(&replica, &table), rows(&written, &table), "table {table}");
    }
}

/// SQL functions that may give something else the next time.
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

fn texts(c: &Connection, sql: &str) -> Vec<String> {
    let mut statement = c.prepare(sql).unwrap();
    let texts = statement.query_map([], |row| row.get::<_, String>(0)).unwrap();
    texts.map(|text| text.unwrap()).collect()
}

fn rows(c: &Connection, table: &str) -> Vec<Vec<Value>> {
    let mut statement = c.prepare(&format!("SELECT * FROM {table}")).unwrap();
    let columns = statement.column_count();
    let mut found = statement.query([]).unwrap();
    let mut rows = Vec::new();
    while let Some(row) = found.next().unwrap() {
        rows.push((0..columns).map(|column| row.get::<_, Value>(column).unwrap()).collect());
    }
    rows
}
