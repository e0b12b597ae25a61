//! A voter's record of the reservations in a limit bucket, and the rule that decides whether it may vote for another.
//! The store applies the rule inside its transaction. Simulations and the model check use the same code.
//!
//! A bucket's budget is modelled as the range of units `[0, max)`, and a reservation takes subranges of it. Two
//! claimants may reserve the same unit only if their reservations are at least one horizon apart. The horizon is the
//! limit's window plus a margin for clock skew and for the lifetime of a quorum certificate.

mod index;
mod units;

use super::{BucketReservation, Claimant, ISSUED_AT_TOLERANCE_MS, Interval, RESERVATIONS_MAX, horizon_ms};
use crate::base::time::{CLOCK_TOLERANCE_MS, UnixMillis};
use index::Index;
use std::cmp::Ordering;
pub use units::{Units, largest_reservation};

/// A reservation that this node has voted for, possibly more than once, because new attempts at a request reuse its
/// ranges.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VotedReservation {
    pub claimant: Claimant,
    /// Its number among the request's reservations in this bucket, from 1.
    pub sequence: u32,
    /// The reserved ranges, in ascending order.
    pub intervals: Vec<Interval>,
    pub first_issued_at: UnixMillis,
    pub last_issued_at: UnixMillis,
}

impl VotedReservation {
    /// Whether `at` is less than `horizon_ms` away from the period in which this reservation was issued.
    pub fn is_within_horizon(&self, at: UnixMillis, horizon_ms: u64) -> bool {
        at.0.saturating_sub(self.last_issued_at.0) < horizon_ms
            && self.first_issued_at.0.saturating_sub(at.0) < horizon_ms
    }

    pub fn units(&self) -> u128 {
        self.intervals.iter().fold(0, |sum, range| sum.saturating_add(range.units()))
    }
}

/// Why this node refuses to vote for a reservation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReservationConflict {
    /// Another request has reserved this range.
    #[error("another request has reserved part of the velocity limit's budget that this request tried to reserve")]
    Overlap(Interval),
    /// The limit was lowered. This reservation and those of other requests would exceed it, counting the ranges above
    /// the new maximum.
    #[error("the limit was lowered, and other requests' reservations leave too little budget")]
    LimitLowered,
    /// The reservation is so old that the voter may have pruned others that conflict with it.
    #[error("the reservation is too old: this node may have pruned reservations that conflict with it")]
    Pruned,
    /// The request has already made [`RESERVATIONS_MAX`] reservations in this bucket.
    #[error("the request has already reserved budget three times in the limit bucket")]
    TooMany,
}

/// The reservations that a voter has recorded for one limit bucket.
#[derive(Debug, Clone)]
pub struct BucketLedger {
    pruned_before: UnixMillis,
    index: Index,
    /// Units reserved by other requests. Set only in a partial view of the bucket.
    reserved_by_others: Option<u128>,
}

impl Default for BucketLedger {
    fn default() -> Self {
        Self { pruned_before: UnixMillis(0), index: Index::default(), reserved_by_others: None }
    }
}

impl BucketLedger {
    /// Builds the record from all reservations last issued at `pruned_before` or later. Older ones may be included.
    pub fn new(pruned_before: UnixMillis, voted: Vec<VotedReservation>) -> Self {
        let mut index = Index::default();
        voted.into_iter().for_each(|voted| index.put(voted));
        Self { pruned_before, index, reserved_by_others: None }
    }

    /// Builds a partial view of a bucket that is sufficient to decide on one reservation.
    ///
    /// `voted` must contain all of the request's own reservations, every overlapping range of other requests, and one
    /// range above the bucket's maximum if there is any. `reserved_by_others` is the total that others have reserved,
    /// if the decision needs it.
    pub fn partial(pruned_before: UnixMillis, voted: Vec<VotedReservation>, reserved_by_others: u128) -> Self {
        Self { reserved_by_others: Some(reserved_by_others), ..Self::new(pruned_before, voted) }
    }

    /// The recorded reservations, ordered by claimant, request and number.
    pub fn voted(&self) -> impl Iterator<Item = &VotedReservation> {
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
    pub fn pruned_before(&self) -> UnixMillis {
        self.pruned_before
    }

    /// Decides whether this node may vote for the reservation. Returns the record that must be stored before anyone can
    /// learn of the vote.
    ///
    /// # Errors
    /// [`ReservationConflict`].
    pub fn evaluate(
        &self,
        claimant: &Claimant,
        reservation: &BucketReservation,
        issued_at: UnixMillis,
    ) -> Result<VotedReservation, ReservationConflict> {
        // INVARIANT: a pruned reservation is at least a horizon older than any that gets a vote, so they cannot
        // conflict. If a clock ran ahead and the voter pruned too much, it refuses to vote until time has caught up.
        if issued_at < blocked_until(self.pruned_before, reservation.window_ms) {
            return Err(ReservationConflict::Pruned);
        }

        // This is the rule that makes a limit hold: no unit goes to two claimants within a horizon (invariant 19).
        let first_conflict =
            |range: &Interval| self.conflicts(*range, claimant, issued_at, reservation.window_ms).next();
        if let Some(conflict) = reservation.intervals.iter().find_map(first_conflict) {
            return Err(ReservationConflict::Overlap(conflict));
        }

        if self.exceeds_lowered_limit(claimant, issued_at, reservation.window_ms, reservation.max, reservation.amount())
        {
            return Err(ReservationConflict::LimitLowered);
        }

        // A claimant that asks for the same ranges again only extends the time for which it holds them.
        let own_reservations = || self.index.by_claimant(claimant).filter(|v| v.claimant == *claimant);
        if let Some(existing) = own_reservations().find(|v| v.intervals == reservation.intervals) {
            let first = existing.first_issued_at.min(issued_at);
            let last = existing.last_issued_at.max(issued_at);
            return Ok(VotedReservation { first_issued_at: first, last_issued_at: last, ..existing.clone() });
        }

        if own_reservations().count() >= RESERVATIONS_MAX {
            return Err(ReservationConflict::TooMany);
        }
        let sequence = own_reservations().map(|v| v.sequence).max().unwrap_or(0).saturating_add(1);
        Ok(VotedReservation {
            claimant: claimant.clone(),
            sequence,
            intervals: reservation.intervals.clone(),
            first_issued_at: issued_at,
            last_issued_at: issued_at,
        })
    }

    /// Returns other claimants' ranges that conflict with this range at time `at`.
    pub fn conflicts(
        &self,
        range: Interval,
        claimant: &Claimant,
        at: UnixMillis,
        window_ms: u64,
    ) -> impl Iterator<Item = Interval> {
        let horizon = horizon_ms(window_ms);
        let conflicts = self
            .index
            .overlapping(range)
            .filter(move |(_, v)| !v.claimant.is_same(claimant) && v.is_within_horizon(at, horizon));
        conflicts.map(|(range, _)| range)
    }

    /// Whether the limit was lowered so far that `amount` plus the others' reservations exceeds it, counting the ranges
    /// above the new maximum.
    pub fn exceeds_lowered_limit(
        &self,
        claimant: &Claimant,
        at: UnixMillis,
        window_ms: u64,
        max: u128,
        amount: u128,
    ) -> bool {
        let horizon = horizon_ms(window_ms);
        // Disjoint ranges can add up to more than the limit only if some extend above it.
        let has_range_above_max = self
            .index
            .ending_after(max)
            .any(|(_, v)| !v.claimant.is_same(claimant) && v.is_within_horizon(at, horizon));
        has_range_above_max && self.reserved_by_others(claimant, at, window_ms).saturating_add(amount) > max
    }

    /// Returns the units reserved by other requests at `at`. Only the largest reservation of each counts, because a
    /// request is signed once.
    pub fn reserved_by_others(&self, claimant: &Claimant, at: UnixMillis, window_ms: u64) -> u128 {
        self.reserved_by_others.unwrap_or_else(|| self.index.reserved_by_others(claimant, at, horizon_ms(window_ms)))
    }

    /// Returns the ranges that a leader must avoid when it looks for free budget at time `at`. Ranges that conflict
    /// with the reservation come first, then those above it, then those below it.
    pub fn occupied_around(
        &self,
        claimant: &Claimant,
        reservation: &BucketReservation,
        at: UnixMillis,
    ) -> impl Iterator<Item = Interval> {
        let horizon = horizon_ms(reservation.window_ms);
        let from = reservation.intervals.first().map_or(0, |range| range.from);
        let to = reservation.intervals.last().map_or(0, |range| range.to);
        let rest = [Interval::new(to, u128::MAX), Interval::new(0, from)];
        let overlapping = reservation.intervals.iter().flat_map(|range| self.index.overlapping(*range));
        let nearby = rest.into_iter().flatten().flat_map(|range| self.index.starting_within(range));
        let nearby = nearby.filter(move |(range, _)| range.from >= to || range.to <= from);
        overlapping
            .chain(nearby)
            .filter(move |(_, v)| !v.claimant.is_same(claimant) && v.is_within_horizon(at, horizon))
            .map(|(range, _)| range)
    }

    /// This claimant's reservations, ordered by request and number.
    pub fn claimant_reservations(&self, claimant: &Claimant) -> impl Iterator<Item = &VotedReservation> {
        self.index.by_claimant(claimant)
    }

    /// All reservations that overlap this range, regardless of request and issue time.
    pub fn overlapping(&self, range: Interval) -> impl Iterator<Item = (Interval, &VotedReservation)> {
        self.index.overlapping(range)
    }

    /// Stores the record that [`BucketLedger::evaluate`] returned, and prunes reservations that can no longer conflict.
    pub fn record(&mut self, voted: VotedReservation, window_ms: u64) {
        self.pruned_before = self.pruned_before.max(prune_cutoff(voted.last_issued_at, window_ms));
        self.index.drop_before(self.pruned_before);
        self.index.put(voted);
    }
}

/// Compares the recorded reservations, ignoring insertion order.
impl PartialEq for BucketLedger {
    fn eq(&self, other: &Self) -> bool {
        self.pruned_before == other.pruned_before && self.voted().eq(other.voted())
    }
}

impl Eq for BucketLedger {}

impl PartialOrd for BucketLedger {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for BucketLedger {
    fn cmp(&self, other: &Self) -> Ordering {
        self.pruned_before.cmp(&other.pruned_before).then_with(|| self.voted().cmp(other.voted()))
    }
}

/// Returns the time before which a bucket with this pruning cutoff accepts no reservation. It is in the past, unless
/// the bucket was used while the clock ran ahead, or under a shorter window.
pub fn blocked_until(pruned_before: UnixMillis, window_ms: u64) -> UnixMillis {
    pruned_before.plus(horizon_ms(window_ms))
}

/// Returns the pruning cutoff after a vote for a reservation issued at `issued_at`. The next reservation may be issued
/// earlier by twice `ISSUED_AT_TOLERANCE_MS`, and be checked by a clock that was set back by twice
/// `CLOCK_TOLERANCE_MS`. Even then it is a horizon away from the pruned ones.
pub fn prune_cutoff(issued_at: UnixMillis, window_ms: u64) -> UnixMillis {
    issued_at.minus(horizon_ms(window_ms).saturating_add(2 * (ISSUED_AT_TOLERANCE_MS + CLOCK_TOLERANCE_MS)))
}
