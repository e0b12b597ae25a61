//! The voting stage. If a limit applies, the leader also asks voters outside the signer set S, and forwards their
//! votes. Each member verifies and counts every vote itself, so the leader cannot claim a quorum that it lacks.

use super::{SignSession, Stage};
use crate::freeze::unless_frozen;
use crate::release;
use crate::reservations::{self, BadVote, Ballot, BallotError};
use crate::result::SignResult;
use crate::session::{Action, QUORUM, SessionError};
use crate::wire::Message;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::boot::SignedMessage;
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal, UnixMillis};

/// The answer of a voter outside S.
pub(super) enum VoterResponse {
    Vote(SignedMessage),
    NoVote { voter: NodeName, why: Refusal },
}

/// The nodes that a session waits for when all of S have voted but a limit needs more votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumWait {
    /// The voters, which this node has asked.
    ForVoters,
    /// The leader, which has asked the voters.
    ForLeader,
}

impl SignSession {
    /// Whether the session waits for a quorum now, and for whom.
    pub fn awaits_quorum(&self) -> Option<QuorumWait> {
        let Stage::Voting { ballot, .. } = &self.stage else { return None };
        let waits = ballot.missing_signers().is_empty() && !ballot.missing_voters().is_empty();
        waits.then_some(if self.is_leader() { QuorumWait::ForVoters } else { QuorumWait::ForLeader })
    }

    pub(super) fn on_vote(
        &mut self,
        from: &NodeName,
        bytes: &[u8],
        now: UnixMillis,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        // A leader that issues the reservations again can give two honest members different times.
        let is_excusable = self.reissues_reservations() && !self.is_leader() && *from != self.start.leader;
        let Stage::Voting { ballot, .. } = &mut self.stage else { return Ok(Vec::new()) };

        let violation = |what: String| SessionError::Violation { from: from.clone(), stage: "vote", what };
        let message = SignedMessage::decode(bytes).map_err(|_| violation("malformed vote".into()))?;
        match ballot.add(from, message, self.start.bundle.roster()) {
            Ok(()) => {}
            Err(BadVote::Differs { self_contradictory }) if !self_contradictory || is_excusable => {
                return Err(SessionError::Mismatch { stage: "vote" });
            }
            Err(bad) => return Err(violation(bad.to_string())),
        }

        self.close_ballot(now)
    }

    /// Asks voters outside S, if this node leads and a limit applies.
    pub(super) fn request_votes(&self, body: &VoteBody) -> Option<Action<SignResult>> {
        let voters = reservations::missing_voters(body, &self.quorum(), &BTreeSet::new());
        if !self.is_leader() || voters.is_empty() {
            return None;
        }

        let permit = self.start.reserved.permit();
        let envelope = Box::new(permit.subject().verified().envelope().clone());
        Some(Action::RequestVotes { voters, envelope, approvals: permit.approvals().to_vec(), body: body.to_bytes() })
    }

    pub(super) fn quorum(&self) -> tally_domain::Quorum {
        tally_domain::Quorum::for_roster(self.start.bundle.roster())
    }

    /// Handles the answer of a voter outside S, on the leader. The answer is buffered while the leader's own vote is
    /// being written, because each voter answers only once.
    pub(super) fn on_voter_response(
        &mut self,
        response: VoterResponse,
        now: UnixMillis,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        if matches!(self.stage, Stage::PersistingVote { .. }) {
            self.early_voter_responses.push(response);
            return Ok(Vec::new());
        }

        match response {
            VoterResponse::Vote(vote) => self.on_non_signer_vote(vote, now),
            VoterResponse::NoVote { voter, why } => self.on_voter_refusal(voter, why),
        }
    }

    /// Counts the vote of a voter outside S. Once there are enough votes, the leader forwards them to the members.
    /// Later votes are dropped.
    fn on_non_signer_vote(
        &mut self,
        vote: SignedMessage,
        now: UnixMillis,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        let Stage::Voting { ballot, .. } = &mut self.stage else { return Ok(Vec::new()) };

        // A vote that does not count is treated as missing, and one beyond the quorum is not needed.
        if ballot.missing_voters().is_empty() || ballot.add_forwarded(vote, self.start.bundle.roster()).is_err() {
            return Ok(Vec::new());
        }
        if !ballot.missing_voters().is_empty() {
            return Ok(Vec::new());
        }

        let votes = ballot.non_signer_votes().iter().map(prost::Message::encode_to_vec).collect();
        let mut actions = self.start.members.broadcast(&Message::Votes(votes).encode());
        actions.extend(self.close_ballot(now)?);
        Ok(actions)
    }

    /// Records that a voter outside S refuses. If too few others remain, the session fails, and the leader must try
    /// another range of the limit bucket.
    fn on_voter_refusal(&mut self, voter: NodeName, why: Refusal) -> Result<Vec<Action<SignResult>>, SessionError> {
        let Stage::Voting { ballot, .. } = &mut self.stage else { return Ok(Vec::new()) };
        if ballot.missing_voters().is_empty() || ballot.record_refusal(voter) {
            return Ok(Vec::new());
        }

        // If voters are unreachable, name all of them.
        let names: Vec<_> = ballot.refusing_voters().map(NodeName::as_str).collect();
        Err(SessionError::Own(if why.reason == Reason::Voters { why.with("node", names.join(",")) } else { why }))
    }

    /// Handles the votes from outside S that the leader forwards.
    pub(super) fn on_forwarded_votes(
        &mut self,
        from: &NodeName,
        votes: &[Vec<u8>],
        now: UnixMillis,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        let Stage::Voting { ballot, .. } = &mut self.stage else { return Ok(Vec::new()) };
        let violation = |what: &str| SessionError::Violation { from: from.clone(), stage: "vote", what: what.into() };
        if *from != self.start.leader || ballot.missing_voters().is_empty() {
            return Err(violation("unexpected forwarded votes"));
        }

        for vote in votes {
            let vote = SignedMessage::decode(vote.as_slice()).map_err(|_| violation("malformed vote"))?;
            let added = ballot.add_forwarded(vote, self.start.bundle.roster());
            added.map_err(|bad| violation(&bad.to_string()))?;
        }
        if !ballot.missing_voters().is_empty() {
            return Err(violation("too few votes for the limits that apply"));
        }

        self.close_ballot(now)
    }

    /// Once all needed votes are there, the one-time material is spent on the partial signature.
    fn close_ballot(&mut self, now: UnixMillis) -> Result<Vec<Action<SignResult>>, SessionError> {
        if !matches!(&self.stage, Stage::Voting { ballot, .. } if ballot.is_complete()) {
            return Ok(Vec::new());
        }

        // The presignatures leave the stage by value, so they are gone even if a step below fails (invariant 6).
        let Stage::Voting { ballot, presignatures } = std::mem::replace(&mut self.stage, Stage::Ended) else {
            return Ok(Vec::new());
        };

        let certified = ballot.close(now).map_err(ballot_error)?;
        let unreleased =
            release::compute(certified, presignatures, &self.start.share, self.start.reserved.permit().subject())
                .map_err(SessionError::Fault)?;

        // The partial signature is sent only after this write, which a freeze can still refuse (invariants 5 and 23).
        let batch = unless_frozen(unreleased.batch(&self.start.boot, now), self.key());
        // A commit that reports an error may still be on disk, so the attempt must not be abandoned from here on.
        self.has_released = true;
        let id = self.persist_id();
        self.stage = Stage::PersistingRelease { id, unreleased };
        Ok(vec![Action::Persist { id, batch }])
    }

    pub(super) fn waiting_for_votes(&self, ballot: &Ballot) -> (&'static str, Vec<NodeName>) {
        match ballot.missing_signers() {
            missing if !missing.is_empty() => (self.stage.name(), missing),
            // Members receive outside votes only from the leader.
            _ if !self.is_leader() => (QUORUM, vec![self.start.leader.clone()]),
            _ => (QUORUM, ballot.missing_voters()),
        }
    }
}

pub(crate) fn ballot_error(why: BallotError) -> SessionError {
    SessionError::Own(Refusal::new(Reason::SessionAborted).with("round", "vote").with("detail", why.to_string()))
}
