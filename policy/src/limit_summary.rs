//! Velocity limits, prepared for display.

use crate::bundle::{Bundle, GroupBy, Limit};
use tally_domain::LimitId;

/// A limit of a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitSummary {
    /// Its id.
    pub id: LimitId,
    /// The budget of each limit bucket within the window, in the asset's smallest units or as a number of operations.
    pub max: u128,
    /// The asset's decimal places: with 6, a `max` of 1,500,000 means 1.5. `None` if the limit counts operations.
    pub decimals: Option<u8>,
    /// The window, in milliseconds.
    pub window_ms: u64,
    /// The limit's scope, as fields of `limits.toml` and their values.
    pub scope: Vec<(&'static str, String)>,
    /// The grouping fields. Each combination of their values has its own limit bucket.
    pub by: Vec<&'static str>,
}

impl Bundle {
    /// All limits, in the order of the file.
    pub fn limit_summaries(&self) -> Vec<LimitSummary> {
        self.limits.iter().map(summarize).collect()
    }
}

fn summarize(limit: &Limit) -> LimitSummary {
    LimitSummary {
        id: limit.id.clone(),
        max: limit.cap.units(),
        decimals: limit.cap.decimals(),
        window_ms: limit.window_ms,
        scope: limit.scope.fields().map(|(name, value)| (name, value.to_owned())).collect(),
        by: limit.by.iter().copied().map(GroupBy::as_str).collect(),
    }
}
