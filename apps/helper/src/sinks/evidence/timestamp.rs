//! Obtains an RFC 3161 time stamp of the public checkpoint once per interval, if the log has grown.

use super::{EvidenceSink, checkpoint, store};
use crate::sinks::link::Link;
use crate::sinks::publisher::Failure;
use std::convert::Infallible;
use tally_audit_verify::timestamp::Request;
use tally_channel::sinks::{Evidence, GetTimestampWait};
use tally_event_delivery::response;
use tokio::time::sleep;

/// Runs the sink until it fails.
pub(super) async fn run(sink: &EvidenceSink, link: &Link) -> Result<Infallible, Failure> {
    loop {
        let wait = link.node.call(GetTimestampWait(link.sink.id)).await?;
        if wait.is_zero() {
            stamp(sink, link).await?;
        } else {
            link.mark_healthy(None);
            sleep(wait).await;
        }
    }
}

async fn stamp(sink: &EvidenceSink, link: &Link) -> Result<(), Failure> {
    let note = checkpoint(link).await?;
    let request = Request::new(note.to_string().as_bytes(), rand::random());
    let mut connection = sink.http.connection();
    let reply = connection.call("application/timestamp-query", &request.to_der()).await?;
    if !reply.status().is_success() {
        return Err(connection.failure(&reply, response::reason));
    }
    request.check(reply.body()).map_err(anyhow::Error::from)?;
    store(link, &note, Evidence::Timestamp(reply.body().to_vec())).await?;
    link.record_delivery(None);
    Ok(())
}
