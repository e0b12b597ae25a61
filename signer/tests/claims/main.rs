//! Tests the rules of limit reservations (`Reservations`), exhaustively where possible and with random inputs
//! elsewhere.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail loudly"
)]

mod budget;
mod ledger;
mod model;
mod placement;
mod reference;
mod roster_change;
mod time;
mod voter;

use tally_domain::reservation::{Claimant, Reservations};
use tally_domain::*;

/// Late enough that nothing can be forgotten at the start.
pub const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
pub const HOUR: u64 = 3_600_000;

pub fn bucket(n: u8) -> BucketId {
    BucketId(Digest([n; 32]))
}

pub fn charge(max: u128, window_ms: u64, amount: u128) -> Charge {
    Charge { limit: LimitId::parse("hot-day").unwrap(), bucket: bucket(1), max, window_ms, amount }
}

pub fn claimant(n: u8) -> Claimant {
    claimant_of(RequestId([n + 1; 16]))
}

/// A request for an operation that no other request shares.
pub fn claimant_of(request: RequestId) -> Claimant {
    Claimant::of_intent(&Tenant::parse("acme").unwrap(), request, &Digest([0; 32]))
}

/// Another request for the same operation as `who(n)`, which can happen only once.
pub fn resent(n: u8, request: u8) -> Claimant {
    Claimant { request: claimant(request).request, ..claimant(n) }
}

pub fn range(from: u128, to: u128) -> Interval {
    Interval::new(from, to).unwrap()
}

/// A reservation of these ranges in a bucket of `max` units.
pub fn reservation(max: u128, window_ms: u64, ranges: &[(u128, u128)]) -> BucketReservation {
    let intervals: Vec<_> = ranges.iter().map(|(from, to)| range(*from, *to)).collect();
    let amount = intervals.iter().map(|i| i.units()).sum();
    BucketReservation::new(&charge(max, window_ms, amount), intervals).unwrap()
}

pub fn reservations(issued_at: UnixMillis, buckets: &[BucketReservation]) -> Reservations {
    Reservations::new(issued_at, buckets.to_vec()).unwrap()
}
