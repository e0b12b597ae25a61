//! Freezes: their writes and their rows.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules.

use crate::read::name;
use crate::sql::{all, column, run};
use rusqlite::{Connection, Row, params};
use tally_domain::{Digest, FreezeId, FreezeName, KeyName, Scope};
use tally_ports::store::rules::KeyBlockers;
use tally_ports::store::{FreezeRow, FreezeState, FreezeWrite, StoreError, UnfreezeRow};

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, write: &FreezeWrite) -> Result<(), StoreError> {
    match write {
        FreezeWrite::Put { name, scope, message, at } => {
            let sql = "INSERT INTO freeze (node, id, key, statement, updated_at, scope)
                       VALUES (?1, ?2, ?3, ?4, ?5, COALESCE(?3, ''))";
            let key = scope.key().map(KeyName::as_str);
            run(c, sql, params![name.by.as_str(), name.id.0, key, message, at.0.cast_signed()]).map(|_| ())
        }
        FreezeWrite::Lift { intent, lifts, certificate, at } => {
            let at = at.0.cast_signed();
            for name in lifts {
                let sql = "INSERT INTO freeze (node, id, lifted_by, updated_at) VALUES (?1, ?2, ?3, ?4)
                           ON CONFLICT DO UPDATE SET key = NULL, statement = NULL, lifted_by = excluded.lifted_by,
                                                     updated_at = excluded.updated_at
                           WHERE lifted_by IS NULL";
                run(c, sql, params![name.by.as_str(), name.id.0, intent.0, at])?;
            }
            let sql = "INSERT INTO unfreeze (intent, certificate, updated_at) VALUES (?1, ?2, ?3)
                       ON CONFLICT DO NOTHING";
            run(c, sql, params![intent.0, certificate, at]).map(|_| ())
        }
        FreezeWrite::NotFrozen { .. } => Ok(()),
    }
}

/// Reads the key's active freezes, the cluster's active freezes and the key's retirement in one query, because every
/// use of a key needs them all.
pub fn key_blockers(c: &Connection, key: &KeyName) -> Result<KeyBlockers, StoreError> {
    let sql = "SELECT node, id, key, 1 FROM freeze WHERE lifted_by IS NULL AND (key IS NULL OR key = ?1)
               UNION ALL SELECT NULL, NULL, name, 0 FROM key_end WHERE name = ?1";
    let rows = all(c, sql, [key.as_str()], |row| {
        let is_freeze: bool = column(row, 3)?;
        Ok(if is_freeze { Some((freeze_name(row)?, scope(row, 2)?)) } else { None })
    })?;
    Ok(KeyBlockers { retired: rows.contains(&None), freezes: rows.into_iter().flatten().collect() })
}

/// All freezes, ordered by imposing node and ID.
pub fn freezes(c: &Connection) -> Result<Vec<FreezeRow>, StoreError> {
    all(c, "SELECT node, id, key, statement FROM freeze ORDER BY node, id", [], |row| {
        let state = match column(row, 3)? {
            Some(message) => FreezeState::InForce { scope: scope(row, 2)?, message },
            None => FreezeState::Lifted,
        };
        Ok(FreezeRow { name: freeze_name(row)?, state })
    })
}

/// All certificates that lifted freezes.
pub fn unfreezes(c: &Connection) -> Result<Vec<UnfreezeRow>, StoreError> {
    all(c, "SELECT intent, certificate FROM unfreeze ORDER BY intent", [], |row| {
        Ok(UnfreezeRow { intent: Digest(column(row, 0)?), certificate: column(row, 1)? })
    })
}

fn freeze_name(row: &Row<'_>) -> Result<FreezeName, StoreError> {
    Ok(FreezeName { by: name(row, 0)?, id: FreezeId(column(row, 1)?) })
}

fn scope(row: &Row<'_>, index: usize) -> Result<Scope, StoreError> {
    let frozen = column::<Option<String>>(row, index)?;
    frozen.map_or(Ok(Scope::All), |_| name(row, index).map(Scope::Key))
}
