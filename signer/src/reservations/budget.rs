//! The free ranges of a limit bucket, as one leader sees them. They are updated with each reservation, so that a search
//! costs the same with ten reservations as with a hundred thousand. A free range is called a gap. A bug here cannot
//! break a limit, because every voter checks the chosen ranges independently.

mod gaps;

use gaps::Gaps;
use rand_core::Rng;
use std::collections::BTreeSet;
use tally_domain::reservation::{
    BucketLedger, Claimant, INTERVALS_MAX, ISSUED_AT_TOLERANCE_MS, VotedReservation, horizon_ms,
};
use tally_domain::{BucketReservation, Charge, Interval, UnixMillis};

/// Maximum number of expiry times that [`FreeBudget::available_at`] examines, so that it returns in about a
/// millisecond. If a charge needs more reservations to expire, the last time examined is returned as a lower bound.
const EXPIRIES_MAX: usize = 1024;

/// One request's search for free budget in one limit bucket.
#[derive(Debug, Clone, Copy)]
pub struct BucketSearch<'a> {
    pub charge: &'a Charge,
    /// The partition of the bucket to search first.
    pub preferred_partition: Option<Interval>,
    /// Ranges reserved by other requests, as reported by voters.
    pub reported_ranges: &'a [Interval],
}

/// A limit bucket as one request's search sees it.
#[derive(Debug, Clone)]
pub struct BucketView {
    gaps: Vec<Interval>,
    previous: Option<Vec<Interval>>,
    replaced: Vec<Interval>,
    overdrawn: bool,
}

impl BucketView {
    /// Candidate gaps in ascending order, or all gaps if the bucket has few. If the charge fits in one gap, or can be
    /// split over up to [`INTERVALS_MAX`] gaps, suitable gaps are included.
    pub fn gaps(&self) -> &[Interval] {
        &self.gaps
    }

    /// The ranges reserved by an earlier attempt, unless the charge has changed or another reservation now overlaps
    /// them.
    pub fn previous(&self) -> Option<&[Interval]> {
        self.previous.as_deref()
    }

    /// Takes an attempt's ranges from other nodes, unless this node has its own record of the request.
    pub(super) fn or_previous(self, reported: Option<&BucketReservation>) -> Self {
        let previous = self.previous.or_else(|| Some(reported?.intervals().to_vec()));
        Self { previous, ..self }
    }

    /// The ranges that earlier requests reserved for the same one-time effect, with a different amount. An example is
    /// an EVM transaction that this request replaces by using the same nonce.
    pub fn replaced(&self) -> &[Interval] {
        &self.replaced
    }

    /// Whether the limit was lowered below the sum of this charge and the units reserved by other requests. Voters
    /// would refuse the reservation for the same reason.
    pub fn is_overdrawn(&self) -> bool {
        self.overdrawn
    }
}

/// The remaining budget of one limit bucket, as free ranges computed from one node's records.
#[derive(Debug, Clone)]
pub struct FreeBudget {
    max: u128,
    window_ms: u64,
    at: UnixMillis,
    gaps: Gaps,
    /// The expiry time of each reserved range.
    expiries: BTreeSet<(UnixMillis, Interval)>,
}

impl FreeBudget {
    /// Computes the ranges of the charged bucket that are free at `at`. Scans all its reservations once.
    pub fn from_ledger(ledger: &BucketLedger, charge: &Charge, at: UnixMillis) -> Self {
        let gaps = Gaps::new(charge.max);
        let mut budget = Self { max: charge.max, window_ms: charge.window_ms, at, gaps, expiries: BTreeSet::new() };
        ledger.voted().for_each(|reservation| budget.record(reservation));
        budget
    }

    /// Whether this still matches the charge's maximum and window, and the clock has not gone back. If not, rebuild it.
    pub fn is_valid_for(&self, charge: &Charge, at: UnixMillis) -> bool {
        (self.max, self.window_ms) == (charge.max, charge.window_ms) && self.at <= at.plus(ISSUED_AT_TOLERANCE_MS)
    }

    /// The latest time to which it has been advanced.
    pub(super) fn at(&self) -> UnixMillis {
        self.at
    }

    /// Accounts for a reservation that the node has recorded.
    pub fn record(&mut self, reservation: &VotedReservation) {
        let free_at = self.free_at(reservation);
        if free_at > self.at {
            for range in &reservation.intervals {
                self.gaps.reserve(*range);
                self.expiries.insert((free_at, *range));
            }
        }
    }

    /// Frees the ranges whose reservations have expired by `at`.
    pub fn advance(&mut self, ledger: &BucketLedger, at: UnixMillis) {
        self.at = self.at.max(at);
        while let Some((free_at, range)) = self.expiries.first().copied()
            && free_at <= self.at
        {
            self.expiries.pop_first();
            let still_reserved =
                ledger.overlapping(range).filter(|(_, v)| self.free_at(v) > self.at).map(|(range, _)| range);
            for free in subtract(range, &merged(still_reserved.collect())) {
                self.gaps.mark_free(free);
            }
        }
    }

    /// Returns one request's view of the bucket, excluding the ranges that other requests hold temporarily (`held`).
    pub fn view<R: Rng>(
        &self,
        ledger: &BucketLedger,
        claimant: &Claimant,
        search: &BucketSearch<'_>,
        held: impl Iterator<Item = Interval>,
        rng: &mut R,
    ) -> BucketView {
        let charge = search.charge;
        let excluded = merged(held.chain(search.reported_ranges.iter().copied()).collect());

        // Use the request's own latest reservation, or else the latest one for the same effect.
        let own_latest = ledger.claimant_reservations(claimant).max_by_key(|v| {
            if v.claimant == *claimant { (true, v.sequence.into()) } else { (false, v.last_issued_at.0) }
        });
        let previous = own_latest.filter(|reservation| {
            let is_free = |range: &Interval| {
                self.other_ranges(ledger, claimant, *range).is_empty() && subtract(*range, &excluded) == [*range]
            };
            reservation.intervals.iter().all(is_free)
                && BucketReservation::new(charge, reservation.intervals.clone()).is_ok()
        });

        BucketView {
            gaps: self.gaps.candidates(&self.own_ranges(ledger, claimant), &excluded, search.preferred_partition, rng),
            previous: previous.map(|reservation| reservation.intervals.clone()),
            replaced: match own_latest {
                // A new price changes the charge of a retried request. It reuses its ranges instead of blocking two
                // sets.
                Some(reservation) if reservation.claimant != *claimant || reservation.units() != charge.amount => {
                    self.own_ranges(ledger, claimant).into_iter().flat_map(|range| subtract(range, &excluded)).collect()
                }
                _ => Vec::new(),
            },
            overdrawn: ledger.exceeds_lowered_limit(claimant, self.at, charge.window_ms, charge.max, charge.amount),
        }
    }

    /// Returns the time at which the charge will fit if no other request takes the budget. That is the current time if
    /// it already fits.
    pub fn available_at(&mut self, ledger: &BucketLedger, claimant: &Claimant, charge: &Charge) -> UnixMillis {
        let mut freed = self.own_ranges(ledger, claimant);
        freed.iter().for_each(|range| self.gaps.mark_free(*range));

        let mut at = self.at;
        let mut expiries = self.expiries.iter().copied().peekable();
        for _ in 0..EXPIRIES_MAX {
            let has_budget = self.gaps.sum_of_largest(INTERVALS_MAX) >= charge.amount;
            if has_budget && !ledger.exceeds_lowered_limit(claimant, at, charge.window_ms, charge.max, charge.amount) {
                break;
            }
            let Some((next, _)) = expiries.peek().copied() else { break };
            at = next;
            while let Some((_, range)) = expiries.next_if(|(free_at, _)| *free_at == next) {
                let horizon = horizon_ms(self.window_ms);
                let still_reserved = ledger
                    .overlapping(range)
                    .filter(|(_, v)| !v.claimant.is_same(claimant) && v.last_issued_at.plus(horizon) > at);
                for free in subtract(range, &merged(still_reserved.map(|(range, _)| range).collect())) {
                    self.gaps.mark_free(free);
                    freed.push(free);
                }
            }
        }

        // The forecast must leave the gaps as it found them.
        freed.iter().for_each(|range| self.gaps.reserve(*range));
        at
    }

    /// Returns the ranges that only this request has reserved.
    fn own_ranges(&self, ledger: &BucketLedger, claimant: &Claimant) -> Vec<Interval> {
        let live = ledger.claimant_reservations(claimant).filter(|reservation| self.free_at(reservation) > self.at);
        let ranges = live.flat_map(|reservation| &reservation.intervals);
        ranges.flat_map(|range| subtract(*range, &merged(self.other_ranges(ledger, claimant, *range)))).collect()
    }

    fn other_ranges(&self, ledger: &BucketLedger, claimant: &Claimant, range: Interval) -> Vec<Interval> {
        let others =
            ledger.overlapping(range).filter(|(_, v)| !v.claimant.is_same(claimant) && self.free_at(v) > self.at);
        others.map(|(range, _)| range).collect()
    }

    fn free_at(&self, reservation: &VotedReservation) -> UnixMillis {
        reservation.last_issued_at.plus(horizon_ms(self.window_ms))
    }
}

/// Sorts the ranges and merges those that overlap or touch.
pub(super) fn merged(mut ranges: Vec<Interval>) -> Vec<Interval> {
    ranges.sort_unstable();
    let mut merged: Vec<Interval> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.from() <= last.to() => *last = union(*last, range),
            _ => merged.push(range),
        }
    }
    merged
}

/// Returns the parts of `range` outside `taken`, which must be sorted and merged.
pub(super) fn subtract(range: Interval, taken: &[Interval]) -> Vec<Interval> {
    let first = taken.partition_point(|t| t.to() <= range.from());
    let mut remainder = Vec::new();
    let mut from = range.from();

    for taken in taken.iter().skip(first).take_while(|t| t.from() < range.to()) {
        remainder.extend(Interval::new(from, taken.from()));
        from = taken.to();
    }

    remainder.extend(Interval::new(from, range.to()));
    remainder
}

/// The smallest interval that contains both.
fn union(a: Interval, b: Interval) -> Interval {
    Interval::new(a.from().min(b.from()), a.to().max(b.to())).unwrap_or(a)
}
