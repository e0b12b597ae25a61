//! Replays a node's answers in the voting rounds, by the rules that the node had to follow.

use super::Walk;
use crate::verify::finding::{BundleProblem, Problem};
use crate::verify::state::codec;
use crate::verify::warning::WarningKind;
use tally_domain::activation::rounds::{Declined, NO_ROUND, Round, Stance, VoteKind, Voter};
use tally_domain::activation::{BundleCertificate, BundleVote, ReadyProof};
use tally_domain::boot::SignedMessage;
use tally_domain::roster::Roster;
use tally_domain::{Digest, EditionRule, NodeName, Quorum};

/// What a log's node has signed about the successors of its active bundle.
#[derive(Default)]
pub(super) struct OwnVotes {
    answered: Option<Round>,
    voted: Option<Round>,
    has_permanent: bool,
    is_annulled: bool,
}
codec!(struct OwnVotes { answered, voted, has_permanent, is_annulled });
codec!(struct Round { number, bundle });

/// [`Voter::ready`] or [`Voter::vote`].
type Rule = fn(Voter, Round, Option<Round>, Stance) -> Result<Voter, Declined>;

impl OwnVotes {
    pub(super) fn add_permanent(&mut self, vote: &BundleVote) -> Result<(), BundleProblem> {
        if vote.round != NO_ROUND {
            return Err(BundleProblem::BrokeRound { bundle: vote.bundle });
        }
        self.has_permanent = true;
        self.check_not_annulled(vote)
    }

    pub(super) fn check_not_annulled(&self, vote: &BundleVote) -> Result<(), BundleProblem> {
        if vote.round == NO_ROUND && (self.is_annulled || self.voted.is_some()) {
            return Err(BundleProblem::MixedVotes { bundle: vote.bundle });
        }
        Ok(())
    }
}

impl Walk<'_> {
    pub(super) fn annul_votes(&mut self, previous: Digest) {
        self.state.bundles.votes.is_annulled |= self.state.bundles.active == Some(previous);
    }

    /// Edition 4 has no permanent votes. Before it, repeatable ones count only in a revote of all remaining nodes.
    pub(super) fn check_kind_of_votes(
        &mut self,
        certificate: &BundleCertificate,
        vote: &BundleVote,
        roster: &Roster,
    ) -> Result<(), BundleProblem> {
        let Some(previous) = self.cx.facts(&vote.previous) else { return Ok(()) };
        let is_permanent = vote.round == NO_ROUND;
        if is_permanent == previous.edition.lacks(EditionRule::VotingRounds) {
            return Ok(());
        }
        let voters = certificate.votes.iter().flat_map(|message| BundleVote::verify(message, roster));
        let remaining = Quorum::unanimous(Quorum::for_roster(roster).voters() - &vote.excluded);
        if is_permanent || !remaining.is_reached_by(&voters.map(|(node, _)| node).collect()) {
            return Err(BundleProblem::WrongKindOfVotes { bundle: vote.bundle });
        }
        self.warn(WarningKind::Revote { version: vote.bundle.version });
        Ok(())
    }

    /// A node logs its vote before it sends it. Only a restore, and thus a new start, can erase that entry.
    pub(super) fn has_unlogged_vote(&self, certificate: &BundleCertificate, own: &OwnVotes) -> bool {
        certificate.votes.iter().filter(|message| self.is_of_this_start(message)).any(|message| {
            BundleVote::verify(message, &self.roster).is_ok_and(|(by, vote)| {
                by == self.machine.node && vote.round > own.voted.map_or(NO_ROUND, |voted| voted.number)
            })
        })
    }

    pub(super) fn check_ready(&mut self, message: &SignedMessage, proof: &[SignedMessage]) -> Result<(), Problem> {
        let (by, vote) = BundleVote::verify_ready(VoteKind::Repeatable, message, &self.roster)
            .map_err(BundleProblem::InvalidMessage)?;
        Ok(self.replay_round(Voter::ready, by, &vote, proof)?)
    }

    pub(super) fn check_vote_in_round(
        &mut self,
        message: &SignedMessage,
        proof: &[SignedMessage],
    ) -> Result<(), Problem> {
        let (by, vote) = BundleVote::verify(message, &self.roster).map_err(BundleProblem::InvalidMessage)?;
        let OwnVotes { voted, has_permanent, is_annulled, .. } = self.state.bundles.votes;
        self.replay_round(Voter::vote, by, &vote, proof)?;
        if has_permanent && !is_annulled {
            return Err(BundleProblem::MixedVotes { bundle: vote.bundle }.into());
        }
        let is_repeated = voted.is_some_and(|earlier| earlier.bundle == vote.bundle);
        if is_repeated { Ok(()) } else { self.check_time_of_vote(&vote) }
    }

    fn replay_round(
        &mut self,
        rule: Rule,
        by: NodeName,
        vote: &BundleVote,
        proof: &[SignedMessage],
    ) -> Result<(), BundleProblem> {
        let bundle = vote.bundle;
        let kind = VoteKind::Repeatable;
        if by != self.machine.node {
            return Err(BundleProblem::ForeignVote { voter: by });
        }
        if vote.round == NO_ROUND || self.state.bundles.active.is_some_and(|active| active != vote.previous) {
            return Err(BundleProblem::BrokeRound { bundle });
        }
        let proof =
            ReadyProof::verify(kind, proof, &self.roster).ok().filter(|proof| proof.vote.previous == vote.previous);
        let stance = if self.is_vetoed(bundle) { Stance::Vetoed } else { Stance::Willing };
        let own = &mut self.state.bundles.votes;
        let voter = Voter { kind, answered: own.answered, voted: own.voted };
        match rule(voter, vote.in_round(), proof.map(|proof| proof.vote.in_round()), stance) {
            Ok(next) => (own.answered, own.voted) = (next.answered, next.voted),
            Err(Declined::Objects) => return Err(BundleProblem::VotedVetoed { bundle }),
            Err(_) => return Err(BundleProblem::BrokeRound { bundle }),
        }
        Ok(())
    }
}
