//! Calls peers, and notes whether they can be reached. The calls that signatures need (`rpc`) travel on the peer's
//! multiplexed stream if it takes them. All others are unary calls.

use super::multiplexer::{LogPositions, QueuedCall, Stream};
use super::rpc::{self, Method, PeerMessage as _};
use super::{CALL_TIMEOUT, Link, PEER_MESSAGE_MAX_BYTES, PeerClient, Peers, call_timeout, time_left};
use crate::net::stall::{self, Delay};
use crate::net::wire::reply;
use crate::net::{deadline, large};
use crate::telemetry::traces;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::{EditionRule, NodeName, Reason, Refusal};
use tally_proto::v1;
use tokio::time::Instant;
use tonic::{Code, Response, Status};

/// How long a caller waits for a peer, at most until its own deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::enum_variant_names, reason = "each reads as a phrase at the call")]
pub enum Patience {
    /// For [`CALL_TIMEOUT`].
    UntilTimeout,
    /// As [`Peers::call_with_probe`]: only until the peer counts as hung.
    UntilHung,
    /// Only until the peer counts as hung or its disk stalls, because another node can take its place.
    UntilStalled,
}

impl Patience {
    /// The patience of a caller whose client is waiting.
    pub fn probing(has_alternative: bool) -> Self {
        if has_alternative { Self::UntilStalled } else { Self::UntilHung }
    }
}

impl Link {
    fn stream(&self, peer: &NodeName, positions: &Arc<impl LogPositions>) -> Option<Arc<Stream>> {
        let may_accept = {
            let status = self.status.lock();
            status.reachable && EditionRule::MultiplexedCalls.is_supported_at(status.edition)
        };
        may_accept.then(|| self.multiplexer.stream(peer, &self.channel, positions)).flatten()
    }
}

impl Peers {
    /// Calls a peer with the usual time-out, and notes whether it can be reached.
    ///
    /// # Errors
    /// The peer's refusal, or `SIGNERS` naming it when it cannot be reached.
    pub async fn call<T, F, C>(&self, peer: &NodeName, call: C) -> Result<T, Refusal>
    where
        C: FnOnce(PeerClient) -> F,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        deadline::check()?;
        self.await_call(std::future::pending(), peer, call(self.service(peer)?)).await
    }

    /// As [`Peers::call`], but gives up on a hung peer within a second. Use it when a client is waiting and other peers
    /// could serve it.
    ///
    /// # Errors
    /// As [`Peers::call`].
    pub async fn call_with_probe<T, F, C>(&self, peer: &NodeName, call: C) -> Result<T, Refusal>
    where
        C: FnOnce(PeerClient) -> F,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let link = self.link(peer).ok_or(Reason::UnknownNode)?;
        self.await_call(link.liveness.wait_until_hung(&link.channel), peer, call(link.client())).await
    }

    async fn await_call<T>(
        &self,
        hung: impl Future<Output = ()>,
        peer: &NodeName,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Refusal> {
        // A caller's deadline that expires before the normal timeout says nothing about the peer's health.
        let left = time_left();
        if left.is_zero() {
            return Err(Reason::Deadline.into());
        }
        let unreachable = || Refusal::new(Reason::Signers).with("node", peer.as_str());
        let sent_at = Instant::now();
        let outcome = tokio::select! {
            biased;
            outcome = tokio::time::timeout(left, call) => outcome,
            () = hung => {
                self.update_status(peer, |s| s.record_call(false));
                return Err(unreachable());
            }
        };
        let caller_deadline_first = left < call_timeout();
        match outcome {
            Ok(Ok(response)) => {
                self.update_status(peer, |s| s.record_call(true));
                self.record_response(peer, sent_at);
                Ok(response.into_inner())
            }
            Ok(Err(status)) => {
                let refusal = reply::refusal_from_status(&status);
                let timed_out = matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded);
                if caller_deadline_first && timed_out {
                    return Err(Reason::Deadline.into());
                }
                let has_error_info = tonic_types::StatusExt::get_details_error_info(&status).is_some();
                self.update_status(peer, |s| {
                    s.record_call(has_error_info && Delay::reported_by(&refusal) != Delay::Hung)
                });
                if has_error_info {
                    self.record_response(peer, sent_at);
                }
                if has_error_info { Err(refusal.with("node", peer.as_str())) } else { Err(unreachable()) }
            }
            Err(_) if caller_deadline_first => Err(Reason::Deadline.into()),
            Err(_) => {
                self.update_status(peer, |s| s.record_call(false));
                Err(unreachable())
            }
        }
    }

    /// Calls a peer, and adds this node's log position if the request needs one. The caller must record the position in
    /// the response if there is one: a stream has already recorded its own.
    ///
    /// # Errors
    /// As [`Peers::call`].
    pub async fn call_method<M: Method>(
        &self,
        positions: &Arc<impl LogPositions>,
        peer: &NodeName,
        mut request: M::Request,
        patience: Patience,
    ) -> Result<M::Response, Refusal> {
        let link = self.link(peer).ok_or(Reason::UnknownNode)?;
        let failover = patience == Patience::UntilStalled;
        let call = async {
            let pending = link.stream(peer, positions).and_then(|stream| {
                let (traceparent, tracestate) = traces::current_context();
                let call = v1::PeerCall { failover, traceparent, tracestate, ..to_call::<M>(&request) };
                let needs_leaf = request.leaf().is_some();
                stream.call(QueuedCall { call, until: Instant::now() + time_left(), needs_leaf })
            });
            if let Some(pending) = pending {
                match pending.response().await {
                    // The peer has run nothing. Version 0.3.0 serves `Recover` only as a unary call.
                    Err(status) if status.code() == Code::Unimplemented => {}
                    response => return response.map(Response::new),
                }
            }
            unary::<M>(&link, &**positions, request, failover).await
        };
        let hung = async {
            match patience {
                Patience::UntilTimeout => std::future::pending().await,
                Patience::UntilHung | Patience::UntilStalled => link.liveness.wait_until_hung(&link.channel).await,
            }
        };
        self.await_call(hung, peer, call).await
    }

    /// Queues a result for a peer, without asking for a reply. Returns false if no stream can take it.
    pub fn post_result(
        &self,
        positions: &Arc<impl LogPositions>,
        peer: &NodeName,
        result: &v1::CompleteRequest,
    ) -> bool {
        self.link(peer).and_then(|link| link.stream(peer, positions)).is_some_and(|stream| {
            let call = to_call::<rpc::Complete>(result);
            stream.post(QueuedCall { call, until: Instant::now() + CALL_TIMEOUT, needs_leaf: true })
        })
    }
}

fn to_call<M: Method>(request: &M::Request) -> v1::PeerCall {
    v1::PeerCall { method: M::NAME.into(), request: request.encode_to_vec(), ..Default::default() }
}

/// The future is boxed, so that the rare unary call does not enlarge the future of every call.
fn unary<M: Method>(
    link: &Link,
    positions: &dyn LogPositions,
    mut request: M::Request,
    failover: bool,
) -> BoxFuture<'static, Result<Response<M::Response>, Status>> {
    if let Some(leaf) = request.leaf() {
        *leaf = positions.own();
    }
    let mut request = stall::request(request, failover);
    if request.get_ref().encoded_len() > PEER_MESSAGE_MAX_BYTES {
        large::mark(&mut request);
    }
    M::unary(link.client(), request).boxed()
}
