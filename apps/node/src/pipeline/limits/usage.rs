//! Reports this node's view of limit usage, for the audit log and for users. The reports are only informational: votes
//! enforce the limits.

use crate::clock::now;
use crate::pipeline::state::Pipeline;
use tally_audit::event::BucketSnapshot;
use tally_domain::health::{Finding, limit_blocked};
use tally_domain::reservation::{BucketLedger, Claimant, blocked_until};
use tally_domain::{Charge, Interval, Refusal, UnixMillis};
use tally_signer::reservations::buckets::LimitBuckets as _;
use tally_signer::reservations::{self, BudgetSearch, FreeBudget};

/// Returns the usage of the limit buckets that a permitted request is charged to. An unreadable bucket is skipped,
/// because the usage only explains the decision, and enforcement reads the bucket again.
pub fn current(ctx: &Pipeline, claimant: &Claimant, charges: &[Charge]) -> Vec<BucketSnapshot> {
    let at = now();
    let one = |charge: &Charge| {
        ctx.with_ledger(charge.bucket, |state| reservations::bucket_usage(charge, claimant, state, &[], at)).ok()
    };
    charges.iter().filter_map(one).collect()
}

/// Returns the usage of a request's limit buckets, and the time at which each exhausted one has budget again.
pub fn with_available_times(
    ctx: &Pipeline,
    claimant: &Claimant,
    charges: &[Charge],
    at: UnixMillis,
) -> Vec<BucketSnapshot> {
    charges.iter().filter_map(|charge| bucket_usage(ctx, claimant, charge, &[], at)).collect()
}

/// Returns the usage of a request's limit buckets after a denial, including the reservations that voters have reported.
pub fn after_refusal(
    ctx: &Pipeline,
    claimant: &Claimant,
    charges: &[Charge],
    search: &BudgetSearch,
    refusal: &Refusal,
) -> Vec<BucketSnapshot> {
    let at = now();
    let one = |charge: &Charge| bucket_usage(ctx, claimant, charge, search.reported(charge.bucket), at);
    mark_exhausted(charges.iter().filter_map(one).collect(), refusal, at)
}

/// Reports the limit that blocks a request for the longest time, if any does.
pub fn blocked(ctx: &Pipeline, charges: &[Charge], at: UnixMillis) -> Option<Finding> {
    let one = |charge: &Charge| {
        let until = blocked_until(ctx.with_ledger(charge.bucket, BucketLedger::pruned_before).ok()?, charge.window_ms);
        (at < until).then(|| limit_blocked(&charge.limit, until))
    };
    charges.iter().filter_map(one).max_by_key(|finding| finding.date)
}

fn bucket_usage(
    ctx: &Pipeline,
    claimant: &Claimant,
    charge: &Charge,
    reported: &[Interval],
    at: UnixMillis,
) -> Option<BucketSnapshot> {
    let usage = |state: &BucketLedger, budget: &mut FreeBudget| BucketSnapshot {
        used: reservations::bucket_usage(charge, claimant, state, reported, at).used,
        ..reservations::usage_with_forecast(charge, claimant, state, budget, at)
    };
    ctx.with_budget(charge, at, usage).ok()
}

/// As `after_refusal`, for work that this node does alone.
pub fn after_own_refusal(
    ctx: &Pipeline,
    claimant: &Claimant,
    charges: &[Charge],
    refusal: &Refusal,
) -> Vec<BucketSnapshot> {
    let at = now();
    mark_exhausted(with_available_times(ctx, claimant, charges, at), refusal, at)
}

/// Marks the limit named in the denial as exhausted, even if this node sees free budget. Other nodes may know of more
/// reservations.
fn mark_exhausted(mut all: Vec<BucketSnapshot>, refusal: &Refusal, at: UnixMillis) -> Vec<BucketSnapshot> {
    if all.iter().all(|bucket| bucket.available_at.is_none()) {
        all.iter_mut().filter(|bucket| refusal.limit() == Some(&bucket.limit)).for_each(|bucket| {
            bucket.available_at = Some(at);
        });
    }
    all
}
