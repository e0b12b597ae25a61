//! Checks one log's votes, releases and abandoned attempts. To "release" is to send a partial signature.

use super::Walk;
use crate::verify::finding::Problem;
use crate::verify::ledger::{Ballot, RequestKey};
use crate::verify::machines::MachineId;
use crate::verify::prepare::{Opened, OpenedCertificate, OpenedVote};
use crate::verify::state::{Field, Tag};
use tally_domain::boot::SignedMessage;
use tally_domain::vote::{Abandonment, QuorumCertificate};
use tally_domain::{Attempt, Digest};

/// The digest of the last vote that each log's node cast as a signer of an attempt.
const OWN_VOTES: Field<RequestKey, (MachineId, Attempt), Digest> = Field::new(Tag::OwnVote);

impl Walk<'_> {
    pub(super) fn check_vote(&mut self, vote: &SignedMessage, opened: Opened) -> Result<(), Problem> {
        let OpenedVote { voter, incarnation, body } = match opened {
            Opened::Vote(vote) => vote,
            _ => self.cx.preparer.vote(vote, &self.roster).map_err(Problem::Vote)?,
        };
        if voter != self.machine.node || Some(incarnation) != self.state.incarnation {
            return Err(Problem::OtherVoter { voter });
        }
        let ballot = Ballot::from(body);
        self.add_vote(self.id, &voter, &ballot);
        let Ballot { request, digest, body } = ballot;
        if body.signers.contains(&voter) {
            OWN_VOTES.set(&self.cx.db, &request, &(self.id, body.attempt), &digest);
            self.update_request(&request, |state| {
                state.has_voted = true;
                if body.home().is_some() {
                    state.home_vote_bundle = Some(body.bundle);
                }
            });
        }
        if let Some(reservations) = &body.reservations {
            let issued_at = Some(reservations.issued_at());
            self.update_request(&request, |state| state.reserved_at = state.reserved_at.max(issued_at));
        }
        self.check_vote_approvals(&body)?;
        self.check_intent_not_frozen(body.intent_digest)
    }

    pub(super) fn has_voted_for(&self, ballot: &Ballot) -> bool {
        OWN_VOTES.get(&self.cx.db, &ballot.request, &(self.id, ballot.body.attempt)) == Some(ballot.digest)
    }

    pub(super) fn check_release(
        &mut self,
        request: RequestKey,
        attempt: Attempt,
        certificate: &QuorumCertificate,
        partial: Digest,
        opened: Opened,
    ) -> Result<(), Problem> {
        self.state.counts.releases += 1;
        let (OpenedCertificate { voters, body }, roster) =
            self.open_certificate(certificate, opened, |roster| self.cx.preparer.certificate(certificate, roster))?;
        let ballot = Ballot::from(body);
        let request_id = request.1;
        if (&ballot.request, ballot.body.attempt) != (&request, attempt) {
            return Err(Problem::OtherCertificate { request: request_id, attempt });
        }
        if !ballot.body.signers.contains(&self.machine.node) {
            return Err(Problem::NotASigner);
        }
        for voter in &voters {
            self.add_vote(self.cx.id_in(&roster, voter), voter, &ballot);
        }
        self.add_certificate(&ballot);
        let signers = ballot.body.signers.iter().map(|signer| self.cx.id_in(&roster, signer)).collect();
        self.add_release(&ballot, signers, partial);
        if let Some(intent) = self.intent(ballot.body.intent_digest) {
            self.record_own_signature(&intent.key, request_id);
        }
        self.check_not_rejected(&request)?;
        if !self.has_voted_for(&ballot) {
            return Err(Problem::ReleaseWithoutVote { request: request_id });
        }
        self.check_intent_not_frozen(ballot.body.intent_digest)
    }

    pub(super) fn check_abandonment(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (signer, Abandonment { tenant, request_id, attempt }) =
            Abandonment::verify(message, &self.roster).map_err(Problem::Abandonment)?;
        self.add_abandonment(self.cx.id_in(&self.roster, &signer), (tenant, request_id), attempt);
        Ok(())
    }
}
