//! Requests that need approval: the summary that approvers see, the valid approvals, and those still missing. This
//! applies to threshold keys, HSM keys and the cards of token domains alike. Every node computes all of it from the
//! bytes that the client and the approvers signed (S-2.2 steps 13 and 14).

mod guards;
mod window;

pub use guards::{unless_closed, with_commitment};
pub use window::{check_after_restore, check_deadline, deadline};

use crate::boot::BootIdentity;
use crate::client_text::{client_text, explain_denial};
use crate::denial::permitting_rule;
use crate::intent::{VerifiedIntent, check_short_validity};
use crate::operation::Operation;
use std::cell::LazyCell;
use tally_audit::event::{ApprovalPending, EventBody};
use tally_domain::approval::{ExtendedWindow, Verdict};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::facts::Facts;
use tally_domain::{
    Approval, ApproverName, Digest, Edition, EditionRule, Intent, NodeName, Reason, Refusal, UnixMillis,
};
use tally_policy::{
    APPROVALS_MAX, ApprovalRequirement, ApprovalTarget, ApprovalText, Approvals, Bundle, Decision, DecisionRequest,
    InvalidApproval, NewestReading, PolicyAction, approval_text_with, check_approval, decide, decide_approved,
    unsigned_facts,
};
use tally_ports::store::{ApprovalRow, ApprovalWrite, PendingApprovalRow, Write, WriteBatch};
use tally_tokenization::plaintext::contains_pan;

/// A request that may need approval, as this node decodes it: to sign with any key, or to use a token domain.
#[derive(Debug, Clone, Copy)]
pub struct ApprovalQuery<'a> {
    verified: &'a VerifiedIntent,
    action: PolicyAction<'a>,
}

/// The rule that permits a request, and the approvals that it needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PermittedBy {
    pub rule: String,
    /// The approvals, sorted by approver. Empty if the rule needs none.
    pub approvals: Vec<Envelope>,
}

/// A request's approval status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApprovalState {
    Pending(Vec<ApprovalRequirement>),
    /// The request has enough approvals, or needs none.
    Approved,
    /// These approvers have rejected it.
    Rejected(Vec<ApproverName>),
    /// Policy denies it, whatever approvals it gets.
    Denied(Refusal),
}

impl<'a> ApprovalQuery<'a> {
    /// An intent to sign, with the facts that this node decoded from it.
    pub fn new(verified: &'a VerifiedIntent, facts: &'a Facts) -> Self {
        Self { verified, action: PolicyAction::Sign(facts) }
    }

    /// Any request, with the action that this node decoded from it.
    pub fn for_operation(verified: &'a VerifiedIntent, operation: &'a impl Operation) -> Self {
        Self { verified, action: operation.policy_action() }
    }

    pub(crate) fn verified(&self) -> &'a VerifiedIntent {
        self.verified
    }

    /// The request as the policy sees it.
    pub fn request(&self) -> DecisionRequest<'a> {
        let intent = self.verified.intent();
        DecisionRequest::of(intent, self.action)
    }

    fn approval_target(&self, bundle: &Bundle) -> ApprovalTarget<'a> {
        let intent = self.verified.intent();
        ApprovalTarget {
            tenant: &intent.tenant,
            request_id: intent.request_id,
            client: &intent.client,
            intent_digest: self.verified.digest(),
            summary_digest: self.summary(bundle).digest,
            window: ExtendedWindow::of(intent),
        }
    }

    /// The summary that approvers see.
    pub fn summary(&self, bundle: &Bundle) -> ApprovalText {
        approval_text_with(bundle, &self.request(), &client_text(bundle.edition(), self.verified.intent()))
    }

    /// The facts that the summary lacks under an edition before 4. Approvers see them, but do not sign them. `reread`
    /// decodes the request's content under another edition, if it has any.
    pub fn unsigned_facts(
        &self,
        bundle: &Bundle,
        reread: impl FnOnce(Edition) -> Option<Result<Facts, Refusal>>,
    ) -> String {
        let reread = bundle
            .edition()
            .lacks(EditionRule::CompleteApprovalText)
            .then(|| reread(EditionRule::CompleteApprovalText.since()))
            .flatten();
        let newest = match &reread {
            None => NewestReading::Unchanged,
            Some(Ok(facts)) => NewestReading::Facts(facts),
            Some(Err(refusal)) => {
                NewestReading::Refused(refusal.metadata.get("detail").map_or(refusal.reason.as_str(), String::as_str))
            }
        };
        unsigned_facts(bundle, &self.request(), newest, &client_text(bundle.edition(), self.verified.intent()))
    }

    /// Decides with the approvals that came with the request. All of them must be valid, because every member votes for
    /// exactly the approvals that the leader proposes.
    ///
    /// # Errors
    /// A [`Refusal`]; `APPROVALS_REQUIRED` with the missing approvals.
    pub fn decide(&self, bundle: &Bundle, now: UnixMillis) -> Result<PermittedBy, Refusal> {
        match decide(bundle, &self.request(), now) {
            Decision::Permit { rule } => {
                check_short_validity(self.verified.intent())?;
                Ok(PermittedBy { rule, approvals: Vec::new() })
            }
            Decision::NeedsApproval(_) => self.decide_with(bundle, self.verified.approvals(), now),
            denied @ Decision::Deny(_) => {
                let explained = explain_denial(denied, bundle, self.verified.intent());
                permitting_rule(explained).map(|rule| PermittedBy { rule, approvals: Vec::new() })
            }
        }
    }

    fn decide_with(&self, bundle: &Bundle, verdicts: &[Envelope], now: UnixMillis) -> Result<PermittedBy, Refusal> {
        if verdicts.len() > APPROVALS_MAX {
            return Err(Refusal::new(Reason::Malformed).with("field", "approvals"));
        }
        let target = self.approval_target(bundle);
        let mut previous: Option<ApproverName> = None;
        for envelope in verdicts {
            let approval =
                check_approval(bundle, &target, envelope, now).map_err(|invalid| invalid_approval_refusal(&invalid))?;
            if previous.is_some_and(|previous| previous >= approval.approver) {
                return Err(Refusal::new(Reason::AlreadyApproved).with("person", approval.approver.as_str()));
            }
            previous = Some(approval.approver);
        }
        let approvals = Approvals::collect(bundle, &target, verdicts, now);
        let rule = permitting_rule(decide_approved(bundle, &self.request(), &approvals, now))?;
        if self.lacks_final(bundle, verdicts, now) {
            let missing = format!("{rule}: a final approval, which expires within a day");
            return Err(Refusal::new(Reason::ApprovalsRequired).with("rule", rule).with("missing_1", missing));
        }
        Ok(PermittedBy { rule, approvals: verdicts.to_vec() })
    }

    /// Returns the approvals that currently count, one per approver.
    pub fn valid_approvals(&self, bundle: &Bundle, verdicts: &[ApprovalRow], now: UnixMillis) -> Vec<Envelope> {
        // Computed only if there is an approval to check, because a payroll's summary can be megabytes long.
        let target = LazyCell::new(|| self.approval_target(bundle));
        let envelopes = verdicts.iter().filter(|row| row.verdict == Verdict::Approve).filter_map(decode_verdict);
        let mut valid: Vec<_> =
            envelopes.filter(|e| check_approval(bundle, &target, e, now).is_ok()).take(APPROVALS_MAX).collect();
        if !valid.is_empty() && self.lacks_final(bundle, &valid, now) {
            self.leave_room_for_final(bundle, &target, &mut valid, now);
        }
        valid
    }

    /// Returns the request's approval status, given these approvals and rejections.
    pub fn approval_state(&self, bundle: &Bundle, verdicts: &[ApprovalRow], now: UnixMillis) -> ApprovalState {
        let rejected: Vec<_> = verdicts.iter().filter(|row| row.verdict == Verdict::Reject).collect();
        if !rejected.is_empty() {
            return ApprovalState::Rejected(rejected.into_iter().map(|row| row.approver.clone()).collect());
        }
        if let Err(expired) = check_deadline(self.verified.intent(), verdicts, now) {
            return ApprovalState::Denied(expired);
        }
        let approvals = Approvals::collect(
            bundle,
            &self.approval_target(bundle),
            &self.valid_approvals(bundle, verdicts, now),
            now,
        );
        match decide_approved(bundle, &self.request(), &approvals, now) {
            Decision::Permit { .. } => ApprovalState::Approved,
            Decision::NeedsApproval(requirements) => ApprovalState::Pending(requirements),
            denied @ Decision::Deny(_) => match permitting_rule(denied) {
                Ok(_) => ApprovalState::Approved,
                Err(refusal) => ApprovalState::Denied(refusal),
            },
        }
    }

    /// Verifies an approval or rejection of this request. `stored` holds those that this node already has.
    ///
    /// # Errors
    /// A [`Refusal`] if the message is invalid, or if the request needs no approval, or none from this approver.
    pub fn check(
        &self,
        bundle: &Bundle,
        envelope: &Envelope,
        stored: &[ApprovalRow],
        now: UnixMillis,
    ) -> Result<Approval, Refusal> {
        let target = self.approval_target(bundle);
        let approval = verify_verdict(bundle, &target, envelope, now)?;
        // The approvers of a rule whose window is too short for this request can reject it, but not approve it.
        let none = match (approval.verdict, target.window) {
            (Verdict::Approve, Some(window)) => Approvals::none().within(window),
            _ => Approvals::none(),
        };
        match decide_approved(bundle, &self.request(), &none, now) {
            Decision::NeedsApproval(requirements) if bundle.needs_approver(&requirements, &approval.approver) => {}
            Decision::NeedsApproval(_) => {
                return Err(Refusal::new(Reason::NotAnApprover).with("person", approval.approver.as_str()));
            }
            Decision::Permit { .. } => return Err(Reason::NotWaiting.into()),
            denied @ Decision::Deny(_) => return permitting_rule(denied).and(Err(Reason::NotWaiting.into())),
        }
        if approval.verdict == Verdict::Approve {
            check_not_rejected(stored)?;
            let intent = self.verified.intent();
            check_deadline(intent, stored, now)?;
            let postpones = window::postpones_deadline(intent, &approval, stored);
            // An approval that expires earlier replaces its approver's stored one, so that all nodes get one deadline.
            let stays = |previous: Approval| target.window.is_none() || previous.expires_at <= approval.expires_at;
            let counts = |e: Envelope| check_approval(bundle, &target, &e, now).is_ok_and(stays);
            let is_duplicate = |row: &&ApprovalRow| {
                row.approver == approval.approver && (postpones || decode_verdict(row).is_some_and(counts))
            };
            if let Some(previous) = stored.iter().find(is_duplicate) {
                let refusal = Refusal::new(Reason::AlreadyApproved).with("person", approval.approver.as_str());
                return Err(refusal.with("at", previous.at.to_string()));
            }
        }
        Ok(approval)
    }

    /// Verifies a rejection by an approver whom the caller knows to have been asked. The present decision does not
    /// matter, because a later one may permit the request.
    ///
    /// # Errors
    /// A [`Refusal`] if the message is invalid under this bundle, or is no rejection.
    pub fn check_rejection(&self, bundle: &Bundle, envelope: &Envelope, now: UnixMillis) -> Result<Approval, Refusal> {
        let rejection = verify_verdict(bundle, &self.approval_target(bundle), envelope, now)?;
        if rejection.verdict == Verdict::Reject { Ok(rejection) } else { Err(Refusal::malformed("verdict")) }
    }

    /// The approvals that the request needs from the start. They determine which approvers it is shown to.
    pub fn requirements(&self, bundle: &Bundle, now: UnixMillis) -> Vec<ApprovalRequirement> {
        match decide(bundle, &self.request(), now) {
            Decision::NeedsApproval(requirements) => requirements,
            Decision::Permit { .. } | Decision::Deny(_) => Vec::new(),
        }
    }

    /// Returns the write batch that records the request as pending approval at this node. `origin_node` is the node
    /// that the client sent the request to. `stored` holds the verdicts that this node already has.
    pub fn pending_batch(
        &self,
        bundle: &Bundle,
        stored: &[ApprovalRow],
        origin_node: &NodeName,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> WriteBatch {
        use prost::Message as _;
        let intent = self.verified.intent();
        let summary = self.summary(bundle).digest;
        let expires_at = deadline(intent, stored);
        let counted = if bundle.edition().has(EditionRule::ApprovalsOutliveBundles) {
            self.valid_approvals(bundle, stored, now)
        } else {
            Vec::new()
        };
        let row = PendingApprovalRow {
            tenant: intent.tenant.clone(),
            request: intent.request_id,
            intent: self.verified.envelope().encode_to_vec(),
            leader: origin_node.clone(),
            bundle: bundle.digest(),
            summary_digest: summary,
            expires_at,
            at: now,
        };
        let pending = ApprovalPending {
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            intent_digest: self.verified.digest(),
            bundle: bundle.digest(),
            summary_digest: summary,
            leader: origin_node.clone(),
            expires_at,
            approved_by: counted.iter().filter_map(|envelope| Approval::claimed_approver(envelope).ok()).collect(),
        };
        WriteBatch {
            writes: vec![Write::Approval(ApprovalWrite::MarkPending(row))],
            log_entries: vec![boot.log_entry(now, EventBody::ApprovalPending(pending))],
        }
    }
}

/// Returns the write batch that records an approval or rejection, after [`ApprovalQuery::check`].
pub fn verdict_batch(approval: &Approval, envelope: &Envelope, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
    use prost::Message as _;
    let row = ApprovalRow {
        tenant: approval.tenant.clone(),
        request: approval.request_id,
        approver: approval.approver.clone(),
        verdict: approval.verdict,
        envelope: envelope.encode_to_vec(),
        at: now,
    };
    WriteBatch {
        writes: vec![Write::Approval(ApprovalWrite::Put(row))],
        log_entries: vec![boot.log_entry(now, EventBody::ApproverDecided { approval: envelope.clone() })],
    }
}

/// Adds a guard to a write batch, so that the store refuses it if an approver has rejected the request by then. Writes
/// of votes and partial signatures need no guard, because the store checks them itself.
#[must_use]
pub fn unless_rejected(mut batch: WriteBatch, intent: &Intent) -> WriteBatch {
    let tenant = intent.tenant.clone();
    let request = intent.request_id;
    batch.writes.insert(0, Write::Approval(ApprovalWrite::NotRejected { tenant, request }));
    batch
}

/// Decodes a signed approval or rejection from this node's own store.
pub fn decode_verdict(row: &ApprovalRow) -> Option<Envelope> {
    use prost::Message as _;
    Envelope::decode(row.envelope.as_slice()).ok()
}

/// The digests of approvals as votes carry them, sorted by approver.
pub fn digests(approvals: &[Envelope]) -> Vec<Digest> {
    approvals.iter().map(content_digest).collect()
}

/// Checks that no rejection is stored for a request.
///
/// # Errors
/// `REJECTED`.
pub fn check_not_rejected(rows: &[ApprovalRow]) -> Result<(), Refusal> {
    rows.iter()
        .find(|row| row.verdict == Verdict::Reject)
        .map_or(Ok(()), |row| Err(Refusal::rejected_by(&row.approver)))
}

/// Returns the write batch that records a permit's approvals that are not yet in `rows`. It may be empty.
///
/// # Errors
/// `REJECTED`, `EXPIRED`.
pub fn new_approvals_batch(
    intent: &Intent,
    approvals: &[Envelope],
    rows: &[ApprovalRow],
    boot: &BootIdentity,
    now: UnixMillis,
) -> Result<WriteBatch, Refusal> {
    check_not_rejected(rows)?;
    check_deadline(intent, rows, now)?;
    let stored: Vec<_> = rows.iter().filter_map(decode_verdict).collect();
    let mut batch = WriteBatch::default();
    for envelope in approvals.iter().filter(|e| !stored.contains(e)) {
        // The approvals were checked for the permit; this only reads them again.
        let approval = Approval::read_unverified(envelope).map_err(|_| Reason::Bug)?;
        let approval_batch = verdict_batch(&approval, envelope, boot, now);
        // The vote names the approval, so it is logged even if it must not replace the stored one.
        if !window::postpones_deadline(intent, &approval, rows) {
            batch.writes.extend(approval_batch.writes);
        }
        batch.log_entries.extend(approval_batch.log_entries);
    }
    Ok(batch)
}

fn verify_verdict(
    bundle: &Bundle,
    target: &ApprovalTarget<'_>,
    envelope: &Envelope,
    now: UnixMillis,
) -> Result<Approval, Refusal> {
    let approval =
        check_approval(bundle, target, envelope, now).map_err(|invalid| invalid_approval_refusal(&invalid))?;
    if contains_pan(Approval::reason(envelope).as_bytes()) {
        return Err(Refusal::new(Reason::CardInText).with("field", "reason"));
    }
    Ok(approval)
}

fn invalid_approval_refusal(invalid: &InvalidApproval) -> Refusal {
    let mismatch = |field: &str| Refusal::new(Reason::ApprovalMismatch).with("field", field);
    let refusal = match invalid {
        InvalidApproval::Bad(bad) => match bad {
            tally_domain::approval::BadApproval::NotCanonical => {
                Refusal::new(Reason::Malformed).with("field", "approval")
            }
            tally_domain::approval::BadApproval::Signature => Reason::ApprovalSignature.into(),
        },
        InvalidApproval::UnknownApprover => Reason::ApprovalSignature.into(),
        InvalidApproval::Reason => Refusal::malformed("reason"),
        InvalidApproval::Initiator => Reason::ApprovalInitiator.into(),
        InvalidApproval::OtherRequest => mismatch("request_id"),
        InvalidApproval::OtherIntent => mismatch("intent_digest"),
        InvalidApproval::OtherBundle => mismatch("bundle"),
        InvalidApproval::OtherSummary => mismatch("summary_digest"),
        InvalidApproval::Expired | InvalidApproval::TooLong => Reason::ApprovalExpired.into(),
    };
    refusal.with("detail", invalid.to_string())
}
