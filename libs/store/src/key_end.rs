//! Retired and destroyed keys: their writes and their rows.

use crate::read::name;
use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, Row, params};
use tally_domain::KeyName;
use tally_domain::key::end::EndState;
use tally_domain::ports::store::{KeyEndRow, KeyEndWrite, StoreError};

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, key: &KeyName, write: &KeyEndWrite) -> Result<(), StoreError> {
    let key = key.as_str();
    match write {
        KeyEndWrite::Certified { end, certificate } => {
            let sql = "INSERT INTO key_end (name, state, certificate) VALUES (?1, ?2, ?3)
                       ON CONFLICT DO UPDATE SET state = ?2, certificate = ?3";
            run(c, sql, params![key, end.certified().as_str(), certificate]).map(|_| ())
        }
        KeyEndWrite::Destroyable => Ok(()),
        KeyEndWrite::EraseShare => {
            run(c, "UPDATE key SET sealed_share = x'' WHERE name = ?1", params![key]).map(|_| ())
        }
        KeyEndWrite::Erased => {
            run(c, "UPDATE key_end SET state = 'destroyed' WHERE name = ?1", params![key]).map(|_| ())
        }
    }
}

/// This node's progress in retiring or destroying a key.
pub fn state(c: &Connection, key: &KeyName) -> Result<Option<EndState>, StoreError> {
    first(c, "SELECT state FROM key_end WHERE name = ?1", [key.as_str()], state_in)
}

/// All retired and destroyed keys, ordered by name.
pub fn rows(c: &Connection) -> Result<Vec<KeyEndRow>, StoreError> {
    all(c, "SELECT state, name, certificate FROM key_end ORDER BY name", [], |row| {
        Ok(KeyEndRow { state: state_in(row)?, key: name(row, 1)?, certificate: column(row, 2)? })
    })
}

fn state_in(row: &Row<'_>) -> Result<EndState, StoreError> {
    let word: String = column(row, 0)?;
    EndState::parse(&word).ok_or_else(|| damaged(format!("table key_end: state `{word}`")))
}
