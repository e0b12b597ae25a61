//! The in-memory state of oblivious transfer (OT) checks (`tally_signer::checks`): interruption counts, the locks that
//! serialize checks, and the number of sessions that a shutdown must wait for.
//!
//! In threshold ECDSA, whether a peer's message passes the check can reveal one bit of this node's long-lived OT
//! secret, so each check lets a malicious peer test one guess. A failed check bans the peer. A check is interrupted if
//! the node stops before storing its verdict. Too many interruptions block the peer until the key has new shares.

use crate::state::keys::Keys;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_domain::{Epoch, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_ports::store::{INTERRUPTIONS_MAX, InterruptedCheck, Store, StoreError};
use tally_signer::checks::check_interruptions;
use tokio::sync::{OwnedMutexGuard, watch};

type Lock = Arc<tokio::sync::Mutex<()>>;

/// The state of this node's OT checks.
#[derive(Default)]
pub struct OtChecks {
    /// A count stays with its epoch, so a session that still holds the old share after a refresh stays blocked.
    counts: Mutex<BTreeMap<(KeyName, NodeName, Epoch), InterruptedCheck>>,
    locks: Mutex<BTreeMap<(KeyName, NodeName), Lock>>,
    /// Sessions whose checks have no verdict on the disk yet.
    open: watch::Sender<usize>,
    stopping: watch::Sender<bool>,
}

impl OtChecks {
    /// Reads the counts from the store, which holds those of each key's active epoch.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store, keys: &Keys) -> Result<Self, StoreError> {
        let entry = |row: InterruptedCheck| {
            let epoch = keys.get(&row.key)?.record.epoch;
            Some(((row.key.clone(), row.peer.clone(), epoch), row))
        };
        let counts = Mutex::new(store.interrupted_checks()?.into_iter().filter_map(entry).collect());
        Ok(Self { counts, ..Self::default() })
    }

    /// All counts with their epochs, ordered by key and peer.
    pub fn counts(&self) -> Vec<(Epoch, InterruptedCheck)> {
        let counts = self.counts.lock();
        counts.iter().map(|((_, _, epoch), row)| (*epoch, row.clone())).collect()
    }

    /// Refuses to check a peer's messages if the peer is blocked for these shares, or this node (`me`) is shutting
    /// down.
    ///
    /// # Errors
    /// `SIGNERS`.
    pub fn check_allowed(&self, key: &KeyName, epoch: Epoch, me: &NodeName, peer: &NodeName) -> Result<(), Refusal> {
        if *self.stopping.borrow() {
            return Err(shutting_down());
        }
        let counts = self.counts.lock();
        check_interruptions(counts.get(&(key.clone(), peer.clone(), epoch)).map_or(0, |row| row.count), key, me, peer)
    }

    /// Blocks a peer in memory, until this node restarts or the key has new shares.
    pub fn block(&self, key: &KeyName, epoch: Epoch, peer: &NodeName, now: UnixMillis) {
        let row = InterruptedCheck { key: key.clone(), peer: peer.clone(), count: INTERRUPTIONS_MAX, last_at: now };
        self.counts.lock().insert((key.clone(), peer.clone(), epoch), row);
    }

    /// Waits until no other check of these peers' messages runs for the key. Without this lock, a peer could make one
    /// guess in each of its open sessions before the first failure bans it.
    pub async fn lock(&self, key: &KeyName, peers: &[NodeName]) -> Vec<OwnedMutexGuard<()>> {
        let mut guards = Vec::new();
        // All sessions lock in the order of the names, so that none waits for another in a cycle.
        for peer in BTreeSet::from_iter(peers) {
            let pair = (key.clone(), peer.clone());
            let lock = self.locks.lock().entry(pair).or_default().clone();
            guards.push(lock.lock_owned().await);
        }
        guards
    }

    /// Registers a session that will run checks. A shutdown waits for the matching [`Self::close`].
    ///
    /// # Errors
    /// `SIGNERS` during a shutdown.
    pub fn open(&self) -> Result<(), Refusal> {
        // The session is counted first, so that a concurrent shutdown either sees it or is seen by it.
        self.open.send_modify(|open| *open += 1);
        if *self.stopping.borrow() {
            self.close();
            return Err(shutting_down());
        }
        Ok(())
    }

    /// Notes that a session has no verdict left to write.
    pub fn close(&self) {
        self.open.send_modify(|open| *open -= 1);
    }

    /// Refuses all further checks. Returns how many sessions are still open.
    pub fn stop(&self) -> usize {
        self.stopping.send_replace(true);
        *self.open.borrow()
    }

    /// Waits until a shutdown begins, and returns the refusal with which open sessions then end.
    pub async fn wait_for_shutdown(&self) -> Refusal {
        // Waiting cannot fail while `self` holds the sender.
        drop(self.stopping.subscribe().wait_for(|stopping| *stopping).await);
        shutting_down()
    }

    /// Waits until no session is open.
    pub async fn all_closed(&self) {
        drop(self.open.subscribe().wait_for(|open| *open == 0).await);
    }
}

/// The error during shutdown. It has the same reason code that a caller gets for a node that is already down.
fn shutting_down() -> Refusal {
    Refusal::new(Reason::Signers).with("detail", "a signer is shutting down")
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    fn key(name: &str) -> KeyName {
        KeyName::parse(name).unwrap()
    }

    fn node(name: &str) -> NodeName {
        NodeName::parse(name).unwrap()
    }

    #[test]
    fn one_check_runs_at_a_time_for_each_key_and_peer() {
        let checks = OtChecks::default();
        let lock = |key_name, peers: &[&str]| {
            checks.lock(&key(key_name), &peers.iter().copied().map(node).collect::<Vec<_>>()).now_or_never()
        };
        let running = lock("hot", &["c", "b"]).unwrap();
        assert!(lock("hot", &["b"]).is_none() && lock("hot", &["a", "c"]).is_none());
        assert!(lock("hot", &["a"]).is_some() && lock("cold", &["b"]).is_some());
        drop(running);
        assert!(lock("hot", &["b", "c"]).is_some());
    }

    #[test]
    fn a_block_covers_one_key_peer_and_epoch() {
        let checks = OtChecks::default();
        checks.block(&key("hot"), Epoch(1), &node("b"), UnixMillis(0));
        let allows =
            |key_name, epoch, peer| checks.check_allowed(&key(key_name), Epoch(epoch), &node("a"), &node(peer)).is_ok();
        assert!(!allows("hot", 1, "b"));
        assert!(allows("hot", 2, "b") && allows("hot", 1, "c") && allows("cold", 1, "b"));
    }

    #[test]
    fn a_shutdown_refuses_new_checks_and_waits_for_open_ones() {
        let checks = OtChecks::default();
        checks.open().unwrap();
        assert!(checks.wait_for_shutdown().now_or_never().is_none());
        assert_eq!(checks.stop(), 1);
        assert!(checks.wait_for_shutdown().now_or_never().is_some());
        assert!(checks.open().is_err() && checks.check_allowed(&key("hot"), Epoch(1), &node("a"), &node("b")).is_err());
        assert!(checks.all_closed().now_or_never().is_none());
        checks.close();
        assert!(checks.all_closed().now_or_never().is_some());
    }
}
