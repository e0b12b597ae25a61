//! Sends audit log events to the configured sinks (docs/integrate/events.md).
//!
//! The node never waits for a sink. Each sink has a low-priority thread, and reads the log over a store connection that
//! requests do not use. If a sink is unreachable for a week, its cursor simply does not advance.

pub mod evidence;
mod http;
mod log;
mod nats;
mod publisher;
pub mod reminders;
pub mod settings;
pub mod state;

pub use log::{NodeLog, check_tenants, cursor_at, first_needed, position, reader};
pub use settings::check;

use crate::config::Sink;
use crate::features::bundle::BundleContext;
use crate::features::log::LogContext;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use anyhow::Context as _;
use evidence::{EvidenceSink, Witnessing};
use publisher::Publisher;
use settings::Settings;
use state::Sinks;
use std::sync::Arc;
use tally_domain::Refusal;
use tally_events::Position;

/// The state and handles for event sinks.
pub struct EventsContext {
    pipeline: Arc<Pipeline>,
    bundles: Arc<BundleContext>,
    log: Arc<LogContext>,
    sinks: Sinks,
    witnessing: Witnessing,
}

extends!(EventsContext, pipeline: Pipeline);

impl EventsContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        bundles: &Arc<BundleContext>,
        log: &Arc<LogContext>,
        sinks: Sinks,
    ) -> Arc<Self> {
        let (pipeline, bundles, log) = (pipeline.clone(), bundles.clone(), log.clone());
        Arc::new(Self { pipeline, bundles, log, sinks, witnessing: Witnessing::default() })
    }

    /// The running sinks, and the store connection that they read.
    pub fn sinks(&self) -> &Sinks {
        &self.sinks
    }
}

/// Starts the sinks at node startup. A sink whose settings do not match the node's log or roster is paused, because a
/// stale cursor in the configuration must not stop a restored node from signing.
///
/// # Errors
/// An error message for the operator, when a file or setting is invalid.
pub async fn start(ctx: &Arc<EventsContext>) -> anyhow::Result<()> {
    // The first reminder must already know of a scheduled renewal. If the store cannot be read, the sinks report that.
    drop(crate::features::bundle::all(&ctx.bundles));
    launch(ctx, prepare(ctx, ctx.config.sinks.clone()).await?).await
}

/// Replaces the running sinks with these. If any of them is invalid, nothing changes.
///
/// # Errors
/// An error message for the operator.
pub async fn reload(ctx: &Arc<EventsContext>, sinks: Vec<Sink>) -> anyhow::Result<()> {
    let all = prepare(ctx, sinks).await?;
    for sink in &all {
        if let Prepared::Events(settings, Err(mismatch)) = sink {
            anyhow::bail!("[[sink]] `{}`: {mismatch}", settings.name);
        }
    }
    stop(ctx).await;
    launch(ctx, all).await
}

/// A sink's new log position if its `since` has changed, or the reason its settings do not match this node.
type StartPosition = Result<Option<Position>, String>;

/// A sink whose settings have been read.
enum Prepared {
    Events(Box<Settings>, StartPosition),
    Evidence(Box<EvidenceSink>),
}

async fn prepare(ctx: &Arc<EventsContext>, sinks: Vec<Sink>) -> anyhow::Result<Vec<Prepared>> {
    let ctx = ctx.clone();
    let prepare_sink = move |sink: &Sink| {
        if !sink.kind.delivers_events() {
            return EvidenceSink::read(sink).map(|sink| Prepared::Evidence(Box::new(sink)));
        }
        let settings = Settings::read(sink, ctx.name())?;
        let describe =
            |refusal: Refusal| refusal.metadata.get("detail").cloned().unwrap_or_else(|| refusal.to_string());
        let start_position = start_position(&ctx, &settings).map_err(describe);
        Ok(Prepared::Events(Box::new(settings), start_position))
    };
    tokio::task::spawn_blocking(move || sinks.iter().map(prepare_sink).collect())
        .await
        .context("the task that reads the sink settings crashed")?
}

fn start_position(ctx: &EventsContext, settings: &Settings) -> Result<Option<Position>, Refusal> {
    check_tenants(ctx, &settings.filter)?;
    let is_new = ctx.sinks.outbox.sink(&settings.name)?.is_none_or(|row| row.since != settings.since_text);
    match &settings.since {
        // Startup never waits for the archive, so the sink's own thread searches it.
        Some(since) if is_new && !log::is_in_archive(ctx, since)? => position(ctx, since).map(Some),
        _ => Ok(None),
    }
}

async fn launch(ctx: &Arc<EventsContext>, all: Vec<Prepared>) -> anyhow::Result<()> {
    for sink in all {
        let (name, running) = match sink {
            Prepared::Events(settings, start_position) => {
                (settings.name.clone(), Publisher::start(ctx.clone(), *settings, start_position).await)
            }
            Prepared::Evidence(sink) => (sink.name.clone(), sink.start(ctx.clone())),
        };
        ctx.sinks.add(running.with_context(|| format!("cannot start sink `{name}`"))?);
    }
    ctx.sinks.forget_stopped();
    Ok(())
}

/// Stops all sinks. Each stores its position. A delivery in progress is aborted and repeated later.
pub async fn stop(ctx: &EventsContext) {
    let all = ctx.sinks.take();
    all.iter().for_each(|sink| _ = sink.stop.send_replace(true));
    // A thread's panic has already been logged.
    let _ = tokio::task::spawn_blocking(|| all.into_iter().for_each(|sink| drop(sink.thread.join()))).await;
}
