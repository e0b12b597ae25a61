//! Backups of HSM keys, KEKs and token domains, which exist only on their home node. Tracks changes (`track`), exports
//! them (`export`) and restores them (`import`).
//!
//! A backup page is a file that holds a bounded number of a token domain's rows. An image is a key, page or row in the
//! form that backups store. A key copy is a key that the HSM has wrapped for the recovery key. In the SQL, `changes`
//! counts the changes to a key or page, and `saved` is the count that its backup file includes.

mod export;
mod import;
pub mod track;

use crate::SqliteStore;
use crate::read::{name, number};
use crate::sql::{all, column, first, run, sqlite_error};
use rusqlite::{Connection, params};
use tally_domain::{Digest, KeyName, UnixMillis};
use tally_ports::store::StoreError;
use tally_ports::store::hsm_backup::{
    BackupWrite, HsmBackupStore, KeyCopy, KeyImage, RestoreRow, SavedFile, TrackedKey, UnsavedChanges,
};

pub fn apply(c: &Connection, write: &BackupWrite) -> Result<(), StoreError> {
    match write {
        BackupWrite::PutCopy(copy) => put_copy(c, copy),
        BackupWrite::Maintain(name) => track::maintain(c, name),
        BackupWrite::Saved { name, pages, key } => mark_saved(c, name, pages, *key),
        BackupWrite::Lost { name, pages } => {
            let sql = "UPDATE backup_page SET changes = changes + 1
                       WHERE domain = (SELECT domain FROM backup_key WHERE name = ?1) AND page = ?2";
            pages.iter().try_for_each(|page| run(c, sql, params![name.as_str(), page]).map(|_| ()))?;
            track::key_changed(c, name.as_str())
        }
        BackupWrite::Generation(generation) => {
            let sql = "INSERT INTO backup_generation VALUES (1, ?1) ON CONFLICT DO UPDATE SET generation = ?1";
            run(c, sql, params![generation.cast_signed()]).map(|_| ())
        }
        BackupWrite::Verified(objects) => {
            let sql = "UPDATE key_copy SET proven = 1 WHERE object = ?1";
            objects.iter().try_for_each(|object| run(c, sql, params![object]).map(|_| ()))
        }
        BackupWrite::Restore { name, file, newest_manifest_at, image, wrapped_for_standby: transfers } => {
            let sql = "INSERT INTO restored_key (name, file, seen) VALUES (?1, ?2, ?3)
                       ON CONFLICT DO UPDATE SET file = ?2, done = 0";
            run(c, sql, params![name.as_str(), file.0, newest_manifest_at.0.cast_signed()])?;
            image.copies.iter().try_for_each(|copy| put_copy(c, copy))?;
            import::key(c, image, transfers)
        }
        BackupWrite::RestorePage(name, page) => import::page(c, name, page),
        BackupWrite::Restored(name) => {
            run(c, "UPDATE restored_key SET done = 1 WHERE name = ?1", params![name.as_str()])?;
            track::maintain(c, name)
        }
    }
}

fn put_copy(c: &Connection, copy: &KeyCopy) -> Result<(), StoreError> {
    let sql = "INSERT OR REPLACE INTO key_copy (object, recovery_key, carrier, wrapped, public_key)
               VALUES (?1, ?2, ?3, ?4, ?5)";
    run(c, sql, params![copy.object, copy.recovery_key, copy.carrier, copy.wrapped, copy.public_key]).map(|_| ())
}

fn mark_saved(
    c: &Connection,
    name: &KeyName,
    pages: &[(u32, SavedFile)],
    key: Option<SavedFile>,
) -> Result<(), StoreError> {
    for (page, file) in pages {
        let sql = "UPDATE backup_page SET saved = ?3, file = ?4
                   WHERE domain = (SELECT domain FROM backup_key WHERE name = ?1) AND page = ?2";
        run(c, sql, params![name.as_str(), page, file.changes.cast_signed(), file.digest.0])?;
    }
    let Some(file) = key else { return Ok(()) };
    let sql = "UPDATE backup_key SET saved = ?2, file = ?3 WHERE name = ?1";
    run(c, sql, params![name.as_str(), file.changes.cast_signed(), file.digest.0]).map(|_| ())
}

impl HsmBackupStore for SqliteStore {
    fn tracked_keys(&self) -> Result<Vec<TrackedKey>, StoreError> {
        let sql = "SELECT name, file, changes <> saved, older_kind IS NOT NULL
                       OR EXISTS (SELECT 1 FROM backup_page p WHERE p.domain = k.domain AND outdated = 1)
                   FROM backup_key k
                   UNION ALL
                   SELECT name, NULL, 1, 1 FROM (SELECT name FROM token_domain UNION SELECT kek FROM kek_version)
                   WHERE name NOT IN (SELECT name FROM backup_key)
                   ORDER BY 1";
        all(&self.backup_reader.lock(), sql, [], |row| {
            let file = column::<Option<[u8; 32]>>(row, 1)?.map(Digest);
            Ok(TrackedKey { name: name(row, 0)?, file, changed: column(row, 2)?, needs_maintenance: column(row, 3)? })
        })
    }

    fn unsaved_changes(&self, name: &KeyName, pages_max: u32) -> Result<UnsavedChanges, StoreError> {
        let mut connection = self.backup_reader.lock();
        let snapshot = connection.transaction().map_err(sqlite_error)?;
        export::unsaved(&snapshot, name, pages_max)
    }

    fn key_image(&self, name: &KeyName) -> Result<KeyImage, StoreError> {
        let c = self.reader();
        let domain = first(&c, "SELECT domain FROM backup_key WHERE name = ?1", [name.as_str()], |row| column(row, 0))?;
        export::key(&c, name, domain.flatten())
    }

    fn key_copy(&self, object: &[u8; 16]) -> Result<Option<(KeyCopy, bool)>, StoreError> {
        let cache = self.writer.read_cache();
        if let Some(found) = cache.key_copy(object) {
            return Ok(Some(found));
        }
        let start = cache.begin_lookup();
        Ok(export::copy(&self.reader(), object)?.inspect(|found| cache.insert_key_copy(start, found)))
    }

    fn backup_generation(&self) -> Result<u64, StoreError> {
        Ok(first(&self.reader(), "SELECT generation FROM backup_generation", [], |row| number(row, 0))?.unwrap_or(0))
    }

    fn restores(&self) -> Result<Vec<RestoreRow>, StoreError> {
        all(&self.reader(), "SELECT name, file, done, seen FROM restored_key ORDER BY name", [], |row| {
            Ok(RestoreRow {
                name: name(row, 0)?,
                file: Digest(column(row, 1)?),
                done: column(row, 2)?,
                newest_manifest_at: UnixMillis(number(row, 3)?),
            })
        })
    }
}
