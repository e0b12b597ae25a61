//! Maintains the search index of the audit log (docs/operate/search-and-reports.md), and records the outcomes that
//! clients report for their signatures.
//!
//! The index is updated only for four days after each query, so it costs nothing on a node that is never searched. On
//! a node that drops old entries, an existing index is always updated, so that the retention applies to it too.

pub mod balances;

use crate::clock::now;
use crate::features::events::{EventsContext, NodeLog, reader};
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
use tally_activity::{ActivityError, Gap, Index, KeyRows, Language, LogRoot, Period, Report, Scope};
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::event::EventBody;
use tally_domain::outcome::Outcome;
use tally_domain::quorum::sync_sources;
use tally_domain::roster::Roster;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Action, Edition, Reason, Refusal, UnixMillis};
use tally_events::{PAGE_ENTRIES, Reader};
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
    /// The last value of [`Index::joined_at`]. A plain list needs it even while the index fails.
    joined_at: Mutex<Option<UnixMillis>>,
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
            joined_at: Mutex::default(),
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
    /// See [`complete_since_ms`].
    pub complete_since_ms: u64,
}

/// Updates the index as far as time allows, then runs the query.
///
/// # Errors
/// `OVERLOADED`, `STORAGE`, `TAMPERED`; `PARAMETER_RANGE` for a filter that is not valid.
pub async fn query<T: Send + 'static>(
    ctx: &Arc<ActivityContext>,
    run_query: impl FnOnce(&Index, u64) -> Result<T, ActivityError> + Send + 'static,
) -> Result<QueryResult<T>, Refusal> {
    run_blocking(ctx, |ctx| catch_up(ctx, timings().index_catch_up, run_query)).await
}

async fn run_blocking<T: Send + 'static>(
    ctx: &Arc<ActivityContext>,
    work: impl FnOnce(&ActivityContext) -> Result<T, ActivityError> + Send + 'static,
) -> Result<T, Refusal> {
    ctx.queried_at.store(now().0, Ordering::Relaxed);
    let (permit, ctx) = (QUERY_SLOTS.try_acquire().map_err(|_| Reason::Overloaded)?, ctx.clone());
    let work = move || {
        let _permit = permit;
        work(&ctx)
    };
    Ok(tokio::task::spawn_blocking(work).await.map_err(|_| Reason::Bug)??)
}

/// The time after which the node has every request, in Unix milliseconds, or 0 if it lacks none. Call it after a [`query`].
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn complete_since_ms(ctx: &ActivityContext) -> Result<u64, Refusal> {
    let retained_from = ctx.audit_log.retained_from()?.map(|(_, time)| time);
    Ok(retained_from.max(missing_until(ctx)).map_or(0, |time| time.0))
}

/// The time until which the log may lack requests, because this machine is new or was restored.
fn missing_until(ctx: &ActivityContext) -> Option<UnixMillis> {
    if ctx.check_can_participate().is_err() {
        return Some(now());
    }
    let joined_at = *ctx.joined_at.lock();
    joined_at.max(ctx.fences.restored_at())
}

/// Only in a rebuild does a machine enter the roster without a state sync.
fn is_rebuilt(roster: &Roster) -> bool {
    let mut later_machines = roster.nodes.iter().filter(|node| roster.history().any(|past| !past.has_machine(node)));
    later_machines.any(|node| sync_sources(roster, &node.name).is_none())
}

/// Runs `work` with exclusive use of the index.
fn with_index<T>(
    ctx: &ActivityContext,
    work: impl FnOnce(&mut Index) -> Result<T, ActivityError>,
) -> Result<T, ActivityError> {
    let (path, mut cached) = (ctx.config.data_dir.join(FILE), ctx.index.lock());
    let index = cached.take().map_or_else(|| Index::open(&path), Ok)?;
    let outcome = work(cached.insert(index));
    if outcome.as_ref().is_err_and(ActivityError::is_corruption) {
        tracing::warn!("the search index is corrupt and will be rebuilt");
        *cached = None;
        Index::remove(&path)?;
    }
    outcome
}

fn all_events(ctx: &ActivityContext) -> Result<Reader<NodeLog>, Refusal> {
    Ok(reader(&ctx.events, tally_events::Filter::new(&[], &[]).map_err(|_| Reason::Bug)?))
}

/// Indexes the stored entries and applies the retention, as far as time allows. Then runs the query.
fn catch_up<T>(
    ctx: &ActivityContext,
    time_limit: Duration,
    run_query: impl FnOnce(&Index, u64) -> Result<T, ActivityError>,
) -> Result<QueryResult<T>, ActivityError> {
    let until = Instant::now() + time_limit;
    with_index(ctx, |index| {
        let (mut reader, mut end) = (all_events(ctx)?, ctx.events.sinks().outbox.log_end().map_err(Refusal::from)?);
        loop {
            let (first_stored, time) = ctx.audit_log.retained_from()?.unwrap_or((0, UnixMillis(0)));
            if first_stored > 0 {
                index.set_first_stored(first_stored, time)?;
                end = end.max(first_stored);
            }
            let unindexed_entries = end.saturating_sub(index.catch_up(&mut reader, end)?);
            let has_more = unindexed_entries > 0 || index.prune(first_stored..end)?;
            if !has_more || Instant::now() >= until {
                *ctx.joined_at.lock() = index.joined_at(is_rebuilt(ctx.bundle().roster()))?;
                let found = run_query(index, unindexed_entries)?;
                return Ok(QueryResult { found, unindexed_entries, complete_since_ms: complete_since_ms(ctx)? });
            }
        }
    })
}

/// The parts of the archive that the index has yet to read for a report that begins at `since`.
fn gaps_since(index: &Index, since: UnixMillis) -> Result<Vec<Gap>, ActivityError> {
    Ok(index.gaps()?.into_iter().filter(|gap| since < gap.next_day()).collect())
}

/// Indexes archived entries, as far as time allows. Returns whether any remain.
fn fill_gaps(ctx: &ActivityContext, since: UnixMillis, time_limit: Duration) -> Result<bool, ActivityError> {
    let (mut reader, until) = (all_events(ctx)?, Instant::now() + time_limit);
    loop {
        let gaps = with_index(ctx, |index| {
            if let Some((first_stored, time)) = ctx.audit_log.retained_from()? {
                index.set_first_stored(first_stored, time)?;
            }
            gaps_since(index, since)
        })?;
        let Some((gap, last)) = gaps.first().zip(gaps.last()) else { return Ok(false) };
        // Fetch the page into the cache first, so that searches can use the index while the archive is slow.
        ctx.audit_log.entries_in_background(gap.entries.start.saturating_sub(1), PAGE_ENTRIES + 1).map_err(
            |error| {
                let detail = format!("without the archive, reports are complete only from {}", last.next_day());
                Refusal::from(error).with("detail", detail)
            },
        )?;
        with_index(ctx, |index| index.fill(gap, &mut reader))?;
        if Instant::now() >= until {
            return Ok(true);
        }
    }
}

/// Follows the log while the index is in use, until the node stops.
pub async fn maintain(ctx: Arc<ActivityContext>) {
    loop {
        let task_ctx = ctx.clone();
        // Errors are ignored here. The next query hits the same error and reports it.
        let has_more = tokio::task::spawn_blocking(move || maintain_once(&task_ctx)).await;
        tokio::time::sleep(if matches!(has_more, Ok(Ok(true))) { WORK_SLICE } else { IDLE_PAUSE }).await;
    }
}

/// Works for one slice of time. Returns whether more work is waiting.
fn maintain_once(ctx: &ActivityContext) -> Result<bool, ActivityError> {
    let is_in_use = now().minus(FOLLOW_MS).0 < ctx.queried_at.load(Ordering::Relaxed);
    // The rows of an unused index must not outlive the retention period.
    let is_due = is_in_use || ctx.config.data_dir.join(FILE).exists() && ctx.audit_log.retained_from()?.is_some();
    if !is_due {
        return Ok(false);
    }
    let began = Instant::now();
    catch_up(ctx, WORK_SLICE, |_, _| Ok(()))?;
    Ok(began.elapsed() >= WORK_SLICE || fill_gaps(ctx, UnixMillis(0), WORK_SLICE)?)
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
    key_rows: KeyRows,
) -> Result<QueryResult<Option<Report>>, Refusal> {
    if period.since >= period.until {
        return Err(Refusal::new(Reason::ParameterRange).with("detail", "the period must begin before it ends"));
    }
    let ((size, note), name) = (checkpoint::note(&ctx.log).await?, origin(&ctx.boot.cluster, ctx.name()));
    let signed = Checkpoint::verify(&note, &name, &name, &ctx.hsm.identity()).map_err(|_| Reason::Tampered)?;
    let root = LogRoot { node: ctx.name().clone(), size, root: signed.root, checkpoint: note };
    run_blocking(ctx, move |ctx| {
        fill_gaps(ctx, period.since, timings().index_catch_up)?;
        let mut remaining = 0;
        let result = catch_up(ctx, timings().index_catch_up, |index, unindexed_entries| {
            // An empty gap still has the entry before it to check.
            let in_gaps = gaps_since(index, period.since)?.into_iter().map(|gap| gap.entries.count().max(1) as u64);
            remaining = unindexed_entries + in_gaps.sum::<u64>();
            if remaining > 0 {
                return Ok(None);
            }
            let report = index.report(&scope, period, &root, language, key_rows)?;
            Ok(Some(report.with_missing_until(missing_until(ctx))))
        })?;
        Ok(QueryResult { unindexed_entries: remaining, ..result })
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
    if row.is_none() && ctx.store.tombstone((&outcome.tenant, &outcome.request_id))?.is_some() {
        return Err(range_error("this node has archived the request, and accepts no more outcomes for it"));
    }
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
