//! Checks one log's freezes: the node does nothing that a freeze in force stops, and signs only permitted statements.

use super::Walk;
use crate::verify::finding::{FreezeProblem, Problem, Witness};
use crate::verify::machines::Machine;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::Statement;
use tally_domain::dsse::content_digest;
use tally_domain::freeze::{FreezeSpec, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::{Action, Digest, Freeze, FreezeName, Intent, KekNumber, KeyName, RequestId, Scope, UnixMillis};

/// The freezes of a log.
#[derive(Default)]
pub(in crate::verify) struct Trace {
    in_force: BTreeMap<FreezeName, Scope>,
    lifted: BTreeSet<FreezeName>,
    /// Content digests of the messages signed by this log's node. Signatures are left out because they carry hints that
    /// others can change.
    pub(in crate::verify) own: BTreeSet<Digest>,
    /// Messages signed by other nodes.
    pub(in crate::verify) others: Vec<Word>,
}

/// Another node's signed message, and its position in the log.
pub(in crate::verify) struct Word {
    pub(in crate::verify) by: Machine,
    pub(in crate::verify) digest: Digest,
    pub(in crate::verify) time: UnixMillis,
    pub(in crate::verify) leaf: u64,
}

impl Walk<'_> {
    pub(super) fn frozen(&mut self, statement: &Statement) -> Result<(), Problem> {
        let ((by, freeze), then) =
            self.open_past(|then| Freeze::open(statement, then)).map_err(FreezeProblem::Statement)?;
        let name = FreezeName { by: by.clone(), id: freeze.id };
        let asked = |intent: &Intent| {
            let spec = FreezeSpec::from_bytes(&intent.content);
            intent.action == Action::Freeze && spec.is_ok_and(|spec| spec.scope == freeze.scope)
        };
        let by = Machine::of(then, &by);
        let own = by == self.machine;
        self.word(by, statement);
        if !self.freezes.lifted.contains(&name) {
            self.freezes.in_force.insert(name, freeze.scope.clone());
        }
        if own { self.was_asked(freeze.intent, asked) } else { Ok(()) }
    }

    pub(super) fn unfreezing(&mut self, statement: &Statement) -> Result<(), Problem> {
        let (by, unfreeze) = Unfreeze::open(statement, self.roster).map_err(FreezeProblem::Statement)?;
        if by != self.report.node {
            return Err(FreezeProblem::NotItsOwn { by }.into());
        }
        self.word(self.machine.clone(), statement);
        let asked = |intent: &Intent| {
            let spec = UnfreezeSpec::from_bytes(&intent.content);
            intent.action == Action::Unfreeze && spec.is_ok_and(|spec| spec.lifts == unfreeze.lifts)
        };
        self.was_asked(unfreeze.intent, asked)
    }

    pub(super) fn unfrozen(&mut self, certificate: &UnfreezeCertificate) -> Result<(), Problem> {
        let (unfreeze, then) = self.open_past(|then| certificate.open(then)).map_err(FreezeProblem::NoMajority)?;
        for name in unfreeze.lifts {
            self.freezes.in_force.remove(&name);
            self.freezes.lifted.insert(name);
        }
        let mut missing = Ok(());
        for statement in &certificate.statements {
            let (by, _) = Unfreeze::open(statement, then).map_err(FreezeProblem::Statement)?;
            let machine = Machine::of(then, &by);
            if machine != self.machine {
                self.word(machine, statement);
            } else if !self.freezes.own.contains(&digest(statement)) {
                let shown_by = Witness { node: by.clone(), leaf: self.leaf };
                missing = Err(FreezeProblem::WordRemoved { by, shown_by }.into());
            }
        }
        missing
    }

    /// Fails if this node has logged the request's key as frozen or retired.
    pub(super) fn is_not_frozen(&self, key: &KeyName, request: RequestId) -> Result<(), Problem> {
        self.is_not_retired(key, request)?;
        match self.freeze_of(key).cloned() {
            Some(freeze) => Err(FreezeProblem::UsedWhileFrozen { request, key: key.clone(), freeze }.into()),
            None => Ok(()),
        }
    }

    /// Fails if the KEK is frozen, because its versions must not be destroyed then.
    pub(super) fn is_not_destroyed_frozen(&self, kek: &KeyName, number: KekNumber) -> Result<(), Problem> {
        match self.freeze_of(kek).cloned() {
            Some(freeze) => Err(FreezeProblem::DestroyedWhileFrozen { kek: kek.clone(), number, freeze }.into()),
            None => Ok(()),
        }
    }

    pub(super) fn freeze_of(&self, key: &KeyName) -> Option<&FreezeName> {
        self.freezes.in_force.iter().find(|(_, scope)| scope.covers(key)).map(|(freeze, _)| freeze)
    }

    /// Fails if the intent is known and its key is frozen or retired.
    pub(super) fn intent_is_not_frozen(&self, intent: Digest) -> Result<(), Problem> {
        match self.intents.get(&intent) {
            Some(Ok(intent)) => self.is_not_frozen(&intent.key, intent.request_id),
            _ => Ok(()),
        }
    }

    pub(super) fn word(&mut self, by: Machine, statement: &Statement) {
        if by == self.machine {
            self.freezes.own.insert(digest(statement));
        } else {
            self.shown_word(by, statement);
        }
    }

    /// Records a signed message that must also appear in its signer's own log.
    pub(super) fn shown_word(&mut self, by: Machine, statement: &Statement) {
        self.freezes.others.push(Word { by, digest: digest(statement), time: self.time, leaf: self.leaf });
    }

    /// Checks that a message signed by this node has a matching intent that the node permitted.
    pub(super) fn was_asked(&self, digest: Digest, asked: impl Fn(&Intent) -> bool) -> Result<(), Problem> {
        let intent = self.intents.get(&digest).and_then(|intent| intent.as_ref().ok());
        let permitted = intent.is_some_and(|intent| {
            asked(intent) && self.has_permitted(&(intent.tenant.clone(), intent.request_id), digest)
        });
        if permitted { Ok(()) } else { Err(FreezeProblem::NotPermitted.into()) }
    }
}

fn digest(statement: &Statement) -> Digest {
    statement.signed.as_ref().map_or(Digest([0; 32]), content_digest)
}
