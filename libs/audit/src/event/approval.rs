//! The event for a request that is pending approval.

use tally_domain::{ApproverName, Digest, NodeName, RequestId, Tenant, UnixMillis};

/// This node holds a request until it has enough approvals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalPending {
    pub tenant: Tenant,
    pub request_id: RequestId,
    pub intent_digest: Digest,
    /// The policy bundle that requires the approvals.
    pub bundle: Digest,
    /// Digest of the summary that this node shows; an approval must sign it.
    pub summary_digest: Digest,
    /// The node that received the request from the client. It leads the request once it is approved.
    pub leader: NodeName,
    /// When the request expires: with its intent, or earlier with its final approval.
    pub expires_at: UnixMillis,
    /// The approvers whose earlier approvals count under this bundle. Empty before edition 3.
    pub approved_by: Vec<ApproverName>,
}
