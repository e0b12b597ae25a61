//! The tables that all parts of the reconciler share. Each part also creates tables of its own.
//!
//! No function here opens a transaction, so a caller can commit its progress together with the results.

mod file;

pub(crate) use file::{StateFile, connect, is_current};

use crate::logs;
use crate::model::{Finding, FindingKind, RequestRow, Settlement, Sighting, Status};
use anyhow::Context as _;
use rusqlite::{Connection, Row, params};
use tally_cli_support::clock::now;
use tally_domain::{DerivationPath, Digest, KeyName, UnixMillis};

const TABLES: &str = "
    -- `change` numbers the changes of status or transaction. A row is never deleted, so no number is used twice.
    CREATE TABLE IF NOT EXISTS settlements (
        request INTEGER PRIMARY KEY, status TEXT, tx TEXT NOT NULL, block INTEGER, detail TEXT NOT NULL,
        change INTEGER NOT NULL UNIQUE, changed_ms INTEGER NOT NULL);
    CREATE INDEX IF NOT EXISTS settlements_by_status ON settlements (status);
    -- A sighting is deleted if the logs explain it. If it becomes a finding it stays, so that a replay is ignored.
    CREATE TABLE IF NOT EXISTS sightings (
        row INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT NOT NULL, path TEXT NOT NULL, chain TEXT NOT NULL,
        digest BLOB NOT NULL, address TEXT NOT NULL, tx TEXT NOT NULL, block INTEGER NOT NULL,
        start_ms INTEGER NOT NULL, detail TEXT NOT NULL, is_finding INTEGER NOT NULL,
        UNIQUE (key, path, chain, digest));
    CREATE INDEX IF NOT EXISTS sightings_open ON sightings (row) WHERE is_finding = 0;
    -- `action` is set once, when the triggers first see the finding.
    CREATE TABLE IF NOT EXISTS findings (
        id TEXT PRIMARY KEY, kind TEXT NOT NULL, subject TEXT NOT NULL, keys TEXT NOT NULL, chain TEXT NOT NULL,
        tx TEXT NOT NULL, detail TEXT NOT NULL, found_ms INTEGER NOT NULL, action TEXT, accepted_ms INTEGER,
        accepted_note TEXT);
    CREATE INDEX IF NOT EXISTS findings_new ON findings (action) WHERE action IS NULL;
    CREATE INDEX IF NOT EXISTS findings_open ON findings (accepted_ms) WHERE accepted_ms IS NULL;
    CREATE TABLE IF NOT EXISTS freezes (
        finding TEXT NOT NULL, key TEXT NOT NULL, state TEXT NOT NULL, intent_digest BLOB, error TEXT,
        PRIMARY KEY (finding, key));
    CREATE INDEX IF NOT EXISTS freezes_by_state ON freezes (state, key);
    -- The alerts that have not been printed, or that `on_alert` has not taken yet.
    CREATE TABLE IF NOT EXISTS alerts (
        row INTEGER PRIMARY KEY AUTOINCREMENT, document TEXT NOT NULL, is_printed INTEGER NOT NULL DEFAULT 0,
        attempts INTEGER NOT NULL DEFAULT 0);
    CREATE TABLE IF NOT EXISTS doubts (subject TEXT PRIMARY KEY, since_ms INTEGER NOT NULL);
    -- Positions and times that must survive a restart.
    CREATE TABLE IF NOT EXISTS marks (name TEXT PRIMARY KEY, value INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS cluster (name TEXT NOT NULL);";

/// Turns the tables of version 1 into those of version 2.
const VERSION_2: &str = "
    ALTER TABLE sightings ADD COLUMN is_permit INTEGER NOT NULL DEFAULT 0;
    -- An acceptance holds only while the request's settlement names the same transaction.
    CREATE TABLE accepted_requests (
        request INTEGER, tx TEXT, accepted_ms INTEGER NOT NULL, note TEXT NOT NULL, PRIMARY KEY (request, tx));
    CREATE TABLE accepted_assets (
        chain TEXT, asset TEXT, percent REAL NOT NULL, accepted_ms INTEGER NOT NULL, note TEXT NOT NULL,
        PRIMARY KEY (chain, asset));
    -- The size of each finding about a balance, so that the acceptance of its asset can cover it later.
    CREATE TABLE shortfalls (finding TEXT PRIMARY KEY, chain TEXT NOT NULL, asset TEXT NOT NULL, percent REAL NOT NULL);
    -- The latest unexplained increase of each balance, and its latest decrease that an accepted asset covers.
    CREATE TABLE differences (
        chain TEXT, address TEXT, asset TEXT, sign TEXT, key TEXT NOT NULL, block INTEGER NOT NULL,
        amount TEXT NOT NULL, PRIMARY KEY (chain, address, asset, sign));";

#[derive(Debug, Clone)]
pub(crate) struct StoredFinding {
    pub(crate) id: String,
    pub(crate) finding: Finding,
    pub(crate) found_at: UnixMillis,
    /// `alert` or `freeze`, once the triggers have seen it.
    pub(crate) action: Option<String>,
    /// When a user accepted it, and their explanation.
    pub(crate) accepted: Option<(UnixMillis, String)>,
}

/// Records or replaces a request's settlement. `None` makes it outstanding again, after a reorganisation.
pub(crate) fn settle(db: &Connection, request: RequestRow, settlement: Option<&Settlement>) -> anyhow::Result<()> {
    let mut upsert = db.prepare_cached(
        "INSERT INTO settlements VALUES (?1, ?2, ?3, ?4, ?5, (SELECT coalesce(max(change), 0) + 1 FROM settlements), ?6)
         ON CONFLICT (request) DO UPDATE SET status = ?2, tx = ?3, block = ?4, detail = ?5,
             change = iif(status IS ?2 AND tx = ?3, change, excluded.change),
             changed_ms = iif(status IS ?2 AND tx = ?3, changed_ms, max(?6, changed_ms + 1))",
    )?;
    let block = settlement.and_then(|s| s.block).map(i64::try_from).transpose()?;
    let (transaction, detail) = settlement.map_or(("", ""), |s| (&s.transaction, &s.detail));
    let status = settlement.map(|s| s.status.as_str());
    upsert.execute(params![request.0, status, transaction, block, detail, now().0.cast_signed()])?;
    Ok(())
}

/// Reads the columns `status`, `tx`, `block` and `detail`. Returns `None` for an outstanding request.
pub(crate) fn read_settlement(row: &Row<'_>) -> anyhow::Result<Option<Settlement>> {
    let Some(status) = row.get::<_, Option<String>>("status")? else { return Ok(None) };
    Ok(Some(Settlement {
        status: Status::parse(&status).context("the state file has an unknown status")?,
        transaction: row.get("tx")?,
        block: row.get::<_, Option<i64>>("block")?.map(i64::cast_unsigned),
        detail: row.get("detail")?,
    }))
}

/// Records a signature that a chain shows. One that the logs contain is ignored, and so is a repetition.
pub(crate) fn record_sighting(db: &Connection, sighting: &Sighting) -> anyhow::Result<()> {
    let Sighting { key, path, chain, digest, address, transaction, block, start_time, is_permit, detail } = sighting;
    if logs::signed(db, key, path, digest)?.is_empty() {
        let block = i64::try_from(*block)?;
        let start_ms = i64::try_from(start_time.0)?;
        db.prepare_cached("INSERT OR IGNORE INTO sightings VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0, ?)")?.execute(
            params![
                key.as_str(),
                path.to_string(),
                chain,
                digest.0,
                address,
                transaction,
                block,
                start_ms,
                detail,
                is_permit
            ],
        )?;
    }
    Ok(())
}

/// Reads a row of the table `sightings`.
pub(crate) fn read_sighting(row: &Row<'_>) -> anyhow::Result<Sighting> {
    Ok(Sighting {
        path: DerivationPath::parse(&row.get::<_, String>("path")?)?,
        key: KeyName::parse(&row.get::<_, String>("key")?)?,
        chain: row.get("chain")?,
        digest: Digest(row.get("digest")?),
        address: row.get("address")?,
        transaction: row.get("tx")?,
        block: row.get::<_, i64>("block")?.cast_unsigned(),
        start_time: read_time(row, "start_ms")?,
        is_permit: row.get("is_permit")?,
        detail: row.get("detail")?,
    })
}

/// Records a finding, unless one with its kind and subject exists.
pub(crate) fn record_finding(db: &Connection, finding: &Finding) -> anyhow::Result<()> {
    let Finding { kind, subject, keys, chain, transaction, detail } = finding;
    let keys = serde_json::to_string(keys)?;
    let found_ms = now().0.cast_signed();
    db.prepare_cached("INSERT OR IGNORE INTO findings VALUES (?, ?, ?, ?, ?, ?, ?, ?, NULL, NULL, NULL)")?
        .execute(params![finding.id(), kind.as_str(), subject, keys, chain, transaction, detail, found_ms])?;
    Ok(())
}

/// Records a log's fault as a finding.
pub(crate) fn record_fault(db: &Connection, observation: logs::Observation) -> anyhow::Result<()> {
    let logs::Observation::Fault { subject, keys, detail } = observation else { return Ok(()) };
    let chain = String::new();
    let transaction = String::new();
    record_finding(db, &Finding { kind: FindingKind::Audit, subject, keys, chain, transaction, detail })
}

/// Reads a row of the table `findings`.
pub(crate) fn read_finding(row: &Row<'_>) -> anyhow::Result<StoredFinding> {
    let finding = Finding {
        kind: FindingKind::parse(&row.get::<_, String>("kind")?).context("the state file has an unknown finding")?,
        subject: row.get("subject")?,
        keys: serde_json::from_str(&row.get::<_, String>("keys")?)?,
        chain: row.get("chain")?,
        transaction: row.get("tx")?,
        detail: row.get("detail")?,
    };
    let note: Option<String> = row.get("accepted_note")?;
    let accepted = note.map(|note| read_time(row, "accepted_ms").map(|at| (at, note))).transpose()?;
    let found_at = read_time(row, "found_ms")?;
    Ok(StoredFinding { id: row.get("id")?, finding, found_at, action: row.get("action")?, accepted })
}

pub(crate) fn read_time(row: &Row<'_>, column: &str) -> rusqlite::Result<UnixMillis> {
    Ok(UnixMillis(row.get::<_, i64>(column)?.cast_unsigned()))
}

/// Runs a query, and reads all of its rows.
pub(crate) fn select<T>(
    db: &Connection,
    query: &str,
    params: impl rusqlite::Params,
    read: impl FnMut(&Row<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<T>> {
    db.prepare_cached(query)?.query_and_then(params, read)?.collect()
}

/// A stored position or time.
pub(crate) fn mark(db: &Connection, name: &str) -> anyhow::Result<Option<i64>> {
    Ok(select(db, "SELECT value FROM marks WHERE name = ?", [name], |row| Ok(row.get(0)?))?.pop())
}

/// Stores a position or time.
pub(crate) fn set_mark(db: &Connection, name: &str, value: i64) -> anyhow::Result<()> {
    db.prepare_cached("INSERT OR REPLACE INTO marks VALUES (?, ?)")?.execute(params![name, value])?;
    Ok(())
}

#[cfg(test)]
pub(crate) fn in_memory() -> Connection {
    let db = Connection::open_in_memory().unwrap();
    db.execute_batch(TABLES).unwrap();
    db.execute_batch(VERSION_2).unwrap();
    db.execute_batch(crate::deposits::TABLES).unwrap();
    db.execute("INSERT INTO cluster VALUES ('prod')", []).unwrap();
    logs::create_tables(&db).unwrap();
    db
}

#[cfg(test)]
pub(crate) fn settlement(db: &Connection, request: RequestRow) -> Option<Settlement> {
    select(db, "SELECT * FROM settlements WHERE request = ?", [request.0], read_settlement).unwrap().pop().flatten()
}

#[cfg(test)]
pub(crate) fn sightings(db: &Connection) -> Vec<Sighting> {
    select(db, "SELECT * FROM sightings ORDER BY row", [], read_sighting).unwrap()
}

#[cfg(test)]
pub(crate) fn findings(db: &Connection) -> Vec<StoredFinding> {
    select(db, "SELECT * FROM findings ORDER BY rowid", [], read_finding).unwrap()
}

/// Adds a request of tenant `acme` for which key `hot` has signed `digest` at the path m, one second after 1970.
#[cfg(test)]
pub(crate) fn add_request(db: &Connection, digest: Digest, chain: &str, kind: &str) -> RequestRow {
    let insert = "INSERT INTO requests (tenant, request_id, intent_digest, key, chain, kind, signed_ms)
                  VALUES ('acme', ?, ?, 'hot', ?, ?, 1000)";
    db.execute(insert, params![hex::encode(&digest.0[..16]), digest.0, chain, kind]).unwrap();
    let row = db.last_insert_rowid();
    db.execute("INSERT INTO log_digests VALUES (?, 0, 'm', ?)", params![row, digest.0]).unwrap();
    RequestRow(row)
}
