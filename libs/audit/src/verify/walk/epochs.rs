//! Checks one log's share epochs. A vote needs a permit and approvals, an epoch needs a certificate, and the active
//! share must not be erased.

use super::Walk;
use crate::verify::finding::{KeyEndProblem, Problem};
use crate::verify::machines::Machine;
use tally_domain::Intent;
use tally_domain::boot::Statement;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{Holders, ShareOrder};
use tally_domain::key::epoch::{EpochCertificate, EpochVote};

impl Walk<'_> {
    pub(super) fn epoch_voted(&mut self, statement: &Statement) -> Result<(), Problem> {
        let (by, EpochVote { record, request_id: request, intent }) =
            EpochVote::open(statement, self.roster).map_err(Problem::Vote)?;
        if by != self.report.node {
            return Err(Problem::OtherVoter { voter: by });
        }
        self.word(self.machine.clone(), statement);
        let before = Holders::of(self.active_record(&record).unwrap_or(&record));
        let asked = |i: &Intent| {
            let after = ShareOrder::from_bytes(i.action, &i.content).and_then(|order| order.change.after(&before));
            (&i.key, &i.tenant, i.request_id) == (&record.name, &record.tenant, request)
                && after.is_ok_and(|after| after == Holders::of(&record))
        };
        self.was_asked(intent, asked).map_err(|_| Problem::VoteNotPermitted { request })?;
        self.resident_is_approved(&(record.tenant, request), intent)
    }

    pub(super) fn epoch_active(&mut self, certificate: &EpochCertificate) -> Result<(), Problem> {
        let (_, then) = self.open_past(|then| certificate.open(then)).map_err(Problem::Key)?;
        for statement in &certificate.votes {
            let (by, _) = EpochVote::open(statement, then).map_err(Problem::Vote)?;
            self.shown_word(Machine::of(then, &by), statement);
        }
        self.key_active(&certificate.holders)
    }

    pub(super) fn epoch_erased(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = KeyRecord::from_bytes(record).map_err(Problem::Key)?;
        if self.active_record(&record).is_some_and(|active| active.epoch == record.epoch) {
            return Err(KeyEndProblem::ErasedUncertified { key: record.name }.into());
        }
        Ok(())
    }

    fn active_record(&self, of: &KeyRecord) -> Option<&KeyRecord> {
        self.records.get(&of.name).map(|record| &**record)
    }
}
