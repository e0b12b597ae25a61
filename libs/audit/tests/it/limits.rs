//! Offline verification of velocity limits.

use crate::support::resumed::{verify_log, verify_partial};
use crate::support::world::*;
use std::collections::BTreeSet;
use tally_audit::event::{Event, EventBody};
use tally_audit_verify::verify::{ExportedLog, Problem};
use tally_domain::reservation::horizon_ms;
use tally_domain::vote::{BadCertificate, VoteBody};
use tally_domain::*;

const WINDOW: u64 = 60_000;
const ISSUED: UnixMillis = UnixMillis(10_000_000);

fn bucket() -> BucketId {
    BucketId(Digest([9; 32]))
}

fn reservations(ranges: &[(u128, u128)], at: UnixMillis) -> Reservations {
    let intervals: Vec<_> = ranges.iter().map(|(from, to)| Interval::new(*from, *to).unwrap()).collect();
    let amount = intervals.iter().map(|i| i.units()).sum();
    let limit = LimitId::parse("day").unwrap();
    let charge = Charge { limit, bucket: bucket(), max: 100, window_ms: WINDOW, amount };
    Reservations::new(at, vec![BucketReservation::new(&charge, intervals).unwrap()]).unwrap()
}

/// A request that nodes 1 and 2 sign and that reserves these ranges.
struct Spend {
    n: u8,
    ranges: &'static [(u128, u128)],
    at: UnixMillis,
}

fn body(w: &World, spend: &Spend) -> VoteBody {
    let reservations = Some(reservations(spend.ranges, spend.at));
    VoteBody { reservations, ..w.vote_body(&w.intent(spend.n, HOT), 1, &[0, 1]) }
}

/// Builds a node's log in which each request is certified by the given voters.
fn log(w: &World, i: usize, requests: &[(&Spend, &[usize])]) -> ExportedLog {
    let mut log = vec![w.boot(i), w.key_active(HOT)];
    for (spend, voters) in requests {
        let intent = w.intent(spend.n, HOT);
        let body = body(w, spend);
        log.extend([w.received(&intent), w.permitted(&intent), EventBody::Voted { vote: w.vote(i, &body) }]);
        if i < 2 {
            log.push(w.released(&body, voters, &[spend.n]));
        }
    }
    w.export(i, log)
}

fn found(w: &World, logs: &[ExportedLog]) -> Vec<Problem> {
    verify_partial(&w.roster, logs).map_or_else(|found| found.into_iter().map(|f| f.problem).collect(), |_| Vec::new())
}

const ALL: &[usize] = &[0, 1, 2];

#[test]
fn i4_reservations_that_are_disjoint_or_a_horizon_apart_verify() {
    let w = World::new();
    let first = Spend { n: 1, ranges: &[(0, 10), (20, 30)], at: ISSUED };
    let adjacent = Spend { n: 2, ranges: &[(10, 20), (30, 40)], at: ISSUED };
    let later = Spend { n: 3, ranges: &[(5, 25)], at: ISSUED.plus(horizon_ms(WINDOW)) };
    let logs: Vec<_> = (0..3).map(|i| log(&w, i, &[(&first, ALL), (&adjacent, ALL), (&later, ALL)])).collect();
    assert_eq!(found(&w, &logs), []);
}

#[test]
fn i4_unit_reserved_for_two_requests_is_reported_with_all_double_voters() {
    let w = World::new();
    let first = Spend { n: 1, ranges: &[(0, 10), (20, 30)], at: ISSUED };
    let overlapping = Spend { n: 2, ranges: &[(29, 31)], at: ISSUED.plus(horizon_ms(WINDOW) - 1) };
    // Each log holds only one of the two, so only together do they show it.
    let logs = [log(&w, 0, &[(&first, ALL)]), log(&w, 1, &[(&overlapping, ALL)])];
    for log in &logs {
        verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint).unwrap();
    }
    let found = found(&w, &logs);
    let overlap = Problem::ReservationsOverlap { bucket: bucket().0, request: request(2), other: request(1) };
    assert_eq!(found[0], overlap);
    let twice = |i| Problem::ReservedTwice { voter: node_name(i), request: request(2), other: request(1) };
    assert_eq!(found[1..4], [twice(0), twice(1), twice(2)]);
}

#[test]
fn reservation_split_by_an_overlap_is_still_checked_against_later_ones() {
    let w = World::new();
    let first = Spend { n: 1, ranges: &[(0, 50)], at: ISSUED };
    // This overlap splits the first reservation in two. Both remainders must still belong to the first request.
    let middle = Spend { n: 2, ranges: &[(20, 30)], at: ISSUED.plus(1) };
    let left = Spend { n: 3, ranges: &[(19, 20)], at: ISSUED.plus(2) };
    let right = Spend { n: 4, ranges: &[(30, 31)], at: ISSUED.plus(2) };
    let problems = found(&w, &[log(&w, 0, &[(&first, ALL), (&middle, ALL), (&left, ALL), (&right, ALL)])]);
    let overlaps: Vec<_> = problems
        .iter()
        .filter_map(|p| match p {
            Problem::ReservationsOverlap { request, other, .. } => Some((*request, *other)),
            _ => None,
        })
        .collect();
    assert_eq!(overlaps, [(request(2), request(1)), (request(3), request(1)), (request(4), request(1))]);
}

#[test]
fn a_release_with_too_few_votes_for_its_limit_is_found() {
    let w = World::new();
    let spend = Spend { n: 1, ranges: &[(0, 10)], at: ISSUED };
    let problems = found(&w, &[log(&w, 0, &[(&spend, &[0, 1])])]);
    assert_eq!(problems, [Problem::Certificate(BadCertificate::TooFew)]);
}

#[test]
fn a_witness_that_voted_for_one_unit_twice_shows_in_its_own_log() {
    let w = World::new();
    let first = Spend { n: 1, ranges: &[(0, 10)], at: ISSUED };
    let overlapping = Spend { n: 2, ranges: &[(9, 11)], at: ISSUED };
    let problems = found(&w, &[log(&w, 2, &[(&first, ALL), (&overlapping, ALL)])]);
    assert_eq!(problems, [Problem::ReservedTwice { voter: node_name(2), request: request(2), other: request(1) }]);
}

/// The log of a node that signs one intent.
fn log_of(w: &World, i: usize, intent: &Intent, body: &VoteBody) -> ExportedLog {
    let mut log = vec![w.boot(i), w.key_active(HOT), w.received(intent), w.permitted(intent)];
    log.extend([EventBody::Voted { vote: w.vote(i, body) }, w.released(body, ALL, &[7])]);
    w.export(i, log)
}

#[test]
fn two_intents_with_one_request_id_overdraw_a_limit_bucket_like_two_requests() {
    let w = World::new();
    let intents = [w.intent(1, HOT), Intent { note: "another".into(), ..w.intent(1, HOT) }];
    let reservations = Some(reservations(&[(0, 100)], ISSUED));
    let logs = [0, 1].map(|i| {
        let body = VoteBody { reservations: reservations.clone(), ..w.vote_body(&intents[i], 1, &[0, 1]) };
        log_of(&w, i, &intents[i], &body)
    });
    let overlap = Problem::ReservationsOverlap { bucket: bucket().0, request: request(1), other: request(1) };
    let found = found(&w, &logs);
    assert!(found.contains(&overlap), "{found:?}");
}

#[test]
fn mutually_exclusive_requests_do_not_overdraw_a_limit() {
    let w = World::new();
    let bodies = |once| {
        [(1, 60), (2, 100)].map(|(n, to)| {
            let reservations = Some(reservations(if to == 60 { &[(0, 60)] } else { &[(0, 100)] }, ISSUED));
            (
                w.intent(n, HOT),
                VoteBody { reservations, exclusion_key: once, ..w.vote_body(&w.intent(n, HOT), 1, &[0, 1]) },
            )
        })
    };
    let logs = |once| {
        let [first, second] = bodies(once);
        [log_of(&w, 0, &first.0, &first.1), log_of(&w, 1, &second.0, &second.1)]
    };
    assert_eq!(found(&w, &logs(Some(Digest([5; 32])))), []);
    let overlap = Problem::ReservationsOverlap { bucket: bucket().0, request: request(2), other: request(1) };
    assert!(found(&w, &logs(None)).contains(&overlap));
}

/// Reservations reach the logs hours out of order, so resumed audits have to repeat their sweeps.
#[test]
fn overlaps_match_a_model_that_tracks_every_unit() {
    let w = World::new();
    for seed in 0..4 {
        let spend = |n: u8| {
            let [from, length, hour, second, ..] = Digest::of(&[seed, n]).0;
            let from = u128::from(from % 60);
            let at = u64::from(hour % 3) * 3_600_000 + u64::from(second) * 1_000;
            Spend { n, ranges: vec![(from, from + 1 + u128::from(length % 30))].leak(), at: ISSUED.plus(at) }
        };
        let mut spends: Vec<_> = (1..=24).map(spend).collect();
        let entries = log(&w, 2, &spends.iter().map(|spend| (spend, ALL)).collect::<Vec<_>>()).entries;
        let timed = (0..).zip(&entries).map(|(index, entry)| {
            Event { time: ISSUED.plus(index * 150_000), ..Event::from_entry(entry).unwrap() }.to_entry()
        });
        let found = found(&w, &[w.sign_log(2, timed.collect())]);

        spends.sort_by_key(|spend| (spend.at, spend.n));
        let mut latest = [None::<&Spend>; 100];
        let mut expected = Vec::new();
        for spend in &spends {
            let earlier =
                (spend.ranges[0].0..spend.ranges[0].1).filter_map(|unit| latest[unit as usize].replace(spend));
            let others: BTreeSet<_> =
                earlier.filter(|e| spend.at.0 - e.at.0 < horizon_ms(WINDOW)).map(|e| e.n).collect();
            let twice = |other| Problem::ReservedTwice { voter: node_name(2), request: request(spend.n), other };
            expected.extend(others.into_iter().map(request).map(twice));
        }
        assert!(!expected.is_empty());
        assert_eq!(found, expected, "seed {seed}");
    }
}

#[test]
fn only_a_voter_that_lost_its_vote_in_an_accepted_restore_is_excused() {
    let w = World::new();
    // The entries of these logs are from the first seconds.
    let lost_at = UnixMillis(1_000);
    for (at, is_accepted, is_excused) in [(lost_at, true, true), (lost_at, false, false), (ISSUED, true, false)] {
        let first = Spend { n: 1, ranges: &[(0, 10)], at };
        let second = Spend { n: 2, ranges: &[(9, 11)], at: at.plus(9_000) };
        let mut restored = vec![w.boot(2), w.key_active(HOT), w.second_boot(2).0];
        restored.extend(is_accepted.then(|| crate::omissions::acceptance(&w, 2)));
        let found = found(&w, &[log(&w, 0, &[(&first, ALL)]), log(&w, 1, &[(&second, ALL)]), w.export(2, restored)]);
        let twice = |i| Problem::ReservedTwice { voter: node_name(i), request: request(2), other: request(1) };
        let overlap = Problem::ReservationsOverlap { bucket: bucket().0, request: request(2), other: request(1) };
        assert_eq!([overlap, twice(0), twice(2)].map(|problem| found.contains(&problem)), [true, true, !is_excused]);
    }
}

#[test]
fn a_restore_does_not_excuse_two_votes_that_are_both_in_the_log() {
    let w = World::new();
    let at = UnixMillis(1_000);
    let mut log = vec![w.boot(2), w.key_active(HOT)];
    for spend in [Spend { n: 1, ranges: &[(0, 10)], at }, Spend { n: 2, ranges: &[(9, 11)], at: at.plus(1) }] {
        let intent = w.intent(spend.n, HOT);
        log.extend([
            w.received(&intent),
            w.permitted(&intent),
            EventBody::Voted { vote: w.vote(2, &body(&w, &spend)) },
        ]);
    }
    log.extend([w.second_boot(2).0, crate::omissions::acceptance(&w, 2)]);
    let twice = Problem::ReservedTwice { voter: node_name(2), request: request(2), other: request(1) };
    assert_eq!(found(&w, &[w.export(2, log)]), [twice]);
}
