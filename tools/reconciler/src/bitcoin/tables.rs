//! The tables of all Bitcoin networks, and the queries that several steps share.

use super::BitcoinChain;
use super::node::Node;
use crate::state::{mark, read_time, select, set_mark};
use rusqlite::{Connection, params};
use tally_domain::{KeyName, UnixMillis};

pub(super) const SCHEMA: &str = "
    -- `rank` is the position in the configuration. `next` is the next block to scan. It moves back when scripts are
    -- added, and the rows of later blocks stay.
    CREATE TABLE IF NOT EXISTS bitcoin_endpoints (
        net TEXT, endpoint TEXT, rank INTEGER NOT NULL, next INTEGER NOT NULL, PRIMARY KEY (net, endpoint));
    -- `content` is a hash of the block as this endpoint has shown it. The block existed at the local time `seen_ms`.
    CREATE TABLE IF NOT EXISTS bitcoin_blocks (
        net TEXT, height INTEGER, endpoint TEXT, hash TEXT NOT NULL, content BLOB NOT NULL, time_ms INTEGER NOT NULL,
        seen_ms INTEGER NOT NULL, PRIMARY KEY (net, height, endpoint)) WITHOUT ROWID;
    -- `derived` counts the configured paths whose scripts are stored.
    CREATE TABLE IF NOT EXISTS bitcoin_keys (
        net TEXT, key TEXT, settings TEXT NOT NULL, derived INTEGER NOT NULL DEFAULT 0,
        configured INTEGER NOT NULL DEFAULT 0, logged INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (net, key));
    -- `satoshis` is the balance after the block with this height and hash, or NULL until it has been read.
    CREATE TABLE IF NOT EXISTS bitcoin_scripts (
        net TEXT, script BLOB, key TEXT, path TEXT NOT NULL, satoshis INTEGER, height INTEGER, hash TEXT,
        PRIMARY KEY (net, script, key)) WITHOUT ROWID;
    -- Changes of balances that have not been added yet, as the first endpoint has shown them.
    CREATE TABLE IF NOT EXISTS bitcoin_movements (
        net TEXT, script BLOB, height INTEGER, satoshis INTEGER NOT NULL, PRIMARY KEY (net, script, height));
    -- `unsigned` is the digest of a PSBT's unsigned transaction, and NULL for raw digests.
    CREATE TABLE IF NOT EXISTS bitcoin_requests (
        net TEXT, request INTEGER, key TEXT NOT NULL, unsigned BLOB, signed_ms INTEGER NOT NULL, state TEXT NOT NULL,
        PRIMARY KEY (net, request));
    CREATE INDEX IF NOT EXISTS bitcoin_requests_by_state ON bitcoin_requests (net, state, request);
    CREATE INDEX IF NOT EXISTS bitcoin_requests_by_unsigned ON bitcoin_requests (unsigned);
    -- An `item` is a coin's outpoint of 36 bytes, or a signed digest of 32 bytes.
    CREATE TABLE IF NOT EXISTS bitcoin_items (
        net TEXT, request INTEGER, item BLOB, PRIMARY KEY (net, request, item)) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS bitcoin_items_by_item ON bitcoin_items (net, item);
    CREATE TABLE IF NOT EXISTS bitcoin_spends (
        net TEXT, item BLOB, endpoint TEXT, height INTEGER NOT NULL, tx TEXT NOT NULL, unsigned BLOB NOT NULL,
        PRIMARY KEY (net, item, endpoint)) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS bitcoin_spends_by_block ON bitcoin_spends (net, endpoint, height);
    -- Outputs to customers, until they are final. They can be spent after the block `mature`. `is_own` is NULL
    -- while their block waits to be scanned again, for scripts that their inputs may have.
    CREATE TABLE IF NOT EXISTS bitcoin_outputs (
        net TEXT, height INTEGER, id TEXT, endpoint TEXT, mature INTEGER NOT NULL, is_own INTEGER,
        data TEXT NOT NULL, PRIMARY KEY (net, height, id, endpoint));
    -- Verified signatures that were in no log. A row is open while it is unchecked or disputed.
    CREATE TABLE IF NOT EXISTS bitcoin_signatures (
        net TEXT, key TEXT, digest BLOB, path TEXT, endpoint TEXT, height INTEGER NOT NULL, hash TEXT NOT NULL,
        coin BLOB NOT NULL, address TEXT NOT NULL, tx TEXT NOT NULL, detail TEXT NOT NULL, is_open INTEGER NOT NULL,
        PRIMARY KEY (net, key, digest, path, endpoint));
    CREATE INDEX IF NOT EXISTS bitcoin_signatures_open ON bitcoin_signatures (net, is_open);
    -- Spends of watched scripts without a verifiable signature, until they are final.
    CREATE TABLE IF NOT EXISTS bitcoin_unverified (
        net TEXT, key TEXT, tx TEXT, endpoint TEXT, height INTEGER NOT NULL, detail TEXT NOT NULL,
        PRIMARY KEY (net, key, tx, endpoint));";

/// A block on which all endpoints agree.
pub(super) struct AgreedBlock {
    pub(super) hash: String,
    pub(super) time: UnixMillis,
}

impl BitcoinChain {
    /// The height of the last agreed block. It is below the first block until that is agreed.
    pub(super) fn agreed(&self, db: &Connection) -> anyhow::Result<i64> {
        Ok(mark(db, &format!("{} agreed", self.net()))?.unwrap_or(-1))
    }

    pub(super) fn set_agreed(&self, db: &Connection, height: i64) -> anyhow::Result<()> {
        set_mark(db, &format!("{} agreed", self.net()), height)
    }

    /// Returns the block at a height that is not above [`Self::agreed`].
    pub(super) fn agreed_block(&self, db: &Connection, height: i64) -> anyhow::Result<Option<AgreedBlock>> {
        let query = "SELECT hash, time_ms FROM bitcoin_blocks WHERE net = ? AND height = ? LIMIT 1";
        let read = |row: &rusqlite::Row<'_>| Ok(AgreedBlock { hash: row.get(0)?, time: read_time(row, "time_ms")? });
        Ok(select(db, query, params![self.net(), height], read)?.pop())
    }

    /// The next block to read from an endpoint.
    pub(super) fn next(&self, db: &Connection, node: &Node) -> anyhow::Result<i64> {
        let query = "SELECT next FROM bitcoin_endpoints WHERE net = ? AND endpoint = ?";
        let next = select(db, query, [self.net(), node.name()], |row| Ok(row.get::<_, i64>(0)?))?.pop();
        Ok(next.unwrap_or(0).max(self.first_block()))
    }

    /// The height and hash of the highest block up to `limit` that has been read from an endpoint.
    pub(super) fn top(&self, db: &Connection, node: &Node, limit: i64) -> anyhow::Result<Option<(i64, String)>> {
        let query = "SELECT height, hash FROM bitcoin_blocks WHERE net = ? AND endpoint = ? AND height BETWEEN ? AND ?
                     ORDER BY height DESC LIMIT 1";
        let values = params![self.net(), node.name(), self.first_block(), limit];
        Ok(select(db, query, values, |row| Ok((row.get(0)?, row.get(1)?)))?.pop())
    }

    /// The time of a key's starting block, or zero until it has been read. The earliest time that an endpoint states is
    /// used, because it requires the most logs.
    pub(super) fn start_time(&self, db: &Connection, key: &KeyName) -> anyhow::Result<UnixMillis> {
        let query = "SELECT coalesce(min(time_ms), 0) AS time_ms FROM bitcoin_blocks WHERE net = ? AND height = ?";
        let values = params![self.net(), self.starting_block(key)];
        Ok(db.prepare_cached(query)?.query_row(values, |row| read_time(row, "time_ms"))?)
    }
}
