//! Proposes, activates and vetoes policy bundles, and queries their decisions on requests.
//!
//! A *draft* here is a candidate bundle that is evaluated without being proposed.

use crate::channel::TimedChannel;
use crate::client::Client;
use crate::content::{SUMMARY_MAX_BYTES, upload};
use crate::error::ClientError;
use crate::liveness::ProbeTimeouts;
use crate::params::SignedIntent;
use crate::response::{
    self, BadField, ChangeInfo, EvaluationInfo, ExplanationInfo, PolicyInfo, ProposalInfo, Proposed, ReplayCounts,
    ReplayedChange, VetoedBundle,
};
use crate::timeouts::{QUORUM_CALL, READ, SIGN, Timeouts};
use std::time::Duration;
use tally_domain::{Action, RequestId, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::policy_service_client::PolicyServiceClient;
use tally_proto::v1::replay_response::Part;
use tokio::time::timeout;

/// Maximum response size, enough for a whole bundle. It is set explicitly so as not to depend on the transport's
/// default.
const MESSAGE_MAX_BYTES: usize = 17 * 1024 * 1024;

/// A call that transfers or loads a whole bundle. The largest takes half a minute over a link of 5 Mbit/s.
const WHOLE_BUNDLE: Timeouts = Timeouts::new(45, 45, ProbeTimeouts::DEFAULT);

/// Who signed a bundle, and how it differs from its predecessor.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct BundleDetails {
    /// The names of the admins who signed.
    pub signed_by: Vec<String>,
    /// The changes. Empty for a renewal, and for a cluster's first bundle.
    pub changes: Vec<ChangeInfo>,
}

/// Timeout for the next message of a replay. The node scans its audit log between messages.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

fn service(channel: TimedChannel) -> PolicyServiceClient<TimedChannel> {
    PolicyServiceClient::new(channel).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

impl Client {
    /// The policy bundle in force at the first node that answers.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn policy(&self) -> Result<PolicyInfo, ClientError> {
        let send = |c, r: v1::GetActiveRequest| async move { service(c).get_active(r).await };
        self.call(READ, v1::GetActiveRequest { whole: false }, send, response::policy).await
    }

    /// Returns the complete active signed bundle, or `None` if the node's policy is an unsigned directory.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn signed_policy(&self) -> Result<Option<Vec<u8>>, ClientError> {
        let send = |c, r: v1::GetActiveRequest| async move { service(c).get_active(r).await };
        let read = |r: v1::GetActiveResponse| Ok((!r.bundle.is_empty()).then_some(r.bundle));
        self.call(WHOLE_BUNDLE, v1::GetActiveRequest { whole: true }, send, read).await
    }

    /// Proposes a signed bundle as the successor of the active one.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn propose(&self, bundle: Vec<u8>) -> Result<Proposed, ClientError> {
        let send = |c, r: v1::ProposeRequest| async move { service(c).propose(r).await };
        self.call(WHOLE_BUNDLE, v1::ProposeRequest { bundle }, send, response::proposed).await
    }

    /// Asks the nodes to vote for a bundle whose time lock has expired.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn activate(&self, version: u64) -> Result<ProposalInfo, ClientError> {
        let send = |c, r: v1::ActivateRequest| async move { service(c).activate(r).await };
        let read = |r: v1::ActivateResponse| response::proposal(r.proposal);
        self.call(QUORUM_CALL, v1::ActivateRequest { version }, send, read).await
    }

    /// Vetoes a bundle at the first node that responds. That node announces the veto to the others.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn veto(&self, intent: &SignedIntent) -> Result<VetoedBundle, ClientError> {
        let request = v1::VetoRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::VetoRequest| async move { service(c).veto(r).await };
        self.call(QUORUM_CALL, request, send, response::vetoed).await
    }

    /// Returns all bundles known to the first node that responds, ordered by version.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn policy_history(&self) -> Result<Vec<ProposalInfo>, ClientError> {
        let send = |c, r: v1::HistoryRequest| async move {
            service(c).max_decoding_message_size(response::LIST_MAX_BYTES).history(r).await
        };
        self.call(READ, v1::HistoryRequest::default(), send, response::history).await
    }

    /// Returns the signers and the changes of one bundle. `None` if the node does not have its predecessor, or runs
    /// version 0.2 or earlier.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn policy_details(&self, version: u64) -> Result<Option<BundleDetails>, ClientError> {
        let send = |c, r: v1::HistoryRequest| async move { service(c).history(r).await };
        let change = |c: v1::Change| ChangeInfo { direction: c.direction, file: c.file, item: c.item, words: c.words };
        let read = |r: v1::HistoryResponse| {
            let details =
                r.details.map(|details| (details.signed_by, details.changes.into_iter().map(change).collect()));
            Ok(details.map(|(signed_by, changes)| BundleDetails { signed_by, changes }))
        };
        self.call(WHOLE_BUNDLE, v1::HistoryRequest { details_of_version: version }, send, read).await
    }

    /// Simulates the decision of a draft, or of the active bundle, on an intent. The intent's signature is not sent.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn simulate(&self, intent: &SignedIntent, draft: Option<Vec<u8>>) -> Result<EvaluationInfo, ClientError> {
        let request = v1::SimulateRequest { intent: intent.intent().to_bytes(), draft: draft.unwrap_or_default() };
        let send = |c, r: v1::SimulateRequest| async move {
            upload(&c, intent.intent()).await?;
            service(c).max_decoding_message_size(SUMMARY_MAX_BYTES).simulate(r).await
        };
        // Even content that fits into an intent can have hundreds of payments and addresses to derive.
        let timeouts = if intent.intent().action == Action::Sign || !request.draft.is_empty() { SIGN } else { READ };
        self.call(timeouts, request, send, |r: v1::SimulateResponse| response::evaluation(r.judgement)).await
    }

    /// Explains the decision on a request, as made by the first node that responds.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn explain(&self, id: RequestId) -> Result<ExplanationInfo, ClientError> {
        let tenant = self.profile().tenant.to_string();
        let request = v1::ExplainRequest { tenant, request_id: id.0.to_vec() };
        let send = |c, r: v1::ExplainRequest| async move {
            service(c).max_decoding_message_size(SUMMARY_MAX_BYTES).explain(r).await
        };
        self.call(READ, request, send, response::explanation).await
    }

    /// Replays the requests in the first endpoint's audit log against a draft. Passes each request whose decision would
    /// change to `on_change`, and returns the counts. There is no retry or failover.
    ///
    /// # Errors
    /// [`ClientError`]. `on_change` may already have received some changes.
    pub async fn replay(
        &self,
        draft: Vec<u8>,
        since: UnixMillis,
        mut on_change: impl FnMut(ReplayedChange),
    ) -> Result<ReplayCounts, ClientError> {
        let Some(link) = self.first_link() else { return Ok(ReplayCounts::default()) };
        let status = |s: tonic::Status| ClientError::from_status(&link.endpoint, &s);
        let mut service = PolicyServiceClient::new(link.channel()).max_decoding_message_size(MESSAGE_MAX_BYTES);
        let opening = service.replay(v1::ReplayRequest { draft, since_ms: since.0 });
        let opened = timeout(MESSAGE_TIMEOUT, opening).await.map_err(|_| link.deadline_error())?;
        let mut parts = opened.map_err(status)?.into_inner();
        loop {
            let part =
                timeout(MESSAGE_TIMEOUT, parts.message()).await.map_err(|_| link.deadline_error())?.map_err(status)?;
            match part.and_then(|part| part.part) {
                Some(Part::Change(change)) => {
                    on_change(response::replayed(change).map_err(|BadField(field)| link.invalid_field(field))?);
                }
                Some(Part::Counts(counts)) => return Ok(response::counts(counts)),
                None => return Err(link.invalid_field("part")),
            }
        }
    }
}
