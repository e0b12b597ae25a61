//! The tables of the log follower, and the queries that other parts make.

use super::Denial;
use super::cursor::Machine;
use crate::model::{RequestRow, SignedRequest};
use anyhow::Context as _;
use rusqlite::{Connection, OptionalExtension as _, params};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tally_audit::event::CONTENT_CHUNK_BYTES;
use tally_chains::{Jobs, ToSign};
use tally_domain::detached::ContentId;
use tally_domain::dsse::Envelope;
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{ClientId, DerivationPath, Digest, Intent, KeyName, PayloadKind, UnixMillis};

const DAMAGED: &str = "the state file is damaged; delete it, and the next run rebuilds it";

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS requests (
        row INTEGER PRIMARY KEY, tenant TEXT NOT NULL, request_id TEXT NOT NULL, intent_digest BLOB NOT NULL UNIQUE,
        key TEXT NOT NULL, chain TEXT NOT NULL, kind TEXT NOT NULL, signed_ms INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS log_digests (
        row INTEGER NOT NULL, position INTEGER NOT NULL, path TEXT NOT NULL, digest BLOB NOT NULL,
        PRIMARY KEY (row, position)) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS log_digests_by_digest ON log_digests (digest, path);
    -- logged_ms is null once the request is signed, and the intent is then kept.
    CREATE TABLE IF NOT EXISTS log_intents (
        digest BLOB PRIMARY KEY, is_verified INTEGER NOT NULL, logged_ms INTEGER, payload BLOB NOT NULL);
    CREATE INDEX IF NOT EXISTS log_intents_by_time ON log_intents (logged_ms) WHERE logged_ms IS NOT NULL;
    -- Chunks wait here for the intent that gives their hash. A node logs a content once, however often it is signed.
    CREATE TABLE IF NOT EXISTS log_chunks (
        id BLOB NOT NULL, machine TEXT NOT NULL, entry INTEGER NOT NULL, chunk BLOB NOT NULL,
        PRIMARY KEY (id, machine, entry));
    CREATE TABLE IF NOT EXISTS log_contents (id BLOB PRIMARY KEY, content BLOB NOT NULL);
    -- Completions by a threshold key whose quorum certificate has not been read.
    CREATE TABLE IF NOT EXISTS log_completions (
        row INTEGER PRIMARY KEY AUTOINCREMENT, intent_digest BLOB NOT NULL UNIQUE, key TEXT NOT NULL,
        detail TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS log_completions_by_key ON log_completions (key, row);
    CREATE TABLE IF NOT EXISTS log_denials (
        client TEXT NOT NULL, request_id TEXT NOT NULL, key TEXT NOT NULL, denied_ms INTEGER NOT NULL,
        PRIMARY KEY (client, request_id));
    CREATE INDEX IF NOT EXISTS log_denials_by_time ON log_denials (denied_ms);
    CREATE TABLE IF NOT EXISTS log_freeze_intents (digest BLOB PRIMARY KEY, client TEXT NOT NULL, note TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS log_freezes (
        key TEXT NOT NULL, intent_digest BLOB NOT NULL, PRIMARY KEY (key, intent_digest));
    CREATE TABLE IF NOT EXISTS log_envelopes (hash BLOB PRIMARY KEY, digest BLOB NOT NULL, bytes BLOB NOT NULL);
    CREATE INDEX IF NOT EXISTS log_envelopes_by_digest ON log_envelopes (digest);
    CREATE TABLE IF NOT EXISTS log_bundles (digest BLOB PRIMARY KEY, previous BLOB, version BLOB NOT NULL);
    CREATE INDEX IF NOT EXISTS log_bundles_by_previous ON log_bundles (previous);
    CREATE INDEX IF NOT EXISTS log_bundles_by_version ON log_bundles (version);
    CREATE TABLE IF NOT EXISTS log_creations (key TEXT, request_id BLOB, PRIMARY KEY (key, request_id));
    -- The first half of a request's signature, on one node's word. It only tells requests with the same digest apart.
    CREATE TABLE IF NOT EXISTS log_signatures (intent_digest BLOB, r BLOB, PRIMARY KEY (intent_digest, r)) WITHOUT ROWID;
    -- All keys that can sign transactions, on one node's word. The report names those that are not watched.
    CREATE TABLE IF NOT EXISTS log_paying_keys (key TEXT PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS log_state (name TEXT PRIMARY KEY, json TEXT NOT NULL);
";

/// Creates the follower's tables, unless they exist.
pub fn create_tables(db: &Connection) -> anyhow::Result<()> {
    Ok(db.execute_batch(SCHEMA)?)
}

/// Up to `limit` requests after `after`, in the order of their rows. It returns fewer if their contents are large, and
/// none only at the end.
pub fn requests_after(db: &Connection, after: RequestRow, limit: usize) -> anyhow::Result<Vec<SignedRequest>> {
    let mut select = db.prepare_cached("SELECT row FROM requests WHERE row > ? ORDER BY row LIMIT ?")?;
    let mut requests = Vec::new();
    let mut bytes = 0;
    for row in select.query_map([after.0, i64::try_from(limit).unwrap_or(i64::MAX)], |row| row.get(0))? {
        let request = request(db, RequestRow(row?))?;
        bytes += request.intent.content.len();
        requests.push(request);
        if bytes >= tally_domain::detached::CONTENT_MAX_BYTES {
            break;
        }
    }
    Ok(requests)
}

pub fn request(db: &Connection, row: RequestRow) -> anyhow::Result<SignedRequest> {
    let mut select = db.prepare_cached("SELECT intent_digest, signed_ms FROM requests WHERE row = ?")?;
    let (digest, signed_ms): ([u8; 32], i64) = select.query_row([row.0], |row| row.try_into())?;
    let intent = attach(db, intent(db, Digest(digest))?.context(DAMAGED)?.intent)?.context(DAMAGED)?;
    let mut select = db.prepare_cached("SELECT path, digest FROM log_digests WHERE row = ? ORDER BY position")?;
    let digests = select.query_and_then([row.0], |row| {
        anyhow::Ok((DerivationPath::parse(&row.get::<_, String>(0)?)?, Digest(row.get(1)?)))
    })?;
    let digests = digests.collect::<Result<_, _>>()?;
    Ok(SignedRequest { row, intent, signed_at: UnixMillis(signed_ms.cast_unsigned()), digests })
}

/// The requests in which the child of `key` at `path` has signed `digest`.
pub fn signed(
    db: &Connection,
    key: &KeyName,
    path: &DerivationPath,
    digest: &Digest,
) -> anyhow::Result<Vec<RequestRow>> {
    let mut select = db.prepare_cached(
        "SELECT DISTINCT row FROM log_digests JOIN requests USING (row)
         WHERE digest = ? AND path = ? AND key = ? ORDER BY row",
    )?;
    let rows = select.query_map(params![digest.0, path.to_string(), key.as_str()], |row| row.get(0).map(RequestRow))?;
    Ok(rows.collect::<Result<_, _>>()?)
}

/// The names of the cluster's keys that can sign transactions, whether they are watched or not.
pub fn paying_keys(db: &Connection) -> anyhow::Result<Vec<String>> {
    db.prepare_cached("SELECT key FROM log_paying_keys")?.query_and_then([], |row| Ok(row.get(0)?))?.collect()
}

/// Whether a node has frozen `key` at the request of `client`, with `marker` in the note. It may have been lifted.
pub fn has_freeze_with_note(db: &Connection, key: &KeyName, client: &ClientId, marker: &str) -> anyhow::Result<bool> {
    let mut select = db.prepare_cached(
        "SELECT 1 FROM log_freezes JOIN log_freeze_intents ON digest = intent_digest
         WHERE key = ? AND client = ? AND instr(note, ?) > 0",
    )?;
    Ok(select.exists([key.as_str(), client.as_str(), marker])?)
}

/// The denials from `since` on, by client and then by time. A request appears once, however many nodes denied it.
pub fn denials(db: &Connection, since: UnixMillis) -> anyhow::Result<Vec<Denial>> {
    let mut select = db.prepare_cached(
        "SELECT client, request_id, key, denied_ms FROM log_denials WHERE denied_ms >= ?
         ORDER BY client, denied_ms, request_id",
    )?;
    let denials = select.query_and_then([millis(since)], |row| {
        let (client, request, key, at): (String, String, String, i64) = row.try_into()?;
        let client = ClientId::parse(&client)?;
        let key = KeyName::parse(&key)?;
        Ok(Denial { client, request, key, at: UnixMillis(at.cast_unsigned()) })
    })?;
    denials.collect()
}

/// Deletes old denials.
pub fn prune_denials(db: &Connection, before: UnixMillis) -> anyhow::Result<()> {
    execute(db, "DELETE FROM log_denials WHERE denied_ms < ?", [millis(before)])
}

/// An intent for a watched key, without its detached content.
pub(super) struct LoggedIntent {
    pub(super) intent: Intent,
    /// Whether any log has it with a valid signature of its client.
    pub(super) is_verified: bool,
}

pub(super) fn intent(db: &Connection, digest: Digest) -> anyhow::Result<Option<LoggedIntent>> {
    let mut select = db.prepare_cached("SELECT payload, is_verified FROM log_intents WHERE digest = ?")?;
    let Some((payload, is_verified)) = select.query_row([digest.0], |row| row.try_into()).optional()? else {
        return Ok(None);
    };
    let envelope = Envelope { payload_type: PAYLOAD_TYPE.into(), payload, ..Envelope::default() };
    Ok(Some(LoggedIntent { intent: Intent::read_unverified(&envelope).context(DAMAGED)?, is_verified }))
}

pub(super) fn add_intent(
    db: &Connection,
    digest: Digest,
    payload: &[u8],
    is_verified: bool,
    time: UnixMillis,
) -> anyhow::Result<()> {
    let upsert = "INSERT INTO log_intents VALUES (?1, ?2, ?3, ?4) ON CONFLICT (digest) DO UPDATE
                  SET is_verified = max(is_verified, ?2), logged_ms = max(logged_ms, ?3)";
    execute(db, upsert, params![digest.0, is_verified, millis(time), payload])
}

pub(super) fn is_signed(db: &Connection, intent: Digest) -> anyhow::Result<bool> {
    Ok(db.prepare_cached("SELECT 1 FROM requests WHERE intent_digest = ?")?.exists([intent.0])?)
}

/// Records a signed request. Its intent must have been added under `digest`.
pub(super) fn add_request(
    db: &Connection,
    digest: Digest,
    intent: &Intent,
    jobs: &Jobs,
    time: UnixMillis,
) -> anyhow::Result<RequestRow> {
    let tenant = intent.tenant.as_str();
    let id = intent.request_id.to_string();
    let kind = kind_name(intent);
    let request = params![tenant, id, digest.0, intent.key.as_str(), intent.chain, kind, millis(time)];
    execute(db, "INSERT INTO requests VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)", request)?;
    let row = db.last_insert_rowid();
    for (job, position) in jobs.iter().zip(0_i64..) {
        // A chain shows the digest of a Taproot input without the Merkle root that votes cover.
        let signed = if let ToSign::Output { digest, .. } = job.to_sign { digest } else { job.to_sign.digest() };
        let values = params![row, position, job.path.to_string(), signed.0];
        execute(db, "INSERT INTO log_digests VALUES (?, ?, ?, ?)", values)?;
    }
    execute(db, "UPDATE log_intents SET logged_ms = NULL WHERE digest = ?", [digest.0])?;
    execute(db, "DELETE FROM log_completions WHERE intent_digest = ?", [digest.0])?;
    Ok(RequestRow(row))
}

fn kind_name(intent: &Intent) -> &'static str {
    match intent.payload_kind() {
        Ok(PayloadKind::EvmTransaction) => "evm_transaction",
        Ok(PayloadKind::TypedData) => "typed_data",
        Ok(PayloadKind::Iso20022) => "iso20022",
        Ok(PayloadKind::Wallet(format)) if !format.is_message() => format.spec().name,
        Ok(PayloadKind::RawDigest | PayloadKind::RawDigests) => "raw_digest",
        _ => "message",
    }
}

pub(super) fn add_chunk(
    db: &Connection,
    machine: &Machine,
    entry: u64,
    ContentId(id): ContentId,
    chunk: &[u8],
) -> anyhow::Result<()> {
    let insert = "INSERT OR REPLACE INTO log_chunks SELECT ?1, ?2, ?3, ?4
                  WHERE NOT EXISTS (SELECT 1 FROM log_contents WHERE id = ?1)";
    execute(db, insert, params![id.0, machine.as_str(), entry.cast_signed(), chunk])
}

/// Stores the intent's detached content, if this machine's chunks have its hash.
pub(super) fn join_chunks(db: &Connection, machine: &Machine, intent: &Intent) -> anyhow::Result<()> {
    let Some((reference, ContentId(id))) = intent.detached.zip(intent.content_id()) else { return Ok(()) };
    let count = i64::try_from(reference.size().div_ceil(CONTENT_CHUNK_BYTES))?;
    let mut select =
        db.prepare_cached("SELECT chunk FROM log_chunks WHERE id = ? AND machine = ? ORDER BY entry LIMIT ?")?;
    let mut content = Vec::new();
    for chunk in select.query_map(params![id.0, machine.as_str(), count], |row| row.get::<_, Vec<u8>>(0))? {
        content.extend(chunk?);
    }
    if reference.matches(&content) {
        execute(db, "INSERT OR IGNORE INTO log_contents VALUES (?, ?)", params![id.0, content])?;
        execute(db, "DELETE FROM log_chunks WHERE id = ?", [id.0])?;
    }
    Ok(())
}

/// Attaches the detached content. Returns `None` if no log has had it.
pub(super) fn attach(db: &Connection, intent: Intent) -> anyhow::Result<Option<Intent>> {
    let Some(ContentId(id)) = intent.content_id() else { return Ok(Some(intent)) };
    let mut select = db.prepare_cached("SELECT content FROM log_contents WHERE id = ?")?;
    Ok(select.query_row([id.0], |row| row.get(0)).optional()?.and_then(|content| intent.attach(content).ok()))
}

pub(super) fn load<T: DeserializeOwned>(db: &Connection, name: &str) -> anyhow::Result<Option<T>> {
    let json: Option<String> =
        db.query_row("SELECT json FROM log_state WHERE name = ?", [name], |row| row.get(0)).optional()?;
    json.map(|json| serde_json::from_str(&json).context(DAMAGED)).transpose()
}

pub(super) fn save(db: &Connection, name: &str, value: &impl Serialize) -> anyhow::Result<()> {
    let upsert = "INSERT INTO log_state VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET json = ?2 WHERE json != ?2";
    execute(db, upsert, [name, &serde_json::to_string(value)?])
}

pub(super) fn execute(db: &Connection, sql: &str, values: impl rusqlite::Params) -> anyhow::Result<()> {
    db.prepare_cached(sql)?.execute(values)?;
    Ok(())
}

/// A node can log any time, and SQLite's integers are signed.
pub(super) fn millis(time: UnixMillis) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}
