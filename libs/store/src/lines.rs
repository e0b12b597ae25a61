//! Human-readable names of limit buckets.

use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, params};
use tally_domain::ports::store::{NamedLine, StoreError};
use tally_domain::{Digest, LimitId, LineId};

/// Stores a bucket's name, which never changes.
pub fn name(c: &Connection, named: &NamedLine) -> Result<(), StoreError> {
    let line = named.line.0.0;
    run(
        c,
        "INSERT INTO line_name (line, limit_id) VALUES (?1, ?2) ON CONFLICT DO NOTHING",
        params![line, named.limit.as_str()],
    )?;
    for (nth, (field, value)) in (0_i64..).zip(&named.by) {
        let sql = "INSERT INTO line_field (line, nth, field, value) VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING";
        run(c, sql, params![line, nth, field, value])?;
    }
    Ok(())
}

/// Returns up to `limit` named buckets that have a stored reservation, selected in order of limit ID.
pub fn named(c: &Connection, limit: u32) -> Result<Vec<NamedLine>, StoreError> {
    let sql = "SELECT line FROM line_name n
               WHERE EXISTS (SELECT 1 FROM claim WHERE claim.line = n.line) ORDER BY limit_id, line LIMIT ?1";
    let mut lines = all(c, sql, [limit], |row| Ok(LineId(Digest(column(row, 0)?))))?;
    lines.sort();
    lines.into_iter().filter_map(|line| name_of(c, line).transpose()).collect()
}

/// Returns a bucket's name, if it has one.
pub fn name_of(c: &Connection, line: LineId) -> Result<Option<NamedLine>, StoreError> {
    first(c, "SELECT limit_id FROM line_name WHERE line = ?1", [line.0.0], |row| {
        let limit = LimitId::parse(&column::<String>(row, 0)?).map_err(|e| damaged(e.to_string()))?;
        let sql = "SELECT field, value FROM line_field WHERE line = ?1 ORDER BY nth";
        Ok(NamedLine { line, limit, by: all(c, sql, [line.0.0], |row| Ok((column(row, 0)?, column(row, 1)?)))? })
    })
}
