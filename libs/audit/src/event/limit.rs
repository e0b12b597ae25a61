//! The usage of limits that is logged with a decision.

use tally_domain::{BucketId, LimitId, UnixMillis};

/// The usage of a limit bucket, as known to a node when it decided on a request charged to that bucket. It only
/// explains the decision. Votes and quorum certificates prove the charges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketSnapshot {
    pub limit: LimitId,
    pub bucket: BucketId,
    /// The bucket's total budget.
    pub max: u128,
    /// The length of the limit's time window, in milliseconds.
    pub window_ms: u64,
    /// The request's charge.
    pub amount: u128,
    /// The part of the budget that other requests have used.
    pub used: u128,
    /// If the budget was insufficient, the time when it would suffice, assuming no further charges.
    pub available_at: Option<UnixMillis>,
}
