//! Bank statements: stores what they book, and settles the signed payment files that they concern.
//!
//! `tally_settlement::camt` has the rules. A statement or a signed file marks the keys that it touches, and a pass
//! matches only those keys again.

mod coverage;
mod early_files;
mod import;
mod settle;
#[cfg(test)]
mod tests;

pub(crate) use coverage::{AccountCoverage, coverage, record_doubt_as_finding};
pub(crate) use import::import;
pub(crate) use settle::settle;

use rusqlite::types::Type;
use rusqlite::{Connection, Row};
use serde::de::DeserializeOwned;

/// Columns that hold a value of `tally_settlement::camt` hold it as JSON.
const TABLES: &str = "
    -- `total` is the sum of the account's entries. `summary` caches its coverage until the next import.
    CREATE TABLE IF NOT EXISTS bank_accounts (
        account TEXT NOT NULL, currency TEXT NOT NULL, total TEXT NOT NULL, summary TEXT,
        PRIMARY KEY (account, currency));
    -- `waiting` holds a page until the other pages of its statement have arrived.
    CREATE TABLE IF NOT EXISTS bank_pages (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL, account TEXT NOT NULL, currency TEXT NOT NULL, id TEXT NOT NULL,
        sequence TEXT, number INTEGER NOT NULL, waiting TEXT, adds_up INTEGER);
    CREATE INDEX IF NOT EXISTS bank_pages_by_name ON bank_pages (name);
    CREATE INDEX IF NOT EXISTS bank_waiting_pages ON bank_pages (account, currency) WHERE waiting IS NOT NULL;
    CREATE TABLE IF NOT EXISTS bank_statements (account TEXT NOT NULL, currency TEXT NOT NULL, span TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS bank_statements_by_account ON bank_statements (account, currency);
    CREATE TABLE IF NOT EXISTS bank_entries (id TEXT PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS bank_bookings (key TEXT NOT NULL, booking TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS bank_bookings_by_key ON bank_bookings (key);
    CREATE INDEX IF NOT EXISTS bank_bookings_by_entry ON bank_bookings (booking ->> '$[0].id');
    -- Several requests can sign one file, for example with the keys of two signatories.
    CREATE TABLE IF NOT EXISTS bank_files (
        row INTEGER PRIMARY KEY, digest TEXT NOT NULL UNIQUE, message_id TEXT NOT NULL, signed_day INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS bank_requests (
        file INTEGER NOT NULL, request INTEGER NOT NULL, PRIMARY KEY (file, request)) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS bank_orders (
        row INTEGER PRIMARY KEY, file INTEGER NOT NULL, key TEXT NOT NULL, content TEXT NOT NULL, tally TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS bank_orders_by_key ON bank_orders (key);
    CREATE INDEX IF NOT EXISTS bank_orders_by_file ON bank_orders (file);
    -- How many of a file's transfers that were due on one date are debited to one account.
    CREATE TABLE IF NOT EXISTS bank_debits (
        file INTEGER NOT NULL, account TEXT NOT NULL, currency TEXT NOT NULL, due TEXT NOT NULL,
        transfers INTEGER NOT NULL);
    CREATE INDEX IF NOT EXISTS bank_debits_by_file ON bank_debits (file);
    CREATE INDEX IF NOT EXISTS bank_debits_by_date ON bank_debits (account, currency, due);
    CREATE TABLE IF NOT EXISTS bank_changed_keys (key TEXT PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS bank_changed_files (file INTEGER PRIMARY KEY);
    -- Findings that wait for complete logs. `source` is the key or the file that withdraws them when it changes.
    CREATE TABLE IF NOT EXISTS bank_alerts (
        source TEXT NOT NULL, subject TEXT NOT NULL, reference TEXT NOT NULL, detail TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS bank_alerts_by_source ON bank_alerts (source);
";

fn create_tables(db: &Connection) -> rusqlite::Result<()> {
    db.execute_batch(TABLES)
}

/// Reads a column that holds JSON.
fn json<T: DeserializeOwned>(row: &Row<'_>, column: usize) -> rusqlite::Result<T> {
    serde_json::from_str(row.get_ref(column)?.as_str()?)
        .map_err(|e| rusqlite::Error::FromSqlConversionFailure(column, Type::Text, e.into()))
}

/// Runs a query, and returns all of its rows.
fn rows<T>(
    db: &Connection,
    query: &str,
    parameters: impl rusqlite::Params,
    read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    db.prepare_cached(query)?.query_map(parameters, read)?.collect()
}
