//! Freezes: a frozen key is not used, a single node cannot lift a freeze, and no signed message is missing from a log.

mod retirements;

use crate::support::freezes::*;
use crate::support::keks::*;
use crate::support::resumed::{verify_log, verify_partial};
use crate::support::world::*;
use tally_audit::event::{Event, EventBody};
use tally_audit_verify::verify::{
    CLOCK_SLACK_MS, EXPORT_SLACK_MS, EntryRef, ExportedLog, FreezeProblem, Problem, WarningKind,
};
use tally_domain::boot::{BadSignedMessage, SignedMessage};
use tally_domain::*;

fn problems(w: &World, i: usize, log: Vec<EventBody>) -> Vec<Problem> {
    let log = w.export(i, log);
    let checked = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint);
    checked.map(|_| vec![]).unwrap_or_else(|findings| findings.into_iter().map(|f| f.problem).collect())
}

fn partial(w: &World, logs: &[ExportedLog]) -> (Vec<Problem>, Vec<WarningKind>) {
    match verify_partial(&w.roster, logs) {
        Ok(reports) => (vec![], reports.into_iter().flat_map(|r| r.warnings).map(|w| w.kind).collect()),
        Err(findings) => (findings.into_iter().map(|f| f.problem).collect(), vec![]),
    }
}

/// The events that node `i` logs when it freezes for request `n`.
fn freezes(w: &World, i: usize, n: u8, scope: &Scope) -> Vec<EventBody> {
    let intent = w.freeze_intent(n, scope);
    vec![w.received(&intent), w.permitted(&intent), w.frozen(i, n, scope)]
}

/// The events that node `i` logs when it votes to lift freezes.
fn unfreeze_vote_events(w: &World, i: usize, intent: &Intent) -> Vec<EventBody> {
    vec![w.received(intent), w.permitted(intent), w.unfreeze_voted(i, intent)]
}

fn signs(w: &World, n: u8, key: &str) -> Vec<EventBody> {
    w.request_at(0, &w.intent(n, key), &[0, 1])
}

fn start(w: &World) -> Vec<EventBody> {
    vec![w.boot(0), w.key_active(HOT), w.key_active(NOTES)]
}

fn used(n: u8, key: &str, freeze: &FreezeName) -> Problem {
    FreezeProblem::UsedWhileFrozen { request: request(n), key: key_name(key), freeze: freeze.clone() }.into()
}

#[test]
fn a_vote_or_release_after_a_freeze_and_before_its_lift_is_found() {
    let w = World::new();
    let hot = of_key(HOT);
    let freeze = freeze_name(0, 20);
    let frozen = [start(&w), signs(&w, 1, HOT), freezes(&w, 0, 20, &hot)].concat();
    assert_eq!(problems(&w, 0, frozen.clone()), []);
    // Other keys are unaffected.
    assert_eq!(problems(&w, 0, [frozen.clone(), signs(&w, 2, NOTES)].concat()), []);
    let both = [used(2, HOT, &freeze), used(2, HOT, &freeze)];
    assert_eq!(problems(&w, 0, [frozen.clone(), signs(&w, 2, HOT)].concat()), both);
    // With the vote before the freeze and the release after it, only the release is a fault.
    let mut interleaved = start(&w);
    let request = signs(&w, 2, HOT);
    interleaved.extend_from_slice(&request[..3]);
    interleaved.extend(freezes(&w, 0, 20, &hot));
    interleaved.extend_from_slice(&request[3..]);
    assert_eq!(problems(&w, 0, interleaved), [used(2, HOT, &freeze)]);

    // Logging a result that peers report does not count as using the key.
    let reported = [frozen.clone(), vec![w.completed(&w.intent(3, HOT))]].concat();
    assert_eq!(problems(&w, 0, reported), []);

    let lift = w.unfreeze_intent(21, &hot, std::slice::from_ref(&freeze));
    let lifted = [frozen, unfreeze_vote_events(&w, 0, &lift), vec![w.unfrozen(&lift, &[0, 1])]].concat();
    assert_eq!(problems(&w, 0, [lifted.clone(), signs(&w, 2, HOT)].concat()), []);
    // Replaying a lifted freeze has no effect, but a new freeze does.
    let replayed = [lifted.clone(), vec![w.frozen(0, 20, &hot)], signs(&w, 2, HOT)].concat();
    assert_eq!(problems(&w, 0, replayed), []);
    let again = [lifted, freezes(&w, 0, 22, &hot), signs(&w, 2, HOT)].concat();
    let freeze = freeze_name(0, 22);
    assert_eq!(problems(&w, 0, again), [used(2, HOT, &freeze), used(2, HOT, &freeze)]);
}

#[test]
fn cluster_freeze_by_a_peer_applies_from_the_entry_that_records_it() {
    let w = World::new();
    let known = [start(&w), signs(&w, 1, HOT), vec![w.frozen(2, 20, &Scope::All)]].concat();
    assert_eq!(problems(&w, 0, known.clone()), []);
    let freeze = freeze_name(2, 20);
    let found = problems(&w, 0, [known, signs(&w, 2, NOTES)].concat());
    assert_eq!(found, [used(2, NOTES, &freeze), used(2, NOTES, &freeze)]);
}

#[test]
fn an_hsm_key_that_signs_while_it_is_frozen_is_found() {
    let w = World::new();
    let record = w.hsm_record("jwt", 0, 7);
    let intent = Intent { path: DerivationPath::default(), ..w.intent(1, "jwt") };
    let home = [w.hsm_pending(0, &record), vec![w.hsm_active(&record, &[0, 2])]].concat();
    let frozen = freezes(&w, 0, 20, &of_key("jwt"));
    let signed = vec![w.received(&intent), w.permitted(&intent), w.hsm_completed(&intent, 7)];
    assert_eq!(problems(&w, 0, [home.clone(), signed.clone(), frozen.clone()].concat()), []);
    assert_eq!(problems(&w, 0, [home, frozen, signed].concat()), [used(1, "jwt", &freeze_name(0, 20))]);
}

#[test]
fn a_kek_that_is_used_changed_or_destroyed_while_it_is_frozen_is_found() {
    let w = World::new();
    let first = KekNumber::FIRST;
    let at = UnixMillis(1);
    let created = [vec![w.boot(0)], w.kek_creation(0)].concat();
    let scheduled = w.kek_change(99, KekChange::Destroy(first, 0), KekEvent::DestructionScheduled { at });
    let destroyed = |freeze: &FreezeName| {
        let kek = key_name(VAULT);
        let freeze = freeze.clone();
        Problem::from(FreezeProblem::DestroyedWhileFrozen { kek, number: first, freeze })
    };
    for scope in [of_key(VAULT), Scope::All] {
        let freezes = freezes(&w, 0, 20, &scope);
        let freeze = freeze_name(0, 20);
        let after = |log: Vec<EventBody>| problems(&w, 0, [created.clone(), freezes.clone(), log].concat());
        assert_eq!(after(w.kek_call(101, generate_data_key(), 1, None)), [used(101, VAULT, &freeze)]);
        assert_eq!(after(w.kek_rotation(102, 2)), [used(102, VAULT, &freeze)]);
        assert_eq!(
            after(w.kek_change(103, KekChange::Disable(first), KekEvent::Disabled)),
            [used(103, VAULT, &freeze)]
        );
        assert_eq!(after(scheduled.clone()), [used(99, VAULT, &freeze)]);
        // A destruction scheduled earlier becomes due during the freeze, which starts before its first or its second
        // stage.
        let end = [due(KekEvent::Destroying), due(KekEvent::Destroyed)];
        let log = [created.clone(), scheduled.clone(), freezes.clone(), end.to_vec()].concat();
        assert_eq!(problems(&w, 0, log), [destroyed(&freeze), destroyed(&freeze)]);
        let [destroying, gone] = end;
        let log = [created.clone(), scheduled.clone(), vec![destroying], freezes.clone(), vec![gone]].concat();
        assert_eq!(problems(&w, 0, log), [destroyed(&freeze)]);

        let lift = w.unfreeze_intent(21, &scope, std::slice::from_ref(&freeze));
        let lifted = [unfreeze_vote_events(&w, 0, &lift), vec![w.unfrozen(&lift, &[0, 1])]].concat();
        assert_eq!(after([lifted, w.kek_call(101, generate_data_key(), 1, None), scheduled.clone()].concat()), []);
    }
    let made = [vec![w.boot(0)], freezes(&w, 0, 20, &Scope::All), w.kek_creation(0)].concat();
    assert_eq!(problems(&w, 0, made), [used(100, VAULT, &freeze_name(0, 20))]);
    // Another key's freeze leaves it alone.
    assert_eq!(problems(&w, 0, [vec![w.boot(0)], freezes(&w, 0, 20, &of_key(HOT)), w.kek_lifecycle(0)].concat()), []);
}

#[test]
fn unfreeze_needs_matching_votes_from_a_majority() {
    let w = World::new();
    let hot = of_key(HOT);
    let lift = w.unfreeze_intent(21, &hot, &[freeze_name(0, 20)]);
    let log = |last: EventBody| {
        [start(&w), freezes(&w, 0, 20, &hot), unfreeze_vote_events(&w, 0, &lift), vec![last]].concat()
    };
    let none = [Problem::from(FreezeProblem::NoMajority(BadSignedMessage::Malformed))];
    assert_eq!(problems(&w, 0, log(w.unfrozen(&lift, &[0]))), none);
    assert_eq!(problems(&w, 0, log(w.unfrozen(&lift, &[0, 0]))), none);
    assert_eq!(problems(&w, 0, log(w.unfrozen(&lift, &[]))), none);
    // After an invalid lift, the freeze stays in force.
    let found = problems(&w, 0, [log(w.unfrozen(&lift, &[0])), signs(&w, 2, HOT)].concat());
    assert_eq!(found.len(), 3, "{found:?}");
    assert_eq!(problems(&w, 0, log(w.unfrozen(&lift, &[0, 1]))), []);
}

#[test]
fn own_freeze_messages_need_a_matching_intent_and_its_permit() {
    let w = World::new();
    let hot = of_key(HOT);
    let unpermitted = [Problem::from(FreezeProblem::NotPermitted)];
    let only = |body: EventBody| vec![w.boot(0), body];
    assert_eq!(problems(&w, 0, only(w.frozen(0, 20, &hot))), unpermitted);
    let received = vec![w.boot(0), w.received(&w.freeze_intent(20, &hot)), w.frozen(0, 20, &hot)];
    assert_eq!(problems(&w, 0, received), unpermitted);
    // The node permitted a freeze of one key but froze the whole cluster.
    let intent = w.freeze_intent(20, &hot);
    let freeze = Freeze {
        cluster: w.roster.cluster.clone(),
        scope: Scope::All,
        id: FreezeId([20; 16]),
        intent: intent.digest(),
        time: UnixMillis(1),
    };
    let more = EventBody::Frozen { message: freeze.sign(&w.boots[0].0, &w.boots[0].1) };
    assert_eq!(problems(&w, 0, vec![w.boot(0), w.received(&intent), w.permitted(&intent), more]), unpermitted);
    // Another node's freeze needs no permit in this log.
    assert_eq!(problems(&w, 0, only(w.frozen(1, 20, &hot))), []);

    let lift = w.unfreeze_intent(21, &hot, &[freeze_name(0, 20)]);
    assert_eq!(problems(&w, 0, only(w.unfreeze_voted(0, &lift))), unpermitted);
    let other = [Problem::from(FreezeProblem::ForeignVote { signer: node_name(1) })];
    assert_eq!(problems(&w, 0, only(w.unfreeze_voted(1, &lift))), other);
    let unlogged = FreezeProblem::MessageRemoved {
        signer: node_name(0),
        evidence_at: EntryRef { node: node_name(0), entry_index: 1 },
    };
    assert_eq!(problems(&w, 0, only(w.unfrozen(&lift, &[0, 1]))), [Problem::from(unlogged)]);

    let nonsense = SignedMessage { signed: None, boot_cert: None };
    let malformed = [Problem::from(FreezeProblem::InvalidMessage(BadSignedMessage::Malformed))];
    assert_eq!(problems(&w, 0, only(EventBody::Frozen { message: nonsense.clone() })), malformed);
    assert_eq!(problems(&w, 0, only(EventBody::UnfreezeVoted { message: nonsense })), malformed);
}

/// Exports a log whose last entry has the time `last`.
fn until(w: &World, i: usize, log: Vec<EventBody>, last: u64) -> ExportedLog {
    let mut events = w.events(i, log);
    events.last_mut().unwrap().time = UnixMillis(last);
    w.sign_log(i, events.iter().map(Event::to_entry).collect())
}

#[test]
fn freeze_not_logged_by_its_node_is_detected_once_that_log_continues() {
    let w = World::new();
    let quiet = |i: usize| vec![w.boot(i), w.key_active(HOT)];
    let peer_log = [quiet(1), vec![w.frozen(0, 20, &Scope::All)]].concat();
    let evidence_at = EntryRef { node: node_name(1), entry_index: 2 };
    let moment = 5_000;
    let removed =
        Problem::from(FreezeProblem::MessageRemoved { signer: node_name(0), evidence_at: evidence_at.clone() });
    let logs = |ends: u64| [until(&w, 0, quiet(0), ends), until(&w, 1, peer_log.clone(), moment)];
    assert_eq!(partial(&w, &logs(moment + CLOCK_SLACK_MS + 1)), (vec![removed], vec![]));
    // Its export may have ended a moment before.
    let not_yet = WarningKind::MessageNotYetInOwnLog { node: node_name(0) };
    assert_eq!(partial(&w, &logs(moment)), (vec![], vec![not_yet]));
    // It is a fault if other logs continue much longer.
    let third = until(&w, 2, quiet(2), moment + EXPORT_SLACK_MS + 1);
    let [own, other] = logs(moment);
    let ends = Problem::from(FreezeProblem::EndsEarly { signer: node_name(0), evidence_at });
    assert_eq!(partial(&w, &[own, other, third]), (vec![ends], vec![]));

    let logged = [quiet(0), freezes(&w, 0, 20, &Scope::All)].concat();
    let logs = [until(&w, 0, logged, moment * 4), until(&w, 1, peer_log, moment)];
    assert_eq!(partial(&w, &logs), (vec![], vec![]));
}

#[test]
fn unfreeze_vote_not_logged_by_its_node_is_detected() {
    let w = World::new();
    let hot = of_key(HOT);
    let lift = w.unfreeze_intent(21, &hot, &[freeze_name(1, 20)]);
    let lifted = [
        vec![w.boot(1)],
        freezes(&w, 1, 20, &hot),
        unfreeze_vote_events(&w, 1, &lift),
        vec![w.unfrozen(&lift, &[1, 2])],
    ];
    let log = until(&w, 1, lifted.concat(), 5_000);
    let silent = until(&w, 2, vec![w.boot(2), w.key_active(HOT)], 20_000);
    let evidence_at = EntryRef { node: node_name(1), entry_index: 7 };
    let removed = Problem::from(FreezeProblem::MessageRemoved { signer: node_name(2), evidence_at });
    assert_eq!(partial(&w, &[log.clone(), silent]), (vec![removed], vec![]));
    let voted = [vec![w.boot(2)], unfreeze_vote_events(&w, 2, &lift)].concat();
    assert_eq!(partial(&w, &[log, until(&w, 2, voted, 20_000)]), (vec![], vec![]));
}
