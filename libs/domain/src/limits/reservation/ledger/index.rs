//! An index of a limit bucket's reservations by claimant, range and age. A lookup reads only the relevant reservations,
//! however many the bucket has.
//!
//! A reservation takes ranges out of the bucket's budget `[0, max)`. It excludes other claimants from them for one
//! "horizon": the limit's window plus a safety margin. A claimant is identified by its exclusion key.

use super::units::{Units, largest_reservation};
use super::{Claimant, VotedReservation};
use crate::base::digest::Digest;
use crate::base::time::UnixMillis;
use crate::limits::reservation::Interval;
use std::collections::{BTreeMap, BTreeSet};

/// The ID of a reservation within this index.
type Slot = u64;

/// A size class: ranges of similar length. A range can cover a position only if it starts within the class's maximum
/// length of it. Few ranges of a class do, because mutually exclusive ranges are disjoint.
type SizeClass = u32;

/// Lengths in one size class differ by less than a factor of two to this power. Fewer classes mean fewer lookups, but
/// more irrelevant ranges to scan.
const BITS_PER_SIZE: u32 = 4;

/// The recorded reservations, at most one for each request and number.
#[derive(Debug, Clone, Default)]
pub(super) struct Index {
    next_slot: Slot,
    reservations: BTreeMap<Slot, VotedReservation>,
    claimants: BTreeMap<Digest, Vec<Slot>>,
    starts_by_size: BTreeMap<SizeClass, BTreeMap<(u128, Slot), u128>>,
    by_last_issued: BTreeSet<(UnixMillis, Slot)>,
    total: Units,
}

impl Index {
    /// All reservations, ordered by claimant, request and number.
    pub(super) fn iter(&self) -> impl Iterator<Item = &VotedReservation> {
        self.claimants.values().flatten().filter_map(|slot| self.reservations.get(slot))
    }

    pub(super) fn len(&self) -> usize {
        self.reservations.len()
    }

    /// A claimant's reservations, ordered by request and number.
    pub(super) fn by_claimant(&self, claimant: &Claimant) -> impl Iterator<Item = &VotedReservation> + Clone {
        self.by_exclusion_key(&claimant.exclusion_key)
    }

    fn by_exclusion_key(&self, exclusion_key: &Digest) -> impl Iterator<Item = &VotedReservation> + Clone {
        self.claimants.get(exclusion_key).into_iter().flatten().filter_map(|slot| self.reservations.get(slot))
    }

    pub(super) fn overlapping(&self, range: Interval) -> impl Iterator<Item = (Interval, &VotedReservation)> {
        self.starting_in(move |length_bound| range.from().saturating_sub(length_bound), range.to())
            .filter(move |(other, _)| other.overlaps(range))
    }

    pub(super) fn starting_within(&self, range: Interval) -> impl Iterator<Item = (Interval, &VotedReservation)> {
        self.starting_in(move |_| range.from(), range.to())
    }

    /// Ranges that end after this unit.
    pub(super) fn ending_after(&self, unit: u128) -> impl Iterator<Item = (Interval, &VotedReservation)> {
        self.starting_in(move |length_bound| unit.saturating_sub(length_bound), u128::MAX)
            .filter(move |(range, _)| range.to() > unit)
    }

    /// Ranges that start in `from(longest)..to`, where `longest` is the length bound of their size class.
    fn starting_in(
        &self,
        from: impl Fn(u128) -> u128,
        to: u128,
    ) -> impl Iterator<Item = (Interval, &VotedReservation)> {
        let starts = self.starts_by_size.iter().flat_map(move |(size_class, starts_by_size)| {
            let from = from(length_bound(*size_class)).min(to);
            starts_by_size.range((from, 0)..(to, 0))
        });
        starts.filter_map(|((from, slot), to)| Some((Interval::new(*from, *to)?, self.reservations.get(slot)?)))
    }

    /// Reservations issued at least a horizon away from `at`.
    fn outside_horizon(&self, at: UnixMillis, horizon_ms: u64) -> impl Iterator<Item = &VotedReservation> {
        let early = self.by_last_issued.range(..=(at.minus(horizon_ms), Slot::MAX));
        let late = self.by_last_issued.range((at.plus(horizon_ms), 0)..);
        early
            .chain(late)
            .filter_map(|(_, slot)| self.reservations.get(slot))
            .filter(move |v| !v.is_within_horizon(at, horizon_ms))
    }

    /// Units that others reserved within a horizon of `at`. Only each claimant's largest reservation counts.
    pub(super) fn reserved_by_others(&self, claimant: &Claimant, at: UnixMillis, horizon_ms: u64) -> u128 {
        let outside_horizon: BTreeSet<&Digest> = self
            .outside_horizon(at, horizon_ms)
            .map(|v| &v.claimant.exclusion_key)
            .filter(|other| **other != claimant.exclusion_key)
            .collect();
        let mut reserved_by_others = self.total.minus(largest_reservation(self.by_claimant(claimant)));
        for other in outside_horizon {
            let within_horizon =
                largest_reservation(self.by_exclusion_key(other).filter(|v| v.is_within_horizon(at, horizon_ms)));
            reserved_by_others =
                reserved_by_others.minus(largest_reservation(self.by_exclusion_key(other))).plus(within_horizon);
        }
        reserved_by_others.saturated()
    }

    /// Inserts a reservation, replacing any with the same request and number.
    pub(super) fn put(&mut self, voted: VotedReservation) {
        let previous_largest = largest_reservation(self.by_claimant(&voted.claimant));
        let sort_key = |voted: &VotedReservation| (voted.claimant.request, voted.sequence);
        let existing = self.claimants.get(&voted.claimant.exclusion_key).into_iter().flatten();
        let replaced_slot = existing
            .copied()
            .find(|slot| self.reservations.get(slot).is_some_and(|existing| sort_key(existing) == sort_key(&voted)));
        if let Some(replaced_slot) = replaced_slot {
            self.remove(replaced_slot);
        }
        let slot = self.next_slot;
        self.next_slot += 1;
        for range in &voted.intervals {
            self.starts_by_size.entry(size_class(*range)).or_default().insert((range.from(), slot), range.to());
        }
        self.by_last_issued.insert((voted.last_issued_at, slot));
        let claimant = voted.claimant.clone();
        let new_sort_key = sort_key(&voted);
        self.reservations.insert(slot, voted);
        let mut slots = self.claimants.remove(&claimant.exclusion_key).unwrap_or_default();
        let position = slots
            .iter()
            .filter(|slot| self.reservations.get(slot).is_some_and(|existing| sort_key(existing) < new_sort_key))
            .count();
        slots.insert(position, slot);
        self.claimants.insert(claimant.exclusion_key, slots);
        self.total = self.total.minus(previous_largest).plus(largest_reservation(self.by_claimant(&claimant)));
    }

    /// Drops reservations that were last issued before `time`.
    pub(super) fn drop_before(&mut self, time: UnixMillis) {
        while let Some((last, slot)) = self.by_last_issued.first().copied()
            && last < time
        {
            let Some(claimant) = self.reservations.get(&slot).map(|voted| voted.claimant.clone()) else { break };
            let previous_largest = largest_reservation(self.by_claimant(&claimant));
            self.remove(slot);
            self.total = self.total.minus(previous_largest).plus(largest_reservation(self.by_claimant(&claimant)));
        }
    }

    /// Removes a reservation from all indexes. The caller updates `total`.
    fn remove(&mut self, slot: Slot) {
        let Some(voted) = self.reservations.remove(&slot) else { return };
        self.by_last_issued.remove(&(voted.last_issued_at, slot));
        for range in &voted.intervals {
            if let Some(starts_by_size) = self.starts_by_size.get_mut(&size_class(*range)) {
                starts_by_size.remove(&(range.from(), slot));
                if starts_by_size.is_empty() {
                    self.starts_by_size.remove(&size_class(*range));
                }
            }
        }
        if let Some(slots) = self.claimants.get_mut(&voted.claimant.exclusion_key) {
            slots.retain(|existing| *existing != slot);
            if slots.is_empty() {
                self.claimants.remove(&voted.claimant.exclusion_key);
            }
        }
    }
}

fn size_class(range: Interval) -> SizeClass {
    range.units().checked_ilog2().unwrap_or(0) / BITS_PER_SIZE
}

/// The exclusive upper bound on the length of a range in a size class.
fn length_bound(size_class: SizeClass) -> u128 {
    1_u128.checked_shl((size_class + 1) * BITS_PER_SIZE).unwrap_or(u128::MAX)
}
