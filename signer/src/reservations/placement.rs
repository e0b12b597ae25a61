//! Chooses the ranges of a limit bucket that a leader asks to reserve. The leader uses its own view of the bucket
//! ([`budget`](super::budget)) and the ranges that refusing voters report. Every voter checks the chosen ranges
//! independently. A bad choice costs a round but never breaks a limit.
//!
//! Each leader starts in its own partition of the bucket, so that leaders with the same view do not collide. It takes
//! the first range there that fits. If the partition is full, or after a collision, it picks a position at random. If
//! no single range is large enough, it takes up to eight.

use crate::reservations::budget::{BucketSearch, BucketView, merged, subtract};
use crate::reservations::voter::BucketConflict;
use rand_core::Rng;
use std::collections::BTreeMap;
use tally_domain::key::KeyRecord;
use tally_domain::reservation::{BadReservation, INTERVALS_MAX};
use tally_domain::{
    BucketId, BucketReservation, Charge, Interval, LimitId, NodeName, Refusal, Reservations, UnixMillis,
};

/// Maximum number of reserved ranges per bucket that a leader accepts from voters in one call. This stops a malicious
/// voter from exhausting its memory.
pub const HINTS_MAX: usize = 4096;

/// How often one call gives way to other leaders' early votes. This outlasts a slow write at such a leader, and leaves
/// the call a few tries if a malicious node always reports an early vote.
const GIVE_WAY_MAX: u8 = 5;

/// A limit bucket has too little budget left for the charge, as far as the leader knows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("limit {limit} has too little budget left")]
pub struct BudgetExhausted {
    pub limit: LimitId,
    pub bucket: BucketId,
}

/// One request's search for free budget in all its limit buckets.
#[derive(Debug, Clone)]
pub struct BudgetSearch {
    charges: Vec<Charge>,
    /// Ranges reserved by other requests, as reported by voters. Each charged bucket has an entry.
    hints: BTreeMap<BucketId, Vec<Interval>>,
    partition: Partition,
    has_collided: bool,
    times_given_way: u8,
    /// Whether another node was found to lead the same request.
    pub(crate) has_rival: bool,
    /// What the latest attempt has reserved, according to one of its signers.
    earlier: Option<Reservations>,
}

/// The partition of each limit bucket in which a leader starts its search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Partition {
    /// The partition's index, from 0.
    pub index: u8,
    /// The number of equal partitions.
    pub count: u8,
}

impl Partition {
    /// The whole bucket.
    pub const WHOLE: Self = Self { index: 0, count: 1 };

    /// The partition of a key's share-holder, or the first one for any other node.
    pub(crate) fn of_holder(record: &KeyRecord, node: &NodeName) -> Self {
        let index = record.party(node).map_or(0, |party| party.get().saturating_sub(1));
        Self { index, count: record.threshold.n() }
    }

    /// Whether any of the ranges that are reserved for `charges` overlaps this partition.
    pub(crate) fn overlaps(self, charges: &[Charge], reservations: &Reservations) -> bool {
        charges.iter().any(|charge| {
            let in_bucket = reservations.in_bucket(charge.bucket).into_iter();
            let mut ranges = in_bucket.flat_map(BucketReservation::intervals);
            self.range(charge.max).is_some_and(|partition| ranges.any(|range| range.overlaps(partition)))
        })
    }

    fn range(self, max: u128) -> Option<Interval> {
        let length = max.div_ceil(u128::from(self.count.max(1)));
        let from = length.checked_mul(u128::from(self.index))?;
        Interval::new(from, from.saturating_add(length).min(max))
    }
}

impl BudgetSearch {
    /// Starts a search for these charges.
    pub fn new(charges: &[Charge]) -> Self {
        Self {
            charges: charges.to_vec(),
            hints: charges.iter().map(|charge| (charge.bucket, Vec::new())).collect(),
            partition: Partition::WHOLE,
            has_collided: false,
            times_given_way: 0,
            has_rival: false,
            earlier: None,
        }
    }

    /// Sets the partition of each bucket to search first.
    #[must_use]
    pub fn starting_in(self, partition: Partition) -> Self {
        Self { partition, ..self }
    }

    /// The charges that need budget.
    pub fn charges(&self) -> impl Iterator<Item = &Charge> {
        self.charges.iter()
    }

    /// Records the reserved ranges that a voter reported. From then on, positions are chosen at random.
    pub fn note_taken(&mut self, bucket: BucketId, taken: impl IntoIterator<Item = Interval>) {
        self.has_collided = true;
        if let Some(hints) = self.hints.get_mut(&bucket) {
            let left = HINTS_MAX.saturating_sub(hints.len());
            hints.extend(taken.into_iter().take(left));
        }
    }

    /// Records the reservations of an earlier attempt, for which this node may not have voted.
    pub(crate) fn note_earlier(&mut self, reservations: Option<Reservations>) {
        self.earlier = reservations;
    }

    /// An earlier attempt's reservation for this charge. It is only a peer's word, so it is dropped after a collision.
    pub(super) fn earlier(&self, charge: &Charge) -> Option<&BucketReservation> {
        let reservation = self.earlier.as_ref()?.in_bucket(charge.bucket)?;
        (!self.has_collided && reservation.covers(charge)).then_some(reservation)
    }

    /// Records that another leader's early vote may be in the way. Returns whether to wait for it.
    pub(crate) fn give_way(&mut self) -> bool {
        self.times_given_way = self.times_given_way.saturating_add(1);
        self.times_given_way <= GIVE_WAY_MAX
    }

    /// Records all conflicts that a refusing voter reported.
    pub fn note_conflicts(&mut self, conflicts: &[BucketConflict]) {
        conflicts.iter().for_each(|f| self.note_taken(f.bucket, f.taken.iter().copied()));
    }

    /// The ranges of a bucket that other requests have reserved, as reported by voters.
    pub fn reported(&self, bucket: BucketId) -> &[Interval] {
        self.hints.get(&bucket).map_or(&[], Vec::as_slice)
    }

    /// Returns reservations for all buckets, issued at `now`, or `None` if nothing is charged. `view_bucket` returns
    /// the view of one bucket.
    ///
    /// # Errors
    /// [`BudgetExhausted`]; those of `view_bucket`.
    pub fn find_budget<E, R: Rng>(
        &self,
        mut view_bucket: impl FnMut(&BucketSearch<'_>, &mut R) -> Result<BucketView, E>,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Result<Option<Reservations>, BudgetExhausted>, E> {
        let mut reservations = Vec::new();
        for charge in &self.charges {
            let hints = self.reported(charge.bucket);
            let exhausted = BudgetExhausted { limit: charge.limit.clone(), bucket: charge.bucket };
            let preferred_partition = if self.has_collided { None } else { self.partition.range(charge.max) };
            let view = view_bucket(&BucketSearch { charge, preferred_partition, reported_ranges: hints }, rng)?;

            let reservation = match ranges_in(charge, &view, preferred_partition, rng) {
                Some(ranges) => BucketReservation::new(charge, ranges),
                None => return Ok(Err(exhausted)),
            };
            match reservation {
                Ok(reservation) => reservations.push(reservation),
                Err(_) => return Ok(Err(exhausted)),
            }
        }

        let Some(last) = self.charges.last() else { return Ok(Ok(None)) };
        // A request that is charged to more buckets than a vote can carry cannot reserve budget at all.
        let exhausted = |_: BadReservation| BudgetExhausted { limit: last.limit.clone(), bucket: last.bucket };
        Ok(Reservations::new(now, reservations).map(Some).map_err(exhausted))
    }
}

impl From<BudgetExhausted> for Refusal {
    fn from(why: BudgetExhausted) -> Self {
        Self::over_limit(why.limit, None)
    }
}

/// Returns the ranges that an earlier attempt reserved, or else free ones.
fn ranges_in<R: Rng>(
    charge: &Charge,
    view: &BucketView,
    preferred_partition: Option<Interval>,
    rng: &mut R,
) -> Option<Vec<Interval>> {
    if view.is_overdrawn() {
        return None;
    }

    let previous = view.previous().map(<[_]>::to_vec);
    let held = previous.or_else(|| reuse_ranges(charge, view, preferred_partition, rng));
    held.or_else(|| find_ranges(charge, view.gaps(), preferred_partition, rng))
}

/// Reuses the ranges that earlier requests reserved for the same one-time effect. Takes as many of their units as are
/// charged, and adds free units if they are too few. Choosing different ranges would block both sets for all other
/// requests.
fn reuse_ranges<R: Rng>(
    charge: &Charge,
    view: &BucketView,
    preferred_partition: Option<Interval>,
    rng: &mut R,
) -> Option<Vec<Interval>> {
    let held = merged(view.replaced().to_vec());
    let units = held.iter().fold(0u128, |sum, interval| sum.saturating_add(interval.units()));
    let rest = match charge.amount.checked_sub(units) {
        _ if held.is_empty() => return None,
        None | Some(0) => return from_largest_gaps(held, charge.amount),
        Some(amount) => Charge { amount, ..charge.clone() },
    };

    let free: Vec<_> = view.gaps().iter().flat_map(|gap| subtract(*gap, &held)).collect();
    let all = merged(held.into_iter().chain(find_ranges(&rest, &free, preferred_partition, rng)?).collect());
    (all.len() <= INTERVALS_MAX).then_some(all)
}

/// Finds ranges for a charge in these gaps. Takes the first fit in the partition `preferred_partition`, or else a
/// random one. If no single gap is large enough, takes up to eight ranges. Always succeeds if eight gaps together are
/// large enough.
pub fn find_ranges<R: Rng>(
    charge: &Charge,
    gaps: &[Interval],
    preferred_partition: Option<Interval>,
    rng: &mut R,
) -> Option<Vec<Interval>> {
    let fitting_gaps: Vec<Interval> = gaps.iter().copied().filter(|g| g.units() >= charge.amount).collect();
    let single_range = preferred_partition
        .and_then(|partition| first_fit(&fitting_gaps, partition, charge.amount))
        .or_else(|| random_fit(&fitting_gaps, charge.amount, rng));

    let scattered = || preferred_partition.is_none().then(|| ranges(&shuffled(gaps, rng), charge.amount)).flatten();
    single_range.or_else(scattered).or_else(|| from_largest_gaps(gaps.to_vec(), charge.amount))
}

/// Returns the first fitting range that starts in this partition.
fn first_fit(fitting_gaps: &[Interval], partition: Interval, amount: u128) -> Option<Vec<Interval>> {
    let mut candidates = fitting_gaps
        .iter()
        .filter_map(|gap| interval(gap.from().max(partition.from()), amount).filter(|p| p.to() <= gap.to()));
    candidates
        .find(|candidate| partition.from() <= candidate.from() && candidate.from() < partition.to())
        .map(|candidate| vec![candidate])
}

/// Picks a random position whose offset from a gap's start is a multiple of the amount. Leaders with similar amounts
/// then rarely collide, and leave no small fragments between their ranges.
fn random_fit<R: Rng>(fitting_gaps: &[Interval], amount: u128, rng: &mut R) -> Option<Vec<Interval>> {
    let slots = |gap: &Interval| gap.units().checked_div(amount).unwrap_or(0);
    let all = fitting_gaps.iter().fold(0u128, |sum, g| sum.saturating_add(slots(g)));
    let mut slot = random_below(all, rng)?;

    for gap in fitting_gaps {
        match slot.checked_sub(slots(gap)) {
            Some(rest) => slot = rest,
            None => return interval(gap.from() + slot * amount, amount).map(|interval| vec![interval]),
        }
    }
    None
}

/// Uses as few ranges as possible. If any eight gaps are large enough, the eight largest are.
fn from_largest_gaps(mut gaps: Vec<Interval>, amount: u128) -> Option<Vec<Interval>> {
    gaps.sort_by_key(|g| (std::cmp::Reverse(g.units()), g.from()));
    ranges(&gaps, amount)
}

/// Takes these gaps in order until they cover the amount. The last gap may be used only in part.
fn ranges(gaps: &[Interval], amount: u128) -> Option<Vec<Interval>> {
    let mut left = amount;
    let mut taken = Vec::new();
    for gap in gaps.iter().take(INTERVALS_MAX) {
        let Some(interval) = interval(gap.from(), left.min(gap.units())) else { break };
        left -= interval.units();
        taken.push(interval);
    }

    taken.sort_unstable();
    (left == 0 && !taken.is_empty()).then_some(taken)
}

/// Picks random gaps, up to the maximum number of ranges in a reservation.
fn shuffled<R: Rng>(gaps: &[Interval], rng: &mut R) -> Vec<Interval> {
    let mut left = gaps.to_vec();
    let mut drawn = Vec::new();
    while drawn.len() < INTERVALS_MAX && !left.is_empty() {
        let Some(index) = random_below(left.len() as u128, rng).and_then(|index| usize::try_from(index).ok()) else {
            break;
        };
        drawn.push(left.swap_remove(index));
    }
    drawn
}

fn interval(from: u128, units: u128) -> Option<Interval> {
    Interval::new(from, from.checked_add(units)?)
}

/// Returns a random number below `n`. The modulo bias is below 2^-64 for any realistic amount of money, and only
/// affects where a leader searches first.
fn random_below<R: Rng>(n: u128, rng: &mut R) -> Option<u128> {
    let drawn = (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64());
    drawn.checked_rem(n)
}
