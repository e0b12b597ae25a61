//! `[load]`: how much work the node takes on at once.

use serde::Deserialize;

/// The slots of a node by default. On a few cores, more calls would only slow each other down.
pub const SLOTS_DEFAULT: usize = 32;

/// The largest factor by which the setting or distance multiplies the slots. Peers accept calls and sessions for this
/// many. It allows one client 300 signatures a second at 150 ms, and bounds the effect of peers that are slow on purpose.
pub const SLOTS_FACTOR_MAX: usize = 4;

/// `[load]`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Load {
    /// The number of requests that the node works on at once: 32 (the default), 64, 96 or 128. One client can use three
    /// quarters of them, so 96 callers need 128. Raise it on a machine with more than four cores, or if commits are
    /// slow. The metric `tally_calls_limit` shows the number in use.
    pub slots: Slots,
}

/// A number of slots.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "i64")]
pub struct Slots {
    factor: usize,
}

impl Slots {
    /// The multiple of the default.
    pub fn factor(self) -> usize {
        self.factor
    }

    /// The number itself.
    pub fn count(self) -> usize {
        self.factor * SLOTS_DEFAULT
    }
}

impl Default for Slots {
    fn default() -> Self {
        Self { factor: 1 }
    }
}

impl TryFrom<i64> for Slots {
    type Error = &'static str;

    fn try_from(count: i64) -> Result<Self, Self::Error> {
        let mut allowed = (1..=SLOTS_FACTOR_MAX).map(|factor| Self { factor });
        allowed.find(|slots| usize::try_from(count) == Ok(slots.count())).ok_or("`slots` must be 32, 64, 96 or 128")
    }
}
