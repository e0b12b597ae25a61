//! Serves `PeerService` with the message limit that each call is entitled to.

use super::{PeerApi, Transport};
use crate::net::large::{self, LARGE_MESSAGE_MAX_BYTES};
use crate::node::Node;
use std::sync::Arc;
use std::task::{Context, Poll};
use tally_proto::v1::peer_service_server::{PeerServiceServer, SERVICE_NAME};
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

type Server = PeerServiceServer<PeerApi>;
type Call = http::Request<Body>;

#[derive(Clone)]
pub struct PeerServer {
    ordinary: Server,
    large: Server,
}

/// The service. `limit` applies to the calls that are not marked as large.
pub fn service(node: Arc<Node>, limit: usize) -> PeerServer {
    let server = Server::new(PeerApi(node, Transport::Unary)).max_encoding_message_size(LARGE_MESSAGE_MAX_BYTES);
    PeerServer {
        ordinary: server.clone().max_decoding_message_size(limit),
        large: server.max_decoding_message_size(LARGE_MESSAGE_MAX_BYTES),
    }
}

impl NamedService for PeerServer {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Call> for PeerServer {
    type Response = <Server as Service<Call>>::Response;
    type Error = <Server as Service<Call>>::Error;
    type Future = <Server as Service<Call>>::Future;

    /// A generated server is always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call) -> Self::Future {
        if large::is_marked(&call) { self.large.call(call) } else { self.ordinary.call(call) }
    }
}
