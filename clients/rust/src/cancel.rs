//! Cancelling a request.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::{self, RequestInfo};
use crate::timeouts::READ;
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::{ActionKind, RequestId};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;

impl Client {
    /// Cancels one of this client's own requests, such as one to sign or reveal. Once this succeeds, the request can
    /// never be signed. The call is idempotent.
    ///
    /// # Errors
    /// [`ClientError`]. `ALREADY_SIGNED` means that it is too late. `IN_DOUBT` means that too few nodes responded, and
    /// the call should be retried.
    ///
    /// # Examples
    /// ```
    /// # async fn example(client: tally_client::Client, intent: tally_client::SignedIntent)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let request = client.cancel_request(intent.request_id()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn cancel_request(&self, id: RequestId) -> Result<RequestInfo, ClientError> {
        let request = self.find_request(id).await?;
        self.send_cancellation(&self.cancellation(&request)?).await
    }

    /// The signed cancellation of a request.
    fn cancellation(&self, request: &RequestInfo) -> Result<Envelope, ClientError> {
        let profile = self.profile();
        let not_cancellable = ClientError::Order {
            field: "action",
            want: "only a request of a kind that can require approval can be cancelled",
        };
        let action =
            ActionKind::parse(&request.action).filter(|action| action.is_cancellable()).ok_or(not_cancellable)?;
        let cancellation = Cancellation {
            cluster: profile.cluster.clone(),
            tenant: profile.tenant.clone(),
            client: profile.client.clone(),
            request_id: request.request_id,
            intent_digest: request.intent_digest,
            key: request.key.clone(),
            action: action.category(),
        };
        profile.intent_key()?.seal(CANCELLATION_TYPE, cancellation.to_bytes())
    }

    /// Sends a cancellation to the first node that responds, which forwards it to the others.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn send_cancellation(&self, cancellation: &Envelope) -> Result<RequestInfo, ClientError> {
        let request = v1::CancelRequestRequest { cancellation: Some(crate::params::to_wire(cancellation)) };
        let send = |c, r: v1::CancelRequestRequest| async move { SigningServiceClient::new(c).cancel_request(r).await };
        self.call(READ, request, send, |r| response::request(r.request)).await
    }
}
