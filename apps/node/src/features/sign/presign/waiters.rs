//! Lets requests on a busy node wait for the running refill of an empty ECDSA pool.
//!
//! Without a presignature, a request runs a session, which does the same arithmetic with more messages and writes. Many
//! such sessions also take the processors from the refill, so the pool would stay empty for as long as the load lasts.

use parking_lot::Mutex;
use std::time::Duration;
use tally_domain::KeyName;
use tokio::sync::watch;

/// The longest wait. A refill between near nodes takes a fraction of this, and a hung one must not hold up requests.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(1);

/// A request waits only if at least this many others are in progress or waiting. With fewer, its session is faster.
const OTHER_REQUESTS_MIN: usize = 3;

/// The processors that a refill and the signatures that use it keep busy.
const REFILL_PROCESSORS: usize = 2;

/// The sessions that keep one further processor busy. They raise throughput, so requests wait only beyond them.
const SESSIONS_PER_PROCESSOR: usize = 3;

/// How busy a node is.
#[derive(Clone, Copy)]
pub(super) struct Activity {
    /// The requests in progress, without those that wait for the refill.
    pub(super) requests: usize,
    /// The open sessions, including the refill's.
    pub(super) sessions: usize,
}

/// The refill for which requests may wait, if one is running.
pub struct RefillWaiters {
    /// The sessions for which this machine has processors to spare.
    spare_sessions: usize,
    refill: Mutex<Option<Refill>>,
}

struct Refill {
    key: KeyName,
    count: usize,
    /// Each waiting request holds a receiver, and wakes when this sender is dropped.
    waiters: watch::Sender<()>,
}

/// Wakes the waiting requests when it is dropped, whether or not the refill has succeeded.
pub(super) struct RefillGuard<'a>(&'a RefillWaiters);

impl RefillWaiters {
    /// Starts without a refill, on a machine with this many processors.
    pub fn new(processors: usize) -> Self {
        let spare_sessions = processors.saturating_sub(REFILL_PROCESSORS) * SESSIONS_PER_PROCESSOR;
        Self { spare_sessions, refill: Mutex::default() }
    }

    /// Announces a refill that makes `count` presignatures.
    pub(super) fn begin(&self, key: &KeyName, count: usize) -> RefillGuard<'_> {
        *self.refill.lock() = Some(Refill { key: key.clone(), count, waiters: watch::Sender::default() });
        RefillGuard(self)
    }

    pub(super) fn is_running(&self, key: &KeyName) -> bool {
        self.refill.lock().as_ref().is_some_and(|refill| refill.key == *key)
    }

    /// Admits a request to wait, if the node is busy and the refill has a presignature left for it. The receiver closes
    /// when the refill ends.
    pub(super) fn admit(&self, key: &KeyName, activity: Activity) -> Option<watch::Receiver<()>> {
        let refill = self.refill.lock();
        let refill = refill.as_ref().filter(|refill| refill.key == *key)?;
        let waiting = refill.waiters.receiver_count();
        let is_busy = activity.requests + waiting >= OTHER_REQUESTS_MIN && activity.sessions > self.spare_sessions;
        (is_busy && waiting < refill.count).then(|| refill.waiters.subscribe())
    }
}

impl Drop for RefillGuard<'_> {
    fn drop(&mut self) {
        *self.0.refill.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUSY: Activity = Activity { requests: OTHER_REQUESTS_MIN, sessions: 1 };

    fn key(name: &str) -> KeyName {
        KeyName::parse(name).unwrap()
    }

    #[test]
    fn as_many_requests_wait_as_the_refill_serves_and_all_wake_at_its_end() {
        let waiters = RefillWaiters::new(2);
        let hot = key("hot");
        assert!(waiters.admit(&hot, BUSY).is_none(), "no refill is running");
        let refill = waiters.begin(&hot, 4);
        assert!(waiters.admit(&key("cold"), BUSY).is_none());
        let mut waiting: Vec<_> = (0..9).map_while(|_| waiters.admit(&hot, BUSY)).collect();
        assert_eq!(waiting.len(), 4);
        waiting.pop();
        // Waiting requests count as load, so the last caller of a wave does not start a session.
        waiting.push(waiters.admit(&hot, Activity { requests: 0, ..BUSY }).unwrap());
        assert!(waiting.iter().all(|receiver| receiver.has_changed().is_ok()));
        drop(refill);
        assert!(waiting.iter().all(|receiver| receiver.has_changed().is_err()) && !waiters.is_running(&hot));
    }

    #[test]
    fn no_request_waits_while_a_session_would_be_faster() {
        let waiters = RefillWaiters::new(4);
        let hot = key("hot");
        let _refill = waiters.begin(&hot, 24);
        let waits = |requests, sessions| waiters.admit(&hot, Activity { requests, sessions }).is_some();
        assert!(waits(16, 7));
        assert!(!waits(16, 6), "a processor is free");
        assert!(!waits(OTHER_REQUESTS_MIN - 1, 7), "few callers");
    }
}
