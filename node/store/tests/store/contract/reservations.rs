//! Limit reservations. The conflict rule holds inside the transaction, atomically over a request's buckets, and across
//! a restart.

use super::engines;
use crate::helpers::replay::ReplayedDir;
use crate::helpers::*;
use proptest::prelude::*;
use std::path::Path;
use tally_domain::reservation::{BucketLedger, Claimant, ReservationConflict, horizon_ms};
use tally_domain::{BucketId, BucketReservation, Charge, Digest, Interval, LimitId, Reservations, UnixMillis};
use tally_ports::store::{Conflict, NamedBucket, Store, StoreError, Write, WriteBatch};
use tally_store::SqliteStore;

const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
const WINDOW: u64 = 60_000;

fn open(dir: &Path) -> SqliteStore {
    SqliteStore::open(&dir.join("node.db")).unwrap()
}

fn bucket(n: u8) -> BucketId {
    BucketId(Digest([n; 32]))
}

fn by(n: u64) -> Claimant {
    Claimant::of_intent(&tenant(), request(n), &Digest([0; 32]))
}

pub fn in_bucket(n: u8, ranges: &[(u128, u128)]) -> BucketReservation {
    in_bucket_with_max(u128::MAX, n, ranges)
}

fn in_bucket_with_max(max: u128, n: u8, ranges: &[(u128, u128)]) -> BucketReservation {
    let intervals: Vec<_> = ranges.iter().map(|(from, to)| Interval::new(*from, *to).unwrap()).collect();
    let amount = intervals.iter().map(|i| i.units()).sum();
    let limit = LimitId::parse("day").unwrap();
    BucketReservation::new(&Charge { limit, bucket: bucket(n), max, window_ms: WINDOW, amount }, intervals).unwrap()
}

pub fn reserve(n: u64, at: UnixMillis, buckets: Vec<BucketReservation>) -> Write {
    Write::ReserveBudget { tenant: tenant(), claimant: by(n), reservations: Reservations::new(at, buckets).unwrap() }
}

fn range_taken(bucket: BucketId, from: u128, to: u128) -> Conflict {
    Conflict::Reservation { bucket, cause: ReservationConflict::Overlap(Interval::new(from, to).unwrap()) }
}

/// A reservation under a limit of `max` units.
fn under_limit(max: u128, from: u128, to: u128) -> BucketReservation {
    let charge =
        Charge { limit: LimitId::parse("day").unwrap(), bucket: bucket(1), max, window_ms: WINDOW, amount: to - from };
    BucketReservation::new(&charge, vec![Interval::new(from, to).unwrap()]).unwrap()
}

#[test]
fn i5_lowered_limit_counts_reservations_beyond_the_new_maximum() {
    for engine in engines() {
        let s = engine.store();
        let take = |n, claim| {
            let batch = WriteBatch { writes: vec![reserve(n, NOW, vec![claim])], log_entries: Vec::new() };
            wait(s.commit(batch)).map(|_| ())
        };
        take(1, under_limit(5_000, 0, 500)).unwrap();
        take(2, under_limit(5_000, 1_700, 2_000)).unwrap();
        take(3, under_limit(5_000, 3_400, 3_700)).unwrap();
        take(4, under_limit(1_200, 500, 600)).unwrap();
        let lowered =
            StoreError::Conflict(Conflict::Reservation { bucket: bucket(1), cause: ReservationConflict::LimitLowered });
        assert_eq!(take(5, under_limit(1_200, 600, 601)), Err(lowered));
        take(5, under_limit(1_201, 600, 601)).unwrap();
    }
}

#[test]
fn limit_with_many_buckets_does_not_hide_the_other_limits() {
    for engine in engines() {
        let s = engine.store();
        for (n, limit) in [(1, "card"), (2, "card"), (3, "card"), (4, "day")] {
            assert_commits(s, reserve(n.into(), NOW, vec![in_bucket(n, &[(0, 1)])]));
            let limit = LimitId::parse(limit).unwrap();
            assert_commits(s, Write::NameBucket(NamedBucket { bucket: bucket(n), limit, by: Vec::new() }));
        }
        let listed: Vec<_> = s.named_buckets(3).unwrap().into_iter().map(|named| named.bucket).collect();
        assert_eq!(listed, [1, 2, 4].map(bucket));
    }
}

/// Two intents under one id, signed with the help of a voter that was made to forget the first, would take the limit
/// twice.
#[test]
fn vote_outside_an_attempt_binds_the_request_id_even_after_its_reservation_is_pruned() {
    for engine in engines() {
        let s = engine.store();
        let release_id = || Write::FreeId { tenant: tenant(), request: request(1) };
        assert_commits(s, reserve_id(1));
        assert_commits(s, reserve(1, NOW, vec![in_bucket(1, &[(0, 10)])]));
        assert_commits(s, release_id());
        assert_conflicts(s, Write::ReserveId(id_reservation(1, b"another")), Conflict::RequestDigest);
        let late = NOW.plus(3 * horizon_ms(WINDOW));
        assert_commits(s, reserve(2, late, vec![in_bucket(1, &[(0, 10)])]));
        assert_eq!(s.bucket(&bucket(1)).unwrap().len(), 1, "the first reservation is pruned");
        assert_commits(s, release_id());
        assert_conflicts(s, Write::ReserveId(id_reservation(1, b"another")), Conflict::RequestDigest);
    }
}

#[test]
fn single_use_reservation_is_shared_with_another_request_but_not_with_a_conflicting_intent() {
    for engine in engines() {
        let s = engine.store();
        let write = |by, ranges: &[(u128, u128)]| {
            let reserve = Reservations::new(NOW, vec![in_bucket_with_max(10, 1, ranges)]).unwrap();
            Write::ReserveBudget { tenant: tenant(), claimant: by, reservations: reserve }
        };
        assert_commits(s, write(by(1), &[(0, 6)]));
        let twin = Claimant::of_intent(&tenant(), request(1), &Digest([9; 32]));
        assert_conflicts(s, write(twin, &[(0, 6)]), range_taken(bucket(1), 0, 6));
        let again = Claimant { request: request(2), ..by(1) };
        assert_commits(s, write(again.clone(), &[(0, 8)]));
        assert_conflicts(s, write(by(3), &[(7, 9)]), range_taken(bucket(1), 0, 8));
        let memory = s.bucket(&bucket(1)).unwrap();
        assert_eq!(
            (memory.reserved_by_others(&by(3), NOW, WINDOW), memory.reserved_by_others(&again, NOW, WINDOW)),
            (8, 0)
        );
    }
}

#[test]
fn i4_concurrent_votes_for_one_unit_cannot_both_commit() {
    for engine in engines() {
        let s = engine.store();
        for round in 0..50 {
            let batches = [2 * round, 2 * round + 1].map(|n| {
                let from = 100 * u128::from(round) + 5 * u128::from(n % 2);
                WriteBatch {
                    writes: vec![reserve(n, NOW, vec![in_bucket(1, &[(from, from + 10)])]), vote(n, b"yes")],
                    log_entries: vec![],
                }
            });
            let outcomes: Vec<_> = std::thread::scope(|scope| {
                let running = batches.map(|batch| scope.spawn(|| wait(s.commit(batch))));
                running.map(|r| r.join().unwrap()).into()
            });
            assert_eq!(outcomes.iter().filter(|o| o.is_ok()).count(), 1, "{outcomes:?}");
            assert!(outcomes.iter().any(|o| matches!(o, Err(StoreError::Conflict(Conflict::Reservation { .. })))));
            let votes = [2 * round, 2 * round + 1].map(|n| s.attempts(&tenant(), &request(n)).unwrap().len());
            assert_eq!(votes.iter().sum::<usize>(), 1, "a vote is written with its reservation or not at all");
        }
    }
}

#[test]
fn reservation_is_atomic_across_its_limit_buckets() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve(1, NOW, vec![in_bucket(2, &[(0, 10)])]));
        assert_conflicts(
            s,
            reserve(2, NOW, vec![in_bucket(1, &[(0, 5)]), in_bucket(2, &[(9, 12)])]),
            range_taken(bucket(2), 0, 10),
        );
        assert_eq!(s.bucket(&bucket(1)).unwrap(), BucketLedger::default());
        assert_commits(s, reserve(2, NOW, vec![in_bucket(1, &[(0, 5)]), in_bucket(2, &[(10, 13)])]));
        assert_eq!(s.bucket(&bucket(2)).unwrap().len(), 2);
    }
}

#[test]
fn s_3_4_reservations_survive_a_restart() {
    for mut engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve(1, NOW, vec![in_bucket(1, &[(0, 10), (20, 30)])]));
        assert_commits(s, reserve(2, NOW.plus(5), vec![in_bucket(1, &[(30, u128::MAX)])]));
        let before = s.bucket(&bucket(1)).unwrap();
        let s = engine.restart();
        assert_eq!(s.bucket(&bucket(1)).unwrap(), before);
        assert_conflicts(s, reserve(3, NOW, vec![in_bucket(1, &[(25, 26)])]), range_taken(bucket(1), 20, 30));
    }
}

#[test]
fn overlap_with_the_last_unit_of_the_longest_range_is_detected() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve(1, NOW, vec![in_bucket(1, &[(0, u128::MAX - 1)])]));
        assert_conflicts(
            s,
            reserve(2, NOW, vec![in_bucket(1, &[(u128::MAX - 2, u128::MAX)])]),
            range_taken(bucket(1), 0, u128::MAX - 1),
        );
        assert_commits(s, reserve(2, NOW, vec![in_bucket(1, &[(u128::MAX - 1, u128::MAX)])]));
    }
}

#[test]
fn old_reservations_are_pruned() {
    for engine in engines() {
        let s = engine.store();
        for round in 0..20 {
            let at = NOW.plus(round * 2 * horizon_ms(WINDOW));
            assert_commits(s, reserve(round, at, vec![in_bucket(1, &[(0, 10)]), in_bucket(2, &[(0, 10)])]));
            assert_eq!(s.bucket(&bucket(1)).unwrap().len(), 1);
        }
        assert_conflicts(
            s,
            reserve(99, NOW, vec![in_bucket(1, &[(50, 60)])]),
            Conflict::Reservation { bucket: bucket(1), cause: ReservationConflict::Pruned },
        );
    }
}

/// The schema from before ranges had size classes and buckets had totals.
const SCHEMA_10: [&str; 10] = [
    include_str!("../../../migrations/0001_first.sql"),
    include_str!("../../../migrations/0002_hsm_keys.sql"),
    include_str!("../../../migrations/0003_keks.sql"),
    include_str!("../../../migrations/0004_tokens.sql"),
    include_str!("../../../migrations/0005_freezes.sql"),
    include_str!("../../../migrations/0006_claims.sql"),
    include_str!("../../../migrations/0007_approvals.sql"),
    include_str!("../../../migrations/0008_bundles.sql"),
    include_str!("../../../migrations/0009_line_names.sql"),
    include_str!("../../../migrations/0010_domain_keys.sql"),
];

#[test]
fn s_3_4_reservations_from_an_older_version_conflict_and_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let file = rusqlite::Connection::open(dir.path().join("node.db")).unwrap();
    SCHEMA_10.iter().for_each(|script| file.execute_batch(script).unwrap());
    file.execute_batch("PRAGMA application_id = 0x746c6c79; PRAGMA user_version = 10").unwrap();
    for (n, from, to) in [(1, 0_u128, 500_u128), (2, 1_700, 2_000), (3, 3_400, 3_700)] {
        let request = request(n).0;
        let at = NOW.0.cast_signed();
        file.execute(
            "INSERT INTO claim VALUES (?1, ?2, ?3, 'acme', ?4, 1, ?5, ?5)",
            rusqlite::params![bucket(1).0.0, from.to_be_bytes(), to.to_be_bytes(), request, at],
        )
        .unwrap();
    }
    let totals = rusqlite::params![bucket(1).0.0, NOW.minus(1_000_000).0.cast_signed(), 500_u128.to_be_bytes()];
    file.execute("INSERT INTO line VALUES (?1, ?2, ?3)", totals).unwrap();
    drop(file);

    let s = open(dir.path());
    assert_eq!(s.bucket(&bucket(1)).unwrap().reserved_by_others(&by(9), NOW, WINDOW), 1_100);
    assert_conflicts(&s, reserve(4, NOW, vec![under_limit(5_000, 3_699, 3_700)]), range_taken(bucket(1), 3_400, 3_700));
    assert_conflicts(
        &s,
        reserve(5, NOW, vec![under_limit(1_200, 600, 701)]),
        Conflict::Reservation { bucket: bucket(1), cause: ReservationConflict::LimitLowered },
    );
    assert_commits(&s, reserve(5, NOW, vec![under_limit(1_200, 600, 700)]));
    assert_conflicts(
        &s,
        reserve(6, NOW, vec![under_limit(1_200, 800, 801)]),
        Conflict::Reservation { bucket: bucket(1), cause: ReservationConflict::LimitLowered },
    );
    // A window later they are gone, from the sum too.
    let later = NOW.plus(2 * horizon_ms(WINDOW));
    assert_commits(&s, reserve(7, later, vec![under_limit(5_000, 2_000, 4_900)]));
    assert_commits(&s, reserve(8, later, vec![under_limit(3_000, 0, 100)]));
    assert_conflicts(
        &s,
        reserve(9, later, vec![under_limit(3_000, 100, 101)]),
        Conflict::Reservation { bucket: bucket(1), cause: ReservationConflict::LimitLowered },
    );
}

/// Overlaps are detected for range lengths from one unit to nearly the maximum, whichever is stored first.
#[test]
fn overlaps_are_detected_between_ranges_of_all_lengths() {
    let lengths: Vec<u128> = (0..128).step_by(3).map(|bits| 1 << bits).collect();
    for (n, first) in (0_u64..).zip(&lengths) {
        for engine in engines() {
            let s = engine.store();
            let from = 1 << 126;
            assert_commits(s, reserve(n, NOW, vec![in_bucket(1, &[(from, from + first)])]));
            for second in &lengths {
                let within = from + first - 1;
                assert_conflicts(
                    s,
                    reserve(99, NOW, vec![in_bucket(1, &[(within, within + second)])]),
                    range_taken(bucket(1), from, from + first),
                );
                let before = (from + 1).saturating_sub(*second);
                assert_conflicts(
                    s,
                    reserve(99, NOW, vec![in_bucket(1, &[(before, from + 1)])]),
                    range_taken(bucket(1), from, from + first),
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// The store accepts, refuses and records exactly as the proven in-memory rule does.
    #[test]
    fn store_matches_the_in_memory_reservation_rule(
        asked in proptest::collection::vec(
            (prop_oneof![0u64..9_000, 0u64..60_000], 0u64..5_000, 0u64..20, proptest::collection::vec((0u128..12, prop_oneof![1u128..5, 14u128..20]), 1..4)), 1..60,
        ),
    ) {
        let dir = ReplayedDir::new();
        let s = dir.open();
        let mut memory = BucketLedger::default();
        let mut now = NOW;
        // The limit starts high, is lowered, and is raised again.
        let lengths = [u128::MAX, 40, 90];
        let count = asked.len();
        for (i, (pass, skew, n, ranges)) in asked.into_iter().enumerate() {
            now = now.plus(pass);
            let mut from = 0;
            let ranges: Vec<_> = ranges.into_iter().map(|(gap, units)| {
                let piece = (from + gap, from + gap + units);
                from = piece.1 + 1;
                piece
            }).collect();
            let length = lengths[3 * i / count];
            let on_it: Vec<_> = ranges.into_iter().filter(|(_, to)| *to <= length).collect();
            let claim = in_bucket_with_max(length, 1, if on_it.is_empty() { &[(3, 4)] } else { &on_it });
            let at = now.minus(skew);
            let ruled = memory.evaluate(&by(n), &claim, at);
            let stored = commit(&s, vec![reserve(n, at, vec![claim])]);
            match (ruled, stored) {
                (Ok(voted), Ok(_)) => memory.record(voted, WINDOW),
                (Err(ReservationConflict::Overlap(_)), Err(StoreError::Conflict(Conflict::Reservation { cause: ReservationConflict::Overlap(_), .. }))) => {}
                (Err(a), Err(StoreError::Conflict(Conflict::Reservation { cause: why, .. }))) if a == why => {}
                (ruled, stored) => prop_assert!(false, "{ruled:?} but {stored:?}"),
            }
            prop_assert_eq!(&memory, &s.bucket(&bucket(1)).unwrap());
        }
    }
}
