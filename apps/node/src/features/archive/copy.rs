//! Writes full segments and the unfinished one to the archive, and rewrites damaged ones.

use super::{ArchiveContext, Progress};
use crate::clock::now;
use crate::features::events::evidence;
use crate::features::log::checkpoint;
use crate::state::archive::is_damage;
use crate::state::audit_log::ReadError;
use anyhow::{Context as _, ensure};
use futures_util::FutureExt as _;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_archive::{Archive, Seal, SegmentId};
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::event::Event;
use tally_audit::merkle::verify_consistency;
use tally_domain::UnixMillis;
use tally_ports::store::{ArchiveWrite, SegmentRow};
use tokio::runtime::Handle;

/// Entries in one read of the store. With payment files they take 8 MiB.
const PAGE_ENTRIES: u64 = 128;

#[derive(Default)]
pub(super) struct Copier {
    written_at: Option<Instant>,
}

impl Copier {
    /// Archives and marks the next full segment. If there is none, copies the new entries once in each interval.
    pub(super) async fn step(&mut self, ctx: &Arc<ArchiveContext>) -> anyhow::Result<Progress> {
        let settings = ctx.settings()?;
        let size = ctx.store.log_size()?;
        let segment = next_segment(ctx.marks()?.archived, settings.segment_entries);
        let is_full = segment.end <= size;
        let entries = if is_full { segment } else { ctx.status.lock().copied()..size };
        let is_due = self.written_at.is_none_or(|at| at.elapsed() >= Duration::from_millis(settings.interval.ms));
        if entries.is_empty() || !(is_full || is_due) {
            return Ok(Progress::Idle);
        }
        let row = match write(ctx, entries).await {
            // After an upgrade, the node first computes the hashes of its old entries.
            Err(error) if matches!(error.downcast_ref(), Some(ReadError::HashesPending)) => return Ok(Progress::Idle),
            written => written?,
        };
        if is_full {
            tracing::debug!(entries = ?row.entries, "archived a segment");
            ctx.commit(vec![ArchiveWrite::Mark(row)]).await?;
        } else {
            ctx.status.lock().tail_end = size;
        }
        self.written_at = Some(Instant::now());
        Ok(Progress::Busy)
    }
}

/// The segment that begins at `start`. After `segment_entries` was raised, segments grow as their alignment permits.
fn next_segment(start: u64, segment_entries: u64) -> Range<u64> {
    start..start + (1 << start.trailing_zeros().min(segment_entries.trailing_zeros()))
}

/// The state in which [`read_back`] found a segment.
#[derive(PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    Rewritten,
}

/// Reads a whole segment from the archive. If it is damaged and the store still has its entries, writes it again.
pub(super) async fn read_back(ctx: &Arc<ArchiveContext>, segment: &SegmentRow) -> anyhow::Result<Condition> {
    let verify = || {
        let id = SegmentId { entries: segment.entries.clone(), root: segment.root };
        ctx.with_archive(move |_, archive| Ok(archive.verify(&id)?))
    };
    let Err(error) = verify().await else { return Ok(Condition::Intact) };
    if !error.downcast_ref().is_some_and(is_damage) || segment.entries.start < ctx.marks()?.first_stored {
        return Err(error);
    }
    tracing::warn!(entries = ?segment.entries, %error, "writing a damaged segment of the archive again");
    ctx.status.lock().rewritten += 1;
    write(ctx, segment.entries.clone()).await?;
    verify().await?;
    Ok(Condition::Rewritten)
}

async fn write(ctx: &Arc<ArchiveContext>, entries: Range<u64>) -> anyhow::Result<SegmentRow> {
    let (_, note) = checkpoint::note(&ctx.log).boxed().await?;
    let name = origin(&ctx.boot.cluster, ctx.name());
    let signed = Checkpoint::verify(&note, &name, &name, &ctx.hsm.identity()).context("the stored checkpoint")?;
    let runtime = Handle::current();
    ctx.with_archive(move |ctx, archive| write_blocking(ctx, archive, entries, &signed, &runtime)).await
}

fn write_blocking(
    ctx: &ArchiveContext,
    archive: &Archive,
    entries: Range<u64>,
    signed: &Checkpoint,
    runtime: &Handle,
) -> anyhow::Result<SegmentRow> {
    let proof = ctx.audit_log.consistency(entries.end, signed.size)?;
    let mut writer = archive.writer(ctx.audit_log.frontier(entries.start)?)?;
    let mut next = entries.start;
    let mut newest_at = UnixMillis(0);
    while next < entries.end {
        let page = ctx.audit_log.entries_in_background(next, u32::try_from(PAGE_ENTRIES.min(entries.end - next))?)?;
        // Times increase within a page unless the clock was set back, so the other entries are not decoded.
        newest_at = newest_at.max(Event::from_entry(page.last().context("the audit log ends early")?)?.time);
        for entry in &page {
            writer.push(entry)?;
        }
        next += page.len() as u64;
    }
    // Without this check, somebody who can edit the store would get the HSM's signature on another history.
    let checkpoint = Checkpoint::from_frontier(&ctx.boot.cluster, ctx.name(), writer.frontier());
    ensure!(
        verify_consistency(checkpoint.size, &checkpoint.root, signed.size, &signed.root, &proof).is_ok(),
        "entries {} to {} in the store differ from the signed checkpoint",
        entries.start,
        entries.end - 1
    );
    // The HSM call runs on the runtime, which cancels it cleanly if the node is stopping.
    let hsm = ctx.hsm.clone();
    let text = checkpoint.unsigned_note();
    let signature = runtime.block_on(runtime.spawn(async move { hsm.sign_identity(text).await }))??;
    let SegmentId { entries, root } = writer.finish(Seal {
        checkpoint: checkpoint.with_signature(&checkpoint.origin, &ctx.hsm.identity(), &signature),
        attachments: evidence::attachments(&*ctx.events.sinks().outbox, entries)?,
        written_at: now(),
    })?;
    Ok(SegmentRow { entries, root, newest_at })
}

#[cfg(test)]
mod tests {
    use super::next_segment;

    #[test]
    fn segments_stay_aligned_when_their_size_changes() {
        assert_eq!(next_segment(0, 16_384), 0..16_384);
        assert_eq!(next_segment(16_384, 256), 16_384..16_640);
        assert_eq!([768, 1_024, 4_096].map(|start| next_segment(start, 2_048).end), [1_024, 2_048, 6_144]);
    }
}
