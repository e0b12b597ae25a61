//! Checks one log's freezes: the node uses no frozen key, and signs a freeze or an unfreeze vote only for an intent
//! that it has permitted.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::verify::finding::{EntryRef, FreezeProblem, Problem};
use crate::verify::machines::Machine;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::content_digest;
use tally_domain::freeze::{FreezeSpec, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::{Action, Digest, Freeze, FreezeName, Intent, KekNumber, KeyName, RequestId, Scope, UnixMillis};

/// The freezes of a log.
#[derive(Default)]
pub(in crate::verify) struct FreezeHistory {
    in_force: BTreeMap<FreezeName, Scope>,
    lifted: BTreeSet<FreezeName>,
    /// Content digests of the messages signed by this log's node. Signatures are left out because their key IDs are
    /// unsigned, so others can change them.
    pub(in crate::verify) own_messages: BTreeSet<Digest>,
    /// Messages signed by other nodes.
    pub(in crate::verify) peer_messages: Vec<PeerMessage>,
}

/// Another node's signed message, and its position in the log.
pub(in crate::verify) struct PeerMessage {
    pub(in crate::verify) signer: Machine,
    pub(in crate::verify) digest: Digest,
    pub(in crate::verify) time: UnixMillis,
    pub(in crate::verify) entry_index: u64,
}

impl Walk<'_> {
    pub(super) fn check_freeze(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let ((signer, freeze), roster) = self
            .verify_with_history(|roster| Freeze::verify(message, roster))
            .map_err(FreezeProblem::InvalidMessage)?;
        let name = FreezeName { by: signer.clone(), id: freeze.id };
        let matches_intent = |intent: &Intent| {
            let spec = FreezeSpec::from_bytes(&intent.content);
            intent.action == Action::Freeze && spec.is_ok_and(|spec| spec.scope == freeze.scope)
        };
        let signer = Machine::in_roster(roster, &signer);
        let is_own_freeze = signer == self.machine;
        self.record_message(signer, message);
        if !self.freezes.lifted.contains(&name) {
            self.freezes.in_force.insert(name, freeze.scope.clone());
        }
        if is_own_freeze { self.check_permitted(freeze.intent, matches_intent) } else { Ok(()) }
    }

    pub(super) fn check_unfreeze_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (signer, unfreeze) = Unfreeze::verify(message, self.roster).map_err(FreezeProblem::InvalidMessage)?;
        if signer != self.report.node {
            return Err(FreezeProblem::ForeignVote { signer }.into());
        }
        self.record_message(self.machine.clone(), message);
        let matches_intent = |intent: &Intent| {
            let spec = UnfreezeSpec::from_bytes(&intent.content);
            intent.action == Action::Unfreeze && spec.is_ok_and(|spec| spec.lifts == unfreeze.lifts)
        };
        self.check_permitted(unfreeze.intent, matches_intent)
    }

    pub(super) fn check_unfreeze(&mut self, certificate: &UnfreezeCertificate) -> Result<(), Problem> {
        let (unfreeze, roster) =
            self.verify_with_history(|roster| certificate.verify(roster)).map_err(FreezeProblem::NoMajority)?;
        for name in unfreeze.lifts {
            self.freezes.in_force.remove(&name);
            self.freezes.lifted.insert(name);
        }
        let mut result = Ok(());
        for message in &certificate.votes {
            let (signer, _) = Unfreeze::verify(message, roster).map_err(FreezeProblem::InvalidMessage)?;
            let machine = Machine::in_roster(roster, &signer);
            if machine != self.machine {
                self.record_message(machine, message);
            } else if !self.freezes.own_messages.contains(&digest(message)) {
                let evidence_at = EntryRef { node: signer.clone(), entry_index: self.entry_index };
                result = Err(FreezeProblem::MessageRemoved { signer, evidence_at }.into());
            }
        }
        result
    }

    /// Fails if this node has logged the request's key as frozen or retired.
    pub(super) fn check_not_frozen(&self, key: &KeyName, request: RequestId) -> Result<(), Problem> {
        self.check_not_retired(key, request)?;
        match self.covering_freeze(key).cloned() {
            Some(freeze) => Err(FreezeProblem::UsedWhileFrozen { request, key: key.clone(), freeze }.into()),
            None => Ok(()),
        }
    }

    /// Fails if the KEK is frozen, because its versions must not be destroyed then.
    pub(super) fn check_destruction_not_frozen(&self, kek: &KeyName, number: KekNumber) -> Result<(), Problem> {
        match self.covering_freeze(kek).cloned() {
            Some(freeze) => Err(FreezeProblem::DestroyedWhileFrozen { kek: kek.clone(), number, freeze }.into()),
            None => Ok(()),
        }
    }

    pub(super) fn covering_freeze(&self, key: &KeyName) -> Option<&FreezeName> {
        self.freezes.in_force.iter().find(|(_, scope)| scope.covers(key)).map(|(freeze, _)| freeze)
    }

    /// Fails if the intent is known and its key is frozen or retired.
    pub(super) fn check_intent_not_frozen(&self, intent: Digest) -> Result<(), Problem> {
        match self.intents.get(&intent) {
            Some(Ok(intent)) => self.check_not_frozen(&intent.key, intent.request_id),
            _ => Ok(()),
        }
    }

    pub(super) fn record_message(&mut self, signer: Machine, message: &SignedMessage) {
        if signer == self.machine {
            self.freezes.own_messages.insert(digest(message));
        } else {
            self.record_evidence(signer, message);
        }
    }

    /// Records a signed message that must also appear in its signer's own log.
    pub(super) fn record_evidence(&mut self, signer: Machine, message: &SignedMessage) {
        self.freezes.peer_messages.push(PeerMessage {
            signer,
            digest: digest(message),
            time: self.time,
            entry_index: self.entry_index,
        });
    }

    /// Checks that a message signed by this node has a matching intent that the node permitted.
    pub(super) fn check_permitted(
        &self,
        digest: Digest,
        matches_intent: impl Fn(&Intent) -> bool,
    ) -> Result<(), Problem> {
        let intent = self.intents.get(&digest).and_then(|intent| intent.as_ref().ok());
        let permitted = intent.is_some_and(|intent| {
            matches_intent(intent) && self.has_permitted(&(intent.tenant.clone(), intent.request_id), digest)
        });
        if permitted { Ok(()) } else { Err(FreezeProblem::NotPermitted.into()) }
    }
}

fn digest(message: &SignedMessage) -> Digest {
    message.signed.as_ref().map_or(Digest([0; 32]), content_digest)
}
