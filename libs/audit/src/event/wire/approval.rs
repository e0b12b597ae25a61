//! The protobuf form of a request that is pending approval.

use super::{parse_digest, parse_node, parse_request_id, parse_tenant};
use crate::event::{ApprovalPending, BadLogEntry};
use crate::schema::ApprovalPendingBody;
use tally_domain::{ApproverName, UnixMillis};

impl From<&ApprovalPending> for ApprovalPendingBody {
    fn from(pending: &ApprovalPending) -> Self {
        Self {
            tenant: pending.tenant.as_str().into(),
            request_id: pending.request_id.0.to_vec(),
            intent_digest: pending.intent_digest.0.to_vec(),
            bundle: pending.bundle.0.to_vec(),
            summary_digest: pending.summary_digest.0.to_vec(),
            owner: pending.leader.as_str().into(),
            expires_at_ms: pending.expires_at.0,
            approved_by: pending.approved_by.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<ApprovalPendingBody> for ApprovalPending {
    type Error = BadLogEntry;

    fn try_from(pending: ApprovalPendingBody) -> Result<Self, BadLogEntry> {
        let approver = |name: &String| ApproverName::parse(name).map_err(|_| BadLogEntry::Field("approved_by"));
        Ok(Self {
            tenant: parse_tenant(&pending.tenant)?,
            request_id: parse_request_id(&pending.request_id)?,
            intent_digest: parse_digest("intent_digest", &pending.intent_digest)?,
            bundle: parse_digest("bundle", &pending.bundle)?,
            summary_digest: parse_digest("summary_digest", &pending.summary_digest)?,
            leader: parse_node("owner", &pending.owner)?,
            expires_at: UnixMillis(pending.expires_at_ms),
            approved_by: pending.approved_by.iter().map(approver).collect::<Result<_, _>>()?,
        })
    }
}
