//! Exact comparison and addition of amounts as decimal text, because no SQLite numeric type holds 256 bits.

use crate::error::ActivityError;
use ruint::aliases::U768;
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ToSql, ToSqlOutput, ValueRef};
use std::sync::LazyLock;
use tally_domain::decimal;

/// Maximum digits before and after the decimal point. 2^256 has 78 digits, and summing requests adds fewer than 20.
const WHOLE_DIGITS: usize = 99;
const FRACTION_DIGITS: usize = 78;

/// The most decimal places of a price in `prices.toml`.
const PRICE_DECIMALS: usize = 18;

fn power_of_ten(exponent: usize) -> U768 {
    U768::from(10_u8).pow(U768::from(exponent))
}

/// The digits before and after the point, without leading and trailing zeros.
fn parts(text: &str) -> Option<(&str, &str)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_number = !whole.is_empty() && whole.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit());
    let parts = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    Some(parts)
        .filter(|(whole, fraction)| is_number && whole.len() <= WHOLE_DIGITS && fraction.len() <= FRACTION_DIGITS)
}

/// Whether a decimal amount is above zero.
pub(crate) fn is_positive(text: &str) -> bool {
    text.contains(|digit| ('1'..='9').contains(&digit))
}

/// Encodes a decimal amount so that lexicographic order equals numeric order. Returns `None` for an invalid amount.
pub(crate) fn sortable(text: &str) -> Option<String> {
    parts(text).map(|(whole, fraction)| format!("{:02}{whole}{fraction}", whole.len()))
}

/// A sum in units of the last decimal place. Its 177 digits need 588 bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Sum(U768);

impl FromSql for Sum {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        U768::try_from_be_slice(value.as_blob()?).map(Self).ok_or(FromSqlError::InvalidType)
    }
}

impl ToSql for Sum {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(self.0.to_be_bytes::<{ U768::BYTES }>().into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>().into())
    }
}

impl Sum {
    pub(crate) fn of(amounts: &[String]) -> Result<Self, ActivityError> {
        let mut sum = Self::default();
        amounts.iter().try_for_each(|amount| sum.add(amount)).map(|()| sum)
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// Fails if the amount is not a decimal number, because skipping it would make the total wrong.
    pub(crate) fn add(&mut self, amount: &str) -> Result<(), ActivityError> {
        let (whole, fraction) = parts(amount).ok_or(ActivityError::InvalidAmount)?;
        let units = decimal::parse_units::<U768>(whole, fraction, FRACTION_DIGITS);
        self.0 = units.and_then(|units| self.0.checked_add(units)).ok_or(ActivityError::InvalidAmount)?;
        Ok(())
    }

    /// The value at a decimal price. `None` if that is no price, or if the product is too large.
    pub(crate) fn times(self, price: &str) -> Option<Self> {
        let (whole, fraction) = parts(price)?;
        let units = decimal::parse_units::<U768>(whole, fraction, PRICE_DECIMALS)?;
        Some(Self(self.0.checked_mul(units)?.div_ceil(power_of_ten(PRICE_DECIMALS))))
    }

    /// Rounds up, as limits do.
    pub(crate) fn rounded(self, decimals: usize) -> String {
        decimal::format_fixed(self.0.div_ceil(power_of_ten(FRACTION_DIGITS.saturating_sub(decimals))), decimals)
    }

    pub(crate) fn text(&self) -> String {
        static MODULUS: LazyLock<U768> = LazyLock::new(|| power_of_ten(WHOLE_DIGITS + FRACTION_DIGITS));
        decimal::format_trimmed(self.0 % *MODULUS, FRACTION_DIGITS)
    }
}
