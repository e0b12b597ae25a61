//! Maintains the search index of the audit log (docs/operate/search-and-reports.md).
//!
//! The index is updated only for four days after each query, so it costs nothing on a node that is never searched. On
//! a node that drops old entries, an existing index is always updated, so that the retention applies to it too.

mod grpc;

use crate::bundles::Bundles;
use crate::clock::now;
use crate::process::Process;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tally_channel::Channel;
use tally_channel::search::{Checkpoint, GetLogState, INDEX_FILE, LogState, ReadIndexPage};
use tally_domain::{Digest, Reason, Refusal, UnixMillis};
use tally_search_index::{
    ActivityError, Coverage, Filter, Gap, Index, KeyRows, Language, LogRoot, Period, Presentation, PriceList, Report,
    Scope,
};
use tokio::sync::Semaphore;

/// How long the index follows the log after a query. It spans a weekend, for users who search every working day.
const FOLLOW_MS: u64 = 4 * 24 * 60 * 60 * 1_000;

/// Background indexing runs this long, then yields the index to queries and the CPU to signing. Near the end of the log
/// it pauses longer, so that it reads entries in large batches.
const WORK_SLICE: Duration = Duration::from_millis(200);
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// Limits the running and queued queries, each of which occupies a thread.
static QUERY_SLOTS: Semaphore = Semaphore::const_new(8);

/// The state and handles for searches and reports.
pub struct Search {
    node: Channel,
    bundles: Arc<Bundles>,
    /// The search index, which is opened on first use.
    index: Mutex<Option<Index>>,
    /// The time of the last query, in Unix milliseconds.
    queried_at: AtomicU64,
}

/// Serves the node's searches, and starts the upkeep of the index.
pub fn register(process: &Process, bundles: &Arc<Bundles>) -> Arc<Search> {
    let search = Arc::new(Search {
        node: process.node.clone(),
        bundles: bundles.clone(),
        index: Mutex::default(),
        queried_at: AtomicU64::default(),
    });
    grpc::register(&process.handlers, &search);
    tokio::spawn(maintain(search.clone()));
    search
}

pub struct QueryResult<T> {
    pub found: T,
    /// The number of audit log entries not yet indexed.
    pub unindexed_entries: u64,
    /// See [`LogState::complete_since_ms`].
    pub complete_since_ms: u64,
    /// What the log lacks, in any period.
    pub coverage: Coverage,
}

/// Updates the index as far as time allows, then runs the query.
///
/// # Errors
/// `OVERLOADED`, `STORAGE`, `TAMPERED`; `PARAMETER_RANGE` for a filter that is not valid.
pub async fn query<T: Send + 'static>(
    search: &Arc<Search>,
    run_query: impl FnOnce(&Index, u64) -> Result<T, ActivityError> + Send + 'static,
) -> Result<QueryResult<T>, Refusal> {
    run_blocking(search, |search, time_limit| catch_up(search, time_limit, |index, behind, _| run_query(index, behind)))
        .await
}

/// Runs a query's work, and passes it the time that it may spend on indexing.
async fn run_blocking<T: Send + 'static>(
    search: &Arc<Search>,
    work: impl FnOnce(&Search, Duration) -> Result<T, ActivityError> + Send + 'static,
) -> Result<T, Refusal> {
    search.queried_at.store(now().0, Ordering::Relaxed);
    let permit = QUERY_SLOTS.try_acquire().map_err(|_| Reason::Overloaded)?;
    let search = search.clone();
    let work = move || {
        let _permit = permit;
        work(&search, search.node.call_blocking(GetLogState)?.catch_up)
    };
    Ok(tokio::task::spawn_blocking(work).await.map_err(|_| Reason::Bug)??)
}

/// Runs `work` with exclusive use of the index.
fn with_index<T>(
    search: &Search,
    work: impl FnOnce(&mut Index) -> Result<T, ActivityError>,
) -> Result<T, ActivityError> {
    let path = Path::new(INDEX_FILE);
    let mut cached = search.index.lock();
    let index = cached.take().map_or_else(|| Index::open(path), Ok)?;
    let outcome = work(cached.insert(index));
    if outcome.as_ref().is_err_and(ActivityError::is_corruption) {
        tracing::warn!("the search index is corrupt and will be rebuilt");
        *cached = None;
        Index::remove(path)?;
    }
    outcome
}

/// Asks for the extent of the log, and tells the index which entries have been dropped.
fn read_log_state(search: &Search, index: &mut Index) -> Result<LogState, ActivityError> {
    let log = search.node.call_blocking(GetLogState)?;
    if let Some((first_stored, time)) = log.retained_from {
        index.set_first_stored(first_stored, time)?;
    }
    Ok(log)
}

/// Indexes the stored entries and applies the retention, as far as time allows. Then runs the query.
fn catch_up<T>(
    search: &Search,
    time_limit: Duration,
    run_query: impl FnOnce(&Index, u64, &Coverage) -> Result<T, ActivityError>,
) -> Result<QueryResult<T>, ActivityError> {
    let until = Instant::now() + time_limit;
    with_index(search, |index| {
        let mut log = read_log_state(search, index)?;
        // A query does not wait for entries that are written after it began.
        let mut end = log.end;
        loop {
            let first_stored = log.retained_from.map_or(0, |(entry, _)| entry);
            end = end.max(first_stored);
            let reached = index.catch_up(end, |unread| search.node.call_blocking(ReadIndexPage(unread)))?;
            let unindexed_entries = end.saturating_sub(reached);
            // The retention also applies to an index that never reaches the end of a busy log.
            let has_expired_rows = index.prune(first_stored..end)?;
            let has_more = unindexed_entries > 0 || has_expired_rows;
            if !has_more || Instant::now() >= until {
                // The entry with which this machine joined may be among the unindexed ones.
                let may_join_later = log.is_new_or_restored && unindexed_entries > 0;
                let joined_at = index.joined_at(log.is_rebuilt)?.or_else(|| may_join_later.then(now));
                let coverage = Coverage {
                    node: log.node.to_string(),
                    witness: log.is_witness,
                    downtimes: index.downtimes()?,
                    missing_until: log.missing_until.max(joined_at).map(|time| time.0),
                    retained_from: log.retained_from.map(|(_, time)| time.0),
                    signers: log.signers.iter().map(ToString::to_string).collect(),
                };
                let found = run_query(index, unindexed_entries, &coverage)?;
                let complete_since_ms = log.complete_since_ms(joined_at);
                return Ok(QueryResult { found, unindexed_entries, complete_since_ms, coverage });
            }
            log = read_log_state(search, index)?;
        }
    })
}

/// The parts of the archive that the index has yet to read for a report that begins at `since`.
fn gaps_since(index: &Index, since: UnixMillis) -> Result<Vec<Gap>, ActivityError> {
    Ok(index.gaps()?.into_iter().filter(|gap| since < gap.next_day()).collect())
}

/// All gaps but the oldest, which may be the whole archive.
fn later_gaps(index: &Index) -> Result<Vec<Gap>, ActivityError> {
    Ok(index.gaps()?.into_iter().skip(1).collect())
}

/// Indexes the archived entries of the selected gaps, as far as time allows. Returns whether any remain.
fn fill_gaps(
    search: &Search,
    select: impl Fn(&Index) -> Result<Vec<Gap>, ActivityError>,
    time_limit: Duration,
) -> Result<bool, ActivityError> {
    let until = Instant::now() + time_limit;
    loop {
        let gaps = with_index(search, |index| {
            let log = read_log_state(search, index)?;
            if let Some((first_stored, _)) = log.retained_from {
                index.prune(first_stored..log.end)?;
            }
            select(index)
        })?;
        let Some((gap, last)) = gaps.first().zip(gaps.last()) else { return Ok(false) };
        // The index is not locked here, so that searches can use it while the archive is slow.
        let page = search.node.call_blocking(ReadIndexPage(gap.unread())).map_err(|refusal| {
            refusal.with("detail", format!("without the archive, reports are complete only from {}", last.next_day()))
        })?;
        with_index(search, |index| index.fill(gap, page))?;
        if Instant::now() >= until {
            return Ok(true);
        }
    }
}

/// Follows the log while the index is in use, until the node stops.
async fn maintain(search: Arc<Search>) {
    loop {
        let search = search.clone();
        // Errors are ignored here. The next query hits the same error and reports it.
        let has_more = tokio::task::spawn_blocking(move || maintain_once(&search)).await;
        tokio::time::sleep(if matches!(has_more, Ok(Ok(true))) { WORK_SLICE } else { IDLE_PAUSE }).await;
    }
}

/// Works for one slice of time. Returns whether more work is waiting.
fn maintain_once(search: &Search) -> Result<bool, ActivityError> {
    let is_in_use = now().minus(FOLLOW_MS).0 < search.queried_at.load(Ordering::Relaxed);
    // The rows of an unused index must not outlive the retention period.
    let is_due =
        is_in_use || Path::new(INDEX_FILE).exists() && search.node.call_blocking(GetLogState)?.retained_from.is_some();
    if !is_due {
        return Ok(false);
    }
    // The requests before a gap stay until it is filled, so an index that drops keep overtaking would grow without
    // bound. Only if the archive fails does it leave further gaps behind.
    if fill_gaps(search, later_gaps, WORK_SLICE).unwrap_or(false) {
        return Ok(true);
    }
    let began = Instant::now();
    catch_up(search, WORK_SLICE, |_, _, _| Ok(()))?;
    Ok(began.elapsed() >= WORK_SLICE || fill_gaps(search, Index::gaps, WORK_SLICE)?)
}

/// Builds a report of the audit log up to a checkpoint. Returns no report while the index lags.
///
/// # Errors
/// As [`query`].
pub async fn report(
    search: &Arc<Search>,
    Checkpoint { node, size, root, note }: Checkpoint,
    scope: Scope,
    period: Period,
    language: Language,
    key_rows: KeyRows,
) -> Result<QueryResult<Option<Report>>, Refusal> {
    if period.since >= period.until {
        return Err(Refusal::new(Reason::ParameterRange).with("detail", "the period must begin before it ends"));
    }
    let root = LogRoot { node, size, root: Digest(root), checkpoint: note };
    let prices = search.bundles.active().await?.prices().map(PriceList::from);
    run_blocking(search, move |search, time_limit| {
        fill_gaps(search, |index| gaps_since(index, period.since), time_limit)?;
        let mut remaining = 0;
        let result = catch_up(search, time_limit, |index, unindexed_entries, coverage| {
            // An empty gap still has the entry before it to check.
            let in_gaps = gaps_since(index, period.since)?.into_iter().map(|gap| gap.entries.count().max(1) as u64);
            remaining = unindexed_entries + in_gaps.sum::<u64>();
            if remaining > 0 {
                return Ok(None);
            }
            let presentation = Presentation { language, prices, coverage: coverage.clone() };
            index.report(&scope, period, &root, &presentation, key_rows).map(Some)
        })?;
        Ok(QueryResult { unindexed_entries: remaining, ..result })
    })
    .await
}

/// Returns one part of a CSV file, and the cursor for the next. Both are empty while the index lags.
///
/// # Errors
/// As [`query`].
pub async fn csv(
    search: &Arc<Search>,
    scope: Scope,
    filter: Filter,
    after: String,
    language: Language,
) -> Result<QueryResult<(String, String)>, Refusal> {
    let prices = search.bundles.active().await?.prices().map(PriceList::from);
    let part = move |index: &Index, behind: u64, coverage: &Coverage| match behind {
        0 => index.csv(&scope, &filter, &after, &Presentation { language, prices, coverage: coverage.clone() }),
        _ => Ok(Default::default()),
    };
    run_blocking(search, |search, time_limit| catch_up(search, time_limit, part)).await
}
