//! Velocity limits, prepared for display.

use crate::bundle::{Bundle, By, Limit, Most};
use tally_domain::LimitId;

/// A limit of a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitShown {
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
    pub fn limits_shown(&self) -> Vec<LimitShown> {
        self.limits.iter().map(shown).collect()
    }
}

fn shown(limit: &Limit) -> LimitShown {
    LimitShown {
        id: limit.id.clone(),
        max: limit.most.units(),
        decimals: match limit.most {
            Most::Amount { decimals, .. } => Some(decimals),
            Most::Count(_) => None,
        },
        window_ms: limit.window_ms,
        scope: limit.scope.fields().map(|(name, value)| (name, value.to_owned())).collect(),
        by: limit.by.iter().copied().map(By::as_str).collect(),
    }
}
