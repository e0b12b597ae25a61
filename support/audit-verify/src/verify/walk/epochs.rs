//! Checks one log's share epochs. A vote needs a permit and approvals, an epoch needs a certificate, and the active
//! share must not be erased.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! "permit" is a logged policy decision that allows a request.

use super::Walk;
use crate::verify::finding::{Problem, RetirementProblem};
use crate::verify::machines::Machine;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyRecord;
use tally_domain::key::epoch::{EpochCertificate, EpochVote};

impl Walk<'_> {
    pub(super) fn check_epoch_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (voter, EpochVote { record, request_id: request, intent }) =
            EpochVote::verify(message, &self.roster).map_err(Problem::Vote)?;
        if voter != self.machine.node {
            return Err(Problem::OtherVoter { voter });
        }
        self.record_message(self.machine.clone(), message);
        self.check_logged_approvals(&(record.tenant, request), intent)
    }

    pub(super) fn check_epoch_activation(&mut self, certificate: &EpochCertificate) -> Result<(), Problem> {
        let (_, roster) = self.verify_with_history(|roster| certificate.verify(roster)).map_err(Problem::Key)?;
        for message in &certificate.votes {
            let (voter, _) = EpochVote::verify(message, &roster).map_err(Problem::Vote)?;
            self.record_evidence(Machine::in_roster(&roster, &voter), message);
        }
        self.check_key_certificate(&certificate.holders)
    }

    pub(super) fn check_epoch_erasure(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = KeyRecord::from_bytes(record).map_err(Problem::Key)?;
        if self.active_record(&record.name).is_some_and(|active| active.epoch == record.epoch) {
            return Err(RetirementProblem::ErasedUncertified { key: record.name }.into());
        }
        Ok(())
    }
}
