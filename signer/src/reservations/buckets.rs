//! Queries on a node's limit buckets: which ranges a request can reserve, which reservations conflict with it, and when
//! an exhausted bucket has budget again.

use super::holds::{Hold, Holds};
use super::voter::REPORTED_RANGES_MAX;
use super::{BucketConflict, BucketSearch, BudgetExhausted, BudgetSearch, FreeBudget, find_conflict};
use rand_core::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::reservation::{BUCKETS_MAX, BucketLedger, Claimant, blocked_until};
use tally_domain::{BucketId, Charge, ExactReason, Interval, Refusal, Reservations, UnixMillis};

/// Maximum number of reserved ranges that a voter reports for all buckets together, so that its answer stays small.
const ALL_REPORTED_RANGES_MAX: usize = BUCKETS_MAX * REPORTED_RANGES_MAX;

/// The reservations that a node has voted for, by limit bucket. Reads can fail with `STORAGE` or `TAMPERED`.
pub trait LimitBuckets {
    /// Calls `read` with the reservations in a limit bucket.
    fn with_ledger<T>(&self, bucket: BucketId, read: impl FnOnce(&BucketLedger) -> T) -> Result<T, Refusal>;

    /// Calls `read` with the reservations in a charge's limit bucket and the ranges that are free at `at`.
    fn with_budget<T>(
        &self,
        charge: &Charge,
        at: UnixMillis,
        read: impl FnOnce(&BucketLedger, &mut FreeBudget) -> T,
    ) -> Result<T, Refusal>;
}

/// The outcome of [`reserve`].
pub enum ReserveOutcome {
    /// The reservations, if any limit applies, and the local hold on their ranges.
    Reserved(Option<Reservations>, Hold),
    /// A limit bucket is exhausted, as far as this node knows.
    Exhausted(BudgetExhausted),
    /// Other requests have in-memory holds on the remaining budget. It becomes free again if they fail before voting.
    HeldByOthers,
}

/// Finds budget in every limit bucket that a request is charged to, and holds it. `now` is called while the holds are
/// locked, so that searches reach a bucket's [`FreeBudget`] in time order.
///
/// # Errors
/// Those of [`LimitBuckets`].
pub fn reserve(
    buckets: &impl LimitBuckets,
    holds: &Arc<Holds>,
    claimant: &Claimant,
    budget_search: &BudgetSearch,
    now: impl Fn() -> UnixMillis,
    rng: &mut impl Rng,
) -> Result<ReserveOutcome, Refusal> {
    // Load uncached buckets first, because the search below locks all other requests out of the holds.
    budget_search.charges().try_for_each(|charge| buckets.with_ledger(charge.bucket, |_| ()))?;

    let mut refused = None;
    let placement = holds.reserve(claimant, |others| {
        let placement =
            search(buckets, claimant, budget_search, |bucket| others.in_bucket(bucket).collect(), now(), rng);
        placement.map_err(|refusal| refused = Some(refusal)).ok()?.ok()
    });

    match (placement, refused) {
        (Some((reservations, hold)), _) => Ok(ReserveOutcome::Reserved(reservations, hold)),
        (None, Some(refusal)) => Err(refusal),
        (None, None) => Ok(match search(buckets, claimant, budget_search, |_| Vec::new(), now(), rng)? {
            Ok(_) => ReserveOutcome::HeldByOthers,
            Err(exhausted) => ReserveOutcome::Exhausted(exhausted),
        }),
    }
}

/// Finds ranges to reserve, avoiding this node's known reservations, the `held` ranges, and those that voters have
/// reported to `budget_search`.
fn search<R: Rng>(
    buckets: &impl LimitBuckets,
    claimant: &Claimant,
    budget_search: &BudgetSearch,
    held: impl Fn(BucketId) -> Vec<Interval>,
    now: UnixMillis,
    rng: &mut R,
) -> Result<Result<Option<Reservations>, BudgetExhausted>, Refusal> {
    let view = |search: &BucketSearch<'_>, rng: &mut R| {
        let held = held(search.charge.bucket);
        buckets.with_budget(search.charge, now, |ledger, budget| {
            check_not_blocked(ledger, search.charge, now)?;
            let is_held = |range: &Interval| held.iter().any(|other| other.overlaps(*range));
            let earlier = budget_search.earlier(search.charge).filter(|earlier| {
                ledger.evaluate(claimant, earlier, now).is_ok() && !earlier.intervals().iter().any(is_held)
            });
            Ok(budget.view(ledger, claimant, search, held.iter().copied(), rng).or_previous(earlier))
        })?
    };

    budget_search.find_budget(view, now, rng)
}

/// Explains in advance why the store would refuse any reservation for this charge.
fn check_not_blocked(ledger: &BucketLedger, charge: &Charge, at: UnixMillis) -> Result<(), Refusal> {
    let until = blocked_until(ledger.pruned_before(), charge.window_ms);
    if until <= at {
        return Ok(());
    }
    let refusal = Refusal::from(ExactReason::LIMIT_BLOCKED);
    Err(refusal.with("limit", charge.limit.as_str()).with("blocked_until", until.to_string()))
}

/// Builds the denial for an exhausted limit bucket. It names the limit and the seconds until the request fits
/// (`room_in_s`). The estimate uses this node's records and assumes that no other request takes the budget. If very
/// many reservations must expire first, it is only a lower bound.
///
/// # Errors
/// Those of [`LimitBuckets`].
pub fn exhausted_refusal(
    buckets: &impl LimitBuckets,
    claimant: &Claimant,
    charges: &[Charge],
    exhausted: BudgetExhausted,
    now: UnixMillis,
) -> Result<Refusal, Refusal> {
    let mut available_at = now;
    for charge in charges {
        available_at = available_at
            .max(buckets.with_budget(charge, now, |ledger, budget| budget.available_at(ledger, claimant, charge))?);
    }

    let seconds = available_at.0.saturating_sub(now.0).div_ceil(1_000);
    // If this node's records show free budget, peers know of more reservations, whose expiry is unknown here.
    Ok(Refusal::over_limit(exhausted.limit, (seconds > 0).then_some(seconds)))
}

/// Returns the reservations known to this node that conflict with the given ones. The answer saves work and guides the
/// leader's next search. It does not enforce the limit, because the store checks again when it writes the vote.
///
/// # Errors
/// `CLOCK_SKEW` or `VELOCITY_LIMIT` if no other range would be accepted either; those of [`LimitBuckets`].
pub fn find_conflicts(
    buckets: &impl LimitBuckets,
    claimant: &Claimant,
    charges: &[Charge],
    reservations: Option<&Reservations>,
) -> Result<Vec<BucketConflict>, Refusal> {
    let Some(reservations) = reservations else { return Ok(Vec::new()) };

    let charges: BTreeMap<_, _> = charges.iter().map(|charge| (charge.bucket, charge)).collect();
    let mut conflicts: Vec<BucketConflict> = Vec::new();
    for reservation in reservations.buckets() {
        conflicts.extend(buckets.with_ledger(reservation.bucket(), |ledger| {
            if let Some(charge) = charges.get(&reservation.bucket()) {
                check_not_blocked(ledger, charge, reservations.issued_at())?;
            }
            find_conflict(claimant, reservation, reservations.issued_at(), ledger)
        })??);
    }

    let ranges_max = ALL_REPORTED_RANGES_MAX / conflicts.len().max(1);
    conflicts.iter_mut().for_each(|conflict| conflict.taken.truncate(ranges_max));
    Ok(conflicts)
}
