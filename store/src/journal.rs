//! A journal of the statements that write, each with its values, as replicas will get it. Only tests keep one: they run it
//! again.

use rusqlite::{Connection, Result, Statement};
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

/// The journal is a table of the database itself, so a step that is undone takes its statements along. The table has no
/// row ids, because a new one would change `last_insert_rowid`.
pub const TABLE: &str = "CREATE TABLE IF NOT EXISTS journal (seq INTEGER PRIMARY KEY, statement TEXT NOT NULL)
                         STRICT, WITHOUT ROWID";

static DIRECTORIES: RwLock<Vec<PathBuf>> = RwLock::new(Vec::new());

/// Makes the stores in a directory, given by its canonical path, keep a journal from now on.
pub fn keep(directory: PathBuf) {
    DIRECTORIES.write().unwrap_or_else(PoisonError::into_inner).push(directory);
}

fn is_kept(c: &Connection) -> bool {
    let directories = DIRECTORIES.read().unwrap_or_else(PoisonError::into_inner);
    let own = c.path().and_then(|file| Path::new(file).parent());
    own.is_some_and(|own| directories.iter().any(|kept| kept.as_os_str() == own.as_os_str()))
}

/// Adds a statement that has just run.
pub(crate) fn add(c: &Connection, ran: &Statement<'_>) -> Result<()> {
    if !is_kept(c) {
        return Ok(());
    }
    c.execute_batch(TABLE)?;
    let sql = "INSERT INTO journal SELECT COALESCE(MAX(seq), 0) + 1, ?1 FROM journal";
    c.prepare_cached(sql)?.execute([ran.expanded_sql()])?;
    Ok(())
}
