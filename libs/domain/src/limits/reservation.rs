//! Reservations against velocity limits, and the rules for when they conflict (`docs/adr/0009`).
//!
//! A limit bucket with a budget of `max` units per window is modelled as the range `[0, max)`. A request reserves
//! subranges that add up to its charge. A node votes for a reservation only if it has not recently voted for an
//! overlapping one of another request.
//!
//! Ranges that are certified close together in time are therefore disjoint, and disjoint ranges add up to at most
//! `max`. This is how votes on exclusive ranges enforce a limit on a sum.

mod claimant;
mod ledger;
mod wire;

pub use claimant::{Claimant, account_nonce, authorized_payment, permit_nonce, spent_coin};
pub use ledger::{
    BucketLedger, ReservationConflict, Units, VotedReservation, blocked_until, largest_reservation, prune_cutoff,
};

use crate::base::edition::{Edition, EditionRule};
use crate::base::time::{CLOCK_TOLERANCE_MS, UnixMillis};
use crate::facts::BATCH_PAYMENTS_MAX;
use crate::limits::limit::{BucketId, Charge};

/// Lifetime of a quorum certificate (V). A signer computes no partial signature under an older certificate, though it
/// may send a stored one later. It allows for three calls by the leader, and is short compared with the shortest
/// window.
pub const CERTIFICATE_TTL_MS: u64 = 60_000;

/// Maximum difference between `issued_at` and a voter's clock (D). It allows for two round trips, the offline rounds
/// of one signature and queueing.
pub const ISSUED_AT_TOLERANCE_MS: u64 = 5_000;

/// Maximum ranges per reservation in one bucket: enough to use a fragmented bucket, and few enough to keep a vote
/// small.
pub const INTERVALS_MAX: usize = 8;

/// Maximum number of limit buckets that one request is charged to before edition 3. With eight ranges in each, a vote
/// takes 12 KiB, and sixteen votes fit in a peer message of every release.
pub const BUCKETS_MAX: usize = 32;

/// Maximum number of limit buckets that one request is charged to from edition 3: one for each payee of the largest
/// batch, and those of the other limits. A vote then takes 49 KiB, or 173 KiB with eight ranges in each bucket.
pub const BATCH_BUCKETS_MAX: usize = BATCH_PAYMENTS_MAX + BUCKETS_MAX;

/// Maximum number of limit buckets that one request is charged to.
pub const fn buckets_max(edition: Edition) -> usize {
    if edition.has(EditionRule::BatchPayouts) { BATCH_BUCKETS_MAX } else { BUCKETS_MAX }
}

/// Maximum reservations per request in one bucket. After a conflict, a leader can retry twice with other ranges. A
/// malicious leader can reserve at most this multiple of the requested amount.
pub const RESERVATIONS_MAX: usize = 3;

/// Returns the horizon: the minimum time between two reservations of the same units. It is W + V + D + 2d, where W is
/// the window and d is the clock tolerance. V is [`CERTIFICATE_TTL_MS`], and D is [`ISSUED_AT_TOLERANCE_MS`].
///
/// A signature counts when an honest signer decides to release its partial signature. That happens within
/// `[issued_at - D - d, issued_at + V + d]`. No honest voter votes earlier and no honest signer decides later, each
/// checking its own clock. Reservations issued a horizon apart thus yield signatures at least W apart, so no window of
/// length W contains both.
pub const fn horizon_ms(window_ms: u64) -> u64 {
    window_ms.saturating_add(CERTIFICATE_TTL_MS + ISSUED_AT_TOLERANCE_MS + 2 * CLOCK_TOLERANCE_MS)
}

/// A range of units that is never empty; includes `from`, excludes `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Interval {
    from: u128,
    to: u128,
}

impl Interval {
    /// The interval, unless it is empty.
    pub fn new(from: u128, to: u128) -> Option<Self> {
        (from < to).then_some(Self { from, to })
    }

    /// Its first unit.
    pub fn from(self) -> u128 {
        self.from
    }

    /// The unit after its last.
    pub fn to(self) -> u128 {
        self.to
    }

    /// How many units it has.
    pub fn units(self) -> u128 {
        self.to - self.from
    }

    /// Whether the two share a unit.
    pub fn overlaps(self, other: Self) -> bool {
        self.from < other.to && other.from < self.to
    }
}

/// A request's reservation in one limit bucket. Its ranges are ascending, non-adjacent and within the budget, so each
/// set of units has exactly one representation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketReservation {
    bucket: BucketId,
    max: u128,
    window_ms: u64,
    intervals: Vec<Interval>,
}

impl BucketReservation {
    /// Builds a reservation of these ranges for a charge.
    ///
    /// # Errors
    /// [`BadReservation`] if the ranges are not canonical, lie outside the budget, or do not add up to the charged
    /// amount.
    pub fn new(charge: &Charge, intervals: Vec<Interval>) -> Result<Self, BadReservation> {
        let reservation = Self::from_parts(charge.bucket, charge.max, charge.window_ms, intervals)?;
        if reservation.amount() == charge.amount { Ok(reservation) } else { Err(BadReservation::Amount) }
    }

    fn from_parts(
        bucket: BucketId,
        max: u128,
        window_ms: u64,
        intervals: Vec<Interval>,
    ) -> Result<Self, BadReservation> {
        if intervals.is_empty() || intervals.len() > INTERVALS_MAX {
            return Err(BadReservation::Ranges);
        }
        if !intervals.iter().zip(intervals.iter().skip(1)).all(|(a, b)| a.to < b.from) {
            return Err(BadReservation::Ranges);
        }
        if intervals.iter().any(|i| i.to > max) {
            return Err(BadReservation::Outside);
        }
        Ok(Self { bucket, max, window_ms, intervals })
    }

    /// The limit bucket.
    pub fn bucket(&self) -> BucketId {
        self.bucket
    }

    /// The bucket's total budget.
    pub fn max(&self) -> u128 {
        self.max
    }

    /// The length of the limit's time window, in milliseconds.
    pub fn window_ms(&self) -> u64 {
        self.window_ms
    }

    /// The reserved ranges, in ascending order.
    pub fn intervals(&self) -> &[Interval] {
        &self.intervals
    }

    /// The total units reserved. This is at most `max`, because the ranges are disjoint and within the budget.
    pub fn amount(&self) -> u128 {
        self.intervals.iter().map(|i| i.units()).sum()
    }

    /// Whether the reservation exactly matches the charge.
    pub fn covers(&self, charge: &Charge) -> bool {
        (self.bucket, self.max, self.window_ms, self.amount())
            == (charge.bucket, charge.max, charge.window_ms, charge.amount)
    }
}

/// All reservations of a request, one for each limit bucket that it is charged to. A node votes for all of them or
/// none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reservations {
    issued_at: UnixMillis,
    buckets: Vec<BucketReservation>,
}

impl Reservations {
    /// Combines reservations in distinct buckets, sorting them by bucket.
    ///
    /// # Errors
    /// [`BadReservation::Buckets`] if there are no reservations, too many, or two in one bucket.
    pub fn new(issued_at: UnixMillis, mut buckets: Vec<BucketReservation>) -> Result<Self, BadReservation> {
        buckets.sort_by_key(|reservation| reservation.bucket);
        Self::from_sorted(issued_at, buckets)
    }

    fn from_sorted(issued_at: UnixMillis, buckets: Vec<BucketReservation>) -> Result<Self, BadReservation> {
        let ascending = buckets.iter().zip(buckets.iter().skip(1)).all(|(a, b)| a.bucket < b.bucket);
        if buckets.is_empty() || buckets.len() > BATCH_BUCKETS_MAX || !ascending {
            return Err(BadReservation::Buckets);
        }
        Ok(Self { issued_at, buckets })
    }

    /// The time at which the leader issued the reservations, by its clock. Every voter compares this with its own
    /// clock.
    pub fn issued_at(&self) -> UnixMillis {
        self.issued_at
    }

    /// The reservations, sorted by bucket.
    pub fn buckets(&self) -> &[BucketReservation] {
        &self.buckets
    }

    /// The reservation in one bucket, if there is one.
    pub fn in_bucket(&self, bucket: BucketId) -> Option<&BucketReservation> {
        self.buckets.get(self.buckets.binary_search_by_key(&bucket, BucketReservation::bucket).ok()?)
    }

    /// The same ranges, issued at another time.
    #[must_use]
    pub fn reissued(&self, issued_at: UnixMillis) -> Self {
        Self { issued_at, buckets: self.buckets.clone() }
    }

    /// Whether every node that runs under this edition can read the reservations.
    pub fn fit(&self, edition: Edition) -> bool {
        self.buckets.len() <= buckets_max(edition)
    }

    /// Whether a signer whose clock shows `now` may still release a signature under these reservations.
    pub fn is_valid_at(&self, now: UnixMillis) -> bool {
        now <= self.issued_at.plus(CERTIFICATE_TTL_MS)
    }
}

/// Why a reservation is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadReservation {
    /// Not canonical protobuf of the known fields.
    #[error("the velocity limit reservation is malformed")]
    Malformed,
    /// There are no ranges or more than eight, or they are not ascending and non-adjacent.
    #[error("a velocity limit reservation must have 1 to 8 ranges of budget, in ascending order and not adjacent")]
    Ranges,
    /// A range extends beyond the bucket's budget.
    #[error("the velocity limit reservation is invalid: a reserved range extends beyond the limit bucket's budget")]
    Outside,
    /// The ranges do not add up to the charged amount.
    #[error("the reserved ranges of budget do not add up to the amount charged to the velocity limit")]
    Amount,
    /// There are no buckets, too many, or two reservations in one bucket.
    #[error("a request must reserve budget in 1 to {BATCH_BUCKETS_MAX} limit buckets, once in each")]
    Buckets,
}
