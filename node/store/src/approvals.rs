//! Requests that are pending approval, and the approvers' signed verdicts.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules. The table `waiting` holds the pending requests. Its `owner` column names a node, not a replica. In
//! the table `approval`, verdict 2 is a rejection.

use crate::packed::{self, hints::RequestKey};
use crate::read::{name, number, parse};
use crate::records::LoggedEntries;
use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, Row, params};
use tally_domain::approval::Verdict;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Digest, RequestId, Tenant, UnixMillis};
use tally_ports::store::rules::RequestBlockers;
use tally_ports::store::{
    ApprovalRow, ApprovalWrite, CancellationRow, EXPIRED_RETAINED_MAX, PendingApprovalRow, StoreError,
};

const PENDING_COLUMNS: &str =
    "SELECT tenant, request, intent, owner, bundle, summary, expires_at, updated_at FROM waiting";

/// A pending request has ended if its row was updated more than a second after its expiry. No request stays pending
/// beyond its expiry plus that clock tolerance.
const ENDED: &str = "updated_at > expires_at + 1000";
const _: () = assert!(CLOCK_TOLERANCE_MS == 1_000, "as in ENDED");

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, logged: &LoggedEntries<'_>, write: &ApprovalWrite) -> Result<(), StoreError> {
    match write {
        ApprovalWrite::MarkPending(row) => put_pending(c, row),
        ApprovalWrite::Put(row) => put_verdict(c, logged, row),
        ApprovalWrite::End { tenant, request, at } => mark_ended(c, tenant, request, *at),
        ApprovalWrite::Cancel(row) => cancel(c, row),
        ApprovalWrite::NotRejected { .. } => Ok(()),
    }
}

fn put_pending(c: &Connection, row: &PendingApprovalRow) -> Result<(), StoreError> {
    let at = row.at.0.cast_signed();
    run(
        c,
        "INSERT INTO waiting (tenant, request, intent, owner, bundle, summary, expires_at, updated_at)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)
         ON CONFLICT DO UPDATE SET bundle = excluded.bundle, summary = excluded.summary,
                                   expires_at = MIN(expires_at, excluded.expires_at), updated_at = excluded.updated_at",
        params![
            row.tenant.as_str(),
            row.request.0,
            row.intent,
            row.leader.as_str(),
            row.bundle.0,
            row.summary_digest.0,
            row.expires_at.0.cast_signed(),
            at,
        ],
    )
    .map(|_| ())
}

fn put_verdict(c: &Connection, logged: &LoggedEntries<'_>, row: &ApprovalRow) -> Result<(), StoreError> {
    let envelope = logged.pack(c, RequestKey::new(&row.tenant, &row.request), &row.envelope)?;
    let at = row.at.0.cast_signed();
    let sql =
        "INSERT INTO approval (tenant, request, person, verdict, envelope, updated_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
               ON CONFLICT DO UPDATE SET envelope = excluded.envelope, updated_at = excluded.updated_at";
    run(c, sql, params![row.tenant.as_str(), row.request.0, row.approver.as_str(), row.verdict.number(), envelope, at])
        .map(|_| ())
}

/// Marks a pending request as ended by updating its timestamp. Keeps the tenant's last [`EXPIRED_RETAINED_MAX`] ended
/// requests.
fn mark_ended(c: &Connection, tenant: &Tenant, request: &RequestId, at: UnixMillis) -> Result<(), StoreError> {
    let sql = "UPDATE waiting SET updated_at = ?3 WHERE tenant = ?1 AND request = ?2";
    run(c, sql, params![tenant.as_str(), request.0, at.0.cast_signed()])?;
    let sql = format!(
        "DELETE FROM waiting WHERE tenant = ?1 AND {ENDED} AND updated_at <=
         (SELECT updated_at FROM waiting WHERE tenant = ?1 AND {ENDED} ORDER BY updated_at DESC LIMIT 1 OFFSET ?2)"
    );
    run(c, &sql, params![tenant.as_str(), EXPIRED_RETAINED_MAX]).map(|_| ())
}

fn cancel(c: &Connection, row: &CancellationRow) -> Result<(), StoreError> {
    let at = row.at.0.cast_signed();
    let sql = "INSERT INTO cancellation (tenant, request, envelope, updated_at) VALUES (?1, ?2, ?3, ?4)";
    run(c, sql, params![row.tenant.as_str(), row.request.0, row.envelope, at]).map(|_| ())
}

/// Deletes a pending request, but keeps the approvers' verdicts.
pub fn delete_pending(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<(), StoreError> {
    let sql = "DELETE FROM waiting WHERE tenant = ?1 AND request = ?2";
    run(c, sql, params![tenant.as_str(), request.0]).map(|_| ())
}

/// Reads a request's rejection and cancellation in one query, because both are checked before every vote and before a
/// partial signature is sent.
pub fn rejection_and_cancellation(
    c: &Connection,
    tenant: &Tenant,
    request: &RequestId,
) -> Result<RequestBlockers, StoreError> {
    let sql = "SELECT (SELECT MIN(person) FROM approval WHERE tenant = ?1 AND request = ?2 AND verdict = 2),
                      EXISTS (SELECT 1 FROM cancellation WHERE tenant = ?1 AND request = ?2)";
    let found = first(c, sql, params![tenant.as_str(), request.0], |row| {
        let approver: Option<String> = column(row, 0)?;
        Ok(RequestBlockers { rejected_by: approver.as_deref().map(parse).transpose()?, cancelled: column(row, 1)? })
    })?;
    found.ok_or_else(|| damaged("table approval: the query returned no row"))
}

/// The client's signed cancellation of a request, if any.
pub fn cancellation(
    c: &Connection,
    tenant: &Tenant,
    request: &RequestId,
) -> Result<Option<CancellationRow>, StoreError> {
    let sql = "SELECT tenant, request, envelope, updated_at FROM cancellation WHERE tenant = ?1 AND request = ?2";
    first(c, sql, params![tenant.as_str(), request.0], |row| {
        Ok(CancellationRow {
            tenant: name(row, 0)?,
            request: RequestId(column(row, 1)?),
            envelope: column(row, 2)?,
            at: UnixMillis(number(row, 3)?),
        })
    })
}

pub fn pending_request(
    c: &Connection,
    tenant: &Tenant,
    request: &RequestId,
) -> Result<Option<PendingApprovalRow>, StoreError> {
    let sql = format!("{PENDING_COLUMNS} WHERE tenant = ?1 AND request = ?2 AND NOT ({ENDED})");
    first(c, &sql, params![tenant.as_str(), request.0], pending_row)
}

/// All requests that are pending approval, earliest expiry first.
pub fn pending_requests(c: &Connection) -> Result<Vec<PendingApprovalRow>, StoreError> {
    let sql = format!("{PENDING_COLUMNS} WHERE NOT ({ENDED}) ORDER BY expires_at, tenant, request");
    all(c, &sql, [], pending_row)
}

/// A tenant's requests that expired while pending approval, most recent first.
pub fn ended(c: &Connection, tenant: &Tenant) -> Result<Vec<PendingApprovalRow>, StoreError> {
    let sql = format!("{PENDING_COLUMNS} WHERE tenant = ?1 AND {ENDED} ORDER BY updated_at DESC, request");
    all(c, &sql, params![tenant.as_str()], pending_row)
}

/// The signed verdicts on a request, ordered by approver.
pub fn approvals(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<Vec<ApprovalRow>, StoreError> {
    let sql = "SELECT tenant, request, person, verdict, envelope, updated_at FROM approval
               WHERE tenant = ?1 AND request = ?2 ORDER BY person, verdict";
    all(c, sql, params![tenant.as_str(), request.0], |row| {
        let verdict: u32 = column(row, 3)?;
        Ok(ApprovalRow {
            tenant: name(row, 0)?,
            request: RequestId(column(row, 1)?),
            approver: name(row, 2)?,
            verdict: Verdict::from_number(verdict)
                .ok_or_else(|| damaged(format!("table approval: verdict {verdict}")))?,
            envelope: packed::value(c, row, 4)?,
            at: UnixMillis(number(row, 5)?),
        })
    })
}

fn pending_row(row: &Row<'_>) -> Result<PendingApprovalRow, StoreError> {
    Ok(PendingApprovalRow {
        tenant: name(row, 0)?,
        request: RequestId(column(row, 1)?),
        intent: column(row, 2)?,
        leader: name(row, 3)?,
        bundle: Digest(column(row, 4)?),
        summary_digest: Digest(column(row, 5)?),
        expires_at: UnixMillis(number(row, 6)?),
        at: UnixMillis(number(row, 7)?),
    })
}
