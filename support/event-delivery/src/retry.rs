//! The retry schedule for a failing sink.
//!
//! Events are sent in order, so a sink retries one delivery rather than one per event. That allows more retries than
//! the example schedule in Standard Webhooks. Delivery to a receiver that was unreachable for a minute resumes within
//! seconds.

use tally_domain::UnixMillis;

/// Shortest and longest pause.
const PAUSE_MIN_MS: u64 = 1_000;
const PAUSE_MAX_MS: u64 = 60 * 60 * 1_000;

/// The pause is the duration of the outage divided by this, so pauses grow exponentially.
const PAUSE_DIVISOR: u64 = 4;

/// Longest `Retry-After` that is obeyed.
const RETRY_AFTER_MAX_MS: u64 = 24 * PAUSE_MAX_MS;

/// A sink is considered dead after this long without a success. The period outlasts a long weekend.
pub const DEAD_AFTER_MS: u64 = 5 * 24 * PAUSE_MAX_MS;

/// Returns the time of the next retry, or `None` if the sink is dead. `retry_after_ms` is the delay that the receiver
/// requested. `jitter` adds up to 10% of jitter, so that the nodes of a cluster do not retry together.
pub fn next_try(failing_since: UnixMillis, now: UnixMillis, retry_after_ms: u64, jitter: u64) -> Option<UnixMillis> {
    let failed_ms = now.0.saturating_sub(failing_since.0);
    let pause =
        (failed_ms / PAUSE_DIVISOR).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS).max(retry_after_ms.min(RETRY_AFTER_MAX_MS));
    (failed_ms < DEAD_AFTER_MS).then(|| now.plus(pause + jitter % (pause / 10)))
}
