//! Checks and records one log's approvals, rejections and cancellations. `approval_use.rs` checks the votes and
//! operations that rest on them.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! "permit" is a logged policy decision that allows a request.

use super::approval_use::CarriedUse;
use super::{RequestKey, Walk};
use crate::event::ApprovalPending;
use crate::verify::ApprovalLine;
use crate::verify::finding::{ApprovalProblem, Problem};
use crate::verify::trusted::BundleRules;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::approval::{ExtendedWindow, Verdict};
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::outcome::Outcome;
use tally_domain::{Action, Approval, ApproverName, Digest, Edition, Intent, UnixMillis};

/// Maximum time between a permit decision and its entry. A permit is logged again when limit budget becomes available,
/// which can be at the end of the longest call.
pub(super) const DECISION_LOG_DELAY_MAX_MS: u64 = 2 * 60 * 1_000;

/// An approval in the log.
pub(super) struct LoggedApproval {
    pub(super) approval: Approval,
    /// Its envelopes. The digest does not cover the signature, so an approver's second key gives a second envelope.
    pub(super) envelopes: Vec<Envelope>,
    /// When it was first logged.
    pub(super) at: UnixMillis,
}

/// A permit in the log.
pub(super) struct LoggedPermit {
    pub(super) rule: String,
    pub(super) bundle: Digest,
    pub(super) at: UnixMillis,
    /// Whether the request was neither rejected nor cancelled at that time.
    pub(super) was_open: bool,
}

/// The approvals of a log.
#[derive(Default)]
pub(super) struct ApprovalHistory {
    /// The approvals, keyed by the digest with which votes refer to them.
    pub(super) by_digest: BTreeMap<Digest, LoggedApproval>,
    /// The digests of each intent's approvals.
    by_intent: BTreeMap<Digest, BTreeSet<Digest>>,
    rejected: BTreeMap<RequestKey, ApproverName>,
    cancelled: BTreeSet<RequestKey>,
    /// The last permit of each request.
    pub(super) permits: BTreeMap<RequestKey, LoggedPermit>,
    /// The digest of the summary that the node showed, for each pair of intent and bundle.
    pub(super) texts: BTreeMap<(Digest, Digest), Digest>,
    pub(super) carried: Vec<CarriedUse>,
}

impl ApprovalHistory {
    pub(super) fn of_intent(&self, intent: Digest) -> impl Iterator<Item = &LoggedApproval> {
        self.by_intent.get(&intent).into_iter().flatten().filter_map(|digest| self.by_digest.get(digest))
    }

    fn record(&mut self, approval: Approval, envelope: &Envelope, at: UnixMillis) {
        let digest = content_digest(envelope);
        self.by_intent.entry(approval.intent_digest).or_default().insert(digest);
        let logged = self.by_digest.entry(digest).or_insert(LoggedApproval { approval, envelopes: Vec::new(), at });
        if !logged.envelopes.contains(envelope) {
            logged.envelopes.push(envelope.clone());
        }
    }
}

impl Walk<'_> {
    pub(super) fn record_permit(&mut self, request: RequestKey, rule: &str, bundle: Digest) {
        let was_open = self.check_not_rejected(&request).is_ok();
        self.approvals.permits.insert(request, LoggedPermit { rule: rule.to_owned(), bundle, at: self.time, was_open });
    }

    /// Checks that a request pending approval matches an intent that its client signed.
    pub(super) fn check_approval_pending(&mut self, pending: &ApprovalPending) -> Result<(), Problem> {
        self.approvals.texts.insert((pending.intent_digest, pending.bundle), pending.summary_digest);
        let has_deadline = |i: &Intent| ExtendedWindow::of(i).is_some() && pending.expires_at < i.expires_at;
        let request = pending.request_id;
        let intent = self.intents.get(&pending.intent_digest).and_then(|intent| intent.as_ref().ok());
        match intent {
            None => Err(Problem::PermitWithoutIntent { request }),
            Some(i) if (&i.tenant, i.request_id) != (&pending.tenant, request) => {
                Err(Problem::IntentMismatch { request, field: "request_id" })
            }
            Some(i) if i.expires_at != pending.expires_at && !has_deadline(i) => {
                Err(Problem::IntentMismatch { request, field: "expires_at" })
            }
            Some(_) => Ok(()),
        }
    }

    pub(super) fn check_approval(&mut self, envelope: &Envelope) -> Result<(), Problem> {
        let approval = Approval::read_unverified(envelope).map_err(ApprovalProblem::from)?;
        self.check_approver_signature(&approval, envelope)?;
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
            Verdict::Approve => self.approvals.record(approval, envelope, self.time),
            Verdict::Reject => drop(self.approvals.rejected.insert((approval.tenant, request), approver)),
        }
        Ok(())
    }

    /// Verifies a verdict under the bundle that it names. Under edition 3, the node may have verified it under another
    /// one. That is checked exactly when the approval is used.
    fn check_approver_signature(&self, approval: &Approval, envelope: &Envelope) -> Result<(), ApprovalProblem> {
        let verify = |rules: &dyn BundleRules| {
            let unknown = || ApprovalProblem::UnknownApprover { approver: approval.approver.clone() };
            let keys = rules.keys(&approval.approver).ok_or_else(unknown)?;
            Approval::verify(envelope, &keys).map(drop).map_err(ApprovalProblem::from)
        };
        let Some(Err(problem)) = self.rules_for_bundle(approval.bundle).map(verify) else { return Ok(()) };
        let holds = self.rules.iter().any(|rules| rules.edition() >= Edition::Three && verify(*rules).is_ok());
        if holds { Ok(()) } else { Err(problem) }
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

    pub(super) fn rules_for_bundle(&self, bundle: Digest) -> Option<&dyn BundleRules> {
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
    pub(super) fn check_not_rejected(&self, request: &RequestKey) -> Result<(), Problem> {
        match self.approvals.rejected.get(request).cloned() {
            Some(approver) => Err(ApprovalProblem::AfterRejection { request: request.1, approver }.into()),
            None => self.check_not_cancelled(request),
        }
    }
}
