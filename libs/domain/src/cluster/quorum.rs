//! Quorums: the number of votes that certify something that must be unique, such as a limit reservation, a bundle's
//! successor or a key's epoch.
//!
//! Of n voters, f may be malicious and r more may have been restored from an older copy. Any two sets of q votes share
//! at least `2q - n` voters, and `q = floor((n + f + r) / 2) + 1` makes that more than f + r. So at least one shared
//! voter is honest and has lost no votes, and it would not vote for two conflicting proposals (`docs/adr/0009`).

mod change;
mod consent;

pub use change::{
    BadRosterChange, RosterChange, can_replace_lost_node, check_successor, quorum_without, required_consenters,
    sync_sources,
};
pub use consent::{BadNodeAssignment, Consent, NodeAssignment, consents};

use crate::base::ids::NodeName;
use crate::cluster::roster::Roster;
use std::collections::BTreeSet;

/// The number of faulty voters that a quorum certificate tolerates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tolerance {
    /// Voters that may be malicious (f).
    pub faulty: u8,
    /// Honest voters that may have lost votes in a restore that is not yet detected (r).
    pub restored: u8,
}

impl Tolerance {
    /// The default tolerance of a roster. It allows t - 1 malicious voters, where t is the smallest threshold of its
    /// keys. It also allows one restored voter if that does not enlarge the quorum.
    pub fn default_for(signers: usize, voters: usize) -> Self {
        let faulty = u8::try_from(signers / 2).unwrap_or(u8::MAX);
        let restored = u8::from(voters.saturating_add(usize::from(faulty)).is_multiple_of(2));
        Self { faulty, restored }
    }

    /// Returns the quorum size (q). It exceeds `voters` if they are too few to tolerate this many faults.
    pub fn votes_needed(self, voters: usize) -> usize {
        voters.saturating_add(usize::from(self.faulty)).saturating_add(usize::from(self.restored)) / 2 + 1
    }
}

/// A set of voters, and the number of their votes that a quorum certificate needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    voters: BTreeSet<NodeName>,
    votes: usize,
}

impl Quorum {
    /// A quorum of these voters under this tolerance.
    pub fn new(voters: BTreeSet<NodeName>, tolerance: Tolerance) -> Self {
        let votes = tolerance.votes_needed(voters.len());
        Self { voters, votes }
    }

    /// Needs the vote of each of these voters.
    pub fn unanimous(voters: BTreeSet<NodeName>) -> Self {
        Self { votes: voters.len(), voters }
    }

    /// A quorum of all nodes of a roster: witnesses vote as signers do.
    pub fn for_roster(roster: &Roster) -> Self {
        Self::new(roster.nodes.iter().map(|n| n.name.clone()).collect(), roster.tolerance)
    }

    /// The number of votes that a quorum certificate needs.
    pub fn votes(&self) -> usize {
        self.votes
    }

    /// The number of voters that may be unreachable without losing the quorum. `None` if even all voters are too few.
    pub fn spare_voters(&self) -> Option<usize> {
        self.voters.len().checked_sub(self.votes)
    }

    /// Everyone who may vote.
    pub fn voters(&self) -> &BTreeSet<NodeName> {
        &self.voters
    }

    /// Whether these voters form a quorum.
    pub fn is_reached_by(&self, voted: &BTreeSet<NodeName>) -> bool {
        self.voters.intersection(voted).count() >= self.votes
    }
}

impl From<&Roster> for Quorum {
    fn from(roster: &Roster) -> Self {
        Self::for_roster(roster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_tolerance_matches_the_reference_table() {
        // Signers and witnesses; then f, r, q and the number of voters that may be unreachable.
        let table = [
            ((3, 0), (1, 1, 3, 0)),
            ((3, 2), (1, 1, 4, 1)),
            ((5, 0), (2, 0, 4, 1)),
            ((5, 1), (2, 1, 5, 1)),
            ((5, 2), (2, 0, 5, 2)),
            ((7, 0), (3, 1, 6, 1)),
        ];
        for ((signers, witnesses), (f, r, q, spare)) in table {
            let voters = signers + witnesses;
            let tolerance = Tolerance::default_for(signers, voters);
            assert_eq!(tolerance, Tolerance { faulty: f, restored: r }, "{signers} + {witnesses}");
            assert_eq!(tolerance.votes_needed(voters), q, "{signers} + {witnesses}");
            let quorum = Quorum::new((0..voters).map(name).collect(), tolerance);
            assert_eq!(quorum.spare_voters(), Some(spare), "{signers} + {witnesses}");
        }
    }

    #[test]
    fn impossible_quorum_is_never_reached() {
        let everyone: BTreeSet<_> = (0..3).map(name).collect();
        let quorum = Quorum::new(everyone.clone(), Tolerance { faulty: 3, restored: 0 });
        assert_eq!(quorum.spare_voters(), None);
        assert!(!quorum.is_reached_by(&everyone));
    }

    #[test]
    fn vote_from_an_unknown_node_does_not_count() {
        let quorum = Quorum::new((0..3).map(name).collect(), Tolerance::default_for(3, 3));
        assert!(!quorum.is_reached_by(&[name(0), name(1), name(7)].into()));
        assert!(quorum.is_reached_by(&[name(0), name(1), name(2), name(7)].into()));
    }

    fn name(i: usize) -> NodeName {
        NodeName::parse(&format!("node-{i}")).unwrap()
    }
}
