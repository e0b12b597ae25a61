//! Retired and destroyed keys: their writes and their rows.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules.

use crate::read::name;
use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, Row, params};
use tally_domain::KeyName;
use tally_domain::key::end::RetirementState;
use tally_ports::store::{RetirementRow, RetirementWrite, StoreError};

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, key: &KeyName, write: &RetirementWrite) -> Result<(), StoreError> {
    let key = key.as_str();
    match write {
        RetirementWrite::Certified { stage: retirement, certificate } => {
            let sql = "INSERT INTO key_end (name, state, certificate) VALUES (?1, ?2, ?3)
                       ON CONFLICT DO UPDATE SET state = ?2, certificate = ?3";
            run(c, sql, params![key, retirement.state_once_certified().as_str(), certificate]).map(|_| ())
        }
        RetirementWrite::Destroyable => Ok(()),
        RetirementWrite::EraseShare => {
            run(c, "UPDATE key SET sealed_share = x'' WHERE name = ?1", params![key]).map(|_| ())
        }
        RetirementWrite::Erased => {
            run(c, "UPDATE key_end SET state = 'destroyed' WHERE name = ?1", params![key]).map(|_| ())
        }
    }
}

/// This node's progress in retiring or destroying a key.
pub fn state(c: &Connection, key: &KeyName) -> Result<Option<RetirementState>, StoreError> {
    first(c, "SELECT state FROM key_end WHERE name = ?1", [key.as_str()], state_from_row)
}

/// All retired and destroyed keys, ordered by name.
pub fn rows(c: &Connection) -> Result<Vec<RetirementRow>, StoreError> {
    all(c, "SELECT state, name, certificate FROM key_end ORDER BY name", [], |row| {
        Ok(RetirementRow { state: state_from_row(row)?, key: name(row, 1)?, certificate: column(row, 2)? })
    })
}

fn state_from_row(row: &Row<'_>) -> Result<RetirementState, StoreError> {
    let text: String = column(row, 0)?;
    RetirementState::parse(&text).ok_or_else(|| damaged(format!("table key_end: state `{text}`")))
}
