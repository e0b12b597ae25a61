//! Explains this node's decisions on a request from its own audit log, and reports the request's status.

use crate::clock::now;
use crate::features::bundle;
use crate::features::bundle::simulate::{DetailLevel, buckets_to_proto, evaluation, evaluation_to_proto};
use crate::features::log::LogContext;
use crate::features::log::history::{self, LoggedDecision, RequestEntry, RequestEvent, scan_requests};
use std::sync::Arc;
use tally_audit::event::{IntentSender, Verdict};
use tally_domain::approval;
use tally_domain::dsse::Envelope;
use tally_domain::{Approval, Digest, Intent, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::RequestRow;
use tally_proto::v1;
use tally_signer::evaluate::ApprovalInput;

/// Margin around a request's timestamps within which the log is searched for its decisions. Clocks can jump, and other
/// nodes retry.
const SLACK_MS: u64 = 10 * 60 * 1_000;

/// The log entries about one request.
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
    row: &RequestRow,
    is_pending: bool,
    detail_level: DetailLevel,
) -> Result<v1::ExplainResponse, Refusal> {
    let (tenant, request) = (&row.reserved_id.tenant, row.reserved_id.request);
    let RequestHistory { decisions, approvals, last } = request_history(ctx, tenant, request, row, detail_level)?;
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

fn request_history(
    ctx: &LogContext,
    tenant: &Tenant,
    request: RequestId,
    row: &RequestRow,
    detail_level: DetailLevel,
) -> Result<RequestHistory, Refusal> {
    let (first, last) = (row.reserved_id.at.minus(SLACK_MS), row.updated_at.plus(SLACK_MS));
    let mut request_history = RequestHistory { decisions: Vec::new(), approvals: Vec::new(), last: None };
    scan_requests(ctx, first, history::size(ctx)?, |entry| {
        let is_in_range = entry.time <= last;
        if is_in_range && entry.tenant == *tenant && entry.request == request {
            request_history.add(ctx, entry, detail_level);
        }
        Ok(is_in_range)
    })?;
    Ok(request_history)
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
            (out.rule, out.condition) = (rule, condition);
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
pub fn find_request(ctx: &LogContext, tenant: &Tenant, request: RequestId) -> Result<RequestRow, Refusal> {
    let row = ctx.store.request(tenant, &request)?;
    row.ok_or_else(|| Reason::RequestNotFound.into())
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
