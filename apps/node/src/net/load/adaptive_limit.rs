//! An adaptive concurrency limit that admits just enough calls to keep the processors busy. More calls would raise the
//! latency of every signature without raising throughput.
//!
//! A CPU burst is one stretch of computation of a session. The load signal is the time that bursts wait for a
//! processor, relative to the time that they run. For any kind of key, it depends only on CPU load, and not on slow
//! peers or disks. As in congestion control (RFC 5681), the limit grows by one while there is spare capacity and
//! otherwise shrinks by a fraction.

use crate::net::cpu_burst::BurstTiming;
use std::time::{Duration, Instant};

/// Upper bound of the concurrency limit, before the setting `slots` or distance multiplies it.
pub const WORK_MAX: usize = crate::config::load::SLOTS_DEFAULT;

/// Lower bound of the concurrency limit.
const WORK_MIN: usize = 1;

/// CPU bursts between two adjustments of the limit, which is about eight signatures.
const BURSTS_PER_PERIOD: u32 = 64;

/// The limit grows after this long without an adjustment, because the node is nearly idle or its work has no CPU
/// bursts.
const PERIOD_MAX: Duration = Duration::from_millis(500);

/// The concurrency limit and the measurements that determine it.
#[derive(Debug)]
pub struct AdaptiveLimit {
    /// The wait time of bursts, as a percentage of their run time, above which the processors are overloaded.
    wait_percent_max: u32,
    limit: usize,
    bursts: u32,
    timing: BurstTiming,
    period_start: Option<Instant>,
}

impl AdaptiveLimit {
    /// Starts with the highest limit. `wait_percent_max` is the allowed wait time of bursts, as a percentage of their
    /// run time.
    pub fn new(wait_percent_max: u32) -> Self {
        Self { wait_percent_max, limit: WORK_MAX, bursts: 0, timing: BurstTiming::default(), period_start: None }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Adds a burst's times, and after enough bursts adjusts the limit; `running_calls` is the number of calls in
    /// progress.
    pub fn record_burst(&mut self, timing: BurstTiming, running_calls: usize, now: Instant) {
        self.bursts += 1;
        self.timing.cpu_time += timing.cpu_time;
        self.timing.wait_time += timing.wait_time;
        if self.bursts < BURSTS_PER_PERIOD {
            return;
        }
        let waited = self.timing.wait_time * 100;
        let allowed = self.timing.cpu_time * self.wait_percent_max;
        self.start_period(now);
        if waited > allowed * 2 {
            self.limit = (self.limit / 2).max(WORK_MIN);
        } else if waited > allowed {
            self.limit = (self.limit * 7 / 8).max(WORK_MIN);
        } else if running_calls >= self.limit {
            self.limit = (self.limit + 1).min(WORK_MAX);
        }
    }

    /// Notes that a client asks for a slot, and raises the limit if it has not been adjusted for long.
    pub fn on_request(&mut self, now: Instant) {
        let period_start = *self.period_start.get_or_insert(now);
        if now.saturating_duration_since(period_start) > PERIOD_MAX {
            self.start_period(now);
            self.limit = (self.limit * 2).min(WORK_MAX);
        }
    }

    fn start_period(&mut self, now: Instant) {
        self.bursts = 0;
        self.timing = BurstTiming::default();
        self.period_start = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RAN: Duration = Duration::from_millis(4);
    const SHORT: Duration = Duration::from_millis(1);
    const LONG: Duration = Duration::from_millis(3);
    const WAIT_MAX: u32 = 50;

    /// Runs `count` adjustment periods in which every burst waits for `waited`.
    fn run_periods(limiter: &mut AdaptiveLimit, waited: Duration, running_calls: usize, count: usize) {
        for _ in 0..count * BURSTS_PER_PERIOD as usize {
            limiter.record_burst(BurstTiming { cpu_time: RAN, wait_time: waited }, running_calls, Instant::now());
        }
    }

    #[test]
    fn concurrency_limit_falls_under_cpu_pressure_but_not_below_the_minimum() {
        let mut limiter = AdaptiveLimit::new(WAIT_MAX);
        assert_eq!(limiter.limit(), WORK_MAX);
        run_periods(&mut limiter, LONG, WORK_MAX, 1);
        assert_eq!(limiter.limit(), WORK_MAX / 8 * 7);
        run_periods(&mut limiter, LONG * 2, WORK_MAX, 1);
        assert_eq!(limiter.limit(), WORK_MAX / 16 * 7);
        run_periods(&mut limiter, LONG, WORK_MAX, 100);
        assert_eq!(limiter.limit(), WORK_MIN);
    }

    #[test]
    fn concurrency_limit_grows_by_one_with_spare_cpu_and_demand_up_to_the_maximum() {
        let mut limiter = AdaptiveLimit::new(WAIT_MAX);
        run_periods(&mut limiter, LONG, WORK_MAX, 100);
        run_periods(&mut limiter, SHORT, WORK_MIN - 1, 10);
        assert_eq!(limiter.limit(), WORK_MIN, "the limit does not grow unless it is reached");
        run_periods(&mut limiter, SHORT, WORK_MIN, 1);
        assert_eq!(limiter.limit(), WORK_MIN + 1);
        run_periods(&mut limiter, SHORT, WORK_MAX, 1_000);
        assert_eq!(limiter.limit(), WORK_MAX);
    }

    #[test]
    fn concurrency_limit_recovers_when_work_does_not_queue_for_cpu() {
        let mut limiter = AdaptiveLimit::new(WAIT_MAX);
        let start = Instant::now();
        run_periods(&mut limiter, LONG, WORK_MAX, 100);
        limiter.on_request(start);
        assert_eq!(limiter.limit(), WORK_MIN);
        for nth in 1..10 {
            limiter.on_request(start + (PERIOD_MAX + Duration::from_millis(50)) * nth);
        }
        assert_eq!(limiter.limit(), WORK_MAX);
    }
}
