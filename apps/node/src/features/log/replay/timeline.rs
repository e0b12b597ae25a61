//! Collects each request's history from the audit log: its effective decision, whether it was signed, and its approvals
//! and rejections. These are known only once the log has been read to its end.

use crate::features::log::LogContext;
use crate::features::log::history::{LoggedDecision, RequestEntry, RequestEvent, scan_requests};
use std::collections::{BTreeSet, HashMap};
use tally_audit::event::Verdict;
use tally_domain::approval;
use tally_domain::{Approval, ApproverName, Digest, Edition, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_policy::DecisionKind;

/// A policy decision, in the form in which a replay compares the logged decision with the draft's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    pub verdict: DecisionKind,
    /// The reason's code.
    pub reason: String,
    pub rule: String,
}

impl Outcome {
    /// Converts a logged verdict. Returns `None` if the bundle's rules were not evaluated.
    fn from_verdict(verdict: &Verdict) -> Option<Self> {
        let (verdict, reason, rule) = match verdict {
            Verdict::Permitted { rule } => (DecisionKind::Permit, String::new(), rule.clone()),
            Verdict::Refused { reason, rule, .. } => {
                let verdict = match Reason::parse(reason)? {
                    Reason::PolicyDenied
                    | Reason::StatementMissing
                    | Reason::TxOpaque
                    | Reason::BundleExpired
                    | Reason::VelocityLimit
                    | Reason::Rejected => DecisionKind::Deny,
                    Reason::ApprovalsRequired => DecisionKind::NeedsApproval,
                    _ => return None,
                };
                (verdict, reason.clone(), rule.clone())
            }
        };
        Some(Self { verdict, reason, rule })
    }

    /// Verdict and reason.
    pub fn label(&self) -> String {
        let verdict = self.verdict.as_str();
        if self.reason.is_empty() { verdict.into() } else { format!("{verdict} {}", self.reason) }
    }
}

/// The history of one request.
#[derive(Default)]
pub struct Timeline {
    /// The log index of the effective decision: the last one made by a rule, or else the first.
    decision_index: Option<u64>,
    /// The intent that a rule has decided on, if its tombstone can expire.
    expirable_intent: Option<Digest>,
    /// Whether it was signed, as far as this node knows.
    pub signed: bool,
    approvals: Vec<Approval>,
}

impl Timeline {
    /// Returns the approvers who had approved and those who had rejected an intent at `at`. Expired approvals are
    /// excluded.
    pub fn approvers(&self, intent: Digest, at: UnixMillis) -> (BTreeSet<ApproverName>, BTreeSet<ApproverName>) {
        let approvers_with = |verdict| {
            let is_counted = move |approval: &&Approval| {
                let is_valid = approval.expires_at > at || verdict == approval::Verdict::Reject;
                approval.verdict == verdict && approval.intent_digest == intent && is_valid
            };
            self.approvals.iter().filter(is_counted).map(|approval| approval.approver.clone()).collect()
        };
        (approvers_with(approval::Verdict::Approve), approvers_with(approval::Verdict::Reject))
    }

    /// The request's outcome. A rejection is final, whether or not anyone asked again.
    pub fn outcome(&self, logged: &LoggedDecision) -> Option<Outcome> {
        let rejects = |approval: &Approval| {
            approval.verdict == approval::Verdict::Reject && approval.intent_digest == logged.digest
        };
        if !self.signed && self.approvals.iter().any(rejects) {
            let reason = Reason::Rejected.as_str().into();
            return Some(Outcome { verdict: DecisionKind::Deny, reason, rule: String::new() });
        }
        Outcome::from_verdict(&logged.verdict)
    }

    fn record_decision(&mut self, index: u64, logged: &LoggedDecision) {
        let is_decided_by_rule = Outcome::from_verdict(&logged.verdict).is_some();
        if is_decided_by_rule || self.decision_index.is_none() {
            self.decision_index = Some(index);
        }
        let can_expire = logged.intent.as_ref().is_some_and(|intent| intent.expirable_since(Edition::NEWEST).is_some());
        if is_decided_by_rule && can_expire {
            self.expirable_intent = Some(logged.digest);
        }
    }

    /// Whether a decision belongs to a new call under the same ID. While an ID is taken, no rule decides on another intent.
    fn is_followed_by(&self, logged: &LoggedDecision) -> bool {
        self.expirable_intent.is_some_and(|intent| intent != logged.digest)
            && Outcome::from_verdict(&logged.verdict).is_some()
    }
}

/// Returns the history of every request with a logged decision in these entries, by its effective decision.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn collect_timelines(ctx: &LogContext, entries: std::ops::Range<u64>) -> Result<HashMap<u64, Timeline>, Refusal> {
    let mut all: HashMap<(Tenant, RequestId), Timeline> = HashMap::new();
    let mut superseded = Vec::new();
    scan_requests(ctx, entries, |RequestEntry { index, tenant, request, event, .. }| {
        let timeline = all.entry((tenant, request)).or_default();
        match event {
            RequestEvent::Decided(logged) => {
                if timeline.is_followed_by(&logged) {
                    superseded.push(std::mem::take(timeline));
                }
                timeline.record_decision(index, &logged);
            }
            RequestEvent::Approval(approval) => timeline.approvals.push(approval.0),
            RequestEvent::Completed => timeline.signed = true,
        }
        Ok(true)
    })?;
    Ok(all.into_values().chain(superseded).filter_map(|timeline| Some((timeline.decision_index?, timeline))).collect())
}
