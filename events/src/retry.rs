//! When a sink that has failed is tried again.
//!
//! Events leave in order, so a sink has one delivery to repeat, not one for each event. That allows more tries than the
//! example of Standard Webhooks has, and a receiver that was away for a minute is served again in seconds.

use tally_domain::UnixMillis;

/// Shortest and longest pause.
const PAUSE_MIN_MS: u64 = 1_000;
const PAUSE_MAX_MS: u64 = 60 * 60 * 1_000;

/// The pause is this part of the time that the sink has failed, so pauses grow exponentially.
const PAUSE_DIVISOR: u64 = 4;

/// Longest `Retry-After` that is obeyed.
const ASKED_MAX_MS: u64 = 24 * PAUSE_MAX_MS;

/// After so long without a success a sink is dead: a long weekend does not suffice.
pub const DEAD_AFTER_MS: u64 = 5 * 24 * PAUSE_MAX_MS;

/// The time of the next try; `None` when the sink is dead. `asked_ms` is how long the receiver has asked to wait, and
/// `chance` adds up to a tenth, so that the nodes of a cluster do not come back together.
pub fn next_try(failing_since: UnixMillis, now: UnixMillis, asked_ms: u64, chance: u64) -> Option<UnixMillis> {
    let failed_ms = now.0.saturating_sub(failing_since.0);
    let pause = (failed_ms / PAUSE_DIVISOR).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS).max(asked_ms.min(ASKED_MAX_MS));
    (failed_ms < DEAD_AFTER_MS).then(|| now.plus(pause + chance % (pause / 10)))
}
