//! A frozen KEK cannot wrap, unwrap or be changed, whether on a client's request or on a schedule.

use crate::frozen::{freezes_of, frozen, notes};
use crate::keks::*;
use crate::world::*;
use tally_domain::key::KeyState;
use tally_domain::*;
use tally_ports::hsm::{GeneratedKek, KekId, KeyCheckValue};
use tally_ports::store::{FreezeWrite, Write, WriteBatch};
use tally_signer::freeze::Freezes;
use tally_signer::hsm_key::{admit_create_hsm, register_name_batch};
use tally_signer::kek::{
    KekPlan, KekView, PlannedKekChange, admit_change_kek, destroy_batch, new_version, with_first_version,
};
use tally_signer::request::Permit;
use tally_signer::wrap::{AttachedData, WrapOperation, admit_wrap};

fn vault_scope() -> Scope {
    Scope::Key(vault().name)
}

fn call(
    w: &World,
    intent: &Intent,
    attached: AttachedData,
    before: Option<&[u8]>,
    freezes: &Freezes,
) -> Result<Permit<WrapOperation>, Refusal> {
    let record = vault();
    let versions = two_versions();
    let kek = KekView { record: &record, state: KeyState::Active, versions: &versions, freezes };
    admit_wrap(verified(w, intent), kek, attached, before, &name(0), &w.bundle, NOW)
}

/// Requests a change of a KEK whose version 1 is in `state`.
fn change(
    w: &World,
    change: KekChange,
    state: KekState,
    freezes: &Freezes,
) -> Result<Permit<PlannedKekChange>, Refusal> {
    let record = vault();
    let versions = [version(1, state)];
    let kek = KekView { record: &record, state: KeyState::Active, versions: &versions, freezes };
    let intent = change_intent(w, &KekSpec::Change(change));
    admit_change_kek(verified(w, &intent), kek, HOUR, &name(0), &w.bundle, NOW)
}

/// Every change, with the state in which it is requested.
fn changes() -> [(KekChange, KekState); 6] {
    let n = KekNumber(1);
    let at = NOW.plus(HOUR);
    [
        (KekChange::Rotate, KekState::Enabled),
        (KekChange::Disable(n), KekState::Enabled),
        (KekChange::Enable(n), KekState::Disabled),
        (KekChange::Destroy(n, 3_600), KekState::Enabled),
        (KekChange::Cancel(n), KekState::PendingDestruction { at }),
        (KekChange::Replicate(n), KekState::Enabled),
    ]
}

/// Every call to a KEK, with its attached data.
fn calls() -> Vec<(WrapCall, AttachedData)> {
    let wrapped = || AttachedData::Wrapped(blob(label(1)));
    let digest = Digest::of(&blob(label(1)));
    vec![
        (generate(None), AttachedData::Nothing),
        wrapping(&[9; 32]),
        (WrapCall::Unwrap { blob: digest }, wrapped()),
        (WrapCall::Rewrap { blob: digest, version: None }, wrapped()),
    ]
}

#[test]
fn every_use_or_change_of_a_frozen_kek_is_refused_before_policy_evaluation() {
    let w = World::new();
    let of_it = frozen(&w, 1, 7, &vault_scope());
    let of_all = frozen(&w, 2, 8, &Scope::All);
    let of_another = freezes_of(&[&frozen(&w, 1, 9, &notes())]);
    let create = change_intent(&w, &KekSpec::Create { home: name(0) });
    let creates = |freezes: &Freezes| {
        admit_create_hsm(verified(&w, &create), None, &name(0), freezes, &w.bundle, NOW).map(drop).map_err(|r| r.reason)
    };
    for (made, scope) in [(&of_it, "key"), (&of_all, "all")] {
        let active = freezes_of(&[made]);
        for (operation, attached) in calls() {
            let refusal = call(&w, &wrap_intent(&w, operation), attached, None, &active).map(drop).unwrap_err();
            assert_eq!((refusal.reason, &*refusal.metadata["scope"]), (Reason::Frozen, scope));
            assert_eq!(refusal.metadata["freeze"], made.freeze.id.to_string());
        }
        // Policy would deny it: it is too long.
        let (long, attached) = wrapping(&[9; 65]);
        assert_eq!(reason(call(&w, &wrap_intent(&w, long), attached, None, &active)), Reason::Frozen);
        // A repeated request does not return its plaintext again.
        let with_plaintext = wrap_intent(&w, WrapCall::GenerateDataKey { bytes: 32, plaintext: true, version: None });
        assert_eq!(
            reason(call(&w, &with_plaintext, AttachedData::Nothing, Some(&blob(label(1))), &active)),
            Reason::Frozen
        );
        for (operation, state) in changes() {
            assert_eq!(reason(change(&w, operation, state, &active)), Reason::Frozen, "{operation:?}");
        }
        // The creation of a KEK with this name may still be in progress.
        assert_eq!(creates(&active), Err(Reason::Frozen));
    }
    for (operation, attached) in calls() {
        assert!(call(&w, &wrap_intent(&w, operation), attached, None, &of_another).is_ok());
    }
    for (operation, state) in changes() {
        assert!(change(&w, operation, state, &of_another).is_ok(), "{operation:?}");
    }
    assert_eq!(creates(&of_another), Ok(()));
}

#[test]
fn no_write_batch_of_a_frozen_kek_is_committed() {
    let w = World::new();
    let none = Freezes::default();
    let boot = &w.boots[0];
    let kek = vault().name;
    let assert_guarded = |batch: &WriteBatch| {
        let of_kek = |write: &Write| matches!(write, Write::Freeze(FreezeWrite::NotFrozen { key }) if *key == kek);
        assert_eq!(batch.writes.iter().filter(|write| of_kek(write)).count(), 1, "{batch:?}");
    };
    let (sealing, attached) = wrapping(&[9; 32]);
    let (_, in_progress) = started(call(&w, &wrap_intent(&w, sealing), attached, None, &none).unwrap());
    assert_guarded(&in_progress.with_ciphertext(vec![7; 109]).batch(boot, NOW));
    let opening = WrapCall::Unwrap { blob: Digest::of(&blob(label(1))) };
    let (_, in_progress) =
        started(call(&w, &wrap_intent(&w, opening), AttachedData::Wrapped(blob(label(1))), None, &none).unwrap());
    assert_guarded(&in_progress.verified(&SecretBytes::new(vec![9; 32])).unwrap().batch(boot, NOW));

    let made = GeneratedKek { check_value: KeyCheckValue([3; 3]), wrapped_for_standby: None };
    for (operation, state) in changes() {
        let permit = change(&w, operation, state, &none).unwrap().start_uncharged().unwrap();
        assert_guarded(&match permit.operation().plan {
            KekPlan::Generate(number) => {
                permit.batch(&new_version(number, KekId([3; 16]), &made, NOW), None, boot, NOW)
            }
            KekPlan::Replicate(version) => permit.batch(&version, None, boot, NOW),
            KekPlan::Transition { from, to, .. } => permit.batch(&KekVersion { state: to, ..from }, None, boot, NOW),
        });
    }
    let create = verified(&w, &change_intent(&w, &KekSpec::Create { home: name(0) }));
    let first = new_version(KekNumber::FIRST, KekId([3; 16]), &made, NOW);
    let named = register_name_batch(&create, &vault(), boot, NOW);
    assert_guarded(&with_first_version(named, &create, &first, None, boot, NOW));
    // The same holds for the background writes that destroy a version.
    let pending = version(1, KekState::PendingDestruction { at: NOW });
    assert_guarded(&destroy_batch(&kek, &pending, KekEvent::Destroying, boot, NOW).unwrap().0);
    assert_guarded(&destroy_batch(&kek, &version(1, KekState::Destroying), KekEvent::Destroyed, boot, NOW).unwrap().0);
}
