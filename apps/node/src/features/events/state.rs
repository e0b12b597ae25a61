//! The running event sinks and their status.

use crate::config::SinkKind;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::thread::JoinHandle;
use tally_domain::{SinkName, UnixMillis};
use tally_events::Position;
use tally_ports::store::Outbox;
use tokio::sync::watch;

/// All sinks.
pub struct Sinks {
    /// The sinks' own handle to the store.
    pub outbox: Arc<dyn Outbox>,
    running: Mutex<Vec<RunningSink>>,
}

/// A sink's thread.
pub struct RunningSink {
    /// The thread's latest status.
    pub progress: watch::Receiver<SinkProgress>,
    /// Tells it to stop.
    pub stop: watch::Sender<bool>,
    /// The thread.
    pub thread: JoinHandle<()>,
}

/// A sink's delivery status.
#[derive(Debug, Clone)]
pub struct SinkProgress {
    /// The sink.
    pub name: SinkName,
    /// Its kind.
    pub kind: SinkKind,
    /// The first event that it has not acknowledged.
    pub next: Position,
    /// The time of that event, if there is one.
    pub oldest_event_at: Option<UnixMillis>,
    /// The sink's current failure, if any.
    pub failure: Option<SinkFailure>,
}

/// A sink that fails.
#[derive(Debug, Clone)]
pub struct SinkFailure {
    /// When the consecutive failures began.
    pub since: UnixMillis,
    /// The last fault, for the operator. It omits the URL's path, which may contain secrets.
    pub fault: String,
    /// When it is tried again; `None` if it is paused until the next reload or start.
    pub next_try: Option<UnixMillis>,
}

impl Sinks {
    /// Starts with no running sinks.
    pub fn new(outbox: Arc<dyn Outbox>) -> Self {
        Self { outbox, running: Mutex::default() }
    }

    /// Returns each sink's status, in the order of the configuration.
    pub fn progress(&self) -> Vec<SinkProgress> {
        let progress_of = |sink: &RunningSink| {
            let progress = sink.progress.borrow().clone();
            let since = progress.oldest_event_at.unwrap_or_else(crate::clock::now);
            let crashed =
                || SinkFailure { since, fault: "its thread has crashed; see the node's log".into(), next_try: None };
            SinkProgress { failure: sink.thread.is_finished().then(crashed).or(progress.failure), ..progress }
        };
        self.running().iter().map(progress_of).collect()
    }

    /// Adds a sink that has started.
    pub fn add(&self, sink: RunningSink) {
        self.running().push(sink);
    }

    /// Removes and returns all sinks, so that they can be stopped.
    pub fn take(&self) -> Vec<RunningSink> {
        std::mem::take(&mut self.running())
    }

    fn running(&self) -> MutexGuard<'_, Vec<RunningSink>> {
        self.running.lock()
    }
}
