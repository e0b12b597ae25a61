//! The handler of `ContentService`, which receives a client's detached content in chunks.

use super::client;
use super::service::service;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::request::content::{check_edition, is_stored};
use crate::pipeline::state::contents::UploadChunk;
use std::sync::Arc;
use std::time::Instant;
use tally_domain::detached::{CONTENT_MAX_BYTES, ContentRef, UPLOAD_CHUNK_BYTES};
use tally_domain::roster::RosterClient;
use tally_domain::{Digest, Reason, Refusal};
use tally_proto::v1;
use tally_proto::v1::content_service_server::{ContentService, ContentServiceServer};
use tonic::{Request, Response, Status};

/// The size of one chunk, plus the three small fields sent with it.
const MESSAGE_MAX_BYTES: usize = UPLOAD_CHUNK_BYTES + 128;

pub struct ContentApi(Arc<Node>);

pub fn service(node: Arc<Node>) -> ContentServiceServer<ContentApi> {
    ContentServiceServer::new(ContentApi(node)).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

service!(ContentService for ContentApi {
    put_content(v1::PutContentRequest) -> v1::PutContentResponse;
});

impl ContentApi {
    async fn put_content(
        &self,
        request: Request<v1::PutContentRequest>,
    ) -> Result<Response<v1::PutContentResponse>, Status> {
        let client = client(&self.0, &request)?;
        let received = put(&self.0, &client, request.get_ref()).map_err(|r| status(&r))?;
        Ok(Response::new(v1::PutContentResponse { received: received as u64 }))
    }
}

fn put(node: &Node, client: &RosterClient, request: &v1::PutContentRequest) -> Result<usize, Refusal> {
    let sha256 = Digest::from_slice(&request.sha256).ok_or_else(|| Refusal::malformed("sha256"))?;
    let content_ref = ContentRef::new(sha256, request.size).ok_or_else(|| {
        let detail = format!("the content has {} bytes, but must have 1 to {CONTENT_MAX_BYTES}", request.size);
        Refusal::new(Reason::Oversized).with("field", "size").with("detail", detail)
    })?;
    let id = content_ref.id(&client.tenant, &client.id);
    if is_stored(node, id)? {
        return Ok(content_ref.size());
    }
    check_edition(node.bundle().edition())?;
    node.contents().put(
        id,
        &client.id,
        &UploadChunk { content: content_ref, offset: request.offset, bytes: &request.piece },
        Instant::now(),
    )
}
