//! Amounts of an asset.

use crate::decimal;
use ruint::aliases::U256;

/// An unsigned 256-bit amount in the asset's smallest unit, big-endian.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct Amount(pub [u8; 32]);

impl Amount {
    /// The largest amount of 256 bits.
    pub const MAX: Self = Self([0xff; 32]);

    /// Returns the amount if it fits in 128 bits.
    pub fn to_u128(self) -> Option<u128> {
        u128::try_from(self.to_u256()).ok()
    }

    /// Adds two amounts. A sum beyond 256 bits is [`Amount::MAX`].
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self(self.to_u256().saturating_add(other.to_u256()).to_be_bytes())
    }

    /// Converts units with `from` decimals to units with `to` decimals, rounding up. Returns `None` on overflow.
    pub fn rescale(self, from: u8, to: u8) -> Option<u128> {
        let units = self.to_u256();
        if units.is_zero() {
            return Some(0);
        }
        let factor = U256::from(10_u8).checked_pow(U256::from(from.abs_diff(to)));
        let scaled = if to >= from {
            units.checked_mul(factor?)?
        } else {
            // A divisor that overflows is greater than any amount.
            factor.map_or(U256::ONE, |divisor| units.div_ceil(divisor))
        };
        u128::try_from(scaled).ok()
    }

    /// Formats the amount in the asset's main unit (ETH rather than wei), with as many decimal places as it needs.
    pub fn format(self, decimals: u8) -> String {
        decimal::format_trimmed(self, decimals.into())
    }

    fn to_u256(self) -> U256 {
        U256::from_be_bytes(self.0)
    }
}

impl From<u128> for Amount {
    fn from(n: u128) -> Self {
        Self(U256::from(n).to_be_bytes())
    }
}

/// Writes decimal digits, without padding.
impl std::fmt::Display for Amount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.to_u256())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_print_in_decimal() {
        for n in [0, 1, 9, 10, 255, 256, 250_000_000, u128::MAX] {
            assert_eq!(Amount::from(n).to_string(), n.to_string());
        }
        let max = "115792089237316195423570985008687907853269984665640564039457584007913129639935";
        assert_eq!(Amount([0xff; 32]).to_string(), max);
    }

    #[test]
    fn rescaling_accepts_factors_beyond_256_bits() {
        assert_eq!(Amount::MAX.rescale(255, 0), Some(1));
        assert_eq!(Amount::from(0).rescale(255, 0), Some(0));
        assert_eq!(Amount::from(0).rescale(0, 255), Some(0));
        assert_eq!(Amount::from(1).rescale(0, 255), None);
    }
}
