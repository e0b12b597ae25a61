//! A rejection and a cancellation are final, and neither undoes a result.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edit, Edits, Read, RequestRef, Tables, requests, require, store_as_given, unchanged};
use crate::store::{ApprovalRow, ApprovalWrite, CancellationRow, Conflict, PendingApprovalRow, RequestState};
use tally_domain::approval::Verdict;
use tally_domain::reason::Reason;

pub fn edits<'a>(tables: &dyn Tables, write: &'a ApprovalWrite) -> Edits<'a> {
    match write {
        ApprovalWrite::MarkPending(row) => mark_pending(tables, row),
        ApprovalWrite::Put(row) => record_verdict(tables, row),
        ApprovalWrite::Cancel(row) => cancel(tables, row),
        ApprovalWrite::End { .. } => store_as_given(),
        ApprovalWrite::NotRejected { tenant, request } => {
            tables.request_blockers((tenant, request))?.require_none()?;
            unchanged()
        }
    }
}

fn mark_pending<'a>(tables: &dyn Tables, row: &'a PendingApprovalRow) -> Edits<'a> {
    let request = (&row.tenant, &row.request);
    if is_completed(tables, request)? {
        return unchanged();
    }
    tables.request_blockers(request)?.require_none()?;
    Ok(vec![Edit::Store, Edit::SetRefusal { request, reason: None, at: row.at }])
}

fn record_verdict<'a>(tables: &dyn Tables, row: &'a ApprovalRow) -> Edits<'a> {
    let request = (&row.tenant, &row.request);
    let completed = is_completed(tables, request)?;
    if row.verdict == Verdict::Approve {
        tables.request_blockers(request)?.require_none()?;
        return store_as_given();
    }
    let mut edits = Vec::new();
    // An approver's first rejection is never replaced, because it may already have been sent to other nodes.
    if !tables.verdicts(request)?.iter().any(|stored| stored.approver == row.approver && stored.verdict == row.verdict)
    {
        edits.push(Edit::Store);
    }
    if !completed {
        edits.push(Edit::SetRefusal { request, reason: Some(Reason::Rejected.as_str()), at: row.at });
    }
    Ok(edits)
}

fn cancel<'a>(tables: &dyn Tables, row: &'a CancellationRow) -> Edits<'a> {
    let request = (&row.tenant, &row.request);
    require(!is_completed(tables, request)?, Conflict::Completed)?;
    let blockers = tables.request_blockers(request)?;
    let mut edits = Vec::new();
    if !blockers.cancelled {
        edits.push(Edit::Store);
    }
    if blockers.rejected_by.is_none() {
        edits.push(Edit::SetRefusal { request, reason: Some(Reason::Cancelled.as_str()), at: row.at });
    }
    Ok(edits)
}

fn is_completed(tables: &dyn Tables, request: RequestRef<'_>) -> Read<bool> {
    Ok(matches!(requests::state(tables, request)?, RequestState::Completed(_)))
}
