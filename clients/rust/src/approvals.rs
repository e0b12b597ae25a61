//! Requests that are pending approval, and submitting approvals and rejections.

use crate::client::Client;
use crate::content::SUMMARY_MAX_BYTES;
use crate::error::ClientError;
use crate::response::{self, PendingDetails, PendingInfo};
use crate::timeouts::READ;
use tally_domain::RequestId;
use tally_domain::dsse::{Envelope, VerifyingKey};
use tally_proto::v1;
use tally_proto::v1::approval_service_client::ApprovalServiceClient;

impl Client {
    /// Returns the tenant's pending requests from the first node that responds.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn pending(&self) -> Result<Vec<PendingInfo>, ClientError> {
        self.list(false).await
    }

    /// Like [`Client::pending`], but also returns the last thousand expired requests.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn pending_and_ended(&self) -> Result<Vec<PendingInfo>, ClientError> {
        self.list(true).await
    }

    async fn list(&self, ended: bool) -> Result<Vec<PendingInfo>, ClientError> {
        let request = v1::ListPendingRequest { tenant: self.profile().tenant.to_string(), ended };
        let send = |c, r: v1::ListPendingRequest| async move { ApprovalServiceClient::new(c).list_pending(r).await };
        self.call(READ, request, send, |r| r.requests.into_iter().map(|p| response::pending(Some(p))).collect()).await
    }

    /// Returns a request as decoded by the first node that responds. Before you show it to an approver, query every
    /// node, and show it only if they agree.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn summary(&self, id: RequestId) -> Result<PendingInfo, ClientError> {
        self.get_summary(id, false, None).await.map(|details| details.request)
    }

    /// Like [`Client::summary`], with the facts that the summary of an older edition lacks.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn pending_details(&self, id: RequestId) -> Result<PendingDetails, ClientError> {
        self.get_summary(id, true, None).await
    }

    /// Like [`Client::summary`], for an approver who wants to reject the request. The approvers include the owner of
    /// `key` if they were asked earlier, whatever the policy decides now. Nodes before version 0.5 do not add them.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn summary_for_rejection(&self, id: RequestId, key: &VerifyingKey) -> Result<PendingInfo, ClientError> {
        self.get_summary(id, false, Some(key)).await.map(|details| details.request)
    }

    async fn get_summary(
        &self,
        id: RequestId,
        with_unsigned_facts: bool,
        rejecting_key: Option<&VerifyingKey>,
    ) -> Result<PendingDetails, ClientError> {
        let rejecting_key = rejecting_key.map(ToString::to_string).unwrap_or_default();
        let tenant = self.profile().tenant.to_string();
        let request = v1::GetSummaryRequest { tenant, request_id: id.0.to_vec(), with_unsigned_facts, rejecting_key };
        let send = |c, r: v1::GetSummaryRequest| async move {
            ApprovalServiceClient::new(c).max_decoding_message_size(SUMMARY_MAX_BYTES).get_summary(r).await
        };
        self.call(READ, request, send, |r| response::pending_details(r.request)).await
    }

    /// Sends a signed approval or rejection to the first node that responds, which forwards it to the others. The call
    /// is idempotent.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn submit_approval(&self, approval: &Envelope) -> Result<PendingInfo, ClientError> {
        let request = v1::SubmitApprovalRequest { approval: Some(crate::params::to_wire(approval)) };
        let send = |c, r: v1::SubmitApprovalRequest| async move {
            ApprovalServiceClient::new(c).max_decoding_message_size(SUMMARY_MAX_BYTES).submit_approval(r).await
        };
        self.call(READ, request, send, |r| response::pending(r.request)).await
    }
}
