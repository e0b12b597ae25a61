//! In-memory holds on the limit budget that this node is about to vote for.
//!
//! Any two signer sets share a node. Two requests that want the same range of a limit bucket collide on that node
//! before anyone has voted, so neither reserves budget that it then cannot use. A hold lasts as long as its session.
//! A home node holds its ranges only until its own vote is on disk, so that its concurrent calls share that commit.
//!
//! In direct signing, a leader casts an *early vote*: it votes before that shared node has seen the ranges. It does so
//! only within its own partition of the bucket. A leader that needs ranges in another node's partition tells that node,
//! which then suspends its early votes (`docs/adr/0045`).
//!
//! Holds are only an optimisation that avoids failed attempts. Votes alone enforce limits.

use super::leaders::Leaders;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::reservation::Claimant;
use tally_domain::{BucketId, Interval, Reservations, UnixMillis};

/// How long early votes stay suspended. By then, the other leader's reservations have reached this node as a voter, or
/// are too old for anyone to vote for.
pub(super) const SUSPENSION_MS: u64 = 2 * tally_domain::reservation::ISSUED_AT_TOLERANCE_MS;

/// The held ranges of each limit bucket, with their claimants.
type HeldRanges = BTreeMap<BucketId, Vec<(Claimant, Interval)>>;

/// All ranges held at this node. Their number is bounded by the number of sessions and calls in progress.
#[derive(Default)]
pub struct Holds {
    ranges: Mutex<HeldRanges>,
    early_votes: Mutex<EarlyVotes>,
    pub(crate) leaders: Leaders,
}

#[derive(Default)]
struct EarlyVotes {
    /// The reservations of the early votes whose attempts are in progress.
    in_progress: Vec<(Claimant, Reservations)>,
    /// When each group of buckets was last suspended. A group is the first byte of a bucket's ID, so that peers cannot
    /// make this grow.
    suspended_at: BTreeMap<u8, UnixMillis>,
}

fn bucket_group(bucket: BucketId) -> u8 {
    let [first, ..] = bucket.0.0;
    first
}

fn overlap(a: &Reservations, b: &Reservations) -> bool {
    a.buckets().iter().any(|x| {
        let mut same_bucket = b.in_bucket(x.bucket()).into_iter().flat_map(|y| y.intervals());
        same_bucket.any(|j| x.intervals().iter().any(|i| i.overlaps(*j)))
    })
}

/// The ranges held by one request, released on drop.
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

    /// Suspends this node's early votes in the buckets of another leader's reservations. Returns whether an early vote
    /// in progress overlaps them.
    pub fn suspend_early_votes(&self, reservations: &Reservations, now: UnixMillis) -> bool {
        let mut early = self.early_votes.lock();
        early.suspended_at.extend(reservations.buckets().iter().map(|one| (bucket_group(one.bucket()), now)));
        early.in_progress.iter().any(|(_, own)| overlap(own, reservations))
    }

    fn lock(&self) -> MutexGuard<'_, HeldRanges> {
        self.ranges.lock()
    }
}

impl Hold {
    /// Registers an early vote for the held `reservations`, until the hold is dropped. Returns false if early votes are
    /// suspended in one of their buckets.
    pub(crate) fn begin_early_vote(&self, reservations: &Reservations, now: UnixMillis) -> bool {
        let mut early = self.holds.early_votes.lock();
        let suspended_at = |bucket: &BucketId| early.suspended_at.get(&bucket_group(*bucket));
        if self.buckets.iter().filter_map(suspended_at).any(|at| at.0.abs_diff(now.0) < SUSPENSION_MS) {
            return false;
        }

        early.in_progress.push((self.claimant.clone(), reservations.clone()));
        true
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
        if self.buckets.is_empty() {
            return;
        }

        self.holds.early_votes.lock().in_progress.retain(|(claimant, _)| *claimant != self.claimant);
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
