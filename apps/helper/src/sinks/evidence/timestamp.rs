//! Obtains an RFC 3161 time stamp of the public checkpoint once per interval, if the log has grown.

use super::sink::Worker;
use crate::clock::now;
use crate::features::events::publisher::Failure;
use crate::randomness::fresh_rng;
use rand::Rng as _;
use std::convert::Infallible;
use std::time::Duration;
use tally_audit::timestamp::Request;
use tally_events::response;
use tally_ports::store::{EvidenceWrite, TimestampRow};
use tokio::time::sleep;

/// Runs the sink until it fails.
pub(super) async fn run(worker: &Worker) -> Result<Infallible, Failure> {
    let (outbox, interval) = (&worker.ctx.sinks.outbox, worker.sink.interval);
    loop {
        // The schedule follows the store, so that restarts and reloads cause no further time stamps.
        if let Some(last) = outbox.last_timestamp(&worker.sink.name)? {
            let age = Duration::from_millis(now().0.abs_diff(last.received_at.0));
            sleep(interval.saturating_sub(age)).await;
            while outbox.log_end()? == last.size {
                worker.mark_healthy(last.size);
                sleep(interval).await;
            }
        }
        stamp(worker).await?;
    }
}

async fn stamp(worker: &Worker) -> Result<(), Failure> {
    let note = worker.checkpoint().await?;
    let (size, checkpoint) = (note.unverified().size, note.to_string());
    let request = Request::new(checkpoint.as_bytes(), fresh_rng().next_u64());
    let mut connection = worker.sink.http.connection();
    let reply = connection.call("application/timestamp-query", &request.to_der()).await?;
    if !reply.status().is_success() {
        return Err(connection.failure(&reply, response::reason));
    }
    request.check(reply.body()).map_err(anyhow::Error::from)?;
    let (sink, response) = (worker.sink.name.clone(), reply.body().to_vec());
    let row = TimestampRow { sink, received_at: now(), size, checkpoint, response };
    worker.store(EvidenceWrite::Timestamp(row)).await?;
    worker.record_delivery(size);
    Ok(())
}
