//! One sink's thread. Reads a page of the audit log, delivers its events in order, and stores its position.
//!
//! The position moves only on acknowledgements and reaches the disk later, so a crash repeats events and loses none.

mod chat;

use super::http::HttpConnection;
use super::nats::NatsConnection;
use super::reminders::Reminders;
use super::settings::{Settings, Target};
use super::{NodeLog, StartPosition, cursor_at, reader};
use crate::clock::now;
use crate::features::events::EventsContext;
use crate::features::events::state::{RunningSink, SinkFailure, SinkProgress};
use crate::pipeline::approval::{find_pending, stored_approvals};
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use crate::telemetry::metrics::names::{SINK_EVENTS, SINK_FAILURES};
use anyhow::Context as _;
use rand::Rng as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Reason, Refusal, UnixMillis};
use tally_events::webhook::Secrets;
use tally_events::{CloudEvent, CursorForm, PAGE_ENTRIES, Position, Reader, Since, retry};
use tally_ports::store::{SinkRow, Write, WriteBatch};
use tally_signer::approval::check_not_rejected;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Timeout for a sink's response: the minimum that Standard Webhooks recommends.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The polling interval for new log entries. The delay is unnoticeable, and lets a busy node send events in batches.
const POLL: Duration = Duration::from_millis(100);

/// How often a changing position is stored. A crash repeats the events of this interval.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// A sink with a backlog pauses while requests are in progress. It reads its next page of log entries after one second,
/// or once the log has grown by two thirds of a page. So it catches up even on a node that is never idle.
const GROWTH_MAX: u64 = PAGE_ENTRIES as u64 * 2 / 3;
const YIELD_MAX: Duration = Duration::from_secs(1);
const YIELD_POLL: Duration = Duration::from_millis(10);

/// An idle connection is closed before a firewall can silently drop it.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(30);

/// Added to the thread's niceness. Competing with a signing thread, it gets a tenth of a core (sched(7)).
const NICE_INCREMENT: i32 = 10;

/// Why an event was not delivered.
pub(super) struct Failure {
    /// An error message for the operator.
    pub(super) fault: String,
    /// How long the receiver has asked to wait.
    pub(super) wait: Duration,
    pub(super) cause: Cause,
}

/// Whether another attempt can succeed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The receiver or the network may recover.
    Temporary,
    /// The receiver may object to this message's content, and accept others.
    Rejected,
    /// The sink needs its operator.
    Permanent,
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { fault: format!("{error:#}"), wait: Duration::ZERO, cause: Cause::Temporary }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        // A `since` in the archive is checked only after the sink has started.
        match refusal.metadata.get("detail").filter(|_| refusal.reason == Reason::ParameterRange) {
            Some(mismatch) => Self { fault: mismatch.clone(), wait: Duration::ZERO, cause: Cause::Permanent },
            None => anyhow::anyhow!("cannot read the audit log: {refusal}").into(),
        }
    }
}

enum Connection<'a> {
    Webhook(HttpConnection<'a>, &'a Secrets),
    Nats(Box<NatsConnection<'a>>),
}

pub(super) struct Publisher {
    ctx: Arc<EventsContext>,
    reader: Reader<NodeLog>,
    reminders: Reminders,
    row: SinkRow,
    /// A new `since` setting, with its text, whose position has yet to be found in the archive.
    unresolved_since: Option<(Since, String)>,
    /// The last stored row, and the time of the last attempt to store one.
    saved: (SinkRow, Instant),
    progress: watch::Sender<SinkProgress>,
    /// The earliest time for the next chat message.
    next_post_at: Instant,
}

impl Publisher {
    /// Starts the thread. First stores the position of a new sink, or of one whose `since` has changed.
    pub(super) async fn start(
        ctx: Arc<EventsContext>,
        settings: Settings,
        start_position: StartPosition,
    ) -> anyhow::Result<RunningSink> {
        let Settings { name, kind, filter, since, since_text, target, .. } = settings;
        let outbox = &ctx.sinks.outbox;
        let stored = outbox.sink(&name)?;
        let begin = |at: Position, since| SinkRow {
            name: name.clone(),
            entry_index: at.entry,
            slot: at.slot,
            since,
            failing_since: None,
        };
        let default_row =
            stored.clone().map_or_else(|| outbox.log_end().map(|end| begin(Position::at(end), String::new())), Ok)?;
        let is_unresolved = start_position == Ok(None) && default_row.since != since_text;
        let unresolved_since = since.filter(|_| is_unresolved).map(|since| (since, since_text.clone()));
        let (row, mismatch) = match start_position {
            Ok(None) if unresolved_since.is_some() => (default_row, None),
            Ok(Some(at)) => (begin(at, since_text), None),
            Ok(None) => (SinkRow { since: since_text, ..default_row }, None),
            Err(fault) => (default_row, Some(Failure { fault, wait: Duration::ZERO, cause: Cause::Permanent })),
        };
        let next = Position { entry: row.entry_index, slot: row.slot };
        if stored.as_ref() != Some(&row) {
            write(&ctx, &row).await.map_err(|refusal| anyhow::anyhow!("{refusal}"))?;
        }
        tracing::info!(sink = %name, kind = kind.as_str(), from = next.cursor(ctx.name()), "the sink has started");
        [&SINK_EVENTS, &SINK_FAILURES].into_iter().for_each(|metric| ctx.metrics.add(metric, &[name.as_str()], 0));
        let (progress, progress_rx) =
            watch::channel(SinkProgress { name, kind, next, oldest_event_at: None, failure: None });
        // An expired bundle stops the cluster, so a chat is reminded whichever events it selects.
        let reminders = Reminders::new(|reminder| kind.is_chat() || filter.selects(reminder));
        let (stop, stopped) = watch::channel(false);
        let this = Self {
            reader: reader(&ctx, filter),
            reminders,
            ctx,
            unresolved_since,
            saved: (row.clone(), Instant::now()),
            row,
            progress,
            next_post_at: Instant::now(),
        };
        let thread = std::thread::Builder::new()
            .name("sink".into())
            .spawn(move || crate::lifecycle::supervise_thread("sink", || this.run(&target, mismatch, stopped)));
        Ok(RunningSink { progress: progress_rx, stop, thread: thread.context("cannot start a thread")? })
    }

    /// Runs the sink. Each connection has its own runtime, so that none of its tasks keeps sending after it is
    /// abandoned.
    fn run(mut self, target: &Target, mut failure: Option<Failure>, mut stopped: watch::Receiver<bool>) {
        // If this is not permitted, the sink runs at normal priority.
        let _ = rustix::process::nice(NICE_INCREMENT);
        while !*stopped.borrow() && stopped.has_changed().is_ok() {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
                tracing::error!(sink = %self.row.name, "cannot create the sink's runtime; check the file descriptor limit");
                std::thread::sleep(SAVE_EVERY);
                continue;
            };
            failure = runtime.block_on(async {
                let work = async {
                    match failure.take() {
                        None => self.deliver(target).await.err(),
                        Some(failure) => {
                            self.back_off(failure).await;
                            None
                        }
                    }
                };
                // A panic restarts only this sink, because a receiver's response must not be able to stop the node.
                let work = futures_util::FutureExt::catch_unwind(std::panic::AssertUnwindSafe(work));
                let crashed =
                    |_| Some(Failure::from(anyhow::anyhow!("the sink crashed and restarts; report this bug")));
                let failure = tokio::select! {
                    _ = stopped.changed() => None,
                    failure = work => failure.unwrap_or_else(crashed),
                };
                self.save().await;
                failure
            });
            runtime.shutdown_background();
        }
    }

    /// Delivers over one connection, until that is idle or lost.
    async fn deliver(&mut self, target: &Target) -> Result<(), Failure> {
        if let Some((since, text)) = self.unresolved_since.clone() {
            self.move_to(super::position(&self.ctx, &since)?);
            (self.row.since, self.unresolved_since) = (text, None);
        }
        let (mut connection, mut last_used) = (None, Instant::now());
        loop {
            crate::lifecycle::panic_if_set("sink");
            let from = self.position();
            let mut page = self.reader.page(from, u64::MAX)?;
            page.events.extend(self.reminders.due(&self.ctx, page.next, CursorForm::Plain)?);
            if let Some(first) = page.events.first() {
                self.progress.send_modify(|progress| progress.oldest_event_at = Some(first.time));
                let open = match (connection.take(), target) {
                    (Some(Connection::Nats(open)), _) if open.is_disconnected() => return Ok(()),
                    (Some(open), _) => open,
                    (None, Target::Chat(sink, chat)) => return self.deliver_to_chat(sink, chat).await,
                    (None, Target::Webhook(sink, secrets)) => Connection::Webhook(sink.connection(), secrets),
                    (None, Target::Nats(sink)) => Connection::Nats(Box::new(sink.connect().await?)),
                };
                self.send(connection.insert(open), &page.events).await?;
                last_used = Instant::now();
            }
            self.move_to(page.next);
            self.save_if_due().await;
            if page.next.entry - from.entry < u64::from(PAGE_ENTRIES) {
                self.mark_healthy(None);
                sleep(POLL).await;
            } else {
                self.yield_to_requests().await?;
            }
            if connection.is_some() && last_used.elapsed() > IDLE_MAX {
                return Ok(());
            }
        }
    }

    /// Yields to in-flight requests between two pages of a backlog. A low thread priority is not enough, because it
    /// does not apply to the kernel's part of a delivery or to a receiver on the same machine.
    async fn yield_to_requests(&self) -> Result<(), Refusal> {
        tokio::task::yield_now().await;
        let (end, until) = (|| self.ctx.sinks.outbox.log_end(), Instant::now() + YIELD_MAX);
        let resume_at_size = end()? + GROWTH_MAX;
        while self.ctx.inflight().count() > 0 && Instant::now() < until && end()? < resume_at_size {
            sleep(YIELD_POLL).await;
        }
        Ok(())
    }

    async fn send(&mut self, connection: &mut Connection<'_>, events: &[CloudEvent]) -> Result<(), Failure> {
        match connection {
            Connection::Nats(connection) => connection.send(events, |event| self.record_delivery(event)).await,
            Connection::Webhook(connection, secrets) => {
                for event in events {
                    self.progress.send_modify(|progress| progress.oldest_event_at = Some(event.time));
                    connection
                        .send_event(event, secrets)
                        .await
                        .map_err(|failure| self.with_skip_advice(failure, event))?;
                    self.record_delivery(event);
                    self.save_if_due().await;
                }
                Ok(())
            }
        }
    }

    /// A webhook's receiver relies on getting every event in order, so only the operator may skip one.
    fn with_skip_advice(&self, failure: Failure, event: &CloudEvent) -> Failure {
        if failure.cause != Cause::Rejected || event.kind.is_reminder() {
            return failure;
        }
        let Ok(next) = cursor_at(&self.ctx, event.resume_at.position, CursorForm::Hashed) else { return failure };
        let next = next.text(self.ctx.name());
        let id = &event.id;
        let advice = format!("fix the receiver, or skip event {id}: set `since = \"{next}\"` and send SIGHUP");
        Failure { fault: format!("{}; {advice}", failure.fault), ..failure }
    }

    /// Whether an event is still relevant to a chat. After an outage or in a replay, approvers are not notified of
    /// requests that are no longer pending.
    fn is_relevant(&self, event: &CloudEvent) -> bool {
        let Some((tenant, request)) = event.pending_request() else { return true };
        let pending =
            find_pending(&self.ctx, tenant, request).and_then(|_| stored_approvals(&self.ctx, tenant, request));
        pending
            .and_then(|decisions| check_not_rejected(&decisions))
            .err()
            .is_none_or(|refusal| refusal.reason == Reason::Storage)
    }

    fn record_delivery(&mut self, event: &CloudEvent) {
        self.ctx.metrics.count(&SINK_EVENTS, &[self.row.name.as_str()]);
        self.reminders.delivered(event);
        self.move_to(event.resume_at.position);
        self.mark_healthy(Some(event.time));
    }

    fn mark_healthy(&mut self, oldest: Option<UnixMillis>) {
        if self.row.failing_since.take().is_some() {
            tracing::info!(sink = %self.row.name, "the sink has recovered");
        }
        self.progress.send_modify(|progress| (progress.failure, progress.oldest_event_at) = (None, oldest));
    }

    /// Waits until the next attempt, or indefinitely if the sink has failed permanently.
    async fn back_off(&mut self, Failure { fault, wait, cause }: Failure) {
        let (at, sink) = (now(), self.row.name.clone());
        let since = *self.row.failing_since.get_or_insert(at);
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        let next_try =
            retry::next_try(since, at, retry_after_ms, fresh_rng().next_u64()).filter(|_| cause != Cause::Permanent);
        match next_try {
            Some(retry_at) => {
                tracing::warn!(%sink, fault, again = %retry_at, "delivery to the sink failed and will be retried")
            }
            None => tracing::error!(%sink, fault, "the sink is paused; no events are lost; send SIGHUP to resume it"),
        }
        self.ctx.metrics.count(&SINK_FAILURES, &[sink.as_str()]);
        self.save().await;
        self.progress.send_modify(|progress| {
            // If the log cannot be read, no event shows the sink's lag, so use the time of the first failure.
            progress.oldest_event_at.get_or_insert(since);
            progress.failure = Some(SinkFailure { since, fault, next_try });
        });
        match next_try {
            Some(retry_at) => sleep(Duration::from_millis(retry_at.0.saturating_sub(at.0))).await,
            None => std::future::pending().await,
        }
    }

    fn position(&self) -> Position {
        Position { entry: self.row.entry_index, slot: self.row.slot }
    }

    fn move_to(&mut self, next: Position) {
        (self.row.entry_index, self.row.slot) = (next.entry, next.slot);
        self.progress.send_modify(|progress| progress.next = next);
    }

    async fn save_if_due(&mut self) {
        if self.saved.1.elapsed() >= SAVE_EVERY {
            self.save().await;
        }
    }

    /// Stores the position. If the write fails, the sink continues and repeats more events after a crash.
    async fn save(&mut self) {
        if self.saved.0 != self.row {
            self.saved.1 = Instant::now();
            if write(&self.ctx, &self.row).await.is_ok() {
                self.saved.0 = self.row.clone();
            }
        }
    }
}

async fn write(ctx: &EventsContext, row: &SinkRow) -> Result<(), Refusal> {
    commit(ctx, WriteBatch { writes: vec![Write::Sink(row.clone())], log_entries: Vec::new() }).await
}
