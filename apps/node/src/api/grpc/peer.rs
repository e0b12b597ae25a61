//! Peer RPCs. The sender is identified by its TLS certificate.
//!
//! Some RPC names use older words: `Greet` is the heartbeat, `HandOver` is state sync, and a `KeyEnd` is a key's
//! retirement or destruction. `Complete` and `HandResult` both deliver a request's result, but only `Complete` waits
//! until it is stored.

mod multiplex;
mod server;
mod signing;

pub use server::service;

use super::serve::await_response;
use super::service::service;
use crate::features::sign::{self, approved};
use crate::features::{bundle, freeze, heartbeat, key, reshare, retirement, shares, state_sync};
use crate::net::wire::reply::status;
use crate::net::{caller, deadline};
use crate::node::Node;
use crate::pipeline::{approval, request};
use std::sync::Arc;
use tally_domain::NodeName;
use tally_proto::v1;
use tally_proto::v1::peer_service_server::PeerService;
use tonic::{Request, Response, Status, Streaming};
use tracing::{Instrument as _, field};

/// One node's service for its peers.
pub struct PeerApi(Arc<Node>, Transport);

/// How calls reach the handlers.
#[derive(PartialEq, Eq)]
enum Transport {
    Unary,
    /// A multiplexed stream, which sends one log position for all responses in a message.
    Stream,
}

fn peer<T>(node: &Node, request: &Request<T>) -> Result<NodeName, Status> {
    caller::node(request, node.bundle().roster()).map_err(|r| status(&r))
}

/// The peer that calls, if neither it nor this node is fenced.
fn unfenced_peer<T>(node: &Node, request: &Request<T>) -> Result<NodeName, Status> {
    let from = peer(node, request)?;
    let fence_check = node.check_not_fenced().and_then(|()| node.peers.check_fence(&from));
    fence_check.map(|()| from).map_err(|r| status(&r))
}

/// As [`unfenced_peer`], for a call about a request. Also fails while this node is in state sync.
fn leader<T>(node: &Node, request: &Request<T>) -> Result<NodeName, Status> {
    let from = unfenced_peer(node, request)?;
    node.state_sync.check_finished().map(|()| from).map_err(|r| status(&r))
}

service!(PeerService for PeerApi {
    greet(v1::GreetRequest) -> v1::GreetResponse;
    propose_sign(v1::ProposeSignRequest) -> v1::ProposeSignResponse;
    presign(v1::PresignRequest) -> v1::PresignResponse;
    propose_key(v1::ProposeKeyRequest) -> v1::ProposeKeyResponse;
    vote(v1::VoteRequest) -> v1::VoteResponse;
    exchange_partials(v1::ExchangePartialsRequest) -> v1::ExchangePartialsResponse;
    check_reservations(v1::CheckReservationsRequest) -> v1::CheckReservationsResponse;
    deliver(v1::DeliverRequest) -> v1::DeliverResponse;
    recover(v1::RecoverRequest) -> v1::RecoverResponse;
    read_outcome(v1::ReadOutcomeRequest) -> v1::ReadOutcomeResponse;
    complete(v1::CompleteRequest) -> v1::CompleteResponse;
    hand_result(v1::CompleteRequest) -> v1::CompleteResponse;
    announce_key(v1::AnnounceKeyRequest) -> v1::AnnounceKeyResponse;
    announce_freeze(v1::AnnounceFreezeRequest) -> v1::AnnounceFreezeResponse;
    fetch_freezes(v1::FetchFreezesRequest) -> v1::FetchFreezesResponse;
    fetch_unstopped(v1::FetchUnstoppedRequest) -> v1::FetchUnstoppedResponse;
    hand_over(v1::HandOverRequest) -> v1::HandOverResponse;
    propose_unfreeze(v1::ProposeUnfreezeRequest) -> v1::ProposeUnfreezeResponse;
    fetch_epoch(v1::FetchEpochRequest) -> v1::FetchEpochResponse;
    propose_shares(v1::ProposeSharesRequest) -> v1::ProposeSharesResponse;
    propose_epoch(v1::ProposeEpochRequest) -> v1::ProposeEpochResponse;
    announce_epoch(v1::AnnounceEpochRequest) -> v1::AnnounceEpochResponse;
    fetch_key_ids(v1::FetchKeyIdsRequest) -> v1::FetchKeyIdsResponse;
    propose_key_end(v1::ProposeKeyEndRequest) -> v1::ProposeKeyEndResponse;
    announce_key_end(v1::AnnounceKeyEndRequest) -> v1::AnnounceKeyEndResponse;
    fetch_key_ends(v1::FetchKeyEndsRequest) -> v1::FetchKeyEndsResponse;
    announce_approval(v1::AnnounceApprovalRequest) -> v1::AnnounceApprovalResponse;
    tell_bundle(v1::TellBundleRequest) -> v1::TellBundleResponse;
    fetch_bundle(v1::FetchBundleRequest) -> v1::FetchBundleResponse;
    fetch_content(v1::FetchContentRequest) -> v1::FetchContentResponse;
    fetch_activations(v1::FetchActivationsRequest) -> v1::FetchActivationsResponse;
    fetch_shares(v1::FetchSharesRequest) -> v1::FetchSharesResponse;
    fetch_key(v1::FetchKeyRequest) -> v1::FetchKeyResponse;
    multiplex(Streaming<v1::MultiplexRequest>) -> multiplex::Responses;
} with {
    type MultiplexStream = multiplex::Responses;
});

impl PeerApi {
    async fn multiplex(
        &self,
        request: Request<Streaming<v1::MultiplexRequest>>,
    ) -> Result<Response<multiplex::Responses>, Status> {
        multiplex::open(&self.0, request).map(Response::new)
    }

    async fn greet(&self, request: Request<v1::GreetRequest>) -> Result<Response<v1::GreetResponse>, Status> {
        let from = peer(&self.0, &request)?;
        heartbeat::handle_heartbeat(&self.0.heartbeat, &from, request.into_inner())
            .await
            .map(Response::new)
            .map_err(|r| status(&r))
    }

    async fn presign(&self, request: Request<v1::PresignRequest>) -> Result<Response<v1::PresignResponse>, Status> {
        let from = leader(&self.0, &request)?;
        await_response(tokio::spawn(sign::presign::on_request(self.0.sign.clone(), from, request.into_inner()))).await
    }

    async fn propose_key(
        &self,
        request: Request<v1::ProposeKeyRequest>,
    ) -> Result<Response<v1::ProposeKeyResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("join_key", leader = %from, request = field::Empty);
        let node = self.0.clone();
        let work = async move { key::join::propose_key(&node.key, from, request.into_inner()).await };
        await_response(tokio::spawn(deadline::propagate(work.instrument(span)))).await
    }

    async fn read_outcome(
        &self,
        request: Request<v1::ReadOutcomeRequest>,
    ) -> Result<Response<v1::ReadOutcomeResponse>, Status> {
        leader(&self.0, &request)?;
        sign::join::read_outcome(&self.0.sign, request.into_inner()).map(Response::new).map_err(|r| status(&r))
    }

    async fn announce_key(
        &self,
        request: Request<v1::AnnounceKeyRequest>,
    ) -> Result<Response<v1::AnnounceKeyResponse>, Status> {
        let from = peer(&self.0, &request)?;
        let span = tracing::info_span!("announced", home = %from, request = field::Empty);
        let node = self.0.clone();
        let work = async move { key::names::on_announcement(&node.key, from, request.into_inner()).await };
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn announce_freeze(
        &self,
        request: Request<v1::AnnounceFreezeRequest>,
    ) -> Result<Response<v1::AnnounceFreezeResponse>, Status> {
        // A fenced node may announce freezes too, because a freeze can only stop work.
        let from = peer(&self.0, &request)?;
        let node = self.0.clone();
        let work = async move {
            freeze::gossip::on_announcement(&node.freeze, from, request.into_inner())
                .await
                .map(|()| v1::AnnounceFreezeResponse {})
        };
        await_response(tokio::spawn(work)).await
    }

    async fn fetch_freezes(
        &self,
        request: Request<v1::FetchFreezesRequest>,
    ) -> Result<Response<v1::FetchFreezesResponse>, Status> {
        peer(&self.0, &request)?;
        Ok(Response::new(freeze::gossip::page(&self.0.freeze, request.get_ref().skip)))
    }

    async fn fetch_unstopped(
        &self,
        request: Request<v1::FetchUnstoppedRequest>,
    ) -> Result<Response<v1::FetchUnstoppedResponse>, Status> {
        peer(&self.0, &request)?;
        freeze::unstopped::for_peer(&self.0.freeze, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    // Serves a page of state sync. It is not named `Fetch...`, because those calls are served before a starting node
    // knows whether it was restored.
    async fn hand_over(&self, request: Request<v1::HandOverRequest>) -> Result<Response<v1::HandOverResponse>, Status> {
        let from = unfenced_peer(&self.0, &request)?;
        let node = self.0.clone();
        await_response(tokio::task::spawn_blocking(move || {
            state_sync::serve_page(&node.sync, &from, request.get_ref())
        }))
        .await
    }

    async fn propose_unfreeze(
        &self,
        request: Request<v1::ProposeUnfreezeRequest>,
    ) -> Result<Response<v1::ProposeUnfreezeResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("join_unfreeze", leader = %from, request = field::Empty);
        let node = self.0.clone();
        let work = async move { freeze::propose_unfreeze(&node.freeze, from, request.into_inner()).await };
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn fetch_epoch(
        &self,
        request: Request<v1::FetchEpochRequest>,
    ) -> Result<Response<v1::FetchEpochResponse>, Status> {
        unfenced_peer(&self.0, &request)?;
        shares::epochs::report(&self.0.shares, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    async fn propose_shares(
        &self,
        request: Request<v1::ProposeSharesRequest>,
    ) -> Result<Response<v1::ProposeSharesResponse>, Status> {
        let from = unfenced_peer(&self.0, &request)?;
        let span = tracing::info_span!("new_shares", leader = %from, request = tracing::field::Empty);
        let work = reshare::member::on_proposal(self.0.reshare.clone(), from, request.into_inner());
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn propose_epoch(
        &self,
        request: Request<v1::ProposeEpochRequest>,
    ) -> Result<Response<v1::ProposeEpochResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("epoch_vote", leader = %from, request = tracing::field::Empty);
        let work = reshare::member::on_vote_request(self.0.reshare.clone(), from, request.into_inner());
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn announce_epoch(
        &self,
        request: Request<v1::AnnounceEpochRequest>,
    ) -> Result<Response<v1::AnnounceEpochResponse>, Status> {
        unfenced_peer(&self.0, &request)?;
        let node = self.0.clone();
        await_response(tokio::spawn(async move {
            reshare::member::on_certificate(&node.reshare, request.into_inner()).await
        }))
        .await
    }

    async fn fetch_key_ids(
        &self,
        request: Request<v1::FetchKeyIdsRequest>,
    ) -> Result<Response<v1::FetchKeyIdsResponse>, Status> {
        unfenced_peer(&self.0, &request)?;
        let node = self.0.clone();
        await_response(tokio::task::spawn_blocking(move || shares::request_ids::page(&node.shares, request.get_ref())))
            .await
    }

    async fn propose_key_end(
        &self,
        request: Request<v1::ProposeKeyEndRequest>,
    ) -> Result<Response<v1::ProposeKeyEndResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("join_key_end", leader = %from, request = field::Empty);
        let node = self.0.clone();
        let work = async move { retirement::on_proposal(&node.retirement, from, request.into_inner()).await };
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn announce_key_end(
        &self,
        request: Request<v1::AnnounceKeyEndRequest>,
    ) -> Result<Response<v1::AnnounceKeyEndResponse>, Status> {
        let from = unfenced_peer(&self.0, &request)?;
        let span = tracing::info_span!("announced_key_end", %from);
        let node = self.0.clone();
        let work = async move { retirement::on_announcement(&node.retirement, request.into_inner()).await };
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn fetch_key_ends(
        &self,
        request: Request<v1::FetchKeyEndsRequest>,
    ) -> Result<Response<v1::FetchKeyEndsResponse>, Status> {
        unfenced_peer(&self.0, &request)?;
        Ok(Response::new(retirement::gossip::page(&self.0.retirement, &request.get_ref().after)))
    }

    async fn announce_approval(
        &self,
        request: Request<v1::AnnounceApprovalRequest>,
    ) -> Result<Response<v1::AnnounceApprovalResponse>, Status> {
        let from = leader(&self.0, &request)?;
        let span = tracing::info_span!("told_approval", from = %from, request = field::Empty);
        let node = self.0.clone();
        let work = async move {
            let (response, updated) = approval::on_announcement(&node, from, request.into_inner()).await?;
            if let Some(row) = &updated {
                approved::lead_if_approved(&node.sign, row).await;
            }
            Ok(response)
        };
        await_response(tokio::spawn(work.instrument(span))).await
    }

    async fn tell_bundle(
        &self,
        request: Request<v1::TellBundleRequest>,
    ) -> Result<Response<v1::TellBundleResponse>, Status> {
        let from = unfenced_peer(&self.0, &request)?;
        let node = self.0.clone();
        await_response(tokio::spawn(async move {
            bundle::gossip::on_announcement(&node.bundles, from, request.into_inner()).await
        }))
        .await
    }

    async fn fetch_bundle(
        &self,
        request: Request<v1::FetchBundleRequest>,
    ) -> Result<Response<v1::FetchBundleResponse>, Status> {
        peer(&self.0, &request)?;
        bundle::transfer::chunk(&self.0.bundles, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    async fn fetch_content(
        &self,
        request: Request<v1::FetchContentRequest>,
    ) -> Result<Response<v1::FetchContentResponse>, Status> {
        peer(&self.0, &request)?;
        request::content::on_fetch(&self.0, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    async fn fetch_activations(
        &self,
        request: Request<v1::FetchActivationsRequest>,
    ) -> Result<Response<v1::FetchActivationsResponse>, Status> {
        peer(&self.0, &request)?;
        bundle::gossip::activations(&self.0.bundles, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    async fn fetch_shares(
        &self,
        request: Request<v1::FetchSharesRequest>,
    ) -> Result<Response<v1::FetchSharesResponse>, Status> {
        peer(&self.0, &request)?;
        Ok(Response::new(shares::page(&self.0.shares, &request.get_ref().after)))
    }

    async fn fetch_key(&self, request: Request<v1::FetchKeyRequest>) -> Result<Response<v1::FetchKeyResponse>, Status> {
        unfenced_peer(&self.0, &request)?;
        key::join::fetch_key(&self.0.key, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }
}
