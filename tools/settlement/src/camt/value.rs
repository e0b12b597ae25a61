//! Amounts, dates, indicators and references.

use super::BadStatement;
use super::xml::Element;
use serde::{Deserialize, Serialize};
use std::fmt;
use tally_domain::account::HiddenChar;
use tally_domain::facts::Amount;
use tally_domain::{Currency, Digest, UnixMillis};
use time::{Date, Month, OffsetDateTime};

/// The most decimals that an ISO 20022 amount has.
const DECIMALS: u8 = 5;

/// The most digits that an ISO 20022 amount has. It also keeps every sum far below the range of an `i128`.
const DIGITS_MAX: usize = 18;

/// Longest text that is kept. References have at most 35 characters, but not every bank obeys that.
const TEXT_MAX_CHARS: usize = 100;

/// What banks and payers write in place of a reference.
const PLACEHOLDERS: [&str; 6] = ["NOTPROVIDED", "NOT PROVIDED", "NONREF", "NOTAVAILABLE", "N/A", "0"];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Money {
    /// The currency's code.
    pub currency: String,
    /// The amount, in units of 0.00001.
    pub units: i128,
}

impl Money {
    pub(super) fn from_minor_units(currency: Currency, amount: Amount) -> Option<Self> {
        let units = amount.rescale(currency.decimals(), DECIMALS)?.try_into().ok()?;
        Some(Self { currency: currency.code().into(), units })
    }

    pub(super) fn read(element: &Element) -> Result<Self, BadStatement> {
        let units = units(element.text()).ok_or_else(|| element.invalid("a number such as 1234.50, without a sign"))?;
        let currency = element.currency.as_deref().filter(|code| !code.is_empty());
        let currency = currency.ok_or_else(|| element.fault(format!("`{}` has no attribute `Ccy`", element.name)))?;
        Ok(Self { currency: printable(currency).to_ascii_uppercase(), units })
    }

    /// The amount without its currency, such as `-1234.50`.
    pub fn number(&self) -> String {
        let usual = Currency::parse(&self.currency).map_or(2, |currency| usize::from(currency.decimals()));
        let units = self.units.unsigned_abs();
        let one = 10u128.pow(DECIMALS.into());
        let fraction = format!("{:01$}", units % one, usize::from(DECIMALS));
        let sign = if self.units < 0 { "-" } else { "" };
        format!("{sign}{}.{:0<usual$}", units / one, fraction.trim_end_matches('0')).trim_end_matches('.').into()
    }
}

impl fmt::Display for Money {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.number(), self.currency)
    }
}

fn units(text: &str) -> Option<i128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let has_digits = !(whole.is_empty() && fraction.is_empty());
    let whole = whole.trim_start_matches('0');
    let fraction = fraction.trim_end_matches('0');
    let decimals = DECIMALS.into();
    let fits = whole.len() <= DIGITS_MAX && fraction.len() <= decimals;
    let is_valid = has_digits && fits && whole.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit());
    is_valid.then(|| format!("{whole}{fraction:0<decimals$}").parse().ok()).flatten()
}

/// A calendar day, in the bank's time zone. It holds the Julian day number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Day(pub i32);

impl Day {
    /// The day of a moment, in UTC.
    pub fn of(moment: UnixMillis) -> Self {
        let moment = i64::try_from(moment.0 / 1000).ok().and_then(|s| OffsetDateTime::from_unix_timestamp(s).ok());
        Self(moment.map_or(Date::MAX, OffsetDateTime::date).to_julian_day())
    }

    /// Reads a date, or a date and time. It is the element's text, or that of its `Dt` or `DtTm`.
    pub(super) fn read(element: &Element) -> Result<Self, BadStatement> {
        let element = element.at("Dt").or_else(|| element.at("DtTm")).unwrap_or(element);
        Self::parse(element.text()).ok_or_else(|| element.invalid("a date such as 2026-03-31"))
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (date, rest) = text.split_at_checked("2026-03-31".len())?;
        let [year, month, day] = date.split('-').collect::<Vec<_>>()[..] else { return None };
        let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
        let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
        let is_iso = year.len() == 4 && (rest.is_empty() || rest.starts_with(['T', 'Z', '+', '-', ' ']));
        is_iso.then(|| Self(date.to_julian_day()))
    }

    pub(super) fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    fn date(self) -> Date {
        Date::from_julian_day(self.0).unwrap_or(Date::MAX)
    }

    pub(super) fn year(self) -> i32 {
        self.date().year()
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.date().fmt(f)
    }
}

/// Reads a `CdtDbtInd`: 1 for a credit, and -1 for a debit.
pub(super) fn sign(indicator: &Element) -> Result<i128, BadStatement> {
    match indicator.text().to_ascii_uppercase().as_str() {
        "CRDT" => Ok(1),
        "DBIT" => Ok(-1),
        _ => Err(indicator.invalid("CRDT or DBIT")),
    }
}

/// Reads an optional boolean.
pub(super) fn flag(parent: &Element, name: &str) -> Result<Option<bool>, BadStatement> {
    let Some(element) = parent.at(name) else { return Ok(None) };
    match element.text().to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "true" | "1" | "yes" => Ok(Some(true)),
        "false" | "0" | "no" => Ok(Some(false)),
        _ => Err(element.invalid("true or false")),
    }
}

/// Whether the text at a path is this code.
pub(super) fn has_code(parent: &Element, path: &str, code: &str) -> bool {
    parent.text_at(path).is_some_and(|text| text.eq_ignore_ascii_case(code))
}

/// A reference, unless it is empty or a placeholder.
pub(super) fn reference(text: &str) -> Option<String> {
    let text = printable(text);
    (!text.is_empty() && !PLACEHOLDERS.iter().any(|placeholder| text.eq_ignore_ascii_case(placeholder))).then_some(text)
}

/// Bounds a text from a file, and makes it one line without control or invisible characters.
pub(super) fn printable(text: &str) -> String {
    let words = text.split_whitespace().flat_map(|word| std::iter::once(' ').chain(word.chars())).skip(1);
    words.take(TEXT_MAX_CHARS).map(|c| if HiddenChar(c).is_invisible() { '\u{fffd}' } else { c }).collect()
}

/// A name for a value that stays the same across runs.
pub(super) fn fingerprint(value: &impl Serialize) -> String {
    // The values have no maps, so serialising them cannot fail.
    let digest = Digest::of(&serde_json::to_vec(value).unwrap_or_default());
    digest.0.iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}
