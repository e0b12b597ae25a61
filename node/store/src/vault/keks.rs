//! KEKs of token domains, and the keys queued for destruction in the HSM.
//!
//! The table `doomed_key` is the destruction queue. A sealing KEK encrypts data keys with AES-GCM. A wrapping KEK wraps
//! them with AES-KW, so that they are unwrapped only inside the HSM. In the SQL, a key's `state` is 1 (filling: a new
//! index key whose fingerprints are still being computed), 2 (current), 3 (previous) or 4 (destroyed).

use super::enum_column;
use crate::read::number;
use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, params};
use tally_domain::token::{IndexKeyNumber, TokenDomain, VersionState};
use tally_domain::{KekNumber, UnixMillis};
use tally_ports::hsm::{IndexKeyId, KekId};
use tally_ports::store::StoreError;
use tally_ports::store::rules::vault as rules;
use tally_ports::store::tokens::{DomainKek, DomainKekRow, KekKind, KeyToDestroy, VaultConflict};

/// Kinds of keys in `doomed_key`; the first two also in `domain_kek`.
const SEALING: u8 = 1;
const WRAPPING: u8 = 2;
const INDEX: u8 = 3;

pub fn insert(
    c: &Connection,
    domain: i64,
    number: KekNumber,
    kek: DomainKek,
    at: UnixMillis,
) -> Result<(), StoreError> {
    let sql = "INSERT INTO domain_kek (domain, number, kind, object, state, made_at, updated_at)
               VALUES (?1, ?2, ?3, ?4, 2, ?5, ?5)";
    let row = params![domain, number.0, kind_number(kek.kind), kek.object.0, at.0.cast_signed()];
    run(c, sql, row).map(|_| ())
}

pub fn add(c: &Connection, domain: i64, kek: DomainKek, at: UnixMillis) -> Result<(), StoreError> {
    let sql = "SELECT number, kind FROM domain_kek WHERE domain = ?1 ORDER BY number DESC";
    let last = first(c, sql, [domain], |row| Ok((KekNumber(column(row, 0)?), kind_from_number(column(row, 1)?)?)))?;
    let next = rules::next_kek(last, kek.kind)?;
    let sql = "UPDATE domain_kek SET state = 3, updated_at = ?2 WHERE domain = ?1 AND state = 2";
    run(c, sql, params![domain, at.0.cast_signed()])?;
    insert(c, domain, next, kek, at)
}

pub fn retire(c: &Connection, domain: i64, number: KekNumber, at: UnixMillis) -> Result<(), StoreError> {
    let sql = "SELECT COUNT(*) FROM data_key WHERE domain = ?1 AND kek_version = ?2";
    let data_keys = first(c, sql, params![domain, number.0], |row| column::<i64>(row, 0))?.unwrap_or(0).cast_unsigned();
    rules::check_no_dependents(data_keys)?;
    let sql = "INSERT OR IGNORE INTO doomed_key (object, kind, since)
               SELECT object, kind, ?3 FROM domain_kek WHERE domain = ?1 AND number = ?2 AND state = 3";
    let row = params![domain, number.0, at.0.cast_signed()];
    run(c, sql, row)?;
    let sql = "UPDATE domain_kek SET state = 4, updated_at = ?3 WHERE domain = ?1 AND number = ?2 AND state = 3";
    if run(c, sql, row)? == 1 { Ok(()) } else { Err(VaultConflict::Key.into()) }
}

pub fn queue_index_key_destruction(
    c: &Connection,
    domain: i64,
    number: IndexKeyNumber,
    at: UnixMillis,
) -> Result<(), StoreError> {
    let sql = "INSERT OR IGNORE INTO doomed_key (object, kind, since)
               SELECT object, 3, ?3 FROM index_key WHERE domain = ?1 AND number = ?2";
    run(c, sql, params![domain, number.0, at.0.cast_signed()]).map(|_| ())
}

/// Marks every key of a domain for destruction that is not destroyed yet.
pub fn queue_all_for_destruction(c: &Connection, domain: i64, at: UnixMillis) -> Result<(), StoreError> {
    for sql in [
        "INSERT OR IGNORE INTO doomed_key (object, kind, since)
         SELECT object, kind, ?2 FROM domain_kek WHERE domain = ?1 AND state <> 4",
        "INSERT OR IGNORE INTO doomed_key (object, kind, since)
         SELECT object, 3, ?2 FROM index_key WHERE domain = ?1 AND state <> 4",
    ] {
        run(c, sql, params![domain, at.0.cast_signed()])?;
    }
    Ok(())
}

pub fn mark_destroyed(c: &Connection, key: KeyToDestroy) -> Result<(), StoreError> {
    let object = match key {
        KeyToDestroy::Kek(kek) => kek.object.0,
        KeyToDestroy::Index(id) => id.0,
    };
    run(c, "DELETE FROM doomed_key WHERE object = ?1", params![object]).map(|_| ())
}

pub fn pending_destruction(c: &Connection) -> Result<Vec<KeyToDestroy>, StoreError> {
    all(c, "SELECT kind, object FROM doomed_key ORDER BY since, object", [], |row| {
        let kind: u8 = column(row, 0)?;
        let object: [u8; 16] = column(row, 1)?;
        match kind {
            INDEX => Ok(KeyToDestroy::Index(IndexKeyId(object))),
            kind => Ok(KeyToDestroy::Kek(DomainKek { object: KekId(object), kind: kind_from_number(kind)? })),
        }
    })
}

pub fn domain_keks(c: &Connection, domain: &TokenDomain) -> Result<Vec<DomainKekRow>, StoreError> {
    let sql = "SELECT k.number, k.kind, k.object, k.state, k.made_at,
                      (SELECT COUNT(*) FROM data_key d WHERE d.domain = k.domain AND d.kek_version = k.number)
               FROM domain_kek k JOIN token_domain t ON t.id = k.domain
               WHERE t.tenant = ?1 AND t.name = ?2 ORDER BY k.number";
    all(c, sql, params![domain.tenant.as_str(), domain.name.as_str()], |row| {
        Ok(DomainKekRow {
            number: KekNumber(column(row, 0)?),
            kek: DomainKek { object: KekId(column(row, 2)?), kind: kind_from_number(column(row, 1)?)? },
            state: enum_column(row, 3, VersionState::from_number, "domain_kek: state")?,
            data_keys: number(row, 5)?,
            created_at: UnixMillis(number(row, 4)?),
        })
    })
}

fn kind_number(kind: KekKind) -> u8 {
    match kind {
        KekKind::Sealing => SEALING,
        KekKind::Wrapping => WRAPPING,
    }
}

fn kind_from_number(number: u8) -> Result<KekKind, StoreError> {
    match number {
        SEALING => Ok(KekKind::Sealing),
        WRAPPING => Ok(KekKind::Wrapping),
        _ => Err(damaged(format!("table domain_kek: kind {number}"))),
    }
}
