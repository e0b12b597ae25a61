//! Claims: which units of a limit a request takes, and which claims exclude each other (`docs/adr/0009`).
//!
//! A limit of `max` units within a window is a line `[0, max)`. A request claims pieces (intervals) of it, as many
//! units as it is charged. A voter votes for a claim only if it has not lately voted for an overlapping one of another
//! request. Pieces that are certified close together in time are therefore disjoint, and disjoint pieces of a line sum
//! to at most its length. So votes on exclusive pieces enforce a limit on a sum.

mod claimant;
mod memory;
mod wire;

pub use claimant::{Claimant, account_nonce, authorized_payment, permit_nonce, spent_coin};
pub use memory::{Excluded, LineMemory, Units, Voted, forget_before, most};

use crate::limit::{Charge, LineId};
use crate::time::{CLOCK_TOLERANCE_MS, UnixMillis};

/// Life of a certificate (V): a signer releases nothing under an older one. Three calls of a leader fit into it, and it
/// is short beside the shortest window.
pub const CERTIFICATE_LIFE_MS: u64 = 60_000;

/// How far `issued_at` may be from a voter's clock (D): two round trips, the offline rounds of a session and a queue.
pub const ISSUED_AT_TOLERANCE_MS: u64 = 5_000;

/// Most pieces of one claim on one line: enough to use a line with many small gaps, and few enough to keep a vote
/// small.
pub const INTERVALS_MAX: usize = 8;

/// Most lines that one request is charged on. With eight pieces on each, a vote takes 12 KiB, and the votes of sixteen
/// voters fit a peer message.
pub const LINES_MAX: usize = 32;

/// Most claims of one request on one line. A leader whose claim collides can try elsewhere twice; a dishonest one takes
/// at most this many times what the client asked for.
pub const CLAIMS_MAX: usize = 3;

/// How far apart two claims must be issued to share units of a line with this window: W + V + D + 2d.
///
/// A signature under a claim is released within `[issued_at - D - d, issued_at + V + d]`: no honest voter votes before
/// the first, no honest signer releases after the second, each by its own clock. Signatures under claims that are
/// issued this far apart are released at least W apart, so no window of length W holds both.
pub const fn horizon_ms(window_ms: u64) -> u64 {
    window_ms.saturating_add(CERTIFICATE_LIFE_MS + ISSUED_AT_TOLERANCE_MS + 2 * CLOCK_TOLERANCE_MS)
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

/// A request's claim on one line: ascending pieces with gaps between them, all within the line. Each set of units can
/// be written in one way only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineClaim {
    line: LineId,
    max: u128,
    window_ms: u64,
    intervals: Vec<Interval>,
}

impl LineClaim {
    /// A claim of these pieces for a charge.
    ///
    /// # Errors
    /// [`BadClaim`] when they are not canonical, not within the line, or not exactly the amount.
    pub fn new(charge: &Charge, intervals: Vec<Interval>) -> Result<Self, BadClaim> {
        let claim = Self::of_line(charge.line, charge.max, charge.window_ms, intervals)?;
        if claim.amount() == charge.amount { Ok(claim) } else { Err(BadClaim::Amount) }
    }

    fn of_line(line: LineId, max: u128, window_ms: u64, intervals: Vec<Interval>) -> Result<Self, BadClaim> {
        if intervals.is_empty() || intervals.len() > INTERVALS_MAX {
            return Err(BadClaim::Pieces);
        }
        if !intervals.iter().zip(intervals.iter().skip(1)).all(|(a, b)| a.to < b.from) {
            return Err(BadClaim::Pieces);
        }
        if intervals.iter().any(|i| i.to > max) {
            return Err(BadClaim::Outside);
        }
        Ok(Self { line, max, window_ms, intervals })
    }

    /// The line.
    pub fn line(&self) -> LineId {
        self.line
    }

    /// Length of the line.
    pub fn max(&self) -> u128 {
        self.max
    }

    /// The window.
    pub fn window_ms(&self) -> u64 {
        self.window_ms
    }

    /// The pieces, ascending.
    pub fn intervals(&self) -> &[Interval] {
        &self.intervals
    }

    /// Units in all: at most `max`, because the pieces are disjoint and within the line.
    pub fn amount(&self) -> u128 {
        self.intervals.iter().map(|i| i.units()).sum()
    }

    /// Whether this is exactly what the charge asks for.
    pub fn covers(&self, charge: &Charge) -> bool {
        (self.line, self.max, self.window_ms, self.amount())
            == (charge.line, charge.max, charge.window_ms, charge.amount)
    }
}

/// All claims of a request, one for each line that it is charged on. A voter votes for all of them or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claims {
    issued_at: UnixMillis,
    lines: Vec<LineClaim>,
}

impl Claims {
    /// Claims on distinct lines; sorts them by line.
    ///
    /// # Errors
    /// [`BadClaim::Lines`] when there are none, too many, or two on one line.
    pub fn new(issued_at: UnixMillis, mut lines: Vec<LineClaim>) -> Result<Self, BadClaim> {
        lines.sort_by_key(|l| l.line);
        Self::in_order(issued_at, lines)
    }

    fn in_order(issued_at: UnixMillis, lines: Vec<LineClaim>) -> Result<Self, BadClaim> {
        let ascending = lines.iter().zip(lines.iter().skip(1)).all(|(a, b)| a.line < b.line);
        if lines.is_empty() || lines.len() > LINES_MAX || !ascending {
            return Err(BadClaim::Lines);
        }
        Ok(Self { issued_at, lines })
    }

    /// When the leader made the claims, by its clock. Every voter compares this with its own clock.
    pub fn issued_at(&self) -> UnixMillis {
        self.issued_at
    }

    /// The claims by line, ascending.
    pub fn lines(&self) -> &[LineClaim] {
        &self.lines
    }

    /// Whether a signer whose clock shows `now` may still release a signature under these claims.
    pub fn alive(&self, now: UnixMillis) -> bool {
        now <= self.issued_at.plus(CERTIFICATE_LIFE_MS)
    }
}

/// Why bytes or pieces are not a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadClaim {
    /// Not canonical protobuf of the known fields.
    #[error("the claim is malformed")]
    Malformed,
    /// No piece, more than eight, or not ascending with room between them.
    #[error("a claim has 1 to 8 pieces, ascending, with room between them")]
    Pieces,
    /// A piece reaches beyond the line.
    #[error("a piece of the claim is outside its line")]
    Outside,
    /// The pieces do not sum to the charged amount.
    #[error("the claim is not for the amount that is charged")]
    Amount,
    /// No line, too many, or two claims on one line.
    #[error("a request claims 1 to 32 lines, each once")]
    Lines,
}
