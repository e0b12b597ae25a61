//! Velocity limits, prepared for display.

use crate::bundle::{Bundle, Cap, GroupBy, Limit};
use tally_domain::LimitId;

/// A limit of a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitSummary {
    /// Its id.
    pub id: LimitId,
    /// The budget of each limit bucket within the window, in accounting units.
    pub max: u128,
    /// Decimals of a whole unit; none when movements and requests are counted.
    pub decimals: Option<u8>,
    /// The window, in milliseconds.
    pub window_ms: u64,
    /// The limit's scope, as fields of `limits.toml` and their values.
    pub scope: Vec<(&'static str, String)>,
    /// The fields by which it counts separately.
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
        decimals: match limit.cap {
            Cap::Amount { decimals, .. } => Some(decimals),
            Cap::Count(_) => None,
        },
        window_ms: limit.window_ms,
        scope: limit.scope.fields().map(|(name, value)| (name, value.to_owned())).collect(),
        by: limit.by.iter().copied().map(GroupBy::as_str).collect(),
    }
}
