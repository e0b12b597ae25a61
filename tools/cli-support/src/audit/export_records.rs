//! Turns what exports have recorded in a folder into findings and warnings. A failed export keeps the earlier log, which
//! still passes every other check.

use tally_archive_tools::export::{ExportError, ExportRecord};
use tally_auditor::{LogFile, Outcome};

/// The record of each log, in the same order.
pub(super) fn read(files: &[LogFile]) -> Result<Vec<ExportRecord>, ExportError> {
    files.iter().filter_map(|log| log.path.parent()).map(ExportRecord::read).collect()
}

/// Adds a finding for each conflict to the outcome of an audit.
pub(super) fn with_conflicts<'a>(outcome: Outcome<'a>, records: &[ExportRecord]) -> Outcome<'a> {
    let conflicts = records.iter().filter_map(|record| record.conflict.as_ref()).map(|file| {
        format!(
            "{}: this checkpoint contradicts the exported log, so the node was restored from a backup or its log was \
             rewritten; keep the directory as evidence, and see docs/operate/audit-export.md",
            file.display()
        )
    });
    let mut findings: Vec<_> = conflicts.collect();
    if findings.is_empty() {
        return outcome;
    }
    findings.extend(outcome.err().unwrap_or_default());
    Err(findings)
}

pub(super) fn warning(record: &ExportRecord) -> Option<String> {
    record.is_incomplete.then(|| "the last export failed or has not finished, so later entries may be missing".into())
}
