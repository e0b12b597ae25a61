//! Exact conversion between decimal text and an unsigned integer that counts units of the last decimal place.
//!
//! Approvers sign text that contains this output, so it must not change.

use std::fmt::Display;
use std::str::FromStr;

/// Formats `units` with exactly `places` decimal places: 150 with two places is `1.50`.
pub fn format_fixed(units: impl Display, places: usize) -> String {
    let digits = units.to_string();
    let mut text = "0".repeat((places + 1).saturating_sub(digits.len())) + &digits;
    if places > 0 {
        text.insert(text.len() - places, '.');
    }
    text
}

/// Formats `units` without trailing zeros after the point: 150 with two places is `1.5`.
pub fn format_trimmed(units: impl Display, places: usize) -> String {
    let text = format_fixed(units, places);
    if places == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}

/// Converts the digits before and after the point to units with `places` decimal places. Returns `None` if they are
/// not digits, or if the result is fractional or overflows.
pub fn parse_units<T: FromStr>(whole: &str, fraction: &str, places: usize) -> Option<T> {
    let fraction = fraction.trim_end_matches('0');
    let digits = format!("{whole}{fraction}{}", "0".repeat(places.checked_sub(fraction.len())?));
    digits.parse().ok().filter(|_| digits.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_exact() {
        for (n, places, text) in [
            (0, 6, "0"),
            (1, 6, "0.000001"),
            (1_500_000, 6, "1.5"),
            (1_000_000, 6, "1"),
            (10_000_000, 6, "10"),
            (7, 0, "7"),
            (70, 0, "70"),
            (u128::MAX, 18, "340282366920938463463.374607431768211455"),
        ] {
            assert_eq!(format_trimmed(n, places), text);
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            assert_eq!(parse_units::<u128>(whole, fraction, places), Some(n));
        }
        assert_eq!(parse_units::<u128>("+1", "", 0), None);
    }
}
