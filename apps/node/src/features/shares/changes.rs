//! Tracks the changes of shares that are in progress, and the keys that need follow-up work.
//!
//! A change of shares is a refresh, repair or reshare. Its last step collects votes and switches to the new epoch. The
//! follow-up work, such as erasing old shares, is done by `cleanup`.

use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Epoch, KeyName, NodeName, RequestId};
use tokio::time::Instant;

/// The in-memory state of key epochs.
#[derive(Default)]
pub struct Epochs {
    /// Serializes epoch switches, so that memory is updated in the same order as the disk.
    pub switch_lock: tokio::sync::Mutex<()>,
    key_locks: Mutex<HashMap<KeyName, Arc<tokio::sync::Mutex<()>>>>,
    /// For each key, when its follow-up work is due, and the highest epoch that a peer has claimed.
    due: Mutex<BTreeMap<KeyName, (Instant, Option<Epoch>)>>,
    /// This node's last vote for each key, and when it was first given.
    last_vote: Mutex<HashMap<KeyName, (VotedChange, Instant)>>,
    leading: Mutex<HashSet<(KeyName, RequestId)>>,
}

#[derive(Clone, PartialEq, Eq)]
pub struct VotedChange {
    pub request: RequestId,
    /// The epoch that it starts from.
    pub from: Epoch,
    /// The epoch of the new shares.
    pub to: Epoch,
    /// The leader that received the vote.
    pub leader: NodeName,
}

/// A guard. Until it is dropped, this node reports that it leads the last step of a change.
pub struct LeaderGuard<'a>(&'a Epochs, (KeyName, RequestId));

impl Drop for LeaderGuard<'_> {
    fn drop(&mut self) {
        self.0.leading.lock().remove(&self.1);
    }
}

impl Epochs {
    /// Begins to lead the last step of a change.
    pub fn lead(&self, key: &KeyName, request: RequestId) -> LeaderGuard<'_> {
        self.leading.lock().insert((key.clone(), request));
        LeaderGuard(self, (key.clone(), request))
    }

    /// Whether this node is currently leading the last step of this change.
    pub fn is_leading(&self, key: &KeyName, request: RequestId) -> bool {
        self.leading.lock().contains(&(key.clone(), request))
    }

    /// Records a vote. Repeating the same vote does not reset its age.
    pub fn record_vote(&self, key: &KeyName, change: VotedChange) {
        let mut last_votes = self.last_vote.lock();
        if last_votes.get(key).is_none_or(|(previous, _)| *previous != change) {
            last_votes.insert(key.clone(), (change, Instant::now()));
        }
    }

    /// Returns this node's last vote for a key, if it is no older than `within`.
    pub fn last_vote(&self, key: &KeyName, within: Duration) -> Option<VotedChange> {
        let last_votes = self.last_vote.lock();
        last_votes.get(key).filter(|(_, at)| at.elapsed() <= within).map(|(change, _)| change.clone())
    }

    /// Returns the per-key lock for sessions, votes and the destruction of sealing keys. Two attempts at one epoch
    /// share a sealing key, so these must not overlap.
    pub fn key_lock(&self, key: &KeyName) -> Arc<tokio::sync::Mutex<()>> {
        self.key_locks.lock().entry(key.clone()).or_default().clone()
    }

    /// Schedules follow-up work on a key after a delay. The epoch, if any, is one that a peer reports having.
    pub fn schedule(&self, key: &KeyName, after: Duration, reported_epoch: Option<Epoch>) {
        let at = Instant::now() + after;
        let mut due = self.due.lock();
        let entry = due.entry(key.clone()).or_insert((at, reported_epoch));
        *entry = (entry.0.min(at), entry.1.max(reported_epoch));
    }

    /// Removes and returns the keys that are due.
    pub fn take_due(&self) -> Vec<(KeyName, Option<Epoch>)> {
        let mut due = self.due.lock();
        let now = Instant::now();
        due.extract_if(.., |_, (at, _)| *at <= now).map(|(key, (_, reported_epoch))| (key, reported_epoch)).collect()
    }
}
