//! Separate connections for calls that wait for seconds. A node accepts 100 calls on each connection, so such calls
//! would otherwise hold up signatures and liveness probes.
//!
//! A *lane* is one more connection to each node.

use crate::channel::Link;
use crate::error::ClientError;
use parking_lot::Mutex;
use std::sync::Arc;

/// The calls on one lane before another is opened. The rest of a connection's 100 is for their liveness probes.
const CALLS_PER_LANE: usize = 64;

/// Enough lanes for the 512 forwards that a node accepts from one client.
const LANES_MAX: usize = 8;

/// A lane's links. A call holds a clone, so the reference count is the lane's load.
pub(crate) type Lane = Arc<[Link]>;

/// The lanes of a client and its clones.
#[derive(Clone, Default)]
pub(crate) struct Lanes(Arc<Mutex<Vec<Lane>>>);

impl Lanes {
    /// Returns the first lane that has room. If there is none and no more may be opened, returns the least used one.
    pub(crate) fn take(&self, open: impl FnOnce() -> Result<Vec<Link>, ClientError>) -> Result<Lane, ClientError> {
        let mut lanes = self.0.lock();
        let with_room = lanes.iter().find(|lane| Arc::strong_count(lane) <= CALLS_PER_LANE);
        let least_used =
            || lanes.iter().min_by_key(|lane| Arc::strong_count(lane)).filter(|_| lanes.len() == LANES_MAX);
        if let Some(lane) = with_room.or_else(least_used) {
            return Ok(lane.clone());
        }
        let lane: Lane = open()?.into();
        lanes.push(lane.clone());
        Ok(lane)
    }

    /// Makes later calls open new lanes. The old ones close when their calls have ended.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}
