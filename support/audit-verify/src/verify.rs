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
//!
//! [`Verifier`] checks logs of any length in bounded memory, and can be resumed. [`verify_log`], [`verify_together`]
//! and [`verify_partial`] run it on logs that are in memory.

mod bundles;
mod conclusion;
mod context;
mod finding;
mod ledger;
mod machines;
mod memo;
mod omissions;
mod peer_messages;
mod prepare;
mod report;
mod reservations;
mod shape;
pub(crate) mod signature;
mod state;
mod trusted;
mod verifier;
mod walk;
mod warning;

pub use bundles::{BundleFacts, Bundles};
pub use finding::{
    ApprovalProblem, BundleProblem, EntryRef, Finding, FreezeProblem, HomeProblem, KekProblem, Problem, RestoreProblem,
    RetirementProblem, TokenProblem,
};
pub use omissions::{CLOCK_SLACK_MS, EXPORT_SLACK_MS};
pub use prepare::{Prepared, Preparer, decode_entry};
pub use report::{ApprovalLine, Counts, PermitLine, RefusalLine, Report, RetirementLine, StartLine, Summary, Verified};
pub use shape::{ENTRY_HEAD_BYTES, EntryHead, decoded_bytes};
pub use state::{MemoryStorage, Row, STATE_VERSION, StateError, Storage};
pub use trusted::{BundleRules, BundleSource, RosterRef, TrustedInputs};
pub use verifier::{Coverage, Finished, Verifier};
pub use warning::{Warning, WarningKind};

use tally_audit::merkle::{self, leaf_hash};
use tally_domain::NodeName;

/// Maximum number of findings collected per log. Further findings would add nothing about a damaged log.
pub const FINDINGS_MAX: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportedLog {
    /// The node that the log is claimed to belong to.
    pub node: NodeName,
    /// All entries ([`tally_audit::export::parse_entries`]).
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
    let log = ExportedLog { node: node.clone(), entries: entries.to_vec(), checkpoint: checkpoint.to_owned() };
    verify_in_memory(trusted.into(), &[log], Coverage::OneLog).map(|mut reports| reports.remove(0))
}

/// Checks the logs of all nodes of the last roster, each by itself and all against each other. Logs of former machines
/// may be among them.
///
/// # Errors
/// All findings: at most [`FINDINGS_MAX`] per log, and as many for each kind of check across logs. A roster node
/// without a log is a finding too.
pub fn verify_together<'a>(
    trusted: impl Into<TrustedInputs<'a>>,
    logs: &[ExportedLog],
) -> Result<Vec<Report>, Vec<Finding>> {
    verify_in_memory(trusted.into(), logs, Coverage::All)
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
    verify_in_memory(trusted.into(), logs, Coverage::Partial)
}

fn verify_in_memory(
    trusted: TrustedInputs<'_>,
    logs: &[ExportedLog],
    coverage: Coverage,
) -> Result<Vec<Report>, Vec<Finding>> {
    let storage = MemoryStorage::default();
    let mut verifier = Verifier::new(&trusted, &storage);
    let preparer = verifier.preparer();
    for (index, log) in logs.iter().enumerate() {
        verifier.add_log(&log.node, log.entries.first().map(Vec::as_slice), &log.checkpoint);
        for entry in &log.entries {
            verifier.apply(index, preparer.prepare(entry, &verifier.roster(index)));
        }
    }
    let root_at = |log: usize, size: u64| {
        let entries = logs.get(log)?.entries.get(..usize::try_from(size).ok()?)?;
        Some(merkle::root(&entries.iter().map(|entry| leaf_hash(entry)).collect::<Vec<_>>()))
    };
    let failed = |error: StateError| -> Vec<Finding> {
        let problem = Problem::State(error);
        logs.iter().map(|log| Finding { node: log.node.clone(), entry_index: None, problem: problem.clone() }).collect()
    };
    let outcome = verifier.finish().and_then(|finished| finished.conclude(coverage, EXPORT_SLACK_MS, &root_at));
    outcome.map_err(failed)??.reports().map_err(failed)
}
