//! Requests that need approval: the summary that approvers see, the valid approvals, and those still missing. This
//! applies to threshold keys, HSM keys and the cards of token domains alike. Every node computes all of it from the
//! bytes that the client and the approvers signed (S-2.2 steps 13 and 14).

use crate::admit::{Opened, check_short, decided};
use crate::boot::BootIdentity;
use crate::request::Ask;
use crate::words::{explained, words};
use std::cell::LazyCell;
use tally_audit::event::{Waiting, What};
use tally_domain::approval::Verdict;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::facts::Facts;
use tally_domain::ports::store::{ApprovalRow, ApprovalWrite, Step, WaitingRow, Write};
use tally_domain::{Approval, Digest, Intent, NodeName, PersonName, Reason, Refusal, UnixMillis};
use tally_policy::{
    APPROVALS_MAX, ApprovalSubject, Approvals, Bundle, Decision, DecisionRequest, Need, PolicyAction, Shown,
    VoidApproval, check_approval, decide, decide_approved, shown_with,
};
use tally_tokenization::plain::holds_card;

/// A request that may need approval, as this node decodes it: to sign with any key, or to use a token domain.
#[derive(Debug, Clone, Copy)]
pub struct Question<'a> {
    opened: &'a Opened,
    action: PolicyAction<'a>,
}

/// The rule that permits a request, and the approvals that it needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PermittedBy {
    /// The rule.
    pub rule: String,
    /// The approvals, sorted by approver. Empty if the rule needs none.
    pub approvals: Vec<Envelope>,
}

/// A request's approval status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApprovalState {
    /// The request is pending approval.
    Waiting(Vec<Need>),
    /// The request has enough approvals, or needs none.
    Approved,
    /// These approvers have rejected it.
    Rejected(Vec<PersonName>),
    /// Policy denies it, whatever approvals it gets.
    Denied(Refusal),
}

impl<'a> Question<'a> {
    /// An intent to sign, with the facts that this node decoded from it.
    pub fn new(opened: &'a Opened, facts: &'a Facts) -> Self {
        Self { opened, action: PolicyAction::Sign(facts) }
    }

    /// Any request, with the action that this node decoded from it.
    pub fn of(opened: &'a Opened, ask: &'a impl Ask) -> Self {
        Self { opened, action: ask.policy_action() }
    }

    pub(crate) fn opened(&self) -> &'a Opened {
        self.opened
    }

    pub(crate) fn request(&self) -> DecisionRequest<'a> {
        let intent = self.opened.intent();
        DecisionRequest::of(intent, self.action)
    }

    fn subject(&self, bundle: &Bundle) -> ApprovalSubject<'a> {
        let intent = self.opened.intent();
        ApprovalSubject {
            tenant: &intent.tenant,
            request_id: intent.request_id,
            client: &intent.client,
            intent_digest: self.opened.digest(),
            summary_digest: self.summary(bundle).digest,
        }
    }

    /// The summary that approvers see.
    pub fn summary(&self, bundle: &Bundle) -> Shown {
        shown_with(bundle, &self.request(), &words(bundle.edition(), self.opened.intent()))
    }

    /// Decides with the approvals that came with the request. All of them must be valid, because every member votes for
    /// exactly the approvals that the leader proposes.
    ///
    /// # Errors
    /// A [`Refusal`]; `APPROVALS_REQUIRED` with the missing approvals.
    pub fn decide(&self, bundle: &Bundle, now: UnixMillis) -> Result<PermittedBy, Refusal> {
        match decide(bundle, &self.request(), now) {
            Decision::Permit { rule } => {
                check_short(self.opened.intent())?;
                Ok(PermittedBy { rule, approvals: Vec::new() })
            }
            Decision::NeedsApproval(_) => self.decide_with(bundle, self.opened.approvals(), now),
            denied @ Decision::Deny(_) => {
                let explained = explained(denied, bundle, self.opened.intent());
                decided(explained).map(|rule| PermittedBy { rule, approvals: Vec::new() })
            }
        }
    }

    fn decide_with(&self, bundle: &Bundle, statements: &[Envelope], now: UnixMillis) -> Result<PermittedBy, Refusal> {
        if statements.len() > APPROVALS_MAX {
            return Err(Refusal::new(Reason::Malformed).with("field", "approvals"));
        }
        let subject = self.subject(bundle);
        let mut before: Option<PersonName> = None;
        for envelope in statements {
            let approval = check_approval(bundle, &subject, envelope, now).map_err(|void| void_refusal(&void))?;
            if before.is_some_and(|before| before >= approval.person) {
                return Err(Refusal::new(Reason::AlreadyApproved).with("person", approval.person.as_str()));
            }
            before = Some(approval.person);
        }
        let approvals = Approvals::collect(bundle, &subject, statements, now);
        let rule = decided(decide_approved(bundle, &self.request(), &approvals, now))?;
        Ok(PermittedBy { rule, approvals: statements.to_vec() })
    }

    /// Returns the currently valid approvals, one per approver.
    pub fn valid_approvals(&self, bundle: &Bundle, statements: &[ApprovalRow], now: UnixMillis) -> Vec<Envelope> {
        // Computed only if there is an approval to check, because a payroll's summary can be megabytes long.
        let subject = LazyCell::new(|| self.subject(bundle));
        let envelopes = statements.iter().filter(|row| row.verdict == Verdict::Approve).filter_map(envelope_of);
        envelopes.filter(|e| check_approval(bundle, &subject, e, now).is_ok()).take(APPROVALS_MAX).collect()
    }

    /// Returns the request's approval status, given these approvals and rejections.
    pub fn approval_state(&self, bundle: &Bundle, statements: &[ApprovalRow], now: UnixMillis) -> ApprovalState {
        let rejected: Vec<_> = statements.iter().filter(|row| row.verdict == Verdict::Reject).collect();
        if !rejected.is_empty() {
            return ApprovalState::Rejected(rejected.into_iter().map(|row| row.person.clone()).collect());
        }
        let approvals =
            Approvals::collect(bundle, &self.subject(bundle), &self.valid_approvals(bundle, statements, now), now);
        match decide_approved(bundle, &self.request(), &approvals, now) {
            Decision::Permit { .. } => ApprovalState::Approved,
            Decision::NeedsApproval(needs) => ApprovalState::Waiting(needs),
            denied @ Decision::Deny(_) => match decided(denied) {
                Ok(_) => ApprovalState::Approved,
                Err(refusal) => ApprovalState::Denied(refusal),
            },
        }
    }

    /// Verifies an approval or rejection of this request. `known` holds those that this node already has.
    ///
    /// # Errors
    /// A [`Refusal`] if the message is invalid, or if the request needs no approval, or none from this approver.
    pub fn check(
        &self,
        bundle: &Bundle,
        envelope: &Envelope,
        known: &[ApprovalRow],
        now: UnixMillis,
    ) -> Result<Approval, Refusal> {
        let subject = self.subject(bundle);
        let approval = check_approval(bundle, &subject, envelope, now).map_err(|void| void_refusal(&void))?;
        if holds_card(Approval::reason(envelope).as_bytes()) {
            return Err(Refusal::new(Reason::CardInText).with("field", "reason"));
        }
        match decide(bundle, &self.request(), now) {
            Decision::NeedsApproval(needs) if bundle.asks(&needs, &approval.person) => {}
            Decision::NeedsApproval(_) => {
                return Err(Refusal::new(Reason::NotAnApprover).with("person", approval.person.as_str()));
            }
            Decision::Permit { .. } => return Err(Reason::NotWaiting.into()),
            denied @ Decision::Deny(_) => return decided(denied).and(Err(Reason::NotWaiting.into())),
        }
        if approval.verdict == Verdict::Approve {
            check_not_rejected(known)?;
            let counts = |row: &&ApprovalRow| {
                row.person == approval.person
                    && envelope_of(row).is_some_and(|e| check_approval(bundle, &subject, &e, now).is_ok())
            };
            if let Some(before) = known.iter().find(counts) {
                let refusal = Refusal::new(Reason::AlreadyApproved).with("person", approval.person.as_str());
                return Err(refusal.with("at", before.at.to_string()));
            }
        }
        Ok(approval)
    }

    /// The approvals that the request needs from the start. They determine which approvers it is shown to.
    pub fn needs(&self, bundle: &Bundle, now: UnixMillis) -> Vec<Need> {
        match decide(bundle, &self.request(), now) {
            Decision::NeedsApproval(needs) => needs,
            Decision::Permit { .. } | Decision::Deny(_) => Vec::new(),
        }
    }

    /// Returns the write batch that records the request as pending approval at this node.
    pub fn wait(&self, bundle: &Bundle, owner: &NodeName, boot: &BootIdentity, now: UnixMillis) -> Step {
        use prost::Message as _;
        let (intent, summary) = (self.opened.intent(), self.summary(bundle).digest);
        let row = WaitingRow {
            tenant: intent.tenant.clone(),
            request: intent.request_id,
            intent: self.opened.envelope().encode_to_vec(),
            owner: owner.clone(),
            bundle: bundle.digest(),
            summary,
            expires_at: intent.expires_at,
            at: now,
        };
        let waiting = Waiting {
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            intent_digest: self.opened.digest(),
            bundle: bundle.digest(),
            summary_digest: summary,
            owner: owner.clone(),
            expires_at: intent.expires_at,
        };
        Step {
            writes: vec![Write::Approval(ApprovalWrite::Await(row))],
            leaves: vec![boot.leaf(now, What::Waiting(waiting))],
        }
    }
}

/// Returns the write batch that records an approval or rejection, after [`Question::check`].
pub fn statement_step(approval: &Approval, envelope: &Envelope, boot: &BootIdentity, now: UnixMillis) -> Step {
    use prost::Message as _;
    let row = ApprovalRow {
        tenant: approval.tenant.clone(),
        request: approval.request_id,
        person: approval.person.clone(),
        verdict: approval.verdict,
        envelope: envelope.encode_to_vec(),
        at: now,
    };
    Step {
        writes: vec![Write::Approval(ApprovalWrite::Put(row))],
        leaves: vec![boot.leaf(now, What::Said { approval: envelope.clone() })],
    }
}

/// Adds a guard to a write batch, so that the store refuses it if an approver has rejected the request by then. Votes
/// and releases need no guard, because the store checks them itself.
#[must_use]
pub fn unless_rejected(mut step: Step, intent: &Intent) -> Step {
    let (tenant, request) = (intent.tenant.clone(), intent.request_id);
    step.writes.insert(0, Write::Approval(ApprovalWrite::NotRejected { tenant, request }));
    step
}

/// Decodes a signed approval or rejection from this node's own store.
pub fn envelope_of(row: &ApprovalRow) -> Option<Envelope> {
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
    rows.iter().find(|row| row.verdict == Verdict::Reject).map_or(Ok(()), |row| Err(Refusal::rejected_by(&row.person)))
}

/// Returns the write batch that records a permit's approvals that are not yet in `rows`. It may be empty.
///
/// # Errors
/// `REJECTED`.
pub fn new_approvals_step(
    approvals: &[Envelope],
    rows: &[ApprovalRow],
    boot: &BootIdentity,
    now: UnixMillis,
) -> Result<Step, Refusal> {
    check_not_rejected(rows)?;
    let known: Vec<_> = rows.iter().filter_map(envelope_of).collect();
    let mut step = Step::default();
    for envelope in approvals.iter().filter(|e| !known.contains(e)) {
        // The approvals were checked for the permit; this only reads them again.
        let approval = Approval::read_checked(envelope).map_err(|_| Reason::Bug)?;
        let one = statement_step(&approval, envelope, boot, now);
        step.writes.extend(one.writes);
        step.leaves.extend(one.leaves);
    }
    Ok(step)
}

fn void_refusal(void: &VoidApproval) -> Refusal {
    let mismatch = |field: &str| Refusal::new(Reason::ApprovalMismatch).with("field", field);
    let refusal = match void {
        VoidApproval::Bad(bad) => match bad {
            tally_domain::approval::BadApproval::NotCanonical => {
                Refusal::new(Reason::Malformed).with("field", "approval")
            }
            tally_domain::approval::BadApproval::Signature => Reason::ApprovalSignature.into(),
        },
        VoidApproval::UnknownPerson => Reason::ApprovalSignature.into(),
        VoidApproval::Reason => Refusal::malformed("reason"),
        VoidApproval::Initiator => Reason::ApprovalInitiator.into(),
        VoidApproval::OtherRequest => mismatch("request_id"),
        VoidApproval::OtherIntent => mismatch("intent_digest"),
        VoidApproval::OtherBundle => mismatch("bundle"),
        VoidApproval::OtherSummary => mismatch("summary_digest"),
        VoidApproval::Expired | VoidApproval::TooLong => Reason::ApprovalExpired.into(),
    };
    refusal.with("detail", void.to_string())
}
