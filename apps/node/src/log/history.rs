//! Reads the history of requests from this node's own audit log.

use crate::net::deadline;
use crate::node::Node;
use tally_audit::event::{Event, LineStood, Origin, Verdict, What};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Approval, Digest, Intent, Reason, Refusal, RequestId, Tenant, UnixMillis};

/// Audit log entries read from the store in one batch.
const BATCH: u32 = 256;

/// A log entry about a request.
pub struct RequestEntry {
    /// The entry's index in the audit log.
    pub leaf: u64,
    /// When it was written.
    pub time: UnixMillis,
    /// The request's tenant.
    pub tenant: Tenant,
    /// The request's id.
    pub request: RequestId,
    /// The event that the entry records.
    pub what: RequestEvent,
}

/// An event in the history of a request.
pub enum RequestEvent {
    /// The node decided on it.
    Decided(Box<Logged>),
    /// An approver approved or rejected it.
    Approval(Box<(Approval, Envelope)>),
    /// It was signed, or carried out by the home node of a token domain.
    Completed,
}

/// One decision.
pub struct Logged {
    /// The client or node that sent the intent.
    pub from: Option<Origin>,
    /// Digest of the intent.
    pub digest: Digest,
    /// The intent, unless it is too far back in the log.
    pub intent: Option<Intent>,
    /// The verdict.
    pub verdict: Verdict,
    /// The bundle that decided.
    pub bundle: Digest,
    /// A summary of what the node decoded.
    pub summary: String,
    /// How much of the limits was used.
    pub limits: Vec<LineStood>,
}

/// A received intent.
struct Brought {
    digest: Digest,
    envelope: Envelope,
    from: Origin,
}

/// Passes each log entry about a request, from time `since` and before index `end`, to `see` until it returns `false`.
///
/// # Errors
/// `STORAGE`, `TAMPERED`, and the errors of `see`.
pub fn scan_requests(
    node: &Node,
    since: UnixMillis,
    end: u64,
    mut see: impl FnMut(RequestEntry) -> Result<bool, Refusal>,
) -> Result<(), Refusal> {
    let mut next = first_since(node, since)?;
    // The log has an intent just before the decision on it.
    let mut last: Option<Brought> = None;
    while next < end {
        let wanted = u32::try_from(end - next).unwrap_or(BATCH).min(BATCH);
        let leaves = node.store.leaves(next, wanted)?;
        if leaves.is_empty() {
            return Ok(());
        }
        for (leaf, bytes) in (next..).zip(&leaves) {
            let event = Event::from_leaf(bytes).map_err(|_| Reason::Tampered)?;
            if let Some(entry) = to_entry(leaf, event, &mut last)
                && !see(entry)?
            {
                return Ok(());
            }
        }
        next += leaves.len() as u64;
    }
    Ok(())
}

/// Returns the number of entries in the audit log.
///
/// # Errors
/// `STORAGE`.
pub fn size(node: &Node) -> Result<u64, Refusal> {
    Ok(node.store.log_size()?)
}

fn to_entry(leaf: u64, event: Event, last: &mut Option<Brought>) -> Option<RequestEntry> {
    let time = event.time;
    let (tenant, request, what) = match event.what {
        What::IntentReceived { envelope, from, .. } => {
            *last = Some(Brought { digest: content_digest(&envelope), envelope, from });
            return None;
        }
        What::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, limits } => {
            let brought = last.as_ref().filter(|brought| brought.digest == intent_digest);
            let logged = Logged {
                from: brought.map(|brought| brought.from.clone()),
                digest: intent_digest,
                intent: brought.and_then(|brought| Intent::read_unverified(&brought.envelope).ok()),
                verdict,
                bundle,
                summary,
                limits,
            };
            (tenant, request_id, RequestEvent::Decided(Box::new(logged)))
        }
        What::Said { approval: envelope } => {
            let approval = Approval::read_checked(&envelope).ok()?;
            (approval.tenant.clone(), approval.request_id, RequestEvent::Approval(Box::new((approval, envelope))))
        }
        What::Completed { tenant, request_id, .. } => (tenant, request_id, RequestEvent::Completed),
        What::TokensUsed(used) => (used.by.tenant, used.by.request_id, RequestEvent::Completed),
        _ => return None,
    };
    Some(RequestEntry { leaf, time, tenant, request, what })
}

/// Returns the rule under which this node permitted a completed request, or an empty string if no permit was logged
/// shortly before completion. The search goes back only by the maximum call duration, because a request that waited for
/// approvers may be a day old.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn rule_of(node: &Node, tenant: &Tenant, request: RequestId) -> Result<String, Refusal> {
    let row = node.store.request(tenant, &request)?.ok_or(Reason::Tampered)?;
    let mut last = String::new();
    let longest_ms = u64::try_from(deadline::CALL_MAX.as_millis()).unwrap_or(u64::MAX);
    let since = row.claim.at.max(row.updated_at.minus(longest_ms));
    scan_requests(node, since, size(node)?, |entry| {
        let more = entry.time <= row.updated_at;
        if more
            && entry.tenant == *tenant
            && entry.request == request
            && let RequestEvent::Decided(logged) = entry.what
            && let Verdict::Permitted { rule } = logged.verdict
        {
            last = rule;
        }
        Ok(more)
    })?;
    Ok(last)
}

/// Returns the index of the first entry at or after `since`. Entries are ordered by the node's clock, which allows a
/// binary search.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn first_since(node: &Node, since: UnixMillis) -> Result<u64, Refusal> {
    let (mut low, mut high) = (0, size(node)?);
    while low < high {
        let middle = low + (high - low) / 2;
        let leaves = node.store.leaves(middle, 1)?;
        let leaf = leaves.first().ok_or(Reason::Tampered)?;
        let time = Event::from_leaf(leaf).map_err(|_| Reason::Tampered)?.time;
        if time < since { low = middle + 1 } else { high = middle }
    }
    Ok(low)
}
