//! Converts amounts from an asset's smallest units (wei, cents) to whole units (ETH, EUR) for rules. An amount in whole
//! units may have a fraction, as in 1.5 ETH. The conversion uses exact 256-bit arithmetic, and rounds up to the 4
//! places that Cedar's `decimal` has.

use tally_domain::decimal;
use tally_domain::facts::Amount;

/// Places after the point of Cedar's `decimal`.
const PLACES: u8 = 4;

/// Most decimals an asset can have: 10^77 is the largest power of ten in 256 bits.
pub(crate) const DECIMALS_MAX: u8 = 77;

/// The amount in whole units as Cedar writes a `decimal`, rounded up. None when it is more than a `decimal` can hold.
pub(crate) fn whole_units(amount: &Amount, decimals: u8) -> Option<String> {
    let scaled = ten_thousandths(amount, decimals)?;
    Some(decimal::format_fixed(scaled, PLACES.into()))
}

/// The same number as Cedar's `decimal` holds it: an `i64` that counts ten-thousandths.
pub(crate) fn ten_thousandths(amount: &Amount, decimals: u8) -> Option<i64> {
    i64::try_from(amount.rescale(decimals, PLACES)?).ok()
}

/// Parses any text that Cedar accepts as a `decimal` into ten-thousandths.
pub(crate) fn parse_decimal(text: &str) -> Option<i64> {
    let (whole, part) = text.split_once('.').filter(|(_, part)| part.len() <= PLACES.into())?;
    format!("{whole}{part:0<4}").parse().ok()
}

/// The largest number that Cedar's `decimal` holds. It stands for an unlimited amount, such as that of an unlimited
/// allowance.
pub(crate) const DECIMAL_MAX: &str = "922337203685477.5807";

#[cfg(test)]
mod tests {
    use super::*;

    fn units(n: u128, decimals: u8) -> Option<String> {
        let mut bytes = [0; 32];
        bytes[16..].copy_from_slice(&n.to_be_bytes());
        whole_units(&Amount(bytes), decimals)
    }

    #[test]
    fn amounts_are_rounded_up_to_four_places() {
        for (n, decimals, text) in [
            (0, 18, "0.0000"),
            (1, 18, "0.0001"),
            (1_000_000_000, 6, "1000.0000"),
            (1_000_000_010, 6, "1000.0001"),
            (1_000_000_100, 6, "1000.0001"),
            (1_000_000_101, 6, "1000.0002"),
            (7, 0, "7.0000"),
            (7, 3, "0.0070"),
            (7, 4, "0.0007"),
            (u128::MAX, 77, "0.0001"),
        ] {
            assert_eq!(units(n, decimals).as_deref(), Some(text), "{n} with {decimals} decimals");
        }
    }

    #[test]
    fn decimal_overflow_returns_none() {
        let max = i64::MAX as u128;
        assert_eq!(units(max, 4).as_deref(), Some("922337203685477.5807"));
        assert_eq!(units(max + 1, 4), None);
        assert_eq!(units(max * 100, 6).as_deref(), Some("922337203685477.5807"));
        assert_eq!(units(max * 100 + 1, 6), None);
        assert_eq!(units(u128::MAX, 0), None);
        assert_eq!(whole_units(&Amount([0xff; 32]), 18), None);
        // 2^256 - 1 with 77 decimals is 1.157920892..
        assert_eq!(whole_units(&Amount([0xff; 32]), 77).as_deref(), Some("1.1580"));
    }
}
