//! Checks key retirement and destruction. A vote needs a permit and approvals, each stage needs a quorum certificate,
//! and nothing may be signed after retirement.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! "permit" is a logged policy decision that allows a request.

use super::Walk;
use crate::verify::conclusion::{Conclusion, Stage};
use crate::verify::finding::{Problem, RetirementProblem};
use crate::verify::ledger::Position;
use crate::verify::machines::{Machine, MachineId};
use crate::verify::state::{List, Table, Tag, codec};
use crate::verify::{CLOCK_SLACK_MS, RetirementLine, WarningKind, report};
use tally_domain::boot::SignedMessage;
use tally_domain::key::end::{KeyRetirement, RetirementCertificate, RetirementState, RetirementVote};
use tally_domain::{KeyName, RequestId, UnixMillis};

/// The state of each retired key in each log, and the request that led to it.
const RETIREMENTS: Table<(MachineId, KeyName), (RetirementState, RequestId)> = Table::new(Tag::Retirement);

/// The earliest time at which any log has a key's retirement.
const RETIRED_AT: Table<KeyName, UnixMillis> = Table::new(Tag::RetiredAt);

/// Each time that a log's node has signed with a key, and the latest of these times.
const OWN_SIGNATURES: List<(MachineId, KeyName), OwnSignature> = List::new(Tag::OwnSignatures);
const LAST_SIGNED: Table<(MachineId, KeyName), UnixMillis> = Table::new(Tag::LastSigned);

struct OwnSignature {
    entry_index: u64,
    time: UnixMillis,
    request: RequestId,
}
codec!(struct OwnSignature { entry_index, time, request });

impl Walk<'_> {
    pub(super) fn check_retirement_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (voter, vote) = RetirementVote::verify(message, &self.roster).map_err(Problem::Vote)?;
        if voter != self.machine.node {
            return Err(Problem::OtherVoter { voter });
        }
        self.record_message(self.machine.clone(), message);
        let RetirementVote { key, stage, tenant, request_id: request, intent, .. } = vote;
        self.check_logged_approvals(&(tenant, request), intent)?;
        if stage == KeyRetirement::Destroy && (self.retirement(&key).is_none() || self.covering_freeze(&key).is_some())
        {
            return Err(RetirementProblem::NotDestroyable { key }.into());
        }
        Ok(())
    }

    pub(super) fn check_retirement_certificate(&mut self, certificate: &RetirementCertificate) -> Result<(), Problem> {
        let (vote, roster) =
            self.verify_with_history(|roster| certificate.verify(roster)).map_err(RetirementProblem::NoMajority)?;
        for message in &certificate.votes {
            let (voter, _) = RetirementVote::verify(message, &roster).map_err(Problem::Vote)?;
            self.record_evidence(Machine::in_roster(&roster, &voter), message);
        }
        self.record_retirement(vote.key, vote.stage.state_once_certified(), vote.request_id);
        Ok(())
    }

    pub(super) fn check_key_erasure(&mut self, key: KeyName) -> Result<(), Problem> {
        let Some((RetirementState::Destroying, request)) = self.retirement(&key) else {
            return Err(RetirementProblem::ErasedUncertified { key }.into());
        };
        self.record_retirement(key, RetirementState::Destroyed, request);
        Ok(())
    }

    fn record_retirement(&mut self, key: KeyName, state: RetirementState, request_id: RequestId) {
        let db = &self.cx.db;
        let time = self.state.time;
        RETIREMENTS.set(db, &(self.id, key.clone()), &(state, request_id));
        RETIRED_AT.set(db, &key, &RETIRED_AT.get(db, &key).map_or(time, |known| known.min(time)));
        let line = RetirementLine { entry_index: self.size(), time, key, state, request_id };
        report::RETIREMENTS.push(db, &self.id, &line);
    }

    fn retirement(&self, key: &KeyName) -> Option<(RetirementState, RequestId)> {
        RETIREMENTS.get(&self.cx.db, &(self.id, key.clone()))
    }

    /// Fails if this node has logged the request's key as retired.
    pub(super) fn check_not_retired(&self, key: &KeyName, request: RequestId) -> Result<(), Problem> {
        if self.retirement(key).is_some() {
            return Err(RetirementProblem::UsedAfterRetirement { request, key: key.clone() }.into());
        }
        Ok(())
    }

    /// Records that this node has released a partial signature, or has signed with its HSM.
    pub(super) fn record_own_signature(&self, key: &KeyName, request: RequestId) {
        let db = &self.cx.db;
        let key = (self.id, key.clone());
        let time = self.state.time;
        OWN_SIGNATURES.push(db, &key, &OwnSignature { entry_index: self.size(), time, request });
        LAST_SIGNED.set(db, &key, &LAST_SIGNED.get(db, &key).map_or(time, |known| known.max(time)));
    }
}

/// Warns about signatures that a node made after another node had logged the key's retirement. An honest node can do
/// this during a network partition.
pub(in crate::verify) fn report_signed_after_retirement(out: &Conclusion<'_, '_>) {
    let db = &out.cx.db;
    for (key, retired_at) in RETIRED_AT.scan(db, ()) {
        let is_late = |time| time > retired_at.plus(CLOCK_SLACK_MS);
        let logs = out.walks.iter().map(|walk| walk.id);
        for log in logs.filter(|log| LAST_SIGNED.get(db, &(*log, key.clone())).is_some_and(is_late)) {
            for signed in OWN_SIGNATURES.items(db, (log, key.clone())).filter(|signed| is_late(signed.time)) {
                let kind = WarningKind::SignedAfterRetirement { key: key.clone(), request: signed.request };
                out.warn_at(Stage::Retirements, Position { log, entry_index: signed.entry_index, step: 0 }, kind);
            }
        }
    }
}
