//! The functions of `tally_audit_verify::verify`, which here also assert that resumed audits have the same result.

use tally_audit::merkle::{leaf_hash, root};
use tally_audit_verify::verify::{
    self, Coverage, EXPORT_SLACK_MS, ExportedLog, Finding, Finished, MemoryStorage, Report, TrustedInputs, Verifier,
};
use tally_domain::NodeName;

type Outcome = Result<Vec<Report>, Vec<Finding>>;

/// Logs of up to this many entries are cut after each one.
const CUTS_MAX: usize = 40;

pub fn verify_log<'a>(
    trusted: impl Into<TrustedInputs<'a>>,
    node: &NodeName,
    entries: &[Vec<u8>],
    checkpoint: &str,
) -> Result<Report, Vec<Finding>> {
    let trusted = trusted.into();
    let full = verify::verify_log(trusted, node, entries, checkpoint).map(|report| vec![report]);
    let log = ExportedLog { node: node.clone(), entries: entries.to_vec(), checkpoint: checkpoint.into() };
    compare(full, trusted, &[log], Coverage::OneLog).map(|mut reports| reports.remove(0))
}

pub fn verify_together<'a>(trusted: impl Into<TrustedInputs<'a>>, logs: &[ExportedLog]) -> Outcome {
    let trusted = trusted.into();
    compare(verify::verify_together(trusted, logs), trusted, logs, Coverage::All)
}

pub fn verify_partial<'a>(trusted: impl Into<TrustedInputs<'a>>, logs: &[ExportedLog]) -> Outcome {
    let trusted = trusted.into();
    compare(verify::verify_partial(trusted, logs), trusted, logs, Coverage::Partial)
}

fn compare(full: Outcome, trusted: TrustedInputs<'_>, logs: &[ExportedLog], coverage: Coverage) -> Outcome {
    let printed = |outcome: Outcome| outcome.map_err(|found| found.iter().map(Finding::to_string).collect::<Vec<_>>());
    let in_step = MemoryStorage::default();
    let last_log_first = MemoryStorage::default();
    let longest = logs.iter().map(|log| log.entries.len()).max().unwrap_or(0);
    for size in (1..longest).step_by(1 + longest / CUTS_MAX) {
        run(&trusted, &in_step, logs, size);
    }
    for first in (0..logs.len()).rev() {
        run(&trusted, &last_log_first, &logs[first..], longest);
    }
    for (name, storage) in [("in step", in_step), ("last log first", last_log_first)] {
        let resumed = conclude(run(&trusted, &storage, logs, longest), logs, coverage, EXPORT_SLACK_MS);
        assert_eq!(printed(resumed), printed(full.clone()), "the resumed audit differs: {name}");
    }
    full
}

/// Resumes an audit, and runs it up to entry `size` of each log.
pub fn run<'a>(
    trusted: &'a TrustedInputs<'a>,
    storage: &'a MemoryStorage,
    logs: &[ExportedLog],
    size: usize,
) -> Finished<'a> {
    let mut verifier = open(trusted, storage, logs);
    assert!(!verifier.is_outdated());
    for (index, log) in logs.iter().enumerate() {
        // The roster becomes outdated, as it does when threads work ahead.
        let preparer = verifier.preparer();
        let roster = verifier.roster(index);
        for entry in log.entries.iter().take(size).skip(verifier.frontier(index).size() as usize) {
            verifier.apply(index, preparer.prepare(entry, &roster));
        }
    }
    verifier.finish().unwrap()
}

pub fn open<'a>(trusted: &'a TrustedInputs<'a>, storage: &'a MemoryStorage, logs: &[ExportedLog]) -> Verifier<'a> {
    let mut verifier = Verifier::new(trusted, storage);
    for log in logs {
        verifier.add_log(&log.node, log.entries.first().map(Vec::as_slice), &log.checkpoint);
    }
    verifier
}

pub fn conclude(finished: Finished<'_>, logs: &[ExportedLog], coverage: Coverage, end_tolerance_ms: u64) -> Outcome {
    let root_at = |log: usize, size: u64| {
        Some(root(&logs[log].entries[..size as usize].iter().map(|entry| leaf_hash(entry)).collect::<Vec<_>>()))
    };
    finished.conclude(coverage, end_tolerance_ms, &root_at).unwrap().map(|verified| verified.reports().unwrap())
}
