//! Appends one history of an archive to an export folder.

use super::history::Link;
use super::{History, OfflineArchive, Problem};
use crate::export::{Conflict, ExportError, Exported, LogExport};

/// The result of [`OfflineArchive::extract`].
#[derive(Debug)]
pub struct Extraction {
    /// The log in the export folder.
    pub exported: Exported,
    /// Why the log ends before the history does.
    pub problem: Option<Problem>,
}

impl OfflineArchive {
    /// Appends the entries that `export` lacks, up to the first defective segment. `progress` receives the number of
    /// entries after each segment.
    ///
    /// # Errors
    /// [`ExportError`], in particular if the history contradicts the exported log.
    pub fn extract(
        &self,
        history: &History,
        mut export: LogExport,
        mut progress: impl FnMut(u64),
    ) -> Result<Extraction, ExportError> {
        let checkpoint = |link: &Link| self.archive.seal(&link.name).map(|stored| stored.seal.checkpoint);
        let mut last = history.chain.last();
        let mut problem = None;
        if let Some(head) = last.take_if(|head| head.entries.end < export.committed()) {
            export.check_contains(&checkpoint(head)?)?;
        } else if let Some(head) = last.filter(|head| head.entries.end > export.committed()) {
            export.check_extends(&checkpoint(head)?)?;
            last = self.resume(history, &mut export)?;
            let start = export.next_entry();
            for link in history.chain.iter().filter(|link| link.entries.end > start) {
                problem = match self.stage(link, &mut export) {
                    Err(ExportError::Archive(error)) => {
                        Some(Problem::Unreadable { entries: link.entries.clone(), error })
                    }
                    outcome => outcome?,
                };
                if problem.is_some() {
                    export.resume(last.map_or(0, |last| last.entries.end))?;
                    break;
                }
                last = Some(link);
                progress(link.entries.end);
            }
        }
        let exported = match last {
            Some(last) => export.commit(&checkpoint(last)?)?,
            None => export.unchanged(),
        };
        for name in history.with_attachments.iter().filter(|_| exported.entries > 0) {
            self.archive.seal(name)?.seal.attachments.iter().try_for_each(|file| exported.attach(file))?;
        }
        Ok(Extraction { exported, problem })
    }

    /// Keeps the whole segments of this history that an interrupted run has staged, and returns the last of them.
    fn resume<'a>(&self, history: &'a History, export: &mut LogExport) -> Result<Option<&'a Link>, ExportError> {
        export.resume(history.size)?;
        let staged = export.committed() + 1..=export.next_entry();
        if let Some(last) = history.chain.iter().rfind(|link| staged.contains(&link.entries.end)) {
            export.resume(last.entries.end)?;
            if export.matches(&self.archive.seal(&last.name)?.seal.checkpoint) {
                return Ok(Some(last));
            }
        }
        export.resume(0).map(|()| None)
    }

    fn stage(&self, link: &Link, export: &mut LogExport) -> Result<Option<Problem>, ExportError> {
        let next = export.next_entry();
        let Some(overlap) = next.checked_sub(link.entries.start) else {
            return Ok(Some(Problem::Gap { entries: next..link.entries.start }));
        };
        let stored = self.archive.seal(&link.name)?;
        let records = self.archive.index(&stored)?;
        let (known, new) = records.split_at(records.len().min(overlap as usize));
        let mut log = stored.before;
        known.iter().for_each(|record| log.append(record.leaf_hash));
        if log == *export.log() {
            self.archive.each_entry(&stored.id, new, |entry| export.push(entry)).map(|()| None)
        } else if next == export.committed() {
            Err(export.conflict(&stored.seal.checkpoint, Conflict::Different))
        } else {
            Ok(Some(Problem::OutOfOrder { name: link.name.clone() }))
        }
    }
}
