//! Applies a write batch. Checks each write against the [rules] and makes the edits that they allow. On any error, the
//! caller rolls all of them back.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules. An edit is one row change that the rules derive from a write. A frontier is the list of subtree
//! hashes from which the audit log's Merkle tree can be extended.

use crate::approvals;
use crate::bucket_names;
use crate::bundle;
use crate::checks;
use crate::epoch;
use crate::freeze;
use crate::hsm_backup::track;
use crate::kek;
use crate::outbox;
use crate::packed::{self, hints::RequestKey};
use crate::read::log_size;
use crate::read_cache::ReadCache;
use crate::records::LoggedEntries;
use crate::reservations;
use crate::retirement;
use crate::routine::is_routine;
use crate::sql::run;
use crate::state_sync;
use crate::tables::{Memo, SqlTables};
use crate::vault;
use rusqlite::{Connection, params};
use std::cell::RefCell;
use tally_domain::key::KeyState;
use tally_domain::{Digest, Incarnation, KeyName, NodeName, RequestId, Tenant, UnixMillis};
use tally_ports::store::rules::{self, Edit, FRONTIER_INTERVAL};
use tally_ports::store::{AttemptId, Committed, ReserveId, StoreError, Write, WriteBatch};

/// Applies a write batch, stopping at the first error. `memo` comes from the previous batch.
pub fn apply(c: &Connection, cache: &ReadCache, memo: &mut Memo, batch: &WriteBatch) -> Result<Committed, StoreError> {
    // An error leaves the caller's memo empty, because it may describe changes that are then rolled back.
    let mut current = std::mem::take(memo);
    // The entries come first, because the rows refer to them, and a later write of the batch may read those rows.
    let first_entry = current.log_size.map_or_else(|| log_size(c), Ok)?;
    current.log_size = Some(first_entry + batch.log_entries.len() as u64);
    for (index, entry) in (first_entry..).zip(&batch.log_entries) {
        let cell = packed::pack_entry(c, entry)?;
        run(c, "INSERT INTO log (idx, leaf) VALUES (?1, ?2)", params![index.cast_signed(), cell])?;
    }
    let logged = LoggedEntries::new(first_entry, &batch.log_entries);
    let current = RefCell::new(current);
    for write in &batch.writes {
        let edits = rules::edits(&SqlTables { c, memo: &current, cache }, write)?;
        cache.before_edits(write);
        for edit in edits {
            apply_edit(c, &logged, write, edit)?;
        }
        if !is_routine(write) {
            current.replace(Memo::default());
        }
    }
    *memo = current.into_inner();
    Ok(Committed { first_entry })
}

fn apply_edit(c: &Connection, logged: &LoggedEntries<'_>, write: &Write, edit: Edit<'_>) -> Result<(), StoreError> {
    match edit {
        Edit::Store => store(c, logged, write).and_then(|()| track::record_write(c, write)),
        Edit::ReplaceIntent(reserve) => replace_intent(c, reserve, logged.first),
        Edit::SetRefusal { request: (tenant, request), reason, at } => {
            let sql = "UPDATE request SET refused = ?3, updated_at = ?4 WHERE tenant = ?1 AND request = ?2";
            run(c, sql, params![tenant.as_str(), request.0, reason, at.0.cast_signed()]).map(|_| ())
        }
        Edit::ClearPending((tenant, request)) => approvals::delete_pending(c, tenant, request),
        Edit::PutInherited(inherited) => state_sync::put_inherited_request(c, &inherited),
        Edit::PutTombstone(tombstone) => crate::tombstones::put(c, &tombstone),
        Edit::DeleteRequest(request) => crate::tombstones::delete_request(c, request),
        Edit::Expiry(edit) => crate::expiry::apply(c, &edit),
        Edit::CountInterrupted(row) => checks::put_interrupted(c, &row),
        Edit::ResetInterrupted(key) => checks::reset_interrupted(c, key),
        Edit::PutKey(name, row) => epoch::put_key(c, name, &row),
        Edit::PutEpoch(row) => epoch::put(c, &row),
        Edit::DeleteEpoch(name, number) => epoch::delete(c, name, number),
    }
}

fn store(c: &Connection, logged: &LoggedEntries<'_>, write: &Write) -> Result<(), StoreError> {
    let pack = |id: &AttemptId, value: &[u8]| logged.pack(c, RequestKey::new(&id.tenant, &id.request), value);
    match write {
        Write::ReserveId(reserve) => reserve_id(c, reserve, logged.first),
        Write::FreeId { tenant, request } => free_request_id(c, tenant, request),
        // The rules turn these into other edits.
        Write::Refuse { .. } | Write::CheckInterrupted { .. } | Write::PutKey { .. } | Write::Epoch(..) => Ok(()),
        Write::Vote { attempt, message, body } => put_vote(c, attempt, &pack(attempt, message)?, &pack(attempt, body)?),
        Write::ReserveBudget { tenant, claimant, reservations } => {
            reservations::reserve(c, claimant, reservations)?;
            // A vote outside an attempt has no row, and its reservations are eventually pruned, so record it on the
            // request.
            let sql = "UPDATE request SET voted = 1 WHERE tenant = ?1 AND request = ?2 AND voted IS NOT 1";
            run(c, sql, params![tenant.as_str(), claimant.request.0]).map(|_| ())
        }
        Write::SpendPresignature(presignature) => crate::archive::spend(c, presignature),
        Write::Archive(write) => crate::archive::store(c, write),
        Write::NameBucket(named) => bucket_names::put_name(c, named),
        Write::IndexContent(id) => {
            let sql = "INSERT INTO content (id, first_leaf) VALUES (?1, ?2)
                       ON CONFLICT DO UPDATE SET first_leaf = ?2 WHERE first_leaf < (SELECT first_stored FROM log_start)";
            run(c, sql, params![id.0.0, logged.first.cast_signed()]).map(|_| ())
        }
        Write::Release { attempt, partial, certificate } => {
            store_partial_signature(c, attempt, partial, &pack(attempt, certificate)?)
        }
        Write::Abandon { attempt, message } => abandon(c, attempt, &pack(attempt, message)?),
        Write::Complete { tenant, request, result, at } | Write::Finalize { tenant, request, result, at, .. } => {
            complete(c, tenant, request, &logged.pack_result(c, RequestKey::new(tenant, request), result)?, *at)
        }
        Write::PutPendingKey { name, request, record, sealed_share, at } => {
            put_pending_key(c, name, request, &Share { record, sealed_share }, *at)
        }
        Write::KeepPendingKey { name, record } => {
            run(c, "INSERT OR REPLACE INTO kept_key (name, record) VALUES (?1, ?2)", params![name.as_str(), record])
                .map(|_| ())
        }
        Write::ActivateKey { name, certificate, at, .. } => activate_key(c, name, certificate, *at),
        Write::PutHsmKey { name, record, intent, at } => put_hsm_key(c, name, record, intent, *at),
        Write::ActivateHsmKey { name, certificate, at, .. } => activate_hsm_key(c, name, certificate, *at),
        Write::Retirement(key, write) => retirement::store(c, key, write),
        Write::Kek(write) => kek::store(c, write),
        Write::Vault(write) => vault::apply(c, write),
        Write::Freeze(write) => freeze::store(c, write),
        Write::StateSync(write) => state_sync::store(c, write),
        Write::Approval(write) => approvals::store(c, logged, write),
        Write::Bundle(write) => bundle::store(c, write),
        Write::Ban { key, epoch, peer, check: what } => checks::ban(c, key, *epoch, peer, what),
        Write::CheckPending { session, key, epoch, peers } => checks::put_pending(c, session, key, *epoch, peers),
        Write::LiftBan { key, peer } => checks::lift_ban(c, key, peer),
        Write::CheckDone { session } => {
            run(c, "DELETE FROM pending_check WHERE session = ?1", params![session.0]).map(|_| ())
        }
        Write::Incarnation(next) => set_incarnation(c, "", *next),
        Write::PeerIncarnation { node, incarnation } => set_incarnation(c, node.as_str(), *incarnation),
        Write::PeerHead { node, size, root } => put_peer_head(c, node, *size, root),
        Write::PeerState { node, state: record } => put_peer_record(c, node, record),
        Write::Sink(row) => outbox::put(c, row),
        Write::Evidence(write) => crate::evidence::put(c, write),
        Write::FencePeer { node } => fence_peer(c, node),
        Write::AcceptPeer { node } => accept_peer(c, node),
        Write::TreeHashes(hashes) => crate::tree_hashes::put(c, hashes),
        Write::Checkpoint { size, note, frontier } => put_audit_checkpoint(c, *size, note, frontier),
    }
}

fn reserve_id(c: &Connection, row: &ReserveId, first_entry: u64) -> Result<(), StoreError> {
    let sql = "INSERT INTO request (tenant, request, intent_digest, client, key, action, claimed_at, updated_at, voted,
                                    first_leaf)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?7, 0, ?8)";
    let client = row.client.as_str();
    let action = row.action.number();
    let first_entry = first_entry.cast_signed();
    let tenant = row.tenant.as_str();
    let key = row.key.as_str();
    let at = row.at.0.cast_signed();
    run(c, sql, params![tenant, row.request.0, row.intent_digest.0, client, key, action, at, first_entry]).map(|_| ())
}

fn replace_intent(c: &Connection, row: &ReserveId, first_entry: u64) -> Result<(), StoreError> {
    let sql = "UPDATE request SET intent_digest = ?3, key = ?4, action = ?5, claimed_at = ?6, updated_at = ?6,
               refused = NULL, first_leaf = ?7
               WHERE tenant = ?1 AND request = ?2";
    let tenant = row.tenant.as_str();
    let key = row.key.as_str();
    let at = row.at.0.cast_signed();
    run(
        c,
        sql,
        params![tenant, row.request.0, row.intent_digest.0, key, row.action.number(), at, first_entry.cast_signed()],
    )
    .map(|_| ())
}

fn free_request_id(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<(), StoreError> {
    let sql = "DELETE FROM request WHERE tenant = ?1 AND request = ?2";
    run(c, sql, params![tenant.as_str(), request.0]).map(|_| ())
}

fn complete(
    c: &Connection,
    tenant: &Tenant,
    request: &RequestId,
    result: &[u8],
    at: UnixMillis,
) -> Result<(), StoreError> {
    let sql = "UPDATE request SET result = ?3, refused = NULL, updated_at = ?4 WHERE tenant = ?1 AND request = ?2";
    run(c, sql, params![tenant.as_str(), request.0, result, at.0.cast_signed()]).map(|_| ())
}

fn put_vote(c: &Connection, attempt_id: &AttemptId, message: &[u8], body: &[u8]) -> Result<(), StoreError> {
    let sql = "INSERT INTO attempt (tenant, request, attempt, statement, body) VALUES (?1, ?2, ?3, ?4, ?5)";
    run(c, sql, params![attempt_id.tenant.as_str(), attempt_id.request.0, attempt_id.attempt.0, message, body])
        .map(|_| ())
}

fn store_partial_signature(
    c: &Connection,
    attempt_id: &AttemptId,
    partial: &[u8],
    certificate: &[u8],
) -> Result<(), StoreError> {
    let sql = "UPDATE attempt INDEXED BY attempt_by_request SET partial = ?4, certificate = ?5
               WHERE tenant = ?1 AND request = ?2 AND attempt = ?3";
    run(c, sql, params![attempt_id.tenant.as_str(), attempt_id.request.0, attempt_id.attempt.0, partial, certificate])
        .map(|_| ())
}

fn abandon(c: &Connection, attempt_id: &AttemptId, message: &[u8]) -> Result<(), StoreError> {
    let sql = "INSERT INTO attempt (tenant, request, attempt, abandoned) VALUES (?1, ?2, ?3, ?4)
               ON CONFLICT (tenant, request, attempt) DO UPDATE SET abandoned = excluded.abandoned";
    run(c, sql, params![attempt_id.tenant.as_str(), attempt_id.request.0, attempt_id.attempt.0, message]).map(|_| ())
}

struct Share<'a> {
    record: &'a [u8],
    sealed_share: &'a [u8],
}

fn put_pending_key(
    c: &Connection,
    name: &KeyName,
    request: &RequestId,
    share: &Share<'_>,
    at: UnixMillis,
) -> Result<(), StoreError> {
    run(
        c,
        "INSERT INTO key (name, request, record, sealed_share, state, updated_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
         ON CONFLICT DO UPDATE SET request = excluded.request, record = excluded.record,
                                   sealed_share = excluded.sealed_share, updated_at = excluded.updated_at",
        params![
            name.as_str(),
            request.0,
            share.record,
            share.sealed_share,
            KeyState::Pending.as_str(),
            at.0.cast_signed(),
        ],
    )
    .map(|_| ())
}

fn activate_key(c: &Connection, name: &KeyName, certificate: &[u8], at: UnixMillis) -> Result<(), StoreError> {
    let sql = "UPDATE key SET state = ?2, certificate = ?3, updated_at = ?4 WHERE name = ?1";
    run(c, sql, params![name.as_str(), KeyState::Active.as_str(), certificate, at.0.cast_signed()]).map(|_| ())
}

fn put_hsm_key(c: &Connection, name: &KeyName, record: &[u8], intent: &[u8], at: UnixMillis) -> Result<(), StoreError> {
    let sql = "INSERT INTO hsm_key (name, record, intent, updated_at) VALUES (?1, ?2, ?3, ?4)";
    run(c, sql, params![name.as_str(), record, intent, at.0.cast_signed()]).map(|_| ())
}

fn activate_hsm_key(c: &Connection, name: &KeyName, certificate: &[u8], at: UnixMillis) -> Result<(), StoreError> {
    let sql = "UPDATE hsm_key SET certificate = ?2, updated_at = ?3 WHERE name = ?1";
    run(c, sql, params![name.as_str(), certificate, at.0.cast_signed()]).map(|_| ())
}

fn set_incarnation(c: &Connection, node: &str, value: Incarnation) -> Result<(), StoreError> {
    let sql = "INSERT OR REPLACE INTO incarnation (node, value) VALUES (?1, ?2)";
    run(c, sql, params![node, value.0.cast_signed()]).map(|_| ())
}

fn put_peer_head(c: &Connection, node: &NodeName, size: u64, root: &Digest) -> Result<(), StoreError> {
    let sql = "INSERT INTO peer_head (node, size, root) VALUES (?1, ?2, ?3)
               ON CONFLICT (node) DO UPDATE SET size = ?2, root = ?3";
    run(c, sql, params![node.as_str(), size.cast_signed(), root.0]).map(|_| ())
}

fn put_peer_record(c: &Connection, node: &NodeName, record: &[u8]) -> Result<(), StoreError> {
    let sql = "INSERT INTO peer_kept (node, kept) VALUES (?1, ?2) ON CONFLICT (node) DO UPDATE SET kept = ?2";
    run(c, sql, params![node.as_str(), record]).map(|_| ())
}

fn fence_peer(c: &Connection, node: &NodeName) -> Result<(), StoreError> {
    let sql = "INSERT INTO peer_head (node, size, root, fenced) VALUES (?1, 0, zeroblob(32), 1)
               ON CONFLICT (node) DO UPDATE SET fenced = 1";
    run(c, sql, params![node.as_str()]).map(|_| ())
}

fn accept_peer(c: &Connection, node: &NodeName) -> Result<(), StoreError> {
    run(c, "DELETE FROM peer_head WHERE node = ?1", params![node.as_str()])?;
    run(c, "DELETE FROM peer_kept WHERE node = ?1", params![node.as_str()])?;
    run(c, "DELETE FROM incarnation WHERE node = ?1", params![node.as_str()]).map(|_| ())
}

fn put_audit_checkpoint(c: &Connection, size: u64, note: &str, frontier: &[u8]) -> Result<(), StoreError> {
    let frontier_sql = "INSERT OR IGNORE INTO old_frontier (place, size, frontier) VALUES (?1, ?2, ?3)";
    run(c, frontier_sql, params![(size / FRONTIER_INTERVAL).cast_signed(), size.cast_signed(), frontier])?;
    let sql = "INSERT OR REPLACE INTO checkpoint (id, size, note, frontier) VALUES (0, ?1, ?2, ?3)";
    run(c, sql, params![size.cast_signed(), note, frontier]).map(|_| ())
}
