//! Exponential backoff: how long to wait before trying something again that has failed.

use std::time::{Duration, Instant};
use tally_domain::backoff::ExponentialBackoff;

/// The first delay is one round of housekeeping. The maximum is short enough for an operator who has repaired an HSM,
/// and long enough to keep the log readable.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_secs(2), max: Duration::from_secs(5 * 60) };

/// Whether an operation works, and when to try it again if it does not.
#[derive(Debug, Default)]
pub struct Backoff {
    failing: Option<FailureState>,
}

#[derive(Debug)]
struct FailureState {
    reason: String,
    wait: Duration,
    next: Instant,
}

impl Backoff {
    /// Whether it is time to try.
    pub fn is_due(&self, now: Instant) -> bool {
        self.failing.as_ref().is_none_or(|failing| failing.next <= now)
    }

    /// Records a failure. Returns `true` if the previous attempt succeeded or failed for a different reason.
    pub fn record_failure(&mut self, reason: &str, now: Instant) -> bool {
        let before = self.failing.take();
        let wait = before.as_ref().map_or(BACKOFF.initial, |failing| BACKOFF.after(failing.wait));
        let is_new = before.is_none_or(|failing| failing.reason != reason);
        self.failing = Some(FailureState { reason: reason.into(), wait, next: now + wait });
        is_new
    }

    /// Records a success. Returns whether the previous attempt failed.
    pub fn record_success(&mut self) -> bool {
        self.failing.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_retried_with_growing_backoff_and_reported_once() {
        let mut backoff = Backoff::default();
        let start = Instant::now();
        assert!(backoff.is_due(start) && !backoff.record_success());
        let mut now = start;
        let mut tries = 0;
        let mut reported = 0;
        while now < start + Duration::from_secs(3_600) {
            if backoff.is_due(now) {
                tries += 1;
                reported += u32::from(backoff.record_failure("away", now));
                assert!(!backoff.is_due(now) && backoff.is_due(now + BACKOFF.max));
            }
            now += BACKOFF.initial;
        }
        // The 8 waits of 2, 4, .. 256 s total 510 s. The rest of the hour passes in waits of five minutes.
        assert_eq!((tries, reported), (19, 1));
        assert!(backoff.record_failure("another reason", now), "a different reason is reported again");
        assert!(backoff.record_success() && !backoff.record_success());
        assert!(backoff.is_due(now) && backoff.record_failure("away", now) && backoff.is_due(now + BACKOFF.initial));
    }
}
