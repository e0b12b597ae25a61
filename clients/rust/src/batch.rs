//! Many signatures over one stream.

use crate::answer::{self, BadField, Signed};
use crate::channel::Link;
use crate::client::Client;
use crate::error::ClientError;
use crate::order::SealedIntent;
use crate::pulse::Patience;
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
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The outcome of one intent.
type OneOutcome = Result<Signed, ClientError>;

impl Client {
    /// Signs many intents, as [`Client::batch_sign_each`]. The answers are in the order of the intents.
    pub async fn batch_sign(&self, intents: &[SealedIntent]) -> Vec<Result<Signed, ClientError>> {
        let mut outcomes: Vec<_> = intents.iter().map(|_| None).collect();
        let keep = |at: usize, outcome| {
            if let Some(kept) = outcomes.get_mut(at) {
                *kept = Some(outcome);
            }
        };
        self.batch_sign_each(intents, keep).await;
        outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(|| Err(nobody()))).collect()
    }

    /// Signs many intents over one stream to the first node, and fails over to the next node if the stream breaks.
    /// Remaining intents are then sent one by one with [`Client::sign`]. If no node can answer one of those, the rest
    /// are not sent.
    ///
    /// Each outcome is passed to `take` as soon as it arrives, with the index of its intent.
    pub async fn batch_sign_each(&self, intents: &[SealedIntent], mut take: impl FnMut(usize, OneOutcome)) {
        let mut open: BTreeSet<usize> = (0..intents.len()).collect();
        for link in self.in_order() {
            if open.is_empty() || self.stream(link, intents, &mut open, &mut take).await.is_ok() {
                break;
            }
        }
        let mut down = false;
        for at in open {
            let Some(intent) = intents.get(at) else { continue };
            let outcome = if down { Err(nobody()) } else { self.sign(intent).await };
            down |= outcome.as_ref().is_err_and(ClientError::is_transient);
            take(at, outcome);
        }
    }

    /// Streams the open intents to one node. A response closes its intent, unless another node could respond
    /// differently.
    async fn stream(
        &self,
        link: &Link,
        intents: &[SealedIntent],
        open: &mut BTreeSet<usize>,
        take: &mut impl FnMut(usize, OneOutcome),
    ) -> Result<(), ClientError> {
        let broken = |status: Status| ClientError::from_status(&link.endpoint, &status);
        // Detached content has to be sent first, so those intents stay open for `sign`.
        let is_whole = |at: &usize| intents.get(*at).is_some_and(|sealed| sealed.intent().detached.is_none());
        let sent: Vec<usize> = open.iter().copied().filter(is_whole).collect();
        let sealed = sent.iter().filter_map(|at| intents.get(*at));
        let requests: Vec<_> = sealed.map(|i| v1::BatchSignRequest { intent: Some(i.to_wire()) }).collect();
        let mut service = SigningServiceClient::new(link.channel.clone());
        let opened = self.answered(link, Patience::USUAL, service.batch_sign(tokio_stream::iter(requests))).await?;
        let mut answers = opened.map_err(broken)?.into_inner();
        loop {
            // Wait longer than usual. A node that is processing many requests is busy, and another node would have to
            // restart them all.
            let answer = self.answered(link, Patience::LONG, answers.message()).await?;
            let Some(answer) = answer.map_err(broken)? else { return Ok(()) };
            let at = usize::try_from(answer.index).ok().and_then(|index| sent.get(index));
            let at = *at.ok_or_else(|| link.wrong("index"))?;
            let outcome = match answer.outcome {
                Some(Outcome::Signed(signed)) => answer::signed(signed).map_err(|BadField(field)| link.wrong(field)),
                Some(Outcome::Failure(failure)) => Err(failed(link, failure)),
                None => Err(link.wrong("outcome")),
            };
            if !is_open(&outcome) && open.remove(&at) {
                take(at, outcome);
            }
        }
    }

    /// Waits for the next response on a stream. Fails if the node times out or hangs.
    async fn answered<T>(
        &self,
        link: &Link,
        patience: Patience,
        answer: impl Future<Output = T>,
    ) -> Result<T, ClientError> {
        tokio::select! {
            biased;
            answer = timeout(ANSWER_TIMEOUT, answer) => answer.map_err(|_| link.deadline()),
            () = self.hangs(link, patience) => {
                self.note_hung(link);
                Err(link.deadline())
            }
        }
    }
}

/// The error for intents that were not sent.
fn nobody() -> ClientError {
    ClientError::Deadline { endpoint: "the cluster".into() }
}

/// Returns whether another node might respond differently.
fn is_open(outcome: &OneOutcome) -> bool {
    let elsewhere = |e: &ClientError| e.refused().is_some_and(|r| matches!(r.reason, Reason::HomeNode));
    outcome.as_ref().is_err_and(|e| e.is_transient() || e.retry_after().is_some() || elsewhere(e))
}

/// Converts a stream failure to the error that a single call would return.
fn failed(link: &Link, f: v1::SignFailure) -> ClientError {
    let metadata: HashMap<_, _> = f.metadata.into_iter().map(|detail| (detail.name, detail.value)).collect();
    let mut details = ErrorDetails::with_error_info(f.reason, ERROR_DOMAIN, metadata);
    if f.retry_after_ms > 0 {
        details.set_retry_info(Some(Duration::from_millis(f.retry_after_ms)));
    }
    ClientError::from_status(&link.endpoint, &Status::with_error_details(Code::from(f.code), f.message, details))
}
