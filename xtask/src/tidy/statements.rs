//! The one door to the database: what `libs/store/` writes past `sql.rs` would be missing on replicas.

use std::path::Path;

use super::Finding;
use super::tree::SourceFile;

/// The files that run statements: the door, the schema, and what each replica does by itself: running the journal's
/// statements, noting its place in it, and reading whole tables.
const DOORS: [&str; 5] =
    ["src/sql.rs", "src/migrate.rs", "src/replica/changes.rs", "src/replica/history.rs", "src/replica/copy.rs"];

/// Methods of `rusqlite` that run a statement or prepare one.
const METHODS: [&str; 6] = ["execute", "execute_batch", "prepare", "prepare_cached", "query_one", "query_row"];

/// Checks one file of `libs/store/src`.
pub fn check(file: &SourceFile) -> Vec<Finding> {
    let is_door = DOORS.iter().any(|door| file.inner.as_path() == Path::new(door));
    if file.room != "store" || !file.inner.starts_with("src") || is_door {
        return Vec::new();
    }
    let calls = file.lexed.tokens.windows(2).filter_map(|pair| match pair {
        [dot, method] if dot.text == "." && METHODS.contains(&method.text.as_str()) => Some(method),
        _ => None,
    });
    let finding = |line| Finding {
        path: file.path.clone(),
        line,
        rule: "statements",
        advice: "run statements with `run`, `all` and `first` of `sql.rs`, or replicas miss what they write".to_owned(),
    };
    calls.map(|method| finding(method.line)).collect()
}
