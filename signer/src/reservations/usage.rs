//! Reports how much of each limit bucket is used. Approvers see this before a decision, and the audit log records it
//! with the decision. It is only informational, because votes enforce the limits.

use crate::reservations::budget::{FreeBudget, merged, subtract};
use tally_audit::event::BucketSnapshot;
use tally_domain::reservation::{BucketLedger, Claimant};
use tally_domain::{Charge, Interval, UnixMillis};

/// Returns the usage of the charged bucket, from this node's records and the ranges that voters `reported`.
pub fn bucket_usage(
    charge: &Charge,
    claimant: &Claimant,
    ledger: &BucketLedger,
    reported: &[Interval],
    now: UnixMillis,
) -> BucketSnapshot {
    BucketSnapshot {
        limit: charge.limit.clone(),
        bucket: charge.bucket,
        max: charge.max,
        window_ms: charge.window_ms,
        amount: charge.amount,
        used: reserved_units(charge, claimant, ledger, reported, now),
        available_at: None,
    }
}

/// Like [`bucket_usage`], but adds the time at which the charge will fit if it does not fit now. `budget` must have
/// been advanced to `now`.
pub fn usage_with_forecast(
    charge: &Charge,
    claimant: &Claimant,
    ledger: &BucketLedger,
    budget: &mut FreeBudget,
    now: UnixMillis,
) -> BucketSnapshot {
    // A concurrent request may have advanced the budget beyond `now`.
    let available_at = Some(budget.available_at(ledger, claimant, charge)).filter(|at| *at > budget.at());
    BucketSnapshot { available_at, ..bucket_usage(charge, claimant, ledger, &[], now) }
}

/// Counts the units reserved by other requests: those in this node's records, and any others that voters reported.
fn reserved_units(
    charge: &Charge,
    claimant: &Claimant,
    ledger: &BucketLedger,
    reported: &[Interval],
    now: UnixMillis,
) -> u128 {
    let held = ledger.reserved_by_others(claimant, now, charge.window_ms);

    let others = |range: &Interval| ledger.conflicts(*range, claimant, now, charge.window_ms);
    let reported: u128 = merged(reported.to_vec())
        .iter()
        .map(|range| subtract(*range, &merged(others(range).collect())))
        .map(|left| left.iter().fold(0, |sum: u128, range| sum.saturating_add(range.units())))
        .fold(0, u128::saturating_add);

    held.saturating_add(reported)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail loudly")]
mod tests {
    use super::*;
    use tally_domain::reservation::{VotedReservation, horizon_ms};
    use tally_domain::{BucketId, Digest, LimitId, RequestId, Tenant};

    const AT: UnixMillis = UnixMillis(1_795_298_460_000);
    const HOUR_MS: u64 = 3_600_000;

    fn claimant(n: u8) -> Claimant {
        Claimant::of_intent(&Tenant::parse("acme").unwrap(), RequestId([n; 16]), &Digest([0; 32]))
    }

    fn voted(n: u8, nth: u32, from: u128, to: u128, last: UnixMillis) -> VotedReservation {
        VotedReservation {
            claimant: claimant(n),
            sequence: nth,
            intervals: vec![Interval::new(from, to).unwrap()],
            first_issued_at: last,
            last_issued_at: last,
        }
    }

    #[test]
    fn reservations_of_others_within_the_window_are_counted_once() {
        let limit = LimitId::parse("day").unwrap();
        let bucket = BucketId(Digest([1; 32]));
        let charge = Charge { limit, bucket, max: 100, window_ms: HOUR_MS, amount: 30 };
        let ledger = |voted| BucketLedger::new(UnixMillis(0), voted);
        let long_ago = AT.minus(horizon_ms(HOUR_MS));
        let plain = ledger(vec![voted(1, 1, 0, 40, AT), voted(2, 1, 50, 60, AT), voted(9, 1, 60, 90, long_ago)]);
        assert_eq!(bucket_usage(&charge, &claimant(3), &plain, &[], AT).used, 50);
        assert_eq!(
            bucket_usage(&charge, &claimant(1), &plain, &[], AT).used,
            10,
            "a request's own ranges are not counted"
        );
        let reported = [Interval::new(30, 55).unwrap()];
        assert_eq!(bucket_usage(&charge, &claimant(3), &plain, &reported, AT).used, 60);
        let again = ledger(vec![voted(1, 1, 0, 40, AT), voted(1, 2, 20, 60, AT)]);
        assert_eq!(bucket_usage(&charge, &claimant(3), &again, &[], AT).used, 40, "a request is signed once");

        let usage = |ledger: &BucketLedger| {
            usage_with_forecast(&charge, &claimant(3), ledger, &mut FreeBudget::from_ledger(ledger, &charge, AT), AT)
        };
        let has_budget = usage(&plain);
        assert_eq!((has_budget.used, has_budget.available_at), (50, None));
        let mut advanced = FreeBudget::from_ledger(&plain, &charge, AT.plus(1));
        assert_eq!(usage_with_forecast(&charge, &claimant(3), &plain, &mut advanced, AT).available_at, None);
        let full = ledger(vec![voted(1, 1, 0, 80, AT.minus(60_000))]);
        let expires_at = AT.minus(60_000).plus(horizon_ms(HOUR_MS));
        assert_eq!(usage(&full).available_at, Some(expires_at));
    }
}
