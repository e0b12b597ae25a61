//! Checks one log's keys: the names that its node has given, and their certificates.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! `Fact` is a verified result that is later compared across all logs.

use super::Walk;
use crate::verify::finding::Problem;
use crate::verify::ledger::Fact;
use crate::verify::machines::Machine;
use std::rc::Rc;
use tally_domain::HsmKeyRecord;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord};

impl Walk<'_> {
    pub(super) fn check_pending_key(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = KeyRecord::from_bytes(record).map_err(Problem::Key)?;
        if record.cluster != self.roster.cluster {
            return Err(Problem::OtherCluster { key: record.name });
        }
        if record.party(&self.report.node).is_none() {
            return Err(Problem::NotAParticipant { key: record.name });
        }
        Ok(())
    }

    pub(super) fn check_key_certificate(&mut self, certificate: &KeyCertificate) -> Result<(), Problem> {
        let (record, _) = self.verify_with_history(|roster| certificate.verify(roster)).map_err(Problem::Key)?;
        if record.cluster != self.roster.cluster {
            return Err(Problem::OtherCluster { key: record.name });
        }
        self.keys.insert(record.name.clone());
        let record = Rc::new(record);
        self.records.insert(record.name.clone(), Rc::clone(&record));
        self.add_fact(Fact::Key { record });
        Ok(())
    }

    pub(super) fn check_pending_hsm_key(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = HsmKeyRecord::from_bytes(record).map_err(Problem::Key)?;
        if record.cluster != self.roster.cluster {
            return Err(Problem::OtherCluster { key: record.name });
        }
        let voter = self.machine.clone();
        self.add_fact(Fact::Name { voter, record: Rc::new(record) });
        Ok(())
    }

    pub(super) fn check_hsm_key_certificate(&mut self, certificate: &HsmKeyCertificate) -> Result<(), Problem> {
        let (record, roster) = self.verify_with_history(|roster| certificate.verify(roster)).map_err(Problem::Key)?;
        let record = Rc::new(record);
        for message in &certificate.signed_records {
            let (voter, _) = HsmKeyRecord::verify(message, roster).map_err(Problem::Key)?;
            self.add_fact(Fact::Name { voter: Machine::in_roster(roster, &voter), record: Rc::clone(&record) });
        }
        self.keys.insert(record.name.clone());
        self.add_fact(Fact::HsmKey { record });
        Ok(())
    }
}
