//! Stores the statements of a file. A stored entry changes only if the file names more of its creditors.

use super::{create_tables, json, rows};
use anyhow::{Context as _, bail};
use rusqlite::{Connection, params};
use std::io::Read as _;
use std::path::Path;
use tally_settlement::camt::{self, BadStatement, Booking, Entry, FILE_MAX_BYTES, Key, Page, Statement};

/// The most pages of one account that can wait for the rest of their statements. Each new page is compared with them.
const WAITING_PAGES_MAX: u32 = 1_000;

/// Imports a camt.053 file. After an error, nothing of the file is stored.
pub(crate) fn import(db: &Connection, path: &Path) -> anyhow::Result<()> {
    let import = || {
        let pages = camt::read(&read_file(path)?)?;
        create_tables(db)?;
        let transaction = db.unchecked_transaction()?;
        pages.into_iter().try_for_each(|page| add_page(&transaction, page))?;
        anyhow::Ok(transaction.commit()?)
    };
    import().with_context(|| format!("cannot import the statement {}", path.display()))
}

fn read_file(path: &Path) -> anyhow::Result<Vec<u8>> {
    let file = std::fs::File::open(path)?;
    let limit = u64::try_from(FILE_MAX_BYTES)?;
    if file.metadata()?.len() > limit {
        return Err(BadStatement::TooLarge.into());
    }
    // A pipe has no length.
    let mut content = Vec::new();
    file.take(limit + 1).read_to_end(&mut content)?;
    Ok(content)
}

fn add_page(db: &Connection, page: Page) -> anyhow::Result<()> {
    let name = page.name();
    let digest = page.digest();
    let query = "SELECT digest, adds_up FROM bank_pages WHERE name = ?";
    let namesakes: Vec<(String, Option<bool>)> = rows(db, query, [&name], |row| row.try_into())?;
    if namesakes.iter().any(|(stored, _)| *stored == digest) {
        let entries = Statement::assemble(&[page]).map(|statement| statement.entries).unwrap_or_default();
        return entries.iter().try_for_each(|(entry, bookings)| add_creditors(db, entry, bookings));
    }
    // A statement that does not add up is a doubt until a complete one is imported, so that one must be accepted.
    if namesakes.iter().any(|(_, adds_up)| *adds_up != Some(false)) {
        bail!(
            "statement `{}` of account {} was imported before, with other entries or balances; if this file is the \
             bank's correction, move the state file away and import all statements again, without the earlier version",
            page.id,
            page.account
        );
    }
    let account = page.account.clone();
    let currency = page.currency.clone();
    let id = page.id.clone();
    let sequence = page.sequence.map(|number| number.to_string());
    db.execute(
        "INSERT INTO bank_accounts VALUES (?, ?, '0', NULL) ON CONFLICT DO UPDATE SET summary = NULL",
        [&account, &currency],
    )?;
    db.execute(
        "INSERT INTO bank_pages VALUES (?, ?, ?, ?, ?, ?, ?, NULL, NULL)",
        params![digest, name, account, currency, id, sequence, page.number],
    )?;
    let mut pages = vec![page];
    let mut statement = Statement::assemble(&pages);
    if statement.is_none() {
        wait(db, &digest, &serde_json::to_string(&pages.first())?, &account, &currency)?;
        // The pages of a statement share its ID or, at some banks, only its sequence number.
        let query = "SELECT waiting FROM bank_pages
            WHERE account = ? AND currency = ? AND waiting IS NOT NULL AND (id = ? OR sequence = ?)";
        pages = rows(db, query, params![account, currency, id, sequence], |row| json(row, 0))?;
        statement = Statement::assemble(&pages);
    }
    let Some(statement) = statement else { return Ok(()) };
    for page in &pages {
        let update = "UPDATE bank_pages SET waiting = NULL, adds_up = ? WHERE digest = ?";
        db.execute(update, params![statement.span.adds_up(), page.digest()])?;
    }
    add_statement(db, &account, &currency, &statement)
}

fn wait(db: &Connection, digest: &str, page: &str, account: &str, currency: &str) -> anyhow::Result<()> {
    let query = "SELECT count(*) FROM bank_pages WHERE account = ? AND currency = ? AND waiting IS NOT NULL";
    if db.query_row(query, [account, currency], |row| row.get::<_, u32>(0))? >= WAITING_PAGES_MAX {
        bail!(
            "account {account} has {WAITING_PAGES_MAX} pages of incomplete statements; move the state file away, and \
             import each statement with all of its pages"
        );
    }
    db.execute("UPDATE bank_pages SET waiting = ? WHERE digest = ?", [page, digest])?;
    Ok(())
}

fn add_statement(db: &Connection, account: &str, currency: &str, statement: &Statement) -> anyhow::Result<()> {
    let span = serde_json::to_string(&statement.span)?;
    db.execute("INSERT INTO bank_statements VALUES (?, ?, ?)", [account, currency, &span])?;
    let query = "SELECT total FROM bank_accounts WHERE account = ? AND currency = ?";
    let mut total: i128 = db.query_row(query, [account, currency], |row| json(row, 0))?;
    let mut add_entry = db.prepare("INSERT OR IGNORE INTO bank_entries VALUES (?)")?;
    for (entry, bookings) in &statement.entries {
        if add_entry.execute([&entry.id])? == 0 {
            add_creditors(db, entry, bookings)?;
        } else {
            total += entry.amount.units;
            add_bookings(db, entry, bookings)?;
        }
    }
    let update = "UPDATE bank_accounts SET total = ? WHERE account = ? AND currency = ?";
    db.execute(update, [&total.to_string(), account, currency])?;
    Ok(())
}

fn add_bookings(db: &Connection, entry: &Entry, bookings: &[Booking]) -> anyhow::Result<()> {
    let mut insert = db.prepare_cached("INSERT INTO bank_bookings VALUES (?, ?)")?;
    for booking in bookings {
        let Some(Key(key)) = Key::of(booking) else { continue };
        insert.execute([&key, &serde_json::to_string(&(entry, booking))?])?;
        mark_key(db, &key)?;
    }
    Ok(())
}

/// Replaces the bookings of a stored entry if these name more creditors, as a statement with more details does.
fn add_creditors(db: &Connection, entry: &Entry, bookings: &[Booking]) -> anyhow::Result<()> {
    let query = "SELECT booking -> 1 FROM bank_bookings WHERE booking ->> '$[0].id' = ?";
    let stored: Vec<Booking> = rows(db, query, [&entry.id], |row| json(row, 0))?;
    let creditors = |bookings: &[Booking]| bookings.iter().flat_map(Booking::paid_ibans).count();
    if creditors(bookings) <= creditors(&stored) {
        return Ok(());
    }
    let delete = "DELETE FROM bank_bookings WHERE booking ->> '$[0].id' = ? RETURNING key";
    for key in rows(db, delete, [&entry.id], |row| row.get::<_, String>(0))? {
        mark_key(db, &key)?;
    }
    add_bookings(db, entry, bookings)
}

fn mark_key(db: &Connection, key: &str) -> anyhow::Result<()> {
    db.prepare_cached("INSERT OR IGNORE INTO bank_changed_keys VALUES (?)")?.execute([key])?;
    Ok(())
}
