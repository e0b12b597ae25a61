//! The tables of EVM chains, and access to the rows of one chain.

use rusqlite::types::{FromSql, FromSqlResult, ToSqlOutput, ValueRef};
use rusqlite::{Connection, Row, ToSql};
use serde::de::DeserializeOwned;

/// The `source` of rows that the endpoints agree on, and that are final. No endpoint has this name.
pub(super) const AGREED: &str = "";

const TABLES: &str = "
-- `request` is the last row of the logs that was read. `tokens` lists the contracts whose logs are scanned.
CREATE TABLE IF NOT EXISTS evm_chains (chain TEXT PRIMARY KEY, request INTEGER NOT NULL, tokens TEXT NOT NULL);

-- `settings` describes the configuration from which the addresses were derived.
CREATE TABLE IF NOT EXISTS evm_keys (
    chain TEXT, key TEXT, settings TEXT NOT NULL, start INTEGER NOT NULL, start_ms INTEGER,
    configured INTEGER NOT NULL, logged INTEGER NOT NULL, PRIMARY KEY (chain, key));

-- The columns from `is_late` on belong to the check of nonces, which explains them.
CREATE TABLE IF NOT EXISTS evm_addresses (
    chain TEXT, address BLOB, key TEXT, path TEXT NOT NULL,
    is_late INTEGER NOT NULL DEFAULT 0, is_due INTEGER NOT NULL DEFAULT 0, sampled_at INTEGER NOT NULL DEFAULT -1,
    sample INTEGER, first_nonce INTEGER, used_below INTEGER, PRIMARY KEY (chain, address, key)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS evm_addresses_to_sample ON evm_addresses (chain, is_due DESC, sampled_at)
    WHERE sample IS NULL;
CREATE INDEX IF NOT EXISTS evm_addresses_sampled ON evm_addresses (chain, sampled_at) WHERE sample IS NOT NULL;

-- An unfinished derivation of a key's addresses, and those that it has found.
CREATE TABLE IF NOT EXISTS evm_derivations (
    chain TEXT, key TEXT, settings TEXT NOT NULL, done INTEGER NOT NULL, PRIMARY KEY (chain, key));
CREATE TABLE IF NOT EXISTS evm_derived (
    chain TEXT, key TEXT, address BLOB, path TEXT NOT NULL, PRIMARY KEY (chain, key, address)) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS evm_lanes (
    chain TEXT, lane INTEGER, agreed INTEGER NOT NULL, last INTEGER NOT NULL, PRIMARY KEY (chain, lane));

-- The blocks that each endpoint has shown, from the last agreed one on, and a sample of the agreed ones.
CREATE TABLE IF NOT EXISTS evm_blocks (
    chain TEXT, lane INTEGER, source TEXT, number INTEGER, hash BLOB NOT NULL, time_ms INTEGER NOT NULL,
    records TEXT NOT NULL, is_early INTEGER NOT NULL, PRIMARY KEY (chain, lane, source, number));
CREATE INDEX IF NOT EXISTS evm_blocks_by_number ON evm_blocks (chain, lane, number);

-- Each endpoint's traces of unfinished blocks, and the transfers that a quorum has traced.
CREATE TABLE IF NOT EXISTS evm_traces (
    chain TEXT, source TEXT, block INTEGER, hash BLOB NOT NULL, body TEXT NOT NULL, PRIMARY KEY (chain, source, block));

-- Transactions and authorizations of watched addresses. `digest` is the stated hash of one that is not verified.
CREATE TABLE IF NOT EXISTS evm_uses (
    chain TEXT, source TEXT, block INTEGER, address BLOB, digest BLOB, nonce INTEGER, is_transaction INTEGER NOT NULL,
    body TEXT NOT NULL, PRIMARY KEY (chain, source, block, address, digest));
CREATE INDEX IF NOT EXISTS evm_uses_by_nonce ON evm_uses (chain, address, nonce);
CREATE INDEX IF NOT EXISTS evm_uses_by_digest ON evm_uses (chain, address, digest);

-- `nonce` is known for a transaction, but not for a grant or a raw digest. `is_due` asks for a new settlement.
CREATE TABLE IF NOT EXISTS evm_requests (
    chain TEXT, request INTEGER, address BLOB NOT NULL, digest BLOB NOT NULL, nonce INTEGER, expected TEXT NOT NULL,
    is_grant INTEGER NOT NULL, signed_ms INTEGER NOT NULL, is_due INTEGER NOT NULL DEFAULT 1,
    is_settled INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (chain, request));
CREATE INDEX IF NOT EXISTS evm_requests_by_nonce ON evm_requests (chain, address, nonce);
CREATE INDEX IF NOT EXISTS evm_requests_by_digest ON evm_requests (chain, address, digest);
CREATE INDEX IF NOT EXISTS evm_requests_due ON evm_requests (chain) WHERE is_due;

-- A grant is open until it has been used up or has expired. `tx` and `block` name its last use.
CREATE TABLE IF NOT EXISTS evm_grants (
    chain TEXT, request INTEGER, position INTEGER, token BLOB NOT NULL, owner BLOB NOT NULL, body TEXT NOT NULL,
    deadline INTEGER, is_open INTEGER NOT NULL DEFAULT 1, taken BLOB, tx BLOB, block INTEGER,
    PRIMARY KEY (chain, request, position));
CREATE INDEX IF NOT EXISTS evm_grants_by_owner ON evm_grants (chain, token, owner, is_open);
CREATE INDEX IF NOT EXISTS evm_grants_by_deadline ON evm_grants (chain, deadline) WHERE is_open;

-- Final token logs. They are kept, because allowances are computed again after a reorganisation.
CREATE TABLE IF NOT EXISTS evm_activity (
    chain TEXT, token BLOB, owner BLOB, block INTEGER, tx BLOB, position INTEGER NOT NULL, key TEXT NOT NULL,
    time_ms INTEGER NOT NULL, body TEXT NOT NULL, is_judged INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (chain, token, owner, block, tx));
CREATE INDEX IF NOT EXISTS evm_activity_to_judge ON evm_activity (chain, key, block, position) WHERE NOT is_judged;

CREATE TABLE IF NOT EXISTS evm_allowances (
    chain TEXT, token BLOB, owner BLOB, body TEXT NOT NULL, PRIMARY KEY (chain, token, owner));

-- What final blocks have moved. An `asset` is a token's contract, or the zero address for the native coin.
CREATE TABLE IF NOT EXISTS evm_flows (
    chain TEXT, asset BLOB, address BLOB, block INTEGER, body TEXT NOT NULL,
    PRIMARY KEY (chain, asset, address, block)) WITHOUT ROWID;

-- Balances, as the endpoints have stated them for the block with this hash.
CREATE TABLE IF NOT EXISTS evm_readings (
    chain TEXT, asset BLOB, address BLOB, block INTEGER, hash BLOB NOT NULL, amount BLOB NOT NULL,
    is_checked INTEGER NOT NULL, PRIMARY KEY (chain, asset, address, block)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS evm_readings_by_block ON evm_readings (chain, is_checked, block);

CREATE TABLE IF NOT EXISTS evm_books (
    chain TEXT NOT NULL, id INTEGER PRIMARY KEY, key TEXT NOT NULL, asset BLOB NOT NULL, body TEXT NOT NULL);

-- Final arrivals and unexplained increases at customers' addresses, until their events are written.
CREATE TABLE IF NOT EXISTS evm_arrivals (
    chain TEXT, block INTEGER, hash BLOB NOT NULL, asset BLOB NOT NULL, address BLOB NOT NULL, body TEXT,
    PRIMARY KEY (chain, block, body));
CREATE INDEX IF NOT EXISTS evm_arrivals_by_account ON evm_arrivals (chain, asset, address, block);
CREATE TABLE IF NOT EXISTS evm_surpluses (
    chain TEXT, asset BLOB, address BLOB, block INTEGER, body TEXT NOT NULL, PRIMARY KEY (chain, asset, address, block));

-- Only release 0.4.0 fills these three. The upgrade empties them.
CREATE TABLE IF NOT EXISTS evm_openings (
    chain TEXT, key TEXT, asset BLOB, symbol TEXT NOT NULL, block INTEGER NOT NULL, cause TEXT,
    PRIMARY KEY (chain, key, asset));
CREATE TABLE IF NOT EXISTS evm_customers (
    chain TEXT, key TEXT, paths TEXT NOT NULL, has_coin INTEGER NOT NULL, PRIMARY KEY (chain, key));
CREATE TABLE IF NOT EXISTS evm_increases (chain TEXT NOT NULL, block INTEGER NOT NULL, body TEXT NOT NULL);

-- A balance at `block` was lower than its flows after `since` explain.
CREATE TABLE IF NOT EXISTS evm_short_periods (
    chain TEXT, asset BLOB, address BLOB, block INTEGER, since INTEGER NOT NULL,
    PRIMARY KEY (chain, asset, address, block)) WITHOUT ROWID;

CREATE TRIGGER IF NOT EXISTS evm_request_added AFTER INSERT ON evm_requests BEGIN
    UPDATE evm_requests SET is_due = 1 WHERE chain = new.chain AND address = new.address AND digest = new.digest;
END;
CREATE TRIGGER IF NOT EXISTS evm_use_added AFTER INSERT ON evm_uses BEGIN
    UPDATE evm_requests SET is_due = 1 WHERE chain = new.chain AND address = new.address AND nonce = new.nonce;
    UPDATE evm_requests SET is_due = 1 WHERE chain = new.chain AND address = new.address AND digest = new.digest;
END;
CREATE TRIGGER IF NOT EXISTS evm_use_removed AFTER DELETE ON evm_uses BEGIN
    UPDATE evm_requests SET is_due = 1 WHERE chain = old.chain AND address = old.address AND nonce = old.nonce;
    UPDATE evm_requests SET is_due = 1 WHERE chain = old.chain AND address = old.address AND digest = old.digest;
END;
CREATE TRIGGER IF NOT EXISTS evm_nonces_checked AFTER UPDATE OF used_below ON evm_addresses BEGIN
    UPDATE evm_requests SET is_due = 1 WHERE chain = new.chain AND address = new.address
        AND nonce >= min(coalesce(old.used_below, 0), coalesce(new.used_below, 0))
        AND nonce < max(coalesce(old.used_below, 0), coalesce(new.used_below, 0));
END;
CREATE TRIGGER IF NOT EXISTS evm_grant_changed AFTER UPDATE ON evm_grants BEGIN
    UPDATE evm_requests SET is_due = 1 WHERE chain = new.chain AND request = new.request;
END;
";

pub(super) fn create_tables(db: &Connection) -> anyhow::Result<()> {
    Ok(db.execute_batch(TABLES)?)
}

/// The database, for one chain. Every statement gets the chain as `?1`, and its own parameters from `?2` on.
#[derive(Clone, Copy)]
pub(super) struct Store<'a> {
    pub(super) db: &'a Connection,
    pub(super) chain: &'a str,
}

impl<'a> Store<'a> {
    pub(super) fn new(db: &'a Connection, chain: &'a str) -> Self {
        Self { db, chain }
    }

    /// Runs a statement, and returns the number of rows that it changed.
    pub(super) fn run(self, statement: &str, params: &[&dyn ToSql]) -> anyhow::Result<usize> {
        let params = [&[&self.chain as &dyn ToSql], params].concat();
        Ok(self.db.prepare_cached(statement)?.execute(params.as_slice())?)
    }

    pub(super) fn rows<T>(
        self,
        query: &str,
        params: &[&dyn ToSql],
        read: impl FnMut(&Row<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<Vec<T>> {
        crate::state::select(self.db, query, [&[&self.chain as &dyn ToSql], params].concat().as_slice(), read)
    }

    /// The only column of a query with at most one row. `NULL` is `None`.
    pub(super) fn value<T: FromSql>(self, query: &str, params: &[&dyn ToSql]) -> anyhow::Result<Option<T>> {
        Ok(self.rows(query, params, |row| Ok(row.get::<_, Option<T>>(0)?))?.pop().flatten())
    }

    /// A stored position or flag of this chain.
    pub(super) fn mark(self, name: &str) -> anyhow::Result<Option<u64>> {
        Ok(crate::state::mark(self.db, &format!("{} {name}", self.chain))?.map(i64::cast_unsigned))
    }

    pub(super) fn set_mark(self, name: &str, value: u64) -> anyhow::Result<()> {
        crate::state::set_mark(self.db, &format!("{} {name}", self.chain), value.cast_signed())
    }

    /// Runs `work` in one transaction. It must make no network call.
    pub(super) fn atomically<T>(self, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let transaction = self.db.unchecked_transaction()?;
        let result = work()?;
        transaction.commit()?;
        Ok(result)
    }
}

/// An unsigned number in a column. Only a nonce or a deadline that no chain reaches is beyond SQLite's integers.
#[derive(Clone, Copy)]
pub(super) struct Int(pub(super) u64);

impl ToSql for Int {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(i64::try_from(self.0).unwrap_or(i64::MAX).into())
    }
}

impl FromSql for Int {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        value.as_i64().map(|number| Self(number.cast_unsigned()))
    }
}

pub(super) fn number(row: &Row<'_>, column: &str) -> rusqlite::Result<u64> {
    row.get(column).map(|Int(number)| number)
}

pub(super) fn optional_number(row: &Row<'_>, column: &str) -> rusqlite::Result<Option<u64>> {
    Ok(row.get::<_, Option<Int>>(column)?.map(|Int(number)| number))
}

pub(super) fn address(row: &Row<'_>, column: &str) -> rusqlite::Result<alloy_primitives::Address> {
    row.get(column).map(alloy_primitives::Address::new)
}

pub(super) fn json<T: DeserializeOwned>(row: &Row<'_>, column: &str) -> anyhow::Result<T> {
    Ok(serde_json::from_str(row.get_ref(column)?.as_str()?)?)
}
