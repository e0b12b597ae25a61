//! Offline verification of KEKs in their home node's log.

use crate::support::keks::*;
use crate::support::resumed::{verify_log, verify_together};
use crate::support::world::*;
use tally_audit::event::{EventBody, HsmKeyRestored};
use tally_audit_verify::verify::{ExportedLog, KekProblem, Problem};
use tally_domain::hsm_object::KeyCheckValue;
use tally_domain::*;

fn problems(w: &World, i: usize, log: Vec<EventBody>) -> Vec<KekProblem> {
    let log = w.export(i, [vec![w.boot(i)], log].concat());
    let checked = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint);
    let kek = |problem| match problem {
        Problem::Kek(problem) => problem,
        other => panic!("{other}"),
    };
    checked.map(|_| vec![]).unwrap_or_else(|findings| findings.into_iter().map(|f| kek(f.problem)).collect())
}

fn after_creation(w: &World, log: Vec<EventBody>) -> Vec<KekProblem> {
    problems(w, 0, [w.kek_creation(0), log].concat())
}

const FIRST: KekNumber = KekNumber(1);

#[test]
fn full_kek_lifecycle_verifies_per_log_and_across_logs() {
    let w = World::new();
    assert_eq!(problems(&w, 0, w.kek_lifecycle(0)), []);
    let home = w.export(0, [vec![w.boot(0)], w.kek_lifecycle(0)].concat());
    let report = verify_log(&w.roster, &home.node, &home.entries, &home.checkpoint).unwrap();
    assert_eq!((report.keys, report.wraps, report.permits.len()), (1, 3, 10));
    let record = w.kek_record(0);
    let named =
        |i| vec![w.boot(i), EventBody::HsmKeyPending { record: record.to_bytes() }, w.hsm_active(&record, &[0, 1])];
    let logs: Vec<ExportedLog> = vec![home, w.export(1, named(1)), w.export(2, named(2))];
    verify_together(&w.roster, &logs).unwrap();
}

#[test]
fn kek_outcome_needs_a_matching_permitted_intent_and_must_be_unique() {
    let w = World::new();
    let kek = key_name(VAULT);
    let intent = w.wrap_intent(1, generate_data_key());
    let not_permitted = [KekProblem::NotPermitted { request: request(1), kek: kek.clone() }];
    assert_eq!(after_creation(&w, vec![w.received(&intent), wrapped(&intent, 1, None)]), not_permitted);
    assert_eq!(
        after_creation(&w, vec![wrapped(&intent, 1, None), w.received(&intent), w.permitted(&intent)]),
        not_permitted
    );

    let mismatch = [KekProblem::IntentMismatch { request: request(1), kek: kek.clone() }];
    // The node unwraps different data than the client sent.
    let call = WrapCall::Unwrap { blob: Digest([9; 32]) };
    assert_eq!(after_creation(&w, w.kek_call(1, call, 1, None)), mismatch);
    // The node unwraps data that the client only asked to rewrap.
    let rewrap_intent = w.wrap_intent(1, rewrap());
    let unwrap_intent = Intent { action: Action::Unwrap, ..rewrap_intent.clone() };
    let EventBody::Wrapped(mut entry) = wrapped(&unwrap_intent, 1, None) else { panic!("unexpected event") };
    entry.cause = causing_request(&rewrap_intent);
    assert_eq!(
        after_creation(&w, vec![w.received(&rewrap_intent), w.permitted(&rewrap_intent), EventBody::Wrapped(entry)]),
        mismatch
    );
    // With another KEK.
    let elsewhere = Intent { key: key_name("other"), ..w.wrap_intent(1, generate_data_key()) };
    let log = vec![w.received(&elsewhere), w.permitted(&elsewhere), wrapped(&elsewhere, 1, None)];
    assert_eq!(after_creation(&w, log), mismatch);

    let twice =
        [w.kek_call(1, generate_data_key(), 1, None), vec![wrapped(&w.wrap_intent(1, generate_data_key()), 1, None)]]
            .concat();
    assert_eq!(after_creation(&w, twice), [KekProblem::TwoOutcomes { request: request(1) }]);
}

#[test]
fn a_version_has_one_key_and_follows_the_one_before() {
    let w = World::new();
    let kek = key_name(VAULT);
    let not_next = |number| [KekProblem::OutOfSequence { kek: kek.clone(), number: KekNumber(number) }];
    assert_eq!(after_creation(&w, w.kek_rotation(1, 3)), not_next(3));
    let creation = w.kek_spec_intent(100, &KekSpec::Create { home: node_name(0) });
    assert_eq!(after_creation(&w, vec![kek_created(&creation, 1, 2)]), not_next(1));
    let again = w.kek_spec_intent(1, &KekSpec::Change(KekChange::Rotate));
    let same_key = vec![w.received(&again), w.permitted(&again), kek_created(&again, 2, 1)];
    assert_eq!(after_creation(&w, same_key), not_next(2));
    // Nobody asked for a second version.
    let unrequested = [KekProblem::IntentMismatch { request: request(100), kek: kek.clone() }];
    assert_eq!(after_creation(&w, vec![kek_created(&creation, 2, 2)]), unrequested);

    let no_version = [KekProblem::NoVersion { kek: kek.clone(), number: KekNumber(2) }];
    assert_eq!(after_creation(&w, w.kek_call(1, generate_data_key(), 2, None)), no_version);
    // The majority has named another key than the one that wraps.
    let mut log = w.kek_creation(0);
    let EventBody::KekCreated(created) = &mut log[3] else { panic!("unexpected event") };
    created.check_value = KeyCheckValue([7; 3]);
    let log = [log, w.kek_call(1, generate_data_key(), 1, None)].concat();
    assert_eq!(problems(&w, 0, log), [KekProblem::OtherKek { kek }]);
}

#[test]
fn only_enabled_kek_versions_may_wrap_or_unwrap() {
    let w = World::new();
    let at = UnixMillis(1);
    let disable = w.kek_change(1, KekChange::Disable(FIRST), KekEvent::Disabled);
    let schedule = w.kek_change(2, KekChange::Destroy(FIRST, 0), KekEvent::DestructionScheduled { at });
    let gone = vec![due(KekEvent::Destroying), due(KekEvent::Destroyed)];
    let rotated = w.kek_rotation(3, 2);
    for (n, before) in [
        ("disabled", disable.clone()),
        ("pending-destruction", schedule.clone()),
        ("destroying", [schedule.clone(), gone[..1].to_vec()].concat()),
        ("destroyed", [schedule.clone(), gone.clone()].concat()),
    ] {
        let state = KekProblem::NotEnabled { request: request(9), kek: key_name(VAULT), number: FIRST, state: n };
        for (call, number, from) in [
            (generate_data_key(), 1, None),
            (WrapCall::Unwrap { blob: blob() }, 1, None),
            // Out of the old version into the new one.
            (rewrap(), 2, Some(1)),
        ] {
            let log = [rotated.clone(), before.clone(), w.kek_call(9, call, number, from)].concat();
            assert_eq!(after_creation(&w, log), std::slice::from_ref(&state));
        }
    }
}

#[test]
fn kek_version_transitions_must_be_valid_requested_and_not_early() {
    let w = World::new();
    let kek = key_name(VAULT);
    let impossible = |state, event| [KekProblem::InvalidTransition { kek: kek.clone(), number: FIRST, state, event }];
    let soon = KekEvent::DestructionScheduled { at: UnixMillis(1) };
    assert_eq!(after_creation(&w, vec![due(KekEvent::Destroying)]), impossible("enabled", "destroying"));
    let enable = w.kek_change(1, KekChange::Enable(FIRST), KekEvent::Enabled);
    assert_eq!(after_creation(&w, enable), impossible("enabled", "enabled"));
    let gone = [
        w.kek_change(1, KekChange::Destroy(FIRST, 0), soon),
        vec![due(KekEvent::Destroying), due(KekEvent::Destroyed)],
        w.kek_change(2, KekChange::Cancel(FIRST), KekEvent::DestructionCancelled),
    ];
    assert_eq!(after_creation(&w, gone.concat()), impossible("destroyed", "destruction-cancelled"));

    let copied = w.kek_change(1, KekChange::Replicate(FIRST), KekEvent::Replicated);
    assert_eq!(after_creation(&w, copied.clone()), []);
    assert_eq!(
        after_creation(&w, [gone.clone().concat(), copied].concat())[1..],
        impossible("destroyed", "replicated")
    );
    let unrequested = [KekProblem::Unrequested { kek: kek.clone(), number: FIRST }];
    assert_eq!(after_creation(&w, vec![due(KekEvent::Disabled)]), unrequested);
    // The client wanted it enabled, or another version disabled.
    let mismatch = [KekProblem::IntentMismatch { request: request(1), kek: kek.clone() }];
    assert_eq!(after_creation(&w, w.kek_change(1, KekChange::Enable(FIRST), KekEvent::Disabled)), mismatch);
    let mut other = w.kek_change(1, KekChange::Disable(KekNumber(2)), KekEvent::Disabled);
    if let Some(EventBody::KekChanged(changed)) = other.last_mut() {
        changed.number = FIRST;
    }
    assert_eq!(after_creation(&w, other), mismatch);
    assert_eq!(after_creation(&w, w.kek_change(1, KekChange::Destroy(FIRST, 86_400), soon)), mismatch);

    let later = KekEvent::DestructionScheduled { at: UnixMillis(1_000_000) };
    let early = [w.kek_change(1, KekChange::Destroy(FIRST, 0), later), vec![due(KekEvent::Destroying)]];
    assert_eq!(after_creation(&w, early.concat()), [KekProblem::TooEarly { kek, number: FIRST }]);
}

#[test]
fn kek_is_used_only_on_its_home_node_and_under_its_name() {
    let w = World::new();
    let kek = key_name(VAULT);
    let mut nameless = w.kek_creation(0);
    nameless.pop();
    let log = [nameless, w.kek_call(1, generate_data_key(), 1, None)].concat();
    assert_eq!(problems(&w, 0, log), [KekProblem::NoKek { kek: kek.clone() }]);
    // Another node won the name. This node's KEK stays unused, which is not a fault.
    let mut lost = w.kek_creation(1);
    lost.truncate(4);
    assert_eq!(problems(&w, 1, lost.clone()), []);
    let named = w.hsm_active(&w.kek_record(0), &[0, 2]);
    let stolen = [lost, vec![named], w.kek_call(1, generate_data_key(), 1, None)].concat();
    assert_eq!(problems(&w, 1, stolen), [KekProblem::NotHome { kek, home: node_name(0) }]);
}

#[test]
fn restore_sets_initial_kek_versions_and_cannot_replace_or_revive_one() {
    let w = World::new();
    let kek = key_name(VAULT);
    let restored = |key, state| {
        let (id, check_value) = kek_key(key);
        let versions = vec![KekVersion { number: FIRST, id, check_value, state, created_at: UnixMillis(1) }];
        EventBody::HsmKeyRestored(HsmKeyRestored { key: kek.clone(), file_digest: blob(), versions })
    };
    let used = |restored| {
        let begin = vec![w.hsm_active(&w.kek_record(0), &[0, 1]), restored];
        problems(&w, 0, [begin, w.kek_call(1, generate_data_key(), 1, None), w.kek_rotation(2, 2)].concat())
    };
    assert_eq!(used(restored(1, KekState::Enabled)), []);
    assert!(matches!(used(restored(1, KekState::Destroyed))[..], [KekProblem::NotEnabled { .. }]));
    assert!(matches!(used(restored(7, KekState::Enabled))[..], [KekProblem::OtherKek { .. }]));
    let disabled = [vec![restored(1, KekState::Disabled)], w.kek_call(1, generate_data_key(), 1, None)].concat();
    assert!(matches!(after_creation(&w, disabled)[..], [KekProblem::NotEnabled { .. }]));
    let revived = vec![restored(1, KekState::Destroyed), restored(1, KekState::Enabled)];
    for entries in [vec![restored(7, KekState::Enabled)], revived] {
        assert!(matches!(after_creation(&w, entries)[..], [KekProblem::OutOfSequence { .. }]));
    }
}
