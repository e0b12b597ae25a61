//! The serving end of `PeerService.Multiplex`. Each call in a message gets what the server's layers give a unary call
//! (metrics, a span, stall reports, a slot and a deadline), and then goes to the unary handler. The startup gate and
//! the expiry of the caller's certificate apply to the stream as a whole.
//!
//! The response stream does all of this as it is polled. If the peer stops reading replies, no more calls are read.
//!
//! INVARIANT: a message's log position is recorded before any of its calls is handled. The position in a response is
//! read after its replies were computed, so it covers the entries behind all of them.

use super::{PeerApi, Transport, peer, unfenced_peer};
use crate::api::grpc::refused;
use crate::lifecycle::stop_requested;
use crate::net::caller::Caller;
use crate::net::large::LARGE_MESSAGE_MAX_BYTES;
use crate::net::links::CALL_TIMEOUT;
use crate::net::links::multiplexer::{BATCH_CALLS_MAX, LogPositions as _, take_batch};
use crate::net::links::rpc::{self, Method as _, PeerMessage};
use crate::net::wire::reply::status;
use crate::net::{call_metrics, deadline, stall};
use crate::node::Node;
use crate::telemetry::metrics::names;
use crate::telemetry::traces;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, FuturesUnordered, unfold};
use futures_util::{FutureExt as _, StreamExt as _};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::Reason;
use tally_proto::v1;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::Instrument as _;

/// Largest response to one call. The rest of a message is for the log position and the framing.
const RESPONSE_MAX_BYTES: usize = LARGE_MESSAGE_MAX_BYTES - 4 * 1024;

pub type Responses = BoxStream<'static, Result<v1::MultiplexResponse, Status>>;

/// An encoded response, and whether this node's log position must accompany it.
type Outcome = Result<(Vec<u8>, bool), Status>;

/// Accepts a stream from a node of the roster.
pub fn open(node: &Arc<Node>, request: Request<Streaming<v1::MultiplexRequest>>) -> Result<Responses, Status> {
    let permit = node.peers.stream_permit(&peer(node, &request)?).ok_or_else(|| refused(Reason::Overloaded))?;
    let caller = request.extensions().get::<Caller>().cloned().ok_or_else(|| refused(Reason::UnknownNode))?;
    let session = Session {
        handler: Arc::new(Handler { api: PeerApi(node.clone(), Transport::Stream), caller }),
        requests: Some(request.into_inner()),
        running: FuturesUnordered::new(),
        replies: VecDeque::new(),
        next_stop_step: stop_requested().boxed(),
        is_closing: false,
        _permit: permit,
    };
    let responses = unfold(Box::new(session), |mut session| async move {
        let message = session.next_message().await.transpose()?;
        Some((message, session))
    });
    Ok(responses.boxed())
}

struct Reply {
    message: v1::PeerReply,
    needs_leaf: bool,
}

impl Reply {
    fn new(id: u64, outcome: Outcome) -> Self {
        let (code, body, needs_leaf) = match outcome {
            Ok((body, needs_leaf)) => (Code::Ok, body, needs_leaf),
            Err(status) => (status.code(), status.details().to_vec(), false),
        };
        Self { message: v1::PeerReply { id, code: code.into(), body }, needs_leaf }
    }
}

/// The state of one stream.
struct Session {
    handler: Arc<Handler>,
    /// `None` once no more calls are read.
    requests: Option<Streaming<v1::MultiplexRequest>>,
    /// Bounded by the caller's quota of slots: a call without a slot ends before the next message is read.
    running: FuturesUnordered<BoxFuture<'static, Reply>>,
    replies: VecDeque<Reply>,
    /// Completes when a shutdown begins, and then when the caller has had time to end its side of the stream.
    next_stop_step: BoxFuture<'static, ()>,
    is_closing: bool,
    _permit: OwnedSemaphorePermit,
}

impl Session {
    /// Handles calls until there is something to send. Returns `None` when all calls have been read and answered.
    async fn next_message(&mut self) -> Result<Option<v1::MultiplexResponse>, Status> {
        while self.replies.is_empty() {
            if self.requests.is_none() && self.running.is_empty() {
                return Ok(None);
            }
            tokio::select! {
                biased;
                () = &mut self.next_stop_step, if self.requests.is_some() => {
                    if !std::mem::replace(&mut self.is_closing, true) {
                        self.next_stop_step = tokio::time::sleep(CALL_TIMEOUT).boxed();
                        return Ok(Some(v1::MultiplexResponse { closing: true, ..Default::default() }));
                    }
                    self.requests = None;
                }
                Some(reply) = self.running.next() => {
                    if self.queue(reply) {
                        // Handlers that are ready to run add their replies first.
                        tokio::task::yield_now().await;
                    }
                }
                message = read(&mut self.requests) => match message? {
                    Some(message) => self.start(message)?,
                    None => self.requests = None,
                },
            }
            while let Some(Some(reply)) = self.running.next().now_or_never() {
                self.queue(reply);
            }
        }
        let batch = take_batch(&mut self.replies, |reply| reply.message.body.len());
        let leaf = batch.iter().any(|reply| reply.needs_leaf).then(|| self.handler.api.0.last_log_entry()).flatten();
        let replies = batch.into_iter().map(|reply| reply.message).collect();
        Ok(Some(v1::MultiplexResponse { replies, leaf, closing: false }))
    }

    /// Queues a reply if the caller wants it, and returns whether it does.
    fn queue(&mut self, reply: Reply) -> bool {
        let is_wanted = reply.message.id != 0;
        self.replies.extend(is_wanted.then_some(reply));
        is_wanted
    }

    fn start(&mut self, message: v1::MultiplexRequest) -> Result<(), Status> {
        if message.calls.len() > BATCH_CALLS_MAX {
            return Err(refused(Reason::Oversized));
        }
        let node = &self.handler.api.0;
        // If the position is not recorded, no call may run, even if the fence is lifted before its handler checks it.
        let refusal = unfenced_peer(node, &self.handler.request(())).map(|from| node.record(&from, message.leaf)).err();
        let received_at = Instant::now();
        for call in message.calls {
            self.running.push(self.handler.clone().serve(call, received_at, refusal.clone()).boxed());
        }
        Ok(())
    }
}

async fn read(requests: &mut Option<Streaming<v1::MultiplexRequest>>) -> Result<Option<v1::MultiplexRequest>, Status> {
    match requests {
        Some(requests) => requests.message().await,
        None => std::future::pending().await,
    }
}

/// Serves the calls of one caller.
struct Handler {
    api: PeerApi,
    caller: Caller,
}

/// Defines the methods that a stream accepts.
macro_rules! dispatch {
    ($($method:ident => $function:ident,)*) => {
        /// Returns a method's name and gRPC path, as constants: a made-up name must not become a metric label.
        fn known_method(name: &str) -> Option<(&'static str, &'static str)> {
            match name {
                $(rpc::$method::NAME => Some((rpc::$method::NAME, concat!("/tally.v1.PeerService/", stringify!($method)))),)*
                _ => None,
            }
        }

        impl Handler {
            async fn dispatch(&self, method: &str, request: Vec<u8>) -> Outcome {
                match method {
                    $(rpc::$method::NAME => {
                        let request = self.decode(request)?;
                        encode(self.api.$function(request).await?)
                    })*
                    _ => Err(Status::unimplemented("")),
                }
            }
        }
    };
}

dispatch! {
    ProposeSign => propose_sign,
    Vote => vote,
    ExchangePartials => exchange_partials,
    CheckReservations => check_reservations,
    Recover => recover,
    Deliver => deliver,
    Complete => complete,
    HandResult => hand_result,
}

impl Handler {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(self.caller.clone());
        request
    }

    fn decode<T: PeerMessage>(&self, bytes: Vec<u8>) -> Result<Request<T>, Status> {
        T::decode(bytes.as_slice()).map(|message| self.request(message)).map_err(|_| refused(Reason::Malformed))
    }

    async fn serve(self: Arc<Self>, call: v1::PeerCall, received_at: Instant, refusal: Option<Status>) -> Reply {
        let node = &self.api.0;
        let (method, path) = known_method(&call.method).unwrap_or((call_metrics::UNKNOWN, ""));
        let span = traces::call_span(path, &call.traceparent, &call.tracestate);
        let end = received_at + Duration::from_micros(call.timeout_us).min(deadline::CALL_MAX);
        let work = async {
            let slot = match call.id {
                0 => node.load.take_announcement_slot(&self.caller),
                _ => node.load.take_peer_slot(&self.caller),
            };
            let slot = slot.map_err(|r| status(&r))?;
            if Instant::now() >= end {
                return Err(refused(Reason::Deadline));
            }
            if let Some(refusal) = refusal {
                return Err(refusal);
            }
            deadline::run_until(end, slot, self.dispatch(method, call.request)).await
        };
        let outcome = tokio::select! {
            biased;
            delay = stall::overdue(node.disk.subscribe(), method, call.failover) => Err(status(&delay.refusal())),
            outcome = tokio::time::timeout_at(end, work).instrument(span.clone()) => {
                outcome.unwrap_or_else(|_| Err(refused(Reason::Deadline)))
            }
        };
        traces::record_code(&span, outcome.as_ref().map_or_else(Status::code, |_| Code::Ok));
        node.metrics
            .count(&names::CALLS, &[method, outcome.as_ref().map_or_else(call_metrics::status_outcome, |_| "ok")]);
        node.metrics.observe(&names::CALL_SECONDS, &[method], received_at.elapsed());
        Reply::new(call.id, outcome)
    }
}

fn encode<T: PeerMessage>(response: Response<T>) -> Outcome {
    let mut response = response.into_inner();
    let body = response.encode_to_vec();
    if body.len() > RESPONSE_MAX_BYTES {
        Err(refused(Reason::Oversized))
    } else {
        Ok((body, response.leaf().is_some()))
    }
}
