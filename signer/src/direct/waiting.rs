//! The attempts in which this node has voted as a member, and that wait for their leader's second call.
//!
//! An entry holds no lock and has no task. Dropping it has the same effect as a crash after the vote: the presignature
//! is gone, and the node abandons the attempt when a leader asks about the request.

use super::SignersAgreed;
use crate::sign_session::SignInputs;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use tally_domain::{Digest, NodeName, UnixMillis};

/// How long an attempt waits. Its leader waits at most five seconds for the other voters.
const LIFETIME_MS: u64 = 10_000;

/// Maximum number of attempts for one leader, which is more than a node leads at a time. Beyond it, the oldest is
/// dropped.
const PER_LEADER_MAX: usize = 1_024;

/// An attempt between its two calls.
pub(crate) struct WaitingAttempt {
    pub(crate) inputs: SignInputs,
    pub(crate) votes: SignersAgreed,
    pub(crate) voted_at: UnixMillis,
}

impl WaitingAttempt {
    /// An attempt from the future, as seen after the clock is set back, has expired too.
    fn is_fresh(&self, now: UnixMillis) -> bool {
        now.0.checked_sub(self.voted_at.0).is_some_and(|age| age < LIFETIME_MS)
    }
}

/// The waiting attempts of each leader, the oldest first.
#[derive(Default)]
pub(crate) struct WaitingAttempts(Mutex<BTreeMap<NodeName, VecDeque<Box<WaitingAttempt>>>>);

impl WaitingAttempts {
    pub(crate) fn insert(&self, attempt: Box<WaitingAttempt>) {
        let mut leaders = self.0.lock();
        let attempts = leaders.entry(attempt.inputs.leader.clone()).or_default();
        if attempts.len() >= PER_LEADER_MAX {
            attempts.pop_front();
        }
        attempts.push_back(attempt);
    }

    /// Removes the attempt that uses a presignature. Only its own leader can continue it, and only once.
    pub(crate) fn take(&self, leader: &NodeName, binding: Digest, now: UnixMillis) -> Option<Box<WaitingAttempt>> {
        let mut leaders = self.0.lock();
        let attempts = leaders.get_mut(leader)?;
        let index = attempts.iter().position(|attempt| attempt.votes.ballot.body().nonce_binding == binding)?;
        attempts.remove(index).filter(|attempt| attempt.is_fresh(now))
    }

    /// Erases the presignatures of expired attempts, and their references to key shares.
    pub(crate) fn drop_expired(&self, now: UnixMillis) {
        self.0.lock().retain(|_, attempts| {
            attempts.retain(|attempt| attempt.is_fresh(now));
            !attempts.is_empty()
        });
    }
}
