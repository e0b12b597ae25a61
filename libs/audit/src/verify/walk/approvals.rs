//! Checks one log's approvals. If a rule requires approval, the approvers' signatures must precede any vote or
//! signature in the same log. No vote or signature may follow a rejection or a cancellation.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! "permit" is a logged policy decision that allows a request.

use super::{RequestKey, Walk};
use crate::event::ApprovalPending;
use crate::verify::ApprovalLine;
use crate::verify::finding::{ApprovalProblem, Problem};
use crate::verify::trusted::BundleRules;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::approval::Verdict;
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::outcome::Outcome;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::vote::VoteBody;
use tally_domain::{Action, Approval, ApproverName, Digest, Intent, RequestId};

/// Maximum time between a permit decision and its entry. A permit is logged again when limit budget becomes available,
/// which can be at the end of the longest call.
const DECISION_LOG_DELAY_MAX_MS: u64 = 2 * 60 * 1_000;

/// The approvals of a log.
#[derive(Default)]
pub(super) struct ApprovalHistory {
    /// The approvals, keyed by the digest with which votes refer to them.
    approvals: BTreeMap<Digest, Approval>,
    rejected: BTreeMap<RequestKey, ApproverName>,
    cancelled: BTreeSet<RequestKey>,
    /// Rule and bundle of the last permit.
    permitted_by: BTreeMap<RequestKey, (String, Digest)>,
}

impl ApprovalHistory {
    pub(super) fn record_permit(&mut self, request: RequestKey, rule: &str, bundle: Digest) {
        self.permitted_by.insert(request, (rule.to_owned(), bundle));
    }
}

impl Walk<'_> {
    /// Checks that a request pending approval matches an intent that its client signed.
    pub(super) fn check_approval_pending(&self, pending: &ApprovalPending) -> Result<(), Problem> {
        let request = pending.request_id;
        let intent = self.intents.get(&pending.intent_digest).and_then(|intent| intent.as_ref().ok());
        match intent {
            None => Err(Problem::PermitWithoutIntent { request }),
            Some(i) if (&i.tenant, i.request_id) != (&pending.tenant, request) => {
                Err(Problem::IntentMismatch { request, field: "request_id" })
            }
            Some(i) if i.expires_at != pending.expires_at => {
                Err(Problem::IntentMismatch { request, field: "expires_at" })
            }
            Some(_) => Ok(()),
        }
    }

    pub(super) fn check_approval(&mut self, envelope: &Envelope) -> Result<(), Problem> {
        let approval = Approval::read_unverified(envelope).map_err(ApprovalProblem::from)?;
        if let Some(rules) = self.rules_for_bundle(approval.bundle) {
            let approver = approval.approver.clone();
            let keys = rules.keys(&approver).ok_or(ApprovalProblem::UnknownApprover { approver })?;
            Approval::verify(envelope, &keys).map_err(ApprovalProblem::from)?;
        }
        let (approver, request) = (approval.approver.clone(), approval.request_id);
        if !matches!(self.intents.get(&approval.intent_digest), Some(Ok(_))) {
            return Err(ApprovalProblem::WithoutIntent { approver, request }.into());
        }
        let key = envelope.signatures.first().map(|signature| signature.key_id.clone()).unwrap_or_default();
        self.report.approvals.push(ApprovalLine {
            approval: approval.clone(),
            key,
            reason: Approval::reason(envelope),
        });
        match approval.verdict {
            Verdict::Approve => drop(self.approvals.approvals.insert(content_digest(envelope), approval)),
            Verdict::Reject => drop(self.approvals.rejected.insert((approval.tenant, request), approver)),
        }
        Ok(())
    }

    pub(super) fn check_cancellation(&mut self, envelope: &Envelope) -> Result<(), Problem> {
        let client = Cancellation::claimed_client(envelope).map_err(Problem::Cancellation)?;
        let roster_client = self.roster.client(&client).ok_or(Problem::UnknownClient { client })?;
        let cancellation = roster_client.verify_cancellation(envelope).map_err(Problem::Cancellation)?;
        if cancellation.tenant != roster_client.tenant {
            return Err(Problem::OtherTenant { client: cancellation.client });
        }
        self.approvals.cancelled.insert((cancellation.tenant, cancellation.request_id));
        Ok(())
    }

    /// Checks that a reported outcome is signed by a client of the request's tenant.
    pub(super) fn check_outcome(&self, envelope: &Envelope) -> Result<(), Problem> {
        Outcome::verify(envelope, self.roster).map(drop).ok_or(Problem::Outcome)
    }

    /// Returns the risk provider attestations under which the current entry permits an intent.
    pub(super) fn attestations(&self, intent: &Intent, rule: &str, bundle: Digest) -> Result<Vec<String>, Problem> {
        let Some(rules) = self.rules_for_bundle(bundle).filter(|_| intent.action == Action::Sign) else {
            return Ok(Vec::new());
        };
        let checked = rules.attestations(rule, intent, self.time.minus(DECISION_LOG_DELAY_MAX_MS));
        checked.map_err(|detail| Problem::ContradictsAttestations { request: intent.request_id, detail })
    }

    fn rules_for_bundle(&self, bundle: Digest) -> Option<&dyn BundleRules> {
        self.rules.iter().copied().find(|a| a.bundle() == bundle)
    }

    /// Fails if this node has already logged the request's cancellation.
    pub(super) fn check_not_cancelled(&self, request: &RequestKey) -> Result<(), Problem> {
        match self.approvals.cancelled.contains(request) {
            true => Err(Problem::AfterCancellation { request: request.1 }),
            false => Ok(()),
        }
    }

    /// Fails if the request was rejected by an approver or cancelled.
    fn check_not_rejected(&self, request: &RequestKey) -> Result<(), Problem> {
        match self.approvals.rejected.get(request).cloned() {
            Some(approver) => Err(ApprovalProblem::AfterRejection { request: request.1, approver }.into()),
            None => self.check_not_cancelled(request),
        }
    }

    /// Checks that the approvals named by a vote are in the log, apply to this request, and satisfy the rule.
    pub(super) fn check_vote_approvals(&self, body: &VoteBody) -> Result<(), Problem> {
        let request = body.request_id;
        self.check_not_rejected(&(body.tenant.clone(), request))?;
        let mut approved_by = BTreeSet::new();
        for digest in &body.approvals {
            let approval = self.approvals.approvals.get(digest).ok_or(ApprovalProblem::NotInLog { request })?;
            let field_matches = [
                ("request_id", (&approval.tenant, approval.request_id) == (&body.tenant, request)),
                ("intent_digest", approval.intent_digest == body.intent_digest),
                ("bundle", approval.bundle == body.bundle),
                ("expires_at", approval.expires_at.plus(CLOCK_TOLERANCE_MS) > self.time),
                ("person", approved_by.insert(approval.approver.clone())),
            ];
            if let Some((field, _)) = field_matches.into_iter().find(|(_, field_matches)| !field_matches) {
                return Err(ApprovalProblem::Mismatch { request, approver: approval.approver.clone(), field }.into());
            }
        }
        self.check_enough_approvals(request, body.intent_digest, &body.rule, body.bundle, &approved_by)
    }

    /// A key in an HSM signs without votes, so the approvals earlier in the log must be enough.
    pub(super) fn check_logged_approvals(&self, request: &RequestKey, intent: Digest) -> Result<(), Problem> {
        self.check_not_rejected(request)?;
        let Some((rule, bundle)) = self.approvals.permitted_by.get(request) else { return Ok(()) };
        let applies_to_intent = |a: &&Approval| a.intent_digest == intent && a.bundle == *bundle;
        let approved_by =
            self.approvals.approvals.values().filter(applies_to_intent).map(|a| a.approver.clone()).collect();
        self.check_enough_approvals(request.1, intent, rule, *bundle, &approved_by)
    }

    fn check_enough_approvals(
        &self,
        request: RequestId,
        intent: Digest,
        rule: &str,
        bundle: Digest,
        approved_by: &BTreeSet<ApproverName>,
    ) -> Result<(), Problem> {
        let Some(rules) = self.rules_for_bundle(bundle) else { return Ok(()) };
        let Some(Ok(intent)) = self.intents.get(&intent) else { return Ok(()) };
        if rules.is_satisfied(rule, &intent.client, approved_by) {
            Ok(())
        } else {
            Err(ApprovalProblem::NotEnough { request, rule: rule.to_owned() }.into())
        }
    }
}
