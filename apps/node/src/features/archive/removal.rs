//! Drops segments whose retention has ended, shrinks their requests to tombstones, and lets tombstones expire.

use super::retention::{general_holds, holds, written_by};
use super::status::Held;
use super::{ArchiveContext, Progress, copy, setup};
use crate::blocking;
use crate::clock::now;
use crate::config::archive::SEGMENT_ENTRIES;
use crate::features::log::checkpoint;
use crate::state::disk::commit;
use anyhow::ensure;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_audit::event::EventBody;
use tally_audit::merkle;
use tally_domain::{EditionRule, Refusal};
use tally_ports::store::{
    ArchiveWrite, Cutoff, DROP_ENTRIES_MAX, EXPIRE_TOMBSTONES_MAX, SegmentRow, ShrinkPass, WriteBatch,
};

/// How often to look for requests that were still open when their entries were dropped. They wait for days.
const LATE_SHRINK_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// A write batch gets one more of the store's small steps for this many entries that the node has logged since the last
/// one. A step removes four times as much, so the drop keeps up however large the group commits become.
const GROWTH_PER_STEP: u64 = DROP_ENTRIES_MAX / 4;

/// Maximum steps in one write batch. Votes wait for the writer meanwhile.
const STEPS_MAX: u64 = 8;

#[derive(Default)]
pub(super) struct Remover {
    /// The end of the last pass that examined all old requests.
    shrunk_at: Option<Instant>,
    last_pass: Option<ShrinkPass>,
    held_at: Option<Instant>,
}

impl Remover {
    /// Drops the oldest stored segment, if nothing needs it any more.
    pub(super) async fn step(&mut self, ctx: &Arc<ArchiveContext>) -> anyhow::Result<Progress> {
        let Some(retention) = ctx.settings()?.retention else { return Ok(Progress::Idle) };
        // A hold can last for days, and evaluating it reads the pending requests.
        if self.held_at.is_some_and(|at| at.elapsed() < crate::timings::timings().archive_retry) {
            return Ok(Progress::Idle);
        }
        let first_stored = ctx.marks()?.first_stored;
        if first_stored > 0 && self.shrunk_at.is_none_or(|at| at.elapsed() >= LATE_SHRINK_INTERVAL) {
            self.last_pass = None;
            self.shrink(ctx, first_stored).await?;
        }
        let Some(segment) = ctx.store.segment_containing(first_stored)? else { return Ok(Progress::Idle) };
        if !self.may_drop(ctx, &segment, retention.ms)? {
            return Ok(Progress::Idle);
        }
        let announced = ctx.marks()?.announced_by.filter(|_| segment.entries.start < first_stored);
        // A half-dropped segment cannot be written again, so it would block all drops after the archive has lost it.
        if announced.is_none() || ctx.settings()?.end_of_loss(first_stored).is_none() {
            check_archived(ctx, &segment).await?;
        }
        // The archive may have taken a long time.
        if !self.may_drop(ctx, &segment, retention.ms)? {
            return Ok(Progress::Idle);
        }
        let announced_by = match announced {
            Some(index) => index,
            None => announce(ctx, &segment).await?,
        };
        self.shrink(ctx, segment.entries.end).await?;
        let mut pace = Pace::default();
        let mut before = first_stored;
        while before < segment.entries.end {
            let steps = pace.steps(ctx.store.log_size()?);
            let mut writes = Vec::new();
            while before < segment.entries.end && (writes.len() as u64) < steps {
                before = segment.entries.end.min(before + DROP_ENTRIES_MAX);
                writes.push(ArchiveWrite::Drop { before, announced_by });
            }
            ctx.commit(writes).await?;
        }
        tracing::info!(entries = ?segment.entries, "dropped an archived segment of the audit log");
        Ok(Progress::Busy)
    }

    fn may_drop(&mut self, ctx: &ArchiveContext, segment: &SegmentRow, retention_ms: u64) -> Result<bool, Refusal> {
        let end = segment.entries.end;
        let expired_at = written_by(ctx, end)?.plus(retention_ms);
        let is_expired = expired_at <= now();
        let holds = if is_expired { blocking::run(|| holds(ctx, end, retention_ms))? } else { Vec::new() };
        self.held_at = (!holds.is_empty()).then(Instant::now);
        ctx.status.lock().held = self.held_at.map(|_| Held { holds, expired_at });
        Ok(is_expired && self.held_at.is_none())
    }

    async fn shrink(&mut self, ctx: &ArchiveContext, before_entry: u64) -> anyhow::Result<()> {
        let is_held = !general_holds(ctx)?.is_empty();
        let Some(now) = ctx.peers.agreed_time().filter(|_| !is_held) else {
            self.shrunk_at = None;
            return Ok(());
        };
        let cutoff = Cutoff { before_entry, now };
        let resumed = self.last_pass.take().and_then(|pass| pass.resume(cutoff));
        let examines_all = resumed.is_none();
        let mut pass = resumed.unwrap_or_else(|| ShrinkPass::new(cutoff));
        let mut pace = Pace::default();
        loop {
            let steps = 0..pace.steps(ctx.store.log_size()?);
            let read = || steps.map_while(|_| pass.next_batch(&*ctx.store).transpose()).collect::<Result<Vec<_>, _>>();
            let batches = blocking::run(read)?;
            if batches.is_empty() {
                if examines_all {
                    self.shrunk_at = Some(Instant::now());
                }
                self.last_pass = Some(pass);
                return Ok(());
            }
            let writes: Vec<_> = batches.into_iter().flat_map(|batch| batch.writes).collect();
            if writes.is_empty() {
                tokio::task::yield_now().await;
            } else {
                commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
            }
        }
    }
}

/// Deletes the tombstones whose period has passed by the clocks of a majority. One call can delete more than the drop
/// of a segment adds.
pub(super) async fn expire_tombstones(ctx: &ArchiveContext) -> anyhow::Result<Progress> {
    let period = ctx.settings()?.tombstone_expiry.filter(|_| ctx.bundle().edition().has(EditionRule::TombstoneExpiry));
    let Some((period, now)) = period.zip(ctx.peers.agreed_time()) else { return Ok(Progress::Idle) };
    let mut pace = Pace::default();
    for _ in 0..SEGMENT_ENTRIES / u64::from(EXPIRE_TOMBSTONES_MAX) {
        let is_due = ctx.marks()?.oldest_expirable.is_some_and(|oldest| oldest.plus(period.ms) <= now);
        if !is_due || !general_holds(ctx)?.is_empty() {
            return Ok(Progress::Idle);
        }
        let steps = 0..pace.steps(ctx.store.log_size()?);
        ctx.commit(steps.map(|_| ArchiveWrite::Expire { now, period_ms: period.ms }).collect()).await?;
    }
    Ok(Progress::Busy)
}

/// Checks that the archive has the entries that this node signed, and that every recipient could decrypt them.
async fn check_archived(ctx: &Arc<ArchiveContext>, segment: &SegmentRow) -> anyhow::Result<()> {
    ensure!(
        merkle::root(&ctx.audit_log.block_hashes(segment.entries.clone())?) == segment.root,
        "the store's record of the segment at entry {} differs from the signed checkpoint",
        segment.entries.start
    );
    copy::read_back(ctx, segment).await?;
    ctx.with_archive(setup::write_recipients).await
}

/// Logs the `archived` entry under a signed checkpoint, and returns its index. At startup, this entry distinguishes a
/// drop from a deletion by somebody else.
async fn announce(ctx: &ArchiveContext, segment: &SegmentRow) -> Result<u64, Refusal> {
    let entry = ctx.log_entry(EventBody::Archived { entries: segment.entries.clone(), root: segment.root });
    let mut index = ctx.store.log_size()?;
    commit(ctx, WriteBatch { writes: Vec::new(), log_entries: vec![entry.clone()] }).await?;
    // The entries of concurrent requests may come first.
    while ctx.audit_log.entry(index)? != entry {
        index += 1;
    }
    checkpoint::note(&ctx.log).await?;
    Ok(index)
}

/// Sizes the write batches by the node's load.
#[derive(Default)]
struct Pace {
    log_size: Option<u64>,
}

impl Pace {
    fn steps(&mut self, log_size: u64) -> u64 {
        let growth = self.log_size.replace(log_size).map_or(0, |earlier| log_size.saturating_sub(earlier));
        STEPS_MAX.min(1 + growth / GROWTH_PER_STEP)
    }
}
