//! Replays past requests under a draft bundle. Each request is evaluated once, at the time of its effective decision
//! and with the approvals and rejections that it had. Requests are replayed in log order, so that the draft's limits
//! fill as they would have.
//!
//! A request may have been decided several times, for example before and after approval. `timeline` selects the
//! decision that counts, which is called the effective decision.

mod timeline;
mod windows;

use crate::features::bundle::simulate::{
    buckets_to_proto, deciding_rules, evaluation, missing_approvals, verdict_and_reason,
};
use crate::features::log::LogContext;
use crate::features::log::history::{self, LoggedDecision, RequestEntry, RequestEvent, scan_requests};
use crate::net::caller::Caller;
use crate::pipeline::request::auditors::check_still_auditor;
use std::sync::Arc;
use tally_audit::event::BucketSnapshot;
use tally_domain::reservation::horizon_ms;
use tally_domain::{Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, DecisionKind};
use tally_proto::v1;
use tally_proto::v1::replay_response::Part;
use tally_signer::evaluate::{ApprovalInput, Evaluation};
use timeline::{Outcome, Timeline, collect_timelines};
use tokio::sync::mpsc;
use tonic::Status;
use windows::Windows;

/// The assumptions of a replay, which are shown with its result.
const ASSUMPTIONS: [&str; 5] = [
    "Each request is decided once, at the time and with the intent of its effective decision in this node's audit log.",
    "The draft's limits are charged in log order, including requests signed before the start time. A request that \
     the draft permits is charged if it was originally signed or was originally not permitted.",
    "A charge is released after the limit's window plus the time that a reservation outlasts it. Failed attempts \
     reserved budget at the time, but are not charged in the replay.",
    "Each approver would approve or reject the same requests under the draft.",
    "The replay excludes requests that this node never received, and key wrapping with KEKs.",
];

struct DraftDecision {
    outcome: Outcome,
    exhausted: Vec<v1::LimitCharge>,
    missing: Vec<String>,
}

struct Replay<'a> {
    ctx: &'a LogContext,
    draft: &'a Bundle,
    windows: Windows,
    counts: v1::ReplayCounts,
}

/// Sends each decision that the draft changes, for as long as the caller is an auditor, and returns the counts. This
/// blocks, so it needs a thread of its own.
///
/// # Errors
/// `STORAGE`, `TAMPERED`; `ACL`, `UNKNOWN_CLIENT` when the caller is no longer an auditor.
pub fn replay(
    ctx: &LogContext,
    draft: &Arc<Bundle>,
    since: UnixMillis,
    caller: &Caller,
    out: &mpsc::Sender<Result<v1::ReplayResponse, Status>>,
) -> Result<v1::ReplayCounts, Refusal> {
    let counts = replay_with(
        ctx,
        draft,
        since,
        |_| true,
        |change| {
            check_still_auditor(ctx, caller)?;
            Ok(out.blocking_send(Ok(v1::ReplayResponse { part: Some(Part::Change(change)) })).is_ok())
        },
    )?;
    check_still_auditor(ctx, caller).map(|()| counts)
}

/// Passes each decision that the draft changes to `on_change`, until that returns `false`. This blocks.
///
/// A request for which `is_visible` does not hold is not counted, and does not fill the draft's limits either. The
/// author of a draft could otherwise find its amount by trying out limits.
///
/// # Errors
/// `STORAGE`, `TAMPERED`, and the errors of `on_change`.
pub fn replay_with(
    ctx: &LogContext,
    draft: &Arc<Bundle>,
    since: UnixMillis,
    is_visible: impl Fn(&LoggedDecision) -> bool,
    mut on_change: impl FnMut(v1::ReplayChange) -> Result<bool, Refusal>,
) -> Result<v1::ReplayCounts, Refusal> {
    let longest_ms = draft.limit_summaries().iter().map(|limit| horizon_ms(limit.window_ms)).max().unwrap_or(0);
    // Fix the end now, so that later log entries do not change any request's history.
    let from = history::first_index_since(ctx, since.minus(longest_ms))?;
    let end = history::size(ctx)?;
    let timelines = collect_timelines(ctx, from..end)?;
    let mut replay = Replay { ctx, draft, windows: Windows::default(), counts: v1::ReplayCounts::default() };
    scan_requests(ctx, from..end, |entry| {
        let Some(timeline) = timelines.get(&entry.index) else { return Ok(true) };
        let RequestEvent::Decided(logged) = &entry.event else { return Ok(true) };
        if !is_visible(logged) {
            return Ok(true);
        }
        replay.replay_request(&entry, logged, timeline, entry.time >= since).map_or(Ok(true), &mut on_change)
    })?;
    let assumes = ASSUMPTIONS.map(str::to_owned).to_vec();
    Ok(v1::ReplayCounts { assumes, ..replay.counts })
}

impl Replay<'_> {
    /// Replays one request. It fills the draft's limits in any case, but is counted only if `is_reported`.
    fn replay_request(
        &mut self,
        entry: &RequestEntry,
        logged: &LoggedDecision,
        timeline: &Timeline,
        is_reported: bool,
    ) -> Option<v1::ReplayChange> {
        let original = timeline.outcome(logged);
        let draft_decision = self.decide_under_draft(entry, logged, timeline, original.as_ref());
        if !is_reported {
            return None;
        }
        self.counts.requests += 1;
        let (Some(original), Some(draft_decision)) = (original, draft_decision) else {
            self.counts.skipped += 1;
            return None;
        };
        // Rule names are not compared for denials. The log may name a near miss, whereas the replay names only `forbid`
        // rules.
        let same_rule = original.verdict == DecisionKind::Deny
            || original.rule.is_empty()
            || original.rule == draft_decision.outcome.rule;
        if original.label() == draft_decision.outcome.label() && same_rule {
            self.counts.unchanged += 1;
            return None;
        }
        match draft_decision.outcome.verdict.cmp(&original.verdict) {
            std::cmp::Ordering::Less => self.counts.tightened += 1,
            std::cmp::Ordering::Greater => self.counts.loosened += 1,
            std::cmp::Ordering::Equal => self.counts.otherwise += 1,
        }
        Some(v1::ReplayChange {
            time_ms: entry.time.0,
            tenant: entry.tenant.to_string(),
            request_id: entry.request.0.to_vec(),
            summary: logged.summary.clone(),
            was: original.label(),
            was_rule: original.rule,
            now: draft_decision.outcome.label(),
            now_rule: draft_decision.outcome.rule,
            limits: draft_decision.exhausted,
            missing: draft_decision.missing,
        })
    }

    fn decide_under_draft(
        &mut self,
        entry: &RequestEntry,
        logged: &LoggedDecision,
        timeline: &Timeline,
        original: Option<&Outcome>,
    ) -> Option<DraftDecision> {
        let (approved, rejected) = timeline.approvers(logged.digest, entry.time);
        let approvals = ApprovalInput::Assumed { approved: &approved, rejected: &rejected };
        let denied = |reason: Reason| Outcome {
            verdict: DecisionKind::Deny,
            reason: reason.as_str().into(),
            rule: String::new(),
        };
        let evaluation = match evaluation(&self.ctx.bundles, logged.intent.as_ref()?, approvals, self.draft, entry.time)
        {
            Ok(evaluation) => evaluation?,
            // The draft's roster no longer has the client: that is a denial, too.
            Err(refused) if refused.reason == Reason::UnknownClient => {
                return Some(DraftDecision {
                    outcome: denied(refused.reason),
                    exhausted: Vec::new(),
                    missing: Vec::new(),
                });
            }
            Err(_) => return None,
        };
        let (verdict, reason) = verdict_and_reason(&evaluation.decision);
        if verdict == DecisionKind::Permit {
            let exhausted = self.charge_limits(
                entry.time,
                &evaluation,
                timeline.signed || original.is_none_or(|original| original.verdict != DecisionKind::Permit),
            );
            if !exhausted.is_empty() {
                let exhausted = buckets_to_proto(Some(self.draft), &evaluation.buckets, &exhausted);
                return Some(DraftDecision { outcome: denied(Reason::VelocityLimit), exhausted, missing: Vec::new() });
            }
        }
        let reason = reason.map(|r| r.as_str().into()).unwrap_or_default();
        let outcome = Outcome { verdict, reason, rule: deciding_rules(&evaluation.decision).join(",") };
        Some(DraftDecision { outcome, exhausted: Vec::new(), missing: missing_approvals(&evaluation.decision) })
    }

    /// Charges the draft's limits if all have enough budget. Returns the buckets that do not.
    fn charge_limits(&mut self, at: UnixMillis, evaluation: &Evaluation, should_charge: bool) -> Vec<BucketSnapshot> {
        let mut usage = self.windows.usage(&evaluation.charges, &evaluation.claimant, at);
        usage.retain(|bucket| bucket.available_at.is_some());
        if usage.is_empty() && should_charge {
            self.windows.charge(&evaluation.charges, &evaluation.claimant, at);
        }
        usage
    }
}
