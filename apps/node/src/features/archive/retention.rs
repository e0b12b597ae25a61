//! Decides which entries are old enough to drop, and what still needs them.

use super::ArchiveContext;
use crate::clock::now;
use crate::features::events;
use crate::state::old_state;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::fmt;
use tally_audit::event::Event;
use tally_domain::dsse::Envelope;
use tally_domain::reservation::horizon_ms;
use tally_domain::time::{CLOCK_TOLERANCE_MS, format_duration};
use tally_domain::{EditionRule, Intent, Refusal, RequestId, SinkName, UnixMillis};
use tally_ports::store::TreeHashes as _;

/// A reason to keep entries whose retention has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Hold {
    Edition,
    Archive,
    Recovering,
    Upgrade,
    Clock,
    Limit { id: String, window_ms: u64 },
    Sink(SinkName),
    Request(RequestId),
}

impl Hold {
    /// The stable name.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Edition => "edition",
            Self::Archive => "archive",
            Self::Recovering => "recovering",
            Self::Upgrade => "upgrade",
            Self::Clock => "clock",
            Self::Limit { .. } => "limit",
            Self::Sink(_) => "sink",
            Self::Request(_) => "request",
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Edition => f.write_str("dropping needs `edition = 3` in the policy bundle"),
            Self::Archive => f.write_str("dropping needs an archive that has no fault"),
            Self::Recovering => f.write_str(
                "the node is fenced, has not finished state sync, or cannot rule out that its store is an older copy",
            ),
            Self::Upgrade => f.write_str("the node is still converting its store after an upgrade"),
            Self::Clock => f.write_str("the clocks of a majority of nodes do not confirm the entries' age"),
            Self::Limit { id, window_ms } => write!(f, "limit {id} has a window of {}", format_duration(*window_ms)),
            Self::Sink(name) => write!(f, "sink {name} has not received the entries' events"),
            Self::Request(id) => write!(f, "request {id} is pending approval"),
        }
    }
}

/// The time from which the retention of the entries before `end` runs. An entry dated in the future would block all
/// drops until that date, so the time of a later entry replaces it: that entry cannot have been written earlier.
pub(super) fn written_by(ctx: &ArchiveContext, end: u64) -> Result<UnixMillis, Refusal> {
    let last = end.saturating_sub(1);
    let size = ctx.store.log_size()?;
    let now = now();
    let is_plausible = |time: &UnixMillis| *time <= now.plus(CLOCK_TOLERANCE_MS);
    if let Some(time) = ctx.store.segment_containing(last)?.map(|segment| segment.newest_at).filter(is_plausible) {
        return Ok(time);
    }
    for index in (0..u64::BITS - 1).map(|bit| last + (1 << bit) - 1).take_while(|index| *index < size) {
        let time = Event::from_entry(&ctx.audit_log.entry(index)?).map_err(tampered("a log entry"))?.time;
        if is_plausible(&time) {
            return Ok(time);
        }
    }
    Ok(now)
}

/// The end of the last full segment whose retention has ended by this node's clock, or else the first stored entry.
/// This binary search serves reports. A drop checks each segment itself.
pub(super) fn expired_before(ctx: &ArchiveContext, retention_ms: u64, segment_entries: u64) -> Result<u64, Refusal> {
    let first_stored = ctx.store.archive_marks()?.first_stored;
    let mut low = first_stored / segment_entries;
    let mut high = ctx.store.log_size()? / segment_entries;
    while low < high {
        let middle = low + (high - low).div_ceil(2);
        if written_by(ctx, middle * segment_entries)?.plus(retention_ms) <= now() {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    Ok(first_stored.max(low * segment_entries))
}

/// The holds that apply to all entries.
pub(super) fn general_holds(ctx: &ArchiveContext) -> Result<Vec<Hold>, Refusal> {
    let store = ctx.audit_log.store();
    let is_converting = store.compaction_progress()?.is_some() || store.first_hashed_block()? > Some(0);
    let all = [
        (ctx.bundle().edition().lacks(EditionRule::Retention), Hold::Edition),
        (ctx.config.archive.is_none() || ctx.status.lock().damage.is_some(), Hold::Archive),
        (ctx.check_can_participate().is_err() || !old_state::is_confirmed_current(ctx), Hold::Recovering),
        (is_converting, Hold::Upgrade),
    ];
    Ok(all.into_iter().filter_map(|(applies, hold)| applies.then_some(hold)).collect())
}

/// Every reason to keep some of the entries before `end`, which have expired by this node's clock.
pub(super) fn holds(ctx: &ArchiveContext, end: u64, retention_ms: u64) -> Result<Vec<Hold>, Refusal> {
    let mut holds = general_holds(ctx)?;
    let written = written_by(ctx, end)?;
    let agreed = ctx.peers.agreed_time();
    if agreed.is_none_or(|now| now < written.plus(retention_ms)) {
        holds.push(Hold::Clock);
    }
    let bundle = ctx.bundle();
    if let Some(limit) = bundle.limit_summaries().iter().max_by_key(|limit| limit.window_ms)
        && agreed.unwrap_or_else(now) < written.plus(horizon_ms(limit.window_ms))
        && !ctx.config.archive.as_ref().is_some_and(|settings| settings.ignore_limit_windows)
    {
        holds.push(Hold::Limit { id: limit.id.to_string(), window_ms: limit.window_ms });
    }
    holds
        .extend(events::first_needed(&ctx.events)?.filter(|(_, entry)| *entry < end).map(|(sink, _)| Hold::Sink(sink)));
    holds.extend(pending_request(ctx, end)?.map(Hold::Request));
    Ok(holds)
}

/// A request that is pending approval, and whose intent or detached content is in the stored entries before `end`.
fn pending_request(ctx: &ArchiveContext, end: u64) -> Result<Option<RequestId>, Refusal> {
    let entries = ctx.store.archive_marks()?.first_stored..end;
    for row in ctx.store.pending_approvals()? {
        let first = ctx.events.sinks().outbox.origin(&row.tenant, &row.request)?.and_then(|origin| origin.first_entry);
        let envelope = Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?;
        let content_id = Intent::read_unverified(&envelope).map_err(tampered("an intent"))?.content_id();
        let content = content_id.map(|id| ctx.store.content_entry(&id)).transpose()?.flatten();
        if first.is_none_or(|first| first < end) || content.is_some_and(|entry| entries.contains(&entry)) {
            return Ok(Some(row.request));
        }
    }
    Ok(None)
}
