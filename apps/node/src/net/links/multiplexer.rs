//! The caller's end of `PeerService.Multiplex`: one stream to a peer, whose messages carry all calls that are ready.
//!
//! A stream takes calls only after the peer has accepted it. Until then, and whenever it cannot take a call, the caller
//! makes a unary call. A peer that is starting, stopping or running an older version therefore needs no special case.
//!
//! INVARIANT: a message's log position is read after its calls were queued, so it covers the entries behind them.
//! The position in a response is recorded before any of its replies is handed out.

use super::CALL_TIMEOUT;
use crate::net::large::LARGE_MESSAGE_MAX_BYTES;
use futures_util::stream::{BoxStream, unfold};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tally_domain::NodeName;
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

/// Maximum calls or replies in one message. By then, the cost of a message is negligible for each of them.
pub const BATCH_CALLS_MAX: usize = 64;

/// Maximum size of a message's calls or replies, unless there is only one. A larger request is sent as a unary call, so
/// that it does not delay the small ones behind it.
pub const BATCH_BYTES_MAX: usize = 64 * 1024;

/// Maximum calls that wait to be sent. They accumulate only if the peer does not read.
const QUEUE_MAX: usize = 1_024;

/// The signed audit log positions that nodes exchange, so that each can detect a rollback of the other.
pub trait LogPositions: Send + Sync + 'static {
    /// Signs this node's last durable entry.
    fn own(&self) -> Option<v1::Statement>;
    fn record(&self, peer: &NodeName, leaf: Option<v1::Statement>);
}

/// A call that waits to be sent.
pub(super) struct QueuedCall {
    pub call: v1::PeerCall,
    pub until: Instant,
    pub needs_leaf: bool,
}

/// Removes as many items from the front of a queue as fit into one message.
pub fn take_batch<T>(queue: &mut VecDeque<T>, size: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let fitting = queue.iter().take(BATCH_CALLS_MAX).take_while(|item| {
        bytes += size(item);
        bytes <= BATCH_BYTES_MAX
    });
    let count = fitting.count().max(1).min(queue.len());
    queue.drain(..count).collect()
}

/// The latest stream on one channel. Dropping it ends the stream after the calls in flight.
#[derive(Default)]
pub(super) struct Multiplexer(Mutex<Option<(Arc<Stream>, oneshot::Sender<()>)>>);

impl Multiplexer {
    /// Returns the stream if it is open. If there is none, begins to open one for later calls.
    pub(super) fn stream<L: LogPositions>(
        &self,
        peer: &NodeName,
        channel: &Channel,
        positions: &Arc<L>,
    ) -> Option<Arc<Stream>> {
        let mut latest = self.0.lock();
        if let Some((stream, _)) = &*latest {
            let phase = stream.state.lock().phase;
            if phase != Phase::Closed {
                return (phase == Phase::Open).then(|| stream.clone());
            }
        }
        let stream = Arc::<Stream>::default();
        let (in_use, dropped) = oneshot::channel();
        tokio::spawn(stream.clone().run(peer.clone(), channel.clone(), positions.clone(), dropped));
        *latest = Some((stream, in_use));
        None
    }
}

/// The stages of a stream, in order.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    #[default]
    Opening,
    Open,
    /// The stream takes no more calls, but sends those that are queued and receives their replies.
    Draining,
    Closed,
}

#[derive(Default)]
struct State {
    phase: Phase,
    queue: VecDeque<QueuedCall>,
    /// The callers that wait for a reply, by call ID.
    waiting: HashMap<u64, oneshot::Sender<v1::PeerReply>>,
    last_id: u64,
}

/// One call of `Multiplex`.
#[derive(Default)]
pub(super) struct Stream {
    state: Mutex<State>,
    /// Wakes the sender when the queue or the phase has changed.
    changed: Notify,
}

/// A call that waits for its reply. If it is dropped before the call is sent, the call is never sent.
pub(super) struct PendingCall {
    stream: Arc<Stream>,
    id: u64,
    reply: oneshot::Receiver<v1::PeerReply>,
}

impl PendingCall {
    /// Waits for the response, or for the status that a unary call would have returned.
    pub(super) async fn response<T: prost::Message + Default>(mut self) -> Result<T, Status> {
        let reply = (&mut self.reply).await.map_err(|_| Status::unavailable("the stream has ended"))?;
        if reply.code != 0 {
            return Err(Status::with_details(reply.code.into(), "", reply.body.into()));
        }
        T::decode(reply.body.as_slice()).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.stream.state.lock().waiting.remove(&self.id);
    }
}

impl Stream {
    /// Queues a call. Returns `None` if the stream cannot take it.
    pub(super) fn call(self: Arc<Self>, call: QueuedCall) -> Option<PendingCall> {
        let (sender, reply) = oneshot::channel();
        self.enqueue(call, Some(sender)).map(|id| PendingCall { stream: self, id, reply })
    }

    /// Queues a call that gets no reply. Returns whether the stream has taken it.
    pub(super) fn post(&self, call: QueuedCall) -> bool {
        self.enqueue(call, None).is_some()
    }

    fn enqueue(&self, mut queued: QueuedCall, reply: Option<oneshot::Sender<v1::PeerReply>>) -> Option<u64> {
        let mut state = self.state.lock();
        if state.phase != Phase::Open || state.queue.len() >= QUEUE_MAX || queued.call.encoded_len() > BATCH_BYTES_MAX {
            return None;
        }
        if let Some(reply) = reply {
            state.last_id += 1;
            queued.call.id = state.last_id;
            state.waiting.insert(queued.call.id, reply);
        }
        let id = queued.call.id;
        state.queue.push_back(queued);
        drop(state);
        self.changed.notify_one();
        Some(id)
    }

    fn advance(&self, phase: Phase) {
        let mut state = self.state.lock();
        state.phase = state.phase.max(phase);
        if phase == Phase::Closed {
            state.queue.clear();
            state.waiting.clear();
        }
        drop(state);
        self.changed.notify_one();
    }

    async fn run(
        self: Arc<Self>,
        peer: NodeName,
        channel: Channel,
        positions: Arc<dyn LogPositions>,
        dropped: oneshot::Receiver<()>,
    ) {
        let replaced = async {
            drop(dropped.await);
            self.advance(Phase::Draining);
            // No caller waits longer, and a peer that has left the roster must not keep the stream open.
            tokio::time::sleep(CALL_TIMEOUT).await;
        };
        tokio::select! {
            outcome = self.exchange(&peer, channel, &positions) => if let Err(status) = outcome {
                tracing::debug!(%peer, code = ?status.code(), "the stream to a peer has failed");
            },
            () = replaced => {}
        }
        self.advance(Phase::Closed);
    }

    /// Opens the stream and hands out replies until it ends. The connection's own task polls for requests, so a peer
    /// that does not read them cannot delay its replies.
    async fn exchange(
        self: &Arc<Self>,
        peer: &NodeName,
        channel: Channel,
        positions: &Arc<dyn LogPositions>,
    ) -> Result<(), Status> {
        let requests = unfold((self.clone(), positions.clone()), |(stream, positions)| async move {
            let message = stream.next_message(&*positions).await?;
            Some((message, (stream, positions)))
        });
        let mut client = PeerServiceClient::new(channel).max_decoding_message_size(LARGE_MESSAGE_MAX_BYTES);
        let mut responses = client.multiplex(Requests(Box::pin(requests))).await?.into_inner();
        self.advance(Phase::Open);
        while let Some(v1::MultiplexResponse { replies, leaf, closing }) = responses.message().await? {
            if closing {
                self.advance(Phase::Draining);
            }
            let awaited: Vec<_> = {
                let mut state = self.state.lock();
                replies.into_iter().filter_map(|reply| Some((state.waiting.remove(&reply.id)?, reply))).collect()
            };
            if !awaited.is_empty() {
                positions.record(peer, leaf);
            }
            for (caller, reply) in awaited {
                // The caller may have given up just now.
                drop(caller.send(reply));
            }
        }
        Ok(())
    }

    /// Waits for calls, and returns them as one message. Returns `None` at the end of the stream.
    async fn next_message(&self, positions: &dyn LogPositions) -> Option<v1::MultiplexRequest> {
        loop {
            let (phase, is_empty) = {
                let state = self.state.lock();
                (state.phase, state.queue.is_empty())
            };
            if is_empty {
                if phase >= Phase::Draining {
                    return None;
                }
                self.changed.notified().await;
                continue;
            }
            // Tasks that are ready to run add their calls first. An idle runtime continues immediately.
            tokio::task::yield_now().await;
            let batch = self.take_wanted();
            if !batch.is_empty() {
                let leaf = batch.iter().any(|queued| queued.needs_leaf).then(|| positions.own()).flatten();
                return Some(v1::MultiplexRequest {
                    calls: batch.into_iter().map(|queued| queued.call).collect(),
                    leaf,
                });
            }
        }
    }

    /// Takes the next batch, without the calls that their callers have given up.
    fn take_wanted(&self) -> Vec<QueuedCall> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let mut batch = take_batch(&mut state.queue, |queued| queued.call.encoded_len());
        batch.retain_mut(|QueuedCall { call, until, .. }| {
            let left = until.saturating_duration_since(now);
            call.timeout_us = u64::try_from(left.as_micros()).unwrap_or(u64::MAX);
            call.timeout_us > 0 && (call.id == 0 || state.waiting.contains_key(&call.id))
        });
        batch
    }
}

/// A stream of requests as a type without lifetimes. The compiler cannot otherwise prove that a call with it is `Send`.
struct Requests(BoxStream<'static, v1::MultiplexRequest>);

impl futures_util::Stream for Requests {
    type Item = v1::MultiplexRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}
