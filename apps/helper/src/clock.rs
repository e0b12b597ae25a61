//! The clock: system time, plus an offset that tests can set.

use std::time::{SystemTime, UNIX_EPOCH};
use tally_domain::UnixMillis;

pub fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    UnixMillis(now.saturating_add_signed(offset_ms()))
}

/// `TALLY_TEST_CLOCK_OFFSET_MS`: lets a test shift the clock of a node and its helpers. Only in debug builds.
#[cfg(debug_assertions)]
fn offset_ms() -> i64 {
    static OFFSET: std::sync::OnceLock<i64> = std::sync::OnceLock::new();
    let read = || std::env::var("TALLY_TEST_CLOCK_OFFSET_MS").ok()?.parse().ok();
    *OFFSET.get_or_init(|| read().unwrap_or_default())
}

/// Release builds always use the machine's clock.
#[cfg(not(debug_assertions))]
fn offset_ms() -> i64 {
    0
}
