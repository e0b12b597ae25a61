//! Compares a balance with the movements that the blocks have shown.

use super::json::text;
use alloy_primitives::{U256, U512};
use serde::{Deserialize, Serialize};

/// A share is computed in this many steps for each percent.
const STEPS_PER_PERCENT: u32 = 10_000;

/// What one block has added to a balance and taken from it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    #[serde(with = "text")]
    gained: U256,
    #[serde(with = "text")]
    lost: U256,
}

/// The changes of a balance that no flow explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    /// At least this much has left unseen.
    pub missing: U256,
    /// At least this much has arrived unseen.
    pub surplus: U256,
    /// The highest balance that the flows imply. A loss is measured against it.
    pub peak: U256,
}

impl Flow {
    /// Adds an amount that has arrived.
    pub fn gain(&mut self, amount: U256) {
        self.gained = self.gained.saturating_add(amount);
    }

    /// Adds an amount that has left.
    pub fn lose(&mut self, amount: U256) {
        self.lost = self.lost.saturating_add(amount);
    }

    /// Adds another flow of the same balance.
    pub fn include(&mut self, other: Self) {
        self.gain(other.gained);
        self.lose(other.lost);
    }

    /// Combines two accounts of the same block, each of which may have missed something.
    #[must_use]
    pub fn at_least(self, other: Self) -> Self {
        Self { gained: self.gained.max(other.gained), lost: self.lost.max(other.lost) }
    }

    /// By how much the balance has grown, or zero.
    pub fn net_gain(&self) -> U256 {
        self.gained.saturating_sub(self.lost)
    }
}

impl Comparison {
    /// `flows` are those between the two balances, in order. If `opening` is unknown, zero never overstates `missing`.
    pub fn new(opening: U256, flows: impl IntoIterator<Item = Flow>, closing: U256) -> Self {
        let mut expected = opening;
        let mut peak = opening;
        let mut overdrawn = U256::ZERO;
        for Flow { gained, lost } in flows {
            let available = expected.saturating_add(gained);
            // No balance is negative, so the excess had arrived unseen. It must not offset a later loss.
            overdrawn = overdrawn.saturating_add(lost.saturating_sub(available));
            expected = available.saturating_sub(lost);
            peak = peak.max(available);
        }
        let surplus = overdrawn.saturating_add(closing.saturating_sub(expected));
        Self { missing: expected.saturating_sub(closing), surplus, peak }
    }
}

/// `part` as a percentage of `whole`, rounded up to four decimals. It is at most 100.
pub fn percent(part: U256, whole: U256) -> f64 {
    if part >= whole {
        return 100.0;
    }
    let steps = (U512::from(part) * U512::from(100 * STEPS_PER_PERCENT)).div_ceil(U512::from(whole));
    f64::from(steps.saturating_to::<u32>()) / f64::from(STEPS_PER_PERCENT)
}
