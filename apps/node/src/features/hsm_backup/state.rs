//! Tracks the backups of keys in this node's HSM, and the requests that wait for them.

use crate::clock::now;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_domain::{KeyName, UnixMillis};
use tokio::sync::{Notify, oneshot};

/// A request that waits for a key's backup. Dropping the sender tells it that the backup has failed.
pub type Waiter = (KeyName, oneshot::Sender<()>);

/// The state shared between requests and the backup task.
#[derive(Default)]
pub struct HsmBackups {
    waiting: Mutex<Vec<Waiter>>,
    complete_at: AtomicU64,
    /// Whether this machine has each active key of this node. Only a restore changes that, while the node is stopped.
    pub(super) is_present: Mutex<HashMap<KeyName, bool>>,
    pub wake: Notify,
}

impl HsmBackups {
    /// Returns a receiver that completes when the backup directory has all of the key's currently stored data.
    pub fn wait(&self, key: &KeyName) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.lock().push((key.clone(), sender));
        self.wake.notify_one();
        receiver
    }

    /// Takes the requests that have begun to wait.
    pub fn take_waiting(&self) -> Vec<Waiter> {
        std::mem::take(&mut self.waiting.lock())
    }

    /// Records that the backup directory has every change before this time.
    pub fn record_complete(&self, at: UnixMillis) {
        self.complete_at.store(at.0, Ordering::Relaxed);
    }

    /// Returns the backup lag: the milliseconds of changes that the backup directory may lack, capped at the node's
    /// uptime.
    pub fn lag_ms(&self, started_at: UnixMillis) -> u64 {
        now().0.saturating_sub(self.complete_at.load(Ordering::Relaxed).max(started_at.0))
    }
}
