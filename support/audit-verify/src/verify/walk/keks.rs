//! Checks one log's KEKs: versions change state in order, and are used only on request and while enabled.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::verify::finding::{KekProblem, Problem};
use crate::verify::ledger::Question;
use crate::verify::machines::MachineId;
use crate::verify::state::{Table, Tag, codec};
use crate::verify::warning::WarningKind;
use tally_audit::event::{CausingRequest, HsmKeyRestored, KekChanged, KekCreated, KekUsed};
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{
    Action, Intent, KekChange, KekEvent, KekNumber, KekSpec, KekState, KekVersion, KeyName, WrapCall, WrapKind,
    WrapSpec,
};

/// The KEK versions that each log has recorded, their IDs, and the highest number of each KEK.
const VERSIONS: Table<(MachineId, KeyName, KekNumber), Version> = Table::new(Tag::KekVersion);
const IDS: Table<(MachineId, KekId), ()> = Table::new(Tag::KekId);
const LAST: Table<(MachineId, KeyName), KekNumber> = Table::new(Tag::KekLast);

/// KEKs already used, so that each is checked against its record only once.
const USED: Table<(MachineId, KeyName), ()> = Table::new(Tag::KekUsed);

struct Version {
    id: KekId,
    check_value: KeyCheckValue,
    state: KekState,
}
codec!(struct Version { id, check_value, state });

impl Walk<'_> {
    fn kek_version(&self, kek: &KeyName, number: KekNumber) -> Option<Version> {
        VERSIONS.get(&self.cx.db, &(self.id, kek.clone(), number))
    }

    /// Records the next version of a KEK.
    fn add_kek_version(&self, kek: &KeyName, number: KekNumber, version: Version) {
        VERSIONS.set(&self.cx.db, &(self.id, kek.clone(), number), &version);
        IDS.set(&self.cx.db, &(self.id, version.id), &());
        LAST.set(&self.cx.db, &(self.id, kek.clone()), &number);
    }

    pub(super) fn check_kek_creation(&mut self, created: KekCreated) -> Result<(), Problem> {
        let KekCreated { cause, kek, number, id, check_value } = created;
        let matches_intent = |intent: &Intent| match (number, KekSpec::from_bytes(&intent.content)) {
            (KekNumber::FIRST, Ok(KekSpec::Create { .. })) => intent.action == Action::CreateKek,
            (_, Ok(KekSpec::Change(KekChange::Rotate))) => intent.action == Action::ChangeKek,
            _ => false,
        };
        self.check_kek_intent(&cause, &kek, matches_intent)?;
        let last = LAST.get(&self.cx.db, &(self.id, kek.clone())).unwrap_or(KekNumber(0));
        let id_in_use = IDS.has(&self.cx.db, &(self.id, id));
        if number != last.next() || id_in_use {
            return Err(KekProblem::OutOfSequence { kek, number }.into());
        }
        self.add_kek_version(&kek, number, Version { id, check_value, state: KekState::Enabled });
        if number > KekNumber::FIRST {
            self.record_kek_use(kek.clone());
        }
        self.check_not_frozen(&kek, cause.request_id)?;
        self.check_administration(&(cause.tenant, cause.request_id))
    }

    /// A restore introduces versions of a KEK to a log, or brings those of an older disk copy up to date. It neither
    /// replaces a version's key nor revives a destroyed one.
    pub(super) fn check_hsm_key_restore(&mut self, restored: HsmKeyRestored) -> Result<(), Problem> {
        let HsmKeyRestored { key: kek, versions, .. } = restored;
        let is_gone = |state| matches!(state, KekState::Destroying | KekState::Destroyed);
        for (expected, version) in (1..).zip(versions) {
            let KekVersion { number, id, check_value, state, .. } = version;
            let known = self.kek_version(&kek, number);
            let continues = |known: &Version| {
                known.id == id && known.check_value == check_value && (is_gone(state) || !is_gone(known.state))
            };
            if number != KekNumber(expected) || !known.as_ref().is_none_or(continues) {
                return Err(KekProblem::OutOfSequence { kek, number }.into());
            }
            let version = Version { id, check_value, state };
            match known {
                None => self.add_kek_version(&kek, number, version),
                Some(known) if known.state == state => {}
                Some(_) => {
                    VERSIONS.set(&self.cx.db, &(self.id, kek.clone(), number), &version);
                    self.warn(WarningKind::KekChangedByRestore { kek: kek.clone(), number });
                }
            }
        }
        Ok(())
    }

    pub(super) fn check_kek_change(&mut self, changed: KekChanged) -> Result<(), Problem> {
        let KekChanged { cause, kek, number, event } = changed;
        match (&cause, event) {
            (None, KekEvent::Destroying | KekEvent::Destroyed) => {}
            (None, KekEvent::DestructionCancelled) => {
                self.warn(WarningKind::KekChangedByRestore { kek: kek.clone(), number });
            }
            (Some(cause), _) => {
                let matches_intent = |intent: &Intent| match KekSpec::from_bytes(&intent.content) {
                    Ok(KekSpec::Change(change)) => {
                        intent.action == Action::ChangeKek
                            && change_causes_event(change, event)
                            && keeps_delay(intent, change, event)
                            && change.version() == Some(number)
                    }
                    _ => false,
                };
                self.check_kek_intent(cause, &kek, matches_intent)?;
            }
            (None, _) => return Err(KekProblem::Unrequested { kek, number }.into()),
        }
        let time = self.state.time;
        let version = self.kek_version(&kek, number);
        let version = version.ok_or_else(|| KekProblem::NoVersion { kek: kek.clone(), number })?;
        let next = version.state.after(event).ok_or_else(|| KekProblem::InvalidTransition {
            kek: kek.clone(),
            number,
            state: version.state.as_str(),
            event: event.as_str(),
        })?;
        let destroyed_early =
            matches!((version.state, next), (KekState::PendingDestruction { at }, KekState::Destroying) if time < at);
        VERSIONS.set(&self.cx.db, &(self.id, kek.clone(), number), &Version { state: next, ..version });
        self.record_kek_use(kek.clone());
        if destroyed_early {
            return Err(KekProblem::TooEarly { kek, number }.into());
        }
        match cause {
            Some(cause) => {
                self.check_not_frozen(&kek, cause.request_id)?;
                self.check_administration(&(cause.tenant, cause.request_id))
            }
            None => self.check_destruction_not_frozen(&kek, number),
        }
    }

    pub(super) fn check_wrap_operation(&mut self, wrapped: KekUsed) -> Result<(), Problem> {
        self.state.counts.wraps += 1;
        let KekUsed { cause, kind, kek, number, source_version: from, blob_digest: blob } = wrapped;
        let matches_intent = |intent: &Intent| match WrapSpec::from_bytes(&intent.content) {
            Ok(WrapSpec { call: WrapCall::Unwrap { blob: unwrapped }, .. }) => {
                kind == WrapKind::Unwrap && unwrapped == blob
            }
            Ok(WrapSpec { call, .. }) => call.kind() == kind && intent.action == kind.action(),
            Err(_) => false,
        };
        self.check_kek_intent(&cause, &kek, matches_intent)?;
        let request = (cause.tenant.clone(), cause.request_id);
        if self.update_request(&request, |state| std::mem::replace(&mut state.has_used_kek, true)) {
            return Err(KekProblem::TwoOutcomes { request: cause.request_id }.into());
        }
        self.check_limit_clearance(&request, Some(cause.intent_digest))?;
        for number in [Some(number), from].into_iter().flatten() {
            let version = self.kek_version(&kek, number);
            let version = version.ok_or_else(|| KekProblem::NoVersion { kek: kek.clone(), number })?;
            if version.state != KekState::Enabled {
                let request = cause.request_id;
                let state = version.state.as_str();
                return Err(KekProblem::NotEnabled { request, kek, number, state }.into());
            }
        }
        self.record_kek_use(kek.clone());
        self.check_not_frozen(&kek, cause.request_id)
    }

    /// Checks that the intent asks for exactly this operation.
    fn check_kek_intent(
        &self,
        cause: &CausingRequest,
        kek: &KeyName,
        matches_intent: impl FnOnce(&Intent) -> bool,
    ) -> Result<(), Problem> {
        if self.intent(cause.intent_digest).is_some_and(|intent| intent.key == *kek && matches_intent(&intent)) {
            return Ok(());
        }
        Err(KekProblem::IntentMismatch { request: cause.request_id, kek: kek.clone() }.into())
    }

    fn record_kek_use(&mut self, kek: KeyName) {
        let key = (self.id, kek.clone());
        if !USED.has(&self.cx.db, &key) {
            USED.set(&self.cx.db, &key, &());
            let first = self.kek_version(&kek, KekNumber::FIRST).map(|v| (v.id, v.check_value));
            self.ask(Question::Kek { kek, first });
        }
    }
}

/// The delay of a destruction cannot start before its intent is valid.
fn keeps_delay(intent: &Intent, change: KekChange, event: KekEvent) -> bool {
    let KekEvent::DestructionScheduled { at } = event else { return true };
    change.delay_ms().is_some_and(|delay| intent.not_before.plus(delay) <= at.plus(CLOCK_TOLERANCE_MS))
}

fn change_causes_event(change: KekChange, event: KekEvent) -> bool {
    matches!(
        (change, event),
        (KekChange::Disable(_), KekEvent::Disabled)
            | (KekChange::Enable(_), KekEvent::Enabled)
            | (KekChange::Destroy(..), KekEvent::DestructionScheduled { .. })
            | (KekChange::Cancel(_), KekEvent::DestructionCancelled)
            | (KekChange::Replicate(_), KekEvent::Replicated)
    )
}
