//! Offline verification of one or several audit logs. It needs the roster, the entries and the checkpoints.
//!
//! A single log shows that its node followed the rules. The node voted only for requests that it had permitted,
//! released partial signatures only with a quorum certificate, never reused a nonce, and used no frozen key. It wrapped
//! and unwrapped only what clients requested, with enabled KEK versions. Operations that it performed alone under a
//! limit had a quorum certificate. Given the bundle's approvers and rules, the log also shows that every request had
//! the required approvals, and that nothing was signed after a rejection.
//!
//! Several logs are needed to show that the nodes agree and that none has shortened its log. A certificate in any log
//! names votes that must appear in the voters' own logs.
//!
//! Verification does not re-evaluate policy or decode content again. It trusts the node's permits, and assumes that no
//! limit applied if the node asked for no votes. Once a node has rewritten its log, events that involved no peer, such
//! as denials, cannot be recovered.
//!
//! A "permit" is a logged policy decision that allows a request. A "finding" is a fault that fails verification,
//! whereas a warning does not. A "walk" is the pass over one log, from its first entry to its last.

mod bundles;
mod finding;
mod ledger;
mod machines;
mod omissions;
mod peer_messages;
mod reservations;
mod signature;
mod trusted;
mod walk;
mod warning;

pub use bundles::{BundleFacts, Bundles, envelopes};
pub use finding::{
    ApprovalProblem, BundleProblem, EntryRef, Finding, FreezeProblem, HomeProblem, KekProblem, Problem, RestoreProblem,
    RetirementProblem, TokenProblem,
};
pub use omissions::{CLOCK_SLACK_MS, EXPORT_SLACK_MS};
pub use trusted::{BundleRules, TrustedInputs};
pub use warning::{Warning, WarningKind};

use ledger::{FactLedger, LogCoverage};
use machines::Machine;
use std::collections::BTreeSet;
use tally_domain::key::end::RetirementState;
use tally_domain::{Approval, Digest, KeyName, NodeName, RequestId, Tenant, UnixMillis};
use walk::Walk;

/// Maximum number of findings collected per log. Further findings would add nothing about a damaged log.
pub const FINDINGS_MAX: usize = 1_000;

/// The contents of a checked log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The node that owns the log.
    pub node: NodeName,
    /// Whether the log's machine has since been replaced or removed.
    pub is_former_machine: bool,
    /// Number of audit log entries.
    pub entries: u64,
    /// Merkle root of the entries.
    pub root: Digest,
    /// Number of intents received.
    pub intents: u64,
    /// Permitted requests, in order.
    pub permits: Vec<PermitLine>,
    /// Refused requests, in order.
    pub refusals: Vec<RefusalLine>,
    /// Signed approvals and rejections, in order.
    pub approvals: Vec<ApprovalLine>,
    /// Partial signatures that were released.
    pub releases: u64,
    /// Number of signatures that verify. A request can have several.
    pub signatures: u64,
    /// Keys that all their participants certified.
    pub keys: u64,
    /// Retirements and destructions of keys, in order.
    pub retirements: Vec<RetirementLine>,
    /// Number of KEK wrap and unwrap operations.
    pub wraps: u64,
    /// Number of cards and card tokens that token domains have processed.
    pub tokens: u64,
    /// Events that are allowed but worth a look.
    pub warnings: Vec<Warning>,
}

/// One permitted request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PermitLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    /// Tenant of the request.
    pub tenant: Tenant,
    /// The request.
    pub request_id: RequestId,
    /// The rule that permitted it.
    pub rule: String,
    /// The request, as the node decoded it.
    pub summary: String,
    /// Descriptions of the risk provider attestations that counted for the request.
    pub attestations: Vec<String>,
}

/// One approval or rejection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalLine {
    /// The decision that the approver signed.
    pub approval: Approval,
    /// The key or passkey that signed it.
    pub key: String,
    /// The reason for a rejection. Empty if none was given.
    pub reason: String,
}

/// One stage of a key's retirement or destruction at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetirementLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    /// Time of the entry.
    pub time: UnixMillis,
    /// The key.
    pub key: KeyName,
    /// The state that the node has reached.
    pub state: RetirementState,
    /// The request that asked for it.
    pub request_id: RequestId,
}

/// One refused request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusalLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    /// Tenant of the request.
    pub tenant: Tenant,
    /// The request.
    pub request_id: RequestId,
    /// A [`tally_domain::Reason`] code.
    pub reason: String,
    /// The rule that decided, if any.
    pub rule: String,
    /// The condition that failed, if any.
    pub condition: String,
    /// The request, as the node decoded it.
    pub summary: String,
}

/// One node's log as exported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportedLog {
    /// The node that the log is claimed to belong to.
    pub node: NodeName,
    /// All entries ([`crate::export::parse_entries`]).
    pub entries: Vec<Vec<u8>>,
    /// The signed checkpoint.
    pub checkpoint: String,
}

/// Checks one node's log.
///
/// # Errors
/// Everything that is wrong with it, at most [`FINDINGS_MAX`] and one line each.
pub fn verify_log<'a>(
    trusted: impl Into<TrustedInputs<'a>>,
    node: &NodeName,
    entries: &[Vec<u8>],
    checkpoint: &str,
) -> Result<Report, Vec<Finding>> {
    let trusted = trusted.into();
    let walk = Walk::run(trusted, node, entries, checkpoint);
    cross_check(trusted, vec![walk], LogCoverage::OneLog).map(|mut reports| reports.remove(0))
}

/// Checks the logs of all nodes of the last roster, each by itself and all against each other. Logs of former machines
/// may be among them.
///
/// # Errors
/// All findings: at most [`FINDINGS_MAX`] per log, and as many across logs. A roster node without a log is a finding
/// too.
pub fn verify_together<'a>(
    trusted: impl Into<TrustedInputs<'a>>,
    logs: &[ExportedLog],
) -> Result<Vec<Report>, Vec<Finding>> {
    let trusted = trusted.into();
    let walks = walk_all(trusted, logs);
    let latest_roster = machines::last_roster(trusted, &walks);
    let missing = latest_roster
        .nodes
        .iter()
        .filter(|n| walks.iter().all(|walk| walk.machine != Machine::in_roster(latest_roster, &n.name)));
    let missing = missing.map(|n| Finding { node: n.name.clone(), entry_index: None, problem: Problem::LogMissing });
    let mut missing: Vec<_> = missing.collect();
    match compare_logs(trusted, walks) {
        Ok(reports) if missing.is_empty() => Ok(reports),
        Ok(_) => Err(missing),
        Err(findings) => {
            missing.extend(findings);
            Err(missing)
        }
    }
}

/// Like [`verify_together`], but with the logs of only some nodes. Faults that appear only in a missing log are not
/// found. Proving that a signature has no certificate or key anywhere takes the logs of all share holders, so with
/// fewer logs these cases are warnings.
///
/// # Errors
/// Everything that is wrong with the logs that are given.
pub fn verify_partial<'a>(
    trusted: impl Into<TrustedInputs<'a>>,
    logs: &[ExportedLog],
) -> Result<Vec<Report>, Vec<Finding>> {
    let trusted = trusted.into();
    compare_logs(trusted, walk_all(trusted, logs))
}

fn walk_all<'a>(trusted: TrustedInputs<'a>, logs: &'a [ExportedLog]) -> Vec<Walk<'a>> {
    logs.iter().map(|log| Walk::run(trusted, &log.node, &log.entries, &log.checkpoint)).collect()
}

fn compare_logs<'a>(trusted: TrustedInputs<'a>, walks: Vec<Walk<'a>>) -> Result<Vec<Report>, Vec<Finding>> {
    let mut machines_seen = BTreeSet::new();
    let duplicates: Vec<_> = walks
        .iter()
        .filter(|walk| !machines_seen.insert(&walk.machine))
        .map(|walk| Finding { node: walk.report.node.clone(), entry_index: None, problem: Problem::TwoLogs })
        .collect();
    if !duplicates.is_empty() {
        return Err(duplicates);
    }
    let scope = machines::scope(machines::last_roster(trusted, &walks), &walks);
    cross_check(trusted, walks, scope)
}

/// Merges the facts of all logs into one ledger, checks for omitted events, and returns the reports or the findings.
fn cross_check<'a>(
    trusted: TrustedInputs<'a>,
    mut walks: Vec<Walk<'a>>,
    scope: LogCoverage,
) -> Result<Vec<Report>, Vec<Finding>> {
    let latest_roster = machines::last_roster(trusted, &walks);
    walks.iter_mut().for_each(|walk| walk.report.is_former_machine = !walk.machine.is_in(latest_roster));
    let mut ledger = FactLedger::new(scope);
    for walk in &walks {
        for logged_fact in &walk.facts {
            ledger.add(&walk.report.node, logged_fact.entry_index, &logged_fact.fact);
        }
    }
    let (cross_log, mut warnings) = ledger.finish();
    let (omission_findings, omission_warnings) = omissions::check(&walks, scope);
    warnings.extend(omission_warnings);
    let (message_findings, message_warnings) = peer_messages::check(&walks);
    warnings.extend(message_warnings);
    warnings.extend(walk::signed_after_retirement(&walks));
    let bundle_findings = bundles::check(&walks);
    let (machine_findings, former_logs) = machines::check(trusted, &walks);
    warnings.extend(former_logs);
    let mut findings = walk::changed_texts(&walks);
    let mut reports = Vec::new();
    for walk in walks {
        findings.extend(walk.findings);
        reports.push(walk.report);
    }
    findings.extend(cross_log);
    findings.extend(omission_findings);
    findings.extend(message_findings);
    findings.extend(bundle_findings);
    findings.extend(machine_findings);
    if !findings.is_empty() {
        return Err(findings);
    }
    for report in &mut reports {
        report
            .warnings
            .extend(warnings.iter().filter(|w| w.node == report.node && w.entry_index < report.entries).cloned());
    }
    Ok(reports)
}
