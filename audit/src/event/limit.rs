//! The usage of limits that is logged with a decision.

use tally_domain::{LimitId, LineId, UnixMillis};

/// How a line of a limit stood when a node decided about a request that is charged on it, as far as that node knew. It
/// explains the decision and proves nothing: votes and certificates prove the charges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineStood {
    /// The limit.
    pub limit: LimitId,
    /// Its line.
    pub line: LineId,
    /// Length of the line.
    pub max: u128,
    /// The window.
    pub window_ms: u64,
    /// The request's charge.
    pub amount: u128,
    /// The charges of other requests.
    pub taken: u128,
    /// Where there was no room: from when there was to be, if nothing else was taken.
    pub room_at: Option<UnixMillis>,
}
