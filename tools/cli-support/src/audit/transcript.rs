//! Verifies a ceremony's transcript against exported audit logs.

use super::export_records::{self, with_conflicts};
use super::progress::AuditProgress;
use super::quotes::{PinsArg, Quotes};
use super::verify::{classify, load_trusted, open_logs};
use crate::bundle::read;
use crate::ceremony::Folder;
use anyhow::{Context as _, ensure};
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use tally_audit::event::ENTRY_MAX_BYTES;
use tally_audit_verify::verify::{Coverage, EXPORT_SLACK_MS, Summary};
use tally_auditor::{Audit, LogFile, ScannedLogs};
use tally_ceremony::evidence::Evidence;
use tally_ceremony::file::Mode;
use tally_ceremony::verify::{self, Report, Status};
use tally_domain::NodeName;

/// Logs that have passed the audit.
pub(super) struct AuditedLogs<'a> {
    pub(super) scanned: &'a ScannedLogs,
    /// Each log's node and file of entries, from [`sources`].
    pub(super) sources: &'a [(NodeName, PathBuf)],
    /// The bundle that the audit trusted.
    pub(super) bundle: &'a Path,
}

pub(super) fn sources(files: &[LogFile]) -> Vec<(NodeName, PathBuf)> {
    files.iter().map(|log| (log.node.clone(), log.path.clone())).collect()
}

/// Audits the logs in `dir`, and then verifies the transcript against them.
pub fn verify_transcript(
    folder: &Folder,
    mode: Mode,
    dir: &Path,
    bundle: &Path,
    is_partial: bool,
    pins: &PinsArg,
) -> anyhow::Result<Report> {
    let pins = pins.read()?;
    let progress = AuditProgress::new();
    let files = open_logs(dir)?;
    let sources = sources(&files);
    let records = export_records::read(&files)?;
    let audit = Audit::new(load_trusted(bundle)?, None, &progress).map_err(classify)?;
    let scanned = tally_auditor::scan(files, &progress).map_err(classify)?;
    let coverage = if is_partial { Coverage::Partial } else { Coverage::All };
    // Later starts say nothing about the ceremony. A log without a checkpoint in the closing record is checked whole.
    let size_at_closing = |log: &Summary| {
        let mut heads = folder.run.closing.iter().flat_map(|closing| &closing.body.checkpoints);
        heads.find(|head| head.node == log.node).map_or(log.entries, |head| head.size)
    };
    let outcome = audit.run(&scanned, coverage, EXPORT_SLACK_MS, |outcome| {
        let outcome = with_conflicts(outcome, &records);
        outcome.map(|verified| pins.map(|pins| Quotes::check(&pins, &verified, coverage, size_at_closing)))
    });
    progress.clear();
    let quotes = match outcome.map_err(classify)? {
        Ok(quotes) => quotes.transpose()?,
        Err(findings) => {
            let mut report = Report::default();
            findings.into_iter().for_each(|finding| report.add("logs", Status::Failed, finding));
            return Ok(report);
        }
    };
    let mut report = AuditedLogs { scanned: &scanned, sources: &sources, bundle }.verify(folder, mode)?;
    for ((node, _), record) in sources.iter().zip(&records) {
        if let Some(warning) = export_records::warning(record) {
            report.add("logs", Status::Note, format!("log of {node}: {warning}"));
        }
    }
    if let Some(quotes) = quotes {
        quotes.add_to(&mut report);
    }
    Ok(report)
}

impl AuditedLogs<'_> {
    pub(super) fn verify(&self, folder: &Folder, mode: Mode) -> anyhow::Result<Report> {
        let run = &folder.run;
        let mut logs = Vec::new();
        for head in run.closing.iter().flat_map(|closing| &closing.body.checkpoints) {
            // A node whose machine was replaced has several logs.
            for (_, path) in self.sources.iter().filter(|(node, _)| *node == head.node) {
                if self.scanned.root_at(path, head.size)? == Some(head.root.0) {
                    let mut evidence = Evidence::new(run, head);
                    self.read(path, &mut evidence).with_context(|| format!("cannot read {}", path.display()))?;
                    logs.push(evidence);
                }
            }
        }
        let mut report = verify::verify(run, mode, &read::load(self.bundle)?.bundle, &logs);
        if !folder.ignored.is_empty() {
            let text = format!("these hidden files are not part of the transcript: {}", folder.ignored.join(", "));
            report.add("transcript", Status::Note, text);
        }
        Ok(report)
    }

    /// Verifies a transcript that a completed entry of `ceremonies.toml` must name. Returns the findings.
    pub(super) fn check_against_entry(&self, folder: &Folder) -> anyhow::Result<Vec<String>> {
        let report = self.verify(folder, Mode::Real)?;
        let failed = report.checks.iter().filter(|check| check.status == Status::Failed);
        let mut findings: Vec<_> = failed.map(|check| check.text.clone()).collect();
        if findings.is_empty() && report.checks.iter().all(|check| check.subject != verify::ENTRY) {
            findings.push(format!(
                "the active bundle's ceremonies.toml names no transcript for {}",
                folder.run.opening.body.key
            ));
        }
        Ok(findings.iter().map(|finding| format!("transcript {}: {finding}", folder.dir.display())).collect())
    }

    fn read(&self, path: &Path, evidence: &mut Evidence<'_>) -> anyhow::Result<()> {
        const CHANGED: &str = "it has changed since it was audited";
        let mut file = BufReader::new(File::open(path)?);
        let mut entry = Vec::new();
        let mut length = [0; 4];
        while !file.fill_buf()?.is_empty() {
            file.read_exact(&mut length)?;
            let length = u32::from_be_bytes(length) as usize;
            ensure!(length <= ENTRY_MAX_BYTES, CHANGED);
            entry.resize(length, 0);
            file.read_exact(&mut entry)?;
            evidence.add(&entry);
        }
        let size = evidence.tree().size();
        let root = evidence.tree().root();
        ensure!(
            self.scanned.root_at(path, size)? == Some(root) && self.scanned.root_at(path, size + 1)?.is_none(),
            CHANGED
        );
        Ok(())
    }
}
