//! Cancelling a request.

use crate::client::{Client, has_reason};
use crate::error::ClientError;
use crate::response::{self, RequestInfo};
use crate::timeouts::READ;
use futures_util::future::join_all;
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::{ActionKind, Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;

/// A node confirms a peer's cancellation of another intent under the same ID only after it has stored one of its own
/// intent. That takes a second round.
const ROUNDS: usize = 2;

impl Client {
    /// Cancels one of this client's own requests, such as one to sign or reveal. Once this succeeds, the request can
    /// never be signed. The call is idempotent.
    ///
    /// Every node that answers cancels the intent that it holds under this ID, and asks its peers for their promises.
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
        let cancellations = Box::pin(self.cancellations(id)).await?;
        let mut round = 1;
        loop {
            let calls: Vec<_> = cancellations.iter().map(|(node, signed)| node.send_cancellation(signed)).collect();
            match combine(join_all(calls).await) {
                Err(error) if error.is_transient() && round < ROUNDS => round += 1,
                outcome => return outcome,
            }
        }
    }

    /// Each node that answers, with the cancellation to send to it.
    async fn cancellations(&self, id: RequestId) -> Result<Vec<(Self, Envelope)>, ClientError> {
        let look_up = |node: Self| async move { (node.request(id).await, node) };
        let views = join_all(self.each_node().map(look_up).collect::<Vec<_>>()).await;

        let mut cancellations = Vec::new();
        let mut unaware = Vec::new();
        for (view, node) in views {
            match view.and_then(|request| self.cancellation(&request)) {
                Ok(signed) => cancellations.push((node, signed)),
                Err(error) if has_reason(&error, Reason::RequestNotFound) => unaware.push(node),
                Err(_) => {}
            }
        }

        let Some((_, known)) = cancellations.first().cloned() else {
            // This says why there is nothing to cancel, unless the request has arrived meanwhile.
            let request = self.find_request(id).await?;
            return Ok(vec![(self.clone(), self.cancellation(&request)?)]);
        };
        cancellations.extend(unaware.into_iter().map(|node| (node, known.clone())));
        Ok(cancellations)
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

/// Combines the nodes' outcomes. The client may pay again after a success, so one node cannot claim it against another.
fn combine(outcomes: Vec<Result<RequestInfo, ClientError>>) -> Result<RequestInfo, ClientError> {
    let mut confirmations = Vec::new();
    let mut doubts = Vec::new();
    let mut failure = None;
    for outcome in outcomes {
        match outcome {
            Ok(request) => confirmations.push(request),
            Err(error) if has_reason(&error, Reason::AlreadySigned) => return Err(error),
            Err(error) if has_reason(&error, Reason::InDoubt) => doubts.push(error),
            Err(error) => failure = failure.or(Some(error)),
        }
    }

    let is_confirmed = confirmations.len() > doubts.len();
    let error = doubts.into_iter().next().or(failure);
    let cancelled = confirmations.into_iter().next().filter(|_| is_confirmed);
    cancelled.ok_or_else(|| error.unwrap_or_else(|| ClientError::Deadline { endpoint: "the cluster".into() }))
}
