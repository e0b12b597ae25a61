//! Reads the history of requests from this node's own audit log.

use crate::net::deadline;
use crate::state::Core;
use crate::telemetry::causes::tampered;
use std::ops::Range;
use tally_audit::event::{BucketSnapshot, Event, EventBody, IntentSender, Verdict};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Approval, Digest, Intent, Reason, Refusal, RequestId, Tenant, UnixMillis};

/// Audit log entries read from the store in one batch.
const READ_BATCH: u32 = 256;

/// A log entry about a request.
pub struct RequestEntry {
    /// The entry's index in the audit log.
    pub index: u64,
    /// When it was written.
    pub time: UnixMillis,
    pub tenant: Tenant,
    pub request: RequestId,
    pub event: RequestEvent,
}

pub enum RequestEvent {
    Decided(Box<LoggedDecision>),
    /// An approver approved or rejected it.
    Approval(Box<(Approval, Envelope)>),
    /// It was signed, or carried out by the home node of a token domain.
    Completed,
}

pub struct LoggedDecision {
    /// The client or node that sent the intent.
    pub from: Option<IntentSender>,
    pub digest: Digest,
    /// The intent, or `None` if it is not the last one that the scan read before this decision.
    pub intent: Option<Intent>,
    pub verdict: Verdict,
    /// The bundle that decided.
    pub bundle: Digest,
    /// A summary of what the node decoded.
    pub summary: String,
    /// How much of the limits was used.
    pub limits: Vec<BucketSnapshot>,
}

struct ReceivedIntent {
    digest: Digest,
    envelope: Envelope,
    from: IntentSender,
}

/// Passes each log entry in `range` that is about a request to `visit`, until that returns `false`.
///
/// # Errors
/// `STORAGE`, `TAMPERED`, and the errors of `visit`.
pub fn scan_requests(
    ctx: &Core,
    range: Range<u64>,
    mut visit: impl FnMut(RequestEntry) -> Result<bool, Refusal>,
) -> Result<(), Refusal> {
    let Range { start: mut next, end } = range;
    // The log has an intent just before the decision on it.
    let mut last: Option<ReceivedIntent> = None;
    while next < end {
        let count = u32::try_from(end - next).unwrap_or(READ_BATCH).min(READ_BATCH);
        let entries = ctx.audit_log.entries(next, count)?;
        if entries.is_empty() {
            return Ok(());
        }
        for (index, bytes) in (next..).zip(&entries) {
            let event = Event::from_entry(bytes).map_err(tampered("a log entry"))?;
            if let Some(entry) = to_entry(index, event, &mut last)
                && !visit(entry)?
            {
                return Ok(());
            }
        }
        next += entries.len() as u64;
    }
    Ok(())
}

/// Returns the number of entries in the audit log.
///
/// # Errors
/// `STORAGE`.
pub fn size(ctx: &Core) -> Result<u64, Refusal> {
    Ok(ctx.store.log_size()?)
}

fn to_entry(index: u64, event: Event, last: &mut Option<ReceivedIntent>) -> Option<RequestEntry> {
    let time = event.time;
    let (tenant, request, request_event) = match event.body {
        EventBody::IntentReceived { envelope, sender: from, .. } => {
            *last = Some(ReceivedIntent { digest: content_digest(&envelope), envelope, from });
            return None;
        }
        EventBody::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, limits } => {
            let received = last.as_ref().filter(|received| received.digest == intent_digest);
            let logged = LoggedDecision {
                from: received.map(|received| received.from.clone()),
                digest: intent_digest,
                intent: received.and_then(|received| Intent::read_unverified(&received.envelope).ok()),
                verdict,
                bundle,
                summary,
                limits,
            };
            (tenant, request_id, RequestEvent::Decided(Box::new(logged)))
        }
        EventBody::ApproverDecided { approval: envelope } => {
            let approval = Approval::read_unverified(&envelope).ok()?;
            (approval.tenant.clone(), approval.request_id, RequestEvent::Approval(Box::new((approval, envelope))))
        }
        EventBody::Completed { tenant, request_id, .. } => (tenant, request_id, RequestEvent::Completed),
        EventBody::TokensUsed(used) => (used.cause.tenant, used.cause.request_id, RequestEvent::Completed),
        EventBody::CardAction(action) if action.step.is_first() => {
            (action.cause.tenant, action.cause.request_id, RequestEvent::Completed)
        }
        _ => return None,
    };
    Some(RequestEntry { index, time, tenant, request, event: request_event })
}

/// Returns the rule under which this node permitted a completed request, or an empty string if no such decision was
/// logged shortly before completion. The search goes back only by the maximum call duration, because a request that
/// waited for approvers may be a week old. It does not read the archive.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn permitting_rule(ctx: &Core, tenant: &Tenant, request: RequestId) -> Result<String, Refusal> {
    let row = ctx.store.request(tenant, &request)?.ok_or(Reason::Tampered)?;
    let mut last = String::new();
    let longest_ms = u64::try_from(deadline::CALL_MAX.as_millis()).unwrap_or(u64::MAX);
    let since = row.reserved_id.at.max(row.updated_at.minus(longest_ms));
    scan_requests(ctx, first_stored_index_since(ctx, since)?..size(ctx)?, |entry| {
        let is_in_range = entry.time <= row.updated_at;
        if is_in_range
            && entry.tenant == *tenant
            && entry.request == request
            && let RequestEvent::Decided(logged) = entry.event
            && let Verdict::Permitted { rule } = logged.verdict
        {
            last = rule;
        }
        Ok(is_in_range)
    })?;
    Ok(last)
}

/// Returns the index of the first entry at or after `since`. Reads the archive only if no stored entry is older.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn first_index_since(ctx: &Core, since: UnixMillis) -> Result<u64, Refusal> {
    match ctx.audit_log.retained_from()? {
        Some((first_stored, time)) if since <= time => search_by_time(ctx, 0..first_stored, since),
        _ => first_stored_index_since(ctx, since),
    }
}

/// As [`first_index_since`], among the entries that have not been dropped.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn first_stored_index_since(ctx: &Core, since: UnixMillis) -> Result<u64, Refusal> {
    search_by_time(ctx, ctx.audit_log.first_stored()?..size(ctx)?, since)
}

/// Entries are ordered by the node's clock, which allows a binary search.
fn search_by_time(ctx: &Core, range: Range<u64>, since: UnixMillis) -> Result<u64, Refusal> {
    let Range { start: mut low, end: mut high } = range;
    while low < high {
        let middle = low + (high - low) / 2;
        let time = Event::from_entry(&ctx.audit_log.entry(middle)?).map_err(tampered("a log entry"))?.time;
        if time < since { low = middle + 1 } else { high = middle }
    }
    Ok(low)
}
