//! Verifies a transcript against the evidence in audited logs.

mod bundles;
mod nodes;

pub use bundles::{check_adoption, check_entry, entry_lines};

use crate::evidence::Evidence;
use crate::file::Mode;
use crate::record::Closing;
use crate::run::{Phase, Run, TaskState};
use crate::script::StepType::{Attest, RecoveryShare, Split};
use tally_domain::{ApproverName, Edition, EditionRule};
use tally_policy::Bundle;

/// The subject of a check against a completed entry of `ceremonies.toml`.
pub const ENTRY: &str = "bundle entry";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The checks, in the order in which they are shown.
    pub checks: Vec<Check>,
    /// The participants whose keys the bundle's `groups.toml` and `console.toml` lack.
    pub outsiders: Vec<ApproverName>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The ID of the step that it concerns, if any.
    pub step: Option<String>,
    /// Its topic, in one or two words.
    pub subject: &'static str,
    pub status: Status,
    /// A sentence without a full stop.
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Signatures or logs confirm it.
    Verified,
    /// A participant has signed it, and nothing else confirms it.
    Statement,
    /// The verifier should know it. It is not a failure.
    Note,
    Failed,
}

impl Status {
    /// The name in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Verified => "verified",
            Self::Statement => "statement",
            Self::Note => "note",
            Self::Failed => "failed",
        }
    }
}

impl Report {
    /// Whether no check failed.
    pub fn passed(&self) -> bool {
        !self.checks.is_empty() && self.checks.iter().all(|check| check.status != Status::Failed)
    }

    /// Adds a check that concerns no step.
    pub fn add(&mut self, subject: &'static str, status: Status, text: impl Into<String>) {
        self.checks.push(Check { step: None, subject, status, text: text.into() });
    }
}

/// Verifies a run that should have the mode `expected`. `trusted` is the bundle that the logs were audited with.
pub fn verify(run: &Run, expected: Mode, trusted: &Bundle, logs: &[Evidence<'_>]) -> Report {
    let mut report = Report::default();
    let Some(closing) = check_transcript(run, expected, &mut report) else { return report };
    let mut matched = Vec::new();
    for head in &closing.checkpoints {
        let node = &head.node;
        let size = head.size;
        let root = head.root;
        match logs.iter().find(|log| log.head == head && log.matches_checkpoint) {
            Some(log) => matched.push(log),
            None => report.add(
                "logs",
                Status::Failed,
                format!(
                    "{node}: no log begins with the {size} entries that the closing record names, whose root is \
                     {root}; the logs are of another cluster, or were exported before the closing, or were rewritten"
                ),
            ),
        }
    }
    if matched.len() < closing.checkpoints.len() {
        return report;
    }
    if !matched.is_empty() {
        let text = format!("the audited logs of {} nodes extend the checkpoints in the closing record", matched.len());
        report.add("logs", Status::Verified, text);
    }
    bundles::check(run, trusted, &matched, &mut report);
    if closing.aborted {
        if matched.iter().any(|log| log.has_usable_key) {
            report.add(
                "key",
                Status::Failed,
                "the aborted run has made a key, which was not retired before the closing",
            );
        }
        return report;
    }
    nodes::check(run, &matched, &mut report);
    add_statements(run, &mut report);
    report
}

/// Reports on the transcript itself, and returns its closing record if the logs can be compared with it.
fn check_transcript<'a>(run: &'a Run, expected: Mode, report: &mut Report) -> Option<&'a Closing> {
    match (run.mode, expected) {
        (Mode::Real, Mode::Real) => {}
        (Mode::Rehearsal, Mode::Rehearsal) => {
            report.add("transcript", Status::Note, "this is a rehearsal, which proves nothing about a real key")
        }
        (Mode::Rehearsal, Mode::Real) => {
            report.add("transcript", Status::Failed, "these are the records of a rehearsal")
        }
        (Mode::Real, Mode::Rehearsal) => {
            report.add("transcript", Status::Failed, "these are the records of a real run")
        }
    }
    let Some(closing) = &run.closing else {
        report.add(
            "transcript",
            Status::Failed,
            run.closing_mismatch.as_deref().unwrap_or("the run has no closing record"),
        );
        return None;
    };
    if run.phase() == Phase::Closed {
        let people = closing.signers.len();
        let files = closing.body.files.len();
        let text = format!("all {people} participants signed the closing record, which lists the other {files} files");
        report.add("transcript", Status::Verified, text);
    } else {
        let names: Vec<_> = closing.missing.iter().map(|person| person.name.as_str()).collect();
        report.add("transcript", Status::Failed, format!("the closing record is not signed by {}", names.join(", ")));
    }
    if closing.body.aborted {
        report.add("transcript", Status::Failed, "the run was aborted");
    }
    for exception in &run.exceptions {
        let body = &exception.record.body;
        let effect = exception.void.as_ref().map(|why| format!(" (no effect: {why})")).unwrap_or_default();
        report.add(
            "exception",
            Status::Note,
            format!("{}: {}{effect}; the reason given is: {}", body.number, body.action, body.reason),
        );
    }
    Some(&closing.body)
}

/// Whether the right wallet was imported is an auditor's first question, so this check comes first.
fn check_wallet_address(run: &Run, edition: Edition, report: &mut Report) {
    let Some(stated) = run.key().and_then(|_| run.wallet_address()) else { return };
    let status = match stated.path {
        Some(_) => Status::Verified,
        // Release 0.3.0 accepted any text, such as a correct address without the path that is needed to find it.
        None if edition.lacks(EditionRule::CheckedImportAddresses) => Status::Note,
        None => Status::Failed,
    };
    let text = format!("the holder's stated address was compared with the imported key: {stated}");
    let step = run.script.steps.iter().find(|step| step.kind == Split).map(|step| step.id.clone());
    report.checks.insert(0, Check { step, subject: "wallet address", status, text });
}

/// Lists what no log can confirm.
fn add_statements(run: &Run, report: &mut Report) {
    for step in &run.script.steps {
        let tasks = || run.tasks.iter().filter(|task| task.step.id == step.id);
        let mut add =
            |subject, status, text| report.checks.push(Check { step: Some(step.id.clone()), subject, status, text });
        for task in tasks() {
            if let TaskState::Skipped(number) = task.state {
                add("skipped", Status::Note, format!("exception {number} skips step {} of {}", step.id, task.seat));
            }
        }
        let signers = tasks().filter_map(|task| task.done()).flat_map(|record| &record.signers);
        let names = signers.map(|person| person.name.as_str()).collect::<Vec<_>>().join(", ");
        let what = match step.kind {
            _ if names.is_empty() => continue,
            Attest => format!("step {} took place as its text says", step.id),
            RecoveryShare => "each custodian has the recovery share that they checked".into(),
            Split => "the wallet was split on an offline machine".into(),
            _ if step.fields.is_empty() => continue,
            _ => format!("the typed values of step {} are true", step.id),
        };
        add("statement", Status::Statement, format!("{what} ({names})"));
    }
}
