//! Events about a request's lifecycle.
//!
//! An event draft is an event that has no ID or log position yet. Its subject is the CloudEvents `subject`, and its
//! instance distinguishes it from other events of the same type and subject. One audit log entry can produce several
//! events, and an event's slot is its number within that entry.

mod context;
mod details;
mod limits;

pub(crate) use context::ContextCache;
pub use details::{RequestDetails, RequestKind};

use crate::event::{Audience, CloudEvent, EventDraft, members};
use crate::kind::Kind;
use crate::reader::{Log, Reader, parse_entry};
use context::{EntryPosition, Request, unless_archive_is_down};
use serde_json::{Value, json};
use tally_audit::event::{ApprovalPending, BucketSnapshot, CardActionTaken, CardStep, Event, EventBody, Verdict};
use tally_domain::cancel::Cancellation;
use tally_domain::outcome::Outcome;
use tally_domain::reason::Class;
use tally_domain::source::Attestation;
use tally_domain::{Approval, Digest, NodeName, Reason, Refusal, RequestId, Tenant, approval};

/// The slot numbers of a decision's events. Limit events come last.
const SUBMITTED_SLOT: u32 = 0;
const VERDICT_SLOT: u32 = 1;
const FIRST_LIMIT_SLOT: u32 = 2;

impl<L: Log> Reader<L> {
    pub(crate) fn request_drafts(&mut self, index: u64, entry: &Event) -> Result<Vec<EventDraft>, Refusal> {
        let position = EntryPosition { index, time: entry.time };
        let draft = match &entry.body {
            EventBody::Decided { tenant, request_id, intent_digest, verdict, bundle, limits, .. } => {
                return self.decision_drafts(
                    position,
                    &Request::new(tenant, *request_id, *intent_digest),
                    verdict,
                    *bundle,
                    limits,
                );
            }
            EventBody::ApprovalPending(pending) if self.filter.selects(Kind::PendingApproval) => {
                Some(self.pending_approval_draft(position, pending)?)
            }
            EventBody::ApproverDecided { approval } => {
                let signed = Approval::read_unverified(approval).map_err(|_| Reason::Tampered)?;
                let kind = if signed.verdict == approval::Verdict::Approve { Kind::Approved } else { Kind::Rejected };
                let draft = self.draft_for(
                    kind,
                    position,
                    &Request::new(&signed.tenant, signed.request_id, signed.intent_digest),
                )?;
                let data = json!({ "person": signed.approver, "bundle": signed.bundle.to_string() });
                draft.map(|draft| draft.instance(format!("{}/{}", signed.approver, signed.bundle)).with_fields(data))
            }
            EventBody::Cancelled { cancellation } => {
                let signed = Cancellation::read_unverified(cancellation).map_err(|_| Reason::Tampered)?;
                self.draft_for(
                    Kind::Cancelled,
                    position,
                    &Request::new(&signed.tenant, signed.request_id, signed.intent_digest),
                )?
            }
            EventBody::OutcomeReported { outcome } => {
                let signed = Outcome::read_unverified(outcome).ok_or(Reason::Tampered)?;
                let draft = self.draft_for(
                    Kind::Reported,
                    position,
                    &Request::new(&signed.tenant, signed.request_id, signed.intent_digest),
                )?;
                let data = json!({
                    "progress": signed.progress.as_str(), "by": signed.client, "at": signed.at.to_string(),
                    "transaction_id": Some(&signed.transaction).filter(|id| !id.is_empty()),
                });
                draft.map(|draft| draft.instance(format!("{}/{}", signed.client, signed.at.0)).with_fields(data))
            }
            EventBody::Completed { tenant, request_id, intent_digest, signatures, .. }
                if self.filter.selects(Kind::Signed) =>
            {
                let request = Request::new(tenant, *request_id, *intent_digest);
                let context = self.cache.context(&mut self.log, position, &request)?;
                let id = self.log.transaction_id((tenant, *request_id), signatures, || context.intent(&self.log));
                let id = unless_archive_is_down(id, &self.log, position)?.flatten();
                let data = json!({ "signatures": signatures.len(), "transaction_id": id });
                Some(context.draft(Kind::Signed).with_fields(data))
            }
            EventBody::CardAction(action) => self.card_action_draft(position, action)?,
            EventBody::SessionFailed { request_id: Some(id), reason: what, culprit, missing } => {
                self.expiry_or_failure_draft(position, *id, what, culprit.as_ref(), missing)?
            }
            _ => None,
        };
        Ok(Vec::from_iter(draft))
    }

    /// Returns the request details that events omit, for use inside the node. `None` if the intent is not in the log.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn details(
        &mut self,
        tenant: &Tenant,
        id: RequestId,
        intent: Digest,
        source: &CloudEvent,
    ) -> Result<Option<RequestDetails>, Refusal> {
        let source = EntryPosition { index: source.position.entry, time: source.time };
        let context = self.cache.context(&mut self.log, source, &Request::new(tenant, id, intent))?;
        Ok(unless_archive_is_down(context.details(&mut self.log), &self.log, source)?.flatten())
    }

    /// Returns the approver's reason for a rejection event, or an empty string if none was given.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn rejection_reason(&self, rejected: &CloudEvent) -> Result<String, Refusal> {
        let entries = self.log.entries(rejected.position.entry, 1)?;
        Ok(match entries.first().map(|entry| parse_entry(entry)).transpose()?.map(|entry| entry.body) {
            Some(EventBody::ApproverDecided { approval }) => Approval::reason(&approval),
            _ => String::new(),
        })
    }

    /// The hash of an audit log entry, if it exists.
    ///
    /// # Errors
    /// `STORAGE`.
    pub fn entry_hash(&self, index: u64) -> Result<Option<Digest>, Refusal> {
        Ok(self.log.entries(index, 1)?.first().map(|entry| tally_audit::merkle::leaf_hash(entry)))
    }

    /// Builds an event with the fields common to all request events, if the filter selects its kind.
    fn draft_for(
        &mut self,
        kind: Kind,
        position: EntryPosition,
        request: &Request,
    ) -> Result<Option<EventDraft>, Refusal> {
        if !self.filter.selects(kind) {
            return Ok(None);
        }
        Ok(Some(self.cache.context(&mut self.log, position, request)?.draft(kind)))
    }

    /// Builds the event for a step of a forward or an export. An update is reported as `domain.used`.
    fn card_action_draft(
        &mut self,
        position: EntryPosition,
        CardActionTaken { cause, step, .. }: &CardActionTaken,
    ) -> Result<Option<EventDraft>, Refusal> {
        let (kind, data) = match step {
            CardStep::Updated { .. } => return Ok(None),
            CardStep::ForwardSent(processor) => (Kind::ForwardSent, json!({ "processor": processor })),
            CardStep::ForwardAnswered { status } => (Kind::ForwardAnswered, json!({ "status": status })),
            CardStep::ForwardInDoubt { cause } => (Kind::ForwardInDoubt, json!({ "cause": cause })),
            CardStep::ExportStarted(recipient) => (Kind::ExportStarted, json!({ "recipient": recipient })),
            CardStep::ExportFinished { rows, sha256 } => {
                (Kind::ExportFinished, json!({ "rows": rows, "sha256": sha256.to_string() }))
            }
        };
        let request = Request::new(&cause.tenant, cause.request_id, cause.intent_digest);
        Ok(self.draft_for(kind, position, &request)?.map(|draft| draft.with_fields(data)))
    }

    fn decision_drafts(
        &mut self,
        position: EntryPosition,
        request: &Request,
        verdict: &Verdict,
        bundle: Digest,
        limits: &[BucketSnapshot],
    ) -> Result<Vec<EventDraft>, Refusal> {
        let (kind, instance, data) = match verdict {
            Verdict::Permitted { rule } => (Some(Kind::Permitted), rule, json!({ "rule": rule })),
            // The ID belongs to a different request, which this decision does not concern.
            Verdict::Refused { reason, .. } if reason == Reason::RequestIdConflict.as_str() => return Ok(Vec::new()),
            // A separate log entry follows, which records that the request is pending approval.
            Verdict::Refused { reason, .. } if reason == Reason::ApprovalsRequired.as_str() => {
                (None, reason, Value::Null)
            }
            Verdict::Refused { reason, rule, condition } => {
                let kind = if is_failure(reason) { Kind::Failed } else { Kind::Refused };
                let [rule, condition] = [rule, condition].map(|text| Some(text).filter(|text| !text.is_empty()));
                (Some(kind), reason, json!({ "reason": reason, "rule": rule, "condition": condition }))
            }
        };
        let alerts = limits::alerts(limits, kind == Some(Kind::Permitted));
        let mut kinds = [Kind::Submitted].into_iter().chain(kind).chain(alerts.iter().map(|alerts| alerts.kind));
        if !kinds.any(|kind| self.filter.selects(kind)) {
            return Ok(Vec::new());
        }
        let context = self.cache.context(&mut self.log, position, request)?;
        let mut drafts = Vec::new();
        // A permitted use of a KEK or of card tokens produces no request events. It is reported as `kek.used` or
        // `domain.used`, to sinks that select those types.
        if !(context.is_high_volume && kind == Some(Kind::Permitted)) {
            drafts.extend(
                context.is_first_decided_at(position).then(|| context.draft(Kind::Submitted).slot(SUBMITTED_SLOT)),
            );
            let draft = kind.map(|kind| context.draft(kind).slot(VERDICT_SLOT).instance(instance).with_fields(data));
            drafts.extend(draft.map(|draft| draft.with_fields(json!({ "bundle": bundle.to_string() }))));
        }
        let bundle = if alerts.is_empty() { None } else { self.log.bundle(Some(bundle), position.time)? };
        drafts.extend(
            alerts.iter().map(|alerts| alerts.draft(context.draft(alerts.kind), FIRST_LIMIT_SLOT, bundle.as_deref())),
        );
        Ok(drafts)
    }

    fn pending_approval_draft(
        &mut self,
        position: EntryPosition,
        pending: &ApprovalPending,
    ) -> Result<EventDraft, Refusal> {
        let request = Request::new(&pending.tenant, pending.request_id, pending.intent_digest);
        let context = self.cache.context(&mut self.log, position, &request)?;
        let intent = unless_archive_is_down(context.intent(&self.log), &self.log, position)?.flatten();
        let attestations = intent.iter().flat_map(|intent| &intent.statements).filter_map(Attestation::claimed);
        let attestation_expiry = attestations
            .map(|attestation| attestation.expires_at)
            .filter(|end| (position.time..pending.expires_at).contains(end))
            .min();
        let (needs, risks) = match (intent, self.log.bundle(Some(pending.bundle), position.time)?) {
            (Some(intent), Some(bundle)) => {
                let needs = self.log.required_approvals(&intent, &bundle, position.time);
                (unless_archive_is_down(needs, &self.log, position)?.unwrap_or_default(), bundle.risk_verdicts(&intent))
            }
            _ => Default::default(),
        };
        let risks: Vec<_> = risks.iter().map(|risk| members(json!(risk))).collect();
        let path_json = |path: &tally_policy::ApprovalPath| {
            let groups = path.needed.iter().map(|quorum| (quorum.group.to_string(), quorum.needed.into()));
            json!({ "rule": path.rule, "groups": Value::Object(groups.collect()) })
        };
        let needs: Vec<Vec<_>> = needs.iter().map(|need| need.paths.iter().map(path_json).collect()).collect();
        let data = json!({
            "needs": needs, "until": pending.expires_at.to_string(), "asked_at": pending.leader,
            "statement_until": attestation_expiry.map(|end| end.to_string()),
            "bundle": pending.bundle.to_string(), "risks": Some(risks).filter(|all| !all.is_empty()),
            "approved_by": Some(&pending.approved_by).filter(|names| !names.is_empty()),
        });
        Ok(context.draft(Kind::PendingApproval).instance(pending.bundle).with_fields(data))
    }

    /// Builds the event for an expired approval period or a failed session. The log entry names no tenant, and two
    /// tenants may use the same request ID.
    fn expiry_or_failure_draft(
        &mut self,
        position: EntryPosition,
        id: RequestId,
        reason: &str,
        culprit: Option<&NodeName>,
        missing: &[NodeName],
    ) -> Result<Option<EventDraft>, Refusal> {
        let (kind, instance, data) = match reason {
            _ if reason == Reason::Expired.as_str() => (Kind::Expired, "", Value::Null),
            _ if is_failure(reason) || culprit.is_some() => {
                (Kind::Failed, reason, json!({ "reason": reason, "culprit": culprit, "missing": missing }))
            }
            // An approval that was refused changes nothing.
            _ => return Ok(None),
        };
        if !self.filter.selects(kind) {
            return Ok(None);
        }
        let mut requests = Vec::new();
        for tenant in self.log.tenants_with(id)? {
            let origin =
                self.log.origin(&tenant, id)?.filter(|origin| origin.first_entry.unwrap_or(0) <= position.index);
            requests.extend(origin.map(|origin| Request::new(&tenant, id, origin.intent_digest)));
        }
        let draft = match requests.as_slice() {
            [only] => self.cache.context(&mut self.log, position, only)?.draft(kind),
            _ => EventDraft::new(kind, Audience::Unknown, id).with_fields(json!({ "request": id.to_string() })),
        };
        Ok(Some(draft.instance(instance).with_fields(data)))
    }
}

/// Whether the reason is an operational failure rather than a denial.
fn is_failure(reason: &str) -> bool {
    Reason::parse(reason).is_some_and(|reason| {
        use Class::{Aborted, DataLoss, DeadlineExceeded, Internal, Unavailable};
        let is_operational = matches!(reason.class(), Unavailable | Aborted | DeadlineExceeded | DataLoss | Internal);
        is_operational || reason == Reason::Overloaded
    })
}
