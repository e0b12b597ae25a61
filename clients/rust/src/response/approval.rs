//! Requests that are pending approval, as one node reports them.
//!
//! Fields described as "empty in lists" are filled in only when a single request is fetched.

use super::{ApprovalReasons, BadField, approval_reasons};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{ApproverName, ClientId, Digest, KeyName, NodeName, RequestId, Tenant, UnixMillis};
use tally_proto::v1;

/// A request that is pending approval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingInfo {
    /// The node that describes it.
    pub node: NodeName,
    /// The tenant that it belongs to.
    pub tenant: Tenant,
    /// Its id.
    pub request_id: RequestId,
    /// The client that made the request.
    pub client: ClientId,
    /// The key that the request uses.
    pub key: KeyName,
    /// Digest of the intent.
    pub intent_digest: Digest,
    /// The node's active bundle.
    pub bundle: Digest,
    /// The request as the node decodes it, line by line; empty in lists.
    pub summary: String,
    /// The digest of the summary, as the node reports it. Recompute it before you show the summary to an approver.
    pub summary_digest: Digest,
    /// When the request expires: with its intent, or earlier with its final approval.
    pub expires_at: UnixMillis,
    /// The node that leads the request once it has enough approvals.
    pub owner: NodeName,
    /// The number of nodes needed to sign the request.
    pub signers: u32,
    /// `waiting`, `approved`, `rejected`, `denied`, `cancelled` or `expired`.
    pub state: String,
    /// The reason why the request is denied, or is approved but not signed yet.
    pub reason: Option<String>,
    /// The limit with too little remaining budget, if the reason is `VELOCITY_LIMIT`.
    pub limit: Option<String>,
    /// When that limit will have enough budget, as far as the node knows.
    pub room_at: Option<UnixMillis>,
    /// The missing approvals. Every requirement in the outer list must be met, and any one of its paths meets it.
    pub needs: Vec<Vec<PathInfo>>,
    /// Approvals that count at this moment, and rejections.
    pub said: Vec<ApprovalInfo>,
    /// The eligible approvers, with their keys. Empty in lists.
    pub approvers: Vec<(ApproverName, Vec<VerifyingKey>)>,
    /// The approvers who operate the requesting client, with their keys. They may not approve or reject the request.
    /// Empty in lists.
    pub initiators: Vec<(ApproverName, Vec<VerifyingKey>)>,
}

/// Everything that an approver is shown of a pending request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingDetails {
    /// The request, with the summary that approvers sign.
    pub request: PendingInfo,
    /// The facts that the summary lacks under an older bundle edition, line by line. Approvers do not sign them. Nodes
    /// of version 0.3 and earlier report none.
    pub unsigned_facts: String,
    /// Why the request waits, and what it is worth. Approvers do not sign this. Nodes before version 0.5 do not say.
    pub reasons: Option<ApprovalReasons>,
}

/// A rule that permits the request once it has these approvals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathInfo {
    /// The rule.
    pub rule: String,
    /// The number of approvers required from each group.
    pub needed: Vec<(String, u32)>,
    /// The number of approvals still missing from each group.
    pub missing: Vec<(String, u32)>,
}

/// One approval or rejection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalInfo {
    /// The approver.
    pub person: ApproverName,
    /// `approved` or `rejected`.
    pub verdict: String,
    /// When the node recorded it.
    pub at: UnixMillis,
    /// The key that the approver signed it with.
    pub key: Option<VerifyingKey>,
}

pub(crate) fn pending(p: Option<v1::PendingRequest>) -> Result<PendingInfo, BadField> {
    let p = p.ok_or(BadField("request"))?;
    let digest = |bytes: &[u8], field| Digest::from_slice(bytes).ok_or(BadField(field));
    Ok(PendingInfo {
        node: NodeName::parse(&p.node).map_err(|_| BadField("request.node"))?,
        tenant: Tenant::parse(&p.tenant).map_err(|_| BadField("request.tenant"))?,
        request_id: RequestId::from_slice(&p.request_id).ok_or(BadField("request.request_id"))?,
        client: ClientId::parse(&p.client).map_err(|_| BadField("request.client"))?,
        key: KeyName::parse(&p.key).map_err(|_| BadField("request.key"))?,
        intent_digest: digest(&p.intent_digest, "request.intent_digest")?,
        bundle: digest(&p.bundle_digest, "request.bundle_digest")?,
        summary: p.summary,
        summary_digest: digest(&p.summary_digest, "request.summary_digest")?,
        expires_at: UnixMillis(p.expires_at_ms),
        owner: NodeName::parse(&p.owner).map_err(|_| BadField("request.owner"))?,
        signers: p.signers,
        state: p.state,
        reason: super::non_empty(p.reason),
        limit: super::non_empty(p.limit),
        room_at: (p.room_at_ms > 0).then_some(UnixMillis(p.room_at_ms)),
        needs: p.needs.into_iter().map(|need| need.paths.into_iter().map(path).collect()).collect(),
        said: approvals(p.said)?,
        approvers: p.approvers.into_iter().map(approver).collect::<Result<_, _>>()?,
        initiators: p.initiators.into_iter().map(approver).collect::<Result<_, _>>()?,
    })
}

pub(crate) fn pending_details(mut p: Option<v1::PendingRequest>) -> Result<PendingDetails, BadField> {
    let unsigned_facts = p.as_mut().map(|p| std::mem::take(&mut p.unsigned_facts)).unwrap_or_default();
    let reasons = p.as_mut().and_then(|p| p.reasons.take()).map(approval_reasons::reasons);
    Ok(PendingDetails { request: pending(p)?, unsigned_facts, reasons })
}

pub(crate) fn approvals(all: Vec<v1::PersonSaid>) -> Result<Vec<ApprovalInfo>, BadField> {
    let one = |s: v1::PersonSaid| {
        let person = ApproverName::parse(&s.person).map_err(|_| BadField("said.person"))?;
        let key = super::non_empty(s.key).map(|key| VerifyingKey::parse(&key)).transpose();
        Ok(ApprovalInfo {
            person,
            verdict: s.verdict,
            at: UnixMillis(s.at_ms),
            key: key.map_err(|_| BadField("said.key"))?,
        })
    };
    all.into_iter().map(one).collect()
}

fn path(p: v1::ApprovalPath) -> PathInfo {
    let quorums = |all: Vec<v1::GroupQuorum>| all.into_iter().map(|q| (q.group, q.persons)).collect();
    PathInfo { rule: p.rule, needed: quorums(p.needed), missing: quorums(p.missing) }
}

fn approver(a: v1::Approver) -> Result<(ApproverName, Vec<VerifyingKey>), BadField> {
    let person = ApproverName::parse(&a.person).map_err(|_| BadField("approvers.person"))?;
    let keys = a.keys.iter().map(|key| VerifyingKey::parse(key)).collect::<Result<_, _>>();
    Ok((person, keys.map_err(|_| BadField("approvers.keys"))?))
}
