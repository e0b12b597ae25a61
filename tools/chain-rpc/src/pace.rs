//! Decides when the next request may be sent, and how large it may be.

use crate::error::{Failure, Kind};
use crate::http::Timeouts;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::backoff::ExponentialBackoff;

/// The delay before a retry, unless the endpoint asks for a longer one.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_millis(250), max: Duration::from_secs(8) };

/// Under two seconds in all. That outlasts a dropped connection or a lagging backend, and costs a dead one little.
const MAX_RETRIES: u32 = 3;

/// About 16 seconds in all, because providers average their rate limits over several seconds.
const MAX_RATE_LIMIT_RETRIES: u32 = 6;

/// No retry starts later than this after the first attempt, so a request that timed out is not repeated.
const RETRY_WINDOW: Duration = Duration::from_secs(5);

/// Infura asks for pauses of 30 seconds. The caller is not kept waiting for a longer one.
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(40);

/// How long calls fail without a request after the retries were used up. It doubles until the endpoint answers.
const PAUSE: ExponentialBackoff = ExponentialBackoff { initial: Duration::from_secs(1), max: Duration::from_secs(30) };

/// A mistaken `Retry-After` must not disable an endpoint for days.
const MAX_REQUESTED_PAUSE: Duration = Duration::from_secs(600);

/// A learned limit doubles after this many requests of its full size, so at most one request in nine is wasted.
const SUCCESSES_BEFORE_GROWTH: u32 = 8;

/// Providers end a query after about 10 seconds. The total allows for a large block on a slow line.
const NORMAL: Timeouts = Timeouts { first_byte: Duration::from_secs(20), total: Duration::from_secs(60) };

/// Enough for any call that only looks something up.
const SHORT: Timeouts = Timeouts { first_byte: Duration::from_secs(5), total: Duration::from_secs(5) };

/// Bitcoin Core takes minutes to scan all unspent outputs.
const LONG: Timeouts = Timeouts { first_byte: Duration::from_secs(900), total: Duration::from_secs(900) };

/// The source of time for waits between requests. Tests replace it.
pub trait Clock: Send + Sync {
    fn now(&self) -> Instant;
    /// Blocks the thread.
    fn sleep(&self, duration: Duration);
}

pub(crate) struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

/// How long a caller will wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    Retry,
    Once,
    OnceSlow,
}

/// The timing of all requests to one endpoint.
pub(crate) struct Pace {
    clock: Arc<dyn Clock>,
    /// The time that each call uses up under `requests_per_second`.
    interval: Duration,
    next_request: Mutex<Instant>,
    outage: Mutex<Option<Outage>>,
}

struct Outage {
    cause: Failure,
    pauses: u32,
    until: Instant,
}

impl Pace {
    pub(crate) fn new(clock: Arc<dyn Clock>, requests_per_second: Option<u32>) -> Self {
        let interval = requests_per_second.and_then(|rate| Duration::from_secs(1).checked_div(rate));
        let next_request = Mutex::new(clock.now());
        Self { clock, interval: interval.unwrap_or_default(), next_request, outage: Mutex::new(None) }
    }

    /// Starts a series of attempts, or repeats the last failure while the endpoint is paused.
    pub(crate) fn begin(&self, patience: Patience) -> Result<Attempts<'_>, Failure> {
        let started = self.clock.now();
        let is_probe = match &*self.outage.lock() {
            Some(outage) if started < outage.until => return Err(outage.cause.clone()),
            Some(outage) => outage.cause.kind == Kind::Unavailable,
            None => false,
        };
        Ok(Attempts { pace: self, patience, is_probe, started, retries: 0 })
    }

    pub(crate) fn end_pause(&self) {
        self.outage.lock().take_if(|outage| outage.cause.retry_after.is_none());
    }

    pub(crate) fn allow_probe(&self) {
        if let Some(outage) = self.outage.lock().as_mut()
            && outage.cause.kind == Kind::Unavailable
            && outage.cause.retry_after.is_none()
        {
            outage.until = self.clock.now();
        }
    }

    fn pause(&self, cause: &Failure) {
        let mut outage = self.outage.lock();
        let pauses = outage.as_ref().map_or(0, |outage| outage.pauses.saturating_add(1));
        let requested = cause.retry_after.unwrap_or_default().min(MAX_REQUESTED_PAUSE);
        let until = self.clock.now() + PAUSE.delay(pauses).max(requested);
        *outage = Some(Outage { cause: cause.clone(), pauses, until });
    }
}

/// The attempts at one call or batch.
pub(crate) struct Attempts<'a> {
    pace: &'a Pace,
    patience: Patience,
    /// The endpoint was unavailable the last time, so it gets one short attempt.
    is_probe: bool,
    started: Instant,
    retries: u32,
}

impl Attempts<'_> {
    /// Waits until a request with this many calls may be sent. Providers count each call of a batch.
    pub(crate) fn admit(&self, calls: u32) -> Timeouts {
        let now = self.pace.clock.now();
        let mut next_request = self.pace.next_request.lock();
        let turn = now.max(*next_request);
        *next_request = turn + self.pace.interval * calls;
        drop(next_request);
        if turn > now {
            self.pace.clock.sleep(turn - now);
        }
        match self.patience {
            Patience::Retry if self.is_probe => Timeouts { first_byte: SHORT.first_byte, ..NORMAL },
            Patience::Retry => NORMAL,
            Patience::Once => SHORT,
            Patience::OnceSlow => LONG,
        }
    }

    /// Records that a call has its final answer. The remaining calls get the full number of retries.
    pub(crate) fn progress(&mut self) {
        *self.pace.outage.lock() = None;
        self.is_probe = false;
        self.started = self.pace.clock.now();
        self.retries = 0;
    }

    /// Waits for the next attempt, or returns the failure if there will be none.
    pub(crate) fn retry(&mut self, failure: Failure) -> Result<(), Failure> {
        let (max_retries, window) = match failure.kind {
            _ if self.patience != Patience::Retry => (0, Duration::ZERO),
            Kind::RateLimited => (MAX_RATE_LIMIT_RETRIES, RATE_LIMIT_WINDOW),
            Kind::Unavailable if !self.is_probe => (MAX_RETRIES, RETRY_WINDOW),
            Kind::Behind => (MAX_RETRIES, RETRY_WINDOW),
            _ => (0, Duration::ZERO),
        };
        let delay = BACKOFF.delay(self.retries).max(failure.retry_after.unwrap_or_default());
        let elapsed = self.pace.clock.now().saturating_duration_since(self.started);
        if self.retries >= max_retries || elapsed.saturating_add(delay) > window {
            // A node that reports a fault of its own is running, and may fail in this one call only.
            let is_own_fault =
                failure.kind == Kind::Unavailable && failure.code.is_some() && failure.retry_after.is_none();
            if failure.kind.is_unavailable() && !is_own_fault {
                self.pace.pause(&failure);
            }
            return Err(failure);
        }
        self.retries += 1;
        self.pace.clock.sleep(delay);
        Ok(())
    }
}

/// A size that the endpoint is known to accept. It shrinks after a refusal, and grows again in case that was temporary.
pub(crate) struct Limit {
    max: usize,
    learned: Mutex<Learned>,
}

struct Learned {
    size: usize,
    successes: u32,
}

impl Limit {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, learned: Mutex::new(Learned { size: max, successes: 0 }) }
    }

    pub(crate) fn get(&self) -> usize {
        self.learned.lock().size
    }

    /// Lowers the limit below `size`: to the endpoint's suggestion, or else to half.
    pub(crate) fn refused(&self, size: usize, suggested: Option<usize>) {
        let size = suggested.filter(|suggested| (1..size).contains(suggested)).unwrap_or(size / 2);
        *self.learned.lock() = Learned { size: size.max(1), successes: 0 };
    }

    pub(crate) fn accepted(&self, size: usize) {
        let mut learned = self.learned.lock();
        learned.successes += u32::from(size >= learned.size);
        if learned.successes == SUCCESSES_BEFORE_GROWTH {
            *learned = Learned { size: self.max.min(learned.size * 2), successes: 0 };
        }
    }
}
