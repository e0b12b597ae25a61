//! Bounds the time of a signing call, and the number of long requests that a node leads concurrently. The number of
//! signatures is known only once the request is decoded, so the limit is extended then.

use crate::net::deadline::CALL_MAX;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Intent, Reason, Refusal};
use tally_signer::size;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Longest time for a call about a small request with one signature, all attempts included.
const SIGN_DEADLINE: Duration = Duration::from_secs(20);

/// Maximum number of long requests that a node leads concurrently. Each keeps a core busy on every signer, so more
/// would only make all of them miss their deadlines.
const LONG_REQUESTS_MAX: usize = 2;

/// The places for the long requests that this node leads.
pub(super) struct LongRequests(Arc<Semaphore>);

impl Default for LongRequests {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(LONG_REQUESTS_MAX)))
    }
}

#[derive(Default)]
pub(super) struct TimeLimit(Mutex<Extension>);

#[derive(Default)]
struct Extension {
    time: Duration,
    place: Option<OwnedSemaphorePermit>,
}

impl TimeLimit {
    /// Extends the limit for a permitted request with this many signatures.
    pub(super) fn extend(&self, signatures: usize) {
        self.0.lock().time = size::extra_signing_time(signatures);
    }

    /// Like [`TimeLimit::extend`], for a threshold key. A long request also takes a place until the call ends.
    ///
    /// # Errors
    /// `OVERLOADED` if the request is long and all places are taken.
    pub(super) fn admit(&self, long_requests: &LongRequests, signatures: usize) -> Result<(), Refusal> {
        self.extend(signatures);
        let mut extension = self.0.lock();
        if size::is_long(signatures) && extension.place.is_none() {
            let overloaded = |_| {
                let detail = format!(
                    "this node already leads {LONG_REQUESTS_MAX} requests with many signatures; retry when one has \
                     ended, or at another node"
                );
                Refusal::new(Reason::Overloaded).with("detail", detail)
            };
            extension.place = Some(long_requests.0.clone().try_acquire_owned().map_err(overloaded)?);
        }
        Ok(())
    }

    /// Runs `work` until `end`, plus any extension that it is granted meanwhile.
    ///
    /// # Errors
    /// `DEADLINE`; those of `work`.
    pub(super) async fn run<T>(
        &self,
        end: Instant,
        work: impl Future<Output = Result<T, Refusal>> + Unpin,
    ) -> Result<T, Refusal> {
        let mut work = work;
        let mut granted = Duration::ZERO;
        loop {
            if let Ok(outcome) = timeout_at(end + granted, &mut work).await {
                return outcome;
            }
            let time = self.0.lock().time;
            if time <= granted {
                return Err(Reason::Deadline.into());
            }
            granted = time;
        }
    }
}

/// The end of a call that begins now, before any extension. A retry of a large request may have to wait for the first
/// call's session, so it gets as long as any caller can wait.
pub(super) fn initial_end(intent: &Intent) -> Instant {
    Instant::now() + if size::is_large(intent) { CALL_MAX } else { SIGN_DEADLINE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_leads_few_long_requests_and_any_number_of_others() {
        let places = LongRequests::default();
        let mut calls: Vec<_> = (0..LONG_REQUESTS_MAX).map(|_| TimeLimit::default()).collect();
        // A call that decides again keeps its place.
        calls.iter().chain(&calls).for_each(|call| call.admit(&places, 101).unwrap());
        assert_eq!(TimeLimit::default().admit(&places, 101).unwrap_err().reason, Reason::Overloaded);
        TimeLimit::default().admit(&places, 100).unwrap();
        calls.pop();
        TimeLimit::default().admit(&places, 101).unwrap();
    }
}
