//! Restores rows from a backup. The schema's constraints reject data that no node could have stored.
//!
//! A backup page is a file that holds a bounded number of a token domain's rows. An image is a key, page or row in the
//! form that backups store. A key copy is a key that the HSM has wrapped for the recovery key. In the SQL, a key's
//! `state` is 1 (filling: a new index key whose fingerprints are still being computed), 2 (current), 3 (previous) or 4
//! (destroyed).

use crate::sql::{column, damaged, first, run};
use rusqlite::{Connection, params};
use tally_domain::{HsmKeyRecord, KeyName};
use tally_ports::hsm::KekId;
use tally_ports::store::StoreError;
use tally_ports::store::hsm_backup::{CardImage, DomainImage, KeyImage, PageImage, RESTORE_SEAL_COUNT_MARGIN};
use tally_ports::store::tokens::VaultConflict;

/// The tables with the contents of a token domain. Each comes before those that it refers to.
const DOMAIN_TABLES: [&str; 12] = [
    "backup_key",
    "backup_page",
    "backup_row",
    "fingerprint",
    "token",
    "token_subject",
    "token_bucket",
    "token_import",
    "rotation",
    "data_key",
    "index_key",
    "domain_kek",
];

/// Writes a key's versions. They replace an older state of the same key.
pub fn key(c: &Connection, image: &KeyImage, transfers: &[(KekId, Vec<u8>)]) -> Result<(), StoreError> {
    let record = HsmKeyRecord::from_bytes(&image.record)
        .map_err(|e| damaged(format!("the record of a key in a backup: {e}")))?;
    for v in &image.versions {
        let transfer = transfers.iter().find(|(id, _)| v.object == id.0).map(|(_, transfer)| transfer);
        let sql = "INSERT INTO kek_version (kek, number, id, check_value, transfer, state, destroy_at, made_at,
                                            updated_at, wraps)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?8, ?9)
                   ON CONFLICT (id) DO UPDATE SET state = ?6, destroy_at = ?7, wraps = max(wraps, ?9),
                       transfer = iif(?6 IN ('destroying', 'destroyed'), NULL, coalesce(?5, transfer))";
        let kek = record.name.as_str();
        let row =
            params![kek, v.number, v.object, v.check_value, transfer, v.state, v.destroy_at, v.created_at, v.wraps];
        run(c, sql, row)?;
    }
    let sql = "DELETE FROM key_copy WHERE object IN
               (SELECT id FROM kek_version WHERE kek = ?1 AND state IN ('destroying', 'destroyed'))";
    run(c, sql, params![record.name.as_str()])?;
    image.domain.as_ref().map_or(Ok(()), |image| domain(c, &record, image))
}

fn domain(c: &Connection, record: &HsmKeyRecord, image: &DomainImage) -> Result<(), StoreError> {
    let tenant = record.tenant.as_str();
    let name = record.name.as_str();
    let home = record.home.as_str();
    let sql = "INSERT INTO token_domain (tenant, name, record, home, reuse, state, made_at, updated_at)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?7) ON CONFLICT DO UPDATE SET state = ?6";
    run(c, sql, params![tenant, name, image.record, home, image.reuse, image.state, image.created_at])?;
    let sql = "SELECT id FROM token_domain WHERE tenant = ?1 AND name = ?2";
    let id: i64 = first(c, sql, [tenant, name], |row| column(row, 0))?.ok_or(VaultConflict::NoDomain)?;
    for table in DOMAIN_TABLES {
        run(c, &format!("DELETE FROM {table} WHERE domain = ?1"), params![id])?;
    }
    for key in &image.keks {
        let sql = "INSERT INTO domain_kek (domain, number, kind, object, state, made_at, updated_at)
                   VALUES (?1, ?2, iif(?3, 2, 1), ?4, ?5, ?6, ?6)";
        run(c, sql, params![id, key.number, key.strict, key.object, key.state, key.created_at])?;
    }
    for key in &image.index_keys {
        let sql = "INSERT INTO index_key (domain, number, object, state, made_at, updated_at)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?5)";
        run(c, sql, params![id, key.number, key.object, key.state, key.created_at])?;
    }
    for key in &image.data_keys {
        // Each restored card adds its own encryption to `sealed`, by trigger.
        let sql = "INSERT INTO data_key (domain, number, state, kek, kek_version, wrapped, sealed, made_at, updated_at)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7 + iif(?3 = 2, ?8, 0), ?9, ?9)";
        let kek = key.kek_version.map(|_| name);
        let uncounted_encryptions = RESTORE_SEAL_COUNT_MARGIN.cast_signed();
        let row = params![
            id,
            key.number,
            key.state,
            kek,
            key.kek_version,
            key.wrapped,
            key.spent,
            uncounted_encryptions,
            key.created_at
        ];
        run(c, sql, row)?;
    }
    for r in &image.rotations {
        let sql = "INSERT INTO rotation (domain, what, target, state, after, done, shred, updated_at)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
        run(c, sql, params![id, r.kind, r.target, r.state, r.after, r.done, r.shred, r.updated_at])?;
    }
    // The older state still has copies of keys that were destroyed since. Their destruction removes those too.
    let sql = "INSERT OR IGNORE INTO doomed_key (object, kind, since)
               SELECT object, kind, made_at FROM domain_kek JOIN key_copy USING (object) WHERE domain = ?1 AND state = 4
               UNION ALL
               SELECT object, 3, made_at FROM index_key JOIN key_copy USING (object) WHERE domain = ?1 AND state = 4";
    run(c, sql, params![id]).map(drop)
}

pub fn page(c: &Connection, name: &KeyName, page: &PageImage) -> Result<(), StoreError> {
    let sql = "SELECT id, reuse = 3 FROM token_domain JOIN restored_key USING (name) WHERE name = ?1 AND NOT done";
    let found = first(c, sql, [name.as_str()], |row| Ok((column(row, 0)?, column(row, 1)?)))?;
    let (id, per_subject): (i64, bool) = found.ok_or(VaultConflict::NoDomain)?;
    page.cards.iter().try_for_each(|image| card(c, id, per_subject, image))?;
    for bucket in &page.buckets {
        let sql = "INSERT INTO token_bucket (domain, name, drawn) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING";
        run(c, sql, params![id, bucket.name, bucket.generated])?;
    }
    for import in &page.imports {
        let sql = "INSERT INTO token_import (domain, import, source, lines, rejected, updated_at)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT DO NOTHING";
        run(c, sql, params![id, import.import, import.source, import.lines, import.rejected, import.updated_at])?;
    }
    Ok(())
}

fn card(c: &Connection, domain: i64, per_subject: bool, card: &CardImage) -> Result<(), StoreError> {
    // The card token was already restored from a later page. Restore nothing from this outdated copy, not even its
    // subject's name.
    let sql = "SELECT 1 FROM token WHERE domain = ?1 AND token = ?2";
    if first(c, sql, params![domain, card.token], |_| Ok(()))?.is_some() {
        return Ok(());
    }
    let subject = crate::vault::subject_id(c, domain, card.subject.as_deref())?;
    run(
        c,
        "INSERT INTO token (domain, token, state, data_key, iv, sealed, brand, bin, last4, digits, subject, expires_at,
                            uses_left, made_at)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14)",
        params![
            domain,
            card.token,
            card.state,
            card.data_key,
            card.iv,
            card.sealed,
            card.brand,
            card.bin,
            card.last4,
            card.digits,
            subject,
            card.expires_at,
            card.uses_left,
            card.created_at
        ],
    )?;
    let scope = subject.filter(|_| per_subject).unwrap_or(0);
    for fingerprint in &card.fingerprints {
        let sql = "INSERT INTO fingerprint (domain, token, index_key, fingerprint, scope, draw)
                   SELECT ?1, ?2, ?3, ?4, ?5, ?6 FROM index_key WHERE domain = ?1 AND number = ?3 AND state <> 4";
        run(
            c,
            sql,
            params![domain, card.token, fingerprint.index_key, fingerprint.fingerprint, scope, fingerprint.sequence],
        )?;
    }
    Ok(())
}
