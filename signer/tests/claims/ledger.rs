//! Tests one voter and one limit bucket: which reservations conflict, and that none is dropped while it can still
//! conflict.

use super::*;
use proptest::prelude::*;
use tally_domain::reservation::{
    BucketLedger, ISSUED_AT_TOLERANCE_MS, RESERVATIONS_MAX, ReservationConflict, VotedReservation, horizon_ms,
};
use tally_domain::time::CLOCK_TOLERANCE_MS;

const WINDOW: u64 = HOUR;

fn vote(
    ledger: &mut BucketLedger,
    n: u8,
    reservation: &BucketReservation,
    at: UnixMillis,
) -> Result<(), ReservationConflict> {
    let voted = ledger.evaluate(&claimant(n), reservation, at)?;
    ledger.record(voted, reservation.window_ms());
    Ok(())
}

#[test]
fn unit_is_reserved_once_per_horizon_regardless_of_issue_order() {
    let mine = reservation(10, WINDOW, &[(0, 4)]);
    let theirs = reservation(10, WINDOW, &[(3, 6)]);
    let horizon = horizon_ms(WINDOW);
    for (after, outcome) in [
        (0, Err(ReservationConflict::Overlap(range(0, 4)))),
        (horizon - 1, Err(ReservationConflict::Overlap(range(0, 4)))),
        (horizon, Ok(())),
    ] {
        for at in [NOW.plus(after), NOW.minus(after)] {
            let mut ledger = BucketLedger::default();
            vote(&mut ledger, 1, &mine, NOW).unwrap();
            let result = ledger.evaluate(&claimant(2), &theirs, at).map(|_| ());
            assert!(result == outcome || result == Err(ReservationConflict::Pruned), "{after}: {result:?}");
            assert_eq!(ledger.evaluate(&claimant(1), &mine, at).is_ok(), result != Err(ReservationConflict::Pruned));
        }
    }
}

#[test]
fn adjacent_ranges_do_not_conflict_and_each_range_is_checked_separately() {
    let mut ledger = BucketLedger::default();
    vote(&mut ledger, 1, &reservation(10, WINDOW, &[(0, 2), (5, 7)]), NOW).unwrap();
    vote(&mut ledger, 2, &reservation(10, WINDOW, &[(2, 5)]), NOW).unwrap();
    let result = ledger.evaluate(&claimant(3), &reservation(10, WINDOW, &[(6, 8)]), NOW);
    assert_eq!(result, Err(ReservationConflict::Overlap(range(5, 7))));
    let around = |n, from, to| {
        ledger.occupied_around(&claimant(n), &reservation(10, WINDOW, &[(from, to)]), NOW).collect::<Vec<_>>()
    };
    assert_eq!(around(3, 6, 8), [range(5, 7), range(0, 2), range(2, 5)], "the conflicting range comes first");
    assert_eq!(around(2, 7, 8), [range(0, 2), range(5, 7)], "a request's own ranges are omitted");
}

#[test]
fn lowered_limit_counts_reservations_beyond_its_new_maximum() {
    let mut ledger = BucketLedger::default();
    vote(&mut ledger, 1, &reservation(50, WINDOW, &[(0, 4)]), NOW).unwrap();
    vote(&mut ledger, 2, &reservation(50, WINDOW, &[(30, 34)]), NOW).unwrap();
    // A retry with another range. It counts once, because the request is signed once.
    vote(&mut ledger, 2, &reservation(50, WINDOW, &[(40, 44)]), NOW).unwrap();
    for (max, to, outcome) in [
        (10, 6, Ok(())),
        (10, 7, Err(ReservationConflict::LimitLowered)),
        (8, 5, Err(ReservationConflict::LimitLowered)),
    ] {
        let result = ledger.evaluate(&claimant(3), &reservation(max, WINDOW, &[(4, to)]), NOW).map(|_| ());
        assert_eq!(result, outcome, "{max}");
    }
    // After a full window, they no longer count.
    let later = NOW.plus(horizon_ms(WINDOW));
    ledger.evaluate(&claimant(3), &reservation(10, WINDOW, &[(0, 10)]), later).unwrap();
}

#[test]
fn the_same_request_id_with_another_tenant_or_intent_is_another_claimant() {
    let mut ledger = BucketLedger::default();
    let reservation = reservation(10, WINDOW, &[(0, 4)]);
    vote(&mut ledger, 1, &reservation, NOW).unwrap();
    let acme = Tenant::parse("acme").unwrap();
    let globex = Tenant::parse("globex").unwrap();
    let request = claimant(1).request;
    for (tenant, intent) in [(&globex, 0), (&acme, 1)] {
        let other = Claimant::of_intent(tenant, request, &Digest([intent; 32]));
        assert_eq!(ledger.evaluate(&other, &reservation, NOW), Err(ReservationConflict::Overlap(range(0, 4))));
    }
}

#[test]
fn requests_for_the_same_one_time_payment_are_charged_its_largest_amount() {
    let mut ledger = BucketLedger::default();
    vote(&mut ledger, 1, &reservation(10, WINDOW, &[(0, 4)]), NOW).unwrap();
    let larger = ledger.evaluate(&resent(1, 2), &reservation(10, WINDOW, &[(0, 6)]), NOW.plus(5)).unwrap();
    ledger.record(larger, WINDOW);
    let smaller = ledger.evaluate(&resent(1, 3), &reservation(10, WINDOW, &[(1, 2)]), NOW.plus(9)).unwrap();
    ledger.record(smaller, WINDOW);
    assert_eq!(ledger.reserved_by_others(&claimant(5), NOW, WINDOW), 6);
    // Each request has its own three reservations. Other claimants are excluded from a range until its last reservation
    // expires.
    assert_eq!(ledger.claimant_reservations(&claimant(1)).map(|v| v.sequence).collect::<Vec<_>>(), [1, 1, 1]);
    let late = NOW.plus(horizon_ms(WINDOW) + 6);
    assert_eq!(
        vote(&mut ledger, 5, &reservation(10, WINDOW, &[(1, 2)]), late),
        Err(ReservationConflict::Overlap(range(1, 2)))
    );
    vote(&mut ledger, 5, &reservation(10, WINDOW, &[(2, 6)]), late).unwrap();
}

#[test]
fn request_may_reserve_three_times_and_renew_without_limit() {
    let mut ledger = BucketLedger::default();
    let place = |i: u128| reservation(100, WINDOW, &[(10 * i, 10 * i + 5)]);
    for i in 0..u128::try_from(RESERVATIONS_MAX).unwrap() {
        vote(&mut ledger, 1, &place(i), NOW).unwrap();
    }
    assert_eq!(vote(&mut ledger, 1, &place(9), NOW), Err(ReservationConflict::TooMany));
    for again in 0..20 {
        vote(&mut ledger, 1, &place(1), NOW.plus(again)).unwrap();
    }
    assert_eq!(ledger.len(), RESERVATIONS_MAX);
    let stored = ledger.voted().find(|v| v.intervals == [range(10, 15)]).unwrap();
    assert_eq!((stored.first_issued_at, stored.last_issued_at), (NOW, NOW.plus(19)));
    let own: Vec<_> = ledger.claimant_reservations(&claimant(1)).map(|v| v.sequence).collect();
    assert_eq!(own, [1, 2, 3]);
}

#[test]
fn renewed_reservation_holds_its_units_from_the_latest_issue_time() {
    let mut ledger = BucketLedger::default();
    let mine = reservation(10, WINDOW, &[(0, 4)]);
    vote(&mut ledger, 1, &mine, NOW).unwrap();
    vote(&mut ledger, 1, &mine, NOW.plus(60_000)).unwrap();
    let late = NOW.plus(horizon_ms(WINDOW));
    assert_eq!(ledger.evaluate(&claimant(2), &mine, late), Err(ReservationConflict::Overlap(range(0, 4))));
    assert!(ledger.evaluate(&claimant(2), &mine, late.plus(60_000)).is_ok());
}

#[test]
fn voter_whose_clock_ran_ahead_refuses_until_time_catches_up() {
    let mut ledger = BucketLedger::default();
    let mine = reservation(10, WINDOW, &[(0, 4)]);
    vote(&mut ledger, 1, &mine, NOW).unwrap();
    let day = 24 * HOUR;
    vote(&mut ledger, 2, &mine, NOW.plus(day)).unwrap();
    assert_eq!(ledger.len(), 1, "today's reservation is pruned a day later");
    let result = ledger.evaluate(&claimant(3), &mine, NOW.plus(1_000));
    assert_eq!(result, Err(ReservationConflict::Pruned), "today's conflicts can no longer be checked");

    let elsewhere = reservation(10, WINDOW, &[(5, 6)]);
    let again = ledger.pruned_before().plus(horizon_ms(WINDOW));
    assert_eq!(ledger.evaluate(&claimant(3), &elsewhere, again.minus(1)), Err(ReservationConflict::Pruned));
    assert!(ledger.evaluate(&claimant(3), &elsewhere, again).is_ok(), "time has caught up");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// A voter that drops expired reservations accepts nothing that a voter with perfect memory would refuse. While its
    /// clock is within tolerance, it also accepts everything that the other accepts.
    #[test]
    fn pruning_expired_reservations_never_admits_a_conflict(
        result in proptest::collection::vec((0u64..90_000, -6_000i64..=6_000, 0u8..6, 0u128..6, 1u128..4), 1..60),
        window in prop_oneof![Just(10_000u64), Just(60_000)],
    ) {
        let mut pruning = BucketLedger::default();
        let mut perfect = BucketLedger::default();
        let mut now = NOW;
        let mut pruned = 0;
        let tolerance = i64::try_from(ISSUED_AT_TOLERANCE_MS + CLOCK_TOLERANCE_MS).unwrap();
        for (elapsed_ms, skew, n, from, units) in result {
            now = now.plus(elapsed_ms);
            let issued_at = UnixMillis(now.0.checked_add_signed(skew).unwrap());
            prop_assert!(skew.abs() <= tolerance);
            let reservation = reservation(10, window, &[(from, from + units)]);
            let a = pruning.evaluate(&claimant(n), &reservation, issued_at);
            let b = perfect.evaluate(&claimant(n), &reservation, issued_at);
            prop_assert_ne!(&a, &Err(ReservationConflict::Pruned));
            // The perfect voter still counts the same request's old reservations against it, which harms only that
            // request.
            if b == Err(ReservationConflict::TooMany) {
                continue;
            }
            // If several ranges conflict, each voter may name any of them.
            let normalize = |outcome: &Result<VotedReservation, ReservationConflict>| match outcome {
                Err(ReservationConflict::Overlap(_)) => Err(ReservationConflict::Overlap(range(0, 1))),
                other => other.clone().map(|v| v.intervals),
            };
            prop_assert_eq!(normalize(&a), normalize(&b));
            if let (Ok(a), Ok(b)) = (a, b) {
                pruning.record(a, window);
                let known: Vec<_> = perfect.voted().filter(|v| (&v.claimant, v.sequence) != (&b.claimant, b.sequence)).cloned().collect();
                perfect = BucketLedger::new(UnixMillis(0), [known, vec![b]].concat());
            }
            pruned = pruned.max(perfect.len() - pruning.len());
        }
        prop_assert!(pruned > 0 || now.0 - NOW.0 < 10 * 90_000, "nothing was ever pruned");
    }
}
