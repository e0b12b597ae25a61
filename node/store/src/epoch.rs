//! Reads and writes the epochs of threshold keys. Also replaces a key's entire row when the rules supply a new one.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules.

use crate::sql::{all, column, damaged, run};
use rusqlite::{Connection, params};
use tally_domain::key::KeyRecord;
use tally_domain::{Epoch, KeyName, RequestId, UnixMillis};
use tally_ports::store::{EpochRow, EpochState, KeyRow, StoreError};

pub fn put_key(c: &Connection, name: &KeyName, row: &KeyRow) -> Result<(), StoreError> {
    let sql = "INSERT OR REPLACE INTO key (name, request, record, sealed_share, state, certificate, updated_at)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
    let KeyRow { record, request, sealed_share, state, certificate, updated_at } = row;
    let at = updated_at.0.cast_signed();
    run(c, sql, params![name.as_str(), request.0, record, sealed_share, state.as_str(), certificate, at]).map(|_| ())
}

pub fn put(c: &Connection, row: &EpochRow) -> Result<(), StoreError> {
    let (state, request, until, certificate) = match &row.state {
        EpochState::Prepared { request, expires_at, .. } => ("prepared", Some(request.0), Some(*expires_at), None),
        EpochState::Voted { .. } => ("voted", None, None, None),
        EpochState::Active { certificate } => ("active", None, None, Some(certificate)),
        EpochState::Discarded => ("discarded", None, None, None),
        EpochState::Replaced { erased: false, query_until } => ("replaced", None, *query_until, None),
        EpochState::Replaced { erased: true, query_until } => ("erased", None, *query_until, None),
    };
    let sql = "INSERT OR REPLACE INTO key_epoch (name, epoch, record, state, request, until, sealed_share, certificate)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
    let name = row.record.name.as_str();
    let epoch = row.record.epoch.0;
    let record = row.record.to_bytes();
    let until = until.map(|until| until.0.cast_signed());
    run(c, sql, params![name, epoch, record, state, request, until, row.pending_share(), certificate]).map(|_| ())
}

pub fn delete(c: &Connection, name: &KeyName, epoch: Epoch) -> Result<(), StoreError> {
    run(c, "DELETE FROM key_epoch WHERE name = ?1 AND epoch = ?2", params![name.as_str(), epoch.0]).map(|_| ())
}

/// A key's epochs, in order.
pub fn rows(c: &Connection, name: &KeyName) -> Result<Vec<EpochRow>, StoreError> {
    let sql =
        "SELECT record, state, request, until, sealed_share, certificate FROM key_epoch WHERE name = ?1 ORDER BY epoch";
    all(c, sql, [name.as_str()], |row| {
        let damaged_row = || damaged(format!("table key_epoch: a row of {name}"));
        let record: Vec<u8> = column(row, 0)?;
        let state: String = column(row, 1)?;
        let until: Option<i64> = column(row, 3)?;
        let until = until.map(|until| UnixMillis(until.cast_unsigned()));
        let state = match state.as_str() {
            "prepared" => EpochState::Prepared {
                request: RequestId(column(row, 2)?),
                expires_at: until.ok_or_else(damaged_row)?,
                sealed_share: column(row, 4)?,
            },
            "voted" => EpochState::Voted { sealed_share: column(row, 4)? },
            "active" => EpochState::Active { certificate: column(row, 5)? },
            "discarded" => EpochState::Discarded,
            "replaced" | "erased" => EpochState::Replaced { erased: state == "erased", query_until: until },
            _ => return Err(damaged_row()),
        };
        let record =
            KeyRecord::from_bytes(&record).map_err(|e| damaged(format!("table key_epoch: a row of {name}: {e}")))?;
        Ok(EpochRow { record, state })
    })
}
