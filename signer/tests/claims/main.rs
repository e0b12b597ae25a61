//! Tests the rules of limit reservations (`Claims`), exhaustively where possible and with random inputs elsewhere.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    missing_docs,
    reason = "tests fail loudly"
)]

mod memory;
mod model;
mod placement;
mod room;
mod roster_change;
mod time;
mod voter;
mod walk;

use tally_domain::claim::{Claimant, Claims};
use tally_domain::*;

/// Late enough that nothing can be forgotten at the start.
pub const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
pub const HOUR: u64 = 3_600_000;

pub fn line(n: u8) -> LineId {
    LineId(Digest([n; 32]))
}

pub fn charge(max: u128, window_ms: u64, amount: u128) -> Charge {
    Charge { limit: LimitId::parse("hot-day").unwrap(), line: line(1), max, window_ms, amount }
}

pub fn who(n: u8) -> Claimant {
    asking(RequestId([n + 1; 16]))
}

/// A request for an operation that no other request shares.
pub fn asking(request: RequestId) -> Claimant {
    Claimant::of_intent(&Tenant::parse("acme").unwrap(), request, &Digest([0; 32]))
}

/// Another request for the same operation as `who(n)`, which can happen only once.
pub fn again(n: u8, request: u8) -> Claimant {
    Claimant { request: who(request).request, ..who(n) }
}

pub fn piece(from: u128, to: u128) -> Interval {
    Interval::new(from, to).unwrap()
}

/// A reservation of these ranges in a bucket of `max` units.
pub fn claim(max: u128, window_ms: u64, pieces: &[(u128, u128)]) -> LineClaim {
    let intervals: Vec<_> = pieces.iter().map(|(from, to)| piece(*from, *to)).collect();
    let amount = intervals.iter().map(|i| i.units()).sum();
    LineClaim::new(&charge(max, window_ms, amount), intervals).unwrap()
}

pub fn claims(issued_at: UnixMillis, lines: &[LineClaim]) -> Claims {
    Claims::new(issued_at, lines.to_vec()).unwrap()
}
