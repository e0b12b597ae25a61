//! Events about a request's lifecycle.

mod about;
mod limits;

pub(crate) use about::Known;
pub use about::Particulars;

use crate::event::{Audience, CloudEvent, Told};
use crate::kind::Kind;
use crate::reader::{Log, Reader, read};
use about::{Leaf, Request};
use serde_json::{Value, json};
use tally_audit::event::{Event, LineStood, Verdict, Waiting, What};
use tally_domain::cancel::Cancellation;
use tally_domain::outcome::Outcome;
use tally_domain::reason::Class;
use tally_domain::source::SourceStatement;
use tally_domain::{Approval, Digest, NodeName, Reason, Refusal, RequestId, Tenant, approval};

/// The slot numbers of a decision's events. Limit events come last.
const ASKED: u32 = 0;
const VERDICT: u32 = 1;
const LIMITS: u32 = 2;

impl<L: Log> Reader<L> {
    pub(crate) fn of_request(&mut self, index: u64, leaf: &Event) -> Result<Vec<Told>, Refusal> {
        let at = Leaf { index, time: leaf.time };
        let told = match &leaf.what {
            What::Decided { tenant, request_id, intent_digest, verdict, bundle, limits, .. } => {
                return self.decided(at, &Request::new(tenant, *request_id, *intent_digest), verdict, *bundle, limits);
            }
            What::Waiting(waiting) if self.filter.wants(Kind::Waiting) => Some(self.waiting(at, waiting)?),
            What::Said { approval } => {
                let said = Approval::read_checked(approval).map_err(|_| Reason::Tampered)?;
                let kind = if said.verdict == approval::Verdict::Approve { Kind::Approved } else { Kind::Rejected };
                let told = self.tell(kind, at, &Request::new(&said.tenant, said.request_id, said.intent_digest))?;
                let data = json!({ "person": said.person, "bundle": said.bundle.to_string() });
                told.map(|told| told.instance(format!("{}/{}", said.person, said.bundle)).with(data))
            }
            What::Cancelled { cancellation } => {
                let asked = Cancellation::read_checked(cancellation).map_err(|_| Reason::Tampered)?;
                self.tell(Kind::Cancelled, at, &Request::new(&asked.tenant, asked.request_id, asked.intent_digest))?
            }
            What::Reported { outcome } => {
                let said = Outcome::read_checked(outcome).ok_or(Reason::Tampered)?;
                let told =
                    self.tell(Kind::Reported, at, &Request::new(&said.tenant, said.request_id, said.intent_digest))?;
                let data = json!({
                    "progress": said.progress.as_str(), "by": said.client, "at": said.at.to_string(),
                    "transaction_id": Some(&said.transaction).filter(|id| !id.is_empty()),
                });
                told.map(|told| told.instance(format!("{}/{}", said.client, said.at.0)).with(data))
            }
            What::Completed { tenant, request_id, intent_digest, signatures, .. }
                if self.filter.wants(Kind::Signed) =>
            {
                let id = self.log.transaction_id(tenant, *request_id)?;
                let told = self.tell(Kind::Signed, at, &Request::new(tenant, *request_id, *intent_digest))?;
                told.map(|told| told.with(json!({ "signatures": signatures.len(), "transaction_id": id })))
            }
            What::SessionFailed { request_id: Some(id), what, culprit, missing } => {
                self.ended(at, *id, what, culprit.as_ref(), missing)?
            }
            _ => None,
        };
        Ok(Vec::from_iter(told))
    }

    /// Returns the request details that events omit, for use inside the node. `None` if the intent is not in the log.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn particulars(
        &mut self,
        tenant: &Tenant,
        id: RequestId,
        intent: Digest,
        at: &CloudEvent,
    ) -> Result<Option<Particulars>, Refusal> {
        let at = Leaf { index: at.position.leaf, time: at.time };
        self.known.about(&mut self.log, at, &Request::new(tenant, id, intent))?.particulars(&mut self.log)
    }

    /// Returns the approver's reason for a rejection event, or an empty string if none was given.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn reason(&self, rejected: &CloudEvent) -> Result<String, Refusal> {
        let leaves = self.log.leaves(rejected.position.leaf, 1)?;
        Ok(match leaves.first().map(|leaf| read(leaf)).transpose()?.map(|leaf| leaf.what) {
            Some(What::Said { approval }) => Approval::reason(&approval),
            _ => String::new(),
        })
    }

    /// The hash of an audit log entry, if it exists.
    ///
    /// # Errors
    /// `STORAGE`.
    pub fn leaf_hash(&self, index: u64) -> Result<Option<Digest>, Refusal> {
        Ok(self.log.leaves(index, 1)?.first().map(|leaf| tally_audit::merkle::leaf_hash(leaf)))
    }

    /// Builds an event with the fields common to all request events, if the filter selects its kind.
    fn tell(&mut self, kind: Kind, at: Leaf, request: &Request) -> Result<Option<Told>, Refusal> {
        if !self.filter.wants(kind) {
            return Ok(None);
        }
        Ok(Some(self.known.about(&mut self.log, at, request)?.told(kind)))
    }

    fn decided(
        &mut self,
        at: Leaf,
        request: &Request,
        verdict: &Verdict,
        bundle: Digest,
        limits: &[LineStood],
    ) -> Result<Vec<Told>, Refusal> {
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
        let near = limits::near(limits, kind == Some(Kind::Permitted));
        let mut kinds = [Kind::Asked].into_iter().chain(kind).chain(near.iter().map(|near| near.kind));
        if !kinds.any(|kind| self.filter.wants(kind)) {
            return Ok(Vec::new());
        }
        let about = self.known.about(&mut self.log, at, request)?;
        let mut all = Vec::new();
        // A successful KEK or card call has its own opt-in event, and produces no request events.
        if !(about.is_bulk && kind == Some(Kind::Permitted)) {
            all.extend(about.is_first_decided_at(at).then(|| about.told(Kind::Asked).slot(ASKED)));
            let told = kind.map(|kind| about.told(kind).slot(VERDICT).instance(instance).with(data));
            all.extend(told.map(|told| told.with(json!({ "bundle": bundle.to_string() }))));
        }
        let bundle = if near.is_empty() { None } else { self.log.bundle(Some(bundle), at.time)? };
        all.extend(near.iter().map(|near| near.told(about.told(near.kind), LIMITS, bundle.as_deref())));
        Ok(all)
    }

    fn waiting(&mut self, at: Leaf, waiting: &Waiting) -> Result<Told, Refusal> {
        let request = Request::new(&waiting.tenant, waiting.request_id, waiting.intent_digest);
        let about = self.known.about(&mut self.log, at, &request)?;
        let intent = about.intent(&self.log)?;
        let statements = intent.iter().flat_map(|intent| &intent.statements).filter_map(SourceStatement::claimed);
        let sooner =
            statements.map(|said| said.expires_at).filter(|end| (at.time..waiting.expires_at).contains(end)).min();
        let needs = match (intent, self.log.bundle(Some(waiting.bundle), at.time)?) {
            (Some(intent), Some(bundle)) => self.log.needs(&intent, &bundle, at.time)?,
            _ => Vec::new(),
        };
        let way = |path: &tally_policy::ApprovalPath| {
            let groups = path.needed.iter().map(|quorum| (quorum.group.to_string(), quorum.needed.into()));
            json!({ "rule": path.rule, "groups": Value::Object(groups.collect()) })
        };
        let needs: Vec<Vec<_>> = needs.iter().map(|need| need.paths.iter().map(way).collect()).collect();
        let data = json!({
            "needs": needs, "until": waiting.expires_at.to_string(), "asked_at": waiting.owner,
            "statement_until": sooner.map(|end| end.to_string()),
            "bundle": waiting.bundle.to_string(),
        });
        Ok(about.told(Kind::Waiting).instance(waiting.bundle).with(data))
    }

    /// Builds the event for an expired approval period or a failed session. The log entry names no tenant, and two
    /// tenants may use the same request ID.
    fn ended(
        &mut self,
        at: Leaf,
        id: RequestId,
        reason: &str,
        culprit: Option<&NodeName>,
        missing: &[NodeName],
    ) -> Result<Option<Told>, Refusal> {
        let (kind, instance, data) = match reason {
            _ if reason == Reason::Expired.as_str() => (Kind::Expired, "", Value::Null),
            _ if is_failure(reason) || culprit.is_some() => {
                (Kind::Failed, reason, json!({ "reason": reason, "culprit": culprit, "missing": missing }))
            }
            // An approval that was refused changes nothing.
            _ => return Ok(None),
        };
        if !self.filter.wants(kind) {
            return Ok(None);
        }
        let mut requests = Vec::new();
        for tenant in self.log.tenants_with(id)? {
            let origin = self.log.origin(&tenant, id)?.filter(|origin| origin.first_leaf.unwrap_or(0) <= at.index);
            requests.extend(origin.map(|origin| Request::new(&tenant, id, origin.intent_digest)));
        }
        let told = match requests.as_slice() {
            [only] => self.known.about(&mut self.log, at, only)?.told(kind),
            _ => Told::new(kind, Audience::Unknown, id).with(json!({ "request": id.to_string() })),
        };
        Ok(Some(told.instance(instance).with(data)))
    }
}

/// Whether the reason is an operational failure rather than a denial.
fn is_failure(reason: &str) -> bool {
    Reason::parse(reason).is_some_and(|reason| {
        use Class::{Aborted, DataLoss, DeadlineExceeded, Internal, Unavailable};
        let broke = matches!(reason.class(), Unavailable | Aborted | DeadlineExceeded | DataLoss | Internal);
        broke || reason == Reason::Overloaded
    })
}
