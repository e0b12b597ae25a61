//! Exact comparison and addition of amounts as decimal text, because no SQLite numeric type holds 256 bits.

use crate::error::ActivityError;
use ruint::aliases::U768;
use tally_domain::decimal;

/// Maximum digits before and after the decimal point. 2^256 has 78 digits, and summing requests adds fewer than 20.
const WHOLE_DIGITS: usize = 99;
const FRACTION_DIGITS: usize = 78;

/// The digits before and after the point, without leading and trailing zeros.
fn parts(text: &str) -> Option<(&str, &str)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_number = !whole.is_empty() && whole.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit());
    let parts = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    Some(parts)
        .filter(|(whole, fraction)| is_number && whole.len() <= WHOLE_DIGITS && fraction.len() <= FRACTION_DIGITS)
}

/// Encodes a decimal amount so that lexicographic order equals numeric order. Returns `None` for an invalid amount.
pub(crate) fn sortable(text: &str) -> Option<String> {
    parts(text).map(|(whole, fraction)| format!("{:02}{whole}{fraction}", whole.len()))
}

/// A sum in units of the last decimal place. Its 177 digits need 588 bits.
#[derive(Clone, Default)]
pub(crate) struct Sum(U768);

impl Sum {
    /// Fails if the amount is not a decimal number, because skipping it would make the total wrong.
    pub(crate) fn add(&mut self, amount: &str) -> Result<(), ActivityError> {
        let (whole, fraction) = parts(amount).ok_or(ActivityError::InvalidAmount)?;
        let units = decimal::parse_units::<U768>(whole, fraction, FRACTION_DIGITS);
        self.0 = units.and_then(|units| self.0.checked_add(units)).ok_or(ActivityError::InvalidAmount)?;
        Ok(())
    }

    pub(crate) fn text(&self) -> String {
        let modulus = U768::from(10_u8).pow(U768::from(WHOLE_DIGITS + FRACTION_DIGITS));
        decimal::format_trimmed(self.0 % modulus, FRACTION_DIGITS)
    }
}
