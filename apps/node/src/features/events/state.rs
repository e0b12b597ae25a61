//! The configured sinks and their status.

pub use tally_channel::sinks::SinkFailure;

use super::sink::ConfiguredSink;
use crate::clock::now;
use crate::config::SinkKind;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_channel::sinks::SinkId;
use tally_domain::{Refusal, SinkName, UnixMillis};
use tally_events::Position;
use tally_ports::store::Outbox;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub struct Sinks {
    /// The sinks' own handle to the store.
    pub outbox: Arc<dyn Outbox>,
    /// Sinks stay here while they are stopped, so that retention waits for them.
    pub(super) configured: Mutex<Vec<Arc<ConfiguredSink>>>,
    /// The tasks that keep the sinks running and store their positions.
    pub(super) tasks: tokio::sync::Mutex<JoinSet<()>>,
    /// Since when no outgoing process runs the sinks.
    pub(super) down_since: Mutex<Option<UnixMillis>>,
    /// The largest size for which an auditor has requested cosignatures.
    pub(super) cosign_size: watch::Sender<u64>,
    /// Held while the stored evidence is read and replaced.
    pub(super) storing: tokio::sync::Mutex<()>,
}

/// A sink's delivery status.
#[derive(Debug, Clone)]
pub struct SinkProgress {
    pub name: SinkName,
    pub kind: SinkKind,
    /// The first event that it has not acknowledged.
    pub next: Position,
    /// The time of that event, if there is one.
    pub oldest_event_at: Option<UnixMillis>,
    /// The sink's current failure, if any.
    pub failure: Option<SinkFailure>,
}

impl Sinks {
    /// Starts with no sinks.
    pub fn new(outbox: Arc<dyn Outbox>) -> Self {
        Self {
            outbox,
            configured: Mutex::default(),
            tasks: tokio::sync::Mutex::default(),
            down_since: Mutex::default(),
            cosign_size: watch::Sender::default(),
            storing: tokio::sync::Mutex::default(),
        }
    }

    /// Returns each sink's status, in the order of the configuration.
    pub fn progress(&self) -> Vec<SinkProgress> {
        let down_since = *self.down_since.lock();
        let progress_of = |sink: &Arc<ConfiguredSink>| {
            let mut progress = sink.progress();
            if let Some(down_since) = down_since {
                let since = progress.failure.map_or(down_since, |failure| failure.since);
                let fault = "the outgoing process is not running; see the node's log".into();
                progress.failure = Some(SinkFailure { since, fault, next_try: Some(now()) });
                progress.oldest_event_at.get_or_insert(since);
            }
            progress
        };
        self.all().iter().map(progress_of).collect()
    }

    pub(super) fn all(&self) -> Vec<Arc<ConfiguredSink>> {
        self.configured.lock().clone()
    }

    /// The sink that a call names, if its kind may make that call.
    pub(super) fn get(&self, id: SinkId, may_call: fn(SinkKind) -> bool) -> Result<Arc<ConfiguredSink>, Refusal> {
        let found = self.all().into_iter().find(|sink| sink.id == id && may_call(sink.config.kind));
        found.ok_or_else(|| Refusal::malformed("sink"))
    }
}

/// Returns a greater number at each call.
pub(super) fn next_serial() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
