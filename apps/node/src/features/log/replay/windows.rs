//! Computes how much of a draft's limits past requests would have used. Plain sums suffice instead of reservations,
//! because a replay has one order of events and no other node to agree with.

use std::collections::{HashMap, VecDeque};
use tally_audit::event::BucketSnapshot;
use tally_domain::reservation::{Claimant, horizon_ms};
use tally_domain::{BucketId, Charge, Digest, UnixMillis};

/// All limit buckets that were charged.
#[derive(Debug, Default)]
pub struct Windows(HashMap<BucketId, Window>);

#[derive(Debug, Default)]
struct Window {
    charges: VecDeque<(UnixMillis, Digest, u128)>,
    /// The amount that each claimant holds. Mutually exclusive requests, such as two EVM transactions with the same
    /// nonce, share a claimant and are charged once, at the largest amount.
    by_claimant: HashMap<Digest, u128>,
    sum: u128,
}

impl Windows {
    /// Returns the usage of the charged buckets at `at`, and the time at which each exhausted one has budget again.
    /// Calls must come in log order.
    pub fn usage(&mut self, charges: &[Charge], claimant: &Claimant, at: UnixMillis) -> Vec<BucketSnapshot> {
        charges
            .iter()
            .map(|charge| self.0.entry(charge.bucket).or_default().usage(charge, claimant.exclusion_key, at))
            .collect()
    }

    /// Charges the limit buckets.
    pub fn charge(&mut self, charges: &[Charge], claimant: &Claimant, at: UnixMillis) {
        for charge in charges {
            let window = self.0.entry(charge.bucket).or_default();
            let before = window.by_claimant.remove(&claimant.exclusion_key).unwrap_or(0);
            if before > 0 {
                window.charges.retain(|(_, charged_key, _)| *charged_key != claimant.exclusion_key);
            }
            let amount = charge.amount.max(before);
            window.sum = window.sum.saturating_sub(before).saturating_add(amount);
            window.charges.push_back((at, claimant.exclusion_key, amount));
            window.by_claimant.insert(claimant.exclusion_key, amount);
        }
    }
}

impl Window {
    fn usage(&mut self, charge: &Charge, claimant_key: Digest, at: UnixMillis) -> BucketSnapshot {
        let expiry = |charged_at: UnixMillis| charged_at.plus(horizon_ms(charge.window_ms));
        while let Some((_, charged_key, amount)) =
            self.charges.pop_front_if(|(charged_at, ..)| expiry(*charged_at) <= at)
        {
            self.sum = self.sum.saturating_sub(amount);
            self.by_claimant.remove(&charged_key);
        }
        let used = self.sum.saturating_sub(self.by_claimant.get(&claimant_key).copied().unwrap_or(0));
        let mut left = charge.max.saturating_sub(used);
        let mut available_at = None;
        for (charged_at, _, amount) in self.charges.iter().filter(|(_, charged_key, _)| *charged_key != claimant_key) {
            if left >= charge.amount {
                break;
            }
            left = left.saturating_add(*amount);
            available_at = Some(expiry(*charged_at));
        }
        BucketSnapshot {
            limit: charge.limit.clone(),
            bucket: charge.bucket,
            max: charge.max,
            window_ms: charge.window_ms,
            amount: charge.amount,
            used,
            available_at,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests fail loudly")]
mod tests {
    use super::*;
    use tally_domain::{LimitId, RequestId};

    const HOUR_MS: u64 = 3_600_000;

    fn charge(bucket: u8, amount: u128) -> Charge {
        let limit = LimitId::parse("hour").unwrap();
        Charge { limit, bucket: BucketId(Digest([bucket; 32])), max: 100, window_ms: HOUR_MS, amount }
    }

    fn claimant(n: u8) -> Claimant {
        Claimant { exclusion_key: Digest([n; 32]), request: RequestId([n; 16]) }
    }

    #[test]
    fn mutually_exclusive_requests_are_charged_once_at_the_largest_amount() {
        let mut windows = Windows::default();
        let at = UnixMillis(1_795_298_460_000);
        for amount in [60, 90, 10] {
            assert_eq!(windows.usage(&[charge(1, amount)], &claimant(1), at)[0].available_at, None);
            windows.charge(&[charge(1, amount)], &claimant(1), at);
        }
        assert_eq!(windows.usage(&[charge(1, 1)], &claimant(2), at)[0].used, 90);
    }

    #[test]
    fn limit_bucket_can_be_fully_used_and_is_freed_after_its_window() {
        let mut windows = Windows::default();
        let start = UnixMillis(1_795_298_460_000);
        for (n, amount) in [(0, 60), (1, 39)] {
            let at = start.plus(n * 1_000);
            let claimant = claimant(u8::try_from(n).unwrap());
            assert_eq!(windows.usage(&[charge(1, amount)], &claimant, at)[0].available_at, None);
            windows.charge(&[charge(1, amount)], &claimant, at);
        }
        let at = start.plus(2_000);
        let [one, two] = [1, 2].map(|amount| windows.usage(&[charge(1, amount)], &claimant(9), at)[0].clone());
        assert_eq!((one.used, one.available_at), (99, None));
        assert_eq!(two.available_at, Some(start.plus(horizon_ms(HOUR_MS))), "when the first charge is released");
        let most = windows.usage(&[charge(1, 90)], &claimant(9), at)[0].available_at;
        assert_eq!(most, Some(start.plus(1_000).plus(horizon_ms(HOUR_MS))), "when both are");
        assert_eq!(windows.usage(&[charge(2, 100)], &claimant(9), at)[0].used, 0, "another bucket");
        let later = windows.usage(&[charge(1, 61)], &claimant(9), start.plus(horizon_ms(HOUR_MS)))[0].clone();
        assert_eq!((later.used, later.available_at), (39, None));
    }

    #[test]
    fn charge_on_two_limit_buckets_needs_budget_in_both() {
        let mut windows = Windows::default();
        let at = UnixMillis(1_795_298_460_000);
        windows.charge(&[charge(1, 100)], &claimant(1), at);
        let usage = windows.usage(&[charge(1, 1), charge(2, 1)], &claimant(2), at);
        assert_eq!((usage[0].available_at.is_some(), usage[1].available_at), (true, None));
    }
}
