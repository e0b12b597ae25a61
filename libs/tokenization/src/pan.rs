//! Card numbers (PANs). The type prevents showing, copying, comparing or serialising one by accident, and wipes its
//! memory.

use crate::{brand, luhn};
use tally_domain::token::{BIN_MAX_DIGITS, Bin, Brand, Last4};
use zeroize::Zeroizing;

/// Shortest card number: Maestro's.
pub const DIGITS_MIN: u8 = 12;

/// Longest card number (ISO/IEC 7812-1).
pub const DIGITS_MAX: u8 = 19;

/// Longest input, in characters: the longest number with a separator beside every digit.
const INPUT_MAX_CHARS: usize = 2 * DIGITS_MAX as usize + 1;

/// Minimum number of digits that stay hidden even if both the BIN and the last four are shown. PCI's truncation rules
/// remove at least four of sixteen.
pub const HIDDEN_MIN: usize = 4;

/// Length from which a BIN has eight digits (PCI SSC FAQ 1091: first eight and any other four, of sixteen or more).
const LONG_BIN_MIN_PAN_DIGITS: usize = 16;

/// Digits of a BIN for shorter card numbers.
pub(crate) const SHORT_BIN_DIGITS: usize = 6;

/// Digits in a group as most cards print them: 4-4-4-4, and 4-4-4-4-3 for nineteen digits. Others have 4-6-5 and 4-6-4.
pub(crate) const GROUP_DIGITS: usize = 4;

/// Digits of a verification code.
pub(crate) const CVV_DIGITS: std::ops::RangeInclusive<usize> = 3..=4;

/// A valid card number. Only [`Pan::expose`] returns its digits, so every use is easy to search for.
pub struct Pan(Zeroizing<Vec<u8>>);

/// Why an input is not a card number. The error never repeats the input, not even in part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadPan {
    /// Something other than digits, spaces and dashes.
    #[error("a card number has digits only, with spaces or dashes between them")]
    Character,
    /// Too few digits or too many.
    #[error("a card number has {DIGITS_MIN} to {DIGITS_MAX} digits; count them again")]
    Length,
    /// It begins with 0. No issuer has such numbers: the major industry 0 issues no cards (ISO/IEC 7812-1).
    #[error("no issuer has card numbers that begin with 0")]
    Issuer,
    /// More text follows a whole card number.
    #[error(
        "the card number is followed by other data, such as a verification code (which must never be stored) or an \
         expiry date: send only the number"
    )]
    TrailingData,
    /// The check digit is wrong.
    #[error("the card number's check digit is wrong; a digit was mistyped")]
    Luhn,
}

/// How much of a card number to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Form {
    /// The whole card number.
    Full,
    /// Its last four digits.
    Masked,
    /// Its BIN and its last four digits.
    BinLast4,
}

/// A card number as it is shown.
pub enum RevealedPan {
    /// The whole card number.
    Full(Pan),
    /// Part of it, with a `*` for each hidden digit.
    Masked(String),
}

impl Form {
    /// The name used in requests and rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Masked => "masked",
            Self::BinLast4 => "bin-last4",
        }
    }

    /// The number on the wire.
    pub fn number(self) -> u32 {
        match self {
            Self::Full => 1,
            Self::Masked => 2,
            Self::BinLast4 => 3,
        }
    }

    /// The form of that number.
    pub fn from_number(number: u32) -> Option<Self> {
        [Self::Full, Self::Masked, Self::BinLast4].into_iter().find(|form| form.number() == number)
    }

    /// Parses a form's name.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Full, Self::Masked, Self::BinLast4].into_iter().find(|form| form.as_str() == name)
    }
}

/// Whether a character may stand between the digits of a card number: spaces and dashes of every width, as word
/// processors, spreadsheets and web pages write them, and characters without width that are copied along with them.
pub fn is_separator(character: char) -> bool {
    matches!(character,
        ' ' | '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}'
        | '-' | '\u{2010}'..='\u{2015}' | '\u{2212}'
        | '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

impl Pan {
    /// Reads a card number. [Separators](is_separator) between its digits are skipped. The caller wipes the
    /// input.
    ///
    /// # Errors
    /// [`BadPan`], which repeats nothing of the input.
    pub fn parse(input: &[u8]) -> Result<Self, BadPan> {
        let text = std::str::from_utf8(input).map_err(|_| BadPan::Character)?;
        if has_trailing_data(text) {
            return Err(BadPan::TrailingData);
        }
        // Allocated at its full size: a vector that grew would leave a copy of the digits in memory.
        let mut digits = Zeroizing::new(Vec::with_capacity(usize::from(DIGITS_MAX)));
        for character in text.chars() {
            match u8::try_from(character) {
                Ok(digit @ b'0'..=b'9') if digits.len() < usize::from(DIGITS_MAX) => digits.push(digit),
                Ok(b'0'..=b'9') => return Err(BadPan::Length),
                _ if is_separator(character) => {}
                _ => return Err(BadPan::Character),
            }
        }
        if text.chars().count() > INPUT_MAX_CHARS || digits.len() < usize::from(DIGITS_MIN) {
            return Err(BadPan::Length);
        }
        if digits.first() == Some(&b'0') {
            return Err(BadPan::Issuer);
        }
        let pan = Self(digits);
        if luhn::is_valid(pan.values()) { Ok(pan) } else { Err(BadPan::Luhn) }
    }

    /// The digits themselves, as ASCII.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// How many digits it has.
    pub fn digits(&self) -> u8 {
        self.0.len().try_into().unwrap_or(DIGITS_MAX)
    }

    /// Its brand.
    pub fn brand(&self) -> Brand {
        brand::detect(self.values())
    }

    /// Its first digits, as many as may be stored: eight if it has sixteen or more, otherwise six, and fewer if less
    /// than [`HIDDEN_MIN`] would stay hidden.
    pub fn bin(&self) -> Option<Bin> {
        Bin::parse(&self.first_digits(bin_digits(self.0.len())))
    }

    /// Its last four digits.
    pub fn last4(&self) -> Option<Last4> {
        Last4::parse(&self.last_four_digits())
    }

    /// Shows as much of it as the form says.
    pub fn reveal(self, form: Form) -> RevealedPan {
        match form {
            Form::Full => RevealedPan::Full(self),
            Form::Masked => RevealedPan::Masked(masked(self.digits(), "", &self.last_four_digits())),
            Form::BinLast4 => RevealedPan::Masked(masked(
                self.digits(),
                &self.first_digits(bin_digits(self.0.len())),
                &self.last_four_digits(),
            )),
        }
    }

    /// How many of its first digits may be shown.
    pub(crate) fn visible_prefix_len(&self) -> usize {
        bin_digits(self.0.len())
    }

    /// Its first digits.
    pub(crate) fn first_digits(&self, count: usize) -> String {
        self.0.iter().take(count).map(|b| char::from(*b)).collect()
    }

    /// Its last four digits.
    pub(crate) fn last_four_digits(&self) -> String {
        self.0.iter().skip(self.0.len().saturating_sub(4)).map(|b| char::from(*b)).collect()
    }

    fn values(&self) -> impl DoubleEndedIterator<Item = u8> + ExactSizeIterator {
        self.0.iter().map(|b| b.wrapping_sub(b'0'))
    }
}

/// Whether a complete card number is followed by more data, as in `4111111111111111 003`. The verification code would
/// otherwise be stored as its last digits. The last group of a number printed in groups does not count, unless no brand
/// issues the full number.
fn has_trailing_data(text: &str) -> bool {
    let mut card = Zeroizing::new(Vec::with_capacity(usize::from(DIGITS_MAX)));
    let mut groups = 0;
    let mut in_fours = true;
    let mut group_start = 0;
    for (offset, character) in text.char_indices() {
        if let Some(digit) = character.to_digit(10).and_then(|digit| u8::try_from(digit).ok()) {
            if card.len() == usize::from(DIGITS_MAX) {
                return false;
            }
            card.push(digit);
            continue;
        }
        if card.len() > group_start {
            groups += 1;
            in_fours &= card.len() - group_start == GROUP_DIGITS;
            group_start = card.len();
            let rest = text.get(offset..).unwrap_or_default();
            if is_known_brand_pan(&card) && is_extra_data(rest) && !(in_fours && is_last_group(&card, groups, rest)) {
                return true;
            }
        }
        if !is_separator(character) {
            return false;
        }
    }
    false
}

/// Whether the text after a card number is extra data, rather than a formatting artefact such as `.0`.
fn is_extra_data(rest: &str) -> bool {
    let digits = rest.bytes().filter(u8::is_ascii_digit).count();
    let is_fraction = rest.starts_with(['.', ',']) && rest.bytes().skip(1).all(|b| b == b'0');
    !is_fraction && (CVV_DIGITS.contains(&digits) || (!is_grouped(rest) && digits >= *CVV_DIGITS.start()))
}

/// Whether a text has only digits and characters that may stand between them.
fn is_grouped(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_digit() || is_separator(c))
}

/// Whether the rest belongs to a card number that is printed in groups of four.
fn is_last_group(card: &[u8], groups: usize, rest: &str) -> bool {
    let mut whole = Zeroizing::new(Vec::with_capacity(card.len() + rest.len()));
    whole.extend(card.iter().copied().chain(rest.bytes().filter(u8::is_ascii_digit).map(|b| b - b'0')));
    is_grouped(rest) && (groups < GROUP_DIGITS || is_known_brand_pan(&whole))
}

/// Whether these digits are a card number of a known brand, with a length that it issues.
fn is_known_brand_pan(digits: &[u8]) -> bool {
    let has_valid_length = (usize::from(DIGITS_MIN)..=usize::from(DIGITS_MAX)).contains(&digits.len());
    has_valid_length
        && luhn::is_valid(digits.iter().copied())
        && brand::detect(digits.iter().copied()) != Brand::Unknown
}

/// Builds a masked card number from its length and its first and last digits, which a stored row has unencrypted.
pub fn masked(digits: u8, first: &str, last: &str) -> String {
    let hidden = usize::from(digits).saturating_sub(first.len() + last.len());
    format!("{first}{}{last}", "*".repeat(hidden))
}

fn bin_digits(digits: usize) -> usize {
    let wanted = if digits >= LONG_BIN_MIN_PAN_DIGITS { BIN_MAX_DIGITS } else { SHORT_BIN_DIGITS };
    wanted.min(digits.saturating_sub(4 + HIDDEN_MIN))
}
