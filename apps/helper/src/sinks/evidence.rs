//! The settings, thread, status and retries of a sink for checkpoints.

use super::{timestamp, witness};
use crate::clock::now;
use crate::config::{Sink, SinkKind};
use crate::features::events::http::HttpSink;
use crate::features::events::publisher::Failure;
use crate::features::events::state::{RunningSink, SinkFailure, SinkProgress};
use crate::features::events::{EventsContext, settings};
use crate::features::log::public;
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use crate::telemetry::metrics::names::{SINK_EVENTS, SINK_FAILURES};
use anyhow::{Context as _, anyhow, ensure};
use futures_util::FutureExt as _;
use rand::Rng as _;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::witness::{SignedNote, VerifierKey};
use tally_domain::{Refusal, SinkName};
use tally_events::{Position, retry};
use tally_ports::store::{EvidenceWrite, StoreError, Write, WriteBatch};
use tokio::runtime::Handle;
use tokio::sync::watch;
use zeroize::Zeroizing;

/// Pauses between retries stop growing after an outage of this length, when they have reached a minute. These sinks
/// never give up, because entries are unprotected until they succeed.
const BACKOFF_GROWS_FOR_MS: u64 = 4 * 60_000;

/// A sink for checkpoints, ready to run.
pub struct EvidenceSink {
    /// Its name in the configuration.
    pub name: SinkName,
    pub(super) http: HttpSink,
    pub(super) interval: Duration,
    kind: SinkKind,
    service: Service,
}

enum Service {
    Witness(Box<VerifierKey>),
    Timestamp,
}

/// A running sink.
pub(super) struct Worker {
    pub(super) ctx: Arc<EventsContext>,
    pub(super) sink: EvidenceSink,
    node_runtime: Handle,
    progress: watch::Sender<SinkProgress>,
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Refusal::from(error).into()
    }
}

impl EvidenceSink {
    /// Reads the sink's files and validates its settings.
    pub fn read(sink: &Sink) -> anyhow::Result<Self> {
        let read = || {
            let mut url = settings::url(sink)?;
            let service = if sink.kind == SinkKind::Witness {
                ensure!(!url.contains(['?', '#']), "the URL of a log witness must have no query or fragment");
                let prefix = url.trim_end_matches('/').trim_end_matches("/add-checkpoint");
                url = Zeroizing::new(format!("{prefix}/add-checkpoint"));
                let key = sink.verifier_key.as_deref();
                let key = key.context("a witness sink requires `verifier_key`, which the log witness publishes")?;
                Service::Witness(Box::new(VerifierKey::parse_witness(key.trim()).context("`verifier_key`")?))
            } else {
                Service::Timestamp
            };
            let (http, interval) = (HttpSink::new(sink, &url)?, sink.checkpoint_interval()?);
            anyhow::Ok(Self { name: sink.name.clone(), http, interval, kind: sink.kind, service })
        };
        read().with_context(|| format!("[[sink]] `{}`", sink.name))
    }

    /// Starts the thread.
    pub fn start(self, ctx: Arc<EventsContext>) -> anyhow::Result<RunningSink> {
        let (name, kind) = (self.name.clone(), self.kind);
        let covered = match &self.service {
            Service::Witness(key) => witness::load(&ctx, &name, key)?,
            Service::Timestamp => ctx.sinks.outbox.last_timestamp(&name)?.map_or(0, |last| last.size),
        };
        tracing::info!(sink = %name, kind = kind.as_str(), "the sink has started");
        [&SINK_EVENTS, &SINK_FAILURES].into_iter().for_each(|metric| ctx.metrics.add(metric, &[name.as_str()], 0));
        let next = Position::at(covered);
        let (progress, progress_rx) =
            watch::channel(SinkProgress { name, kind, next, oldest_event_at: None, failure: None });
        let (stop, stopped) = watch::channel(false);
        let worker = Worker { ctx, sink: self, node_runtime: Handle::current(), progress };
        let thread = std::thread::Builder::new()
            .name("sink".into())
            .spawn(move || crate::lifecycle::supervise_thread("sink", || worker.run(stopped)));
        Ok(RunningSink { progress: progress_rx, stop, thread: thread.context("cannot start a thread")? })
    }
}

impl Worker {
    fn run(&self, mut stopped: watch::Receiver<bool>) {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
            let sink = &self.sink.name;
            tracing::error!(%sink, "cannot create the sink's runtime; check the file descriptor limit");
            return;
        };
        runtime.block_on(async {
            tokio::select! {
                _ = stopped.changed() => {}
                () = self.work_and_retry() => {}
            }
        });
        runtime.shutdown_background();
    }

    async fn work_and_retry(&self) {
        loop {
            // A panic restarts only this sink, because a response must not be able to stop the node.
            let crashed = |_| Err(anyhow!("the sink crashed and restarts; report this bug").into());
            let Err(failure) = AssertUnwindSafe(self.work()).catch_unwind().await.unwrap_or_else(crashed);
            self.back_off(failure).await;
        }
    }

    async fn work(&self) -> Result<Infallible, Failure> {
        match &self.sink.service {
            Service::Witness(key) => witness::run(self, key).await,
            Service::Timestamp => timestamp::run(self).await,
        }
    }

    async fn back_off(&self, Failure { fault, wait, .. }: Failure) {
        let (at, sink) = (now(), &self.sink.name);
        let since = self.progress.borrow().failure.as_ref().map_or(at, |failure| failure.since);
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        let counted_from = since.max(at.minus(BACKOFF_GROWS_FOR_MS));
        let again = retry::next_try(counted_from, at, retry_after_ms, fresh_rng().next_u64());
        let again = again.unwrap_or(at.plus(BACKOFF_GROWS_FOR_MS));
        tracing::warn!(%sink, fault, %again, "delivery to the sink failed and will be retried");
        self.ctx.metrics.count(&SINK_FAILURES, &[sink.as_str()]);
        self.progress.send_modify(|progress| {
            progress.oldest_event_at = Some(since);
            progress.failure = Some(SinkFailure { since, fault, next_try: Some(again) });
        });
        tokio::time::sleep(Duration::from_millis(again.0.saturating_sub(at.0))).await;
    }

    /// A public checkpoint over the whole log. The node's runtime signs it, so that stopping the sink cannot interrupt
    /// work that others share.
    pub(super) async fn checkpoint(&self) -> Result<SignedNote, Failure> {
        let (log, size) = (self.ctx.log.clone(), self.ctx.sinks.outbox.log_end()?);
        let signed = self.node_runtime.spawn(async move { public::covering(&log, size).await }).await;
        let signed = signed.context("this node cannot sign a checkpoint")?;
        Ok(signed.map_err(|refusal| anyhow!("this node cannot sign a checkpoint: {refusal}"))?)
    }

    pub(super) async fn store(&self, write: EvidenceWrite) -> Result<(), Failure> {
        let batch = WriteBatch { writes: vec![Write::Evidence(write)], log_entries: Vec::new() };
        Ok(commit(&self.ctx, batch).await.map_err(|refusal| anyhow!("cannot store the response: {refusal}"))?)
    }

    /// Reports that the sink works, and that its stored evidence covers `size` entries.
    pub(super) fn mark_healthy(&self, size: u64) {
        self.progress.send_modify(|progress| {
            if progress.failure.take().is_some() {
                tracing::info!(sink = %progress.name, "the sink has recovered");
            }
            (progress.next, progress.oldest_event_at) = (Position::at(size), None);
        });
    }

    pub(super) fn record_delivery(&self, size: u64) {
        self.ctx.metrics.count(&SINK_EVENTS, &[self.sink.name.as_str()]);
        self.mark_healthy(size);
    }
}
