//! Checks operations that a home node performs alone under a limit. The log must show the node's own vote, then the
//! quorum certificate, and only then the operation.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! `Fact` is a verified result that is later compared across all logs.

use super::Walk;
use crate::verify::finding::{HomeProblem, Problem};
use crate::verify::ledger::{Fact, RequestKey};
use crate::verify::machines::Machine;
use std::rc::Rc;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Attempt, Digest};

impl Walk<'_> {
    pub(super) fn check_home_certificate(&mut self, certificate: &QuorumCertificate) -> Result<(), Problem> {
        let roster = self.roster_for_certificate(certificate);
        let (body, home) = certificate.open_home(roster)?;
        let (request_id, body) = (body.request_id, Rc::new(body));
        for voter in certificate.voters(roster) {
            self.add_fact(Fact::Vote { voter: Machine::in_roster(roster, &voter), body: Rc::clone(&body) });
        }
        self.add_fact(Fact::Certificate { body: Rc::clone(&body) });
        if home != self.report.node {
            return Err(HomeProblem::ForeignCertificate { request: request_id, home }.into());
        }
        let request = (body.tenant.clone(), request_id);
        if self.votes.get(&(request.clone(), body.attempt)).is_none_or(|own_vote| **own_vote != *body) {
            return Err(HomeProblem::NotVoted { request: request_id }.into());
        }
        self.certified_home_tasks.insert(request, body.digest);
        self.check_intent_not_frozen(body.intent_digest)
    }

    /// Checks that a node that has asked for votes has their certificate before it does the work.
    pub(super) fn check_limit_clearance(
        &self,
        request: &RequestKey,
        operation_digest: Option<Digest>,
    ) -> Result<(), Problem> {
        let mut own_votes = self.votes.range((request.clone(), Attempt(0))..=(request.clone(), Attempt(u32::MAX)));
        match self.certified_home_tasks.get(request) {
            Some(certified) if operation_digest == Some(*certified) => Ok(()),
            Some(_) => Err(HomeProblem::OperationMismatch { request: request.1 }.into()),
            None if own_votes.any(|(_, body)| body.home().is_some()) => {
                Err(HomeProblem::Uncertified { request: request.1 }.into())
            }
            None => Ok(()),
        }
    }
}
