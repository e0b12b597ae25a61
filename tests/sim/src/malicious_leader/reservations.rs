//! A malicious leader's false reservations, and the matching false charges that make its own state machine accept them.

use super::{Attack, ReplayMaterial};
use prost::Message as _;
use tally_domain::reservation::{INTERVALS_MAX, ISSUED_AT_TOLERANCE_MS};
use tally_domain::{BucketId, BucketReservation, Charge, Interval, LimitId, Reservations, UnixMillis};

/// Reservations, the charges that they match exactly, and their encoding for the members.
#[derive(Clone)]
pub(super) struct ForgedReservations {
    pub(super) charges: Vec<Charge>,
    pub(super) reservations: Option<Reservations>,
    pub(super) wire: Vec<u8>,
}

/// The wire format of reservations, for writing ones that the type does not allow.
#[derive(Clone, PartialEq, prost::Message)]
struct Body {
    #[prost(uint64, tag = "1")]
    issued_at_ms: u64,
    #[prost(message, repeated, tag = "2")]
    buckets: Vec<Bucket>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Bucket {
    #[prost(bytes = "vec", tag = "1")]
    bucket: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    max: Vec<u8>,
    #[prost(uint64, tag = "3")]
    window_ms: u64,
    #[prost(bytes = "vec", repeated, tag = "4")]
    intervals: Vec<Vec<u8>>,
}

/// Reserves a charge as one range that starts at `from`.
pub(super) fn reserve_at(charge: &Charge, from: u128, issued_at: UnixMillis) -> Reservations {
    let range = Interval::new(from, from + charge.amount).expect("something is charged");
    reserve_ranges(charge, vec![range], issued_at)
}

fn reserve_ranges(charge: &Charge, ranges: Vec<Interval>, issued_at: UnixMillis) -> Reservations {
    let bucket = BucketReservation::new(charge, ranges).expect("the ranges fit in the bucket");
    Reservations::new(issued_at, vec![bucket]).expect("one bucket")
}

/// Builds an attack's reservations for this charge, where the free budget starts at `first_free_unit`. `nth` numbers
/// the session if one request has several.
pub(super) fn forge(
    attack: Attack,
    charge: &Charge,
    first_free_unit: u128,
    recorded: &ReplayMaterial,
    now: UnixMillis,
    nth: usize,
) -> ForgedReservations {
    let charge = charge.clone();
    let earlier = || recorded.reservations.as_ref().expect("an earlier request").buckets()[0].intervals()[0];
    let other_bucket = || BucketId::of(&LimitId::parse("elsewhere").expect("a name"), &[]);
    let reserve_from = |from, charge: Charge| (vec![charge.clone()], Some(reserve_at(&charge, from, now)));
    let (charges, reservations) = match attack {
        Attack::ReservationsOmitted => (Vec::new(), None),
        Attack::ReservationsInWrongBucket => reserve_from(first_free_unit, Charge { bucket: other_bucket(), ..charge }),
        Attack::ReservationsTooSmall => reserve_from(first_free_unit, Charge { amount: charge.amount - 1, ..charge }),
        Attack::ReservationsTooLarge => reserve_from(first_free_unit, Charge { amount: charge.amount + 1, ..charge }),
        Attack::ReservationsOverstateBudget => reserve_from(charge.max, Charge { max: charge.max * 2, ..charge }),
        Attack::ReservationsWithShorterWindow => reserve_from(first_free_unit, Charge { window_ms: 1_000, ..charge }),
        Attack::ReservationsInExtraBucket => {
            let more = Charge { bucket: other_bucket(), ..charge.clone() };
            let bucket = |c: &Charge| reserve_at(c, first_free_unit, now).buckets()[0].clone();
            let reservations = Reservations::new(now, vec![bucket(&charge), bucket(&more)]).expect("two buckets");
            (vec![charge, more], Some(reservations))
        }
        Attack::ReservationsBackdated => {
            (vec![charge.clone()], Some(reserve_at(&charge, first_free_unit, now.minus(6_000))))
        }
        Attack::ReservationsPostdated => {
            (vec![charge.clone()], Some(reserve_at(&charge, first_free_unit, now.plus(6_000))))
        }
        Attack::ReservationsAtClockTolerance => {
            // Stay one second inside the tolerance for the past, because time passes while the members decide.
            let issued_at = if first_free_unit.is_multiple_of(2) {
                now.plus(ISSUED_AT_TOLERANCE_MS)
            } else {
                now.minus(ISSUED_AT_TOLERANCE_MS - 1_000)
            };
            (vec![charge.clone()], Some(reserve_at(&charge, first_free_unit, issued_at)))
        }
        Attack::ReservationsOfAnEarlierRequest => reserve_from(earlier().from(), charge),
        Attack::ReservationsWithOneUnitTaken => reserve_from(earlier().to() - 1, charge),
        Attack::TwoSets => reserve_from(first_free_unit + charge.amount * nth as u128, charge),
        _ => reserve_from(first_free_unit, charge),
    };
    let original = reservations.as_ref().map(Reservations::to_bytes).unwrap_or_default();
    ForgedReservations { wire: corrupt_encoding(attack, &original), charges, reservations }
}

/// Corrupts the encoded reservations for the members, in ways that the type does not allow.
fn corrupt_encoding(attack: Attack, original: &[u8]) -> Vec<u8> {
    let Ok(mut body) = Body::decode(original) else { return original.to_vec() };
    let number = |bytes: &[u8]| u128::from_be_bytes(bytes.try_into().expect("sixteen bytes"));
    let range = |from: u128, to: u128| [from.to_be_bytes(), to.to_be_bytes()].concat();
    let Some(bucket) = body.buckets.first_mut() else { return Vec::new() };
    let from = number(&bucket.intervals[0][..16]);
    let to = number(&bucket.intervals[0][16..]);
    let max = number(&bucket.max);
    match attack {
        Attack::ReservationsOutsideBucket => bucket.intervals = vec![range(max, max + to - from)],
        Attack::ReservationsInNineRanges => {
            let many = (0..INTERVALS_MAX as u128 + 1).map(|i| range(from + 2 * i, from + 2 * i + 1));
            bucket.intervals = many.collect();
        }
        Attack::ReservationsOverlap => bucket.intervals = vec![range(from, to), range(from, to)],
        Attack::ReservationsRepeatBucket => {
            let again = bucket.clone();
            body.buckets.push(again);
        }
        Attack::ReservationsMalformed => return vec![0xff; 9],
        _ => return original.to_vec(),
    }
    body.encode_to_vec()
}
