//! `--tpm-pins`: checks the TPM quotes in audited logs.

use crate::input;
use crate::output::{CommandOutput, UsageError};
use serde_json::json;
use std::path::PathBuf;
use tally_audit_verify::tpm::{self, NodePins, Pins};
use tally_audit_verify::verify::{Coverage, FINDINGS_MAX, StartLine, Summary, Verified};
use tally_auditor::AuditError;
use tally_ceremony::verify::{Report, Status};

/// The option of every command that can check TPM quotes.
#[derive(Debug, clap::Args)]
pub struct PinsArg {
    /// Check the nodes' TPM quotes against the attestation keys and measurements in this file.
    ///
    /// Each start of a node that the file lists needs a valid quote, unless the file exempts that start.
    #[arg(long, value_name = "FILE", requires = "bundle")]
    tpm_pins: Option<PathBuf>,
}

impl PinsArg {
    pub(super) fn read(&self) -> anyhow::Result<Option<Pins>> {
        let Some(path) = &self.tpm_pins else { return Ok(None) };
        let pins = Pins::parse(&input::text(path)?);
        Ok(Some(pins.map_err(|error| UsageError(format!("{}: {error}", path.display())))?))
    }
}

/// The result for all logs.
#[derive(Default)]
pub(super) struct Quotes {
    pub(super) findings: Vec<String>,
    logs: Vec<LogQuotes>,
}

/// The numbers of one log's starts.
#[derive(serde::Serialize)]
struct LogQuotes {
    node: String,
    former_machine: bool,
    attested: u64,
    /// The starts that are exempt, or all of them if the log has no pins.
    unchecked: u64,
}

impl Quotes {
    /// Checks the starts among the first `size_of(log)` entries of each log.
    pub(super) fn check(
        pins: &Pins,
        verified: &Verified<'_>,
        coverage: Coverage,
        size_of: impl Fn(&Summary) -> u64,
    ) -> Result<Self, AuditError> {
        let mut quotes = Self::default();
        for log in &verified.logs {
            let own = pins.nodes.iter().find(|node| applies(node, log));
            if own.is_none() && !log.is_former_machine && pins.nodes.iter().any(|node| node.name == log.node) {
                quotes.findings.push(format!(
                    "log of {}: the TPM pins have another `identity` for this node; add a [[node]] for its present \
                     machine",
                    log.node
                ));
            }
            let size = size_of(log);
            quotes.check_log(log, own, verified.starts(log).take_while(|start| start.entry_index < size));
        }
        for node in &pins.nodes {
            if coverage == Coverage::All && !verified.logs.iter().any(|log| applies(node, log)) {
                let NodePins { name, identity, .. } = node;
                quotes
                    .findings
                    .push(format!("the TPM pins list {name} with the identity {identity}, which has no log"));
            }
        }
        verified.status()?;
        Ok(quotes)
    }

    fn check_log(&mut self, log: &Summary, pins: Option<&NodePins>, starts: impl Iterator<Item = StartLine>) {
        let node = &log.node;
        let mut counts =
            LogQuotes { node: node.to_string(), former_machine: log.is_former_machine, attested: 0, unchecked: 0 };
        let mut findings = Vec::new();
        for start in starts {
            match pins.filter(|pins| !pins.is_exempt(start.incarnation)).map(|pins| tpm::check(pins, &start)) {
                None => counts.unchecked += 1,
                Some(Ok(())) => counts.attested += 1,
                Some(Err(_)) if findings.len() >= FINDINGS_MAX => break,
                Some(Err(problem)) => findings.push(format!(
                    "log of {node}, entry {}: start {} is not attested: {problem}",
                    start.entry_index, start.incarnation.0
                )),
            }
        }
        if pins.is_some() && counts.attested == 0 && findings.is_empty() {
            findings.push(format!("log of {node}: the TPM pins exempt every start, so no quote was checked"));
        }
        if findings.is_empty() {
            self.logs.push(counts);
        }
        self.findings.extend(findings);
    }

    /// The part of an audit's report, if there are no findings.
    pub(super) fn output(&self) -> CommandOutput {
        let lines: Vec<_> = self.logs.iter().map(|log| format!("TPM quotes of {}", log.describe())).collect();
        CommandOutput::success(lines.join("\n"), json!(self.logs))
    }

    /// Adds the result to a ceremony's report.
    pub(super) fn add_to(self, report: &mut Report) {
        const SUBJECT: &str = "TPM quotes";
        for log in self.logs {
            report.add(SUBJECT, if log.unchecked == 0 { Status::Verified } else { Status::Note }, log.describe());
        }
        self.findings.into_iter().for_each(|finding| report.add(SUBJECT, Status::Failed, finding));
    }
}

impl LogQuotes {
    fn describe(&self) -> String {
        let machine = if self.former_machine { " (former machine)" } else { "" };
        format!("{}{machine}: {} start(s) attested, {} not checked", self.node, self.attested, self.unchecked)
    }
}

fn applies(pins: &NodePins, log: &Summary) -> bool {
    pins.name == log.node && log.identity.as_ref() == Some(&pins.identity)
}
