//! In-memory holds on the limit budget that this node is about to vote for.
//!
//! Any two signer sets share a node. Two requests that want the same range of a limit bucket collide on that node
//! before anyone has voted, so neither reserves budget that it then cannot use. A hold lasts as long as its session.
//! Holds are only an optimisation that avoids failed attempts. Votes alone enforce limits.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::reservation::Claimant;
use tally_domain::{BucketId, Interval, Reservations};

/// The held ranges of each limit bucket, with their claimants.
type HeldRanges = BTreeMap<BucketId, Vec<(Claimant, Interval)>>;

/// All ranges held by this node's sessions. Their number is bounded by the number of sessions.
#[derive(Default)]
pub struct Holds(Mutex<HeldRanges>);

/// The ranges held by one session, released on drop.
pub struct Hold {
    holds: Arc<Holds>,
    claimant: Claimant,
    buckets: Vec<BucketId>,
}

impl Holds {
    /// Holds the ranges in `reservations`, unless another request holds part of them.
    pub(crate) fn try_hold(self: &Arc<Self>, claimant: &Claimant, reservations: Option<&Reservations>) -> Option<Hold> {
        self.reserve(claimant, |held| {
            let free = reservations.is_none_or(|reservations| {
                reservations
                    .buckets()
                    .iter()
                    .all(|l| l.intervals().iter().all(|i| !held.in_bucket(l.bucket()).any(|h| h.overlaps(*i))))
            });
            free.then(|| reservations.cloned())
        })
        .map(|(_, hold)| hold)
    }

    /// Atomically holds the ranges that `choose` picks. `choose` receives the ranges that other requests hold.
    pub(crate) fn reserve(
        self: &Arc<Self>,
        claimant: &Claimant,
        choose: impl FnOnce(&OtherHolds<'_>) -> Option<Option<Reservations>>,
    ) -> Option<(Option<Reservations>, Hold)> {
        let mut held = self.lock();
        let reservations = choose(&OtherHolds { claimant, held: &held })?;
        let buckets = reservations.as_ref().map(Reservations::buckets).unwrap_or_default();
        for bucket in buckets {
            let ranges = bucket.intervals().iter().map(|i| (claimant.clone(), *i));
            held.entry(bucket.bucket()).or_default().extend(ranges);
        }
        let buckets = buckets.iter().map(tally_domain::BucketReservation::bucket).collect();
        Some((reservations, Hold { holds: self.clone(), claimant: claimant.clone(), buckets }))
    }

    fn lock(&self) -> MutexGuard<'_, HeldRanges> {
        self.0.lock()
    }
}

/// The ranges that other requests hold.
pub(crate) struct OtherHolds<'a> {
    claimant: &'a Claimant,
    held: &'a HeldRanges,
}

impl OtherHolds<'_> {
    /// The ranges of one limit bucket that other requests hold.
    pub(crate) fn in_bucket(&self, bucket: BucketId) -> impl Iterator<Item = Interval> {
        let ranges = self.held.get(&bucket).into_iter().flatten();
        ranges.filter(|(claimant, _)| !claimant.is_same(self.claimant)).map(|(_, range)| *range)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut held = self.holds.lock();
        for bucket in &self.buckets {
            if let Some(ranges) = held.get_mut(bucket) {
                ranges.retain(|(claimant, _)| *claimant != self.claimant);
                if ranges.is_empty() {
                    held.remove(bucket);
                }
            }
        }
    }
}
