//! Checks one log's KEKs: versions change state in order, and are used only on request and while enabled.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! `Fact` is a verified result that is later compared across all logs.

use super::Walk;
use crate::event::{CausingRequest, HsmKeyRestored, KekChanged, KekCreated, KekUsed};
use crate::verify::finding::{KekProblem, Problem};
use crate::verify::ledger::{Fact, RequestKey};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::{
    Action, Intent, KekChange, KekEvent, KekNumber, KekSpec, KekState, KekVersion, KeyName, WrapCall, WrapKind,
    WrapSpec,
};

/// The KEK versions that the log has recorded so far.
#[derive(Default)]
pub(super) struct KekHistory {
    versions: BTreeMap<(KeyName, KekNumber), Version>,
    completed_requests: BTreeSet<RequestKey>,
    /// KEKs already used, so that each is checked against its record only once.
    used: BTreeSet<KeyName>,
}

struct Version {
    id: KekId,
    check_value: KeyCheckValue,
    state: KekState,
}

impl Walk<'_> {
    pub(super) fn check_kek_creation(&mut self, created: KekCreated) -> Result<(), Problem> {
        let KekCreated { cause, kek, number, id, check_value } = created;
        let matches_intent = |intent: &Intent| match (number, KekSpec::from_bytes(&intent.content)) {
            (KekNumber::FIRST, Ok(KekSpec::Create { .. })) => intent.action == Action::CreateKek,
            (_, Ok(KekSpec::Change(KekChange::Rotate))) => intent.action == Action::ChangeKek,
            _ => false,
        };
        self.check_kek_permitted(&cause, &kek, matches_intent)?;
        let last = (kek.clone(), KekNumber(0))..=(kek.clone(), KekNumber(u32::MAX));
        let last = self.keks.versions.range(last).next_back().map_or(KekNumber(0), |((_, last), _)| *last);
        let id_in_use = self.keks.versions.values().any(|v| v.id == id);
        if number != last.next() || id_in_use {
            return Err(KekProblem::OutOfSequence { kek, number }.into());
        }
        self.keks.versions.insert((kek.clone(), number), Version { id, check_value, state: KekState::Enabled });
        if number > KekNumber::FIRST {
            self.record_kek_use(kek.clone());
        }
        self.check_not_frozen(&kek, cause.request_id)
    }

    /// A restore introduces the first versions of a KEK to a log. It must not change a version that the log already
    /// has.
    pub(super) fn check_hsm_key_restore(&mut self, restored: HsmKeyRestored) -> Result<(), Problem> {
        let HsmKeyRestored { key: kek, versions, .. } = restored;
        for (expected, version) in (1..).zip(versions) {
            let KekVersion { number, id, check_value, state, .. } = version;
            if number != KekNumber(expected) || self.keks.versions.contains_key(&(kek.clone(), number)) {
                return Err(KekProblem::OutOfSequence { kek, number }.into());
            }
            self.keks.versions.insert((kek.clone(), number), Version { id, check_value, state });
        }
        Ok(())
    }

    pub(super) fn check_kek_change(&mut self, changed: KekChanged) -> Result<(), Problem> {
        let KekChanged { cause, kek, number, event } = changed;
        match (&cause, event) {
            (None, KekEvent::Destroying | KekEvent::Destroyed) => {}
            (Some(cause), _) => {
                let matches_intent = |intent: &Intent| match KekSpec::from_bytes(&intent.content) {
                    Ok(KekSpec::Change(change)) => {
                        intent.action == Action::ChangeKek
                            && change_causes_event(change, event)
                            && change.version() == Some(number)
                    }
                    _ => false,
                };
                self.check_kek_permitted(cause, &kek, matches_intent)?;
            }
            (None, _) => return Err(KekProblem::Unrequested { kek, number }.into()),
        }
        let time = self.time;
        let version = self.keks.versions.get_mut(&(kek.clone(), number));
        let version = version.ok_or_else(|| KekProblem::NoVersion { kek: kek.clone(), number })?;
        let next = version.state.after(event).ok_or_else(|| KekProblem::InvalidTransition {
            kek: kek.clone(),
            number,
            state: version.state.as_str(),
            event: event.as_str(),
        })?;
        let destroyed_early =
            matches!((version.state, next), (KekState::PendingDestruction { at }, KekState::Destroying) if time < at);
        version.state = next;
        self.record_kek_use(kek.clone());
        if destroyed_early {
            return Err(KekProblem::TooEarly { kek, number }.into());
        }
        match cause {
            Some(cause) => self.check_not_frozen(&kek, cause.request_id),
            None => self.check_destruction_not_frozen(&kek, number),
        }
    }

    pub(super) fn check_wrap_operation(&mut self, wrapped: KekUsed) -> Result<(), Problem> {
        self.report.wraps += 1;
        let KekUsed { cause, kind, kek, number, source_version: from, blob_digest: blob } = wrapped;
        let matches_intent = |intent: &Intent| match WrapSpec::from_bytes(&intent.content) {
            Ok(WrapSpec { call: WrapCall::Unwrap { blob: unwrapped }, .. }) => {
                kind == WrapKind::Unwrap && unwrapped == blob
            }
            Ok(WrapSpec { call, .. }) => call.kind() == kind && intent.action == kind.action(),
            Err(_) => false,
        };
        self.check_kek_permitted(&cause, &kek, matches_intent)?;
        if !self.keks.completed_requests.insert((cause.tenant.clone(), cause.request_id)) {
            return Err(KekProblem::TwoOutcomes { request: cause.request_id }.into());
        }
        self.check_limit_clearance(&(cause.tenant.clone(), cause.request_id), Some(cause.intent_digest))?;
        for number in [Some(number), from].into_iter().flatten() {
            let version = self.keks.versions.get(&(kek.clone(), number));
            let version = version.ok_or_else(|| KekProblem::NoVersion { kek: kek.clone(), number })?;
            if version.state != KekState::Enabled {
                let (request, state) = (cause.request_id, version.state.as_str());
                return Err(KekProblem::NotEnabled { request, kek, number, state }.into());
            }
        }
        self.record_kek_use(kek.clone());
        self.check_not_frozen(&kek, cause.request_id)
    }

    /// Checks that the node has permitted an intent for exactly this operation.
    fn check_kek_permitted(
        &self,
        cause: &CausingRequest,
        kek: &KeyName,
        matches_intent: impl FnOnce(&Intent) -> bool,
    ) -> Result<(), Problem> {
        let request = (cause.tenant.clone(), cause.request_id);
        let not_permitted = KekProblem::NotPermitted { request: cause.request_id, kek: kek.clone() };
        let Some(Ok(intent)) = self.intents.get(&cause.intent_digest) else { return Err(not_permitted.into()) };
        if !self.has_permitted(&request, cause.intent_digest) {
            return Err(not_permitted.into());
        }
        if intent.key == *kek && matches_intent(intent) {
            return Ok(());
        }
        Err(KekProblem::IntentMismatch { request: cause.request_id, kek: kek.clone() }.into())
    }

    fn record_kek_use(&mut self, kek: KeyName) {
        if self.keks.used.insert(kek.clone()) {
            let first = self.keks.versions.get(&(kek.clone(), KekNumber::FIRST)).map(|v| (v.id, v.check_value));
            self.add_fact(Fact::KekUse { kek, first });
        }
    }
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
