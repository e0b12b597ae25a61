//! Cancelling a request.

use crate::client::{Client, has_reason};
use crate::error::ClientError;
use crate::response::{self, RequestInfo};
use crate::retry::RetryPlan;
use crate::timeouts::READ;
use futures_util::future::join_all;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::{ActionKind, ExactReason, Reason, RequestId, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;

/// A node confirms a peer's cancellation of another intent under the same ID only after it has stored one of its own
/// intent. That takes a second round, and a third outlasts a short outage.
const ROUNDS: u32 = 3;

/// The number of confirmations that outweigh a refusal. One alone could be a lie.
const CONFIRMATIONS: usize = 2;

/// The cancellation of one intent, and the nodes that get it.
struct Target {
    signed: Envelope,
    nodes: Vec<Client>,
}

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
        let targets = Box::pin(self.targets(id)).await?;
        let mut plan = RetryPlan::new(1, ROUNDS);
        let mut outcome = Err(no_answer());
        while outcome.as_ref().is_err_and(ClientError::is_transient)
            && let Some(round) = plan.next(getrandom::u32().map_err(|_| ClientError::Randomness)?)
        {
            tokio::time::sleep(round.pause).await;
            let outcomes = join_all(targets.iter().map(Target::send).collect::<Vec<_>>()).await;
            // Each intent under the ID must be cancelled.
            outcome = outcomes.into_iter().min_by_key(Result::is_ok).unwrap_or(outcome);
        }
        outcome
    }

    /// Cancels a forward at its home node. `first_attempt` is when the request ID was first used. Unlike
    /// [`Client::cancel_request`], this can succeed within a day of that node's restore.
    ///
    /// # Errors
    /// As [`Client::cancel_request`]; `FORWARD_IN_DOUBT` if the first attempt may predate a restore.
    pub async fn cancel_forward(&self, id: RequestId, first_attempt: UnixMillis) -> Result<RequestInfo, ClientError> {
        let request = Box::pin(self.find_request(id)).await?;
        let signed = self.profile().intent_key()?.seal(CANCELLATION_TYPE, self.cancellation(id, &request)?)?;
        self.find_home(&request.key).await?.call_cancel(&signed, Some(first_attempt.0)).await
    }

    /// The cancellations of the intents that nodes hold under an ID, with the most common one first.
    async fn targets(&self, id: RequestId) -> Result<Vec<Target>, ClientError> {
        let mut views = look_up(Self::distinct(self.each_node()), id).await;
        // A node that is only faster than the others must not decide alone.
        let patient = Self::distinct((0..).map_while(|index| self.pinned(index)));
        if views.iter().filter(|view| !view.as_ref().is_err_and(ClientError::is_transient)).count() < CONFIRMATIONS {
            views = look_up(patient.clone(), id).await;
        }

        let mut holders = BTreeMap::<_, Vec<Self>>::new();
        let mut unaware = Vec::new();
        for (view, node) in views.into_iter().zip(patient) {
            match view.and_then(|request| self.cancellation(id, &request)) {
                Ok(cancellation) => holders.entry(cancellation).or_default().push(node),
                Err(error) if has_reason(&error, Reason::RequestNotFound) => unaware.push(node),
                Err(_) => {}
            }
        }
        if holders.is_empty() {
            // This says why there is nothing to cancel, unless the request has arrived meanwhile.
            holders.insert(self.cancellation(id, &self.find_request(id).await?)?, vec![self.clone()]);
        }

        let mut targets = Vec::new();
        for (cancellation, nodes) in holders {
            targets.push(Target { signed: self.profile().intent_key()?.seal(CANCELLATION_TYPE, cancellation)?, nodes });
        }
        targets.sort_by_key(|target| Reverse(target.nodes.len()));
        if let Some(most_common) = targets.first_mut() {
            most_common.nodes.extend(unaware);
        }
        Ok(targets)
    }

    /// Of one client for each endpoint, omits those whose endpoint the profile repeats. A node must not confirm itself.
    fn distinct(nodes: impl Iterator<Item = Self>) -> Vec<Self> {
        let mut seen = BTreeSet::new();
        nodes.filter(|node| node.links.iter().all(|link| seen.insert(link.endpoint.clone()))).collect()
    }

    /// The encoded cancellation of a request. The ID is the caller's, or a node could have any request cancelled.
    fn cancellation(&self, id: RequestId, request: &RequestInfo) -> Result<Vec<u8>, ClientError> {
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
            request_id: id,
            intent_digest: request.intent_digest,
            key: request.key.clone(),
            action: action.category(),
        };
        Ok(cancellation.to_bytes())
    }

    /// Sends a cancellation to the first node that responds, which forwards it to the others.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn send_cancellation(&self, cancellation: &Envelope) -> Result<RequestInfo, ClientError> {
        self.call_cancel(cancellation, None).await
    }

    async fn call_cancel(
        &self,
        signed: &Envelope,
        first_attempt_at_ms: Option<u64>,
    ) -> Result<RequestInfo, ClientError> {
        let request =
            v1::CancelRequestRequest { cancellation: Some(crate::params::to_wire(signed)), first_attempt_at_ms };
        let send = |c, r: v1::CancelRequestRequest| async move { SigningServiceClient::new(c).cancel_request(r).await };
        self.call(READ, request, send, |r| response::request(r.request)).await
    }
}

impl Target {
    async fn send(&self) -> Result<RequestInfo, ClientError> {
        let calls: Vec<_> = self.nodes.iter().map(|node| node.send_cancellation(&self.signed)).collect();
        combine(join_all(calls).await)
    }
}

async fn look_up(nodes: Vec<Client>, id: RequestId) -> Vec<Result<RequestInfo, ClientError>> {
    let calls: Vec<_> = nodes.iter().map(|node| node.request(id)).collect();
    join_all(calls).await
}

fn no_answer() -> ClientError {
    ClientError::Deadline { endpoint: "the cluster".into() }
}

/// Combines the nodes' outcomes. The client may pay again after a success, so one node cannot claim it against another.
fn combine(outcomes: Vec<Result<RequestInfo, ClientError>>) -> Result<RequestInfo, ClientError> {
    let mut confirmations = Vec::new();
    let mut doubts = Vec::new();
    let mut refusal = None;
    let mut failure = None;
    for outcome in outcomes {
        match outcome {
            Ok(request) => confirmations.push(request),
            Err(error) if has_reason(&error, Reason::AlreadySigned) => return Err(error),
            // Only a home node answers this, and no other node can know better.
            Err(error) if error.is_exact(ExactReason::FORWARD_IN_DOUBT) => return Err(error),
            Err(error) if has_reason(&error, Reason::InDoubt) => doubts.push(error),
            Err(error) if !error.is_transient() => refusal = refusal.or(Some(error)),
            Err(error) => failure = failure.or(Some(error)),
        }
    }

    let outweighs_refusal = refusal.is_none() || confirmations.len() >= CONFIRMATIONS;
    let is_confirmed = confirmations.len() > doubts.len() && outweighs_refusal;
    let error = doubts.into_iter().next().or(refusal).or(failure);
    let cancelled = confirmations.into_iter().next().filter(|_| is_confirmed);
    cancelled.ok_or_else(|| error.unwrap_or_else(no_answer))
}
