//! Streams events to auditors from a position in the audit log, and reports the status of the event sinks.

use crate::features::events::reminders::Reminders;
use crate::features::events::state::SinkProgress;
use crate::features::events::{check_tenants, cursor_at, position, reader};
use crate::lifecycle::stop_requested;
use crate::net::caller::Caller;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::request::auditors::check_still_auditor;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Reason, Refusal};
use tally_events::{CloudEvent, Cursor, CursorForm, EventsError, Filter, Position};
use tally_proto::v1;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Limits concurrent streams per node, because each reads the whole log as it grows.
static READERS: Semaphore = Semaphore::const_new(16);

/// Pause before a log that has not grown is read again.
const PAUSE: Duration = Duration::from_millis(100);

/// Maximum events per message. At up to 64 KiB each, they fill half the default message limit of gRPC libraries.
const MESSAGE_EVENTS: usize = 32;

/// The number of messages buffered for a slow reader. Reading pauses when the buffer is full.
const READ_AHEAD: usize = 8;

/// The stream that a reader gets.
pub type EventStream = ReceiverStream<Result<v1::ReadEventsResponse, Status>>;

type EventSender = mpsc::Sender<Result<v1::ReadEventsResponse, Status>>;

/// Starts a stream.
///
/// # Errors
/// `PARAMETER_RANGE`, `OVERLOADED`.
pub fn read(node: Arc<Node>, caller: Caller, params: &v1::ReadEventsRequest) -> Result<EventStream, Refusal> {
    let invalid = |error: EventsError| Refusal::new(Reason::ParameterRange).with("detail", error.to_string());
    let filter = Filter::new(&params.types, &params.tenants).map_err(invalid)?;
    check_tenants(&node.events, &filter)?;
    let size = crate::blocking::run(|| node.events.sinks().outbox.log_end())?;
    let since = match params.since_hash.as_str() {
        "" => params.since.clone(),
        hash => format!("{}@{hash}", params.since),
    };
    let form = if params.hashed_cursors { CursorForm::Hashed } else { CursorForm::Plain };
    let from = match since.as_str() {
        "" => Position::at(size),
        since => crate::blocking::run(|| position(&node.events, &since.parse().map_err(invalid)?))?,
    };
    let slot = READERS.try_acquire().map_err(|_| Reason::Overloaded)?;
    let end = if params.follow { u64::MAX } else { size };
    let (out, stream) = mpsc::channel(READ_AHEAD);
    tokio::spawn(async move {
        let outcome = tokio::select! {
            // End with an error. A clean end would imply that the log has no more events.
            () = stop_requested() => Err(Status::unavailable("the node is shutting down")),
            () = out.closed() => Ok(()),
            outcome = stream_events(&node, &caller, filter, form, from, end, &out) => outcome.map_err(|refusal| status(&refusal)),
        };
        if let Err(status) = outcome {
            drop(out.try_send(Err(status)));
        }
        drop(slot);
    });
    Ok(ReceiverStream::new(stream))
}

async fn stream_events(
    node: &Arc<Node>,
    caller: &Caller,
    filter: Filter,
    form: CursorForm,
    mut from: Position,
    end: u64,
    out: &EventSender,
) -> Result<(), Refusal> {
    let send = async |events: &[CloudEvent], next: Cursor| {
        let events = events.iter().map(|event| event.body.clone()).collect();
        // Keep one slot free for an error. `read` detects a disconnected reader.
        if let Some(permit) = out.reserve_many(2).await.ok().and_then(|mut permit| permit.next()) {
            permit.send(Ok(v1::ReadEventsResponse { events, cursor: next.text(node.name()) }));
        }
    };
    send(&[], cursor_at(&node.events, from, form)?).await;
    let mut reminders = Reminders::new(|kind| filter.selects(kind));
    let mut log = reader(&node.events, filter).with_cursor_form(form);
    loop {
        check_still_auditor(node, caller)?;
        for reminder in reminders.due(&node.events, from, form)? {
            send(std::slice::from_ref(&reminder), reminder.resume_at).await;
            reminders.delivered(&reminder);
        }
        if from.entry >= end {
            break;
        }
        let read = tokio::task::spawn_blocking(move || (log.page(from, end), log)).await.map_err(|_| Reason::Bug)?;
        let page = read.0?;
        log = read.1;
        for events in page.events.chunks(MESSAGE_EVENTS) {
            send(events, events.last().map_or(Cursor::plain(from), |last| last.resume_at)).await;
        }
        if std::mem::replace(&mut from, page.next) == page.next {
            tokio::time::sleep(PAUSE).await;
        }
    }
    send(&[], cursor_at(&node.events, from, form)?).await;
    Ok(())
}

pub fn sinks(node: &Node) -> Vec<v1::SinkStatus> {
    let size = node.health.measurements().log_size;
    let to_status =
        |SinkProgress { name, kind, next, oldest_event_at: oldest, failure: sink_failure }| v1::SinkStatus {
            name: name.to_string(),
            kind: kind.as_str().into(),
            cursor: next.cursor(node.name()),
            behind_leaves: size.saturating_sub(next.entry),
            oldest_ms: oldest.map_or(0, |at| at.0),
            failing_since_ms: sink_failure.as_ref().map_or(0, |sink_failure| sink_failure.since.0),
            next_try_ms: sink_failure.as_ref().and_then(|sink_failure| sink_failure.next_try).map_or(0, |at| at.0),
            paused: sink_failure.as_ref().is_some_and(|sink_failure| sink_failure.next_try.is_none()),
            fault: sink_failure.map(|sink_failure| sink_failure.fault).unwrap_or_default(),
        };
    node.events.sinks().progress().into_iter().map(to_status).collect()
}
