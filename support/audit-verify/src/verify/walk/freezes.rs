//! Checks one log's freezes: the node uses no frozen key, and only a majority lifts a freeze.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::verify::finding::{EntryRef, FreezeProblem, Problem};
use crate::verify::ledger::Question;
use crate::verify::machines::{Machine, MachineId};
use crate::verify::peer_messages::OWN_MESSAGES;
use crate::verify::state::{Table, Tag, codec};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::content_digest;
use tally_domain::freeze::{Unfreeze, UnfreezeCertificate};
use tally_domain::{Digest, Freeze, FreezeName, KekNumber, KeyName, RequestId, Scope};

/// The freezes in force in each log, by name and by scope.
const SCOPES: Table<(MachineId, FreezeName), Scope> = Table::new(Tag::FreezeScope);
const IN_FORCE: Table<(MachineId, Scope, FreezeName), ()> = Table::new(Tag::FreezesInForce);

/// The first freeze in force for each scope. It saves a scan for every use of a key.
const FIRST: Table<(MachineId, Scope), Option<FreezeName>> = Table::new(Tag::FirstFreeze);
const LIFTED: Table<(MachineId, FreezeName), ()> = Table::new(Tag::Lifted);

codec!(
    Scope as Option<KeyName>,
    |scope| if let Self::Key(key) = scope { Some(key.clone()) } else { None },
    |key| Some(key.map_or(Self::All, Self::Key))
);

impl Walk<'_> {
    /// Puts a freeze in force for a scope, or ends it.
    fn set_freeze(&self, name: &FreezeName, scope: Option<Scope>) {
        let db = &self.cx.db;
        let key = (self.id, name.clone());
        let before = SCOPES.get(db, &key);
        if let Some(before) = &before {
            SCOPES.remove(db, &key);
            IN_FORCE.remove(db, &(self.id, before.clone(), name.clone()));
        }
        if let Some(scope) = &scope {
            SCOPES.set(db, &key, scope);
            IN_FORCE.set(db, &(self.id, scope.clone(), name.clone()), &());
        }
        for changed in before.into_iter().chain(scope) {
            let first = IN_FORCE.scan(db, (self.id, changed.clone())).next().map(|((_, _, name), ())| name);
            FIRST.set(db, &(self.id, changed), &first);
        }
    }

    pub(super) fn check_freeze(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let ((signer, freeze), roster) = self
            .verify_with_history(|roster| Freeze::verify(message, roster))
            .map_err(FreezeProblem::InvalidMessage)?;
        let name = FreezeName { by: signer.clone(), id: freeze.id };
        self.record_gossip(Machine::in_roster(&roster, &signer), message, freeze.intent);
        if !LIFTED.has(&self.cx.db, &(self.id, name.clone())) {
            self.set_freeze(&name, Some(freeze.scope.clone()));
        }
        Ok(())
    }

    pub(super) fn check_unfreeze_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (signer, unfreeze) = Unfreeze::verify(message, &self.roster).map_err(FreezeProblem::InvalidMessage)?;
        if signer != self.machine.node {
            return Err(FreezeProblem::ForeignVote { signer }.into());
        }
        self.record_message(self.machine.clone(), message);
        let Some(intent) = self.intent(unfreeze.intent) else { return Ok(()) };
        self.check_administration(&(intent.tenant.clone(), intent.request_id))
    }

    pub(super) fn check_unfreeze(&mut self, certificate: &UnfreezeCertificate) -> Result<(), Problem> {
        let (unfreeze, roster) =
            self.verify_with_history(|roster| certificate.verify(roster)).map_err(FreezeProblem::NoMajority)?;
        for name in unfreeze.lifts {
            self.set_freeze(&name, None);
            LIFTED.set(&self.cx.db, &(self.id, name), &());
        }
        let mut result = Ok(());
        for message in &certificate.votes {
            let (signer, _) = Unfreeze::verify(message, &roster).map_err(FreezeProblem::InvalidMessage)?;
            let machine = Machine::in_roster(&roster, &signer);
            if machine != self.machine || !self.is_of_this_start(message) {
                self.record_evidence(machine, message);
            } else if !OWN_MESSAGES.has(&self.cx.db, &(self.id, digest(message))) {
                let evidence_at = EntryRef { node: signer.clone(), entry_index: self.size() };
                result = Err(FreezeProblem::MessageRemoved { signer, evidence_at }.into());
            }
        }
        result
    }

    /// Fails if this node has logged the request's key as frozen or retired.
    pub(super) fn check_not_frozen(&self, key: &KeyName, request: RequestId) -> Result<(), Problem> {
        self.check_not_retired(key, request)?;
        match self.covering_freeze(key) {
            Some(freeze) => Err(FreezeProblem::UsedWhileFrozen { request, key: key.clone(), freeze }.into()),
            None => Ok(()),
        }
    }

    /// Fails if the KEK is frozen, because its versions must not be destroyed then.
    pub(super) fn check_destruction_not_frozen(&self, kek: &KeyName, number: KekNumber) -> Result<(), Problem> {
        match self.covering_freeze(kek) {
            Some(freeze) => Err(FreezeProblem::DestroyedWhileFrozen { kek: kek.clone(), number, freeze }.into()),
            None => Ok(()),
        }
    }

    pub(super) fn covering_freeze(&self, key: &KeyName) -> Option<FreezeName> {
        let scopes = [Scope::All, Scope::Key(key.clone())];
        scopes.into_iter().filter_map(|scope| FIRST.get(&self.cx.db, &(self.id, scope))?).min()
    }

    /// Fails if the intent is known and its key is frozen or retired.
    pub(super) fn check_intent_not_frozen(&self, intent: Digest) -> Result<(), Problem> {
        self.intent(intent).map_or(Ok(()), |intent| self.check_not_frozen(&intent.key, intent.request_id))
    }

    /// Records a freeze or a veto. One that has come back to its signer must have been lost in an accepted restore.
    pub(super) fn record_gossip(&mut self, signer: Machine, message: &SignedMessage, intent: Digest) {
        if self.has_come_back(message, intent) {
            self.record_evidence(signer, message);
        } else {
            self.record_message(signer, message);
        }
    }

    pub(super) fn record_message(&mut self, signer: Machine, message: &SignedMessage) {
        if signer == self.machine {
            OWN_MESSAGES.set(&self.cx.db, &(self.id, digest(message)), &());
        } else {
            self.record_evidence(signer, message);
        }
    }

    /// Records a signed message that must also appear in its signer's own log.
    pub(super) fn record_evidence(&mut self, signer: Machine, message: &SignedMessage) {
        self.ask(Question::Message { signer: self.cx.id_of(&signer), digest: digest(message) });
    }
}

fn digest(message: &SignedMessage) -> Digest {
    message.signed.as_ref().map_or(Digest([0; 32]), content_digest)
}
