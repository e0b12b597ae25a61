//! Checks operations that a home node performs alone under a limit. The log must show the node's own vote, then the
//! quorum certificate, and only then the operation.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::verify::finding::{HomeProblem, Problem};
use crate::verify::ledger::{Ballot, Question, RequestKey};
use crate::verify::prepare::{self, Opened, OpenedCertificate};
use tally_domain::Digest;
use tally_domain::vote::{BadCertificate, QuorumCertificate};

impl Walk<'_> {
    pub(super) fn check_home_certificate(
        &mut self,
        certificate: &QuorumCertificate,
        opened: Opened,
    ) -> Result<(), Problem> {
        let (OpenedCertificate { voters, body }, roster) =
            self.open_certificate(certificate, opened, |roster| prepare::home_certificate(certificate, roster))?;
        let home = body.home().cloned().ok_or(BadCertificate::OtherKind)?;
        let request_id = body.request_id;
        let ballot = Ballot::from(body);
        for name in &voters {
            let voter = self.cx.id_in(&roster, name);
            self.add_vote(voter, name, &ballot);
            if home == self.machine.node && *name != home {
                self.ask(Question::Vote { voter, request: ballot.request.clone(), attempt: ballot.body.attempt });
            }
        }
        self.add_certificate(&ballot);
        if home != self.machine.node {
            return Err(HomeProblem::ForeignCertificate { request: request_id, home }.into());
        }
        if !self.has_voted_for(&ballot) {
            return Err(HomeProblem::NotVoted { request: request_id }.into());
        }
        self.update_request(&ballot.request, |state| state.home_task = Some(ballot.body.digest));
        self.check_intent_not_frozen(ballot.body.intent_digest)
    }

    /// Checks that a node that has asked for votes has their certificate before it does the work.
    pub(super) fn check_limit_clearance(
        &self,
        request: &RequestKey,
        operation_digest: Option<Digest>,
    ) -> Result<(), Problem> {
        let state = self.request(request);
        // A later bundle may have removed the limit, so that a retry needs no votes.
        let needs_votes = state.home_vote_bundle.is_some_and(|bundle| self.state.bundles.active == Some(bundle));
        match state.home_task {
            Some(certified) if operation_digest == Some(certified) => Ok(()),
            Some(_) => Err(HomeProblem::OperationMismatch { request: request.1 }.into()),
            None if needs_votes => Err(HomeProblem::Uncertified { request: request.1 }.into()),
            None => Ok(()),
        }
    }
}
