//! Versions of KEKs: their writes and their rows.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules. The `transfer` column holds the KEK wrapped for the standby HSM, if the node has one.

use crate::read::{name, number};
use crate::sql::{all, column, damaged, run};
use rusqlite::{Connection, Row, params};
use tally_domain::{KekNumber, KekState, KekVersion, KeyName, UnixMillis};
use tally_ports::hsm::{KekId, KeyCheckValue};
use tally_ports::store::{KekVersionRow, KekWrite, StoreError};

const COLUMNS: &str =
    "SELECT kek, number, id, check_value, transfer, state, destroy_at, made_at, wraps FROM kek_version";

/// All versions of one KEK or of all of them.
pub fn versions(c: &Connection, kek: Option<&KeyName>) -> Result<Vec<KekVersionRow>, StoreError> {
    match kek {
        Some(kek) => all(c, &format!("{COLUMNS} WHERE kek = ?1 ORDER BY number"), [kek.as_str()], version_row),
        None => all(c, &format!("{COLUMNS} ORDER BY kek, number"), [], version_row),
    }
}

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, write: &KekWrite) -> Result<(), StoreError> {
    match write {
        KekWrite::Put { kek, version, wrapped_for_standby: transfer } => put(c, kek, version, transfer.as_deref()),
        KekWrite::Change { kek, number, to, at, .. } => {
            let sql = "UPDATE kek_version SET state = ?3, destroy_at = ?4, updated_at = ?5
                       WHERE kek = ?1 AND number = ?2";
            run(c, sql, params![kek.as_str(), number.0, to.as_str(), destroy_at(*to), at.0.cast_signed()]).map(|_| ())
        }
        KekWrite::Use { kek, number, .. } => {
            let sql = "UPDATE kek_version SET wraps = wraps + 1 WHERE kek = ?1 AND number = ?2";
            run(c, sql, params![kek.as_str(), number.0]).map(|_| ())
        }
    }
}

fn put(c: &Connection, kek: &KeyName, v: &KekVersion, transfer: Option<&[u8]>) -> Result<(), StoreError> {
    let sql = "INSERT INTO kek_version (kek, number, id, check_value, transfer, state, destroy_at, made_at, updated_at)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?8)";
    let row = params![
        kek.as_str(),
        v.number.0,
        v.id.0,
        v.check_value.0,
        transfer,
        v.state.as_str(),
        destroy_at(v.state),
        v.created_at.0.cast_signed(),
    ];
    run(c, sql, row).map(|_| ())
}

fn destroy_at(state: KekState) -> Option<i64> {
    state.destroy_at().map(|at| at.0.cast_signed())
}

fn version_row(row: &Row<'_>) -> Result<KekVersionRow, StoreError> {
    Ok(KekVersionRow {
        kek: name(row, 0)?,
        version: KekVersion {
            number: KekNumber(column(row, 1)?),
            id: KekId(column(row, 2)?),
            check_value: KeyCheckValue(column(row, 3)?),
            state: state(row, 5)?,
            created_at: UnixMillis(number(row, 7)?),
        },
        wrapped_for_standby: column(row, 4)?,
        wraps: number(row, 8)?,
    })
}

/// A state out of the columns (state, destroy_at).
pub fn state(row: &Row<'_>, index: usize) -> Result<KekState, StoreError> {
    let text: String = column(row, index)?;
    let at: Option<i64> = column(row, index + 1)?;
    KekState::parse(&text, at.map(|at| UnixMillis(at.cast_unsigned())))
        .ok_or_else(|| damaged(format!("table kek_version: state `{text}`")))
}
