//! Files newly signed payment files, matches the keys that have changed, and records the results.

use super::{create_tables, early_files, json, rows};
use crate::model::{Finding, FindingKind, RequestRow, Settlement, SignedRequest, Status};
use crate::{logs, state};
use rusqlite::{Connection, params};
use tally_domain::Digest;
use tally_domain::facts::PaymentFacts;
use tally_domain::outcome::Outcome;
use tally_settlement::camt::{self, Day, Direction, FileState, Key, Tally};
use tally_tokenization::plaintext::contains_pan;

/// The name of the mark that holds the last request that has been filed.
const POSITION: &str = "bank requests";

/// The name of the mark that holds the format of the stored orders.
const FORMAT_MARK: &str = "bank order format";

/// Orders with their creditors and execution dates. Those of release 0.3.0 have neither, and no mark.
const FORMAT: i64 = 2;

/// Settles the payment files that new statements or new log entries concern. Findings wait until `has_all_logs`,
/// because a missing log could hold the file that explains a debit.
pub(crate) fn settle(db: &Connection, has_all_logs: bool) -> anyhow::Result<()> {
    create_tables(db)?;
    // A deployment that imports no statements does not pay for filing its requests.
    if !db.prepare("SELECT 1 FROM bank_accounts")?.exists([])? {
        return Ok(());
    }
    discard_outdated_orders(db)?;
    file_new_requests(db)?;
    let transaction = db.unchecked_transaction()?;
    for key in rows(db, "DELETE FROM bank_changed_keys RETURNING key", [], |row| row.get::<_, String>(0))? {
        match_key(db, &key)?;
    }
    for file in rows(db, "DELETE FROM bank_changed_files RETURNING file", [], |row| row.get(0))? {
        settle_file(db, file)?;
    }
    if has_all_logs {
        record_findings(db)?;
    }
    Ok(transaction.commit()?)
}

/// The requests are then filed and matched again. Statements, settlements and findings stay.
fn discard_outdated_orders(db: &Connection) -> anyhow::Result<()> {
    if state::mark(db, FORMAT_MARK)? == Some(FORMAT) {
        return Ok(());
    }
    let transaction = db.unchecked_transaction()?;
    db.execute_batch("DELETE FROM bank_orders; DELETE FROM bank_requests")?;
    state::set_mark(db, POSITION, 0)?;
    state::set_mark(db, FORMAT_MARK, FORMAT)?;
    Ok(transaction.commit()?)
}

/// Each request has its own transaction, so that a long history does not keep the chains from recording a theft.
fn file_new_requests(db: &Connection) -> anyhow::Result<()> {
    let position = state::mark(db, POSITION)?.unwrap_or(0);
    let end: i64 = db.query_row("SELECT coalesce(max(row), 0) FROM requests", [], |row| row.get(0))?;
    let query = "SELECT row FROM requests WHERE row > ? AND row <= ? AND kind = 'iso20022' ORDER BY row";
    for row in rows(db, query, [position, end], |row| row.get(0))? {
        let request = logs::request(db, RequestRow(row))?;
        let facts = tally_chains::iso20022::payment(&request.intent.content);
        let transaction = db.unchecked_transaction()?;
        match facts {
            Ok(facts) => file_request(db, &request, &facts)?,
            Err(e) => {
                let detail = format!("the signed payment file cannot be read, so check it by hand: {e}");
                let unknown = Settlement { status: Status::Unknown, transaction: String::new(), block: None, detail };
                state::settle(db, request.row, Some(&unknown))?;
            }
        }
        state::set_mark(db, POSITION, row)?;
        transaction.commit()?;
    }
    if end > position { state::set_mark(db, POSITION, end) } else { Ok(()) }
}

fn file_request(db: &Connection, request: &SignedRequest, facts: &PaymentFacts) -> anyhow::Result<()> {
    let file: i64 = db.query_row(
        "INSERT INTO bank_files (digest, message_id, signed_day) VALUES (?, ?, ?)
         ON CONFLICT DO UPDATE SET signed_day = min(signed_day, excluded.signed_day) RETURNING row",
        params![Digest::of(&request.intent.content).to_string(), facts.message_id, Day::of(request.signed_at).0],
        |row| row.get(0),
    )?;
    if !db.prepare("SELECT 1 FROM bank_orders WHERE file = ?")?.exists([file])? {
        let mut insert = db.prepare("INSERT INTO bank_orders (file, key, content, tally) VALUES (?, ?, ?, ?)")?;
        let tally = serde_json::to_string(&Tally::default())?;
        for (Key(key), order) in camt::orders(facts) {
            insert.execute(params![file, key, serde_json::to_string(&order)?, tally])?;
        }
    }
    db.execute("INSERT INTO bank_requests VALUES (?, ?)", [file, request.row.0])?;
    db.execute(
        "INSERT OR IGNORE INTO bank_changed_keys SELECT key FROM bank_orders
         WHERE file = ? AND EXISTS (SELECT 1 FROM bank_bookings WHERE bank_bookings.key = bank_orders.key)",
        [file],
    )?;
    mark_file(db, file)
}

fn mark_file(db: &Connection, file: i64) -> anyhow::Result<()> {
    db.prepare_cached("INSERT OR IGNORE INTO bank_changed_files VALUES (?)")?.execute([file])?;
    Ok(())
}

/// Matches one key again, and marks the files whose tallies have changed.
fn match_key(db: &Connection, key: &str) -> anyhow::Result<()> {
    let bookings = rows(db, "SELECT booking FROM bank_bookings WHERE key = ?", [key], |row| json(row, 0))?;
    // The order of rows depends on the order in which logs were read. That of digests does not.
    let query = "SELECT o.row, o.tally, o.file, f.signed_day, o.content
        FROM bank_orders o JOIN bank_files f ON f.row = o.file WHERE o.key = ? ORDER BY f.signed_day, f.digest, o.row";
    let stored = rows(db, query, [key], |row| {
        let before: (i64, Tally) = (row.get(0)?, json(row, 1)?);
        Ok((before, (row.get(2)?, Day(row.get(3)?), json(row, 4)?)))
    })?;
    let (before, orders): (Vec<_>, Vec<_>) = stored.into_iter().unzip();
    let matched = camt::match_bookings(&orders, &bookings);
    for (((row, before), (file, ..)), tally) in before.iter().zip(&orders).zip(&matched.tallies) {
        if before != tally {
            let mut update = db.prepare_cached("UPDATE bank_orders SET tally = ? WHERE row = ?")?;
            update.execute(params![serde_json::to_string(tally)?, row])?;
            mark_file(db, *file)?;
        }
    }
    db.prepare_cached("DELETE FROM bank_alerts WHERE source = ?")?.execute([key])?;
    for (entry, direction, detail) in matched.alerts {
        let subject = format!("{}:{}", if direction == Direction::Debit { "debit" } else { "return" }, entry.id);
        let reference = transaction_id(entry.day, &entry.reference);
        db.execute("INSERT INTO bank_alerts VALUES (?, ?, ?, ?)", [key, &subject, &reference, &detail])?;
    }
    Ok(())
}

fn settle_file(db: &Connection, file: i64) -> anyhow::Result<()> {
    let query = "SELECT content, tally FROM bank_orders WHERE file = ?";
    let progress = camt::progress(&rows(db, query, [file], |row| Ok((json(row, 0)?, json(row, 1)?)))?);
    early_files::record_debits(db, file, &progress)?;
    let transaction = progress.latest.map(|(day, reference)| transaction_id(day, &reference)).unwrap_or_default();
    let query = "SELECT digest, message_id FROM bank_files WHERE row = ?";
    let (digest, message_id): (String, String) = db.query_row(query, [file], |row| row.try_into())?;
    db.execute("DELETE FROM bank_alerts WHERE source = ?", [&digest])?;
    if progress.repeated_debits > 0 {
        // The count is part of the subject, so that accepting this finding does not hide a further debit.
        let subject = format!("paid-twice:{digest}:{}", progress.repeated_debits);
        let detail = format!("the payment file `{message_id}` was paid twice, or in part: {}", progress.detail);
        db.execute("INSERT INTO bank_alerts VALUES (?, ?, ?, ?)", [&digest, &subject, &transaction, &detail])?;
    }
    let status = match progress.state {
        FileState::NotBooked => None,
        FileState::Partial => Some(Status::Pending),
        FileState::Booked => Some(Status::Paid),
        FileState::Returned => Some(Status::Failed),
        FileState::Ambiguous => Some(Status::Unknown),
    };
    let settlement = status.map(|status| Settlement { status, transaction, block: None, detail: progress.detail });
    for request in rows(db, "SELECT request FROM bank_requests WHERE file = ?", [file], |row| row.get(0))? {
        state::settle(db, RequestRow(request), settlement.as_ref())?;
    }
    Ok(())
}

/// Records one finding for each entry, however many of its bookings have an alert.
fn record_findings(db: &Connection) -> anyhow::Result<()> {
    let query = "SELECT subject, min(reference), min(detail), count(*) FROM bank_alerts GROUP BY subject ORDER BY 3, 1";
    let alerts: Vec<(String, String, String, u32)> = rows(db, query, [], |row| row.try_into())?;
    for (subject, transaction, mut detail, count) in alerts {
        if count > 1 {
            detail += &format!("; the same entry has {} more to look at", count - 1);
        }
        let keys = Vec::new();
        let chain = String::new();
        state::record_finding(db, &Finding { kind: FindingKind::Bank, subject, keys, chain, transaction, detail })?;
    }
    db.execute("DELETE FROM bank_alerts", [])?;
    Ok(())
}

/// The bank's reference in a form that nodes accept in an outcome. They refuse text that looks like a card number, as
/// some numeric references do. The booking date then takes its place.
fn transaction_id(day: Day, reference: &str) -> String {
    let is_allowed = |c: char| Outcome::is_valid_transaction_id(c.encode_utf8(&mut [0; 4]));
    let id: String = reference.chars().map(|c| if is_allowed(c) { c } else { '_' }).collect();
    let is_usable = !id.is_empty() && Outcome::is_valid_transaction_id(&id);
    if is_usable && !contains_pan(reference.as_bytes()) && !contains_pan(id.as_bytes()) {
        id
    } else {
        format!("booked:{day}")
    }
}
