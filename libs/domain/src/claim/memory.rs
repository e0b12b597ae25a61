//! A voter's record of the reservations in a limit bucket, and the rule that decides whether it may vote for another.
//! The store applies the rule inside its transaction. Simulations and the model check use the same code.

mod index;
mod units;

use super::{CLAIMS_MAX, Claimant, ISSUED_AT_TOLERANCE_MS, Interval, LineClaim, horizon_ms};
use crate::time::{CLOCK_TOLERANCE_MS, UnixMillis};
use index::Index;
use std::cmp::Ordering;
pub use units::{Units, most};

/// A reservation that this node has voted for, possibly more than once, because new attempts at a request reuse its
/// ranges.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voted {
    /// Its claimant.
    pub by: Claimant,
    /// Its number among the request's reservations in this bucket, from 1.
    pub nth: u32,
    /// The reserved ranges, in ascending order.
    pub intervals: Vec<Interval>,
    /// When it was first issued.
    pub first: UnixMillis,
    /// When it was last issued.
    pub last: UnixMillis,
}

impl Voted {
    /// Whether `at` is less than `horizon_ms` away from the period in which this reservation was issued.
    pub fn is_near(&self, at: UnixMillis, horizon_ms: u64) -> bool {
        at.0.saturating_sub(self.last.0) < horizon_ms && self.first.0.saturating_sub(at.0) < horizon_ms
    }

    /// The total units reserved.
    pub fn units(&self) -> u128 {
        self.intervals.iter().fold(0, |sum, piece| sum.saturating_add(piece.units()))
    }
}

/// Why this node refuses to vote for a reservation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Excluded {
    /// Another request has reserved this range.
    #[error("another request has reserved part of the range")]
    Taken(Interval),
    /// The limit was lowered. This reservation and those of other requests would exceed it, counting the ranges above
    /// the new maximum.
    #[error("the limit was lowered, and other requests' reservations leave too little budget")]
    Lowered,
    /// The reservation is so old that the voter may have pruned others that conflict with it.
    #[error("the reservation is too old: this node may have pruned reservations that conflict with it")]
    Forgotten,
    /// The request has already made [`CLAIMS_MAX`] reservations in this bucket.
    #[error("the request has already reserved budget three times in the limit bucket")]
    TooMany,
}

/// The reservations that a voter has recorded for one limit bucket.
#[derive(Debug, Clone)]
pub struct LineMemory {
    forgotten: UnixMillis,
    index: Index,
    /// Units reserved by other requests. Set only in a partial view of the bucket.
    held: Option<u128>,
}

impl Default for LineMemory {
    fn default() -> Self {
        Self { forgotten: UnixMillis(0), index: Index::default(), held: None }
    }
}

impl LineMemory {
    /// Builds the record from all reservations last issued at `forgotten` or later. Older ones may be included.
    pub fn new(forgotten: UnixMillis, voted: Vec<Voted>) -> Self {
        let mut index = Index::default();
        voted.into_iter().for_each(|voted| index.put(voted));
        Self { forgotten, index, held: None }
    }

    /// Builds a partial view of a bucket that is sufficient to decide on one reservation.
    ///
    /// `voted` must contain all of the request's own reservations, every overlapping range of other requests, and one
    /// range above the bucket's maximum if there is any. `held` is the total that others have reserved, if the decision
    /// needs it.
    pub fn part(forgotten: UnixMillis, voted: Vec<Voted>, held: u128) -> Self {
        Self { held: Some(held), ..Self::new(forgotten, voted) }
    }

    /// The recorded reservations, ordered by claimant, request and number.
    pub fn voted(&self) -> impl Iterator<Item = &Voted> {
        self.index.iter()
    }

    /// The number of recorded reservations.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Whether no reservation is recorded.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The pruning cutoff. Reservations last issued before it may have been dropped.
    pub fn forgotten(&self) -> UnixMillis {
        self.forgotten
    }

    /// Decides whether this node may vote for the reservation. Returns the record that must be stored before anyone can
    /// learn of the vote.
    ///
    /// # Errors
    /// [`Excluded`].
    pub fn consider(&self, by: &Claimant, claim: &LineClaim, issued_at: UnixMillis) -> Result<Voted, Excluded> {
        let horizon = horizon_ms(claim.window_ms);
        // INVARIANT: a pruned reservation is at least a horizon older than any that gets a vote, so they cannot
        // conflict. If a clock ran ahead and the voter pruned too much, it refuses to vote until time has caught up.
        if issued_at < self.forgotten.plus(horizon) {
            return Err(Excluded::Forgotten);
        }
        let in_the_way = |piece: &Interval| self.others(*piece, by, issued_at, claim.window_ms).next();
        if let Some(taken) = claim.intervals.iter().find_map(in_the_way) {
            return Err(Excluded::Taken(taken));
        }
        if self.is_overdrawn(by, issued_at, claim.window_ms, claim.max, claim.amount()) {
            return Err(Excluded::Lowered);
        }
        let own = || self.index.of(by).filter(|v| v.by == *by);
        if let Some(again) = own().find(|v| v.intervals == claim.intervals) {
            let (first, last) = (again.first.min(issued_at), again.last.max(issued_at));
            return Ok(Voted { first, last, ..again.clone() });
        }
        if own().count() >= CLAIMS_MAX {
            return Err(Excluded::TooMany);
        }
        let nth = own().map(|v| v.nth).max().unwrap_or(0).saturating_add(1);
        Ok(Voted { by: by.clone(), nth, intervals: claim.intervals.clone(), first: issued_at, last: issued_at })
    }

    /// Returns other claimants' ranges that conflict with this range at time `at`.
    pub fn others(
        &self,
        piece: Interval,
        by: &Claimant,
        at: UnixMillis,
        window_ms: u64,
    ) -> impl Iterator<Item = Interval> {
        let horizon = horizon_ms(window_ms);
        let others = self.index.overlapping(piece).filter(move |(_, v)| !v.by.is_same(by) && v.is_near(at, horizon));
        others.map(|(piece, _)| piece)
    }

    /// Whether the limit was lowered so far that `amount` plus the others' reservations exceeds it, counting the ranges
    /// above the new maximum.
    pub fn is_overdrawn(&self, by: &Claimant, at: UnixMillis, window_ms: u64, max: u128, amount: u128) -> bool {
        let horizon = horizon_ms(window_ms);
        // Disjoint ranges can add up to more than the limit only if some extend above it.
        let is_beyond = self.index.beyond(max).any(|(_, v)| !v.by.is_same(by) && v.is_near(at, horizon));
        is_beyond && self.held(by, at, window_ms).saturating_add(amount) > max
    }

    /// Returns the units reserved by other requests at `at`. Only the largest reservation of each counts, because a
    /// request is signed once.
    pub fn held(&self, by: &Claimant, at: UnixMillis, window_ms: u64) -> u128 {
        self.held.unwrap_or_else(|| self.index.held(by, at, horizon_ms(window_ms)))
    }

    /// Returns the ranges that a leader must avoid when it looks for free budget at time `at`. Ranges that conflict
    /// with the reservation come first, then those above it, then those below it.
    pub fn around(&self, by: &Claimant, claim: &LineClaim, at: UnixMillis) -> impl Iterator<Item = Interval> {
        let horizon = horizon_ms(claim.window_ms);
        let from = claim.intervals.first().map_or(0, |piece| piece.from);
        let to = claim.intervals.last().map_or(0, |piece| piece.to);
        let rest = [Interval::new(to, u128::MAX), Interval::new(0, from)];
        let here = claim.intervals.iter().flat_map(|piece| self.index.overlapping(*piece));
        let beside = rest.into_iter().flatten().flat_map(|piece| self.index.within(piece));
        let beside = beside.filter(move |(piece, _)| piece.from >= to || piece.to <= from);
        here.chain(beside).filter(move |(_, v)| !v.by.is_same(by) && v.is_near(at, horizon)).map(|(piece, _)| piece)
    }

    /// This claimant's reservations, ordered by request and number.
    pub fn own(&self, by: &Claimant) -> impl Iterator<Item = &Voted> {
        self.index.of(by)
    }

    /// All reservations that overlap this range, regardless of request and issue time.
    pub fn over(&self, piece: Interval) -> impl Iterator<Item = (Interval, &Voted)> {
        self.index.overlapping(piece)
    }

    /// Stores the record that [`LineMemory::consider`] returned, and prunes reservations that can no longer conflict.
    pub fn keep(&mut self, voted: Voted, window_ms: u64) {
        self.forgotten = self.forgotten.max(forget_before(voted.last, window_ms));
        self.index.drop_before(self.forgotten);
        self.index.put(voted);
    }
}

/// Compares the recorded reservations, ignoring insertion order.
impl PartialEq for LineMemory {
    fn eq(&self, other: &Self) -> bool {
        self.forgotten == other.forgotten && self.voted().eq(other.voted())
    }
}

impl Eq for LineMemory {}

impl PartialOrd for LineMemory {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for LineMemory {
    fn cmp(&self, other: &Self) -> Ordering {
        self.forgotten.cmp(&other.forgotten).then_with(|| self.voted().cmp(other.voted()))
    }
}

/// Returns the pruning cutoff after a vote for a reservation issued at `issued_at`. The next reservation may be issued
/// up to 2D earlier, and be checked by a clock that was set back by 2d. Even then it is a horizon away from the pruned
/// ones.
pub fn forget_before(issued_at: UnixMillis, window_ms: u64) -> UnixMillis {
    issued_at.minus(horizon_ms(window_ms).saturating_add(2 * (ISSUED_AT_TOLERANCE_MS + CLOCK_TOLERANCE_MS)))
}
