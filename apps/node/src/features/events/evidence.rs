//! Sinks that have outsiders sign the public checkpoint: log witnesses and time-stamp authorities
//! (docs/operate/log-witnesses.md).
//!
//! They need only the Merkle tree, so they have no position in the log and do not delay its retention. Their responses
//! are stored for auditors and clients. No response can stop the node or change a decision.

mod calls;

pub(super) use calls::{load, register};

use super::EventsContext;
use crate::config::SinkKind;
use std::ops::Range;
use tally_archive::Attachment;
use tally_audit::witness::files::{self, EvidenceFile};
use tally_domain::SinkName;
use tally_ports::store::{Outbox, StoreError, TIMESTAMPS_KEPT, WitnessAlarm};

/// The alarms of the running sinks, from memory.
pub fn alarms(ctx: &EventsContext) -> Vec<(SinkName, WitnessAlarm)> {
    let all = ctx.sinks.all();
    all.iter().filter_map(|sink| Some((sink.config.name.clone(), sink.state.lock().alarm.clone()?))).collect()
}

/// Has the log's first `size` entries cosigned without waiting for the interval. Returns whether a working log witness
/// has yet to do so.
pub fn cosign_soon(ctx: &EventsContext, size: u64) -> bool {
    ctx.sinks.cosign_size.send_modify(|requested| *requested = size.max(*requested));
    let sinks = ctx.sinks.progress();
    sinks.iter().any(|sink| sink.kind == SinkKind::Witness && sink.failure.is_none() && sink.next.entry < size)
}

/// The cosigned checkpoints and time stamps to archive with these entries.
///
/// # Errors
/// [`StoreError`].
pub fn attachments(outbox: &dyn Outbox, entries: Range<u64>) -> Result<Vec<Attachment>, StoreError> {
    let mut all: Vec<_> = outbox.cosigned_checkpoints()?.iter().filter_map(|note| files::cosigned(note)).collect();
    // The last earlier time stamp may have arrived after its own entries were archived.
    let from = outbox.timestamp_before(entries.start)?.unwrap_or(0);
    for (_, row) in outbox.timestamps(from, TIMESTAMPS_KEPT)? {
        if row.size <= entries.end {
            all.extend(files::timestamp(&row.checkpoint, &row.response).into_iter().flatten());
        }
    }
    Ok(all.into_iter().map(|EvidenceFile { name, log_size, content }| Attachment { name, log_size, content }).collect())
}
