//! Many signatures over one stream.

use crate::channel::Link;
use crate::client::Client;
use crate::content::SUMMARY_MAX_BYTES;
use crate::error::ClientError;
use crate::liveness::ProbeTimeouts;
use crate::params::SignedIntent;
use crate::response::{self, BadField, Signed};
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tally_domain::Reason;
use tally_domain::reason::ERROR_DOMAIN;
use tally_proto::v1;
use tally_proto::v1::batch_sign_response::Outcome;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use tokio::time::timeout;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// Timeout for the next response. A node never takes longer for a request that it is processing.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The outcome of one intent.
type IntentResult = Result<Signed, ClientError>;

impl Client {
    /// Signs many intents, as [`Client::batch_sign_each`]. The answers are in the order of the intents.
    ///
    /// # Examples
    /// ```
    /// # async fn example(client: tally_client::Client, intents: Vec<tally_client::SignedIntent>)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// for (intent, result) in intents.iter().zip(client.batch_sign(&intents).await) {
    ///     if let Err(error) = result {
    ///         eprintln!("{}: {error}", intent.request_id());
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn batch_sign(&self, intents: &[SignedIntent]) -> Vec<Result<Signed, ClientError>> {
        let mut outcomes: Vec<_> = intents.iter().map(|_| None).collect();
        let store = |position: usize, outcome| {
            if let Some(slot) = outcomes.get_mut(position) {
                *slot = Some(outcome);
            }
        };
        self.batch_sign_each(intents, store).await;
        outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(|| Err(not_sent_error()))).collect()
    }

    /// Signs many intents over one stream to the first node, and fails over to the next node if the stream breaks.
    /// Remaining intents are then sent one by one with [`Client::sign`]. If no node can answer one of those, the rest
    /// are not sent.
    ///
    /// Each outcome is passed to `on_outcome` as soon as it arrives, with the index of its intent.
    pub async fn batch_sign_each(&self, intents: &[SignedIntent], mut on_outcome: impl FnMut(usize, IntentResult)) {
        let mut unanswered: BTreeSet<usize> = (0..intents.len()).collect();
        let mut may_skip = self.endpoints().count() > 1;
        for link in self.links_in_call_order() {
            if unanswered.is_empty() {
                break;
            }
            tokio::select! {
                outcome = self.stream(link, intents, &mut unanswered, &mut on_outcome) => if outcome.is_ok() {
                    break;
                },
                () = crate::liveness::detect_disk_stall(link), if may_skip => {
                    may_skip = false;
                    self.mark_hung(link);
                }
            }
        }
        let mut is_cluster_down = false;
        for position in unanswered {
            let Some(intent) = intents.get(position) else { continue };
            let outcome = if is_cluster_down { Err(not_sent_error()) } else { self.sign(intent).await };
            is_cluster_down |= outcome.as_ref().is_err_and(ClientError::is_transient);
            on_outcome(position, outcome);
        }
    }

    /// Streams the intents whose indices are in `unanswered` to one node. Each response removes its index from
    /// `unanswered`, unless it is an error that a retry at another node might avoid.
    async fn stream(
        &self,
        link: &Link,
        intents: &[SignedIntent],
        unanswered: &mut BTreeSet<usize>,
        on_outcome: &mut impl FnMut(usize, IntentResult),
    ) -> Result<(), ClientError> {
        let to_error = |status: Status| ClientError::from_status(&link.endpoint, &status);
        // Detached content has to be sent first, so those intents are left for `Client::sign` to send one by one.
        let is_inline =
            |position: &usize| intents.get(*position).is_some_and(|signed| signed.intent().detached.is_none());
        let sent: Vec<usize> = unanswered.iter().copied().filter(is_inline).collect();
        let signed = sent.iter().filter_map(|position| intents.get(*position));
        let requests: Vec<_> = signed.map(|i| v1::BatchSignRequest { intent: Some(i.to_wire()) }).collect();
        let mut service = SigningServiceClient::new(link.channel()).max_decoding_message_size(SUMMARY_MAX_BYTES);
        let opened =
            self.await_response(link, ProbeTimeouts::DEFAULT, service.batch_sign(tokio_stream::iter(requests))).await?;
        let mut responses = opened.map_err(to_error)?.into_inner();
        loop {
            // Wait longer than usual. A node that is processing many requests is busy, and another node would have to
            // restart them all.
            let response = self.await_response(link, ProbeTimeouts::LONG, responses.message()).await?;
            let Some(response) = response.map_err(to_error)? else { return Ok(()) };
            let position = usize::try_from(response.index).ok().and_then(|index| sent.get(index));
            let position = *position.ok_or_else(|| link.invalid_field("index"))?;
            let outcome = match response.outcome {
                Some(Outcome::Signed(signed)) => {
                    response::signed(signed).map_err(|BadField(field)| link.invalid_field(field))
                }
                Some(Outcome::Failure(failure)) => Err(failure_to_error(link, failure)),
                None => Err(link.invalid_field("outcome")),
            };
            if !is_retriable(&outcome) && unanswered.remove(&position) {
                on_outcome(position, outcome);
            }
        }
    }

    /// Waits for the next response on a stream. Fails if the node times out or hangs.
    async fn await_response<T>(
        &self,
        link: &Link,
        timeouts: ProbeTimeouts,
        response: impl Future<Output = T>,
    ) -> Result<T, ClientError> {
        tokio::select! {
            biased;
            response = timeout(RESPONSE_TIMEOUT, response) => response.map_err(|_| link.deadline_error()),
            () = self.detect_hang(link, timeouts) => {
                self.mark_hung(link);
                Err(link.deadline_error())
            }
        }
    }
}

/// The error for intents that were not sent.
fn not_sent_error() -> ClientError {
    ClientError::Deadline { endpoint: "the cluster".into() }
}

/// Returns whether another node might respond differently.
fn is_retriable(outcome: &IntentResult) -> bool {
    let is_redirect = |e: &ClientError| e.refused().is_some_and(|r| matches!(r.reason, Reason::HomeNode));
    outcome.as_ref().is_err_and(|e| e.is_transient() || e.retry_after().is_some() || is_redirect(e))
}

/// Converts a stream failure to the error that a single call would return.
fn failure_to_error(link: &Link, f: v1::SignFailure) -> ClientError {
    let metadata: HashMap<_, _> = f.metadata.into_iter().map(|detail| (detail.name, detail.value)).collect();
    let mut details = ErrorDetails::with_error_info(f.reason, ERROR_DOMAIN, metadata);
    if f.retry_after_ms > 0 {
        details.set_retry_info(Some(Duration::from_millis(f.retry_after_ms)));
    }
    ClientError::from_status(&link.endpoint, &Status::with_error_details(Code::from(f.code), f.message, details))
}
