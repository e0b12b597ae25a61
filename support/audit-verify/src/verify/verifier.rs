//! The streaming verifier. Its caller reads the logs, provides the threads, and makes the state durable.

use super::conclusion::Conclusion;
use super::context::Context;
use super::finding::{Finding, Problem};
use super::ledger::{self, LogCoverage, Questions};
use super::machines::{self, Machine};
use super::prepare::{Prepared, Preparer, decode_entry};
use super::report::Verified;
use super::reservations::{self, SWEEP_LAG_MS};
use super::state::{StateError, Storage};
use super::trusted::{BundleSource, RosterRef};
use super::walk::{self, WALKS, Walk};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_audit::merkle::Frontier;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{Digest, NodeName, UnixMillis};

/// The logs that verification requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// The logs of all nodes in the latest roster.
    All,
    /// Any subset of the logs.
    Partial,
    /// One log by itself. A missing event is never a fault, even if the roster has no other signer.
    OneLog,
}

/// An audit of several logs, which are numbered from 0 in the order in which they were added.
///
/// Add the logs, [apply](Self::apply) each log's entries from its [frontier](Self::frontier) on, and
/// [finish](Self::finish). The result does not depend on how the entries of different logs are interleaved, or on where
/// the audit was saved and resumed.
pub struct Verifier<'a> {
    cx: Rc<Context<'a>>,
    questions: Rc<Questions>,
    walks: Vec<Walk<'a>>,
    /// The time of the last entry that was applied.
    time: UnixMillis,
}

/// An audit whose logs have been read to their ends.
pub struct Finished<'a>(Verifier<'a>);

impl<'a> Verifier<'a> {
    /// Starts an audit, or resumes the one in `storage`. The caller must ensure that a resumed audit has the same first
    /// bundle, and every other bundle that it had before.
    pub fn new(bundles: &'a dyn BundleSource, storage: &'a dyn Storage) -> Self {
        let cx = Rc::new(Context::new(bundles, storage));
        Self { cx, questions: Rc::default(), walks: Vec::new(), time: UnixMillis(0) }
    }

    /// Adds a log. Its first entry says which of the node's machines wrote it.
    pub fn add_log(&mut self, node: &NodeName, first_entry: Option<&[u8]>, checkpoint: &str) {
        let bundle = match first_entry.and_then(|entry| decode_entry(entry).ok()).map(|event| event.body) {
            Some(EventBody::Boot { bundle, .. }) => Some(bundle),
            _ => None,
        };
        let roster = self.cx.roster(bundle);
        self.walks.push(Walk::resume(Rc::clone(&self.cx), Rc::clone(&self.questions), roster, node, checkpoint));
    }

    /// Whether the saved state would lead to another result than a full audit: it covers a log that was not added, or
    /// an entry was checked without a bundle that is known now. The caller must then start with an empty storage.
    pub fn is_outdated(&self) -> bool {
        let is_missing = |log| self.walks.iter().all(|walk| walk.id != log);
        self.cx.has_missed_bundle() || WALKS.scan(&self.cx.db, ()).any(|(log, _)| is_missing(log))
    }

    /// Returns a finding for each log whose machine already has one. Such logs cannot be verified together.
    pub fn duplicates(&self) -> Vec<Finding> {
        let mut seen = BTreeSet::new();
        let duplicates = self.walks.iter().filter(|walk| !seen.insert(&walk.machine));
        duplicates.map(|walk| log_finding(&walk.machine.node, Problem::TwoLogs)).collect()
    }

    /// The identity key of a log's machine, if a roster names it.
    pub fn identity(&self, log: usize) -> Option<&VerifyingKey> {
        self.walks.get(log)?.identity.as_ref()
    }

    /// Whether the log's checkpoint is valid and covers exactly this tree.
    pub fn is_signed(&self, log: usize, tree: &Frontier) -> bool {
        self.walks.get(log).is_some_and(|walk| walk.check_checkpoint(tree).is_ok())
    }

    /// The tree of the entries that have been applied. Its size is the index of the next entry.
    pub fn frontier(&self, log: usize) -> Frontier {
        self.walks.get(log).map(|walk| walk.state.frontier.clone()).unwrap_or_default()
    }

    /// The roster under which the log's next entries are probably verified.
    pub fn roster(&self, log: usize) -> RosterRef {
        self.walks.get(log).map_or(&self.cx.trusted_roster, |walk| &walk.roster).clone()
    }

    /// Returns the only preparer whose entries may be applied to this audit.
    pub fn preparer(&self) -> Arc<Preparer> {
        Arc::clone(&self.cx.preparer)
    }

    /// Checks the next entry of a log. This is fastest if the entries of all logs arrive in the order of their times.
    pub fn apply(&mut self, log: usize, entry: Prepared) {
        if let Some(walk) = self.walks.get_mut(log) {
            walk.apply(entry);
            self.time = walk.state.time;
        }
    }

    /// Writes everything to the storage. The audit can be resumed from the storage's contents at this moment, but not
    /// from those between two calls.
    ///
    /// # Errors
    /// The storage's first failure since the audit was started or resumed.
    pub fn save(&self) -> Result<(), StateError> {
        self.walks.iter().for_each(Walk::save);
        self.questions.save(&self.cx);
        reservations::sweep(&self.cx.db, self.time.minus(SWEEP_LAG_MS));
        self.cx.db.flush();
        self.cx.db.status()
    }

    /// Saves the audit after the last entry.
    ///
    /// # Errors
    /// As for [`Verifier::save`].
    pub fn finish(self) -> Result<Finished<'a>, StateError> {
        self.questions.save(&self.cx);
        Questions::forget_answered(&self.cx, self.walks.iter().map(|walk| walk.id));
        self.save().map(|()| Finished(self))
    }
}

impl<'a> Finished<'a> {
    /// Returns the reports or the findings. This uses the storage as scratch space, and the caller must discard those
    /// writes before it resumes the audit. `root_at` returns the root of the given number of entries of a log.
    /// `end_tolerance_ms` is the time by which the logs' ends may differ, normally [`super::EXPORT_SLACK_MS`].
    ///
    /// # Errors
    /// As for [`Verifier::save`].
    pub fn conclude(
        self,
        coverage: Coverage,
        end_tolerance_ms: u64,
        root_at: &dyn Fn(usize, u64) -> Option<Digest>,
    ) -> Result<Result<Verified<'a>, Vec<Finding>>, StateError> {
        let mut findings = self.0.duplicates();
        if !findings.is_empty() {
            return Ok(Err(findings));
        }
        let Verifier { cx, walks, .. } = self.0;
        let latest = walks.iter().filter_map(|walk| walk.state.bundles.latest).max_by_key(|name| name.version);
        let roster = cx.roster(latest.map(|name| name.digest));
        if coverage == Coverage::All {
            let has_log = |node| walks.iter().any(|walk| walk.machine == Machine::in_roster(&roster, node));
            let missing = roster.nodes.iter().filter(|node| !has_log(&node.name));
            findings.extend(missing.map(|node| log_finding(&node.name, Problem::LogMissing)));
        }
        let scope =
            if coverage == Coverage::OneLog { LogCoverage::SomeLogs } else { machines::scope(&cx, &roster, &walks) };
        let mut out = Conclusion::new(&cx, &walks, roster.clone(), scope, end_tolerance_ms);
        walk::report_changed_texts(&mut out);
        findings.extend(out.take_findings());
        findings.extend(walks.iter().flat_map(Walk::findings));
        ledger::report_conflicts(&mut out);
        Questions::report(&mut out);
        reservations::report_overlaps(&mut out);
        walk::report_signed_after_retirement(&out);
        machines::report(&mut out, root_at);
        findings.extend(out.take_findings());
        let result =
            if findings.is_empty() { Ok(Verified::new(Rc::clone(&cx), &walks, &roster)) } else { Err(findings) };
        cx.db.status().map(|()| result)
    }
}

fn log_finding(node: &NodeName, problem: Problem) -> Finding {
    Finding { node: node.clone(), entry_index: None, problem }
}
