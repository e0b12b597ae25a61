//! Reads keys and pages as backups hold them. The caller holds one transaction over all of it.
//!
//! A backup page is a file that holds a bounded number of a token domain's rows. An image is a key, page or row in the
//! form that backups store. A key copy is a key that the HSM has wrapped for the recovery key. In the SQL, `changes`
//! counts the changes to a key or page, and `saved` is the count that its backup file includes.

use crate::read::{self, number};
use crate::sql::{all, column, damaged, first};
use rusqlite::{Connection, Row, params};
use tally_domain::KeyName;
use tally_ports::store::hsm_backup::{
    BucketImage, CardImage, DataKeyImage, DomainImage, DomainKeyImage, FingerprintImage, ImportImage, KeyCopy,
    KeyImage, PageImage, PageRef, RotationImage, UnsavedChanges, VersionImage,
};
use tally_ports::store::{Conflict, StoreError};

pub fn unsaved(c: &Connection, name: &KeyName, pages_max: u32) -> Result<UnsavedChanges, StoreError> {
    let sql = "SELECT changes, domain, older_kind IS NULL FROM backup_key WHERE name = ?1";
    let tracked = first(c, sql, [name.as_str()], |row| Ok((number(row, 0)?, column(row, 1)?, column(row, 2)?)))?;
    let (changes, domain, has_all_rows): (u64, Option<i64>, bool) = tracked.ok_or(Conflict::NoKey)?;
    let sql = "SELECT domain, page, changes FROM backup_page WHERE domain = ?1 AND changes <> saved
               ORDER BY page LIMIT ?2";
    let pages = all(c, sql, params![domain, pages_max], |row| {
        Ok((column(row, 1)?, number(row, 2)?, page(c, column(row, 0)?, column(row, 1)?)?))
    })?;
    let is_complete = has_all_rows && pages.len() < pages_max as usize;
    Ok(UnsavedChanges { pages, key: if is_complete { Some((changes, key(c, name, domain)?)) } else { None } })
}

pub fn copy(c: &Connection, object: &[u8; 16]) -> Result<Option<(KeyCopy, bool)>, StoreError> {
    let sql = "SELECT object, recovery_key, carrier, wrapped, public_key, proven FROM key_copy WHERE object = ?1";
    first(c, sql, [object], |row| {
        let copy = KeyCopy {
            object: column(row, 0)?,
            recovery_key: column(row, 1)?,
            carrier: column(row, 2)?,
            wrapped: column(row, 3)?,
            public_key: column(row, 4)?,
        };
        Ok((copy, column(row, 5)?))
    })
}

pub fn key(c: &Connection, name: &KeyName, domain: Option<i64>) -> Result<KeyImage, StoreError> {
    let key_row = read::hsm_key(c, name)?.ok_or(Conflict::NoKey)?;
    let sql = "SELECT number, id, check_value, state, destroy_at, made_at, wraps FROM kek_version
               WHERE kek = ?1 ORDER BY number";
    let versions = all(c, sql, [name.as_str()], |row| {
        Ok(VersionImage {
            number: column(row, 0)?,
            object: column(row, 1)?,
            check_value: column(row, 2)?,
            state: column(row, 3)?,
            destroy_at: column(row, 4)?,
            created_at: column(row, 5)?,
            wraps: column(row, 6)?,
        })
    })?;
    let sql = "SELECT page, file FROM backup_page WHERE domain = ?1 AND changes = saved ORDER BY page";
    let pages = all(c, sql, [domain], |row| Ok(PageRef { number: column(row, 0)?, digest: column(row, 1)? }))?;
    let retired = crate::retirement::state(c, name)?.is_some();
    let sql = "SELECT record, reuse, state, made_at, id FROM token_domain WHERE id = ?1";
    let domain = first(c, sql, [domain], |row| token_domain(c, row))?;
    let record = key_row.record;
    let intent = key_row.intent;
    let certificate = key_row.certificate;
    let mut image = KeyImage { record, intent, certificate, copies: Vec::new(), versions, domain, pages, retired };
    for (key, _) in image.live_keys().ok_or_else(|| damaged(format!("the rows of the key `{name}`")))? {
        image.copies.extend(copy(c, &key.object())?.map(|(copy, _)| copy));
    }
    Ok(image)
}

fn token_domain(c: &Connection, row: &Row<'_>) -> Result<DomainImage, StoreError> {
    let id: i64 = column(row, 4)?;
    let key = |row: &Row<'_>| {
        Ok(DomainKeyImage {
            number: column(row, 0)?,
            object: column(row, 1)?,
            state: column(row, 2)?,
            created_at: column(row, 3)?,
            strict: column(row, 4)?,
        })
    };
    let sql = "SELECT number, object, state, made_at, kind = 2 FROM domain_kek WHERE domain = ?1 ORDER BY number";
    let keks = all(c, sql, [id], key)?;
    let sql = "SELECT number, object, state, made_at, 0 FROM index_key WHERE domain = ?1 ORDER BY number";
    let index_keys = all(c, sql, [id], key)?;
    let sql = "SELECT number, state, kek_version, wrapped, sealed - tokens, made_at FROM data_key
               WHERE domain = ?1 ORDER BY number";
    let data_keys = all(c, sql, [id], |row| {
        Ok(DataKeyImage {
            number: column(row, 0)?,
            state: column(row, 1)?,
            kek_version: column(row, 2)?,
            wrapped: column(row, 3)?,
            spent: column(row, 4)?,
            created_at: column(row, 5)?,
        })
    })?;
    let sql =
        "SELECT what, target, state, after, done, shred, updated_at FROM rotation WHERE domain = ?1 ORDER BY what";
    let rotations = all(c, sql, [id], |row| {
        Ok(RotationImage {
            kind: column(row, 0)?,
            target: column(row, 1)?,
            state: column(row, 2)?,
            after: column(row, 3)?,
            done: column(row, 4)?,
            shred: column(row, 5)?,
            updated_at: column(row, 6)?,
        })
    })?;
    Ok(DomainImage {
        record: column(row, 0)?,
        reuse: column(row, 1)?,
        state: column(row, 2)?,
        created_at: column(row, 3)?,
        keks,
        index_keys,
        data_keys,
        rotations,
    })
}

/// `INDEXED BY` and `CROSS JOIN` fix the plan: without statistics SQLite might walk all rows of the domain.
fn page(c: &Connection, domain: i64, page: i64) -> Result<PageImage, StoreError> {
    let sql = "SELECT token, state, data_key, iv, sealed, brand, bin, last4, digits,
                      (SELECT name FROM token_subject WHERE id = t.subject), expires_at, uses_left, made_at
               FROM token t INDEXED BY token_by_backup_page WHERE domain = ?1 AND backup_page = ?2";
    let cards = all(c, sql, [domain, page], |row| card(c, domain, row))?;
    let sql = "SELECT b.name, drawn FROM backup_row r INDEXED BY backup_row_by_page CROSS JOIN token_bucket b
               WHERE r.domain = ?1 AND r.page = ?2 AND r.kind = 2 AND b.domain = ?1 AND b.name = r.name";
    let buckets =
        all(c, sql, [domain, page], |row| Ok(BucketImage { name: column(row, 0)?, generated: column(row, 1)? }))?;
    let sql = "SELECT import, source, lines, rejected, updated_at
               FROM backup_row r INDEXED BY backup_row_by_page CROSS JOIN token_import i
               WHERE r.domain = ?1 AND r.page = ?2 AND r.kind = 3 AND i.domain = ?1 AND i.import = unhex(r.name)";
    let imports = all(c, sql, [domain, page], |row| {
        Ok(ImportImage {
            import: column(row, 0)?,
            source: column(row, 1)?,
            lines: column(row, 2)?,
            rejected: column(row, 3)?,
            updated_at: column(row, 4)?,
        })
    })?;
    Ok(PageImage { cards, buckets, imports })
}

fn card(c: &Connection, domain: i64, row: &Row<'_>) -> Result<CardImage, StoreError> {
    let token: String = column(row, 0)?;
    let sql = "SELECT index_key, fingerprint, draw FROM fingerprint WHERE domain = ?1 AND token = ?2";
    let fingerprints = all(c, sql, params![domain, token], |row| {
        Ok(FingerprintImage { index_key: column(row, 0)?, fingerprint: column(row, 1)?, sequence: column(row, 2)? })
    })?;
    Ok(CardImage {
        token,
        state: column(row, 1)?,
        data_key: column(row, 2)?,
        iv: column(row, 3)?,
        sealed: column(row, 4)?,
        brand: column(row, 5)?,
        bin: column(row, 6)?,
        last4: column(row, 7)?,
        digits: column(row, 8)?,
        subject: column(row, 9)?,
        expires_at: column(row, 10)?,
        uses_left: column(row, 11)?,
        created_at: column(row, 12)?,
        fingerprints,
    })
}
