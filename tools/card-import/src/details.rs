//! Reads a card's details from the cells of a row: its expiry date, holder name and scheme transaction ID.

use super::cells::{self, PanCell};
use super::line_error::LineError;
use super::names::Role;
use tally_tokenization::Pan;
use tally_tokenization::card::{CardDetails, CardExpiry, CardRecord};
use zeroize::Zeroizing;

/// The text in the column with a role. `None` if there is no such column.
pub type Text = Result<Option<Zeroizing<String>>, LineError>;

/// Reads the details of the card with this number.
///
/// # Errors
/// [`LineError`] if a node would refuse them.
pub fn read(text: impl Fn(Role) -> Text, number: &PanCell) -> Result<CardDetails, LineError> {
    let [date, month, year, holder, transaction_id] =
        Role::DETAILS.map(|role| text(role).map(|text| text.filter(|text| !text.trim().is_empty())));
    let holder = holder?;
    let transaction_id = transaction_id?;
    if [&holder, &transaction_id].into_iter().flatten().any(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
        return Err(LineError::Encoding);
    }
    if transaction_id.as_ref().is_some_and(|id| cells::is_scientific_id(id)) {
        return Err(LineError::TransactionIdTruncated);
    }
    let expiry = match (date?, month?, year?) {
        (None, None, None) => None,
        (Some(date), None, None) => Some(expiry(date.trim())),
        (None, Some(month), Some(year)) => Some(month_of_year(whole(&month), whole(&year))),
        _ => Some(None),
    };
    let mut details = CardDetails::new();
    if let Some(expiry) = expiry {
        details = details.expiry(expiry.ok_or(LineError::Expiry)?);
    }
    details.holder = holder;
    details.transaction_id = transaction_id;
    let (change, _) = details.check().map_err(LineError::Detail)?;
    if let (PanCell::Card(pan), Some(_)) = (number, &details.transaction_id)
        && let Ok(pan) = Pan::parse(pan.expose())
    {
        CardRecord::new(pan, &change).map_err(LineError::Detail)?;
    }
    Ok(details)
}

/// Whether a spreadsheet would run the text as a formula, once any apostrophes in front are removed. Exports put one
/// more apostrophe before such text.
pub fn is_formula(text: &str) -> bool {
    text.trim_start_matches('\'').starts_with(['=', '+', '-', '@'])
}

/// Returns the text of a table's cell with this role, or `None` if its quotes do not match. A name may contain quotes
/// and may begin with an apostrophe, so it is not read as the cells of numbers are.
pub fn cell_text(cell: &str, role: Role) -> Option<Zeroizing<String>> {
    let cell = cell.trim();
    let quoted = cell.strip_prefix('"');
    let is_exact =
        role == Role::Holder || (role == Role::TransactionId && quoted.is_some_and(|text| !text.starts_with('=')));
    if !is_exact {
        // Database tools write an absent value as an unquoted word.
        let text =
            cells::text(cell).map(|text| if quoted.is_none() && cells::is_placeholder(text) { "" } else { text });
        return text.map(|text| Zeroizing::new(text.into()));
    }
    let raw = match quoted {
        Some(rest) => rest.strip_suffix('"')?,
        None if matches!(cell, "NULL" | "\\N") => "",
        None => cell,
    };
    let raw = raw.strip_prefix('\'').filter(|rest| is_formula(rest)).unwrap_or(raw);
    let mut text = Zeroizing::new(String::with_capacity(raw.len()));
    for (index, piece) in raw.split("\"\"").enumerate() {
        text.extend([if index > 0 { "\"" } else { "" }, piece]);
    }
    Some(text)
}

/// Reads `04/30`, `4/2030`, `2030-04`, `0430` or `042030`. The separator may be `/`, `-`, `.` or a space.
/// A date with a day is not read, because a spreadsheet turns `04/30` into 30 April of the current year.
fn expiry(text: &str) -> Option<CardExpiry> {
    let parts: Vec<&str> = text.split(['/', '-', '.', ' ']).filter(|part| !part.is_empty()).collect();
    match *parts.as_slice() {
        [year, month] if year.len() == 4 => month_of_year(month, year),
        [month, year] => month_of_year(month, year),
        [digits] => digits.split_at_checked(2).and_then(|(month, year)| month_of_year(month, year)),
        _ => None,
    }
}

/// Some programs write a column with missing values as floats, such as `4.0`.
fn whole(number: &str) -> &str {
    number.trim().trim_end_matches(".0")
}

fn month_of_year(month: &str, year: &str) -> Option<CardExpiry> {
    let century = match year.len() {
        2 => 2000,
        4 => 0,
        _ => return None,
    };
    let is_digits = month.len() <= 2 && month.bytes().chain(year.bytes()).all(|byte| byte.is_ascii_digit());
    CardExpiry::new(month.parse().ok().filter(|_| is_digits)?, century + year.parse::<u16>().ok()?).ok()
}
