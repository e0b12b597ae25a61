//! Exact comparison and addition of amounts as decimal text, because no SQLite numeric type holds 256 bits.

use crate::error::ActivityError;

/// Maximum digits before and after the decimal point. 2^256 has 78 digits, and summing requests adds fewer than 20.
const WHOLE_DIGITS: usize = 99;
const PLACES: usize = 78;

/// The digits before and after the point, without leading and trailing zeros.
fn parts(text: &str) -> Option<(&str, &str)> {
    let (whole, places) = text.split_once('.').unwrap_or((text, ""));
    let is_number = !whole.is_empty() && whole.bytes().chain(places.bytes()).all(|b| b.is_ascii_digit());
    let parts = (whole.trim_start_matches('0'), places.trim_end_matches('0'));
    Some(parts).filter(|(whole, places)| is_number && whole.len() <= WHOLE_DIGITS && places.len() <= PLACES)
}

/// A text that sorts as the amount does.
pub(crate) fn sortable(text: &str) -> Option<String> {
    parts(text).map(|(whole, places)| format!("{:02}{whole}{places}", whole.len()))
}

/// A sum: one digit for each place, the lowest first.
#[derive(Clone)]
pub(crate) struct Sum([u8; WHOLE_DIGITS + PLACES]);

impl Default for Sum {
    fn default() -> Self {
        Self([0; WHOLE_DIGITS + PLACES])
    }
}

impl Sum {
    /// Fails if the amount is not a decimal number, because skipping it would make the total wrong.
    pub(crate) fn add(&mut self, amount: &str) -> Result<(), ActivityError> {
        let (whole, places) = parts(amount).ok_or(ActivityError::InvalidAmount)?;
        let (mut digits, mut carry) = (whole.bytes().chain(places.bytes()).rev().map(|digit| digit - b'0'), 0);
        for place in self.0.iter_mut().skip(PLACES - places.len()) {
            let Some(more) = digits.next().or((carry > 0).then_some(0)) else { break };
            let sum = *place + more + carry;
            (*place, carry) = (sum % 10, sum / 10);
        }
        Ok(())
    }

    pub(crate) fn text(&self) -> String {
        let digits: String = self.0.iter().rev().map(|digit| char::from(b'0' + digit)).collect();
        let (whole, places) = digits.split_at_checked(WHOLE_DIGITS).unwrap_or_default();
        let whole = Some(whole.trim_start_matches('0')).filter(|whole| !whole.is_empty()).unwrap_or("0");
        format!("{whole}.{}", places.trim_end_matches('0')).trim_end_matches('.').to_owned()
    }
}
