//! `ForwardService`.

use super::serve::{RunMode, run_with_bundle_retry, serve, span};
use super::service::service;
use crate::features::forward;
use crate::node::Node;
use std::sync::Arc;
use tally_proto::v1;
use tally_proto::v1::forward_service_server::{ForwardService, ForwardServiceServer};
use tonic::{Request, Response, Status};

/// Maximum message size: an intent, and the values of a route's parameters.
const MESSAGE_MAX_BYTES: usize = 2 * tally_domain::intent::ENVELOPE_MAX_BYTES;

pub fn service(node: Arc<Node>) -> ForwardServiceServer<ForwardApi> {
    ForwardServiceServer::new(ForwardApi(node)).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

pub struct ForwardApi(Arc<Node>);

service!(ForwardService for ForwardApi {
    forward(v1::ForwardRequest) -> v1::ForwardResponse;
});

impl ForwardApi {
    async fn forward(&self, request: Request<v1::ForwardRequest>) -> Result<Response<v1::ForwardResponse>, Status> {
        let node = self.0.clone();
        let feature = self.0.forward.clone();
        serve(&self.0, request, span!("forward"), RunMode::UntilDeadline, |call, attached| {
            let attached = Arc::new(attached);
            run_with_bundle_retry(node, feature, call, move |ctx, call| forward::forward(ctx, call, attached.clone()))
        })
        .await
    }
}
