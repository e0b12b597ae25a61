//! Chooses the endpoint and backoff for each retry. The logic is pure: the caller supplies the randomness.

use std::time::Duration;
use tally_domain::backoff::{ExponentialBackoff, with_jitter};

/// Maximum attempts per call: two at each of three nodes. More would only delay the error.
pub const ATTEMPTS_MAX: u32 = 6;

/// The delay from the second round on. A round is one attempt at each endpoint. The initial delay is long enough for a
/// competing attempt to finish.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_millis(150), max: Duration::from_secs(2) };

/// Maximum retry delay that a node can request.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);

/// The retry state of one call.
#[derive(Debug)]
pub(crate) struct RetryPlan {
    endpoints: usize,
    attempts_max: u32,
    attempts: u32,
    /// The retry delay that the last node requested.
    retry_after: Duration,
}

/// One more attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// Index of the endpoint.
    pub(crate) endpoint: usize,
    /// The pause before it.
    pub(crate) pause: Duration,
}

impl RetryPlan {
    pub(crate) fn new(endpoints: usize, attempts_max: u32) -> Self {
        Self { endpoints: endpoints.max(1), attempts_max, attempts: 0, retry_after: Duration::ZERO }
    }

    /// Records that the last node rejected the call because of overload, without starting it. That attempt does not
    /// count, and the next one waits for the requested delay. Returns `false` and does nothing if retries are disabled.
    pub(crate) fn record_overload(&mut self, after: Duration) -> bool {
        let retries = self.attempts_max > 1;
        if retries {
            self.attempts_max = self.attempts_max.saturating_add(1);
            self.retry_after = after.min(RETRY_AFTER_MAX);
        }
        retries
    }

    /// Allows one more attempt, because the last one did not wait for its node.
    pub(crate) fn add_attempt(&mut self) {
        self.attempts_max = self.attempts_max.saturating_add(1);
    }

    /// Returns the next attempt, if any. `jitter` is uniform over `u32`, and stops clients that failed together from
    /// retrying together.
    pub(crate) fn next(&mut self, jitter: u32) -> Option<Attempt> {
        if self.attempts >= self.attempts_max {
            return None;
        }
        let attempts = usize::try_from(self.attempts).unwrap_or(usize::MAX);
        self.attempts += 1;
        let round = u32::try_from(attempts / self.endpoints).unwrap_or(u32::MAX);
        let jitter = f64::from(jitter) / f64::from(u32::MAX);
        // The first attempt at each endpoint has no backoff.
        let pause = match round.checked_sub(1) {
            None => Duration::ZERO,
            Some(retries) => with_jitter(BACKOFF.delay(retries), jitter),
        };
        // Add jitter, but never retry earlier than the node requested.
        let retry_after = std::mem::take(&mut self.retry_after).mul_f64(1.0 + 0.5 * jitter);
        Some(Attempt {
            endpoint: attempts % self.endpoints,
            pause: if retry_after.is_zero() { pause } else { retry_after },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_endpoint_is_tried_without_delay_then_retried_with_bounded_backoff() {
        let mut plan = RetryPlan::new(3, ATTEMPTS_MAX);
        let steps: Vec<_> = std::iter::from_fn(|| plan.next(u32::MAX)).collect();
        assert_eq!(steps.iter().map(|s| s.endpoint).collect::<Vec<_>>(), [0, 1, 2, 0, 1, 2]);
        assert!(steps[..3].iter().all(|s| s.pause.is_zero()));
        assert!(steps[3..].iter().all(|s| s.pause == BACKOFF.initial));
        assert!(RetryPlan::new(1, ATTEMPTS_MAX).next(0).is_some_and(|s| s.pause.is_zero()));
    }

    #[test]
    fn shed_call_is_retried_after_the_hinted_delay_without_using_an_attempt() {
        let second = Duration::from_secs(1);
        for jitter in [0, u32::MAX / 2, u32::MAX] {
            let mut plan = RetryPlan::new(3, ATTEMPTS_MAX);
            let mut pauses = Vec::new();
            while let Some(next) = plan.next(jitter).filter(|_| pauses.len() < 20) {
                pauses.push(next.pause);
                if pauses.len() <= 5 {
                    assert!(plan.record_overload(second));
                }
            }
            assert_eq!(pauses.len(), 5 + ATTEMPTS_MAX as usize);
            assert!(pauses[1..=5].iter().all(|pause| (second..=second * 3 / 2).contains(pause)), "{pauses:?}");
            assert!(pauses[6..].iter().all(|pause| *pause <= BACKOFF.max), "{pauses:?}");
        }
        let mut greedy = RetryPlan::new(1, ATTEMPTS_MAX);
        assert!(greedy.next(0).is_some() && greedy.record_overload(Duration::MAX));
        assert_eq!(greedy.next(0).map(|next| next.pause), Some(RETRY_AFTER_MAX));
        let mut once = RetryPlan::new(3, 1);
        assert!(once.next(0).is_some() && !once.record_overload(second) && once.next(0).is_none());
    }

    #[test]
    fn backoff_jitter_stays_between_half_and_full_delay_and_below_the_maximum() {
        for jitter in [0, 1, u32::MAX / 2, u32::MAX] {
            let mut plan = RetryPlan::new(1, ATTEMPTS_MAX);
            let pauses: Vec<_> = std::iter::from_fn(|| plan.next(jitter)).map(|s| s.pause).collect();
            assert_eq!(pauses.len(), ATTEMPTS_MAX as usize);
            for (round, pause) in pauses.iter().enumerate().skip(1) {
                let full = (BACKOFF.initial * (1 << (round - 1))).min(BACKOFF.max);
                assert!((full / 2..=full).contains(pause), "round {round}: {pause:?}");
            }
        }
    }
}
