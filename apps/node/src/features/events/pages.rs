//! Serves pages of events to the outgoing process.

use super::reminders::Reminders;
use super::sink::ConfiguredSink;
use super::{EventsContext, NodeLog, reader};
use crate::config::SinkKind;
use crate::pipeline::approval::{find_pending, stored_approvals};
use crate::telemetry::causes::log_cause;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tally_channel::sinks::{Events, FindStart, ReadEvents, SinkId, Wait};
use tally_domain::{Reason, Refusal};
use tally_events::{CloudEvent, CursorForm, PAGE_ENTRIES, Position, Reader};
use tally_signer::approval::check_not_rejected;
use tokio::runtime::{Builder, Runtime};

/// The polling interval for new log entries. The delay is unnoticeable.
const POLL: Duration = Duration::from_millis(100);

/// A sink with a backlog pauses while requests are in progress. It reads its next page of log entries after one second,
/// or once the log has grown by two thirds of a page. So it catches up even on a node that is never idle.
const GROWTH_MAX: u64 = PAGE_ENTRIES as u64 * 2 / 3;
const WAIT_MAX: Duration = Duration::from_secs(1);
const YIELD_POLL: Duration = Duration::from_millis(10);

/// A log entry can have any number of events, but a page must fit into a message. A usual one has a tenth of this.
const PAGE_MAX_BYTES: usize = 4 * 1024 * 1024;

/// Added to a thread's niceness. Competing with a signing thread, it gets a tenth of a core (sched(7)).
const NICE_INCREMENT: i32 = 10;

/// Only this runtime's pool of blocking threads is used. If `nice` is not permitted, they have normal priority.
static LOW_PRIORITY: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let lower_priority = || _ = rustix::process::nice(NICE_INCREMENT);
    Builder::new_current_thread().thread_name("sink").on_thread_start(lower_priority).build()
});

struct Readers {
    ctx: Arc<EventsContext>,
    by_sink: BTreeMap<SinkId, Mutex<Reader<NodeLog>>>,
}

/// Serves the sinks that are configured now.
pub(super) fn register(ctx: &Arc<EventsContext>) {
    let reader_of = |sink: &Arc<ConfiguredSink>| (sink.id, Mutex::new(reader(ctx, sink.selection.filter.clone())));
    let readers = Arc::new(Readers { ctx: ctx.clone(), by_sink: ctx.sinks.all().iter().map(reader_of).collect() });
    let handlers = ctx.helpers.outgoing.handlers();
    handlers.on_blocking(ctx, |ctx, FindStart(id)| ctx.sinks.get(id, SinkKind::delivers_events)?.find_start(ctx));
    handlers.on(&readers, |readers, call: ReadEvents| async move {
        let pool = LOW_PRIORITY
            .as_ref()
            .inspect_err(|error| log_cause("cannot start the threads that read events", error))
            .map_err(|_| Reason::Bug)?;
        pool.spawn_blocking(move || read(&readers, &call)).await.map_err(|_| Reason::Bug)?
    });
}

fn read(Readers { ctx, by_sink }: &Readers, call: &ReadEvents) -> Result<Events, Refusal> {
    crate::lifecycle::panic_if_set("sink");
    let sink = ctx.sinks.get(call.sink, SinkKind::delivers_events)?;
    sink.state.lock().check_handed_out(call.from)?;
    let end = wait(ctx, call)?;
    let mut page = by_sink.get(&sink.id).ok_or(Reason::Bug)?.lock().page(call.from, end)?;
    page.truncate(PAGE_MAX_BYTES);
    let is_chat = sink.config.kind.is_chat();
    page.events.retain(|event| !is_chat || is_relevant(ctx, event));
    // An expired bundle stops the cluster, so a chat is reminded whichever events it selects.
    let reminders = Reminders::new(|kind| is_chat || sink.selection.filter.selects(kind));
    let reminders = reminders.due(ctx, page.next, CursorForm::Plain)?;
    if let Some([_, last]) = &mut sink.state.lock().handed_out {
        *last = page.next.max(*last);
    }
    Ok(Events { is_last: page.next >= Position::at(end), page, reminders })
}

/// Returns the log's size after the wait. For a backlog, a low thread priority is not enough, because it does not apply
/// to the kernel's part of a delivery or to a receiver on the same machine.
fn wait(ctx: &EventsContext, call: &ReadEvents) -> Result<u64, Refusal> {
    let started = Instant::now();
    let mut end = ctx.sinks.outbox.log_end()?;
    let resume_at_size = end + GROWTH_MAX;
    while started.elapsed() < WAIT_MAX {
        std::thread::sleep(match call.wait {
            Some(Wait::NewEntry) if end <= call.from.entry => POLL,
            Some(Wait::IdleNode) if ctx.inflight().count() > 0 && end < resume_at_size => YIELD_POLL,
            _ => break,
        });
        end = ctx.sinks.outbox.log_end()?;
    }
    Ok(end)
}

/// Whether an event is still relevant to a chat. After an outage or in a replay, approvers are not notified of requests
/// that are no longer pending.
fn is_relevant(ctx: &EventsContext, event: &CloudEvent) -> bool {
    let Some((tenant, request)) = event.pending_request() else { return true };
    let pending = find_pending(ctx, tenant, request).and_then(|_| stored_approvals(ctx, tenant, request));
    let refusal = pending.and_then(|decisions| check_not_rejected(&decisions)).err();
    refusal.is_none_or(|refusal| refusal.reason == Reason::Storage)
}
