//! The free ranges of a limit bucket, as one leader sees them. They are updated with each reservation, so that a search
//! costs the same with ten reservations as with a hundred thousand. This code is untrusted, because voters check
//! independently.

mod gaps;

use gaps::Gaps;
use rand_core::Rng;
use std::collections::BTreeSet;
use tally_domain::claim::{Claimant, INTERVALS_MAX, ISSUED_AT_TOLERANCE_MS, LineMemory, Voted, horizon_ms};
use tally_domain::{Charge, Interval, LineClaim, UnixMillis};

/// Maximum number of expiry times that [`Room::room_at`] examines, so that it returns in about a millisecond. If a
/// charge needs more reservations to expire, the last time examined is returned as a lower bound.
const WAITS_MAX: usize = 1024;

/// One request's search for free budget in one limit bucket.
#[derive(Debug, Clone, Copy)]
pub struct LineSearch<'a> {
    /// The charge that needs budget.
    pub charge: &'a Charge,
    /// The partition of the bucket to search first.
    pub begin: Option<Interval>,
    /// Ranges reserved by other requests, as reported by voters.
    pub hints: &'a [Interval],
}

/// A limit bucket as one request's search sees it.
#[derive(Debug, Clone)]
pub struct LineView {
    gaps: Vec<Interval>,
    kept: Option<Vec<Interval>>,
    replaced: Vec<Interval>,
    overdrawn: bool,
}

impl LineView {
    /// Candidate gaps in ascending order, or all gaps if the bucket has few. If the charge fits in one gap or in eight
    /// gaps of the bucket, such gaps are included.
    pub fn gaps(&self) -> &[Interval] {
        &self.gaps
    }

    /// The ranges reserved by an earlier attempt, unless the charge has changed or another reservation now overlaps
    /// them.
    pub fn kept(&self) -> Option<&[Interval]> {
        self.kept.as_deref()
    }

    /// The ranges that earlier requests reserved for the same one-time effect, with a different amount.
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
pub struct Room {
    max: u128,
    window_ms: u64,
    at: UnixMillis,
    gaps: Gaps,
    /// The expiry time of each reserved range.
    frees: BTreeSet<(UnixMillis, Interval)>,
}

impl Room {
    /// Computes the ranges of the charged bucket that are free at `at`. Scans all its reservations once.
    pub fn of(memory: &LineMemory, charge: &Charge, at: UnixMillis) -> Self {
        let gaps = Gaps::of(charge.max);
        let mut room = Self { max: charge.max, window_ms: charge.window_ms, at, gaps, frees: BTreeSet::new() };
        memory.voted().for_each(|voted| room.note(voted));
        room
    }

    /// Whether this still matches the charge's maximum and window, and the clock has not gone back. If not, rebuild it.
    pub fn is_of(&self, charge: &Charge, at: UnixMillis) -> bool {
        (self.max, self.window_ms) == (charge.max, charge.window_ms) && self.at <= at.plus(ISSUED_AT_TOLERANCE_MS)
    }

    /// Accounts for a reservation that the node has recorded.
    pub fn note(&mut self, voted: &Voted) {
        let free_at = self.free_at(voted);
        if free_at > self.at {
            for piece in &voted.intervals {
                self.gaps.take(*piece);
                self.frees.insert((free_at, *piece));
            }
        }
    }

    /// Frees the ranges whose reservations have expired by `at`.
    pub fn advance(&mut self, memory: &LineMemory, at: UnixMillis) {
        self.at = self.at.max(at);
        while let Some((free_at, piece)) = self.frees.first().copied()
            && free_at <= self.at
        {
            self.frees.pop_first();
            let still = memory.over(piece).filter(|(_, v)| self.free_at(v) > self.at).map(|(piece, _)| piece);
            for free in without(piece, &joined(still.collect())) {
                self.gaps.give(free);
            }
        }
    }

    /// Returns one request's view of the bucket, excluding the ranges that other requests hold temporarily (`held`).
    pub fn see<R: Rng>(
        &self,
        memory: &LineMemory,
        by: &Claimant,
        search: &LineSearch<'_>,
        held: impl Iterator<Item = Interval>,
        rng: &mut R,
    ) -> LineView {
        let charge = search.charge;
        let beside = joined(held.chain(search.hints.iter().copied()).collect());
        // Use the request's own latest reservation, or else the latest one for the same effect.
        let own = memory.own(by).max_by_key(|v| if v.by == *by { (true, v.nth.into()) } else { (false, v.last.0) });
        let kept = own.filter(|voted| {
            let is_free =
                |piece: &Interval| self.others(memory, by, *piece).is_empty() && without(*piece, &beside) == [*piece];
            voted.intervals.iter().all(is_free) && LineClaim::new(charge, voted.intervals.clone()).is_ok()
        });
        LineView {
            gaps: self.gaps.some(&self.own(memory, by), &beside, search.begin, rng),
            kept: kept.map(|voted| voted.intervals.clone()),
            replaced: match own {
                Some(voted) if voted.by != *by => {
                    self.own(memory, by).into_iter().flat_map(|piece| without(piece, &beside)).collect()
                }
                _ => Vec::new(),
            },
            overdrawn: memory.is_overdrawn(by, self.at, charge.window_ms, charge.max, charge.amount),
        }
    }

    /// Returns the time at which the charge will fit if no other request takes the budget. That is the current time if
    /// it already fits.
    pub fn room_at(&mut self, memory: &LineMemory, by: &Claimant, charge: &Charge) -> UnixMillis {
        let mut given = self.own(memory, by);
        given.iter().for_each(|piece| self.gaps.give(*piece));
        let mut at = self.at;
        let mut frees = self.frees.iter().copied().peekable();
        for _ in 0..WAITS_MAX {
            let has_room = self.gaps.largest(INTERVALS_MAX) >= charge.amount;
            if has_room && !memory.is_overdrawn(by, at, charge.window_ms, charge.max, charge.amount) {
                break;
            }
            let Some((next, _)) = frees.peek().copied() else { break };
            at = next;
            while let Some((_, piece)) = frees.next_if(|(free_at, _)| *free_at == next) {
                let horizon = horizon_ms(self.window_ms);
                let still = memory.over(piece).filter(|(_, v)| !v.by.is_same(by) && v.last.plus(horizon) > at);
                for free in without(piece, &joined(still.map(|(piece, _)| piece).collect())) {
                    self.gaps.give(free);
                    given.push(free);
                }
            }
        }
        given.iter().for_each(|piece| self.gaps.take(*piece));
        at
    }

    /// Returns the ranges that only this request has reserved.
    fn own(&self, memory: &LineMemory, by: &Claimant) -> Vec<Interval> {
        let live = memory.own(by).filter(|voted| self.free_at(voted) > self.at);
        let pieces = live.flat_map(|voted| &voted.intervals);
        pieces.flat_map(|piece| without(*piece, &joined(self.others(memory, by, *piece)))).collect()
    }

    fn others(&self, memory: &LineMemory, by: &Claimant, piece: Interval) -> Vec<Interval> {
        let others = memory.over(piece).filter(|(_, v)| !v.by.is_same(by) && self.free_at(v) > self.at);
        others.map(|(piece, _)| piece).collect()
    }

    fn free_at(&self, voted: &Voted) -> UnixMillis {
        voted.last.plus(horizon_ms(self.window_ms))
    }
}

/// Sorts the ranges and merges those that overlap or touch.
pub(super) fn joined(mut pieces: Vec<Interval>) -> Vec<Interval> {
    pieces.sort_unstable();
    let mut joined: Vec<Interval> = Vec::new();
    for piece in pieces {
        match joined.last_mut() {
            Some(last) if piece.from() <= last.to() => *last = union(*last, piece),
            _ => joined.push(piece),
        }
    }
    joined
}

/// Returns the parts of `piece` outside `taken`, which must be sorted and merged.
pub(super) fn without(piece: Interval, taken: &[Interval]) -> Vec<Interval> {
    let first = taken.partition_point(|t| t.to() <= piece.from());
    let mut left = Vec::new();
    let mut from = piece.from();
    for taken in taken.iter().skip(first).take_while(|t| t.from() < piece.to()) {
        left.extend(Interval::new(from, taken.from()));
        from = taken.to();
    }
    left.extend(Interval::new(from, piece.to()));
    left
}

/// The smallest interval that contains both.
fn union(a: Interval, b: Interval) -> Interval {
    Interval::new(a.from().min(b.from()), a.to().max(b.to())).unwrap_or(a)
}
