//! Checks that `node/store/` runs its SQL through `sql.rs`. That module records writes for the journal from which
//! replicas update their databases, so they would miss a write that bypasses it.

use std::path::Path;

use super::Finding;
use super::tree::SourceFile;

/// The files that may run SQL directly: `sql.rs`, the migrations, and the code with which a replica applies the
/// journal, records its position and reads whole tables.
const ALLOWED_FILES: [&str; 5] =
    ["src/sql.rs", "src/migrate.rs", "src/replica/changes.rs", "src/replica/history.rs", "src/replica/copy.rs"];

/// Methods of `rusqlite` that run a statement or prepare one.
const METHODS: [&str; 6] = ["execute", "execute_batch", "prepare", "prepare_cached", "query_one", "query_row"];

/// Checks one file of `node/store/src`.
pub fn check(file: &SourceFile) -> Vec<Finding> {
    let may_run_sql = ALLOWED_FILES.iter().any(|allowed| file.path_in_crate.as_path() == Path::new(allowed));
    if file.short_name != "store" || !file.path_in_crate.starts_with("src") || may_run_sql {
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
