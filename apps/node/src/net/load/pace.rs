//! An adaptive concurrency limit that admits just enough calls to keep the processors busy. More calls would raise the
//! latency of every signature without raising throughput.
//!
//! A CPU burst is one stretch of computation of a session. The load signal is the time that bursts wait for a processor,
//! relative to the time that they run. For any kind of key, it depends only on CPU load, and not on slow peers or
//! disks. As in congestion control (RFC 5681), the limit grows by one while there is spare capacity and otherwise
//! shrinks by a fraction.

use crate::net::turn::Took;
use std::time::{Duration, Instant};

/// Upper bound of the concurrency limit. With 2-of-3 keys, three nodes that each lead this many calls exactly fill each
/// other's sessions.
pub const WORK_MAX: usize = super::SESSIONS_MAX / 2;

/// Lower bound of the concurrency limit.
const WORK_MIN: usize = 1;

/// CPU bursts between two adjustments of the limit, which is about eight signatures.
const TURNS: u32 = 64;

/// The limit grows after this long without an adjustment, because the node is nearly idle or its work has no CPU bursts.
const LOOK_MAX: Duration = Duration::from_millis(500);

/// The concurrency limit and the measurements that determine it.
#[derive(Debug)]
pub struct Pace {
    /// The wait time of bursts, as a percentage of their run time, above which the processors are overloaded.
    wait_max: u32,
    limit: usize,
    turns: u32,
    took: Took,
    looked: Option<Instant>,
}

impl Pace {
    /// Starts with the highest limit. `wait_max` is the allowed wait time of bursts, as a percentage of their run time.
    pub fn new(wait_max: u32) -> Self {
        Self { wait_max, limit: WORK_MAX, turns: 0, took: Took::default(), looked: None }
    }

    /// Returns the concurrency limit.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Adds a burst's times, and after enough bursts adjusts the limit; `working` calls are being worked on.
    pub fn turn(&mut self, took: Took, working: usize, now: Instant) {
        self.turns += 1;
        self.took.ran += took.ran;
        self.took.waited += took.waited;
        if self.turns < TURNS {
            return;
        }
        let (waited, most) = (self.took.waited * 100, self.took.ran * self.wait_max);
        self.look(now);
        if waited > most * 2 {
            self.limit = (self.limit / 2).max(WORK_MIN);
        } else if waited > most {
            self.limit = (self.limit * 7 / 8).max(WORK_MIN);
        } else if working >= self.limit {
            self.limit = (self.limit + 1).min(WORK_MAX);
        }
    }

    /// Notes that a client asks for a slot, and raises the limit if it has not been adjusted for long.
    pub fn asked(&mut self, now: Instant) {
        let looked = *self.looked.get_or_insert(now);
        if now.saturating_duration_since(looked) > LOOK_MAX {
            self.look(now);
            self.limit = (self.limit * 2).min(WORK_MAX);
        }
    }

    fn look(&mut self, now: Instant) {
        (self.turns, self.took, self.looked) = (0, Took::default(), Some(now));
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
    fn looks(pace: &mut Pace, waited: Duration, working: usize, count: usize) {
        for _ in 0..count * TURNS as usize {
            pace.turn(Took { ran: RAN, waited }, working, Instant::now());
        }
    }

    #[test]
    fn concurrency_limit_falls_under_cpu_pressure_but_not_below_the_minimum() {
        let mut pace = Pace::new(WAIT_MAX);
        assert_eq!(pace.limit(), WORK_MAX);
        looks(&mut pace, LONG, WORK_MAX, 1);
        assert_eq!(pace.limit(), WORK_MAX / 8 * 7);
        looks(&mut pace, LONG * 2, WORK_MAX, 1);
        assert_eq!(pace.limit(), WORK_MAX / 16 * 7);
        looks(&mut pace, LONG, WORK_MAX, 100);
        assert_eq!(pace.limit(), WORK_MIN);
    }

    #[test]
    fn concurrency_limit_grows_by_one_with_spare_cpu_and_demand_up_to_the_maximum() {
        let mut pace = Pace::new(WAIT_MAX);
        looks(&mut pace, LONG, WORK_MAX, 100);
        looks(&mut pace, SHORT, WORK_MIN - 1, 10);
        assert_eq!(pace.limit(), WORK_MIN, "the limit does not grow unless it is reached");
        looks(&mut pace, SHORT, WORK_MIN, 1);
        assert_eq!(pace.limit(), WORK_MIN + 1);
        looks(&mut pace, SHORT, WORK_MAX, 1_000);
        assert_eq!(pace.limit(), WORK_MAX);
    }

    #[test]
    fn concurrency_limit_recovers_when_work_does_not_queue_for_cpu() {
        let (mut pace, start) = (Pace::new(WAIT_MAX), Instant::now());
        looks(&mut pace, LONG, WORK_MAX, 100);
        pace.asked(start);
        assert_eq!(pace.limit(), WORK_MIN);
        for nth in 1..10 {
            pace.asked(start + (LOOK_MAX + Duration::from_millis(50)) * nth);
        }
        assert_eq!(pace.limit(), WORK_MAX);
    }
}
