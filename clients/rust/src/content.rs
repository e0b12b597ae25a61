//! Uploads content that is too large for an intent, before the call that refers to it.

use crate::channel::TimedChannel;
use tally_domain::Intent;
use tally_domain::detached::{CONTENT_MAX_BYTES, UPLOAD_CHUNK_BYTES};
use tally_proto::v1;
use tally_proto::v1::content_service_client::ContentServiceClient;
use tonic::{Code, Status};

/// Maximum size of a response that contains approval text. The text has a line for each transfer of a payment file,
/// with the payee's name from both the file and the policy. It also fits the largest signed PSBT.
pub(crate) const SUMMARY_MAX_BYTES: usize = 3 * CONTENT_MAX_BYTES;

/// Sends the part of the intent's detached content that the node does not have.
pub(crate) async fn upload(channel: &TimedChannel, intent: &Intent) -> Result<(), Status> {
    let Some(content) = intent.detached else { return Ok(()) };
    let mut service = ContentServiceClient::new(channel.clone());
    let sha256 = content.sha256().0;
    let size = content.size() as u64;
    // The first call only queries the upload offset, because a request that is pending approval is resent many times.
    let mut offset = 0;
    let mut piece = [].as_slice();
    loop {
        let request = v1::PutContentRequest { sha256: sha256.into(), size, offset, piece: piece.into() };
        let received = service.put_content(request).await.map_err(explain)?.into_inner().received;
        if received <= offset && !piece.is_empty() {
            return Err(Status::aborted(
                "the node discarded the content during the upload; retry with the same request ID",
            ));
        }
        let rest = usize::try_from(received).ok().and_then(|from| intent.content.get(from..));
        match rest.and_then(|rest| rest.chunks(UPLOAD_CHUNK_BYTES).next()) {
            Some(next) => (offset, piece) = (received, next),
            None => return Ok(()),
        }
    }
}

fn explain(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => {
            Status::unimplemented("this node accepts files of up to 64 KiB; update the node, or split the file")
        }
        _ => status,
    }
}
