//! Slowly reads all archived segments back, so that damage is found while a backup of the archive may still exist.
//!
//! The check stays at a damaged segment until it is repaired. Its position is in a file, so that a restart does not
//! begin the pass again. A damaged segment is also noted in the store, so that a takeover does not hide it.

use super::copy::{Condition, read_back};
use super::status::Damage;
use super::{ArchiveContext, Progress};
use crate::blocking;
use crate::state::archive::is_damage;
use crate::state::disk::restore_notes;
use crate::timings::timings;
use std::sync::Arc;
use std::time::Instant;
use tally_ports::store::SegmentRow;

/// The file in the data directory that holds the position.
const FILE: &str = "archive-check";

pub(super) struct Scrub {
    /// An entry of the segment to check next.
    entry: u64,
    checked_at: Option<Instant>,
}

impl Scrub {
    pub(super) fn load(ctx: &ArchiveContext) -> Self {
        let text = blocking::run(|| std::fs::read_to_string(ctx.config.data_dir.join(FILE))).unwrap_or_default();
        let damaged = ctx.old_state.notes().damaged_segment;
        Self { entry: damaged.or_else(|| text.trim().parse().ok()).unwrap_or(0), checked_at: None }
    }

    /// Moves to the first segment that the store has in full. In a new archive, the check then rewrites all of them.
    pub(super) fn refill(&mut self, ctx: &ArchiveContext) -> anyhow::Result<()> {
        let first = ctx.marks()?.first_stored;
        let partial = ctx.store.segment_containing(first)?.filter(|segment| segment.entries.start < first);
        self.move_to(ctx, partial.map_or(first, |segment| segment.entries.end));
        self.checked_at = None;
        Ok(())
    }

    /// Checks one segment, if it is time to.
    pub(super) async fn step(&mut self, ctx: &Arc<ArchiveContext>) -> anyhow::Result<Progress> {
        let settings = ctx.settings()?;
        let was_damaged = ctx.status.lock().damage.is_some();
        let is_at_damage = was_damaged || ctx.old_state.notes().damaged_segment == Some(self.entry);
        let suspect = ctx.archive.take_suspect();
        if let Some(entry) = suspect.filter(|entry| !is_at_damage && settings.end_of_loss(*entry).is_none()) {
            self.entry = entry;
            self.checked_at = None;
        }
        let segments = u32::try_from(ctx.marks()?.archived / settings.segment_entries).unwrap_or(u32::MAX);
        let shortest = timings().archive_probe;
        let pause = if was_damaged { shortest } else { shortest.max(timings().archive_pass / segments.max(1)) };
        if self.checked_at.is_some_and(|at| at.elapsed() < pause) {
            return Ok(Progress::Idle);
        }
        let Some(segment) = segment_from(ctx, self.entry)?.or(segment_from(ctx, 0)?) else { return Ok(Progress::Idle) };
        match read_back(ctx, &segment).await {
            Ok(condition) => {
                note_damage(ctx, None).await;
                ctx.status.lock().damage = None;
                self.move_to(ctx, segment.entries.end);
                // Damage often affects the following segments too.
                self.checked_at = (condition == Condition::Intact && !was_damaged).then(Instant::now);
            }
            Err(error) if error.downcast_ref().is_some_and(is_damage) => {
                if !was_damaged {
                    tracing::error!(entries = ?segment.entries, %error, "a segment of the archive is damaged");
                }
                note_damage(ctx, Some(segment.entries.start)).await;
                self.move_to(ctx, segment.entries.start);
                self.checked_at = Some(Instant::now());
                ctx.status.lock().damage = Some(Damage { entries: segment.entries, detail: error.to_string() });
            }
            Err(error) => return Err(error),
        }
        Ok(if self.checked_at.is_none() { Progress::Busy } else { Progress::Idle })
    }

    fn move_to(&mut self, ctx: &ArchiveContext, entry: u64) {
        self.entry = entry;
        let path = ctx.config.data_dir.join(FILE);
        let new = path.with_extension("new");
        let save = || std::fs::write(&new, format!("{entry}\n")).and_then(|()| std::fs::rename(&new, &path));
        // A full data disk must not prevent the drop that would free it.
        if let Err(error) = blocking::run(save) {
            tracing::warn!(%error, "cannot store the position of the archive's check");
        }
    }
}

async fn note_damage(ctx: &ArchiveContext, first_entry: Option<u64>) {
    // A full data disk must not hide the check's result. The next check tries again.
    if let Err(refusal) = restore_notes::update(ctx, |notes| notes.damaged_segment = first_entry).await {
        tracing::warn!(%refusal, "cannot store the result of the archive's check");
    }
}

/// The first marked segment at or after an entry, skipping those that the operator has given up.
fn segment_from(ctx: &ArchiveContext, mut entry: u64) -> anyhow::Result<Option<SegmentRow>> {
    let settings = ctx.settings()?;
    let marks = ctx.marks()?;
    while let Some(end) = settings.end_of_loss(entry).filter(|_| entry < marks.first_stored) {
        entry = end;
    }
    if entry < marks.archived { Ok(ctx.store.segment_containing(entry)?) } else { Ok(None) }
}
