//! The one way in which tests wait: poll a condition until it holds. No test sleeps for a fixed time and hopes.

use std::time::{Duration, Instant};

/// The timeout of every wait. No test relies on this value, which only turns a hang into a failure. The slowest
/// background action of a node is a second takeover of a request, after twenty seconds.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The first pause between two polls. Most conditions hold almost immediately.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause between two polls, so that long waits leave the processors to the nodes.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Polls `probe` until it returns a value. `description` completes the sentence "timed out waiting until ...".
pub async fn wait_for<T>(description: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let mut pauses = pauses(description);
    loop {
        match probe().await {
            Some(found) => return found,
            None => tokio::time::sleep(pauses()).await,
        }
    }
}

/// [`wait_for`] for a condition without a value.
pub async fn wait_until(description: &str, mut holds: impl AsyncFnMut() -> bool) {
    wait_for(description, async || holds().await.then_some(())).await;
}

/// [`wait_for`] outside an asynchronous function.
pub fn wait_blocking<T>(description: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let mut pauses = pauses(description);
    loop {
        match probe() {
            Some(found) => return found,
            None => std::thread::sleep(pauses()),
        }
    }
}

/// Each call returns the next pause, or fails the test when the time is up.
fn pauses(description: &str) -> impl FnMut() -> Duration {
    let start = Instant::now();
    move || {
        assert!(start.elapsed() < WAIT_MAX, "timed out after {WAIT_MAX:?} waiting until {description}");
        (start.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}
