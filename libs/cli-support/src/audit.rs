//! `tally audit`: exports the nodes' audit logs and verifies them offline.
//!
//! In a report, a permit is a policy decision that allowed a request, and a release is the sending of a partial
//! signature. A finding is a fault that makes verification fail.

mod chain;
pub mod export;

use crate::bundle::BundleApprovers;
use crate::bundle::read;
use crate::formatting::utc;
use crate::input;
use crate::output::{CommandOutput, Progress, UsageError, field};
use crate::profile::ProfileArg;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tally_audit::export::{CHECKPOINT_FILE, ENTRIES_FILE, parse_entries};
use tally_audit::merkle;
use tally_audit::note::NOTE_MAX_BYTES;
use tally_audit::verify::{
    ApprovalLine, BundleRules, ExportedLog, Problem, RefusalLine, Report, TrustedInputs, verify_partial,
    verify_together,
};
use tally_client::Exit;
use tally_domain::approval::Verdict;
use tally_domain::{Approval, NodeName, Reason};

/// Largest log that is read into memory to be verified: some four million requests.
const LOG_MAX_BYTES: u64 = 16 * 1024 * 1024 * 1024;

/// `tally audit ...`
#[derive(Debug, clap::Subcommand)]
pub enum Audit {
    /// Export each node's audit log to its own subdirectory of DIR.
    ///
    /// If some logs cannot be fetched, the command names them and exits with code 5.
    Export {
        /// The output directory, which must be new or empty.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Verify exported audit logs offline.
    ///
    /// The command checks each log separately, and then checks the logs against each other. It exits with code 1 if it
    /// finds a problem.
    Verify {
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
    },
}

impl Audit {
    /// Runs the command.
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Export { out } => {
                let progress = Progress::start("exporting", None);
                let logs = export::export(&profile.client()?, &out).await?;
                drop(progress);
                Ok(export::render(&logs))
            }
            Self::Verify { dir, bundle, partial, verbose, root } => {
                if let Some(finding) = root.as_ref().map(|root| root_mismatch(&dir, root)).transpose()?.flatten() {
                    return Ok(render_findings(&[finding]));
                }
                let output =
                    run_verify(&dir, &bundle, if partial { Coverage::Partial } else { Coverage::All }, verbose)?;
                Ok(if root.is_some() {
                    output.append_if_success("the root hash in the report matches the audit log")
                } else {
                    output
                })
            }
        }
    }
}

/// Runs `tally audit verify`.
fn run_verify(dir: &Path, bundle: &Path, coverage: Coverage, verbose: bool) -> anyhow::Result<CommandOutput> {
    Ok(match verify(dir, &read::load(bundle)?, coverage)? {
        Ok(reports) => render_verified(&reports, verbose),
        Err(findings) => render_findings(&findings),
    })
}

/// Returns a finding if the first entries of a node's log do not have the root that a report states.
fn root_mismatch(dir: &Path, root_arg: &str) -> anyhow::Result<Option<String>> {
    let parts = <[&str; 3]>::try_from(root_arg.split(':').collect::<Vec<_>>()).ok();
    let read =
        parts.and_then(|[node, size, root]| Some((NodeName::parse(node).ok()?, size.parse::<usize>().ok()?, root)));
    let (node, size, root) =
        read.ok_or_else(|| UsageError("--root must be NODE:ENTRIES:ROOT, as printed at the end of a report".into()))?;
    let entries = parse_entries(&input::file(&dir.join(node.as_str()).join(ENTRIES_FILE), LOG_MAX_BYTES)?)?;
    let hashes = entries.get(..size).map(|first| first.iter().map(|leaf| merkle::leaf_hash(leaf)).collect::<Vec<_>>());
    let root_matches = hashes.is_some_and(|hashes| merkle::root(&hashes).to_string().eq_ignore_ascii_case(root));
    Ok((!root_matches)
        .then(|| format!("log of {node}: its first {size} entries do not match the root hash in the report")))
}

/// The logs that verification requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// The logs of all nodes in the roster.
    All,
    /// Any subset of the logs.
    Partial,
}

/// Verifies all logs in a directory, and returns their reports or their faults.
pub fn verify(
    dir: &Path,
    trusted_bundle: &read::LoadedBundle,
    coverage: Coverage,
) -> anyhow::Result<Result<Vec<Report>, Vec<String>>> {
    let (mut logs, mut parse_errors, mut unreadable_nodes) = (Vec::new(), Vec::new(), Vec::new());
    let entries = std::fs::read_dir(dir).map_err(|e| UsageError(format!("cannot read {}: {e}", dir.display())))?;
    let mut dirs: Vec<_> = entries.flatten().map(|e| e.path()).filter(|path| path.is_dir()).collect();
    dirs.sort();
    for dir in dirs {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let node =
            NodeName::parse(name.split('@').next().unwrap_or_default()).map_err(|e| UsageError(e.to_string()))?;
        let checkpoint = input::file(&dir.join(CHECKPOINT_FILE), NOTE_MAX_BYTES as u64)?;
        match parse_entries(&input::file(&dir.join(ENTRIES_FILE), LOG_MAX_BYTES)?) {
            Ok(entries) => {
                let checkpoint = String::from_utf8_lossy(&checkpoint).into_owned();
                logs.push(ExportedLog { node, entries, checkpoint });
            }
            Err(error) => {
                parse_errors.push(format!("log of {node}: {error}"));
                unreadable_nodes.push(node);
            }
        }
    }
    if logs.is_empty() && parse_errors.is_empty() {
        return Err(UsageError(format!(
            "{} holds no exported log; pass the parent directory, which has one subdirectory for each node",
            dir.display()
        ))
        .into());
    }
    let predecessor = match chain::earliest_predecessor(trusted_bundle, &logs) {
        Ok(predecessor) => predecessor,
        Err(finding) => return Ok(Err(parse_errors.into_iter().chain([finding]).collect())),
    };
    let first_bundle = predecessor.as_ref().unwrap_or(trusted_bundle);
    let (bundles, later_bundles) = chain::verify_chain(first_bundle, &logs);
    let approvers: Vec<_> = std::iter::once(&first_bundle.bundle).chain(&later_bundles).map(BundleApprovers).collect();
    let approvers: Vec<&dyn BundleRules> = approvers.iter().map(|p| p as &dyn BundleRules).collect();
    let trusted_inputs =
        TrustedInputs::from(first_bundle.bundle.roster()).with_bundles(&bundles).with_rules(&approvers);
    let outcome = match coverage {
        Coverage::All => verify_together(trusted_inputs, &logs),
        Coverage::Partial => verify_partial(trusted_inputs, &logs),
    };
    let findings = match outcome {
        Ok(reports) if parse_errors.is_empty() => return Ok(Ok(reports)),
        Ok(_) => Vec::new(),
        Err(findings) => findings,
    };
    // An unreadable log already has a finding, so do not also report it as missing.
    let found = findings.iter().filter(|f| f.problem != Problem::LogMissing || !unreadable_nodes.contains(&f.node));
    Ok(Err(parse_errors.into_iter().chain(found.map(ToString::to_string)).collect()))
}

/// Formats the totals of one log, such as `5 entries, 3 intents, 2 permits`.
pub fn counts(report: &Report) -> String {
    let pending_count = pending_count(report);
    format!(
        "{} entries, {} intents, {} permits, {} refusals, {pending_count} needed approval, {} releases, \
         {} signatures, {} keys, {} wraps, {} card token operations",
        report.entries,
        report.intents,
        report.permits.len(),
        report.refusals.len() - pending_count,
        report.releases,
        report.signatures,
        report.keys,
        report.wraps,
        report.tokens,
    )
}

/// Whether the request was only held for approval. The log records this and a denial as the same kind of decision.
fn is_pending_approval(refusal: &RefusalLine) -> bool {
    refusal.reason == Reason::ApprovalsRequired.as_str()
}

fn pending_count(report: &Report) -> usize {
    report.refusals.iter().filter(|refusal| is_pending_approval(refusal)).count()
}

/// A refusal in one line.
pub fn refusal_line(r: &RefusalLine) -> String {
    let parts = [r.reason.as_str(), r.rule.as_str(), r.condition.as_str(), r.summary.as_str()];
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    format!("{} {}", r.request_id, parts.join(", "))
}

fn render_verified(reports: &[Report], verbose: bool) -> CommandOutput {
    let mut lines = Vec::new();
    for report in reports {
        let former = if report.is_former_machine { " (former machine)" } else { "" };
        lines.push(format!("{}{former}: verified, {}", report.node, counts(report)));
        for retirement in &report.retirements {
            lines.push(field(
                retirement.state.as_str(),
                format!("{} at {}, request {}", retirement.key, utc(retirement.time), retirement.request_id),
            ));
        }
        if verbose {
            lines.push(field("root", report.root));
            for p in &report.permits {
                lines.push(field("permit", format!("{} by {}: {}", p.request_id, p.rule, p.summary)));
                lines.extend(p.attestations.iter().map(|attestation| field("", attestation)));
            }
            lines.extend(
                report
                    .refusals
                    .iter()
                    .map(|r| field(if is_pending_approval(r) { "waiting" } else { "refusal" }, refusal_line(r))),
            );
            for ApprovalLine { approval, key, reason } in &report.approvals {
                let why = if reason.is_empty() { String::new() } else { format!(": {reason:?}") };
                lines.push(field(
                    verdict_name(approval),
                    format!("{} by {} with {key}{why}", approval.request_id, approval.approver),
                ));
            }
            lines.extend(report.warnings.iter().map(|w| field("warning", w)));
        } else if !report.warnings.is_empty() {
            lines.push(field("warnings", format!("{}; see them with --verbose", report.warnings.len())));
        }
    }
    CommandOutput::success(
        lines.join("\n"),
        json!({ "verified": true, "logs": reports.iter().map(to_json).collect::<Vec<_>>() }),
    )
}

fn render_findings(findings: &[String]) -> CommandOutput {
    let text = format!("NOT VERIFIED: {} finding(s)\n{}", findings.len(), findings.join("\n"));
    CommandOutput::with_exit(Exit::Other, text, json!({ "verified": false, "findings": findings }))
}

fn verdict_name(approval: &Approval) -> &'static str {
    if approval.verdict == Verdict::Approve { "approved" } else { "rejected" }
}

fn to_json(report: &Report) -> Value {
    let approvals = report.approvals.iter().map(|ApprovalLine { approval, key, reason }| {
        json!({
            "tenant": approval.tenant, "request_id": approval.request_id.to_string(), "person": approval.approver,
            "verdict": verdict_name(approval), "key": key, "reason": reason,
        })
    });
    let permits = report.permits.iter().map(|p| {
        json!({
            "leaf": p.entry_index, "tenant": p.tenant.as_str(), "request_id": p.request_id.to_string(), "rule": p.rule,
            "summary": p.summary, "statements": p.attestations,
        })
    });
    let retirements = report.retirements.iter().map(|retirement| {
        json!({
            "leaf": retirement.entry_index, "time": utc(retirement.time), "key": retirement.key.as_str(), "state": retirement.state.as_str(),
            "request_id": retirement.request_id.to_string(),
        })
    });
    let refusals = report.refusals.iter().map(|r| {
        json!({
            "leaf": r.entry_index, "tenant": r.tenant.as_str(), "request_id": r.request_id.to_string(), "reason": r.reason,
            "rule": r.rule, "condition": r.condition, "summary": r.summary,
        })
    });
    json!({
        "node": report.node.as_str(), "entries": report.entries, "root": report.root.to_string(),
        "former": report.is_former_machine, "approvals": approvals.collect::<Vec<_>>(),
        "intents": report.intents, "permits": permits.collect::<Vec<_>>(), "refusals": refusals.collect::<Vec<_>>(),
        "waiting_for_persons": pending_count(report),
        "releases": report.releases, "signatures": report.signatures, "keys": report.keys,
        "key_ends": retirements.collect::<Vec<_>>(),
        "wraps": report.wraps,
        "cards": report.tokens,
        "warnings": report.warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::{Digest, RequestId, Tenant};

    #[test]
    fn requests_pending_approval_are_counted_separately_from_denials() {
        let refused = |reason: Reason| RefusalLine {
            entry_index: 1,
            tenant: Tenant::parse("acme").unwrap(),
            request_id: RequestId([7; 16]),
            reason: reason.as_str().into(),
            rule: String::new(),
            condition: String::new(),
            summary: String::new(),
        };
        let report = Report {
            is_former_machine: false,
            node: NodeName::parse("node-1").unwrap(),
            entries: 5,
            root: Digest([0; 32]),
            intents: 3,
            permits: Vec::new(),
            retirements: Vec::new(),
            refusals: [Reason::ApprovalsRequired, Reason::PolicyDenied, Reason::ApprovalsRequired].map(refused).into(),
            approvals: Vec::new(),
            releases: 0,
            signatures: 0,
            keys: 0,
            wraps: 0,
            tokens: 0,
            warnings: Vec::new(),
        };
        assert!(counts(&report).contains("0 permits, 1 refusals, 2 needed approval, 0 releases, 0 signatures"));
        let json = to_json(&report);
        assert_eq!((&json["waiting_for_persons"], json["refusals"].as_array().unwrap().len()), (&json!(2), 3));
    }
}
