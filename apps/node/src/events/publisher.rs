//! One sink's thread. Reads a page of the audit log, delivers its events in order, and stores its position.
//!
//! The position moves only on acknowledgements and reaches the disk later, so a crash repeats events and loses none.

use super::http::HttpLink;
use super::nats::NatsLink;
use super::settings::{Settings, Target};
use super::{NodeLog, Place, reader};
use crate::approval::{find_waiting, stored_approvals};
use crate::disk::commit;
use crate::node::sinks::{Progress, Running, Trouble};
use crate::node::{Node, fresh_rng, now};
use crate::watch::metrics::names::{SINK_EVENTS, SINK_FAILURES};
use anyhow::Context as _;
use rand::Rng as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ports::store::{SinkRow, Step, Write};
use tally_domain::{Reason, Refusal, UnixMillis};
use tally_events::{CloudEvent, PAGE_LEAVES, Position, Reader, retry};
use tally_signer::approval::check_not_rejected;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Timeout for a sink's response: the minimum that Standard Webhooks recommends.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(15);

/// The polling interval for new log entries. The delay is unnoticeable, and lets a busy node send events in batches.
const POLL: Duration = Duration::from_millis(100);

/// How often a changing position is stored. A crash repeats the events of this interval.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// A yielding sink reads its next page after one second, or once the log has grown by two thirds of a page. So it
/// catches up even on a node that is never idle.
const GROWTH_MAX: u64 = PAGE_LEAVES as u64 * 2 / 3;
const GIVE_WAY_MAX: Duration = Duration::from_secs(1);
const LOOK: Duration = Duration::from_millis(10);

/// An idle connection is closed before a firewall can silently drop it.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// Added to the thread's niceness. Competing with a signing thread, it gets a tenth of a core (sched(7)).
const NICER: i32 = 10;

/// Why an event was not delivered.
pub(super) struct Failure {
    /// An error message for the operator.
    pub(super) fault: String,
    /// How long the receiver has asked to wait.
    pub(super) wait: Duration,
    /// Whether the failure is permanent.
    pub(super) is_gone: bool,
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { fault: format!("{error:#}"), wait: Duration::ZERO, is_gone: false }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        anyhow::anyhow!("cannot read the audit log: {refusal}").into()
    }
}

enum Link<'a> {
    Http(HttpLink<'a>),
    Nats(Box<NatsLink<'a>>),
}

pub(super) struct Publisher {
    node: Arc<Node>,
    reader: Reader<NodeLog>,
    row: SinkRow,
    /// The last stored row, and the time of the last attempt to store one.
    saved: (SinkRow, Instant),
    progress: watch::Sender<Progress>,
}

impl Publisher {
    /// Starts the thread. First stores the position of a new sink, or of one whose `since` has changed.
    pub(super) async fn start(node: Arc<Node>, settings: Settings, place: Place) -> anyhow::Result<Running> {
        let Settings { name, kind, filter, since_text, target, .. } = settings;
        let outbox = &node.sinks.outbox;
        let stored = outbox.sink(&name)?;
        let begin = |at: Position, since| SinkRow {
            name: name.clone(),
            leaf: at.leaf,
            slot: at.slot,
            since,
            failing_since: None,
        };
        let usual =
            stored.clone().map_or_else(|| outbox.log_end().map(|end| begin(Position::at(end), String::new())), Ok)?;
        let (row, unfit) = match place {
            Ok(Some(at)) => (begin(at, since_text), None),
            Ok(None) => (SinkRow { since: since_text, ..usual }, None),
            Err(fault) => (usual, Some(Failure { fault, wait: Duration::ZERO, is_gone: true })),
        };
        let next = Position { leaf: row.leaf, slot: row.slot };
        if stored.as_ref() != Some(&row) {
            write(&node, &row).await.map_err(|refusal| anyhow::anyhow!("{refusal}"))?;
        }
        tracing::info!(sink = %name, kind = kind.as_str(), from = next.cursor(node.name()), "the sink has started");
        [&SINK_EVENTS, &SINK_FAILURES].into_iter().for_each(|metric| node.metrics.add(metric, &[name.as_str()], 0));
        let (progress, told) = watch::channel(Progress { name, kind, next, oldest: None, trouble: None });
        let (stop, stopped) = watch::channel(false);
        let this = Self { reader: reader(&node, filter), node, saved: (row.clone(), Instant::now()), row, progress };
        let thread = std::thread::Builder::new().name("sink".into()).spawn(move || this.run(&target, unfit, stopped));
        Ok(Running { progress: told, stop, thread: thread.context("cannot start a thread")? })
    }

    /// Runs the sink. Each connection has its own runtime, so that none of its tasks keeps sending after it is
    /// abandoned.
    fn run(mut self, target: &Target, mut failure: Option<Failure>, mut stopped: watch::Receiver<bool>) {
        // If this is not permitted, the sink runs at normal priority.
        let _ = rustix::process::nice(NICER);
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
                            self.rest(failure).await;
                            None
                        }
                    }
                };
                let failure = tokio::select! {
                    _ = stopped.changed() => None,
                    failure = work => failure,
                };
                self.save().await;
                failure
            });
            runtime.shutdown_background();
        }
    }

    /// Delivers over one connection, until that is idle or lost.
    async fn deliver(&mut self, target: &Target) -> Result<(), Failure> {
        let (mut link, mut used) = (None, Instant::now());
        loop {
            let from = self.position();
            let page = self.reader.page(from, u64::MAX)?;
            if let Some(first) = page.events.first() {
                self.progress.send_modify(|progress| progress.oldest = Some(first.time));
                let open = match (link.take(), target) {
                    (Some(Link::Nats(open)), _) if open.is_lost() => return Ok(()),
                    (Some(open), _) => open,
                    (None, Target::Http(sink)) => Link::Http(sink.link()),
                    (None, Target::Nats(sink)) => Link::Nats(Box::new(sink.link().await?)),
                };
                self.send(link.insert(open), &page.events).await?;
                used = Instant::now();
            }
            self.move_to(page.next);
            self.save_if_due().await;
            if page.next.leaf - from.leaf < u64::from(PAGE_LEAVES) {
                self.is_well(None);
                sleep(POLL).await;
            } else {
                self.give_way().await?;
            }
            if link.is_some() && used.elapsed() > IDLE_MAX {
                return Ok(());
            }
        }
    }

    /// Yields to in-flight requests between two pages of a backlog. A low thread priority is not enough, because it
    /// does not apply to the kernel's part of a delivery or to a receiver on the same machine.
    async fn give_way(&self) -> Result<(), Refusal> {
        tokio::task::yield_now().await;
        let (end, until) = (|| self.node.sinks.outbox.log_end(), Instant::now() + GIVE_WAY_MAX);
        let enough = end()? + GROWTH_MAX;
        while self.node.inflight.count() > 0 && Instant::now() < until && end()? < enough {
            sleep(LOOK).await;
        }
        Ok(())
    }

    async fn send(&mut self, link: &mut Link<'_>, events: &[CloudEvent]) -> Result<(), Failure> {
        match link {
            Link::Nats(link) => link.send(events, |event| self.delivered(event)).await,
            Link::Http(link) => {
                for event in events {
                    self.progress.send_modify(|progress| progress.oldest = Some(event.time));
                    if self.progress.borrow().kind.is_chat() && !self.is_news(event) {
                        self.move_to(event.position.after());
                        continue;
                    }
                    link.send(event).await?;
                    self.delivered(event);
                    self.save_if_due().await;
                }
                Ok(())
            }
        }
    }

    /// Whether an event is still relevant to a chat. After an outage or in a replay, approvers are not notified of
    /// requests that are no longer pending.
    fn is_news(&self, event: &CloudEvent) -> bool {
        let Some((tenant, request)) = event.waiting_request() else { return true };
        let waits =
            find_waiting(&self.node, tenant, request).and_then(|_| stored_approvals(&self.node, tenant, request));
        waits.and_then(|said| check_not_rejected(&said)).err().is_none_or(|why| why.reason == Reason::Storage)
    }

    fn delivered(&mut self, event: &CloudEvent) {
        self.node.metrics.count(&SINK_EVENTS, &[self.row.name.as_str()]);
        self.move_to(event.position.after());
        self.is_well(Some(event.time));
    }

    fn is_well(&mut self, oldest: Option<UnixMillis>) {
        if self.row.failing_since.take().is_some() {
            tracing::info!(sink = %self.row.name, "the sink has recovered");
        }
        self.progress.send_modify(|progress| (progress.trouble, progress.oldest) = (None, oldest));
    }

    /// Waits until the next attempt, or indefinitely if the sink has failed permanently.
    async fn rest(&mut self, Failure { fault, wait, is_gone }: Failure) {
        let (at, sink) = (now(), self.row.name.clone());
        let since = *self.row.failing_since.get_or_insert(at);
        let asked_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        let next_try = retry::next_try(since, at, asked_ms, fresh_rng().next_u64()).filter(|_| !is_gone);
        match next_try {
            Some(again) => tracing::warn!(%sink, fault, %again, "delivery to the sink failed and will be retried"),
            None => tracing::error!(%sink, fault, "the sink is paused; no events are lost; send SIGHUP to resume it"),
        }
        self.node.metrics.count(&SINK_FAILURES, &[sink.as_str()]);
        self.save().await;
        self.progress.send_modify(|progress| {
            // If the log cannot be read, no event shows the sink's lag, so use the time of the first failure.
            progress.oldest.get_or_insert(since);
            progress.trouble = Some(Trouble { since, fault, next_try });
        });
        match next_try {
            Some(again) => sleep(Duration::from_millis(again.0.saturating_sub(at.0))).await,
            None => std::future::pending().await,
        }
    }

    fn position(&self) -> Position {
        Position { leaf: self.row.leaf, slot: self.row.slot }
    }

    fn move_to(&mut self, next: Position) {
        (self.row.leaf, self.row.slot) = (next.leaf, next.slot);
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
            if write(&self.node, &self.row).await.is_ok() {
                self.saved.0 = self.row.clone();
            }
        }
    }
}

async fn write(node: &Node, row: &SinkRow) -> Result<(), Refusal> {
    commit(node, Step { writes: vec![Write::Sink(row.clone())], leaves: Vec::new() }).await
}
