//! A token domain's keys: adding versions, moving rows to them, and retiring old ones.
//!
//! A data key encrypts card numbers, and resealing re-encrypts them under the current data key. A fingerprint is an
//! HMAC of a card number under the token domain's index key, and is used to find the card's tokens. Its `scope` column
//! is the subject's ID if the domain reuses card tokens per subject, and 0 otherwise. Its `draw` column numbers the
//! tokens of one card in a scope. A domain that reuses tokens reuses number 0. In the SQL, a key's `state` is 1
//! (filling: a new index key whose fingerprints are still being computed), 2 (current), 3 (previous) or 4 (destroyed).

use super::{cursors, live_domain};
use crate::sql::{column, first, run};
use rusqlite::{Connection, params};
use tally_domain::UnixMillis;
use tally_domain::token::{CardToken, DataKeyNumber, Fingerprint, IndexKeyNumber};
use tally_ports::store::StoreError;
use tally_ports::store::rules::vault::{self as rules, CurrentDataKey};
use tally_ports::store::tokens::{KeyWrite, ResealedCard, RotationKind, VaultConflict, WrappedKey};

pub fn apply(c: &Connection, write: &KeyWrite) -> Result<(), StoreError> {
    match write {
        KeyWrite::AddKek { domain, kek, at } => super::keks::add(c, live_domain(c, domain)?.id, *kek, *at),
        KeyWrite::RetireKek { domain, number, at } => super::keks::retire(c, live_domain(c, domain)?.id, *number, *at),
        KeyWrite::AddDataKey { domain, key, shred, at } => {
            add_data_key(c, live_domain(c, domain)?.id, key, *shred, *at)
        }
        KeyWrite::Rewrap { domain, number, from, to } => rewrap(c, live_domain(c, domain)?.id, *number, from, to),
        KeyWrite::Reseal { domain, rows } => reseal(c, live_domain(c, domain)?.id, rows),
        KeyWrite::RetireDataKey { domain, number, at } => retire_data_key(c, live_domain(c, domain)?.id, *number, *at),
        KeyWrite::AddIndexKey { domain, object, shred, at } => {
            add_index_key(c, live_domain(c, domain)?.id, object, *shred, *at)
        }
        KeyWrite::PutFingerprints { domain, rows } => put_fingerprints(c, live_domain(c, domain)?.id, rows),
        KeyWrite::Reindex { domain, token, fingerprints } => super::issue::reindex(c, domain, token, fingerprints),
        KeyWrite::SwitchIndexKey { domain, at } => switch_index_key(c, live_domain(c, domain)?.id, *at),
        KeyWrite::RetireIndexKey { domain, number, fingerprints_max, at } => {
            retire_index_key(c, live_domain(c, domain)?.id, *number, *fingerprints_max, *at)
        }
    }
}

/// Inserts a data key, which is the current one from now on.
pub fn insert_data_key(
    c: &Connection,
    domain: i64,
    number: u32,
    key: &WrappedKey,
    at: UnixMillis,
) -> Result<(), StoreError> {
    let sql = "INSERT INTO data_key (domain, number, state, kek, kek_version, wrapped, made_at, updated_at)
               VALUES (?1, ?2, 2, ?3, ?4, ?5, ?6, ?6)";
    let row = params![domain, number, key.kek.as_str(), key.kek_version.0, key.wrapped, at.0.cast_signed()];
    run(c, sql, row).map(|_| ())
}

fn add_data_key(c: &Connection, domain: i64, key: &WrappedKey, shred: bool, at: UnixMillis) -> Result<(), StoreError> {
    let Some(last) = last_number(c, "data_key", domain)? else { return Err(VaultConflict::Key.into()) };
    let next = last.saturating_add(1);
    cursors::start(c, domain, RotationKind::DataKey, (next, shred), at)?;
    let sql = "UPDATE data_key SET state = 3, updated_at = ?2 WHERE domain = ?1 AND state = 2";
    run(c, sql, params![domain, at.0.cast_signed()])?;
    insert_data_key(c, domain, next, key, at)
}

fn rewrap(
    c: &Connection,
    domain: i64,
    number: DataKeyNumber,
    from: &WrappedKey,
    to: &WrappedKey,
) -> Result<(), StoreError> {
    let sql = "UPDATE data_key SET kek = ?6, kek_version = ?7, wrapped = ?8
               WHERE domain = ?1 AND number = ?2 AND kek = ?3 AND kek_version = ?4 AND wrapped = ?5";
    let row = params![
        domain,
        number.0,
        from.kek.as_str(),
        from.kek_version.0,
        from.wrapped,
        to.kek.as_str(),
        to.kek_version.0,
        to.wrapped,
    ];
    expect_one_row(run(c, sql, row)?)
}

pub fn current_data_key(c: &Connection, domain: i64) -> Result<Option<CurrentDataKey>, StoreError> {
    first(c, "SELECT number, sealed FROM data_key WHERE domain = ?1 AND state = 2", [domain], |row| {
        Ok(CurrentDataKey { number: DataKeyNumber(column(row, 0)?), seal_count: crate::read::number(row, 1)? })
    })
}

fn reseal(c: &Connection, domain: i64, rows: &[ResealedCard]) -> Result<(), StoreError> {
    rules::check_reseal(current_data_key(c, domain)?, rows)?;
    rows.iter().try_for_each(|row| replace_ciphertext(c, domain, row).map(|_| ()))
}

/// Replaces a row's ciphertext if it still has the old key and IV, and returns whether it did. Each encryption has a new
/// IV, so a rotation and an update cannot undo each other.
pub fn replace_ciphertext(c: &Connection, domain: i64, row: &ResealedCard) -> Result<bool, StoreError> {
    let sql = "UPDATE token SET data_key = ?5, iv = ?6, sealed = ?7
               WHERE domain = ?1 AND token = ?2 AND data_key = ?3 AND iv = ?4";
    let to = &row.sealed;
    let values = params![domain, row.token.as_str(), row.old_key.0, row.old_iv, to.key.0, to.iv, to.ciphertext];
    Ok(run(c, sql, values)? == 1)
}

fn retire_data_key(c: &Connection, domain: i64, number: DataKeyNumber, at: UnixMillis) -> Result<(), StoreError> {
    let sql = "SELECT tokens FROM data_key WHERE domain = ?1 AND number = ?2 AND state = 3";
    let tokens = first(c, sql, params![domain, number.0], |row| crate::read::number(row, 0))?;
    rules::check_no_dependents(tokens.ok_or(VaultConflict::Key)?)?;
    let sql = "UPDATE data_key SET state = 4, kek = NULL, kek_version = NULL, wrapped = NULL, updated_at = ?3
               WHERE domain = ?1 AND number = ?2";
    run(c, sql, params![domain, number.0, at.0.cast_signed()]).map(|_| ())
}

/// Refuses a domain without data keys: its card numbers cannot be decrypted, so they cannot get fingerprints under
/// another index key.
fn add_index_key(
    c: &Connection,
    domain: i64,
    object: &[u8; 16],
    shred: bool,
    at: UnixMillis,
) -> Result<(), StoreError> {
    let filling = index_key(c, domain, 1)?;
    if filling.is_some() {
        return Err(VaultConflict::Rotating.into());
    }
    let (Some(_), Some(last)) = (last_number(c, "data_key", domain)?, last_number(c, "index_key", domain)?) else {
        return Err(VaultConflict::Key.into());
    };
    let next = last.saturating_add(1);
    cursors::start(c, domain, RotationKind::IndexKey, (next, shred), at)?;
    let sql =
        "INSERT INTO index_key (domain, number, state, object, made_at, updated_at) VALUES (?1, ?2, 1, ?3, ?4, ?4)";
    run(c, sql, params![domain, next, object, at.0.cast_signed()]).map(|_| ())
}

/// Scope and draw are copied from the fingerprint under the current key, so a unique fingerprint stays unique. A token
/// without a fingerprint there gets none here: it was shredded, or [`KeyWrite::Reindex`] will give it both.
fn put_fingerprints(c: &Connection, domain: i64, rows: &[(CardToken, Fingerprint)]) -> Result<(), StoreError> {
    let (Some(current), Some(filling)) = (index_key(c, domain, 2)?, index_key(c, domain, 1)?) else {
        return Err(VaultConflict::Key.into());
    };
    for (token, fingerprint) in rows {
        let sql = "INSERT INTO fingerprint (domain, token, index_key, fingerprint, scope, draw)
                   SELECT domain, token, ?4, ?5, scope, draw FROM fingerprint
                   WHERE domain = ?1 AND token = ?2 AND index_key = ?3
                   ON CONFLICT (domain, token, index_key) DO NOTHING";
        run(c, sql, params![domain, token.as_str(), current, filling, fingerprint.0])?;
    }
    Ok(())
}

fn switch_index_key(c: &Connection, domain: i64, at: UnixMillis) -> Result<(), StoreError> {
    let (Some(current), Some(filling)) = (index_key(c, domain, 2)?, index_key(c, domain, 1)?) else {
        return Err(VaultConflict::Key.into());
    };
    rules::check_rotation_finished(cursors::state(c, domain, RotationKind::IndexKey)?)?;
    let old = fingerprint_count(c, domain, current)?;
    let new = fingerprint_count(c, domain, filling)?;
    rules::check_no_dependents(old.saturating_sub(new))?;
    let sql = "UPDATE index_key SET state = ?3, updated_at = ?4 WHERE domain = ?1 AND number = ?2";
    for (number, state) in [(current, 3), (filling, 2)] {
        run(c, sql, params![domain, number, state, at.0.cast_signed()])?;
    }
    Ok(())
}

fn retire_index_key(
    c: &Connection,
    domain: i64,
    number: IndexKeyNumber,
    fingerprints_max: u32,
    at: UnixMillis,
) -> Result<(), StoreError> {
    let sql = "SELECT 1 FROM index_key WHERE domain = ?1 AND number = ?2 AND state = 3";
    if first(c, sql, params![domain, number.0], |_| Ok(()))?.is_none() {
        return Err(VaultConflict::Key.into());
    }
    let sql = "DELETE FROM fingerprint WHERE domain = ?1 AND index_key = ?2 AND token IN
               (SELECT token FROM fingerprint WHERE domain = ?1 AND index_key = ?2 ORDER BY fingerprint, scope, draw
                LIMIT ?3)";
    run(c, sql, params![domain, number.0, fingerprints_max])?;
    let sql = "SELECT 1 FROM fingerprint WHERE domain = ?1 AND index_key = ?2 LIMIT 1";
    if first(c, sql, params![domain, number.0], |_| Ok(()))?.is_none() {
        let sql = "UPDATE index_key SET state = 4, updated_at = ?3 WHERE domain = ?1 AND number = ?2";
        run(c, sql, params![domain, number.0, at.0.cast_signed()])?;
        super::keks::queue_index_key_destruction(c, domain, number, at)?;
    }
    Ok(())
}

fn fingerprint_count(c: &Connection, domain: i64, index_key: u32) -> Result<u64, StoreError> {
    let sql = "SELECT COUNT(*) FROM fingerprint WHERE domain = ?1 AND index_key = ?2";
    let count = first(c, sql, params![domain, index_key], |row| column::<i64>(row, 0))?;
    Ok(count.unwrap_or(0).cast_unsigned())
}

fn index_key(c: &Connection, domain: i64, state: u8) -> Result<Option<u32>, StoreError> {
    first(c, "SELECT number FROM index_key WHERE domain = ?1 AND state = ?2", params![domain, state], |row| {
        column(row, 0)
    })
}

fn last_number(c: &Connection, table: &str, domain: i64) -> Result<Option<u32>, StoreError> {
    let last = first(c, &format!("SELECT MAX(number) FROM {table} WHERE domain = ?1"), [domain], |row| column(row, 0))?;
    Ok(last.flatten())
}

fn expect_one_row(changed: usize) -> Result<(), StoreError> {
    if changed == 1 { Ok(()) } else { Err(VaultConflict::Key.into()) }
}
