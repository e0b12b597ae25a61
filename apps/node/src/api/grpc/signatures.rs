//! Signs single intents and streams of intents. Each streamed intent is handled like a separate call.

use super::refused;
use crate::features::bundle::gossip::retry_on_new_bundle;
use crate::features::sign;
use crate::lifecycle::stop_requested;
use crate::net::caller::Caller;
use crate::net::wire::reply::{retry_after_ms, status};
use crate::net::{deadline, wire};
use crate::node::Node;
use crate::pipeline::request::full_result;
use std::sync::Arc;
use tally_domain::{ClientId, Reason, SecretBytes};
use tally_proto::v1;
use tally_proto::v1::batch_sign_response::Outcome;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tonic_types::StatusExt as _;
use tracing::{Instrument as _, field};

/// Maximum concurrent intents per stream with the default slots. It is half of a node's concurrency limit, so that a batch
/// leaves capacity for other callers.
const CONCURRENT_MAX: usize = 16;

/// Leads one signing request in a separate task, so that a client disconnect does not interrupt the session.
pub async fn sign_one(
    node: &Arc<Node>,
    caller: ClientId,
    request: v1::SignRequest,
) -> Result<v1::SignResponse, Status> {
    let jwt_signing_input = SecretBytes::new(request.jwt_signing_input);
    let span = tracing::info_span!("sign", client = %caller, request = field::Empty);
    node.check_can_participate().map_err(|r| status(&r))?;
    let envelope = wire::envelope_from_proto(request.intent).map_err(|r| status(&r))?;
    let node = node.clone();
    let work = async move {
        let sign = || sign::sign(&node.sign, caller.clone(), envelope.clone(), jwt_signing_input.expose());
        let stored = retry_on_new_bundle(&node.bundles, sign).await?;
        full_result(&node, &stored).await
    };
    // Boxed first, so that no wrapper copies the large future.
    let work = tokio::spawn(deadline::propagate(Box::pin(work).instrument(span)));
    work.await.map_err(|_| refused(Reason::Bug))?.map_err(|r| status(&r))
}

pub type ResponseStream = ReceiverStream<Result<v1::BatchSignResponse, Status>>;

/// Signs the intents of a stream until the client ends it or the node stops. Intents already in progress still get a
/// response.
pub fn sign_stream(node: Arc<Node>, caller: Caller, mut intents: Streaming<v1::BatchSignRequest>) -> ResponseStream {
    let (out, responses) = mpsc::channel(CONCURRENT_MAX);
    tokio::spawn(async move {
        let mut stop = std::pin::pin!(stop_requested());
        let mut work = JoinSet::new();
        let mut next = 0_u64;
        let mut reading = true;
        loop {
            let concurrent_max = CONCURRENT_MAX * node.load.factor();
            tokio::select! {
                () = &mut stop, if reading => reading = false,
                read = intents.message(), if reading && work.len() < concurrent_max => match read {
                    Ok(Some(request)) => {
                        work.spawn(sign_item(node.clone(), caller.clone(), next, request.intent));
                        next += 1;
                    }
                    Ok(None) => reading = false,
                    Err(error) => {
                        // The message is malformed, or the client has gone.
                        drop(out.send(Err(error)).await);
                        return;
                    }
                },
                Some(response) = work.join_next(), if !work.is_empty() => {
                    let response = response.map_err(|_| refused(Reason::Bug));
                    if out.send(response).await.is_err() {
                        return;
                    }
                }
                else => return,
            }
        }
    });
    ReceiverStream::new(responses)
}

async fn sign_item(node: Arc<Node>, caller: Caller, index: u64, intent: Option<v1::Envelope>) -> v1::BatchSignResponse {
    // Use the current roster, because a stream can outlive a bundle.
    let client = caller.client(node.bundle().roster()).map(|c| c.id.clone());
    let signed = match client {
        Some(client) => sign_in_slot(&node, &caller, client, intent).await,
        None => Err(status(&caller.unknown_caller_error(Reason::UnknownClient))),
    };
    let outcome = match signed {
        Ok(signed) => Outcome::Signed(signed),
        Err(status) => Outcome::Failure(failure(&status)),
    };
    v1::BatchSignResponse { index, outcome: Some(outcome) }
}

/// Signs one intent in its own slot of the node's concurrency limit, like a separate call, so that a stream cannot
/// bypass the queue.
async fn sign_in_slot(
    node: &Arc<Node>,
    caller: &Caller,
    client: ClientId,
    intent: Option<v1::Envelope>,
) -> Result<v1::SignResponse, Status> {
    let end = Instant::now() + deadline::CALL_MAX;
    let work = async {
        let slot = node.load.take_signature_slot(caller).await.map_err(|r| status(&r))?;
        deadline::run_until(end, slot, sign_one(node, client, v1::SignRequest { intent, ..Default::default() })).await
    };
    tokio::time::timeout_at(end, work).await.unwrap_or_else(|_| Err(refused(Reason::Deadline)))
}

fn failure(status: &Status) -> v1::SignFailure {
    let (reason, metadata) = status.get_details_error_info().map(|i| (i.reason, i.metadata)).unwrap_or_default();
    let metadata = metadata.into_iter().map(|(name, value)| v1::SignFailureDetail { name, value }).collect();
    let retry_after_ms = retry_after_ms(status).unwrap_or_default();
    v1::SignFailure { code: status.code().into(), reason, message: status.message().into(), metadata, retry_after_ms }
}
