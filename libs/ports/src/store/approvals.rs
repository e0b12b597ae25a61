//! Writes and rows for requests that are pending approval, and for approvers' verdicts on them.
//!
//! An "ended" request is one that expired while it was pending approval, or after an approver had rejected it.

use super::StoreError;
use tally_domain::approval::Verdict;
use tally_domain::digest::Digest;
use tally_domain::ids::{ApproverName, NodeName, RequestId, Tenant};
use tally_domain::time::UnixMillis;

/// Maximum number of ended requests that are retained per tenant for review.
pub const EXPIRED_RETAINED_MAX: u32 = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApprovalWrite {
    /// Marks a request as pending approval. Its ID must be reserved. Repeating the write replaces the summary and the
    /// bundle, and can make the expiry earlier but never later. It has no effect on a completed request.
    MarkPending(PendingApprovalRow),
    /// Stores an approver's verdict. An approval replaces that approver's earlier one. A rejection is final and denies
    /// the request. Any later approval fails with [`super::Conflict::Rejected`].
    Put(ApprovalRow),
    /// Ends a pending request that has been expired for longer than the tolerated clock skew. It is retained among its
    /// tenant's ended requests, up to [`EXPIRED_RETAINED_MAX`].
    End {
        tenant: Tenant,
        request: RequestId,
        /// The time of this write. The store treats a request as ended if its last write follows its expiry by that
        /// margin.
        at: UnixMillis,
    },
    /// Stores the client's cancellation, which is permanent. The request's ID must be reserved. If repeated, the first
    /// cancellation is retained. Fails with [`super::Conflict::Completed`] after completion.
    Cancel(CancellationRow),
    /// A precondition that writes nothing. The write batch fails with [`super::Conflict::Rejected`] or
    /// [`super::Conflict::Cancelled`] if the request was rejected or cancelled.
    NotRejected { tenant: Tenant, request: RequestId },
}

/// A request that is pending approval, or that an approver has rejected and that has not expired yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingApprovalRow {
    pub tenant: Tenant,
    pub request: RequestId,
    /// Encoded envelope of the client's intent.
    pub intent: Vec<u8>,
    /// The node that the client called, as far as this node knows. It leads the request once there are enough
    /// approvals.
    pub leader: NodeName,
    /// The bundle under which this node last evaluated it.
    pub bundle: Digest,
    /// Digest of the approval summary that this node shows under that bundle.
    pub summary_digest: Digest,
    /// When the request expires: with its intent, or earlier with its final approval.
    pub expires_at: UnixMillis,
    /// The time at which this node stored the row.
    pub at: UnixMillis,
}

/// An approver's verdict on a request. This node verified its signature on receipt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalRow {
    pub tenant: Tenant,
    pub request: RequestId,
    pub approver: ApproverName,
    pub verdict: Verdict,
    pub envelope: Vec<u8>,
    /// The time at which this node stored the row.
    pub at: UnixMillis,
}

/// A client's cancellation of a request. This node verified its signature on receipt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CancellationRow {
    pub tenant: Tenant,
    pub request: RequestId,
    pub envelope: Vec<u8>,
    /// The time at which this node stored the row.
    pub at: UnixMillis,
}

/// Reads of stored approvals and cancellations.
pub trait Approvals {
    /// One request that is pending approval.
    ///
    /// # Errors
    /// [`StoreError`], here and below.
    fn pending_approval(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<PendingApprovalRow>, StoreError>;

    /// All requests that are pending approval, earliest expiry first.
    ///
    /// # Errors
    /// [`StoreError`].
    fn pending_approvals(&self) -> Result<Vec<PendingApprovalRow>, StoreError>;

    /// A tenant's ended requests, most recent first.
    ///
    /// # Errors
    /// [`StoreError`].
    fn expired_approvals(&self, tenant: &Tenant) -> Result<Vec<PendingApprovalRow>, StoreError>;

    /// The verdicts on a request, ordered by approver.
    ///
    /// # Errors
    /// [`StoreError`].
    fn approvals(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<ApprovalRow>, StoreError>;

    /// The request's cancellation, if any.
    ///
    /// # Errors
    /// [`StoreError`].
    fn cancellation(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<CancellationRow>, StoreError>;
}
