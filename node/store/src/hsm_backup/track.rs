//! Tracks the changes that are not backed up yet, in the same transaction as each change.
//!
//! A backup page is a file that holds a bounded number of a token domain's rows. A new or changed row takes the next
//! slot on the last page. Its former page is marked as outdated, and is compacted later. Rows that existed before
//! tracking began are backfilled, with `older_kind` and `older_after` as the cursor. A bucket here counts the card
//! tokens that preserve the same digits of their card numbers. It is unrelated to limit buckets.

use crate::read;
use crate::sql::{all, column, first, run};
use rusqlite::{Connection, params};
use std::collections::BTreeSet;
use tally_domain::token::{CardToken, TokenDomain};
use tally_domain::{HsmKeyRecord, KekState, KeyName};
use tally_ports::store::hsm_backup::PAGE_ROWS;
use tally_ports::store::tokens::{CursorWrite, KeyToDestroy, KeyWrite, VaultWrite};
use tally_ports::store::{KekWrite, RetirementWrite, StoreError, Write};

/// The kinds of rows on a backup page. A card token's row stores its own page number. `backup_row` stores it for the
/// other kinds.
const TOKEN: u8 = 1;
const BUCKET: u8 = 2;
const IMPORT: u8 = 3;

/// Notes a write that has just been stored.
pub fn record_write(c: &Connection, write: &Write) -> Result<(), StoreError> {
    match write {
        Write::Vault(write) => record_vault_write(c, write),
        Write::Kek(KekWrite::Change { kek, number, to: KekState::Destroying | KekState::Destroyed, .. }) => {
            let sql = "DELETE FROM key_copy WHERE object = (SELECT id FROM kek_version WHERE kek = ?1 AND number = ?2)";
            run(c, sql, params![kek.as_str(), number.0])?;
            key_changed(c, kek.as_str())
        }
        Write::Retirement(name, RetirementWrite::EraseShare) => {
            let record = read::hsm_key(c, name)?.and_then(|row| HsmKeyRecord::from_bytes(&row.record).ok());
            record.map_or(Ok(()), |record| delete_copy(c, record.object().0))
        }
        Write::Kek(
            KekWrite::Put { kek: name, .. } | KekWrite::Change { kek: name, .. } | KekWrite::Use { kek: name, .. },
        )
        | Write::Retirement(name, _)
        | Write::ActivateHsmKey { name, .. } => key_changed(c, name.as_str()),
        _ => Ok(()),
    }
}

fn record_vault_write(c: &Connection, write: &VaultWrite) -> Result<(), StoreError> {
    match write {
        // Using a card token changes its row only if its uses are limited. That code then calls `token_changed` itself.
        VaultWrite::PutDomain(_) | VaultWrite::Use { .. } | VaultWrite::Backup(_) => Ok(()),
        VaultWrite::KeyDestroyed(KeyToDestroy::Kek(kek)) => delete_copy(c, kek.object.0),
        VaultWrite::KeyDestroyed(KeyToDestroy::Index(id)) => delete_copy(c, id.0),
        VaultWrite::PutTokens { domain, tokens, .. } => {
            // The card tokens have already been assigned to backup pages.
            let buckets =
                Vec::from_iter(tokens.iter().filter_map(|new| Some((BUCKET, new.bucket.as_ref()?.0.as_str()))));
            if buckets.is_empty() { Ok(()) } else { rows_changed(c, domain, buckets) }
        }
        VaultWrite::Update { domain, row, .. } => rows_changed(c, domain, [token(&row.token)]),
        VaultWrite::Suspend { domain, token: card_token, .. }
        | VaultWrite::Key(KeyWrite::Reindex { domain, token: card_token, .. }) => {
            rows_changed(c, domain, [token(card_token)])
        }
        VaultWrite::Shred { domain, tokens } => rows_changed(c, domain, tokens.iter().map(token)),
        VaultWrite::Key(KeyWrite::Reseal { domain, rows }) => {
            rows_changed(c, domain, rows.iter().map(|row| token(&row.token)))
        }
        VaultWrite::Key(KeyWrite::PutFingerprints { domain, rows }) => {
            rows_changed(c, domain, rows.iter().map(|row| token(&row.0)))
        }
        VaultWrite::Cursor(CursorWrite::Imported(row)) => {
            let id = format!("{:032X}", u128::from_be_bytes(row.import.0));
            rows_changed(c, &row.domain, [(IMPORT, id.as_str())])
        }
        VaultWrite::SetDomainState { domain, .. } | VaultWrite::DeleteDomain { domain, .. } => {
            // The backup of a deleted domain has no rows.
            for sql in ["DELETE FROM backup_page", "UPDATE backup_key SET older_kind = NULL"] {
                let deleted = "SELECT id FROM token_domain WHERE tenant = ?1 AND name = ?2 AND state = 3";
                run(
                    c,
                    &format!("{sql} WHERE domain = ({deleted})"),
                    params![domain.tenant.as_str(), domain.name.as_str()],
                )?;
            }
            key_changed(c, domain.name.as_str())
        }
        VaultWrite::PurgeDomain { .. } => Ok(()),
        // Fingerprints under a retired index key stay on their pages: a restore leaves them out.
        VaultWrite::Key(
            KeyWrite::AddKek { domain, .. }
            | KeyWrite::RetireKek { domain, .. }
            | KeyWrite::AddDataKey { domain, .. }
            | KeyWrite::Rewrap { domain, .. }
            | KeyWrite::RetireDataKey { domain, .. }
            | KeyWrite::AddIndexKey { domain, .. }
            | KeyWrite::SwitchIndexKey { domain, .. }
            | KeyWrite::RetireIndexKey { domain, .. },
        )
        | VaultWrite::Cursor(CursorWrite::Rotated { domain, .. } | CursorWrite::SetRotation { domain, .. }) => {
            key_changed(c, domain.name.as_str())
        }
    }
}

fn token(token: &CardToken) -> (u8, &str) {
    (TOKEN, token.as_str())
}

fn delete_copy(c: &Connection, object: [u8; 16]) -> Result<(), StoreError> {
    run(c, "DELETE FROM key_copy WHERE object = ?1", params![object]).map(|_| ())
}

pub(super) fn key_changed(c: &Connection, name: &str) -> Result<(), StoreError> {
    run(c, "UPDATE backup_key SET changes = changes + 1 WHERE name = ?1", params![name]).map(|_| ())
}

/// Records a change to a card token that cannot be inferred from the write alone.
pub fn token_changed(c: &Connection, domain: i64, changed: &CardToken) -> Result<(), StoreError> {
    move_to_last_page(c, domain, [token(changed)])
}

fn rows_changed<'a>(
    c: &Connection,
    domain: &TokenDomain,
    rows: impl IntoIterator<Item = (u8, &'a str)>,
) -> Result<(), StoreError> {
    let sql = "SELECT domain FROM backup_key WHERE name = ?1";
    let id = first(c, sql, [domain.name.as_str()], |row| column(row, 0))?;
    id.map_or(Ok(()), |id| move_to_last_page(c, id, rows))
}

/// Allocates backup slots for `count` new card tokens and returns the page of each. Returns nothing if the domain has
/// no backup.
pub fn allocate_pages(c: &Connection, domain: i64, count: usize) -> Result<Vec<i64>, StoreError> {
    let Some(used) = slots_used(c, domain)? else { return Ok(Vec::new()) };
    let pages = Vec::from_iter((used..).take(count).map(|slot| slot / i64::from(PAGE_ROWS)));
    BTreeSet::from_iter(&pages).into_iter().try_for_each(|page| page_changed(c, domain, *page))?;
    set_slots_used(c, domain, used.saturating_add_unsigned(count as u64)).map(|()| pages)
}

fn move_to_last_page<'a>(
    c: &Connection,
    domain: i64,
    rows: impl IntoIterator<Item = (u8, &'a str)>,
) -> Result<(), StoreError> {
    let Some(mut slots) = slots_used(c, domain)? else { return Ok(()) };
    let mut last_marked = None;
    for (kind, name) in rows {
        let page = slots / i64::from(PAGE_ROWS);
        if last_marked.replace(page) != Some(page) {
            page_changed(c, domain, page)?;
        }
        let (read, write) = match kind {
            TOKEN => (
                "SELECT backup_page FROM token WHERE domain = ?1 AND token = ?3",
                "UPDATE token SET backup_page = ?4 WHERE domain = ?1 AND token = ?3",
            ),
            _ => (
                "SELECT page FROM backup_row WHERE domain = ?1 AND kind = ?2 AND name = ?3",
                "INSERT INTO backup_row VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET page = ?4",
            ),
        };
        let former_page: Option<i64> = first(c, read, params![domain, kind, name], |row| column(row, 0))?.flatten();
        if former_page == Some(page) {
            continue;
        }
        if let Some(former_page) = former_page {
            let sql = "UPDATE backup_page SET outdated = 1 WHERE domain = ?1 AND page = ?2 AND outdated = 0";
            run(c, sql, params![domain, former_page])?;
        }
        run(c, write, params![domain, kind, name, page])?;
        slots = slots.saturating_add(1);
    }
    set_slots_used(c, domain, slots)
}

fn page_changed(c: &Connection, domain: i64, page: i64) -> Result<(), StoreError> {
    let sql = "INSERT INTO backup_page (domain, page) VALUES (?1, ?2) ON CONFLICT DO UPDATE SET changes = changes + 1";
    run(c, sql, params![domain, page]).map(|_| ())
}

fn slots_used(c: &Connection, domain: i64) -> Result<Option<i64>, StoreError> {
    first(c, "SELECT places FROM backup_key WHERE domain = ?1", [domain], |row| column(row, 0))
}

fn set_slots_used(c: &Connection, domain: i64, slots: i64) -> Result<(), StoreError> {
    run(c, "UPDATE backup_key SET places = ?2, changes = changes + 1 WHERE domain = ?1", params![domain, slots])
        .map(|_| ())
}

pub(super) fn maintain(c: &Connection, name: &KeyName) -> Result<(), StoreError> {
    let sql = "INSERT INTO backup_key (name, domain, older_kind)
               VALUES (?1, (SELECT id FROM token_domain WHERE name = ?1),
                           (SELECT 1 FROM token_domain WHERE name = ?1 AND state <> 3))
               ON CONFLICT DO NOTHING";
    run(c, sql, params![name.as_str()])?;
    let sql = "SELECT domain, older_kind, older_after FROM backup_key WHERE name = ?1 AND domain IS NOT NULL";
    match first(c, sql, [name.as_str()], |row| Ok((column(row, 0)?, column(row, 1)?, column(row, 2)?)))? {
        Some((domain, Some(kind), after)) => backfill(c, domain, kind, after),
        Some((domain, None, _)) => compact_outdated(c, domain),
        None => Ok(()),
    }
}

fn backfill(c: &Connection, domain: i64, from: u8, mut after: String) -> Result<(), StoreError> {
    let cursor = "UPDATE backup_key SET older_kind = ?2, older_after = ?3 WHERE domain = ?1";
    for kind in from..=IMPORT {
        let sql = match kind {
            TOKEN => "SELECT token FROM token WHERE domain = ?1 AND token > ?2 ORDER BY token LIMIT ?3",
            BUCKET => "SELECT name FROM token_bucket WHERE domain = ?1 AND name > ?2 ORDER BY name LIMIT ?3",
            _ => {
                "SELECT hex(import) FROM token_import WHERE domain = ?1 AND import > unhex(?2) ORDER BY import LIMIT ?3"
            }
        };
        let names: Vec<String> = all(c, sql, params![domain, after, PAGE_ROWS], |row| column(row, 0))?;
        move_to_last_page(c, domain, names.iter().map(|name| (kind, name.as_str())))?;
        if names.len() == PAGE_ROWS as usize {
            return run(c, cursor, params![domain, kind, names.last()]).map(|_| ());
        }
        after.clear();
    }
    run(c, cursor, params![domain, None::<u8>, ""]).map(|_| ())
}

/// Moves the remaining rows of outdated pages to the last page, and deletes those pages, oldest first. Stops once
/// `PAGE_ROWS` rows have moved. One call may delete many pages, because a key rotation leaves many empty.
fn compact_outdated(c: &Connection, domain: i64) -> Result<(), StoreError> {
    let sql = "SELECT page FROM backup_page WHERE domain = ?1 AND outdated = 1 ORDER BY page LIMIT ?2";
    let mut moved = 0;
    for page in all(c, sql, params![domain, PAGE_ROWS], |row| column::<i64>(row, 0))? {
        let sql = "SELECT ?3, token FROM token INDEXED BY token_by_backup_page WHERE domain = ?1 AND backup_page = ?2
                   UNION ALL
                   SELECT kind, name FROM backup_row INDEXED BY backup_row_by_page WHERE domain = ?1 AND page = ?2";
        let rows: Vec<(u8, String)> =
            all(c, sql, params![domain, page, TOKEN], |row| Ok((column(row, 0)?, column(row, 1)?)))?;
        move_to_last_page(c, domain, rows.iter().map(|(kind, name)| (*kind, name.as_str())))?;
        run(c, "DELETE FROM backup_page WHERE domain = ?1 AND page = ?2", params![domain, page])?;
        moved += rows.len();
        if moved >= PAGE_ROWS as usize {
            break;
        }
    }
    Ok(())
}
