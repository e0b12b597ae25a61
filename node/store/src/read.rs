//! Reads: each is one statement, and so sees one state of the file.
//!
//! A frontier is the list of subtree hashes from which the audit log's Merkle tree can be extended.

use crate::packed::{self, Unpacker};
use crate::sql::{all, column, damaged, first, scan};
use rusqlite::{Connection, Row, params};
use std::str::FromStr;
use tally_domain::detached::ContentId;
use tally_domain::key::KeyState;
use tally_domain::{Action, Attempt, Digest, Incarnation, KeyName, NodeName, RequestId, Tenant, UnixMillis};
use tally_ports::store::rules::StoredAttempt;
use tally_ports::store::{
    AttemptRow, AttemptState, CheckpointRow, HsmKeyRow, KeyRow, PeerHead, RequestRow, RequestState, ReserveId,
    StoreError,
};

/// A read of the audit log stops at this size, because a run of large policy bundles could otherwise fill the memory.
/// It is more than one write batch holds, and more than a large file's chunks.
const LOG_READ_MAX_BYTES: usize = 64 * 1024 * 1024;

/// A query for the columns that [`request_row`] reads.
macro_rules! select_requests {
    ($rest:literal) => {
        concat!(
            "SELECT tenant, request, intent_digest, client, key, action, claimed_at, refused, result, updated_at, seq
             FROM request ",
            $rest
        )
    };
}

const KEY_COLUMNS: &str = "SELECT record, request, sealed_share, state, certificate, updated_at FROM key";

pub fn request(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestRow>, StoreError> {
    let sql = select_requests!("WHERE tenant = ?1 AND request = ?2");
    first(c, sql, params![tenant.as_str(), request.0], |row| request_row(c, row))
}

/// As [`request`], but the outer option is `None` if no other table has a row for the request either.
pub fn request_if_known(
    c: &Connection,
    tenant: &Tenant,
    request: &RequestId,
) -> Result<Option<Option<RequestRow>>, StoreError> {
    // SQLite runs the parts of a `UNION ALL` from left to right, and only the first row is fetched.
    let sql = select_requests!(
        "WHERE tenant = ?1 AND request = ?2
         UNION ALL SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL
         WHERE EXISTS (SELECT 1 FROM tombstone WHERE request = ?2)
         OR EXISTS (SELECT 1 FROM bound_request WHERE tenant = ?1 AND request = ?2)
         OR EXISTS (SELECT 1 FROM attempt WHERE tenant = ?1 AND request = ?2)
         OR EXISTS (SELECT 1 FROM cancellation WHERE tenant = ?1 AND request = ?2)
         OR EXISTS (SELECT 1 FROM approval WHERE tenant = ?1 AND request = ?2)
         OR EXISTS (SELECT 1 FROM waiting WHERE tenant = ?1 AND request = ?2)"
    );
    first(c, sql, params![tenant.as_str(), request.0], |row| {
        column::<Option<i64>>(row, 10)?.map(|_| request_row(c, row)).transpose()
    })
}

/// A tenant's requests, newest first.
pub fn requests(
    c: &Connection,
    tenant: &Tenant,
    before: Option<u64>,
    limit: u32,
) -> Result<Vec<RequestRow>, StoreError> {
    let before = before.and_then(|seq| i64::try_from(seq).ok()).unwrap_or(i64::MAX);
    let sql =
        select_requests!("INDEXED BY request_by_tenant WHERE tenant = ?1 AND seq < ?2 ORDER BY seq DESC LIMIT ?3");
    all(c, sql, params![tenant.as_str(), before, limit], |row| request_row(c, row))
}

pub fn attempts(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<Vec<AttemptRow>, StoreError> {
    let sql =
        "SELECT attempt, statement, body, partial, certificate, abandoned FROM attempt INDEXED BY attempt_by_request
               WHERE tenant = ?1 AND request = ?2 ORDER BY attempt";
    all(c, sql, params![tenant.as_str(), request.0], |row| Ok(stored_attempt(c, row)?.row))
}

/// Whether the last attempt at a request has a partial signature. Unlike [`attempts`], it unpacks nothing.
pub fn has_released(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<bool, StoreError> {
    let sql = "SELECT partial IS NOT NULL FROM attempt INDEXED BY attempt_by_request
               WHERE tenant = ?1 AND request = ?2 ORDER BY attempt DESC";
    Ok(first(c, sql, params![tenant.as_str(), request.0], |row| column(row, 0))?.unwrap_or(false))
}

pub fn key(c: &Connection, name: &KeyName) -> Result<Option<KeyRow>, StoreError> {
    first(c, &format!("{KEY_COLUMNS} WHERE name = ?1"), [name.as_str()], key_row)
}

/// All keys by name.
pub fn keys(c: &Connection) -> Result<Vec<KeyRow>, StoreError> {
    all(c, &format!("{KEY_COLUMNS} ORDER BY name"), [], key_row)
}

pub fn hsm_key(c: &Connection, name: &KeyName) -> Result<Option<HsmKeyRow>, StoreError> {
    first(c, "SELECT record, intent, certificate FROM hsm_key WHERE name = ?1", [name.as_str()], hsm_key_row)
}

/// All HSM keys by name.
pub fn hsm_keys(c: &Connection) -> Result<Vec<HsmKeyRow>, StoreError> {
    all(c, "SELECT record, intent, certificate FROM hsm_key ORDER BY name", [], hsm_key_row)
}

/// The latest stored incarnation of a peer, or of this node if `node` is `None`.
pub fn incarnation(c: &Connection, node: Option<&NodeName>) -> Result<Option<Incarnation>, StoreError> {
    let node = node.map_or("", NodeName::as_str);
    first(c, "SELECT value FROM incarnation WHERE node = ?1", [node], |row| number(row, 0).map(Incarnation))
}

/// The size and root hash that a peer last reported for its audit log, and whether this node has fenced the peer.
pub fn peer_head(c: &Connection, node: &NodeName) -> Result<Option<PeerHead>, StoreError> {
    first(c, "SELECT size, root, fenced FROM peer_head WHERE node = ?1", [node.as_str()], |row| {
        Ok(PeerHead { size: number(row, 0)?, root: Digest(column(row, 1)?), fenced: number(row, 2)? != 0 })
    })
}

/// The encoded record that this node keeps of a peer besides the head of its log.
pub fn peer_record(c: &Connection, node: &NodeName) -> Result<Option<Vec<u8>>, StoreError> {
    first(c, "SELECT kept FROM peer_kept WHERE node = ?1", [node.as_str()], |row| column(row, 0))
}

/// The largest kept frontier of at most `size` leaves.
pub fn old_frontier(c: &Connection, size: u64) -> Result<Option<Vec<u8>>, StoreError> {
    let sql = "SELECT frontier FROM old_frontier WHERE place <= ?1 AND size <= ?2 ORDER BY place DESC LIMIT 1";
    let size = i64::try_from(size).unwrap_or(i64::MAX);
    first(c, sql, [size, size], |row| column(row, 0))
}

/// The index of the first audit log entry that holds this content, which was sent separately from its intent.
pub fn content_entry(c: &Connection, id: &ContentId) -> Result<Option<u64>, StoreError> {
    first(c, "SELECT first_leaf FROM content WHERE id = ?1", [id.0.0], |row| number(row, 0))
}

/// The number of audit log entries.
pub fn log_size(c: &Connection) -> Result<u64, StoreError> {
    let size = first(c, "SELECT COALESCE(MAX(idx) + 1, 0) FROM log", [], |row| number(row, 0))?;
    size.ok_or_else(|| damaged("table log has no size"))
}

/// Reads audit log entries starting at an index. A gap means that rows were deleted from the file manually.
pub fn log_entries(c: &Connection, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError> {
    let Ok(start) = i64::try_from(from) else { return Ok(Vec::new()) };
    let sql = "SELECT idx, leaf FROM log WHERE idx >= ?1 ORDER BY idx LIMIT ?2";
    let mut unpacker = Unpacker::new(c);
    let mut entries = Vec::new();
    let mut bytes = 0;
    scan(c, sql, params![start, limit], |row| {
        let expected = from + entries.len() as u64;
        if number(row, 0)? != expected {
            crate::archive::check_stored(c, expected)?;
            return Err(damaged(format!("table log lacks entry {expected}")));
        }
        let entry = unpacker.unpack_entry(column(row, 1)?)?;
        bytes += entry.len();
        entries.push(entry);
        Ok(bytes < LOG_READ_MAX_BYTES)
    })?;
    Ok(entries)
}

/// The latest signed checkpoint of the audit log.
pub fn checkpoint(c: &Connection) -> Result<Option<CheckpointRow>, StoreError> {
    first(c, "SELECT size, note, frontier FROM checkpoint", [], |row| {
        Ok(CheckpointRow { size: number(row, 0)?, note: column(row, 1)?, frontier: column(row, 2)? })
    })
}

/// Reads the first seven columns of a request or a tombstone.
pub fn reserved_id(row: &Row<'_>) -> Result<ReserveId, StoreError> {
    Ok(ReserveId {
        tenant: name(row, 0)?,
        request: RequestId(column(row, 1)?),
        intent_digest: Digest(column(row, 2)?),
        client: name(row, 3)?,
        key: name(row, 4)?,
        action: action(row, 5)?,
        at: UnixMillis(number(row, 6)?),
        expirable_since: None,
    })
}

fn request_row(c: &Connection, row: &Row<'_>) -> Result<RequestRow, StoreError> {
    let state = match (packed::optional(c, row, 8)?, column::<Option<String>>(row, 7)?) {
        (Some(result), _) => RequestState::Completed(result),
        (None, Some(reason)) => RequestState::Refused(reason),
        (None, None) => RequestState::Received,
    };
    Ok(RequestRow {
        reserved_id: crate::expiry::with_time(c, reserved_id(row)?, number(row, 10)?)?,
        state,
        updated_at: UnixMillis(number(row, 9)?),
        position: number(row, 10)?,
    })
}

/// An attempt out of the columns (attempt, statement, body, partial, certificate, abandoned).
pub fn stored_attempt(c: &Connection, row: &Row<'_>) -> Result<StoredAttempt, StoreError> {
    let attempt = Attempt(column(row, 0)?);
    let partial = column::<Option<Vec<u8>>>(row, 3)?;
    let mut unpacker = Unpacker::new(c);
    let mut value = |index| unpacker.optional(row, index);
    let message = value(1)?;
    let vote_body = value(2)?;
    let certificate = value(4)?;
    let abandoned = value(5)?;
    let state = match (abandoned, partial, certificate, &message) {
        (Some(message), None, None, _) => AttemptState::Abandoned(message),
        (None, Some(partial), Some(certificate), Some(_)) => AttemptState::Released { partial, certificate },
        (None, None, None, Some(message)) => AttemptState::Voted(message.clone()),
        _ => return Err(damaged(format!("table attempt: attempt {} has an invalid state", attempt.0))),
    };
    Ok(StoredAttempt { message, row: AttemptRow { attempt, vote_body, state } })
}

fn key_row(row: &Row<'_>) -> Result<KeyRow, StoreError> {
    let text: String = column(row, 3)?;
    let state = [KeyState::Pending, KeyState::Active].into_iter().find(|s| s.as_str() == text);
    Ok(KeyRow {
        record: column(row, 0)?,
        request: RequestId(column(row, 1)?),
        sealed_share: column(row, 2)?,
        state: state.ok_or_else(|| damaged(format!("table key: state `{text}`")))?,
        certificate: column(row, 4)?,
        updated_at: UnixMillis(number(row, 5)?),
    })
}

fn hsm_key_row(row: &Row<'_>) -> Result<HsmKeyRow, StoreError> {
    Ok(HsmKeyRow { record: column(row, 0)?, intent: column(row, 1)?, certificate: column(row, 2)? })
}

/// SQLite's integers are signed: a u64 is kept as the i64 with the same bits.
pub fn number(row: &Row<'_>, index: usize) -> Result<u64, StoreError> {
    Ok(column::<i64>(row, index)?.cast_unsigned())
}

/// A request's action in a column.
pub fn action(row: &Row<'_>, index: usize) -> Result<Action, StoreError> {
    let action: u32 = column(row, index)?;
    Action::from_number(action).ok_or_else(|| damaged(format!("table request: action {action}")))
}

pub fn name<T: FromStr>(row: &Row<'_>, index: usize) -> Result<T, StoreError> {
    parse(column::<String>(row, index)?.as_str())
}

pub fn parse<T: FromStr>(text: &str) -> Result<T, StoreError> {
    text.parse().map_err(|_| damaged(format!("`{text}` is not a valid name")))
}

/// Whether no retry may replace the key's present record.
pub fn is_key_kept(c: &Connection, name: &KeyName) -> Result<bool, StoreError> {
    let sql = "SELECT 1 FROM kept_key JOIN key USING (name, record) WHERE name = ?1";
    Ok(first(c, sql, [name.as_str()], |_| Ok(()))?.is_some())
}
