//! Roster changes: which are allowed, which nodes vote on them, and which nodes are a new machine's sync sources.
//!
//! At most [`Roster::max_spare`] nodes have missed a given quorum certificate, and at most f are malicious. Any set
//! larger than the sum includes an honest node that knows the certificate. Every rule here requires such a set
//! (`docs/adr/0012`).
//!
//! Here f is the number of malicious voters that the roster tolerates. `max_spare` is the largest number of nodes that
//! could be absent from a quorum, under this roster or any earlier one.

use super::{Quorum, Tolerance};
use crate::base::ids::NodeName;
use crate::cluster::roster::{NodeRole, Roster, RosterNode};
use std::collections::BTreeSet;

/// How the nodes of two rosters differ. A node with a new identity key is in both `removed` and `added`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RosterChange {
    /// Nodes whose machines leave.
    pub removed: BTreeSet<NodeName>,
    /// Nodes whose machines are new.
    pub added: BTreeSet<NodeName>,
    /// Machines that stay with another role, address or TLS key.
    pub altered: BTreeSet<NodeName>,
    /// The new fault tolerance. `None` if it is unchanged, or if both rosters use the default for their size and f does
    /// not decrease.
    pub tolerance: Option<Tolerance>,
}

/// Why a roster may not follow another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadRosterChange {
    /// Each of the remaining nodes could be malicious or have missed a quorum certificate.
    #[error(
        "{stay} of the nodes would remain, but {needed} are needed to guarantee that every quorum certificate is \
         known to an honest one"
    )]
    TooFewStay {
        /// Nodes that stay.
        stay: usize,
        /// The minimum number that must stay.
        needed: usize,
    },
    /// A new quorum is not guaranteed to overlap enough with an earlier one.
    #[error(
        "a quorum would be {votes} nodes, but {needed} are needed to overlap safely with every earlier quorum; keep \
         more nodes"
    )]
    QuorumTooSmall {
        /// Votes of a quorum of the new roster.
        votes: usize,
        /// The minimum quorum size.
        needed: usize,
    },
    /// The new roster does not continue the history of voters correctly.
    #[error(
        "`[[earlier]]` must stay as it is, with one more entry for the present voters if and only if they change; \
         run `tally policy nodes` once on the files of the active bundle"
    )]
    History,
    /// The name of a node that has left.
    #[error("a node named {0} has left, and its name cannot be reused; choose another name")]
    NameReused(NodeName),
    /// A key that another machine has had.
    #[error("{0} has a key that another machine has had; a new machine needs a new identity key and a new TLS key")]
    KeyReused(NodeName),
    /// A machine keeps none of its TLS keys, so its peers would reject its connections as soon as the change took
    /// effect.
    #[error("{0} keeps none of its TLS keys; add the new one as `next_tls_spki_sha256`, and drop the old one later")]
    NoTlsKeyKept(NodeName),
    /// Operators confirm one TLS key of a machine at a time.
    #[error("the new machine of {0} has two TLS keys; begin with one")]
    TwoTlsKeys(NodeName),
    /// The order of the nodes changed. It determines the party numbers of new keys.
    #[error("the order of the nodes has changed; restore the previous order")]
    Order,
}

impl RosterChange {
    /// The differences, whether or not they are allowed.
    pub fn between(before: &Roster, after: &Roster) -> Self {
        let only_in = |roster: &Roster, other: &Roster| {
            roster.nodes.iter().filter(|node| !other.has_machine(node)).map(|node| node.name.clone()).collect()
        };
        let altered = after.nodes.iter().filter(|node| before.has_machine(node) && !before.nodes.contains(node));
        let is_default = |r: &Roster| r.tolerance == Tolerance::default_for(r.signers().count(), r.nodes.len());
        let tolerance_is_implied = before.tolerance == after.tolerance
            || is_default(before) && is_default(after) && after.tolerance.faulty >= before.tolerance.faulty;
        Self {
            removed: only_in(before, after),
            added: only_in(after, before),
            altered: altered.map(|node| node.name.clone()).collect(),
            tolerance: (!tolerance_is_implied).then_some(after.tolerance),
        }
    }

    /// Whether the nodes are the same in every respect.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Checks that one roster may follow another.
///
/// # Errors
/// [`BadRosterChange`].
pub fn check_successor(before: &Roster, after: &Roster) -> Result<RosterChange, BadRosterChange> {
    let change = RosterChange::between(before, after);
    let same_voters = before.voters() == after.voters();
    match after.earlier.strip_prefix(before.earlier.as_slice()) {
        Some([]) if same_voters => {}
        Some([last]) if !same_voters && last.roster == before.voters() => check_counts(before, after)?,
        _ => return Err(BadRosterChange::History),
    }
    let order = |roster: &Roster, other: &Roster| -> Vec<NodeName> {
        roster.nodes.iter().filter(|node| other.has_machine(node)).map(|node| node.name.clone()).collect()
    };
    if order(before, after) != order(after, before) {
        return Err(BadRosterChange::Order);
    }
    after.nodes.iter().try_for_each(|node| check_keys(before, node))?;
    Ok(change)
}

fn check_counts(before: &Roster, after: &Roster) -> Result<(), BadRosterChange> {
    let stay = before.nodes.iter().filter(|node| after.has_machine(node)).count();
    let needed = min_honest_overlap(before.max_spare(), before);
    if stay < needed {
        return Err(BadRosterChange::TooFewStay { stay, needed });
    }
    let votes = Quorum::for_roster(after).votes();
    let needed = min_honest_overlap(after.max_spare(), after);
    if votes < needed { Err(BadRosterChange::QuorumTooSmall { votes, needed }) } else { Ok(()) }
}

/// The smallest size at which every set of nodes includes an honest one that knows a given quorum certificate.
fn min_honest_overlap(max_spare: usize, roster: &Roster) -> usize {
    max_spare + usize::from(roster.tolerance.faulty) + 1
}

fn check_keys(before: &Roster, node: &RosterNode) -> Result<(), BadRosterChange> {
    let name = || node.name.clone();
    let shares_tls = |old: &RosterNode| node.tls_keys().any(|key| old.has_tls_key(key));
    if let Some(old) = before.node(&node.name).filter(|old| old.identity == node.identity) {
        return if shares_tls(old) { Ok(()) } else { Err(BadRosterChange::NoTlsKeyKept(name())) };
    }
    if node.next_tls_spki_sha256.is_some() {
        return Err(BadRosterChange::TwoTlsKeys(name()));
    }
    let all_machines = || before.history().flat_map(|roster| &roster.nodes);
    // Peers identify a caller by TLS alone. With the old key, the new machine would be served before the change takes
    // effect.
    if all_machines().any(|old| old.identity == node.identity) || before.nodes.iter().any(shares_tls) {
        return Err(BadRosterChange::KeyReused(name()));
    }
    if before.node(&node.name).is_none() && all_machines().any(|old| old.name == node.name) {
        return Err(BadRosterChange::NameReused(name()));
    }
    Ok(())
}

/// The quorum without the nodes in `removed`. It needs as many votes as before, or all remaining nodes if those are
/// fewer. It can never be reached if too few remain.
pub fn quorum_without(before: &Roster, removed: &BTreeSet<NodeName>) -> Quorum {
    let all = Quorum::for_roster(before);
    if removed.is_empty() {
        return all;
    }
    let voters = &all.voters - removed;
    let votes = all.votes.min(voters.len()).max(min_honest_overlap(before.max_spare(), before));
    Quorum { voters, votes }
}

/// The nodes that must all consent before any node votes for a change. Signers are needed when a machine joins, because
/// it would wait indefinitely for a dead signer. A node that loses a TLS key is needed because only it knows which keys
/// it can do without.
pub fn required_consenters(before: &Roster, after: &Roster) -> Quorum {
    let adds_machine = after.nodes.iter().any(|node| !before.has_machine(node));
    let is_needed = |old: &&RosterNode| {
        after.node(&old.name).filter(|new| new.identity == old.identity).is_some_and(|new| {
            adds_machine && [old.role, new.role].contains(&NodeRole::Signer)
                || !old.tls_keys().all(|key| new.has_tls_key(key))
        })
    };
    let voters: BTreeSet<_> = before.nodes.iter().filter(is_needed).map(|node| node.name.clone()).collect();
    Quorum { votes: voters.len(), voters }
}

/// The sync sources that the machine of `own_name` must copy state from before it votes. These are the nodes that
/// remained when it joined and are still in the roster. No later change lowers the number required.
///
/// Returns `None` for a founding node. That includes the founders of a rebuilt cluster: a roster change that no node
/// would have voted for can appear only in a first bundle.
pub fn sync_sources(roster: &Roster, own_name: &NodeName) -> Option<Quorum> {
    let own_entry = roster.node(own_name)?;
    let history: Vec<&Roster> = roster.history().collect();
    let max_spare =
        |from: usize| history.iter().skip(from).filter_map(|r| Quorum::for_roster(r).spare_voters()).max().unwrap_or(0);
    let before_join_index = history.iter().position(|past| !past.has_machine(own_entry))?;
    let before = history.get(before_join_index)?;
    let after = history.get(before_join_index.checked_sub(1)?)?;
    let remaining_nodes: Vec<_> = before.nodes.iter().filter(|node| after.has_machine(node)).collect();
    if remaining_nodes.len() < min_honest_overlap(max_spare(before_join_index), before) {
        return None;
    }
    let voters = remaining_nodes.iter().filter(|node| roster.has_machine(node)).map(|node| node.name.clone()).collect();
    Some(Quorum { voters, votes: Quorum::for_roster(before).votes.min(remaining_nodes.len()) })
}

/// Whether a roster can lose one node and still replace it.
pub fn can_replace_lost_node(roster: &Roster) -> bool {
    roster.nodes.len() > min_honest_overlap(roster.max_spare(), roster)
}
