//! Only the tombstones of card calls, wrap calls and JWTs expire, and no intent is accepted again afterwards.

use super::engines;
use super::retention::{apply_retention, inherit, tombstone};
use crate::helpers::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use tally_domain::{Action, ExactReason, Refusal, Tenant, UnixMillis};
use tally_ports::store::*;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

fn day(n: u64) -> UnixMillis {
    UnixMillis(n * DAY_MS)
}

fn wrap(n: u64, not_before: UnixMillis) -> ReserveId {
    let id = id_reservation(n, &not_before.0.to_be_bytes());
    ReserveId { action: Action::Wrap, expirable_since: Some(not_before), ..id }
}

fn jwt(n: u64, not_before: UnixMillis) -> ReserveId {
    ReserveId { action: Action::Sign, ..wrap(n, not_before) }
}

/// The writes of a call that is carried out.
fn call(id: ReserveId) -> Vec<Write> {
    let done = Write::Complete { tenant: id.tenant.clone(), request: id.request, result: vec![1], at: id.at };
    vec![Write::ReserveId(id), done]
}

fn expire(now: UnixMillis, days: u64) -> Write {
    Write::Archive(ArchiveWrite::Expire { now, period_ms: days * DAY_MS })
}

fn inherit_mark(mark: UnixMillis) -> Write {
    Write::Archive(ArchiveWrite::InheritExpiryMark(mark))
}

fn mark(s: &dyn Store) -> Option<UnixMillis> {
    s.archive_marks().unwrap().expiry_mark
}

#[test]
fn a_tombstone_expires_after_its_period_and_the_mark_refuses_its_intent() {
    for mut engine in engines() {
        let s = engine.store();
        commit(s, [1, 2].into_iter().flat_map(|n| call(wrap(n, day(n)))).collect()).unwrap();
        assert_eq!(s.request(&tenant(), &request(1)).unwrap().unwrap().reserved_id, wrap(1, day(1)));
        apply_retention(s, day(2));
        commit(s, vec![expire(day(3).minus(1), 0), expire(day(4).minus(1), 3)]).unwrap();
        assert_eq!((mark(s), s.archive_marks().unwrap().oldest_expirable), (None, Some(day(1))));
        assert_commits(s, expire(day(4), 3));

        let s = engine.restart();
        assert_eq!((mark(s), tombstone(s, 1), tombstone(s, 2).is_some()), (Some(day(1)), None, true));
        let refused = commit(s, vec![Write::ReserveId(wrap(1, day(1))), refuse(1, "EXPIRED")]);
        let refusal = Refusal::from(refused.unwrap_err());
        assert!(refusal.exact() == Some(ExactReason::REQUEST_FORGOTTEN) && Tombstone::is_source_of(&refusal));
        assert_eq!(s.request(&tenant(), &request(1)), Ok(None));
        commit(s, call(wrap(1, day(1).plus(1)))).unwrap();
    }
}

#[test]
fn the_mark_spares_other_kinds_and_known_intents() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, Write::ReserveId(wrap(1, day(1))));
        commit(s, vec![Write::ReserveId(wrap(2, day(9))), refuse(2, "VALIDITY_TOO_LONG")]).unwrap();
        commit(s, vec![inherit_mark(day(5)), inherit_mark(day(4))]).unwrap();
        commit(s, call(wrap(1, day(1)))).unwrap();
        assert_conflicts(s, Write::ReserveId(wrap(2, day(5))), Conflict::Forgotten);

        // A forward takes over the free ID, but not its expiry.
        commit(s, call(ReserveId { action: Action::Reveal, ..id_reservation(2, b"forward") })).unwrap();
        apply_retention(s, day(99));
        assert_commits(s, expire(day(99), 2));
        assert_eq!((mark(s), tombstone(s, 1), tombstone(s, 2).is_some()), (Some(day(5)), None, true));
    }
}

/// A former holder's report binds an ID as a signature, and a cancellation as any kind that can be cancelled.
#[test]
fn an_id_that_was_bound_without_its_intent_does_not_exempt_a_replay() {
    for engine in engines() {
        let s = engine.store();
        commit(s, [1, 2].into_iter().flat_map(|n| call(wrap(n, day(1)))).collect()).unwrap();
        apply_retention(s, day(1));
        assert_commits(s, expire(day(3), 2));
        for (n, action) in [(1, Action::Sign), (2, Action::Reveal)] {
            assert_commits(s, Write::ReserveId(ReserveId { action, expirable_since: None, ..wrap(n, day(1)) }));
            assert_conflicts(s, Write::ReserveId(wrap(n, day(1))), Conflict::Forgotten);
        }
    }
}

#[test]
fn a_jwt_expires_and_a_record_without_its_intent_does_not_exempt_a_replay() {
    for engine in engines() {
        let s = engine.store();
        commit(s, [call(jwt(1, day(1))), call(id_reservation(2, b"payment"))].concat()).unwrap();
        apply_retention(s, day(1));
        assert_commits(s, expire(day(3), 2));
        assert_eq!((tombstone(s, 1), tombstone(s, 2).is_some()), (None, true));
        assert_conflicts(s, Write::ReserveId(jwt(1, day(1))), Conflict::Forgotten);

        assert_commits(s, Write::ReserveId(ReserveId { expirable_since: None, ..jwt(1, day(1)) }));
        assert_conflicts(s, Write::ReserveId(jwt(1, day(1))), Conflict::Forgotten);
    }
}

#[test]
fn a_jwt_does_not_free_an_id_under_which_a_peer_has_signed_something_else() {
    for engine in engines() {
        let s = engine.store();
        commit(s, [call(jwt(1, day(1))), call(jwt(2, day(1))), vec![inherit_tombstone(1)]].concat()).unwrap();
        apply_retention(s, day(99));
        commit(s, vec![inherit_tombstone(2), expire(day(99), 2)]).unwrap();
        assert!((1..=2).all(|n| tombstone(s, n).is_some()));
    }
}

#[test]
fn a_report_of_another_intent_leaves_a_settled_payment_alone() {
    for engine in engines() {
        let s = engine.store();
        commit(s, [call(id_reservation(1, b"payment")), call(jwt(2, day(1)))].concat()).unwrap();
        commit(s, vec![inherit_tombstone(1), inherit_tombstone(2)]).unwrap();
        let is_recorded = |n| s.inherited_request((&tenant(), &request(n))).unwrap().is_some();
        assert_eq!([1, 2].map(is_recorded), [false, true]);
    }
}

#[test]
fn after_a_downgrade_only_the_tombstones_that_the_last_release_compares_with_the_mark_expire() {
    let dir = tempfile::tempdir().unwrap();
    let s = tally_store::SqliteStore::open(&dir.path().join("node.db")).unwrap();
    let actions = [Action::Wrap, Action::Sign, Action::SearchToken, Action::ShowToken];
    let calls = (1..).zip(actions).flat_map(|(n, action)| call(ReserveId { action, ..wrap(n, day(1)) }));
    commit(&s, calls.collect()).unwrap();
    apply_retention(&s, day(1));

    s.downgrade().unwrap();
    let s = tally_store::SqliteStore::open(&dir.path().join("node.db")).unwrap();
    assert_commits(&s, expire(day(3), 2));
    assert_eq!([1, 2, 3, 4].map(|n| tombstone(&s, n).is_some()), [false, true, true, true]);
}

#[test]
fn calls_without_a_result_expire_too_unless_they_are_dated_in_the_future() {
    for engine in engines() {
        let s = engine.store();
        let ids = [wrap(1, day(1)), wrap(2, day(1)), wrap(3, day(1)), wrap(4, day(98)), wrap(5, UnixMillis(u64::MAX))];
        commit(s, ids.map(Write::ReserveId).into()).unwrap();
        commit(s, vec![refuse(2, "POLICY_DENIED"), vote(3, b"yes"), release(3, b"")]).unwrap();
        apply_retention(s, day(99));
        assert!((1..=5).all(|n| tombstone(s, n).is_some()));
        assert_commits(s, expire(day(99), 2));
        assert_eq!([1, 2, 3, 4, 5].map(|n| tombstone(s, n).is_some()), [false, false, false, true, true]);
        assert_eq!(mark(s), Some(day(1)));
    }
}

#[test]
fn an_id_that_a_peer_has_reported_never_expires() {
    for engine in engines() {
        let s = engine.store();
        commit(s, [call(wrap(1, day(1))), call(wrap(2, day(1)))].concat()).unwrap();
        commit(s, vec![Write::ReserveId(wrap(3, day(1))), refuse(3, "POLICY_DENIED"), inherit_tombstone(1)]).unwrap();
        apply_retention(s, day(99));
        let copied = inherit(wrap(4, day(1)), TombstoneOutcome::Completed);
        commit(s, vec![inherit_tombstone(2), inherit_tombstone(3), copied, expire(day(99), 2)]).unwrap();
        assert!((1..=4).all(|n| tombstone(s, n).is_some()));
        assert_eq!(s.archive_marks().unwrap().oldest_expirable, None);
        if let Some(file) = engine.file() {
            assert!(rusqlite::Connection::open(file).unwrap().execute("DELETE FROM tombstone", []).is_err());
        }
    }
}

#[test]
fn one_write_is_bounded_and_no_row_is_left_behind() {
    for engine in engines() {
        let s = engine.store();
        commit(s, (0..=u64::from(EXPIRE_TOMBSTONES_MAX)).flat_map(|n| call(wrap(n, day(1)))).collect()).unwrap();
        apply_retention(s, day(1));
        for left in [1, 0] {
            assert_commits(s, expire(day(3), 2));
            assert_eq!(s.list_tombstones(None, u32::MAX).unwrap().len(), left);
        }
        if let Some(file) = engine.file() {
            let c = rusqlite::Connection::open(file).unwrap();
            let sql = "SELECT 1 FROM request_expiry UNION SELECT 1 FROM tombstone_expiry";
            assert!(!c.prepare(sql).unwrap().exists([]).unwrap());
        }
    }
}

#[test]
fn neither_a_replay_in_the_same_group_commit_nor_a_downgrade_escapes_the_mark() {
    let dir = tempfile::tempdir().unwrap();
    let s = tally_store::SqliteStore::open(&dir.path().join("node.db")).unwrap();
    commit(&s, call(wrap(1, day(1)))).unwrap();
    apply_retention(&s, day(1));
    let batches = [call(wrap(2, day(3))), vec![expire(day(3), 2)], call(wrap(1, day(1)))];
    let queued = queue_group(&s, batches.map(|writes| WriteBatch { writes, log_entries: vec![] }));
    let errors: Vec<_> = queued.into_iter().map(|commit| wait(commit).err()).collect();
    assert_eq!(errors, [None, None, Some(StoreError::Conflict(Conflict::Forgotten))]);

    s.downgrade().unwrap();
    let s = tally_store::SqliteStore::open(&dir.path().join("node.db")).unwrap();
    assert_eq!(commit(&s, call(wrap(1, day(1)))).err(), Some(StoreError::Conflict(Conflict::Forgotten)));
}

/// The checker remembers every call, and knows nothing of the mark. The clock jumps in both directions.
#[test]
fn random_histories_carry_out_no_intent_twice_and_free_no_id_early() {
    let mut reused = 0;
    let mut forgotten = 0;
    for (seed, engine) in (0..4).flat_map(|seed| engines().map(|engine| (seed, engine))) {
        let s = engine.store();
        let mut rng = StdRng::seed_from_u64(seed);
        let mut carried_out = Vec::<ReserveId>::new();
        let mut holders = BTreeMap::new();
        let mut furthest_clock = day(0);
        for step in 0..200 {
            let now = day(3 + step / 10 + rng.random_range(0..4));
            let id = match rng.random_range(0..10) {
                0 => {
                    apply_retention(s, now);
                    continue;
                }
                1 => {
                    furthest_clock = furthest_clock.max(now);
                    assert_commits(s, expire(now, rng.random_range(0..4)));
                    continue;
                }
                2..5 if !carried_out.is_empty() => carried_out[rng.random_range(0..carried_out.len())].clone(),
                _ => ReserveId {
                    tenant: Tenant::parse(if rng.random_bool(0.5) { "acme" } else { "globex" }).unwrap(),
                    action: Action::Reveal,
                    expirable_since: rng.random_bool(0.9).then_some(now),
                    ..id_reservation(rng.random_range(0..8), format!("intent {step}").as_bytes())
                },
            };
            let is_old = |id: &ReserveId| id.expirable_since.is_some_and(|at| at.plus(2 * DAY_MS) <= furthest_clock);
            let has_result = s.request(&id.tenant, &id.request).unwrap().is_some();
            match commit(s, call(id.clone())) {
                Ok(_) if has_result => assert!(carried_out.contains(&id), "seed {seed}"),
                Ok(_) => {
                    assert!(!carried_out.contains(&id), "seed {seed}: {id:?} was carried out twice");
                    if let Some(former) = holders.insert((id.tenant.clone(), id.request), id.clone()) {
                        assert!(is_old(&former), "seed {seed}: {former:?} has lost its ID");
                        reused += 1;
                    }
                    carried_out.push(id);
                }
                Err(StoreError::Conflict(Conflict::Forgotten)) => {
                    assert!(is_old(&id), "seed {seed}: {id:?} was refused");
                    forgotten += 1;
                }
                Err(error) => assert!(holders.contains_key(&(id.tenant, id.request)), "seed {seed}: {error}"),
            }
        }
    }
    assert!(reused > 20 && forgotten > 20, "{reused} IDs were reused, and {forgotten} intents were refused");
}
