//! The handlers of the calls that signatures need. They serve both unary calls and calls on a multiplexed stream.
//!
//! Their futures are large, so each is boxed before it is wrapped and moved into a task.

use super::{PeerApi, Transport, leader, unfenced_peer};
use crate::api::grpc::serve::await_response;
use crate::features::sign;
use crate::net::links::rpc::PeerMessage;
use crate::net::wire::reply::status;
use crate::net::{deadline, wire};
use crate::node::Node;
use crate::pipeline::request;
use std::sync::Arc;
use tally_domain::Refusal;
use tally_proto::v1;
use tokio::task::JoinHandle;
use tonic::{Request, Response, Status};
use tracing::{Instrument as _, field};

impl PeerApi {
    pub(super) async fn propose_sign(
        &self,
        request: Request<v1::ProposeSignRequest>,
    ) -> Result<Response<v1::ProposeSignResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("join_sign", leader = %from, request = field::Empty);
        let node = self.0.clone();
        // Run in a separate task, so that work already persisted is completed even if the leader disconnects.
        let work = async move { sign::join::propose_sign(&node.sign, from, request.into_inner()).await };
        Ok(self.add_leaf(await_response(tokio::spawn(deadline::propagate(Box::pin(work).instrument(span)))).await?))
    }

    pub(super) async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("vote", leader = %from, request = field::Empty);
        let node = self.0.clone();
        let work = async move { sign::join::vote(&node.sign, from, request.into_inner()).await };
        Ok(self.add_leaf(await_response(tokio::spawn(deadline::propagate(Box::pin(work).instrument(span)))).await?))
    }

    pub(super) async fn exchange_partials(
        &self,
        request: Request<v1::ExchangePartialsRequest>,
    ) -> Result<Response<v1::ExchangePartialsResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("exchange_partials", leader = %from);
        let node = self.0.clone();
        let work = async move { sign::join::exchange_partials(&node.sign, from, request.into_inner()).await };
        Ok(self.add_leaf(await_response(tokio::spawn(deadline::hold_slot(Box::pin(work).instrument(span)))).await?))
    }

    pub(super) async fn check_reservations(
        &self,
        request: Request<v1::CheckReservationsRequest>,
    ) -> Result<Response<v1::CheckReservationsResponse>, Status> {
        unfenced_peer(&self.0, &request)?;
        sign::join::check_reservations(&self.0.sign, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    pub(super) async fn recover(
        &self,
        request: Request<v1::RecoverRequest>,
    ) -> Result<Response<v1::RecoverResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let node = self.0.clone();
        let work = async move { sign::join::recover(&node.sign, from, request.into_inner()).await };
        Ok(self.add_leaf(await_response(tokio::spawn(Box::pin(work))).await?))
    }

    pub(super) async fn deliver(
        &self,
        request: Request<v1::DeliverRequest>,
    ) -> Result<Response<v1::DeliverResponse>, Status> {
        let from = unfenced_peer(&self.0, &request)?;
        let frame = request.into_inner();
        self.0.fences.record_last_entry(&from, frame.leaf.map(wire::signed_message_from_proto));
        let session = wire::session(&frame.session).map_err(|r| status(&r))?;
        let delivered = self.0.sign.sessions().deliver(session, from, frame.from, frame.message);
        delivered.map(|()| Response::new(v1::DeliverResponse {})).map_err(|r| status(&r))
    }

    pub(super) async fn complete(
        &self,
        request: Request<v1::CompleteRequest>,
    ) -> Result<Response<v1::CompleteResponse>, Status> {
        await_response(spawn_store_result(&self.0, request)?).await
    }

    pub(super) async fn hand_result(
        &self,
        request: Request<v1::CompleteRequest>,
    ) -> Result<Response<v1::CompleteResponse>, Status> {
        spawn_store_result(&self.0, request).map(|_| Response::new(v1::CompleteResponse {}))
    }

    /// Adds this node's log position to a unary response that needs one.
    fn add_leaf<T: PeerMessage>(&self, mut response: Response<T>) -> Response<T> {
        if let Some(leaf) = response.get_mut().leaf().filter(|_| self.1 == Transport::Unary) {
            *leaf = self.0.last_log_entry();
        }
        response
    }
}

/// Records the peer's log position that accompanies a result, and starts verifying and storing the result.
fn spawn_store_result(
    node: &Arc<Node>,
    request: Request<v1::CompleteRequest>,
) -> Result<JoinHandle<Result<v1::CompleteResponse, Refusal>>, Status> {
    let from = leader(node, &request)?;
    let node = node.clone();
    let mut request = request.into_inner();
    node.fences.record_last_entry(&from, request.leaf.take().map(wire::signed_message_from_proto));
    let work = async move {
        // Let the response to `HandResult` go out first, because the leader's client is waiting for it.
        tokio::task::yield_now().await;
        request::store_result(&node, from, request).await.map(|()| v1::CompleteResponse {})
    };
    Ok(tokio::spawn(deadline::hold_slot(Box::pin(work))))
}
