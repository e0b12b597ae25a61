//! Checks, starts, reloads and stops the sinks, and hands them to each new outgoing process.

use super::sink::{self, ConfiguredSink, Selection};
use super::state::next_serial;
use super::{EventsContext, evidence, pages};
use crate::blocking;
use crate::clock::now;
use crate::config::{Config, Sink};
use crate::lifecycle::supervised;
use crate::net::helper::launch::helper_path;
use crate::net::helper::{Helper, NamedFile, printable};
use crate::telemetry::metrics::names::{SINK_EVENTS, SINK_FAILURES};
use anyhow::{Context as _, anyhow};
use std::sync::Arc;
use std::time::Duration;
use tally_channel::sinks::{Assignment, CheckSink, CosignSoon, RunSinks};
use tally_domain::{NodeName, Refusal};
use tokio::time::{sleep, timeout};

/// How often a changing position is stored. A crash of the node repeats the events of this interval.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// How long the node waits for an outgoing process before the sinks count as failing, and then before it tries again.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// How long a stop waits for the last reports. Without them, a few events are repeated.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks each sink without starting it.
pub fn check(config: &Config) -> Vec<anyhow::Result<()>> {
    let helper = Helper::outgoing(config);
    config.sinks.iter().map(|sink| check_one(&helper, sink, &config.name)).collect()
}

/// The helper has said nothing about a sink's settings.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NoVerdict(String);

impl NoVerdict {
    fn new() -> Self {
        Self(match helper_path() {
            Ok(_) => "`tally-helper outgoing` does not respond; try again when it runs".into(),
            Err(error) => format!("{error:#}"),
        })
    }
}

fn check_one(helper: &Helper, sink: &Sink, node: &NodeName) -> anyhow::Result<()> {
    Selection::read(sink, node).with_context(|| section(sink))?;
    // A follower's last check can overlap with its start as the owner, and would withdraw that check's files.
    static CHECKING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _checking = blocking::lock(&CHECKING);
    helper.allow_files("checked sink", files(sink));
    let verdict = blocking::run(|| helper.call_blocking(CheckSink(sink.clone())));
    helper.allow_files("checked sink", Vec::new());
    let verdict =
        verdict.map_err(|_| NoVerdict::new()).with_context(|| format!("{} cannot be checked", section(sink)))?;
    verdict.map_err(|fault| anyhow!("{}: {}", section(sink), printable(&fault)))
}

fn section(sink: &Sink) -> String {
    format!("[[sink]] `{}`", sink.name)
}

fn files(sink: &Sink) -> Vec<NamedFile> {
    let mut secrets = Sink { ca: None, cert: None, ..sink.clone() };
    let secrets = secrets.paths().map(|path| NamedFile { path: path.clone(), is_secret: true });
    let public = sink.ca.iter().chain(&sink.cert).map(|path| NamedFile { path: path.clone(), is_secret: false });
    secrets.chain(public).collect()
}

/// Starts the sinks at node startup. A sink whose settings do not match the node's log or roster is paused, because a
/// stale cursor in the configuration must not stop a restored node from signing.
///
/// # Errors
/// An error message for the operator, when a file or setting is invalid.
pub async fn start(ctx: &Arc<EventsContext>) -> anyhow::Result<()> {
    // The first reminder must already know of a scheduled renewal. If the store cannot be read, the sinks report that.
    drop(crate::features::bundle::all(&ctx.bundles));
    let helper = &ctx.helpers.outgoing;
    // Earlier releases accept the node's own TLS key. Such a sink fails by itself.
    for sink in ctx.config.sinks.iter().filter(|sink| !sink.key.as_ref().is_some_and(|key| helper.is_withheld(key))) {
        match check_one(helper, sink, ctx.name()) {
            Err(error) if error.is::<NoVerdict>() => break,
            outcome => outcome?,
        }
    }
    launch(ctx, load(ctx, &ctx.config.sinks)?).await
}

/// Replaces the running sinks with these. If any of them is invalid, nothing changes.
///
/// # Errors
/// An error message for the operator.
pub async fn reload(ctx: &Arc<EventsContext>, sinks: Vec<Sink>) -> anyhow::Result<()> {
    for sink in &sinks {
        check_one(&ctx.helpers.outgoing, sink, ctx.name())?;
    }
    let checked = load(ctx, &sinks)?;
    for sink in &checked {
        let describe = |refusal: Refusal| refusal.metadata.get("detail").cloned().unwrap_or(refusal.to_string());
        let prepared = blocking::run(|| sink.prepare(ctx)).map_err(describe);
        prepared.map_err(|mismatch| anyhow!("{}: {mismatch}", section(&sink.config)))?;
    }
    stop(ctx).await;
    // The stop has stored later positions. The earlier ones would only repeat events.
    launch(ctx, load(ctx, &sinks).unwrap_or(checked)).await
}

fn load(ctx: &EventsContext, sinks: &[Sink]) -> anyhow::Result<Vec<Arc<ConfiguredSink>>> {
    blocking::run(|| sinks.iter().map(|sink| ConfiguredSink::load(ctx, sink).with_context(|| section(sink))).collect())
}

async fn launch(ctx: &Arc<EventsContext>, all: Vec<Arc<ConfiguredSink>>) -> anyhow::Result<()> {
    for sink in &all {
        // The helper gets the same error when it asks for the sink's start, and reports it.
        drop(blocking::run(|| sink.prepare(ctx)));
        let Sink { name, kind, .. } = &sink.config;
        let from = kind.delivers_events().then(|| sink.progress().next.cursor(ctx.name()));
        tracing::info!(sink = %name, kind = kind.as_str(), from, "the sink has started");
        [&SINK_EVENTS, &SINK_FAILURES].into_iter().for_each(|metric| ctx.metrics.add(metric, &[name.as_str()], 0));
    }
    ctx.helpers.outgoing.allow_files("sinks", all.iter().flat_map(|sink| files(&sink.config)).collect());
    ctx.sinks.configured.lock().clone_from(&all);
    let saved = save(ctx).await.context("cannot store the positions of the sinks");
    if !all.is_empty() {
        ctx.helpers.outgoing.handlers().on(ctx, sink::report);
        pages::register(ctx);
        evidence::register(ctx);
        let mut tasks = ctx.sinks.tasks.lock().await;
        tasks.spawn(supervised("sinks", keep_running(ctx.clone())));
        tasks.spawn(supervised("sink positions", keep_saving(ctx.clone())));
    }
    saved
}

async fn keep_running(ctx: Arc<EventsContext>) {
    loop {
        run_in_one_process(&ctx).await;
        ctx.sinks.down_since.lock().get_or_insert(now());
        sleep(RETRY_EVERY).await;
    }
}

/// Returns when the process ends or a call fails. The process's supervisor logs the reason.
async fn run_in_one_process(ctx: &EventsContext) {
    let Ok(channel) = timeout(RETRY_EVERY, ctx.helpers.outgoing.connected()).await else { return };
    let assign = |sink: &Arc<ConfiguredSink>| {
        let failing_since = sink.state.lock().reported.failing_since;
        Assignment { id: sink.id, node: ctx.name().clone(), config: sink.config.clone(), failing_since }
    };
    let sinks = ctx.sinks.all().iter().map(assign).collect();
    let Ok(()) = channel.call(RunSinks { serial: next_serial(), sinks }).await else { return };
    *ctx.sinks.down_since.lock() = None;
    let mut cosign_size = ctx.sinks.cosign_size.subscribe();
    loop {
        let size = *cosign_size.borrow_and_update();
        // If this fails, the entries are cosigned after the usual interval.
        drop(channel.call(CosignSoon(size)).await);
        tokio::select! {
            _ = cosign_size.changed() => {}
            () = channel.closed() => return,
        }
    }
}

async fn keep_saving(ctx: Arc<EventsContext>) {
    loop {
        sleep(SAVE_EVERY).await;
        // If the write fails, the sinks continue and repeat more events after a crash.
        drop(save(&ctx).await);
    }
}

async fn save(ctx: &EventsContext) -> Result<(), Refusal> {
    futures_util::future::try_join_all(ctx.sinks.all().iter().map(|sink| sink.save(ctx))).await.map(drop)
}

/// Stops all sinks, and stores their positions. A delivery in progress is aborted and repeated later.
pub async fn stop(ctx: &EventsContext) {
    let mut tasks = ctx.sinks.tasks.lock().await;
    if !tasks.is_empty() {
        tasks.shutdown().await;
        let run_none = RunSinks { serial: next_serial(), sinks: Vec::new() };
        drop(timeout(STOP_TIMEOUT, ctx.helpers.outgoing.call(run_none)).await);
        drop(save(ctx).await);
    }
}
