//! Policy decisions on requests, under the active bundle, earlier bundles or drafts.
//!
//! Limit amounts are in *accounting units*: the asset's smallest units, such as wei, or a number of operations.

use super::bundle::name;
use super::{BadField, non_empty};
use tally_domain::activation::BundleName;
use tally_domain::{ApproverName, Digest, RequestId, Tenant, UnixMillis};
use tally_proto::v1;

/// A bundle's decision on a request. Only auditors receive `rules`, `near_misses`, `missing`, `approvers`, `charges`
/// and `errors`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvaluationInfo {
    /// The bundle.
    pub bundle: BundleName,
    /// `permit`, `deny` or `needs-approval`.
    pub verdict: String,
    /// The reason of a denial.
    pub reason: Option<String>,
    /// The facts that the node has decoded.
    pub facts: String,
    /// The rules that decided, or whose approvals are missing.
    pub rules: Vec<String>,
    /// Permits that nearly matched, with their first condition that does not hold.
    pub near_misses: Vec<(String, String)>,
    /// The approvals that are missing: a line for each rule that would permit the request with them.
    pub missing: Vec<String>,
    /// The eligible approvers.
    pub approvers: Vec<ApproverName>,
    /// The request's charges to velocity limits, with their current usage.
    pub charges: Vec<LimitChargeInfo>,
    /// Rules that could not be evaluated, and facts that rules cannot express.
    pub errors: Vec<String>,
    /// Limits that apply but are left out of the verdict, because they also count other tenants' requests. All clients
    /// receive this field.
    pub uncounted: Vec<String>,
}

/// A request's charge to one limit bucket, in accounting units.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitChargeInfo {
    /// The limit.
    pub limit: String,
    /// The field values that identify the bucket.
    pub by: Vec<(String, String)>,
    /// The asset's decimal places: with 6, an amount of 1,500,000 means 1.5. `None` if the limit counts operations.
    pub decimals: Option<u8>,
    /// The amount that the request is charged.
    pub amount: u128,
    /// The bucket's maximum within the window.
    pub max: u128,
    /// The window, in milliseconds.
    pub window_ms: u64,
    /// The bucket's current or past usage. `None` if the node did not check it.
    pub stands: Option<BucketUsage>,
}

/// The usage of a limit bucket, and whether a request fits into it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BucketUsage {
    /// The budget reserved by other requests.
    pub taken: u128,
    /// The budget that remains after other requests.
    pub left: u128,
    /// Whether the remaining budget is too small for the request.
    pub full: bool,
    /// When the request will fit, if nothing else is reserved and as far as the node knows.
    pub room_at: Option<UnixMillis>,
}

/// What one node has recorded about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExplanationInfo {
    /// Its decisions, in the order of its log.
    pub decisions: Vec<DecisionInfo>,
    /// The approvals and rejections, in the order in which the node received them.
    pub said: Vec<LoggedApproval>,
    /// The state of the request. `None` if only another node knows it.
    pub outcome: Option<OutcomeInfo>,
}

/// A decision in a node's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecisionInfo {
    /// The index of its audit log entry.
    pub leaf: u64,
    /// When it was made.
    pub time: UnixMillis,
    /// The sender of the intent: `client NAME` or `node NAME`.
    pub from: String,
    /// The bundle that decided.
    pub bundle: Digest,
    /// `permit` or `deny`.
    pub verdict: String,
    /// The reason of a denial.
    pub reason: Option<String>,
    /// The request as the node decoded it.
    pub summary: String,
    /// The deciding rule, or the closest near miss. Only auditors receive `rule`, `condition`, `again` and `limits`.
    pub rule: Option<String>,
    /// Its first condition that did not hold.
    pub condition: Option<String>,
    /// The same decision made again, under the bundle of that time and with the approvals of that time. `None` if the
    /// node no longer has that bundle.
    pub again: Option<EvaluationInfo>,
    /// The usage of the limits that the request counts against, as the node recorded it.
    pub limits: Vec<LimitChargeInfo>,
}

/// A signed approval or rejection that the node received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedApproval {
    /// The approver.
    pub person: ApproverName,
    /// `approved` or `rejected`.
    pub verdict: String,
    /// When the node recorded it.
    pub at: UnixMillis,
    /// The index of the audit log entry that records it.
    pub leaf: u64,
    /// The bundle under which it was signed.
    pub bundle: Digest,
    /// The reason why the approval or rejection is no longer valid. `None` if it still counts.
    pub void: Option<String>,
}

/// The state of a request at a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutcomeInfo {
    /// `received`, `awaiting-approval`, `approved`, `refused`, `rejected`, `expired`, `denied` or `completed`. Later
    /// versions may add states.
    pub state: String,
    /// Why it is refused, or not signed yet.
    pub reason: Option<String>,
    /// The limit with too little remaining budget.
    pub limit: Option<String>,
    /// When that limit will have enough budget.
    pub room_at: Option<UnixMillis>,
    /// The missing approvals of a pending request: one line for each rule that would permit it with them.
    pub missing: Vec<String>,
}

/// A request that a draft bundle would decide differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayedChange {
    /// When it was decided.
    pub time: UnixMillis,
    /// The tenant that it belongs to.
    pub tenant: Tenant,
    /// Its id.
    pub request: RequestId,
    /// A summary of the request.
    pub summary: String,
    /// The original verdict and reason.
    pub was: String,
    /// The rule that originally decided.
    pub was_rule: String,
    /// Verdict and reason under the draft.
    pub now: String,
    /// The rule of the draft.
    pub now_rule: String,
    /// The draft's limit buckets that would have had too little budget.
    pub limits: Vec<LimitChargeInfo>,
    /// The approvals that the draft would have required: one line for each rule that would permit the request with
    /// them.
    pub missing: Vec<String>,
}

/// Counts of the requests that a draft bundle would decide the same way or differently.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplayCounts {
    /// Requests in the log.
    pub requests: u64,
    /// Decided as before.
    pub unchanged: u64,
    /// Permitted then, but not by the draft.
    pub tightened: u64,
    /// Refused then, but permitted by the draft, perhaps after approval.
    pub loosened: u64,
    /// With the same verdict, but another reason or rule.
    pub otherwise: u64,
    /// Not decided again, because the node does not know their key or content.
    pub skipped: u64,
    /// The assumptions of the replay, one sentence each.
    pub assumes: Vec<String>,
}

pub(crate) fn evaluation(wire: Option<v1::Judgement>) -> Result<EvaluationInfo, BadField> {
    let wire = wire.ok_or(BadField("judgement"))?;
    Ok(EvaluationInfo {
        bundle: name(wire.version, &wire.bundle)?,
        verdict: wire.verdict,
        reason: non_empty(wire.reason),
        facts: wire.facts,
        rules: wire.rules,
        near_misses: wire.near_misses.into_iter().map(|n| (n.rule, n.condition)).collect(),
        missing: wire.missing,
        approvers: wire.approvers.iter().map(|name| person(name)).collect::<Result<_, _>>()?,
        charges: charges(wire.charges)?,
        errors: wire.errors,
        uncounted: wire.uncounted,
    })
}

pub(crate) fn explanation(r: v1::ExplainResponse) -> Result<ExplanationInfo, BadField> {
    let decision = |d: v1::Decided| {
        Ok(DecisionInfo {
            leaf: d.leaf,
            time: UnixMillis(d.time_ms),
            from: d.from,
            bundle: Digest::from_slice(&d.bundle).ok_or(BadField("decided.bundle"))?,
            verdict: d.verdict,
            reason: non_empty(d.reason),
            summary: d.summary,
            rule: non_empty(d.rule),
            condition: non_empty(d.condition),
            again: d.again.map(|again| evaluation(Some(again))).transpose()?,
            limits: charges(d.limits)?,
        })
    };
    let approval = |h: v1::Heard| {
        Ok(LoggedApproval {
            person: person(&h.person)?,
            verdict: h.verdict,
            at: UnixMillis(h.at_ms),
            leaf: h.leaf,
            bundle: Digest::from_slice(&h.bundle).ok_or(BadField("said.bundle"))?,
            void: non_empty(h.void),
        })
    };
    Ok(ExplanationInfo {
        decisions: r.decisions.into_iter().map(decision).collect::<Result<_, _>>()?,
        said: r.said.into_iter().map(approval).collect::<Result<_, _>>()?,
        outcome: r.outcome.map(outcome),
    })
}

fn outcome(o: v1::Outcome) -> OutcomeInfo {
    OutcomeInfo {
        state: o.state,
        reason: non_empty(o.reason),
        limit: non_empty(o.limit),
        room_at: (o.room_at_ms > 0).then_some(UnixMillis(o.room_at_ms)),
        missing: o.missing,
    }
}

pub(crate) fn replayed(c: v1::ReplayChange) -> Result<ReplayedChange, BadField> {
    Ok(ReplayedChange {
        time: UnixMillis(c.time_ms),
        tenant: Tenant::parse(&c.tenant).map_err(|_| BadField("change.tenant"))?,
        request: RequestId::from_slice(&c.request_id).ok_or(BadField("change.request_id"))?,
        summary: c.summary,
        was: c.was,
        was_rule: c.was_rule,
        now: c.now,
        now_rule: c.now_rule,
        limits: charges(c.limits)?,
        missing: c.missing,
    })
}

pub(crate) fn counts(c: v1::ReplayCounts) -> ReplayCounts {
    let v1::ReplayCounts { requests, unchanged, tightened, loosened, otherwise, skipped, assumes } = c;
    ReplayCounts { requests, unchanged, tightened, loosened, otherwise, skipped, assumes }
}

fn charges(all: Vec<v1::LimitCharge>) -> Result<Vec<LimitChargeInfo>, BadField> {
    all.into_iter().map(charge).collect()
}

fn charge(c: v1::LimitCharge) -> Result<LimitChargeInfo, BadField> {
    let units = |text: &str, field| text.parse::<u128>().map_err(|_| BadField(field));
    let stands = match (&c.taken, &c.left) {
        (Some(taken), Some(left)) => Some(BucketUsage {
            taken: units(taken, "charge.taken")?,
            left: units(left, "charge.left")?,
            full: c.full,
            room_at: (c.room_at_ms > 0).then_some(UnixMillis(c.room_at_ms)),
        }),
        _ => None,
    };
    Ok(LimitChargeInfo {
        amount: units(&c.amount, "charge.amount")?,
        max: units(&c.max, "charge.max")?,
        decimals: c.decimals.map(u8::try_from).transpose().map_err(|_| BadField("charge.decimals"))?,
        by: c.by.into_iter().map(|field| (field.name, field.value)).collect(),
        limit: c.limit,
        window_ms: c.window_ms,
        stands,
    })
}

fn person(name: &str) -> Result<ApproverName, BadField> {
    ApproverName::parse(name).map_err(|_| BadField("person"))
}
