//! `tally audit verify`.

use super::export_records::{self, with_conflicts};
use super::progress::AuditProgress;
use super::quotes::{PinsArg, Quotes};
use super::render;
use super::transcript::{self, AuditedLogs};
use crate::bundle::read;
use crate::ceremony::Folder;
use crate::input;
use crate::output::{CommandOutput, Printer, UsageError};
use crate::witness::{self, WitnessArgs, WitnessCheck};
use anyhow::Context as _;
use serde_json::json;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use tally_archive_tools::export::{ExportRecord, UNFINISHED_FILE};
use tally_audit::export::{CHECKPOINT_FILE, ENTRIES_FILE};
use tally_audit::note::NOTE_MAX_BYTES;
use tally_audit_verify::verify::{Coverage, EXPORT_SLACK_MS, Summary, Verified, WarningKind};
use tally_auditor::{Audit, AuditError, LogFile, Outcome, TrustedBundle};
use tally_client::Exit;
use tally_domain::NodeName;
use tally_policy::AuditBundle;

/// The number of a log's accepted restores that can explain a new origin. Each takes an operator's command, so no real
/// log has as many.
const RESTORES_MAX: usize = 65_536;

/// The arguments of `tally audit verify`.
#[derive(Debug, clap::Args)]
pub struct Verify {
    /// The directory with the exported logs.
    ///
    /// Add the log of a replaced machine under a name such as `node-3@old`.
    dir: PathBuf,
    /// A signed policy bundle that you trust: the cluster's first, or any that has been active since.
    ///
    /// Other bundles are read from the logs. If the nodes run an unsigned policy, pass its directory.
    #[arg(long, value_name = "BUNDLE")]
    bundle: PathBuf,
    /// Accept the logs of only some nodes.
    ///
    /// By default, verification fails if a node in the roster has no log.
    #[arg(long)]
    partial: bool,
    /// Also list permitted and refused requests, who approved or rejected them, and warnings.
    #[arg(long)]
    verbose: bool,
    /// Check that a node's log once had this root hash.
    ///
    /// Copy the value exactly as `tally report` prints it. ENTRIES is the number of audit log entries.
    #[arg(long, value_name = "NODE:ENTRIES:ROOT")]
    root: Option<String>,
    /// Save the audit's progress in this file, and resume from it if it exists.
    ///
    /// A resumed audit verifies only the new entries, and prints the same result as a full one. It also fails if a log
    /// does not extend the one that it saw before. Use only a file that you have made yourself.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Accept logs whose ends are this far apart, such as 15m. The default is 60s.
    ///
    /// Events that are missing from the end of a log within this time are warnings instead of findings. Logs that were
    /// recovered from archives need more than the default.
    #[arg(long, value_name = "DURATION", value_parser = input::span)]
    end_tolerance: Option<u64>,
    /// Also verify the transcript of a key ceremony in this folder. May be repeated.
    ///
    /// The file ceremonies.toml of the active bundle must name the transcript.
    #[arg(long = "transcript", value_name = "DIR")]
    transcripts: Vec<PathBuf>,
    #[command(flatten)]
    pins: PinsArg,
    #[command(flatten)]
    witness: WitnessArgs,
}

impl Verify {
    pub(super) fn run(&self, out: Printer) -> anyhow::Result<CommandOutput> {
        let progress = AuditProgress::new();
        let output = self.run_with(out, &progress);
        progress.clear();
        output
    }

    fn run_with(&self, out: Printer, progress: &AuditProgress) -> anyhow::Result<CommandOutput> {
        let root = self.root.as_deref().map(parse_root).transpose()?;
        let witness_check = self.witness.prepare()?;
        let pins = self.pins.read()?;
        let trusted = load_trusted(&self.bundle)?;
        let files = open_logs(&self.dir)?;
        let directories: Vec<_> = files.iter().filter_map(|log| log.path.parent()).map(Path::to_owned).collect();
        let folders = self.transcripts.iter().map(|dir| Folder::read(dir)).collect::<anyhow::Result<Vec<_>>>()?;
        let sources = transcript::sources(&files);
        let records = export_records::read(&files)?;
        let audit = Audit::new(trusted, self.state.as_deref(), progress).map_err(classify)?;
        let logs = tally_auditor::scan(files, progress).map_err(classify)?;
        if let Some((node, size, root)) = root {
            let directory = self.dir.join(node.as_str());
            if !directories.contains(&directory) {
                return Err(UsageError(format!("--root names {node}, but {} is missing", directory.display())).into());
            }
            let found = logs.root_at(&directory.join(ENTRIES_FILE), size)?;
            if !found.is_some_and(|found| found.to_string().eq_ignore_ascii_case(root)) {
                let finding =
                    format!("log of {node}: its first {size} entries do not match the root hash in the report");
                return Ok(render::findings(&[finding]));
            }
        }
        let coverage = if self.partial { Coverage::Partial } else { Coverage::All };
        let output = audit.run(&logs, coverage, self.end_tolerance.unwrap_or(EXPORT_SLACK_MS), |outcome| {
            progress.clear();
            let verified = match with_conflicts(outcome, &records) {
                Ok(verified) => verified,
                Err(findings) => return Ok(render::findings(&findings)),
            };
            let audited = AuditedLogs { scanned: &logs, sources: &sources, bundle: &self.bundle };
            let findings = folders.iter().map(|folder| audited.check_against_entry(folder));
            let mut findings = findings.collect::<anyhow::Result<Vec<_>>>()?.concat();
            let quotes = pins.map(|pins| Quotes::check(&pins, &verified, coverage, |log| log.entries)).transpose()?;
            findings.extend(quotes.iter().flat_map(|quotes| quotes.findings.clone()));
            match findings.as_slice() {
                [] => self.report(out, &verified, &records, directories, witness_check, quotes),
                findings => Ok(render::findings(findings)),
            }
        });
        output.map_err(classify)?
    }

    /// Checks the outside evidence of verified logs, and prints their report.
    fn report(
        &self,
        out: Printer,
        verified: &Verified<'_>,
        records: &[ExportRecord],
        directories: Vec<PathBuf>,
        witness_check: Option<WitnessCheck>,
        quotes: Option<Quotes>,
    ) -> anyhow::Result<CommandOutput> {
        let mut ending = CommandOutput::success("", json!({}));
        if let Some(check) = witness_check {
            let _progress = crate::output::Progress::start("comparing the logs with their checkpoints", None);
            let logs = verified.logs.iter().zip(directories).map(|(log, dir)| witnessed_log(verified, log, dir));
            match check.run(&logs.collect::<anyhow::Result<Vec<_>>>()?)? {
                Ok(part) => ending = ending.with_part("witnessing", part),
                Err(findings) => return Ok(render::findings(&findings)),
            }
        }
        if let Some(quotes) = quotes {
            ending = ending.with_part("tpm_quotes", quotes.output());
        }
        if self.root.is_some() {
            ending = ending.append_if_success("the root hash in the report matches the audit log");
        }
        for dir in &self.transcripts {
            let line = format!("transcript {}: verified, and agrees with ceremonies.toml", dir.display());
            ending = ending.append_if_success(&line).with_members(json!({ "transcripts": self.transcripts }));
        }
        let printed = render::print(out, verified, records, self.verbose, ending);
        verified.status().map_err(AuditError::from)?;
        match printed {
            // A broken pipe is what `| head` causes.
            Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
                Err(error).context("cannot write to standard output")
            }
            _ => Ok(CommandOutput::empty(Exit::Done)),
        }
    }
}

/// Verifies the logs of all nodes in a directory with the default options, and passes the outcome to `report`.
pub fn verify<T>(dir: &Path, bundle: &Path, report: impl FnOnce(Outcome<'_>) -> T) -> anyhow::Result<T> {
    let audit = Audit::new(load_trusted(bundle)?, None, &())?;
    let files = open_logs(dir)?;
    let records = export_records::read(&files)?;
    let logs = tally_auditor::scan(files, &())?;
    Ok(audit.run(&logs, Coverage::All, EXPORT_SLACK_MS, |outcome| report(with_conflicts(outcome, &records)))?)
}

fn witnessed_log(verified: &Verified<'_>, log: &Summary, dir: PathBuf) -> anyhow::Result<witness::VerifiedLog> {
    let restores = verified.warnings(log).filter_map(|warning| match warning.kind {
        WarningKind::Restored { resumes_at, .. } => {
            Some(witness::Restore { entry_index: warning.entry_index, resumes_at })
        }
        _ => None,
    });
    let restores = restores.take(RESTORES_MAX).collect();
    verified.status().map_err(AuditError::from)?;
    Ok(witness::VerifiedLog {
        dir,
        node: log.node.clone(),
        identity: log.identity.clone().context("a verified log has no identity key")?,
        is_former_machine: log.is_former_machine,
        size: log.entries,
        root: log.root,
        restores,
    })
}

pub(super) fn classify(error: AuditError) -> anyhow::Error {
    match error {
        AuditError::Refused { .. } | AuditError::Read { .. } => UsageError(error.to_string()).into(),
        _ => error.into(),
    }
}

fn parse_root(argument: &str) -> Result<(NodeName, u64, &str), UsageError> {
    let parts = <[&str; 3]>::try_from(argument.split(':').collect::<Vec<_>>()).ok();
    let parsed = parts.and_then(|[node, size, root]| Some((NodeName::parse(node).ok()?, size.parse().ok()?, root)));
    parsed.ok_or_else(|| UsageError("--root must be NODE:ENTRIES:ROOT, as printed at the end of a report".into()))
}

pub(super) fn load_trusted(path: &Path) -> anyhow::Result<TrustedBundle> {
    if path.is_dir() {
        return Ok(TrustedBundle::Unsigned(Box::new(read::load(path)?.bundle.into())));
    }
    let signed = read::signed(path)?;
    AuditBundle::load(signed.clone(), None).map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
    Ok(TrustedBundle::Signed(signed))
}

/// Opens the log in each subdirectory, in the order of their names.
pub(super) fn open_logs(dir: &Path) -> anyhow::Result<Vec<LogFile>> {
    let entries = std::fs::read_dir(dir).map_err(|e| UsageError(format!("cannot read {}: {e}", dir.display())))?;
    let mut directories: Vec<_> = entries.flatten().map(|e| e.path()).filter(|path| path.is_dir()).collect();
    if directories.is_empty() {
        let advice = "pass the parent directory, which has one subdirectory for each node";
        return Err(UsageError(format!("{} holds no exported log; {advice}", dir.display())).into());
    }
    directories.sort();
    directories.iter().map(|directory| open_log(directory)).collect()
}

fn open_log(dir: &Path) -> anyhow::Result<LogFile> {
    if dir.join(tally_archive::MARKER).exists() {
        let advice = "decrypt it with `tally-recover archive`, and verify the output";
        return Err(UsageError(format!("{} is an encrypted archive; {advice}", dir.display())).into());
    }
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let node = NodeName::parse(name.split('@').next().unwrap_or_default()).map_err(|e| UsageError(e.to_string()))?;
    let path = dir.join(ENTRIES_FILE);
    let file = File::open(&path).map_err(|e| UsageError(format!("cannot read {}: {e}", path.display())))?;
    // The lock keeps an export out until the audit ends. On a file system without locks, the audit detects a change.
    if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) || dir.join(UNFINISHED_FILE).exists() {
        let advice = "wait for it, or run it again";
        return Err(
            UsageError(format!("an export to {} is running or was interrupted; {advice}", dir.display())).into()
        );
    }
    let checkpoint = input::file(&dir.join(CHECKPOINT_FILE), NOTE_MAX_BYTES as u64)?;
    Ok(LogFile { node, file, path, checkpoint: String::from_utf8_lossy(&checkpoint).into_owned() })
}
