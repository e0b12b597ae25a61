//! Checks one log's keys: the names that its node has given, and their certificates.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use super::approvals::LAST_PERMITS;
use crate::verify::finding::Problem;
use crate::verify::machines::{Machine, MachineId};
use crate::verify::state::{Field, Tag};
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::import::{HsmImportParams, ImportParams};
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::{Epoch, HsmKeyRecord, KeyName};

/// The logs that have a key's certificate.
const KEYS: Field<KeyName, MachineId, ()> = Field::new(Tag::Key);

/// The active record of a threshold key in each log.
const ACTIVE_RECORDS: Field<KeyName, MachineId, KeyRecord> = Field::new(Tag::ActiveRecord);

impl Walk<'_> {
    pub(super) fn active_record(&self, key: &KeyName) -> Option<KeyRecord> {
        ACTIVE_RECORDS.get(&self.cx.db, key, &self.id)
    }

    fn count_key(&mut self, key: &KeyName) {
        if !KEYS.has(&self.cx.db, key, &self.id) {
            KEYS.set(&self.cx.db, key, &self.id, &());
            self.state.counts.keys += 1;
        }
    }

    pub(super) fn check_pending_key(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = KeyRecord::from_bytes(record).map_err(Problem::Key)?;
        if record.cluster != self.roster.cluster {
            return Err(Problem::OtherCluster { key: record.name });
        }
        if record.party(&self.machine.node).is_none() {
            return Err(Problem::NotAParticipant { key: record.name });
        }
        // The record of a later epoch still names the request that created the key.
        if record.epoch != Epoch(1) {
            return Ok(());
        }
        self.check_origin(&record)?;
        self.check_administration(&(record.tenant, record.request_id))
    }

    /// Checks that a key is marked as imported exactly if its request was an import, and is the key that was permitted.
    fn check_origin(&self, record: &KeyRecord) -> Result<(), Problem> {
        let permit = LAST_PERMITS.get(&self.cx.db, &(record.tenant.clone(), record.request_id), &self.id);
        let import = permit.and_then(|permit| ImportParams::of(&*self.intent(permit.intent)?));
        let is_as_permitted = match import {
            Some(params) => params.is_ok_and(|params| params.describes(record)),
            None => !record.imported,
        };
        if is_as_permitted { Ok(()) } else { Err(Problem::ImportMismatch { key: record.name.clone() }) }
    }

    pub(super) fn check_key_certificate(&mut self, certificate: &KeyCertificate) -> Result<(), Problem> {
        let (record, _) = self.verify_with_history(|roster| certificate.verify(roster)).map_err(Problem::Key)?;
        if record.cluster != self.roster.cluster {
            return Err(Problem::OtherCluster { key: record.name });
        }
        self.count_key(&record.name);
        ACTIVE_RECORDS.set(&self.cx.db, &record.name, &self.id, &record);
        self.add_key(&record);
        Ok(())
    }

    pub(super) fn check_pending_hsm_key(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = HsmKeyRecord::from_bytes(record).map_err(Problem::Key)?;
        if record.cluster != self.roster.cluster {
            return Err(Problem::OtherCluster { key: record.name });
        }
        self.add_name(self.id, &record);
        let permit = LAST_PERMITS.get(&self.cx.db, &(record.tenant.clone(), record.request_id), &self.id);
        let import = permit.and_then(|permit| HsmImportParams::read(&*self.intent(permit.intent)?).ok());
        if import.is_some_and(|params| !params.describes(&record)) {
            return Err(Problem::ImportMismatch { key: record.name });
        }
        Ok(())
    }

    pub(super) fn check_hsm_key_certificate(&mut self, certificate: &HsmKeyCertificate) -> Result<(), Problem> {
        let (record, roster) = self.verify_with_history(|roster| certificate.verify(roster)).map_err(Problem::Key)?;
        let mut has_voted = false;
        for message in &certificate.signed_records {
            let (voter, _) = HsmKeyRecord::verify(message, &roster).map_err(Problem::Key)?;
            has_voted |= voter == self.machine.node;
            self.add_name(self.cx.id_of(&Machine::in_roster(&roster, &voter)), &record);
        }
        self.count_key(&record.name);
        self.add_hsm_key(&record);
        if has_voted { self.check_name_vote(&(record.tenant, record.request_id)) } else { Ok(()) }
    }
}
