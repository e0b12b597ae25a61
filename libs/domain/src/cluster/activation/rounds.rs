//! The rules by which nodes choose one successor of a bundle. Nodes follow them, and the audit replays them.
//!
//! In each *round*, a collecting node asks the nodes to sign that they are *ready* for one bundle. A quorum of those
//! statements is a *proof*, on which the nodes vote. `docs/adr/0052-voting-in-rounds.md` explains each rule.

use super::BundleName;
use crate::base::time::UnixMillis;
use crate::cluster::quorum::Quorum;

/// The round number in a permanent vote, which counts together with those from any other round.
pub const NO_ROUND: u64 = 0;

/// Whether a node can vote again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VoteKind {
    /// Before edition 4, a node votes for only one successor, and never after a veto.
    Permanent,
    /// A vote counts only in its round.
    Repeatable,
}

/// One attempt to activate a bundle. Rounds are ordered by number and then by bundle, so no two bundles share a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round {
    /// Counts from 1 for each predecessor.
    pub number: u64,
    /// The proposed successor.
    pub bundle: BundleName,
}

/// Whether nodes accept a round number. The clock is a bound that honest nodes never reach and that keeps rising, so a
/// malicious node cannot use up the numbers.
pub fn is_valid_number(number: u64, now: UnixMillis) -> bool {
    NO_ROUND < number && number <= now.0
}

/// A node's own judgement of a bundle whose time lock has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stance {
    /// All checks pass.
    Willing,
    /// For example, the bundle has expired, is held, or lacks the operator's consent.
    Unwilling,
    /// The node has stored a veto.
    Vetoed,
}

/// Why a node does not sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Declined {
    LaterRound,
    /// It has voted for this other bundle.
    VotedFor(BundleName),
    /// It has not seen a proof of this round.
    NoProof,
    /// Its [`Stance`] is against the bundle.
    Objects,
}

/// What a node has signed about the successors of one bundle. It stores this before a signature leaves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Voter {
    pub kind: VoteKind,
    /// The latest round in which it was ready or has voted.
    pub answered: Option<Round>,
    /// The latest round in which it has voted.
    pub voted: Option<Round>,
}

impl Voter {
    /// Whether the node's latest vote is for this bundle. It then keeps collecting votes for it, with that vote's proof.
    pub fn has_voted_for(self, bundle: BundleName) -> bool {
        self.voted.is_some_and(|voted| voted.bundle == bundle)
    }

    /// The lowest number under which the node can answer for a bundle. Nodes that collect votes for the same bundle
    /// thus share a round, instead of displacing each other.
    pub fn next_number(self, bundle: BundleName) -> u64 {
        self.answered.map_or(1, |last| last.number.saturating_add(u64::from(bundle < last.bundle)))
    }

    /// Checks that the node would be ready for a bundle in a new round. `proof` is the round of a verified proof.
    ///
    /// # Errors
    /// [`Declined`].
    pub fn supports(self, bundle: BundleName, proof: Option<Round>, stance: Stance) -> Result<(), Declined> {
        let proof = proof.filter(|proof| proof.bundle == bundle);
        let is_repeatable = self.kind == VoteKind::Repeatable;
        match self.voted {
            Some(voted) if voted.bundle == bundle => return Ok(()),
            // No other bundle could have a later proof if a quorum had voted in that round.
            Some(voted) if is_repeatable && proof > Some(voted) => {}
            Some(voted) => return Err(Declined::VotedFor(voted.bundle)),
            None => {}
        }
        // Given a proof, some node may have voted, and may need this one to finish.
        match stance {
            Stance::Willing => Ok(()),
            Stance::Unwilling if proof.is_some() => Ok(()),
            Stance::Vetoed if proof.is_some() && is_repeatable => Ok(()),
            Stance::Unwilling | Stance::Vetoed => Err(Declined::Objects),
        }
    }

    /// Returns the state after the node has signed that it is ready.
    ///
    /// # Errors
    /// [`Declined`].
    pub fn ready(self, round: Round, proof: Option<Round>, stance: Stance) -> Result<Self, Declined> {
        self.supports(round.bundle, proof, stance)?;
        if Some(round) < self.answered {
            return Err(Declined::LaterRound);
        }
        Ok(Self { answered: Some(round), ..self })
    }

    /// Returns the state after the node has voted.
    ///
    /// # Errors
    /// [`Declined`].
    pub fn vote(self, round: Round, proof: Option<Round>, stance: Stance) -> Result<Self, Declined> {
        if proof != Some(round) {
            return Err(Declined::NoProof);
        }
        Ok(Self { voted: Some(round), ..self.ready(round, proof, stance)? })
    }
}

/// Whether a vetoed bundle can no longer get this quorum. A voter *blocks* the bundle if it stored the veto before it
/// was ready for a repeatable vote, or cast a permanent one. Of those that say so, `unreliable` may be lying or be lost.
pub fn is_veto_final(quorum: &Quorum, unreliable: u8, blockers: usize) -> bool {
    quorum.spare_voters().is_none_or(|spare| blockers > spare + usize::from(unreliable))
}
