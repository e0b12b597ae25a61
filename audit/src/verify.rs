//! The offline check: of one node's log, and of several together. Needs the roster, the leaves and the checkpoints.
//!
//! One log shows that its node kept the rules by itself: it voted only for what it had permitted, released only on a
//! certificate, never used a nonce twice, used no key while it was frozen, and wrapped and opened only what clients asked
//! for, with versions of KEKs that were enabled; of limited work that it did alone, that a quorum had certified it. Given the
//! bundle's persons and rules, that whatever a rule asks persons for was signed by enough of them, and nothing after one of
//! them rejected it. That no two nodes tell different stories shows only together, and so does that no node has shortened
//! its own: a certificate in any log names votes that their voters' logs must hold. What the check does not do: run policy
//! again, or decode content again; it takes the node's word for what it permitted, and that no limit applied where it asked
//! for no votes. Nor can it find what a node did alone, such as a refusal, once the node has rewritten its log.

mod absence;
mod basis;
mod bundles;
mod finding;
mod ledger;
mod lines;
mod machines;
mod signature;
mod walk;
mod warning;
mod words;

pub use absence::{CLOCK_SLACK_MS, EXPORT_SLACK_MS};
pub use basis::{Approvers, Basis};
pub use bundles::{BundleFacts, Bundles, envelopes};
pub use finding::{
    ApprovalProblem, BundleProblem, Finding, FreezeProblem, HomeProblem, KekProblem, KeyEndProblem, Problem,
    RestoreProblem, TokenProblem, Witness,
};
pub use warning::{Oddity, Warning};

use ledger::{Ledger, Scope};
use machines::Machine;
use std::collections::BTreeSet;
use tally_domain::key::end::EndState;
use tally_domain::{Approval, Digest, KeyName, NodeName, RequestId, Tenant, UnixMillis};
use walk::Walk;

/// Most findings that are collected from one log: a damaged log is as wrong with a thousand of them as with a million.
pub const FINDINGS_MAX: usize = 1_000;

/// The contents of a checked log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Whose log.
    pub node: NodeName,
    /// Whether the log's machine has since been replaced or removed.
    pub former: bool,
    /// Number of leaves.
    pub entries: u64,
    /// Root over them.
    pub root: Digest,
    /// Intents that came in.
    pub intents: u64,
    /// Permitted requests, in order.
    pub permits: Vec<PermitLine>,
    /// Refused requests, in order.
    pub refusals: Vec<RefusalLine>,
    /// What persons have signed, in order.
    pub approvals: Vec<ApprovalLine>,
    /// Partial signatures that were released.
    pub releases: u64,
    /// Requests with a signature that verifies.
    pub signatures: u64,
    /// Keys that all their participants certified.
    pub keys: u64,
    /// Retirements and destructions of keys, in order.
    pub key_ends: Vec<KeyEndLine>,
    /// How often KEKs have wrapped or opened data.
    pub wraps: u64,
    /// Cards and tokens that token domains have done something with.
    pub tokens: u64,
    /// Events that are allowed but worth a look.
    pub warnings: Vec<Warning>,
}

/// One permitted request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PermitLine {
    /// Index of the leaf.
    pub leaf: u64,
    /// Tenant of the request.
    pub tenant: Tenant,
    /// The request.
    pub request_id: RequestId,
    /// The rule that permitted it.
    pub rule: String,
    /// The request, as the node decoded it.
    pub summary: String,
    /// The statements of sources that counted for it, each in words.
    pub statements: Vec<String>,
}

/// One approval or rejection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalLine {
    /// What the person has signed.
    pub approval: Approval,
    /// With which key or passkey.
    pub key: String,
    /// Why the person rejects; empty if that is not said.
    pub reason: String,
}

/// One step of a key's end at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEndLine {
    /// Index of the leaf.
    pub leaf: u64,
    /// Time of the leaf.
    pub time: UnixMillis,
    /// The key.
    pub key: KeyName,
    /// The state that the node has reached.
    pub state: EndState,
    /// The request that asked for it.
    pub request_id: RequestId,
}

/// One refused request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusalLine {
    /// Index of the leaf.
    pub leaf: u64,
    /// Tenant of the request.
    pub tenant: Tenant,
    /// The request.
    pub request_id: RequestId,
    /// A [`tally_domain::Reason`] word.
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
    /// Whose log it is said to be.
    pub node: NodeName,
    /// All leaves ([`crate::export::parse_entries`]).
    pub entries: Vec<Vec<u8>>,
    /// The signed checkpoint.
    pub checkpoint: String,
}

/// Checks one node's log.
///
/// # Errors
/// Everything that is wrong with it, at most [`FINDINGS_MAX`] and one line each.
pub fn verify_log<'a>(
    basis: impl Into<Basis<'a>>,
    node: &NodeName,
    entries: &[Vec<u8>],
    checkpoint: &str,
) -> Result<Report, Vec<Finding>> {
    let basis = basis.into();
    let walk = Walk::over(basis, node, entries, checkpoint);
    conclude(basis, vec![walk], Scope::OneLog).map(|mut reports| reports.remove(0))
}

/// Checks the logs of all nodes of the last roster, each by itself and all against each other. Logs of former machines may
/// be among them.
///
/// # Errors
/// Everything that is wrong, at most [`FINDINGS_MAX`] a log and as many across them. A node of the roster without a log
/// is one of it.
pub fn verify_together<'a>(basis: impl Into<Basis<'a>>, logs: &[ExportedLog]) -> Result<Vec<Report>, Vec<Finding>> {
    let basis = basis.into();
    let walks = walk_all(basis, logs);
    let last = machines::last_roster(basis, &walks);
    let missing = last.nodes.iter().filter(|n| walks.iter().all(|walk| walk.machine != Machine::of(last, &n.name)));
    let missing = missing.map(|n| Finding { node: n.name.clone(), leaf: None, problem: Problem::LogMissing });
    let mut missing: Vec<_> = missing.collect();
    match compare(basis, walks) {
        Ok(reports) if missing.is_empty() => Ok(reports),
        Ok(_) => Err(missing),
        Err(found) => {
            missing.extend(found);
            Err(missing)
        }
    }
}

/// As [`verify_together`] with the logs of some nodes only. What only an absent log holds is not found; and only with
/// the logs of all share-holders can it be told that a signature has no certificate or no key anywhere, so that with
/// fewer these are warnings.
///
/// # Errors
/// Everything that is wrong with the logs that are given.
pub fn verify_partial<'a>(basis: impl Into<Basis<'a>>, logs: &[ExportedLog]) -> Result<Vec<Report>, Vec<Finding>> {
    let basis = basis.into();
    compare(basis, walk_all(basis, logs))
}

fn walk_all<'a>(basis: Basis<'a>, logs: &'a [ExportedLog]) -> Vec<Walk<'a>> {
    logs.iter().map(|log| Walk::over(basis, &log.node, &log.entries, &log.checkpoint)).collect()
}

fn compare<'a>(basis: Basis<'a>, walks: Vec<Walk<'a>>) -> Result<Vec<Report>, Vec<Finding>> {
    let mut seen = BTreeSet::new();
    let twice: Vec<_> = walks
        .iter()
        .filter(|walk| !seen.insert(&walk.machine))
        .map(|walk| Finding { node: walk.report.node.clone(), leaf: None, problem: Problem::TwoLogs })
        .collect();
    if !twice.is_empty() {
        return Err(twice);
    }
    let scope = machines::scope(machines::last_roster(basis, &walks), &walks);
    conclude(basis, walks, scope)
}

/// Puts what the logs say into one ledger, looks for what they leave out, and sorts the outcome.
fn conclude<'a>(basis: Basis<'a>, mut walks: Vec<Walk<'a>>, scope: Scope) -> Result<Vec<Report>, Vec<Finding>> {
    let last = machines::last_roster(basis, &walks);
    walks.iter_mut().for_each(|walk| walk.report.former = !walk.machine.is_in(last));
    let mut ledger = Ledger::new(scope);
    for walk in &walks {
        for seen in &walk.facts {
            ledger.enter(&walk.report.node, seen.leaf, &seen.fact);
        }
    }
    let (across, mut warnings) = ledger.close();
    let (absent, not_yet) = absence::check(&walks, scope);
    warnings.extend(not_yet);
    let (unsaid, unsaid_yet) = words::check(&walks);
    warnings.extend(unsaid_yet);
    warnings.extend(walk::signed_unaware(&walks));
    let changed = bundles::check(&walks);
    let (of_machines, former_logs) = machines::check(basis, &walks);
    warnings.extend(former_logs);
    let mut findings = Vec::new();
    let mut reports = Vec::new();
    for walk in walks {
        findings.extend(walk.findings);
        reports.push(walk.report);
    }
    findings.extend(across);
    findings.extend(absent);
    findings.extend(unsaid);
    findings.extend(changed);
    findings.extend(of_machines);
    if !findings.is_empty() {
        return Err(findings);
    }
    for report in &mut reports {
        report.warnings.extend(warnings.iter().filter(|w| w.node == report.node && w.leaf < report.entries).cloned());
    }
    Ok(reports)
}
