//! Explains this node's decisions on a request from its own audit log, and reports the request's status.

use crate::clock::now;
use crate::features::bundle;
use crate::features::bundle::simulate::{DetailLevel, buckets_to_proto, evaluation, evaluation_to_proto};
use crate::features::log::LogContext;
use crate::features::log::history::{self, LoggedDecision, RequestEntry, RequestEvent, scan_requests};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_audit::event::{IntentSender, Verdict};
use tally_domain::approval;
use tally_domain::dsse::Envelope;
use tally_domain::{Approval, Digest, Intent, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::{Outbox as _, RequestRow, Tombstone};
use tally_proto::v1;
use tally_signer::evaluate::ApprovalInput;

/// Margin around a request's timestamps within which the log is searched for its decisions. Clocks can jump, and other
/// nodes retry.
const SLACK_MS: u64 = 10 * 60 * 1_000;

/// The longest search for an archived request. One that waited for approval may be spread over a week of entries, and
/// its caller has given up by then.
const ARCHIVE_SEARCH_MAX: Duration = Duration::from_secs(60);

pub enum StoredRequest {
    Whole(RequestRow),
    Archived(Tombstone),
}

/// The log entries about one request.
#[derive(Default)]
struct RequestHistory {
    decisions: Vec<v1::Decided>,
    approvals: Vec<LoggedApproval>,
    /// The last decision's intent, its digest, bundle and time.
    last: Option<(Intent, Digest, Digest, UnixMillis)>,
}

/// An approver's signed approval or rejection, with its position in the audit log.
struct LoggedApproval {
    index: u64,
    time: UnixMillis,
    approval: Approval,
    envelope: Envelope,
}

/// Returns every decision of this node on a request, its full evaluation under the bundle of that time, and the
/// approvals and rejections. While the request is pending approval, these are checked against the active bundle.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn explain(
    ctx: &LogContext,
    request: &StoredRequest,
    is_pending: bool,
    detail_level: DetailLevel,
) -> Result<v1::ExplainResponse, Refusal> {
    let RequestHistory { decisions, approvals, last } = match request {
        StoredRequest::Whole(row) => request_history(ctx, row, detail_level)?,
        // This node never decided on the request.
        StoredRequest::Archived(tombstone) if tombstone.inherited => RequestHistory::default(),
        StoredRequest::Archived(tombstone) => archived_history(ctx, tombstone, detail_level)?,
    };
    let evaluation = last.and_then(|(intent, digest, bundle, time)| {
        let (bundle, time) = if is_pending { (ctx.bundle(), now()) } else { (load_bundle(ctx, bundle)?, time) };
        let envelopes: Vec<_> = approvals.iter().map(|logged_approval| logged_approval.envelope.clone()).collect();
        evaluation(&ctx.bundles, &intent, ApprovalInput::Signed(digest, &envelopes), &bundle, time).ok()?
    });
    let void_reason = |logged_approval: &LoggedApproval| {
        let found = evaluation.as_ref()?.verdicts.iter().find(|(approval, _)| *approval == logged_approval.approval)?;
        found.1.map(|void_reason| void_reason.to_string())
    };
    let approvals = approvals
        .iter()
        .map(|logged_approval| approval_to_proto(logged_approval, void_reason(logged_approval).unwrap_or_default()))
        .collect();
    Ok(v1::ExplainResponse { decisions, said: approvals, outcome: None })
}

fn request_history(ctx: &LogContext, row: &RequestRow, detail_level: DetailLevel) -> Result<RequestHistory, Refusal> {
    let first = row.reserved_id.at.minus(SLACK_MS);
    let last = row.updated_at.plus(SLACK_MS);
    let tenant = &row.reserved_id.tenant;
    let request = row.reserved_id.request;
    // The margin alone is no reason to depend on the archive.
    let from = match ctx.audit_log.store().origin(tenant, &request)?.and_then(|origin| origin.first_entry) {
        Some(first_entry) => history::first_stored_index_since(ctx, first)?.min(first_entry),
        None => history::first_index_since(ctx, first)?,
    };
    let mut request_history = RequestHistory::default();
    scan_requests(ctx, from..history::size(ctx)?, |entry| {
        let is_in_range = entry.time <= last;
        if is_in_range && entry.tenant == *tenant && entry.request == request {
            request_history.add(ctx, entry, detail_level);
        }
        Ok(is_in_range)
    })?;
    Ok(request_history)
}

/// A tombstone has no time of the last change. The search ends at the result or, if there is none, when the intent
/// expires.
fn archived_history(
    ctx: &LogContext,
    tombstone: &Tombstone,
    detail_level: DetailLevel,
) -> Result<RequestHistory, Refusal> {
    let id = &tombstone.reserved_id;
    let began = Instant::now();
    let from = tombstone.first_entry.map_or_else(|| history::first_index_since(ctx, id.at.minus(SLACK_MS)), Ok)?;
    let mut found = RequestHistory::default();
    scan_requests(ctx, from..history::size(ctx)?, |entry| {
        if began.elapsed() > ARCHIVE_SEARCH_MAX {
            let detail = "the request's entries are too far apart in the archive; read them with `tally audit export`";
            return Err(Refusal::new(Reason::Deadline).with("detail", detail));
        }
        let last = found.last.as_ref().map_or(id.at, |(intent, ..)| intent.expires_at).plus(SLACK_MS);
        if entry.tenant != id.tenant || entry.request != id.request {
            return Ok(entry.time <= last && tombstone.result_entry.is_none_or(|result| entry.index < result));
        }
        let is_final = match &entry.event {
            RequestEvent::Completed => true,
            RequestEvent::Approval(signed) => signed.0.verdict == approval::Verdict::Reject,
            RequestEvent::Decided(_) => false,
        };
        found.add(ctx, entry, detail_level);
        Ok(!is_final)
    })?;
    Ok(found)
}

impl RequestHistory {
    fn add(&mut self, ctx: &LogContext, entry: RequestEntry, detail_level: DetailLevel) {
        let RequestEntry { index, time, event, .. } = entry;
        match event {
            RequestEvent::Approval(signed) => {
                let (approval, envelope) = *signed;
                self.approvals.push(LoggedApproval { index, time, approval, envelope });
            }
            RequestEvent::Decided(logged) => {
                self.decisions.push(self.decision_to_proto(ctx, index, time, &logged, detail_level));
                if let Some(intent) = logged.intent {
                    self.last = Some((intent, logged.digest, logged.bundle, time));
                }
            }
            RequestEvent::Completed => {}
        }
    }

    fn decision_to_proto(
        &self,
        ctx: &LogContext,
        index: u64,
        time: UnixMillis,
        logged: &LoggedDecision,
        detail_level: DetailLevel,
    ) -> v1::Decided {
        let (verdict, reason, rule, condition) = match logged.verdict.clone() {
            Verdict::Permitted { rule } => ("permit", String::new(), rule, String::new()),
            Verdict::Refused { reason, rule, condition } => ("deny", reason, rule, condition),
        };
        let mut out = v1::Decided {
            leaf: index,
            time_ms: time.0,
            from: match &logged.from {
                Some(IntentSender::Client(client)) => format!("client {client}"),
                Some(IntentSender::Peer(peer)) => format!("node {peer}"),
                None => String::new(),
            },
            bundle: logged.bundle.0.to_vec(),
            verdict: verdict.into(),
            reason,
            summary: logged.summary.clone(),
            ..v1::Decided::default()
        };
        if detail_level == DetailLevel::Rules {
            out.rule = rule;
            out.condition = condition;
            let bundle = load_bundle(ctx, logged.bundle);
            let envelopes: Vec<_> = self.approvals.iter().map(|approval| approval.envelope.clone()).collect();
            let approvals = ApprovalInput::Signed(logged.digest, &envelopes);
            let reevaluated = logged.intent.as_ref().zip(bundle.as_deref());
            let reevaluated = reevaluated.and_then(|(intent, bundle)| {
                Some((evaluation(&ctx.bundles, intent, approvals, bundle, time).ok()??, bundle))
            });
            let buckets = reevaluated.as_ref().map(|(evaluation, _)| evaluation.buckets.as_slice()).unwrap_or_default();
            out.limits = buckets_to_proto(bundle.as_deref(), buckets, &logged.limits);
            out.again =
                reevaluated.map(|(evaluation, bundle)| evaluation_to_proto(bundle, &evaluation, None, detail_level));
            let is_large = logged.intent.as_ref().is_some_and(|intent| intent.detached.is_some());
            if let Some(reevaluated) = out.again.as_mut().filter(|_| is_large && !self.decisions.is_empty()) {
                // The first decision already lists each transfer.
                reevaluated.facts.clear();
            }
        }
        out
    }
}

fn load_bundle(ctx: &LogContext, digest: Digest) -> Option<Arc<Bundle>> {
    let active = ctx.bundle();
    if active.digest() == digest { Some(active) } else { bundle::load_stored(&ctx.bundles, &digest).ok() }
}

fn approval_to_proto(logged_approval: &LoggedApproval, void_reason: String) -> v1::Heard {
    let verdict = match logged_approval.approval.verdict {
        approval::Verdict::Approve => "approved",
        approval::Verdict::Reject => "rejected",
    };
    v1::Heard {
        person: logged_approval.approval.approver.to_string(),
        verdict: verdict.into(),
        at_ms: logged_approval.time.0,
        leaf: logged_approval.index,
        bundle: logged_approval.approval.bundle.0.to_vec(),
        void: void_reason,
    }
}

/// The request whose decisions are to be explained.
///
/// # Errors
/// `REQUEST_NOT_FOUND`, `STORAGE`, `TAMPERED`.
pub fn find_request(ctx: &LogContext, tenant: &Tenant, request: RequestId) -> Result<StoredRequest, Refusal> {
    Ok(match ctx.store.request(tenant, &request)? {
        Some(row) => StoredRequest::Whole(row),
        None => StoredRequest::Archived(ctx.store.tombstone((tenant, &request))?.ok_or(Reason::RequestNotFound)?),
    })
}

/// Returns a request's status as one word and a reason.
pub fn outcome(request: &v1::Request) -> v1::Outcome {
    let refused = |reason: &str| match Reason::parse(reason) {
        Some(Reason::Rejected) => "rejected",
        Some(Reason::Cancelled) => "cancelled",
        Some(Reason::Expired) => "expired",
        _ => "refused",
    };
    let mut out = v1::Outcome { reason: request.reason.clone(), ..v1::Outcome::default() };
    let state = match request.state() {
        v1::RequestState::Completed => "completed",
        v1::RequestState::Refused => refused(&request.reason),
        v1::RequestState::AwaitingApproval => match &request.pending {
            Some(pending) => {
                out.reason.clone_from(&pending.reason);
                out.limit.clone_from(&pending.limit);
                out.room_at_ms = pending.room_at_ms;
                out.missing =
                    pending.needs.iter().flat_map(|need| need.paths.iter().map(describe_missing_approvals)).collect();
                match pending.state.as_str() {
                    "waiting" => "awaiting-approval",
                    other => other,
                }
            }
            None => "awaiting-approval",
        },
        v1::RequestState::Received | v1::RequestState::Unspecified => "received",
    };
    if state == "awaiting-approval" {
        out.reason = Reason::ApprovalsRequired.as_str().into();
    }
    out.state = state.into();
    out
}

fn describe_missing_approvals(path: &v1::ApprovalPath) -> String {
    let quorums: Vec<_> = path.missing.iter().map(|q| format!("{} of {}", q.persons, q.group)).collect();
    format!("{}: {}", path.rule, quorums.join(", "))
}
