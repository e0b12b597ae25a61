//! Tracks each call's deadline and slot. No new work starts after the caller's deadline, here or at a peer. The slot is
//! freed when all work for the call has ended, not when the caller disconnects.
//!
//! A slot is the call's share of the node's concurrency limits, granted by `load`.

use futures_util::FutureExt as _;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Reason, Refusal};
use tokio::time::Instant;

tokio::task_local! {
    static CALL_CONTEXT: CallContext;
}

/// A call's deadline and slot, shared by every task that works for the call.
#[derive(Clone)]
struct CallContext {
    until: Instant,
    slot: Slot,
}

/// A call's slot. It is freed when the last reference is dropped.
pub type Slot = Arc<dyn Any + Send + Sync>;

/// Maximum duration of a call. Key generation takes longest, with up to 20 s of silence in each round.
pub const CALL_MAX: Duration = Duration::from_secs(120);

/// Maximum digits in a timeout, as gRPC specifies.
const DIGITS_MAX: usize = 8;

/// Runs `work` with the caller's deadline and slot.
pub fn run_until<T>(until: Instant, slot: Slot, work: impl Future<Output = T>) -> impl Future<Output = T> {
    CALL_CONTEXT.scope(CallContext { until, slot }, work)
}

/// Propagates the caller's deadline and slot to a separate task.
pub fn propagate<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    let background = || CallContext { until: Instant::now() + CALL_MAX, slot: Arc::new(()) };
    let context = CALL_CONTEXT.try_with(CallContext::clone).unwrap_or_else(|_| background());
    CALL_CONTEXT.scope(context, work)
}

/// Propagates only the caller's slot to a separate task. Use this for work that continues after the caller has left,
/// because it must finish or because the caller cannot know its duration.
pub fn hold_slot<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    let slot = CALL_CONTEXT.try_with(|context| context.slot.clone()).unwrap_or_else(|_| Arc::new(()));
    // An `async` block would have room for `work` twice.
    work.inspect(move |_| drop(slot))
}

/// Returns the time until the caller's deadline, or `None` for background work.
pub fn remaining() -> Option<Duration> {
    CALL_CONTEXT.try_with(|context| context.until.saturating_duration_since(Instant::now())).ok()
}

/// Whether the caller's deadline has passed.
fn has_passed() -> bool {
    remaining().is_some_and(|left| left.is_zero())
}

/// Fails if the caller's deadline has passed. Call this before starting new work.
///
/// # Errors
/// `DEADLINE`, although the caller is no longer waiting for it.
pub fn check() -> Result<(), Refusal> {
    if has_passed() { Err(Reason::Deadline.into()) } else { Ok(()) }
}

/// The caller's time-out as gRPC sends it: up to eight digits and a unit.
pub fn from_headers(headers: &http::HeaderMap) -> Duration {
    let timeout = headers.get("grpc-timeout").and_then(|value| value.to_str().ok()).and_then(parse);
    timeout.unwrap_or(CALL_MAX).min(CALL_MAX)
}

/// Parses the value of a `grpc-timeout` header.
pub(crate) fn parse(text: &str) -> Option<Duration> {
    let digits = text.get(..text.len().checked_sub(1)?)?;
    if digits.len() > DIGITS_MAX || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let n = digits.parse::<u64>().ok()?;
    match text.as_bytes().last()? {
        b'H' => Some(Duration::from_secs(n * 3_600)),
        b'M' => Some(Duration::from_secs(n * 60)),
        b'S' => Some(Duration::from_secs(n)),
        b'm' => Some(Duration::from_millis(n)),
        b'u' => Some(Duration::from_micros(n)),
        b'n' => Some(Duration::from_nanos(n)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_is_parsed_and_capped_at_the_maximum() {
        let of = |text: &str| {
            from_headers(&http::HeaderMap::from_iter([(
                http::header::HeaderName::from_static("grpc-timeout"),
                text.parse().unwrap(),
            )]))
        };
        assert_eq!(of("1S"), Duration::from_secs(1));
        assert_eq!(of("250m"), Duration::from_millis(250));
        assert_eq!(of("0n"), Duration::ZERO);
        for endless in ["99999999H", "123456789S", "", "S", "-1S", "1s", "1 S", "+1S"] {
            assert_eq!(of(endless), CALL_MAX, "{endless}");
        }
    }

    #[tokio::test]
    async fn deadline_propagates_to_spawned_tasks() {
        assert!(remaining().is_none() && check().is_ok());
        let hour = Duration::from_secs(3_600);
        let left = run_until(Instant::now() + hour, Arc::new(()), async {
            tokio::spawn(propagate(async { remaining() })).await.unwrap()
        });
        assert!(left.await.is_some_and(|left| left <= hour && left > hour / 2));
        let expired = run_until(Instant::now(), Arc::new(()), async {
            tokio::spawn(propagate(async { check() })).await.unwrap()
        });
        assert_eq!(expired.await.unwrap_err().reason, Reason::Deadline);
        let default = tokio::spawn(propagate(async { remaining() })).await.unwrap();
        assert!(default.is_some_and(|left| left <= CALL_MAX && left > CALL_MAX / 2));
    }
    #[tokio::test]
    async fn slot_is_held_until_its_spawned_work_finishes() {
        let slot: Slot = Arc::new(());
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        let mut begun = None;
        run_until(Instant::now(), slot.clone(), async { begun = Some(tokio::spawn(propagate(ended))) }).await;
        assert_eq!(Arc::strong_count(&slot), 2, "the caller has gone, its work has not");
        end.send(()).unwrap();
        begun.unwrap().await.unwrap().unwrap();
        assert_eq!(Arc::strong_count(&slot), 1);
    }
}
