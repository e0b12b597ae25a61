//! Checks and records one log's approvals, rejections and cancellations. `approval_use.rs` checks the votes and
//! operations that rest on them.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! "permit" is a logged policy decision that allows a request.

use super::{RequestKey, Walk};
use crate::verify::finding::{ApprovalProblem, Problem};
use crate::verify::machines::MachineId;
use crate::verify::report::{self, ApprovalLine};
use crate::verify::state::{Field, List, Tag, codec, encode};
use crate::verify::trusted::BundleRules;
use tally_audit::event::ApprovalPending;
use tally_domain::approval::{ExtendedWindow, Verdict};
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Action, Approval, Digest, EditionRule, Intent, UnixMillis};

/// Maximum time between a permit decision and its entry. A permit is logged again when limit budget becomes available,
/// which can be at the end of the longest call.
pub(super) const DECISION_LOG_DELAY_MAX_MS: u64 = 2 * 60 * 1_000;

pub(super) struct LoggedApproval {
    pub(super) approval: Approval,
    /// The digest with which votes refer to it.
    pub(super) digest: Digest,
    /// When it was first logged.
    pub(super) at: UnixMillis,
}
codec!(struct LoggedApproval { approval, digest, at });

pub(super) struct LoggedPermit {
    pub(super) intent: Digest,
    pub(super) rule: String,
    pub(super) bundle: Digest,
    pub(super) at: UnixMillis,
    /// Whether the request was neither rejected nor cancelled at that time.
    pub(super) was_open: bool,
}
codec!(struct LoggedPermit { intent, rule, bundle, at, was_open });

/// A log, and the digest of an approval or an intent in it.
type InLog = (MachineId, Digest);

pub(super) const APPROVALS: Field<InLog, (), LoggedApproval> = Field::new(Tag::Approval);

/// An approval's envelopes. The digest does not cover the signature, so an approver's second key gives a second one.
pub(super) const ENVELOPES: List<InLog, Envelope> = List::new(Tag::ApprovalEnvelopes);
const ENVELOPE_SEEN: Field<InLog, Digest, ()> = Field::new(Tag::ApprovalEnvelopeSeen);

/// The digests of each intent's approvals.
const BY_INTENT: List<InLog, Digest> = List::new(Tag::IntentApprovals);

/// The last permit of a request in each log.
pub(super) const LAST_PERMITS: Field<RequestKey, MachineId, LoggedPermit> = Field::new(Tag::LastPermit);

/// The digest of the summary that a node showed for an intent, by log and bundle.
pub(super) const TEXTS: Field<Digest, (MachineId, Digest), Digest> = Field::new(Tag::Text);

impl Walk<'_> {
    /// The approvals of an intent, newest first.
    pub(super) fn approvals_of(&self, intent: Digest) -> impl Iterator<Item = LoggedApproval> {
        let db = &self.cx.db;
        let digests = BY_INTENT.items(db, (self.id, intent)).rev();
        digests.filter_map(move |digest| db.require(APPROVALS.get(db, &(self.id, digest), &())))
    }

    fn record_approval(&self, approval: Approval, envelope: &Envelope) {
        let db = &self.cx.db;
        let digest = content_digest(envelope);
        let key = (self.id, digest);
        let whole = Digest::of(&encode(envelope));
        if !APPROVALS.has(db, &key, &()) {
            BY_INTENT.push(db, &(self.id, approval.intent_digest), &digest);
            APPROVALS.set(db, &key, &(), &LoggedApproval { approval, digest, at: self.state.time });
        }
        if !ENVELOPE_SEEN.has(db, &key, &whole) {
            ENVELOPE_SEEN.set(db, &key, &whole, &());
            ENVELOPES.push(db, &key, envelope);
        }
    }

    pub(super) fn record_permit(&self, request: &RequestKey, intent: Digest, rule: &str, bundle: Digest) {
        self.bind_id(request, intent);
        let was_open = self.check_not_rejected(request).is_ok();
        let permit = LoggedPermit { intent, rule: rule.to_owned(), bundle, at: self.state.time, was_open };
        LAST_PERMITS.set(&self.cx.db, request, &self.id, &permit);
    }

    /// Checks that a request pending approval matches an intent that its client signed.
    pub(super) fn check_approval_pending(&mut self, pending: &ApprovalPending) -> Result<(), Problem> {
        TEXTS.set(&self.cx.db, &pending.intent_digest, &(self.id, pending.bundle), &pending.summary_digest);
        let has_deadline = |i: &Intent| ExtendedWindow::of(i).is_some() && pending.expires_at < i.expires_at;
        let request = pending.request_id;
        let intent = self.intent(pending.intent_digest);
        match intent.as_deref() {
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
        let approver = approval.approver.clone();
        let request = approval.request_id;
        if self.intent(approval.intent_digest).is_none() {
            return Err(ApprovalProblem::WithoutIntent { approver, request }.into());
        }
        let key = envelope.signatures.first().map(|signature| signature.key_id.clone()).unwrap_or_default();
        let line = ApprovalLine { approval: approval.clone(), key, reason: Approval::reason(envelope) };
        report::APPROVALS.push(&self.cx.db, &self.id, &line);
        match approval.verdict {
            Verdict::Approve => self.record_approval(approval, envelope),
            Verdict::Reject => {
                let request = (approval.tenant, request);
                self.bind_id(&request, approval.intent_digest);
                self.update_request(&request, |state| state.rejected_by = Some(approver));
            }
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
        let Some(Err(problem)) = self.cx.rules(&approval.bundle).as_deref().map(verify) else { return Ok(()) };
        let holds = |rules: &dyn BundleRules| {
            rules.edition().has(EditionRule::ApprovalsOutliveBundles) && verify(rules).is_ok()
        };
        // The active bundle is tried first, because the search may have to load every other one.
        let active = self.state.bundles.active.and_then(|bundle| self.cx.rules(&bundle));
        if active.as_deref().is_some_and(holds) || self.cx.any_rules(&holds) { Ok(()) } else { Err(problem) }
    }

    pub(super) fn check_cancellation(&mut self, envelope: &Envelope) -> Result<(), Problem> {
        let client = Cancellation::claimed_client(envelope).map_err(Problem::Cancellation)?;
        let roster_client = self.roster.client(&client).ok_or(Problem::UnknownClient { client })?;
        let cancellation = roster_client.verify_cancellation(envelope).map_err(Problem::Cancellation)?;
        if cancellation.tenant != roster_client.tenant {
            return Err(Problem::OtherTenant { client: cancellation.client });
        }
        let request = (cancellation.tenant, cancellation.request_id);
        self.bind_id(&request, cancellation.intent_digest);
        self.update_request(&request, |state| state.is_cancelled = true);
        Ok(())
    }

    /// Returns the risk provider attestations under which the current entry permits an intent.
    pub(super) fn attestations(&self, intent: &Intent, rule: &str, bundle: Digest) -> Result<Vec<String>, Problem> {
        let Some(rules) = self.cx.rules(&bundle).filter(|_| intent.action == Action::Sign) else {
            return Ok(Vec::new());
        };
        let checked = rules.attestations(rule, intent, self.state.time.minus(DECISION_LOG_DELAY_MAX_MS));
        checked.map_err(|detail| Problem::ContradictsAttestations { request: intent.request_id, detail })
    }

    /// Fails if this node has already logged the request's cancellation.
    pub(super) fn check_not_cancelled(&self, request: &RequestKey) -> Result<(), Problem> {
        match self.request(request).is_cancelled {
            true => Err(Problem::AfterCancellation { request: request.1 }),
            false => Ok(()),
        }
    }

    /// Fails if the request was rejected by an approver or cancelled.
    pub(super) fn check_not_rejected(&self, request: &RequestKey) -> Result<(), Problem> {
        match self.request(request).rejected_by {
            Some(approver) => Err(ApprovalProblem::AfterRejection { request: request.1, approver }.into()),
            None => self.check_not_cancelled(request),
        }
    }
}
