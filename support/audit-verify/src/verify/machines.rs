//! Tracks the machines that a cluster has had. A replaced node keeps its name, so logs and votes are attributed to a
//! name and an identity key together. A new machine is not accountable for anything that the old one signed.
//!
//! A `Walk` holds the results of verifying one log by itself.

use super::conclusion::{Conclusion, Stage};
use super::context::Context;
use super::finding::BundleProblem;
use super::ledger::{LogCoverage, Position};
use super::state::{List, Table, Tag, codec, encode};
use super::walk::Walk;
use super::warning::WarningKind;
use std::collections::BTreeSet;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName};

pub(super) const FORMER_HEADS: List<(), FormerLogHead> = List::new(Tag::FormerHeads);

/// The bundles that any log has activated.
pub(super) const ACTIVATED: Table<Digest, ()> = Table::new(Tag::Activated);

/// The short name of a machine, and of its log, within one state. Machines are numbered as they are encountered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MachineId(pub(super) usize);
codec!(struct MachineId { 0 });

/// A node's name together with one of its identity keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Machine {
    pub(super) node: NodeName,
    identity: Option<String>,
}
codec!(struct Machine { node, identity });

impl Machine {
    pub(super) fn in_roster(roster: &Roster, node: &NodeName) -> Self {
        Self { node: node.clone(), identity: roster.node(node).map(|member| member.identity.to_string()) }
    }

    pub(super) fn is_in(&self, roster: &Roster) -> bool {
        *self == Self::in_roster(roster, &self.node)
    }
}

/// The prefix of a machine's log that a node had seen when the machine left the roster.
pub(super) struct FormerLogHead {
    pub(super) position: Position,
    pub(super) machine: Machine,
    pub(super) size: u64,
    pub(super) root: Digest,
}
codec!(struct FormerLogHead { position, machine, size, root });

/// Determines whether every signature must have its certificate in these logs. A signature needs at least two signers,
/// so one former signer's log may be missing or end early.
pub(super) fn scope(cx: &Context<'_>, latest_roster: &Roster, walks: &[Walk<'_>]) -> LogCoverage {
    let signers =
        |roster: &Roster| roster.signers().map(|n| Machine::in_roster(roster, &n.name)).collect::<BTreeSet<_>>();
    let is_complete = |machine: &Machine| {
        let seen = FORMER_HEADS.items(&cx.db, ()).filter(|seen| seen.machine == *machine);
        let size = seen.map(|seen| seen.size).max().unwrap_or(0);
        walks.iter().any(|walk| walk.machine == *machine && walk.size() >= size)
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
pub(super) fn report(out: &mut Conclusion<'_, '_>, root_at: &dyn Fn(usize, u64) -> Option<Digest>) {
    let cx = out.cx;
    let walks = out.walks;
    for walk in walks {
        if let (Some(pinned), Some(found)) = (cx.source.first(), walk.state.bundles.joined_under)
            && !ACTIVATED.has(&cx.db, &found)
        {
            let order = encode(&(Stage::Machines, Some(walk.machine.clone())));
            out.find(order, walk.id, None, BundleProblem::NotPinned { pinned, found }.into());
        }
    }
    for FormerLogHead { position, machine, size, root } in FORMER_HEADS.items(&cx.db, ()).filter(|seen| seen.size > 0) {
        let former = walks.iter().enumerate().find(|(_, walk)| walk.machine == machine);
        let node = machine.node;
        let supplied = former.map_or(0, |(_, walk)| walk.size());
        if supplied < size {
            out.warn_at(Stage::Machines, position, WarningKind::FormerLogShort { node, entries_seen: size, supplied });
        } else if former.and_then(|(log, _)| root_at(log, size)) != Some(root) {
            out.find_at(Stage::Machines, position, BundleProblem::FormerLogDiffers { node, size }.into());
        }
    }
}
