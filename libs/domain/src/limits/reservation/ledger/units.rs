//! Sums of reserved units.

use super::VotedReservation;

/// A sum of units that may exceed a `u128`. Reservations made at different times reuse units, so their sum can exceed
/// the bucket's budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Units {
    low: u128,
    high: u64,
}

/// Returns the size of a request's largest reservation. The others do not count, because a request is signed once.
pub fn largest_reservation<'a>(reservations: impl IntoIterator<Item = &'a VotedReservation>) -> u128 {
    reservations.into_iter().map(VotedReservation::units).max().unwrap_or(0)
}

impl Units {
    /// The sum with these units added.
    #[must_use]
    pub fn plus(self, units: u128) -> Self {
        let (low, carried) = self.low.overflowing_add(units);
        Self { low, high: self.high.saturating_add(carried.into()) }
    }

    /// The sum without these units, which must be a part of it.
    #[must_use]
    pub fn minus(self, units: u128) -> Self {
        let (low, borrowed) = self.low.overflowing_sub(units);
        Self { low, high: self.high.saturating_sub(borrowed.into()) }
    }

    /// The sum as one number, or `u128::MAX` if it is larger.
    pub fn saturated(self) -> u128 {
        if self.high == 0 { self.low } else { u128::MAX }
    }

    /// Encodes the sum for the store.
    pub fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        let (high, low) = bytes.split_at_mut(8);
        high.copy_from_slice(&self.high.to_be_bytes());
        low.copy_from_slice(&self.low.to_be_bytes());
        bytes
    }

    /// Decodes the bytes of [`Units::to_bytes`].
    pub fn from_bytes(bytes: [u8; 24]) -> Self {
        let (high, low) = bytes.split_at(8);
        let number = |bytes: &[u8]| bytes.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte));
        Self { low: number(low), high: u64::try_from(number(high)).unwrap_or(u64::MAX) }
    }
}
