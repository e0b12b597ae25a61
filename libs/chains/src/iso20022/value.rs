//! Strict parsers for element text: names, codes, dates, numbers and amounts.

use super::fault::{BadPayment, Fault, excerpt};
use super::fields::{reject_attributes, unsupported_attribute};
use super::tree::Element;
use super::xml::SPACE;
use tally_domain::account::{BadIban, HiddenChar};
use tally_domain::{Account, Currency, Edition, EditionRule, Phrase, phrase};
use time::Month;

/// Maximum digits in an amount or control sum (ISO 20022 `DecimalNumber` and amounts).
const DIGITS_MAX: usize = 18;

/// Maximum digits in a count (ISO 20022 `Max15NumericText`).
const COUNT_DIGITS_MAX: usize = 15;

/// A decimal number as written.
#[derive(Clone)]
pub(super) struct Decimal {
    /// All its digits, without the point.
    digits: u128,
    /// How many of them are behind the point.
    places: usize,
    /// The number as written, for errors.
    pub(super) source_text: String,
}

impl Decimal {
    /// `500.10`, `.75`, `500.`, `+1` (XML Schema, part 2, 3.2.3), with white space around it.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim_matches(SPACE);
        let unsigned = text.strip_prefix('+').unwrap_or(text);
        let (whole, part) = unsigned.split_once('.').map_or((unsigned, None), |(whole, part)| (whole, Some(part)));
        let digits = || whole.bytes().chain(part.unwrap_or_default().bytes());
        let is_well_formed = digits().all(|b| b.is_ascii_digit()) && (1..=DIGITS_MAX).contains(&digits().count());
        // This runs only on at most 18 ASCII digits, so it cannot overflow.
        let value = || digits().fold(0u128, |n, b| n * 10 + u128::from(b - b'0'));
        is_well_formed.then(|| Self { digits: value(), places: part.map_or(0, str::len), source_text: text.to_owned() })
    }

    /// Converts the number to minor units: `1.5` with 2 decimals is 150. Returns `None` if that would lose digits.
    pub(super) fn minor_units(&self, decimals: u8) -> Option<u128> {
        let decimals = usize::from(decimals);
        // The exponents are at most 18, so both powers of ten fit in a `u128`.
        let power = |exponent: usize| 10u128.checked_pow(u32::try_from(exponent).ok()?);
        let divisor = power(self.places.saturating_sub(decimals))?;
        let multiplier = power(decimals.saturating_sub(self.places))?;
        self.digits.is_multiple_of(divisor).then(|| (self.digits / divisor).checked_mul(multiplier)).flatten()
    }
}

/// The text of an element that has nothing but text.
pub(super) fn text_only<'a>(element: &Element<'a>) -> Result<&'a str, BadPayment> {
    reject_attributes(element)?;
    leaf_text(element)
}

fn leaf_text<'a>(element: &Element<'a>) -> Result<&'a str, BadPayment> {
    match element.children().next() {
        Some(child) => {
            Err(child.fault(Fault::Unknown { element: child.name.to_owned(), within: element.name.to_owned() }))
        }
        None => Ok(element.text),
    }
}

/// Returns the fault for a malformed value.
pub(super) fn invalid(element: &Element<'_>, want: Phrase) -> BadPayment {
    let name = element.name.to_owned();
    element.fault(match HiddenChar::first(element.text) {
        Some(character) => Fault::Hidden { element: name, character },
        None => Fault::Value { element: name, given: excerpt(element.text), want },
    })
}

/// Parses the element's text with `read`. `want` describes the expected format for the error message.
pub(super) fn value<T>(
    element: &Element<'_>,
    want: Phrase,
    read: impl FnOnce(&str) -> Option<T>,
) -> Result<T, BadPayment> {
    read(text_only(element)?).ok_or_else(|| invalid(element, want))
}

/// Reads human-readable text of at most 35 characters.
pub(super) fn id(element: &Element<'_>) -> Result<String, BadPayment> {
    display_text(element, 35, phrase!("payment.id", "1 to 35 characters in one line"))
}

/// Reads human-readable text of at most 140 characters.
pub(super) fn name(element: &Element<'_>) -> Result<String, BadPayment> {
    display_text(element, 140, phrase!("payment.name", "1 to 140 characters in one line"))
}

/// A code of at most that many upper-case letters and digits.
pub(super) fn code(element: &Element<'_>, max: usize) -> Result<String, BadPayment> {
    value(element, phrase!("payment.code", "a code of upper-case letters and digits, not too long"), |s| {
        let plain = s.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
        ((1..=max).contains(&s.len()) && plain).then(|| s.to_owned())
    })
}

/// One of these codes.
pub(super) fn one_of(element: &Element<'_>, codes: &[&str], want: Phrase) -> Result<String, BadPayment> {
    value(element, want, |s| codes.contains(&s).then(|| s.to_owned()))
}

/// An account by its IBAN. Bundle edition 1 does not check the country code or the country's IBAN length.
pub(super) fn iban(element: &Element<'_>, edition: Edition) -> Result<Account, BadPayment> {
    let given = text_only(element)?;
    let edition_one = Account::iban(given).filter(|_| edition.lacks(EditionRule::CanonicalBankAccounts));
    let invalid = |why| element.fault(Fault::Iban { given: excerpt(given), why });
    edition_one.map_or_else(|| Account::registered_iban(given).map_err(invalid), Ok)
}

/// Recognises an IBAN in a field for other account numbers. A value with its country's length and structure but wrong
/// check digits is rejected as a typo.
pub(super) fn iban_in_other_id(element: &Element<'_>) -> Result<Option<Account>, BadPayment> {
    let given = text_only(element)?;
    let plain: String = given.chars().filter(|c| !matches!(c, ' ' | '-' | '.' | '/')).collect();
    match Account::registered_iban(&plain.to_ascii_uppercase()) {
        Ok(account) => Ok(Some(account)),
        Err(why @ BadIban::Check) => Err(element.fault(Fault::Iban { given: excerpt(given), why })),
        Err(_) => Ok(None),
    }
}

pub(super) fn currency(element: &Element<'_>, code: &str) -> Result<Currency, BadPayment> {
    Currency::parse(code).ok_or_else(|| element.fault(Fault::UnknownCurrency { code: excerpt(code) }))
}

/// The currency that an element names.
pub(super) fn read_currency(element: &Element<'_>) -> Result<Currency, BadPayment> {
    currency(element, text_only(element)?)
}

/// Reads a positive amount in minor units, with its currency.
pub(super) fn amount(element: &Element<'_>) -> Result<(Currency, u128), BadPayment> {
    if let Some((other, _)) = element.attributes.iter().find(|(name, _)| name != "Ccy") {
        return Err(unsupported_attribute(element, other));
    }
    let missing = || element.fault(Fault::Missing { element: "Ccy", within: element.name.to_owned() });
    let (_, code) = element.attributes.first().ok_or_else(missing)?;
    let currency = currency(element, code)?;
    let text = leaf_text(element)?;
    let not_positive = || element.fault(Fault::NotPositive { given: excerpt(text) });
    if text.trim_start_matches(SPACE).starts_with('-') {
        return Err(not_positive());
    }
    let decimal = Decimal::parse(text).ok_or_else(|| invalid(element, DECIMAL_FORM))?;
    match decimal.minor_units(currency.decimals()) {
        Some(0) => Err(not_positive()),
        Some(minor) => Ok((currency, minor)),
        None => Err(element.fault(Fault::Decimals {
            given: decimal.source_text,
            currency: currency.code(),
            decimals: currency.decimals(),
        })),
    }
}

const DECIMAL_FORM: Phrase = phrase!("payment.decimal", "digits with at most one point, 18 digits at most");

/// A sum, in a currency that is not known yet.
pub(super) fn sum(element: &Element<'_>) -> Result<Decimal, BadPayment> {
    value(element, DECIMAL_FORM, Decimal::parse)
}

pub(super) fn count(element: &Element<'_>) -> Result<u64, BadPayment> {
    value(element, phrase!("payment.count", "1 to 15 digits"), |s| {
        let digits = (1..=COUNT_DIGITS_MAX).contains(&s.len()) && s.bytes().all(|b| b.is_ascii_digit());
        s.parse().ok().filter(|_| digits)
    })
}

/// A date, with or without a time zone.
pub(super) fn date(element: &Element<'_>) -> Result<String, BadPayment> {
    value(element, phrase!("payment.date", "a date such as 2026-11-23"), |s| {
        let date = s.trim_matches(SPACE);
        // YYYY-MM-DD has 10 characters.
        let (day, zone) = date.split_at_checked(10)?;
        (is_date(day) && is_zone(zone)).then(|| date.to_owned())
    })
}

/// A date and time, with or without a time zone.
pub(super) fn date_time(element: &Element<'_>) -> Result<String, BadPayment> {
    value(element, phrase!("payment.time", "a date and time such as 2026-11-21T22:01:00Z"), |s| {
        let time = s.trim_matches(SPACE);
        is_date_time(time).then(|| time.to_owned())
    })
}

/// Reads text that is displayed verbatim. Rejects control characters, which could forge a log line, and bidirectional
/// controls, which could make one name look like another.
fn display_text(element: &Element<'_>, max_chars: usize, want: Phrase) -> Result<String, BadPayment> {
    let text = text_only(element)?;
    let name = || element.name.to_owned();
    let is_bidi = |c: &char| matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if let Some(bidi) = text.chars().find(is_bidi) {
        return Err(element.fault(Fault::Hidden { element: name(), character: HiddenChar(bidi) }));
    }
    let fits = text.chars().count() <= max_chars && !text.trim().is_empty() && !text.chars().any(char::is_control);
    let invalid = || element.fault(Fault::Value { element: name(), given: excerpt(text), want });
    fits.then(|| text.to_owned()).ok_or_else(invalid)
}

/// `YYYY-MM-DD`, of the Gregorian calendar.
fn is_date(text: &str) -> bool {
    let [year, month, day] = text.split('-').collect::<Vec<_>>()[..] else { return false };
    let (Some(year), Some(month), Some(day)) = (number(year, 4), number(month, 2), number(day, 2)) else {
        return false;
    };
    let (Ok(year), Ok(month)) = (i32::try_from(year), u8::try_from(month)) else { return false };
    Month::try_from(month).is_ok_and(|month| (1..=u32::from(month.length(year))).contains(&day))
}

/// `YYYY-MM-DDThh:mm:ss`, with or without a fraction of a second and `Z` or `+hh:mm`.
fn is_date_time(text: &str) -> bool {
    let Some((date, time)) = text.split_once('T') else { return false };
    let (clock, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let (clock, fraction) = clock.split_once('.').map_or((clock, None), |(c, f)| (c, Some(f)));
    let is_valid_fraction =
        fraction.is_none_or(|f| (1..=9).contains(&f.len()) && f.bytes().all(|b| b.is_ascii_digit()));
    is_date(date) && is_clock(clock, 3) && is_zone(zone) && is_valid_fraction
}

/// Nothing, `Z` or `+hh:mm`.
fn is_zone(text: &str) -> bool {
    match text.strip_prefix(['+', '-']) {
        Some(offset) => is_clock(offset, 2),
        None => matches!(text, "" | "Z"),
    }
}

/// Hours, minutes and, as the third part, seconds.
fn is_clock(text: &str, parts: usize) -> bool {
    let below = |part: &str, end: u32| number(part, 2).is_some_and(|n| n < end);
    text.split(':').count() == parts && text.split(':').zip([24, 60, 60]).all(|(part, end)| below(part, end))
}

fn number(text: &str, digits: usize) -> Option<u32> {
    (text.len() == digits && text.bytes().all(|b| b.is_ascii_digit())).then(|| text.parse().ok()).flatten()
}
