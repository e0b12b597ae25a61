//! Exponential backoff. The caller supplies the clock and the randomness.

use std::time::Duration;

/// A retry delay that doubles after each failure, up to a maximum.
#[derive(Debug, Clone, Copy)]
pub struct ExponentialBackoff {
    /// The delay before the first retry.
    pub initial: Duration,
    pub max: Duration,
}

impl ExponentialBackoff {
    /// Returns the delay after `retries` failed retries.
    pub fn delay(self, retries: u32) -> Duration {
        self.initial.saturating_mul(2_u32.saturating_pow(retries)).min(self.max)
    }

    /// Returns the delay that follows `previous`.
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).min(self.max)
    }
}

/// Returns between half and all of `delay`, so that callers do not retry in lockstep. `jitter` is from 0 to 1.
pub fn with_jitter(delay: Duration, jitter: f64) -> Duration {
    delay.mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let backoff = ExponentialBackoff { initial: Duration::from_secs(1), max: Duration::from_secs(5) };
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|retries| backoff.delay(retries).as_secs()), [1, 2, 4, 5, 5]);
        assert!((0..5).all(|retries| backoff.after(backoff.delay(retries)) == backoff.delay(retries + 1)));
    }
}
