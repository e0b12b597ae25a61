//! An HSM's circuit breaker. It stops calls to an HSM that keeps failing, and decides when to probe it again. It reads
//! no clock: callers pass the current time.

use std::time::{Duration, Instant};
use tally_domain::backoff::{ExponentialBackoff, with_jitter};
use tally_ports::hsm::BreakerState;

/// The number of consecutive device failures that open the breaker. A single failure may be transient.
const FAILURES_MAX: u32 = 3;

/// The delay before a probe. The maximum is short, so that an operator who repairs an HSM sees it recover promptly.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_millis(100), max: Duration::from_secs(5) };

/// The circuit breaker of one HSM.
#[derive(Debug)]
pub enum Breaker {
    /// Operations go to the HSM.
    Closed {
        /// Failures in a row.
        failures: u32,
    },
    /// Operations fail immediately. The HSM is probed at `until`.
    Open {
        /// The time of the next probe.
        until: Instant,
        /// The delay before this probe. It doubles if the probe fails.
        backoff: Duration,
    },
    /// A probe is in progress, and times out at `until`.
    HalfOpen {
        /// The probe's deadline.
        until: Instant,
        /// The delay before this probe. It doubles if the probe fails.
        backoff: Duration,
    },
}

impl Breaker {
    pub fn new() -> Self {
        Self::Closed { failures: 0 }
    }

    /// The state that operators are shown.
    pub fn state(&self) -> BreakerState {
        match self {
            Self::Closed { .. } => BreakerState::Closed,
            Self::Open { .. } => BreakerState::Open,
            Self::HalfOpen { .. } => BreakerState::HalfOpen,
        }
    }

    /// Records a successful operation, which resets the failure count of a closed breaker.
    pub fn record_success(&mut self) {
        if let Self::Closed { failures } = self {
            *failures = 0;
        }
    }

    /// Records a device failure, and returns whether it opened the breaker. `jitter` (0 to 1) keeps nodes from probing
    /// in lockstep.
    pub fn record_failure(&mut self, now: Instant, jitter: f64) -> bool {
        let Self::Closed { failures } = self else { return false };
        *failures += 1;
        let opens = *failures >= FAILURES_MAX;
        if opens {
            *self = Self::Open { until: now + with_jitter(BACKOFF.initial, jitter), backoff: BACKOFF.initial };
        }
        opens
    }

    /// Returns whether to probe the HSM now. If so, the probe times out after `timeout`.
    pub fn begin_probe(&mut self, now: Instant, timeout: Duration) -> bool {
        let (Self::Open { until, backoff } | Self::HalfOpen { until, backoff }) = *self else { return false };
        if now < until {
            return false;
        }
        *self = Self::HalfOpen { until: now + timeout, backoff };
        true
    }

    pub fn record_probe(&mut self, succeeded: bool, now: Instant, jitter: f64) {
        if let (Self::Open { backoff, .. } | Self::HalfOpen { backoff, .. }, false) = (&*self, succeeded) {
            let backoff = BACKOFF.after(*backoff);
            *self = Self::Open { until: now + with_jitter(backoff, jitter), backoff };
        } else if succeeded {
            *self = Self::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn breaker_opens_after_three_consecutive_failures_and_success_resets_the_count() {
        let mut breaker = Breaker::new();
        let now = Instant::now();
        for _ in 0..5 {
            assert!(!breaker.record_failure(now, 0.0) && !breaker.record_failure(now, 0.0));
            breaker.record_success();
        }
        assert!(
            !breaker.record_failure(now, 0.0) && !breaker.record_failure(now, 0.0) && breaker.record_failure(now, 0.0)
        );
        assert_eq!(breaker.state(), BreakerState::Open);
        // Operations that were under way when the breaker opened neither close it nor open it anew.
        breaker.record_success();
        assert!(!breaker.record_failure(now, 0.0));
        assert_eq!(breaker.state(), BreakerState::Open);
    }

    #[test]
    fn open_breaker_allows_one_probe_at_a_time_with_capped_exponential_backoff() {
        let mut breaker = Breaker::new();
        let mut now = Instant::now();
        (0..FAILURES_MAX)
            .for_each(|_| assert!(breaker.record_failure(now, 1.0) == (breaker.state() == BreakerState::Open)));
        let mut backoff = BACKOFF.initial;
        for _ in 0..10 {
            assert!(!breaker.begin_probe(now + backoff.mul_f64(0.99), BACKOFF.max));
            now += backoff;
            assert!(breaker.begin_probe(now, BACKOFF.max));
            assert!(!breaker.begin_probe(now, BACKOFF.max), "a second probe began while the first was running");
            assert_eq!(breaker.state(), BreakerState::HalfOpen);
            breaker.record_probe(false, now, 1.0);
            backoff = (backoff * 2).min(BACKOFF.max);
        }
        assert_eq!(backoff, BACKOFF.max);
        now += backoff;
        assert!(breaker.begin_probe(now, BACKOFF.max));
        // A probe that never returns does not prevent the next one.
        now += BACKOFF.max;
        assert!(breaker.begin_probe(now, BACKOFF.max));
        breaker.record_probe(true, now, 1.0);
        assert_eq!(breaker.state(), BreakerState::Closed);
        assert!(!breaker.begin_probe(now + BACKOFF.max, BACKOFF.max));
    }

    #[test]
    fn breaker_delay_is_jittered() {
        assert_eq!(with_jitter(BACKOFF.max, 0.0), BACKOFF.max / 2);
        assert_eq!(with_jitter(BACKOFF.max, 1.0), BACKOFF.max);
    }
}
