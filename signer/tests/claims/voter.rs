//! Tests the checks that a voter applies to reservations before it consults its stored ones.

use super::*;
use tally_domain::reservation::{
    BATCH_BUCKETS_MAX, BUCKETS_MAX, BadReservation, INTERVALS_MAX, ISSUED_AT_TOLERANCE_MS,
};
use tally_signer::reservations::ReservationError;
use tally_signer::reservations::voter::check;

fn two_charges() -> Vec<Charge> {
    vec![
        charge(100, HOUR, 5),
        Charge { bucket: bucket(2), limit: LimitId::parse("client-day").unwrap(), ..charge(50, HOUR, 3) },
    ]
}

fn two_reservations() -> Vec<BucketReservation> {
    let [a, b] = two_charges().try_into().unwrap();
    vec![
        BucketReservation::new(&a, vec![range(0, 5)]).unwrap(),
        BucketReservation::new(&b, vec![range(7, 10)]).unwrap(),
    ]
}

#[test]
fn reservations_must_correspond_exactly_to_the_charges() {
    let ok = reservations(NOW, &two_reservations());
    assert_eq!(check(&two_charges(), Some(&ok), NOW), Ok(()));
    assert_eq!(check(&[], None, NOW), Ok(()));

    let limit = |name| LimitId::parse(name).unwrap();
    assert_eq!(check(&two_charges(), None, NOW), Err(ReservationError::Missing { limit: limit("hot-day") }));
    let one = reservations(NOW, &two_reservations()[..1]);
    assert_eq!(check(&two_charges(), Some(&one), NOW), Err(ReservationError::Missing { limit: limit("client-day") }));
    assert_eq!(check(&two_charges()[..1], Some(&ok), NOW), Err(ReservationError::ExtraBuckets));
    assert_eq!(check(&[], Some(&ok), NOW), Err(ReservationError::ExtraBuckets));
}

#[test]
fn reservation_must_match_the_locally_computed_amount_bucket_and_window() {
    let differs = Err(ReservationError::Mismatch { limit: LimitId::parse("hot-day").unwrap() });
    let mine = charge(100, HOUR, 5);
    for theirs in [charge(101, HOUR, 5), charge(100, HOUR + 1, 5), charge(100, HOUR, 4), charge(100, HOUR, 6)] {
        let reservation = BucketReservation::new(&theirs, vec![range(0, theirs.amount)]).unwrap();
        assert_eq!(
            check(std::slice::from_ref(&mine), Some(&reservations(NOW, &[reservation])), NOW),
            differs,
            "{theirs:?}"
        );
    }
}

#[test]
fn reservation_issue_time_must_be_within_the_clock_tolerance() {
    for (apart, fits) in
        [(0, true), (ISSUED_AT_TOLERANCE_MS, true), (ISSUED_AT_TOLERANCE_MS + 1, false), (24 * HOUR, false)]
    {
        for at in [NOW.plus(apart), NOW.minus(apart)] {
            let outcome = check(&two_charges(), Some(&reservations(at, &two_reservations())), NOW);
            assert_eq!(outcome.is_ok(), fits, "{apart}");
            assert!(fits || outcome == Err(ReservationError::ClockSkew { skew_ms: apart }));
        }
    }
    let skewed = check(&two_charges(), Some(&reservations(NOW.plus(24 * HOUR), &two_reservations())), NOW).unwrap_err();
    let refusal = Refusal::from(skewed);
    assert_eq!(refusal.reason, Reason::ClockSkew);
    assert_eq!(
        refusal.metadata["detail"],
        "the timestamp of the limit reservations is 1 day away from this node's clock; check time synchronisation on \
         this node and on the leader, which set the timestamp"
    );
}

#[test]
fn ranges_must_be_sorted_disjoint_within_the_bucket_and_sum_to_the_amount() {
    let new = |amount, ranges: &[(u128, u128)]| {
        BucketReservation::new(&charge(100, HOUR, amount), ranges.iter().map(|(a, b)| range(*a, *b)).collect())
            .map(|_| ())
    };
    assert_eq!(new(5, &[(0, 2), (3, 6)]), Ok(()));
    assert_eq!(new(1, &[(99, 100)]), Ok(()));
    assert_eq!(new(5, &[]), Err(BadReservation::Ranges));
    assert_eq!(new(5, &[(3, 6), (0, 2)]), Err(BadReservation::Ranges), "descending");
    assert_eq!(new(5, &[(0, 2), (2, 5)]), Err(BadReservation::Ranges), "one range written as two");
    assert_eq!(new(6, &[(0, 3), (2, 5)]), Err(BadReservation::Ranges), "a unit twice");
    assert_eq!(new(5, &[(96, 101)]), Err(BadReservation::Outside));
    assert_eq!(new(5, &[(0, 4)]), Err(BadReservation::Amount));
    let many: Vec<_> = (0..=u128::try_from(INTERVALS_MAX).unwrap()).map(|i| (2 * i, 2 * i + 1)).collect();
    assert_eq!(new(9, &many), Err(BadReservation::Ranges));
    assert_eq!(new(8, &many[1..]), Ok(()));
    assert_eq!(Interval::new(4, 4), None);
}

#[test]
fn reservation_encoding_is_unambiguous_and_every_changed_byte_is_detected() {
    let reservations = reservations(NOW, &two_reservations());
    let bytes = reservations.to_bytes();
    assert_eq!(Reservations::from_bytes(&bytes), Ok(reservations.clone()));
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << bit;
            assert_ne!(Reservations::from_bytes(&changed).ok(), Some(reservations.clone()), "byte {at}");
        }
        assert_ne!(Reservations::from_bytes(&bytes[..at]).ok(), Some(reservations.clone()), "cut at {at}");
    }
    let twice = [two_reservations(), two_reservations()].concat();
    assert_eq!(Reservations::new(NOW, twice), Err(BadReservation::Buckets));
    assert_eq!(Reservations::new(NOW, vec![]), Err(BadReservation::Buckets));
    let on = |n: usize| {
        let on = Charge { bucket: numbered_bucket(n), ..charge(100, HOUR, 1) };
        BucketReservation::new(&on, vec![range(0, 1)]).unwrap()
    };
    let in_buckets = |count: usize| Reservations::new(NOW, (0..count).map(on).collect());
    assert_eq!(in_buckets(BATCH_BUCKETS_MAX + 1), Err(BadReservation::Buckets));
    let fit =
        |count| [Edition::One, Edition::Two, Edition::Three].map(|edition| in_buckets(count).unwrap().fit(edition));
    assert_eq!([fit(32), fit(33), fit(BATCH_BUCKETS_MAX)], [[true; 3], [false, false, true], [false, false, true]]);
}

fn numbered_bucket(n: usize) -> BucketId {
    BucketId(Digest::of(&n.to_be_bytes()))
}

#[test]
fn the_largest_votes_of_all_nodes_fit_a_message_between_nodes() {
    let ranges: Vec<_> = (0..8u128).map(|i| (u128::MAX - 3 * (8 - i), u128::MAX - 3 * (8 - i) + 2)).collect();
    let on = |n: usize| {
        let on = Charge { bucket: numbered_bucket(n), ..charge(u128::MAX, u64::MAX, 16) };
        BucketReservation::new(&on, ranges.iter().map(|(a, b)| range(*a, *b)).collect()).unwrap()
    };
    // An ordinary message between nodes holds 256 KiB. A large one holds 6 MiB, of which partial signatures may need 2.
    for (buckets, room) in [(BUCKETS_MAX, 256 << 10), (BATCH_BUCKETS_MAX, 4 << 20)] {
        let largest = Reservations::new(NOW, (0..buckets).map(on).collect()).unwrap().to_bytes();
        // There are up to sixteen voters. A vote is about 2 KiB without its reservations.
        assert!(16 * (largest.len() + 2_048) <= room, "{} bytes", largest.len());
    }
}
