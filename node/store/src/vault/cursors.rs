//! The progress of rotations and imports.
//!
//! A rotation moves a token domain's rows to a new data key or index key, in card token order. Its cursor `after` is
//! the last card token processed. An import loads card numbers in bulk, and its cursor counts the input lines
//! processed.

use super::live_domain;
use crate::sql::{column, damaged, first, run};
use rusqlite::{Connection, params};
use tally_domain::UnixMillis;
use tally_ports::store::StoreError;
use tally_ports::store::rules::vault as rules;
use tally_ports::store::tokens::{CursorWrite, ImportRow, RotationKind, RotationState, VaultConflict};

pub fn apply(c: &Connection, write: &CursorWrite) -> Result<(), StoreError> {
    match write {
        CursorWrite::Rotated { domain, kind, last_token: after, tokens, at } => {
            let id = live_domain(c, domain)?.id;
            let cursor = super::read::rotation(c, domain, *kind)?;
            rules::check_rotation_advances(cursor.map(|row| (row.state, row.last_token)), after)?;
            let sql = "UPDATE rotation SET after = ?3, done = done + ?4, updated_at = ?5
                       WHERE domain = ?1 AND what = ?2";
            run(c, sql, params![id, kind_number(*kind), after.as_str(), tokens, at.0.cast_signed()]).map(|_| ())
        }
        CursorWrite::SetRotation { domain, kind, state, at } => {
            set_state(c, live_domain(c, domain)?.id, *kind, *state, *at)
        }
        CursorWrite::Imported(row) => put_import(c, row),
    }
}

/// Starts a rotation at the first token; the last rotation must have ended.
pub fn start(
    c: &Connection,
    domain: i64,
    kind: RotationKind,
    (target, shred): (u32, bool),
    at: UnixMillis,
) -> Result<(), StoreError> {
    rules::check_rotation_begins(state(c, domain, kind)?)?;
    let sql = "INSERT OR REPLACE INTO rotation (domain, what, target, state, after, done, updated_at, shred)
               VALUES (?1, ?2, ?3, 1, NULL, 0, ?4, ?5)";
    run(c, sql, params![domain, kind_number(kind), target, at.0.cast_signed(), shred]).map(|_| ())
}

/// The state of the last rotation.
pub fn state(c: &Connection, domain: i64, kind: RotationKind) -> Result<Option<RotationState>, StoreError> {
    let sql = "SELECT state FROM rotation WHERE domain = ?1 AND what = ?2";
    first(c, sql, params![domain, kind_number(kind)], |row| state_from_number(column(row, 0)?))
}

pub fn kind_number(kind: RotationKind) -> u8 {
    match kind {
        RotationKind::DataKey => 1,
        RotationKind::IndexKey => 2,
    }
}

pub fn state_from_number(number: u8) -> Result<RotationState, StoreError> {
    match number {
        1 => Ok(RotationState::Running),
        2 => Ok(RotationState::Paused),
        3 => Ok(RotationState::Finished),
        _ => Err(damaged(format!("table rotation: state {number}"))),
    }
}

fn set_state(
    c: &Connection,
    domain: i64,
    kind: RotationKind,
    to: RotationState,
    at: UnixMillis,
) -> Result<(), StoreError> {
    rules::check_rotation_transition(state(c, domain, kind)?, to)?;
    let to = match to {
        RotationState::Running => 1,
        RotationState::Paused => 2,
        RotationState::Finished => 3,
    };
    let sql = "UPDATE rotation SET state = ?3, updated_at = ?4 WHERE domain = ?1 AND what = ?2";
    run(c, sql, params![domain, kind_number(kind), to, at.0.cast_signed()]).map(|_| ())
}

fn put_import(c: &Connection, row: &ImportRow) -> Result<(), StoreError> {
    let domain = live_domain(c, &row.domain)?.id;
    let sql = "INSERT INTO token_import (domain, import, source, lines, rejected, updated_at)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6)
               ON CONFLICT DO UPDATE SET lines = ?4, rejected = ?5, updated_at = ?6
               WHERE source = ?3 AND lines <= ?4 AND rejected <= ?5";
    let changed = run(
        c,
        sql,
        params![
            domain,
            row.import.0,
            row.file_digest,
            row.lines.cast_signed(),
            row.rejected.cast_signed(),
            row.updated_at.0.cast_signed(),
        ],
    )?;
    if changed == 1 { Ok(()) } else { Err(VaultConflict::Import.into()) }
}
