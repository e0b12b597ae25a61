//! Tracks the machines that a cluster has had. A replaced node keeps its name, so logs and votes are attributed to a
//! name and an identity key together. A new machine is not accountable for anything that the old one signed.
//!
//! A `Walk` holds the results of verifying one log by itself.

use super::TrustedInputs;
use super::finding::{BundleProblem, Finding, Problem};
use super::ledger::LogCoverage;
use super::walk::Walk;
use super::warning::{Warning, WarningKind};
use crate::merkle::{Frontier, leaf_hash};
use std::collections::BTreeSet;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName};

/// A node's name together with one of its identity keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Machine {
    pub(super) node: NodeName,
    identity: Option<String>,
}

impl Machine {
    /// The machine that has this name in a roster.
    pub(super) fn in_roster(roster: &Roster, node: &NodeName) -> Self {
        Self { node: node.clone(), identity: roster.node(node).map(|member| member.identity.to_string()) }
    }

    pub(super) fn is_in(&self, roster: &Roster) -> bool {
        *self == Self::in_roster(roster, &self.node)
    }
}

/// The prefix of a machine's log that a node had seen when the machine left the roster.
pub(super) struct FormerLogHead {
    pub(super) entry_index: u64,
    pub(super) machine: Machine,
    pub(super) size: u64,
    pub(super) root: Digest,
}

/// The roster of the last bundle that any log has activated.
pub(super) fn last_roster<'a>(trusted: TrustedInputs<'a>, walks: &[Walk<'a>]) -> &'a Roster {
    let activated = activated(walks).filter_map(|digest| trusted.bundles.get(digest));
    activated.max_by_key(|facts| facts.name.version).map_or(trusted.roster, |facts| &facts.roster)
}

fn activated<'w>(walks: &'w [Walk<'_>]) -> impl Iterator<Item = &'w Digest> {
    walks.iter().flat_map(|walk| &walk.bundles.activations).map(|(_, _, digest)| digest)
}

/// Determines whether every signature must have its certificate in these logs. A signature needs at least two signers,
/// so one former signer's log may be missing or end early.
pub(super) fn scope(latest_roster: &Roster, walks: &[Walk<'_>]) -> LogCoverage {
    let signers =
        |roster: &Roster| roster.signers().map(|n| Machine::in_roster(roster, &n.name)).collect::<BTreeSet<_>>();
    let is_complete = |machine: &Machine| {
        let seen = walks.iter().flat_map(|walk| &walk.bundles.former_machines).filter(|seen| seen.machine == *machine);
        let size = seen.map(|seen| seen.size).max().unwrap_or(0);
        walks.iter().any(|walk| walk.machine == *machine && walk.report.entries >= size)
    };
    let incomplete: BTreeSet<_> =
        latest_roster.history().flat_map(signers).filter(|machine| !is_complete(machine)).collect();
    if incomplete.len() <= 1 && incomplete.is_disjoint(&signers(latest_roster)) {
        LogCoverage::AllSigners
    } else {
        LogCoverage::SomeLogs
    }
}

/// Checks that new machines began with a bundle that was active, and that the logs of former ones are those that their
/// peers saw.
pub(super) fn check(trusted: TrustedInputs<'_>, walks: &[Walk<'_>]) -> (Vec<Finding>, Vec<Warning>) {
    let (mut findings, mut warnings) = (Vec::new(), Vec::new());
    for walk in walks {
        let node = &walk.report.node;
        if let (Some(pinned), Some(found)) = (trusted.bundles.first(), walk.bundles.joined_under)
            && !activated(walks).any(|digest| *digest == found)
        {
            let problem = BundleProblem::NotPinned { pinned, found }.into();
            findings.push(Finding { node: node.clone(), entry_index: None, problem });
        }
        for FormerLogHead { entry_index: entry, machine, size, root } in
            walk.bundles.former_machines.iter().filter(|seen| seen.size > 0)
        {
            let entries = walks
                .iter()
                .find(|former_log| former_log.machine == *machine)
                .map_or(&[][..], |former_log| former_log.entries);
            let Some(seen) = usize::try_from(*size).ok().and_then(|size| entries.get(..size)) else {
                let kind = WarningKind::FormerLogShort {
                    node: machine.node.clone(),
                    entries_seen: *size,
                    supplied: entries.len() as u64,
                };
                warnings.push(Warning { node: node.clone(), entry_index: *entry, kind });
                continue;
            };
            let mut frontier = Frontier::new();
            seen.iter().for_each(|entry| frontier.append(leaf_hash(entry)));
            if frontier.root() != *root {
                let problem =
                    Problem::from(BundleProblem::FormerLogDiffers { node: machine.node.clone(), size: *size });
                findings.push(Finding { node: node.clone(), entry_index: Some(*entry), problem });
            }
        }
    }
    (findings, warnings)
}
