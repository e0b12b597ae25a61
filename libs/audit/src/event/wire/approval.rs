//! The protobuf form of a request that is pending approval.

use super::{digest, node, request_id, tenant};
use crate::event::{ApprovalPending, BadLogEntry};
use crate::schema::ApprovalPendingBody;
use tally_domain::UnixMillis;

impl From<&ApprovalPending> for ApprovalPendingBody {
    fn from(w: &ApprovalPending) -> Self {
        Self {
            tenant: w.tenant.as_str().into(),
            request_id: w.request_id.0.to_vec(),
            intent_digest: w.intent_digest.0.to_vec(),
            bundle: w.bundle.0.to_vec(),
            summary_digest: w.summary_digest.0.to_vec(),
            owner: w.owner.as_str().into(),
            expires_at_ms: w.expires_at.0,
        }
    }
}

impl TryFrom<ApprovalPendingBody> for ApprovalPending {
    type Error = BadLogEntry;

    fn try_from(w: ApprovalPendingBody) -> Result<Self, BadLogEntry> {
        Ok(Self {
            tenant: tenant(&w.tenant)?,
            request_id: request_id(&w.request_id)?,
            intent_digest: digest("intent_digest", &w.intent_digest)?,
            bundle: digest("bundle", &w.bundle)?,
            summary_digest: digest("summary_digest", &w.summary_digest)?,
            owner: node("owner", &w.owner)?,
            expires_at: UnixMillis(w.expires_at_ms),
        })
    }
}
