//! Tombstones, and the requests that may shrink to one. The names and the outcome of a tombstone are in a row of
//! `tombstone_kind`, which it shares with all similar ones.

use crate::read::{name, number, reserved_id};
use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, Row, params};
use tally_domain::{RequestId, Tenant, UnixMillis};
use tally_ports::store::rules::{Read, RequestRef};
use tally_ports::store::{RequestOrigin, ReserveId, ShrinkCandidate, StoreError, Tombstone, TombstoneOutcome};

/// `CROSS JOIN` makes SQLite search the tombstones first, and not each of a tenant's kinds.
const TOMBSTONES: &str = "SELECT tenant, request, intent_digest, client, key, action, received_at, completed, refused,
                                 first_entry, result_entry, inherited
                          FROM tombstone CROSS JOIN tombstone_kind ON id = kind";

/// The first ten columns are those of [`TOMBSTONES`]. A wait for approval ends as in `approvals.rs`.
const CANDIDATES: &str = "SELECT tenant, request, intent_digest, client, key, action, claimed_at, result IS NOT NULL,
        COALESCE(refused, ''), first_leaf, seq, updated_at,
        EXISTS (SELECT 1 FROM attempt a INDEXED BY attempt_by_request
                WHERE a.tenant = r.tenant AND a.request = r.request AND a.partial IS NOT NULL),
        EXISTS (SELECT 1 FROM waiting w
                WHERE w.tenant = r.tenant AND w.request = r.request AND w.updated_at <= w.expires_at + 1000)
        OR EXISTS (SELECT 1 FROM key k WHERE k.name = r.key AND k.request = r.request AND k.state = 'pending')
    FROM request r";

pub fn get(c: &Connection, (tenant, request): RequestRef<'_>) -> Read<Option<Tombstone>> {
    // Every write for a request asks, and almost always in vain, so a short statement goes first.
    if first(c, "SELECT 1 FROM tombstone WHERE request = ?1", [request.0], |_| Ok(()))?.is_none() {
        return Ok(None);
    }
    let sql = format!("{TOMBSTONES} WHERE tenant = ?1 AND request = ?2");
    first(c, &sql, params![tenant.as_str(), request.0], tombstone_row)
}

pub fn list(c: &Connection, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<Tombstone>> {
    let (tenant, request) = after.map_or(("", [0; 16]), |(tenant, request)| (tenant.as_str(), request.0));
    let sql = format!(
        "{TOMBSTONES} WHERE request >= ?2 AND (request <> ?2 OR tenant > ?1) ORDER BY request, tenant LIMIT ?3"
    );
    all(c, &sql, params![tenant, request, limit], tombstone_row)
}

/// The origin of a request that has shrunk at this node.
pub fn origin(c: &Connection, request: RequestRef<'_>) -> Read<Option<RequestOrigin>> {
    Ok(get(c, request)?.filter(|tombstone| !tombstone.inherited).map(|tombstone| {
        let ReserveId { intent_digest, client, key, action, .. } = tombstone.reserved_id;
        RequestOrigin { intent_digest, client, key, action, first_entry: tombstone.first_entry }
    }))
}

/// Adds the tenants whose request of this ID has shrunk at this node.
pub fn add_tenants(c: &Connection, request: &RequestId, mut tenants: Vec<Tenant>) -> Read<Vec<Tenant>> {
    let sql = format!("{TOMBSTONES} WHERE request = ?1 AND NOT inherited");
    tenants.extend(all(c, &sql, [request.0], |row| name::<Tenant>(row, 0))?);
    tenants.sort();
    tenants.dedup();
    Ok(tenants)
}

pub fn put(c: &Connection, tombstone: &Tombstone) -> Result<(), StoreError> {
    let id = &tombstone.reserved_id;
    let kind = kind_id(c, tombstone)?;
    let [first_entry, result_entry] = [tombstone.first_entry, tombstone.result_entry].map(|e| e.map(u64::cast_signed));
    let values = params![id.request.0, kind, id.intent_digest.0, id.at.0.cast_signed(), first_entry, result_entry];
    let sql = if get(c, (&id.tenant, &id.request))?.is_some() {
        "UPDATE tombstone SET kind = ?2, intent_digest = ?3, received_at = ?4, first_entry = ?5, result_entry = ?6
         WHERE request = ?1
         AND (SELECT tenant FROM tombstone_kind WHERE id = kind) = (SELECT tenant FROM tombstone_kind WHERE id = ?2)"
    } else {
        "INSERT INTO tombstone (request, kind, intent_digest, received_at, first_entry, result_entry)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6)"
    };
    run(c, sql, values).map(drop)
}

fn kind_id(c: &Connection, Tombstone { reserved_id: id, outcome, inherited, .. }: &Tombstone) -> Read<i64> {
    let refused = if let TombstoneOutcome::Refused(code) = outcome { code.as_str() } else { "" };
    let action = id.action.number();
    let completed = *outcome == TombstoneOutcome::Completed;
    let values =
        params![id.tenant.as_str(), id.client.as_str(), id.key.as_str(), action, completed, refused, inherited];
    let sql = "INSERT INTO tombstone_kind (tenant, client, key, action, completed, refused, inherited)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT DO NOTHING";
    run(c, sql, values)?;
    let sql = "SELECT id FROM tombstone_kind
               WHERE (tenant, client, key, action, completed, refused, inherited) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
    first(c, sql, values, |row| column(row, 0))?.ok_or_else(|| damaged("table tombstone_kind lacks a new row"))
}

/// Deletes all rows that a tombstone replaces.
pub fn delete_request(c: &Connection, (tenant, request): RequestRef<'_>) -> Result<(), StoreError> {
    crate::archive::check_compacted(c)?;
    for table in ["attempt", "approval", "cancellation", "waiting", "request"] {
        let sql = format!("DELETE FROM {table} WHERE tenant = ?1 AND request = ?2");
        run(c, &sql, params![tenant.as_str(), request.0])?;
    }
    Ok(())
}

pub fn candidate(c: &Connection, (tenant, request): RequestRef<'_>) -> Read<Option<ShrinkCandidate>> {
    let sql = format!("{CANDIDATES} WHERE tenant = ?1 AND request = ?2");
    first(c, &sql, params![tenant.as_str(), request.0], |row| candidate_row(c, row))
}

pub fn candidates(c: &Connection, from: u64, limit: u32) -> Read<Vec<ShrinkCandidate>> {
    let sql = format!("{CANDIDATES} WHERE seq >= ?1 ORDER BY seq LIMIT ?2");
    all(c, &sql, params![from.cast_signed(), limit], |row| candidate_row(c, row))
}

fn candidate_row(c: &Connection, row: &Row<'_>) -> Read<ShrinkCandidate> {
    let reserved_id = crate::expiry::with_time(c, reserved_id(row)?, number(row, 10)?)?;
    let result_entry = crate::records::result_entry(c, &reserved_id.tenant, &reserved_id.request)?;
    Ok(ShrinkCandidate {
        reserved_id,
        outcome: outcome(row)?,
        first_entry: entry(row, 9)?,
        result_entry,
        position: number(row, 10)?,
        updated_at: UnixMillis(number(row, 11)?),
        released: column(row, 12)?,
        pending: column(row, 13)?,
    })
}

fn tombstone_row(row: &Row<'_>) -> Read<Tombstone> {
    Ok(Tombstone {
        reserved_id: reserved_id(row)?,
        outcome: outcome(row)?,
        first_entry: entry(row, 9)?,
        result_entry: entry(row, 10)?,
        inherited: column(row, 11)?,
    })
}

fn outcome(row: &Row<'_>) -> Read<TombstoneOutcome> {
    Ok(match (column(row, 7)?, column::<String>(row, 8)?) {
        (true, _) => TombstoneOutcome::Completed,
        (false, code) if code.is_empty() => TombstoneOutcome::Unknown,
        (false, code) => TombstoneOutcome::Refused(code),
    })
}

fn entry(row: &Row<'_>, index: usize) -> Read<Option<u64>> {
    Ok(column::<Option<i64>>(row, index)?.map(i64::cast_unsigned))
}
