//! An index of a limit bucket's reservations by claimant, range and age. A lookup reads only the relevant reservations,
//! however many the bucket has.

use super::units::{Units, most};
use super::{Claimant, Voted};
use crate::claim::Interval;
use crate::digest::Digest;
use crate::time::UnixMillis;
use std::collections::{BTreeMap, BTreeSet};

/// The ID of a reservation within this index.
type Slot = u64;

/// A size class: ranges of similar length. A range can cover a position only if it starts within the class's maximum
/// length of it. Few ranges of a class do, because mutually exclusive ranges are disjoint.
type Size = u32;

/// Lengths in one size class differ by less than a factor of two to this power. Fewer classes mean fewer lookups, but
/// more irrelevant ranges to scan.
const BITS_PER_SIZE: u32 = 4;

/// The recorded reservations, at most one for each request and number.
#[derive(Debug, Clone, Default)]
pub(super) struct Index {
    next: Slot,
    claims: BTreeMap<Slot, Voted>,
    claimants: BTreeMap<Digest, Vec<Slot>>,
    places: BTreeMap<Size, BTreeMap<(u128, Slot), u128>>,
    ages: BTreeSet<(UnixMillis, Slot)>,
    total: Units,
}

impl Index {
    /// All reservations, ordered by claimant, request and number.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Voted> {
        self.claimants.values().flatten().filter_map(|slot| self.claims.get(slot))
    }

    /// The number of reservations.
    pub(super) fn len(&self) -> usize {
        self.claims.len()
    }

    /// A claimant's reservations, ordered by request and number.
    pub(super) fn of(&self, by: &Claimant) -> impl Iterator<Item = &Voted> + Clone {
        self.of_once(&by.once)
    }

    fn of_once(&self, once: &Digest) -> impl Iterator<Item = &Voted> + Clone {
        self.claimants.get(once).into_iter().flatten().filter_map(|slot| self.claims.get(slot))
    }

    /// Ranges that overlap this one.
    pub(super) fn overlapping(&self, piece: Interval) -> impl Iterator<Item = (Interval, &Voted)> {
        self.begun(move |longest| piece.from().saturating_sub(longest), piece.to())
            .filter(move |(other, _)| other.overlaps(piece))
    }

    /// Ranges that start within this one.
    pub(super) fn within(&self, piece: Interval) -> impl Iterator<Item = (Interval, &Voted)> {
        self.begun(move |_| piece.from(), piece.to())
    }

    /// Ranges that end after this unit.
    pub(super) fn beyond(&self, unit: u128) -> impl Iterator<Item = (Interval, &Voted)> {
        self.begun(move |longest| unit.saturating_sub(longest), u128::MAX).filter(move |(piece, _)| piece.to() > unit)
    }

    /// Ranges that start in `from(longest)..to`, where `longest` is the length bound of their size class.
    fn begun(&self, from: impl Fn(u128) -> u128, to: u128) -> impl Iterator<Item = (Interval, &Voted)> {
        let starts = self.places.iter().flat_map(move |(size, places)| {
            let from = from(longest(*size)).min(to);
            places.range((from, 0)..(to, 0))
        });
        starts.filter_map(|((from, slot), to)| Some((Interval::new(*from, *to)?, self.claims.get(slot)?)))
    }

    /// Reservations issued at least a horizon away from `at`.
    fn apart(&self, at: UnixMillis, horizon_ms: u64) -> impl Iterator<Item = &Voted> {
        let early = self.ages.range(..=(at.minus(horizon_ms), Slot::MAX));
        let late = self.ages.range((at.plus(horizon_ms), 0)..);
        early.chain(late).filter_map(|(_, slot)| self.claims.get(slot)).filter(move |v| !v.is_near(at, horizon_ms))
    }

    /// Units that others reserved within a horizon of `at`. Only each claimant's largest reservation counts.
    pub(super) fn held(&self, by: &Claimant, at: UnixMillis, horizon_ms: u64) -> u128 {
        let apart: BTreeSet<&Digest> =
            self.apart(at, horizon_ms).map(|v| &v.by.once).filter(|other| **other != by.once).collect();
        let mut held = self.total.less(most(self.of(by)));
        for other in apart {
            let near = most(self.of_once(other).filter(|v| v.is_near(at, horizon_ms)));
            held = held.less(most(self.of_once(other))).and(near);
        }
        held.saturated()
    }

    /// Inserts a reservation, replacing any with the same request and number.
    pub(super) fn put(&mut self, voted: Voted) {
        let before = most(self.of(&voted.by));
        let place = |voted: &Voted| (voted.by.request, voted.nth);
        let known = self.claimants.get(&voted.by.once).into_iter().flatten();
        let same = known.copied().find(|slot| self.claims.get(slot).is_some_and(|known| place(known) == place(&voted)));
        if let Some(same) = same {
            self.take_out(same);
        }
        let slot = self.next;
        self.next += 1;
        for piece in &voted.intervals {
            self.places.entry(size(*piece)).or_default().insert((piece.from(), slot), piece.to());
        }
        self.ages.insert((voted.last, slot));
        let (by, own) = (voted.by.clone(), place(&voted));
        self.claims.insert(slot, voted);
        let mut slots = self.claimants.remove(&by.once).unwrap_or_default();
        let at = slots.iter().filter(|slot| self.claims.get(slot).is_some_and(|known| place(known) < own)).count();
        slots.insert(at, slot);
        self.claimants.insert(by.once, slots);
        self.total = self.total.less(before).and(most(self.of(&by)));
    }

    /// Drops reservations that were last issued before `time`.
    pub(super) fn drop_before(&mut self, time: UnixMillis) {
        while let Some((last, slot)) = self.ages.first().copied()
            && last < time
        {
            let Some(by) = self.claims.get(&slot).map(|voted| voted.by.clone()) else { break };
            let before = most(self.of(&by));
            self.take_out(slot);
            self.total = self.total.less(before).and(most(self.of(&by)));
        }
    }

    /// Removes a reservation from all indexes. The caller updates `total`.
    fn take_out(&mut self, slot: Slot) {
        let Some(voted) = self.claims.remove(&slot) else { return };
        self.ages.remove(&(voted.last, slot));
        for piece in &voted.intervals {
            if let Some(places) = self.places.get_mut(&size(*piece)) {
                places.remove(&(piece.from(), slot));
                if places.is_empty() {
                    self.places.remove(&size(*piece));
                }
            }
        }
        if let Some(slots) = self.claimants.get_mut(&voted.by.once) {
            slots.retain(|known| *known != slot);
            if slots.is_empty() {
                self.claimants.remove(&voted.by.once);
            }
        }
    }
}

fn size(piece: Interval) -> Size {
    piece.units().checked_ilog2().unwrap_or(0) / BITS_PER_SIZE
}

/// The exclusive upper bound on the length of a range in a size class.
fn longest(size: Size) -> u128 {
    1_u128.checked_shl((size + 1) * BITS_PER_SIZE).unwrap_or(u128::MAX)
}
