//! Indexes the gaps (free ranges) of a limit bucket by position and by size, and selects candidates for a search.

use super::{merged, subtract, union};
use rand_core::Rng;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::Interval;

/// Number of candidate gaps of each kind: the largest ones, and those that follow the start of the leader's partition
/// or a random position. This is far more than a reservation has ranges, so that leaders who choose at random rarely
/// collide.
const CANDIDATES: usize = 64;

/// Maximum number of gaps examined to find the candidates. Held ranges and ranges reported by voters touch fewer gaps
/// than this, unless a voter reports many useless ones.
const SCANNED_MAX: usize = 8192;

/// The free ranges of a limit bucket. No two of them touch.
#[derive(Debug, Clone)]
pub(super) struct Gaps {
    max: u128,
    by_position: BTreeMap<u128, u128>,
    by_size: BTreeSet<(u128, u128)>,
}

impl Gaps {
    /// Creates an entirely free bucket of `max` units.
    pub(super) fn new(max: u128) -> Self {
        let mut gaps = Self { max, by_position: BTreeMap::new(), by_size: BTreeSet::new() };
        Interval::new(0, max).into_iter().for_each(|bucket| gaps.insert(bucket));
        gaps
    }

    /// Marks a range as reserved.
    pub(super) fn reserve(&mut self, range: Interval) {
        while let Some(gap) = self.last_before(range.to()).filter(|gap| gap.overlaps(range)) {
            self.remove(gap);
            subtract(gap, &[range]).into_iter().for_each(|left| self.insert(left));
        }
    }

    /// Frees the part of a range that lies within the bucket.
    pub(super) fn mark_free(&mut self, range: Interval) {
        let Some(mut free) = Interval::new(range.from(), range.to().min(self.max)) else { return };

        // A gap that begins where the range ends also touches it.
        while let Some(gap) = self.last_before(free.to().saturating_add(1)).filter(|gap| gap.to() >= free.from()) {
            self.remove(gap);
            free = union(free, gap);
        }

        self.insert(free);
    }

    /// The total size of the `count` largest gaps.
    pub(super) fn sum_of_largest(&self, count: usize) -> u128 {
        self.by_size.iter().rev().take(count).fold(0, |sum, (units, _)| sum.saturating_add(*units))
    }

    /// Returns candidate gaps, treating `free` as free and `excluded` as reserved. The largest gaps outside `excluded`
    /// are always included.
    pub(super) fn candidates<R: Rng>(
        &self,
        free: &[Interval],
        excluded: &[Interval],
        preferred: Option<Interval>,
        rng: &mut R,
    ) -> Vec<Interval> {
        let by_size = self.by_size.iter().rev().filter_map(|(units, from)| range(*from, *units));
        let mut chosen = choose(by_size, excluded);

        match preferred {
            Some(partition) => chosen.extend(choose(self.iter_from(partition.from()), excluded)),
            None => {
                let position = (u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64())).checked_rem(self.max);
                chosen.extend(choose(self.iter_from(position.unwrap_or(0)), excluded));
            }
        }

        for range in free.iter().filter_map(|range| Interval::new(range.from(), range.to().min(self.max))) {
            // Merge the range with the gaps that it touches.
            chosen.extend(self.by_position.get(&range.to()).and_then(|to| Interval::new(range.to(), *to)));
            chosen.extend(self.last_before(range.from()).filter(|gap| gap.to() == range.from()));
            chosen.push(range);
        }

        merged(chosen).into_iter().flat_map(|gap| subtract(gap, excluded)).collect()
    }

    /// Iterates over the gaps, starting with the one at or before this unit.
    fn iter_from(&self, unit: u128) -> impl Iterator<Item = Interval> {
        let first = self.last_before(unit.saturating_add(1)).map_or(unit, Interval::from);
        self.by_position.range(first..).filter_map(|(from, to)| Interval::new(*from, *to))
    }

    /// The last gap that begins before this unit.
    fn last_before(&self, unit: u128) -> Option<Interval> {
        self.by_position.range(..unit).next_back().and_then(|(from, to)| Interval::new(*from, *to))
    }

    fn insert(&mut self, gap: Interval) {
        self.by_position.insert(gap.from(), gap.to());
        self.by_size.insert((gap.units(), gap.from()));
    }

    fn remove(&mut self, gap: Interval) {
        self.by_position.remove(&gap.from());
        self.by_size.remove(&(gap.units(), gap.from()));
    }
}

/// The first gaps, until [`CANDIDATES`] of them are untouched by `excluded`.
fn choose(gaps: impl Iterator<Item = Interval>, excluded: &[Interval]) -> Vec<Interval> {
    let mut untouched = 0;
    let needs_more = |gap: &Interval| {
        let before = untouched;
        untouched += usize::from(subtract(*gap, excluded) == [*gap]);
        before < CANDIDATES
    };
    gaps.take(SCANNED_MAX).take_while(needs_more).collect()
}

fn range(from: u128, units: u128) -> Option<Interval> {
    Interval::new(from, from.checked_add(units)?)
}
