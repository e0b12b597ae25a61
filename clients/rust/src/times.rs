//! Timeouts for the client's calls.

use crate::pulse::Patience;
use std::time::Duration;

/// The timeouts of a call: per attempt, in total, and for failing over from a hung node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) attempt: Duration,
    pub(crate) total: Duration,
    pub(crate) patience: Patience,
}

impl Limits {
    pub(crate) const fn of(attempt_s: u64, total_s: u64, patience: Patience) -> Self {
        Self { attempt: Duration::from_secs(attempt_s), total: Duration::from_secs(total_s), patience }
    }
}

/// Signing takes milliseconds, but a hung signer costs the leader a session timeout.
pub(crate) const SIGN: Limits = Limits::of(20, 45, Patience::USUAL);

/// Key generation is five rounds of heavy arithmetic at all nodes, and a disk write at each.
pub(crate) const CREATE_KEY: Limits = Limits::of(90, 120, Patience::LONG);

/// A freeze takes one disk write, and at most half a second to notify the other nodes.
pub(crate) const FREEZE: Limits = Limits::of(15, 45, Patience::URGENT);

/// To lift a freeze, or to change the policy, takes two calls to each node.
pub(crate) const LIFT: Limits = Limits::of(15, 45, Patience::USUAL);

/// A read touches one node's own state.
pub(crate) const READ: Limits = Limits::of(5, 15, Patience::USUAL);
