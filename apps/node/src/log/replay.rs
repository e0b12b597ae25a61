//! Replays past requests under a draft bundle. Each request is evaluated once, at the time of its effective decision
//! and with the approvals and rejections that it had. Requests are replayed in log order, so that the draft's limits
//! fill as they would have.

mod story;
mod windows;

use crate::bundle::judge::{codes, judged, lines_out, missing, rules};
use crate::log::history;
use crate::log::history::{Logged, RequestEntry, RequestEvent, scan_requests};
use crate::net::caller::Caller;
use crate::node::Node;
use crate::request::auditors::still_auditor;
use std::sync::Arc;
use story::{Outcome, Story, stories};
use tally_audit::event::LineStood;
use tally_domain::claim::horizon_ms;
use tally_domain::{Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_proto::v1;
use tally_proto::v1::replay_response::Part;
use tally_signer::judge::{ApprovalInput, Judged};
use tokio::sync::mpsc;
use tonic::Status;
use windows::Windows;

/// The assumptions of a replay, which are shown with its result.
const ASSUMES: [&str; 5] = [
    "Each request is decided once, at the time and with the intent of its effective decision in this node's audit log.",
    "The draft's limits are charged in log order, including requests signed before the start time. A request that the draft permits is charged if it was originally signed or was originally not permitted.",
    "A charge is released after the limit's window plus the time that a reservation outlasts it. Failed attempts reserved budget at the time, but are not charged in the replay.",
    "Each approver would approve or reject the same requests under the draft.",
    "The replay excludes requests that this node never received, and key wrapping with KEKs.",
];

/// The draft's decision on a request.
struct Drafted {
    outcome: Outcome,
    full: Vec<v1::LimitCharge>,
    missing: Vec<String>,
}

struct Replay<'a> {
    node: &'a Node,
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
    node: &Node,
    draft: &Arc<Bundle>,
    since: UnixMillis,
    caller: &Caller,
    out: &mpsc::Sender<Result<v1::ReplayResponse, Status>>,
) -> Result<v1::ReplayCounts, Refusal> {
    let counts = replay_with(node, draft, since, |change| {
        still_auditor(node, caller)?;
        Ok(out.blocking_send(Ok(v1::ReplayResponse { part: Some(Part::Change(change)) })).is_ok())
    })?;
    still_auditor(node, caller).map(|()| counts)
}

/// Passes each decision that the draft changes to `take`, until that returns `false`. This blocks.
///
/// # Errors
/// `STORAGE`, `TAMPERED`, and the errors of `take`.
pub fn replay_with(
    node: &Node,
    draft: &Arc<Bundle>,
    since: UnixMillis,
    mut take: impl FnMut(v1::ReplayChange) -> Result<bool, Refusal>,
) -> Result<v1::ReplayCounts, Refusal> {
    let longest_ms = draft.limits_shown().iter().map(|limit| horizon_ms(limit.window_ms)).max().unwrap_or(0);
    // Fix the end now, so that later log entries do not change any request's history.
    let (from, end) = (since.minus(longest_ms), history::size(node)?);
    let stories = stories(node, from, end)?;
    let mut replay = Replay { node, draft, windows: Windows::default(), counts: v1::ReplayCounts::default() };
    scan_requests(node, from, end, |entry| {
        let story = stories.get(&(entry.tenant.clone(), entry.request));
        let Some(story) = story.filter(|story| story.leaf == entry.leaf) else { return Ok(true) };
        replay.step(&entry, story, entry.time >= since).map_or(Ok(true), &mut take)
    })?;
    let assumes = ASSUMES.map(str::to_owned).to_vec();
    Ok(v1::ReplayCounts { assumes, ..replay.counts })
}

impl Replay<'_> {
    /// Replays one request. It fills the draft's limits in any case, but is counted only if `asked`.
    fn step(&mut self, entry: &RequestEntry, story: &Story, asked: bool) -> Option<v1::ReplayChange> {
        let RequestEvent::Decided(logged) = &entry.what else { return None };
        let was = story.outcome(logged);
        let now = self.drafted(entry, logged, story, was.as_ref());
        if !asked {
            return None;
        }
        self.counts.requests += 1;
        let (Some(was), Some(now)) = (was, now) else {
            self.counts.skipped += 1;
            return None;
        };
        // The log names the nearest rule of a denial, and the draft only rules that forbid: the two cannot be compared.
        let same_rule = was.verdict == "deny" || was.rule.is_empty() || was.rule == now.outcome.rule;
        if was.words() == now.outcome.words() && same_rule {
            self.counts.unchanged += 1;
            return None;
        }
        match now.outcome.reach().cmp(&was.reach()) {
            std::cmp::Ordering::Less => self.counts.tightened += 1,
            std::cmp::Ordering::Greater => self.counts.loosened += 1,
            std::cmp::Ordering::Equal => self.counts.otherwise += 1,
        }
        Some(v1::ReplayChange {
            time_ms: entry.time.0,
            tenant: entry.tenant.to_string(),
            request_id: entry.request.0.to_vec(),
            summary: logged.summary.clone(),
            was: was.words(),
            was_rule: was.rule,
            now: now.outcome.words(),
            now_rule: now.outcome.rule,
            limits: now.full,
            missing: now.missing,
        })
    }

    fn drafted(
        &mut self,
        entry: &RequestEntry,
        logged: &Logged,
        story: &Story,
        was: Option<&Outcome>,
    ) -> Option<Drafted> {
        let (approved, rejected) = story.persons(logged.digest, entry.time);
        let people = ApprovalInput::Supposed { approved: &approved, rejected: &rejected };
        let denied = |reason: Reason| Outcome { verdict: "deny", reason: reason.as_str().into(), rule: String::new() };
        let judged = match judged(self.node, logged.intent.as_ref()?, people, self.draft, entry.time) {
            Ok(judged) => judged?,
            // The draft's roster no longer has the client: that is a denial, too.
            Err(refused) if refused.reason == Reason::UnknownClient => {
                return Some(Drafted { outcome: denied(refused.reason), full: Vec::new(), missing: Vec::new() });
            }
            Err(_) => return None,
        };
        let (verdict, reason) = codes(&judged.decision);
        if verdict == "permit" {
            let full = self.fill(entry.time, &judged, story.signed || was.is_none_or(|was| was.verdict != "permit"));
            if !full.is_empty() {
                let full = lines_out(Some(self.draft), &judged.lines, &full);
                return Some(Drafted { outcome: denied(Reason::VelocityLimit), full, missing: Vec::new() });
            }
        }
        let reason = reason.map(|r| r.as_str().into()).unwrap_or_default();
        let outcome = Outcome { verdict, reason, rule: rules(&judged.decision).join(",") };
        Some(Drafted { outcome, full: Vec::new(), missing: missing(&judged.decision) })
    }

    /// Charges the draft's limits if all have enough budget. Returns the buckets that do not.
    fn fill(&mut self, at: UnixMillis, judged: &Judged, takes: bool) -> Vec<LineStood> {
        let mut usage = self.windows.usage(&judged.charges, &judged.claimant, at);
        usage.retain(|line| line.room_at.is_some());
        if usage.is_empty() && takes {
            self.windows.take(&judged.charges, &judged.claimant, at);
        }
        usage
    }
}
