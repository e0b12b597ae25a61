//! Maintains the search index of the audit log (docs/operate/search-and-reports.md), and records the outcomes that
//! clients report for their signatures.
//!
//! The index is updated only for four days after each query, so it costs nothing on a node that is never searched.

use crate::clock::now;
use crate::features::events::{EventsContext, reader};
use crate::features::log::{LogContext, checkpoint};
use crate::pipeline::Call;
use crate::pipeline::state::Pipeline;
use crate::state::disk::commit;
use crate::state::extends;
use crate::timings::timings;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tally_activity::{ActivityError, Index, Language, LogRoot, Period, Report, Scope};
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::event::EventBody;
use tally_domain::outcome::Outcome;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Action, Edition, Reason, Refusal};
use tally_ports::store::{RequestState, WriteBatch};
use tally_tokenization::plaintext::contains_pan;
use tokio::sync::Semaphore;

/// The index, in the data directory.
const FILE: &str = "activity.db";

/// How long the index follows the log after a query. It spans a weekend, for users who search every working day.
const FOLLOW_MS: u64 = 4 * 24 * 60 * 60 * 1_000;

/// Background indexing runs this long, then yields the index to queries and the CPU to signing. Near the end of the log
/// it pauses longer, so that it reads entries in large batches.
const WORK_SLICE: Duration = Duration::from_millis(200);

/// The state and handles for searches and reports.
pub struct ActivityContext {
    pipeline: Arc<Pipeline>,
    log: Arc<LogContext>,
    events: Arc<EventsContext>,
    /// The search index, which is opened on first use.
    index: Mutex<Option<Index>>,
    /// The time of the last query, in Unix milliseconds.
    queried_at: AtomicU64,
}

extends!(ActivityContext, pipeline: Pipeline);

impl ActivityContext {
    pub fn new(pipeline: &Arc<Pipeline>, log: &Arc<LogContext>, events: &Arc<EventsContext>) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            log: log.clone(),
            events: events.clone(),
            index: Mutex::default(),
            queried_at: AtomicU64::default(),
        })
    }
}
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// Limits the running and queued queries, each of which occupies a thread.
static QUERY_SLOTS: Semaphore = Semaphore::const_new(8);

/// The result of an index query.
pub struct QueryResult<T> {
    /// The answer.
    pub found: T,
    /// The number of audit log entries not yet indexed.
    pub unindexed_entries: u64,
}

/// Updates the index as far as time allows, then runs the query.
///
/// # Errors
/// `OVERLOADED`, `STORAGE`, `TAMPERED`; `PARAMETER_RANGE` for a filter that is not valid.
pub async fn query<T: Send + 'static>(
    ctx: &Arc<ActivityContext>,
    run_query: impl FnOnce(&Index, u64) -> Result<T, ActivityError> + Send + 'static,
) -> Result<QueryResult<T>, Refusal> {
    ctx.queried_at.store(now().0, Ordering::Relaxed);
    let (permit, ctx) = (QUERY_SLOTS.try_acquire().map_err(|_| Reason::Overloaded)?, ctx.clone());
    let work = move || {
        let _permit = permit;
        catch_up(&ctx, timings().index_catch_up, |index, unindexed_entries| {
            Ok(QueryResult { found: run_query(index, unindexed_entries)?, unindexed_entries })
        })
    };
    Ok(tokio::task::spawn_blocking(work).await.map_err(|_| Reason::Bug)??)
}

fn catch_up<T>(
    ctx: &Arc<ActivityContext>,
    time_limit: Duration,
    run_query: impl FnOnce(&Index, u64) -> Result<T, ActivityError>,
) -> Result<T, ActivityError> {
    let (path, until) = (ctx.config.data_dir.join(FILE), Instant::now() + time_limit);
    let mut cached = ctx.index.lock();
    let index = cached.take().map_or_else(|| Index::open(&path), Ok)?;
    let index = cached.insert(index);
    let all = tally_events::Filter::new(&[], &[]).map_err(|_| Refusal::from(Reason::Bug))?;
    let (mut reader, end) = (reader(&ctx.events, all), ctx.events.sinks().outbox.log_end().map_err(Refusal::from)?);
    let outcome = loop {
        match index.catch_up(&mut reader, end) {
            Ok(read) if read < end && Instant::now() < until => {}
            read => break read.and_then(|read| run_query(index, end.saturating_sub(read))),
        }
    };
    if outcome.as_ref().is_err_and(ActivityError::is_corruption) {
        tracing::warn!("the search index is corrupt and will be rebuilt");
        *cached = None;
        Index::remove(&path)?;
    }
    outcome
}

/// Follows the log while the index is in use, until the node stops.
pub async fn maintain(ctx: Arc<ActivityContext>) {
    loop {
        let (task_ctx, mut pause) = (ctx.clone(), IDLE_PAUSE);
        if now().minus(FOLLOW_MS).0 < ctx.queried_at.load(Ordering::Relaxed) {
            // Errors are ignored here. The next query hits the same error and reports it.
            let indexing_result = tokio::task::spawn_blocking(move || {
                catch_up(&task_ctx, WORK_SLICE, |_, unindexed_entries| Ok(unindexed_entries))
            })
            .await;
            pause = if matches!(indexing_result, Ok(Ok(1..))) { WORK_SLICE } else { IDLE_PAUSE };
        }
        tokio::time::sleep(pause).await;
    }
}

/// Builds a report of the audit log up to a freshly signed checkpoint. Returns no report while the index lags.
///
/// # Errors
/// As [`query`]; `HSM`.
pub async fn report(
    ctx: &Arc<ActivityContext>,
    scope: Scope,
    period: Period,
    language: Language,
) -> Result<QueryResult<Option<Report>>, Refusal> {
    if period.since >= period.until {
        return Err(Refusal::new(Reason::ParameterRange).with("detail", "the period must begin before it ends"));
    }
    let ((size, note), name) = (checkpoint::note(&ctx.log).await?, origin(&ctx.boot.cluster, ctx.name()));
    let signed = Checkpoint::verify(&note, &name, &name, &ctx.hsm.identity()).map_err(|_| Reason::Tampered)?;
    let root = LogRoot { node: ctx.name().clone(), size, root: signed.root, checkpoint: note };
    query(ctx, move |index, unindexed_entries| {
        (unindexed_entries == 0).then(|| index.report(&scope, period, &root, language)).transpose()
    })
    .await
}

/// Logs a client's signed report of what happened to a transaction after it was signed.
///
/// # Errors
/// `INTENT_SIGNATURE`, `REQUEST_NOT_FOUND`, `PARAMETER_RANGE`, `CLOCK_SKEW`, `CARD_IN_TEXT`, `STORAGE`.
pub async fn record_outcome(Call { ctx, client, envelope }: Call) -> Result<(), Refusal> {
    let (bundle, range_error) = (ctx.bundle(), |detail| Refusal::new(Reason::ParameterRange).with("detail", detail));
    Outcome::read_unverified(&envelope).ok_or_else(|| Refusal::malformed("outcome"))?;
    let outcome = Outcome::verify(&envelope, bundle.roster())
        .filter(|outcome| outcome.client == client)
        .ok_or(Reason::IntentSignature)?;
    let row = ctx.store.request(&outcome.tenant, &outcome.request_id)?;
    let row =
        row.filter(|row| row.reserved_id.intent_digest == outcome.intent_digest).ok_or(Reason::RequestNotFound)?;
    if bundle.edition() < Edition::Two {
        Err(range_error("reporting an outcome requires bundle edition 2; set `edition = 2` in bundle.toml"))
    } else if row.reserved_id.action != Action::Sign || !matches!(row.state, RequestState::Completed(_)) {
        Err(range_error("this node has no signature of the request; report the outcome to a node that has the result"))
    } else if outcome.at > now().plus(CLOCK_TOLERANCE_MS) {
        // A future-dated outcome would count as the latest for too long.
        Err(Reason::ClockSkew.into())
    } else if contains_pan(outcome.transaction.as_bytes()) {
        Err(Refusal::new(Reason::CardInText).with("field", "transaction"))
    } else {
        commit(
            &ctx,
            WriteBatch {
                writes: Vec::new(),
                log_entries: vec![ctx.log_entry(EventBody::OutcomeReported { outcome: envelope })],
            },
        )
        .await
    }
}
