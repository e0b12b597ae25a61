//! IBANs as ISO 13616 and its registry define them: each country's length and structure, and the check digits.

use crate::base::coded_text::{Coded, Phrase, Text, coded, phrase};
use std::fmt;

/// Structure of each country's BBAN, the part after the two check digits, from the IBAN registry (SWIFT, release 103):
/// so many digits (`n`), capitals (`a`), or either (`c`).
#[rustfmt::skip]
const BBANS: [(&str, &str); 89] = [
    ("AD", "8n12c"), ("AE", "19n"), ("AL", "8n16c"), ("AT", "16n"), ("AZ", "4a20c"), ("BA", "16n"), ("BE", "12n"),
    ("BG", "4a6n8c"), ("BH", "4a14c"), ("BI", "23n"), ("BR", "8c15n1a1c"), ("BY", "4c4n16c"), ("CH", "5n12c"),
    ("CR", "18n"), ("CY", "8n16c"), ("CZ", "20n"), ("DE", "18n"), ("DJ", "23n"), ("DK", "14n"), ("DO", "4c20n"),
    ("EE", "16n"), ("EG", "25n"), ("ES", "20n"), ("FI", "14n"), ("FK", "2a12n"), ("FO", "14n"), ("FR", "10n11c2n"),
    ("GB", "4a14n"), ("GE", "2a16n"), ("GI", "4a15c"), ("GL", "14n"), ("GR", "7n16c"), ("GT", "24c"), ("HN", "4a20n"),
    ("HR", "17n"), ("HU", "24n"), ("IE", "4a14n"), ("IL", "19n"), ("IQ", "4a15n"), ("IS", "22n"), ("IT", "1a10n12c"),
    ("JO", "4a4n18c"), ("KW", "4a22c"), ("KZ", "3n13c"), ("LB", "4n20c"), ("LC", "4a24c"), ("LI", "5n12c"),
    ("LT", "16n"), ("LU", "3n13c"), ("LV", "4a13c"), ("LY", "21n"), ("MC", "10n11c2n"), ("MD", "20c"), ("ME", "18n"),
    ("MK", "3n10c2n"), ("MN", "16n"), ("MR", "23n"), ("MT", "4a5n18c"), ("MU", "4a19n3a"), ("NI", "4a20n"),
    ("NL", "4a10n"), ("NO", "11n"), ("OM", "3n16c"), ("PK", "4a16c"), ("PL", "24n"), ("PS", "4a21c"), ("PT", "21n"),
    ("QA", "4a21c"), ("RO", "4a16c"), ("RS", "18n"), ("RU", "14n15c"), ("SA", "2n18c"), ("SC", "4a20n3a"), ("SD", "14n"),
    ("SE", "20n"), ("SI", "15n"), ("SK", "20n"), ("SM", "1a10n12c"), ("SO", "19n"), ("ST", "21n"), ("SV", "4a20n"),
    ("TL", "19n"), ("TN", "20n"), ("TR", "6n16c"), ("UA", "6n19c"), ("VA", "18n"), ("VG", "4a16n"), ("XK", "16n"),
    ("YE", "4a4n18c"),
];

/// Why a text is not an IBAN.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum BadIban {
    /// It has an invisible character, or an unusual space.
    #[error("there is {0} in the IBAN; remove it")]
    HiddenChar(HiddenChar),
    /// It has separators, as in print.
    #[error("there are spaces or other separators in the IBAN; remove them")]
    Separators,
    #[error("the IBAN has lowercase letters; write it in uppercase")]
    Lowercase,
    /// It does not begin with a country and check digits.
    #[error("an IBAN begins with the two letters of its country and two check digits")]
    Start,
    #[error("`{country}` has no IBANs; specify the account number and the bank instead")]
    Country { country: String },
    /// Too long or too short.
    #[error("an IBAN of {country} has {expected} characters, and this one has {actual}")]
    Length {
        country: String,
        /// The expected number of characters.
        expected: usize,
        /// The actual number of characters.
        actual: usize,
    },
    /// A letter where a digit should be, or the other way round.
    #[error("character {at} of an IBAN of {country} must be {expected}, not `{given}`")]
    Character {
        country: String,
        /// Position of the character, from 1.
        at: usize,
        /// The kind of character that belongs there.
        expected: Phrase,
        /// The character that is there.
        given: char,
    },
    #[error("its check digits do not match; a character is wrong, or two are transposed")]
    Check,
}

/// An invisible character or an unusual space. It displays as its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HiddenChar(pub char);

impl HiddenChar {
    /// The first such character in a text.
    pub fn first(text: &str) -> Option<Self> {
        text.chars().map(Self).find(|c| c.is_space() || c.is_invisible())
    }

    /// Whether it is a non-ASCII space.
    fn is_space(self) -> bool {
        matches!(self.0, '\u{a0}' | '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}')
    }

    /// Whether it has no width.
    pub fn is_invisible(self) -> bool {
        matches!(self.0,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{e0000}'..='\u{e0fff}')
            || self.0.is_control() && !matches!(self.0, '\t' | '\r' | '\n')
    }
}

impl fmt::Display for HiddenChar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl Coded for HiddenChar {
    fn text(&self) -> Text {
        let description = match self.0 {
            '\u{a0}' | '\u{202f}' => phrase!("character.no_break_space", "a no-break space"),
            _ if self.is_space() => phrase!("character.unusual_space", "an unusual space"),
            _ => phrase!("character.invisible", "an invisible character"),
        };
        coded!("character.hidden", "{description} (U+{number:04X})", number = u32::from(self.0))
    }
}

/// Checks an IBAN against the registry.
pub(super) fn check(text: &str) -> Result<(), BadIban> {
    if let Some(character) = HiddenChar::first(text) {
        return Err(BadIban::HiddenChar(character));
    }
    if text.contains(|c: char| c.is_whitespace() || matches!(c, '-' | '.' | '/')) {
        return Err(BadIban::Separators);
    }
    if text.contains(|c: char| c.is_ascii_lowercase()) {
        return Err(BadIban::Lowercase);
    }
    let (country, rest) = text.split_at_checked(2).ok_or(BadIban::Start)?;
    let (check, bban) = rest.split_at_checked(2).ok_or(BadIban::Start)?;
    if !country.bytes().all(|b| b.is_ascii_uppercase()) || !check.bytes().all(|b| b.is_ascii_digit()) {
        return Err(BadIban::Start);
    }
    let country = country.to_owned();
    let Some(bban_structure) = bban_structure(&country) else { return Err(BadIban::Country { country }) };
    let expected = 4 + bban_structure.len();
    let actual = text.chars().count();
    if expected != actual {
        return Err(BadIban::Length { country, expected, actual });
    }
    if let Some((at, (expected, given))) =
        bban_structure.into_iter().zip(bban.chars()).enumerate().find(|(_, (k, c))| !k.accepts(*c))
    {
        return Err(BadIban::Character { country, at: at + 5, expected: expected.name(), given });
    }
    if has_valid_check_digits(text) { Ok(()) } else { Err(BadIban::Check) }
}

/// Computes the IBAN for a country and a BBAN, if the BBAN has the country's structure.
pub(super) fn from_bban(country: &str, bban: &str) -> Option<String> {
    let bban_structure = bban_structure(country)?;
    let matches_structure = bban_structure.len() == bban.len()
        && bban_structure.into_iter().zip(bban.chars()).all(|(kind, c)| kind.accepts(c));
    let rest = mod_97(bban.chars().chain(country.chars()).chain("00".chars()));
    matches_structure.then(|| format!("{country}{:02}{bban}", 98 - rest))
}

pub(super) fn is_iban_country(country: &str) -> bool {
    bban_structure(country).is_some()
}

/// Checks the digits by ISO 13616: with country and check digits moved to the end, and letters written as 10 to 35, the
/// number is 1 modulo 97. Check digits are 02 to 98: 00, 01 and 99 have the same remainders as 97, 98 and 02, and would
/// give one account two names.
pub(super) fn has_valid_check_digits(text: &str) -> bool {
    let Some((head, account)) = text.split_at_checked(4) else { return false };
    let in_range = head.get(2..).is_some_and(|check| !matches!(check, "00" | "01" | "99"));
    in_range && mod_97(account.chars().chain(head.chars())) == 1
}

fn mod_97(characters: impl Iterator<Item = char>) -> u32 {
    characters.filter_map(|c| c.to_digit(36)).fold(0, |rest, value| {
        let places = if value < 10 { 10 } else { 100 };
        (rest * places + value) % 97
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BbanCharClass {
    Digit,
    Capital,
    Either,
}

impl BbanCharClass {
    fn accepts(self, c: char) -> bool {
        match self {
            Self::Digit => c.is_ascii_digit(),
            Self::Capital => c.is_ascii_uppercase(),
            Self::Either => c.is_ascii_digit() || c.is_ascii_uppercase(),
        }
    }

    fn name(self) -> Phrase {
        match self {
            Self::Digit => phrase!("character.digit", "a digit"),
            Self::Capital => phrase!("character.letter", "a letter"),
            Self::Either => phrase!("character.digit_or_letter", "a digit or a letter"),
        }
    }
}

/// The kind of each character in a country's BBAN.
fn bban_structure(country: &str) -> Option<Vec<BbanCharClass>> {
    let (_, bban_structure) = BBANS.into_iter().find(|(listed_country, _)| *listed_country == country)?;
    let mut classes = Vec::new();
    let mut count = 0;
    for c in bban_structure.chars() {
        let kind = match c {
            'n' => BbanCharClass::Digit,
            'a' => BbanCharClass::Capital,
            'c' => BbanCharClass::Either,
            digit => {
                count = count * 10 + digit.to_digit(10)? as usize;
                continue;
            }
        };
        classes.extend(std::iter::repeat_n(kind, std::mem::take(&mut count)));
    }
    Some(classes)
}
