//! Splits a line into cells, strips spreadsheet quoting, and classifies the content of a cell.

use super::names::normalized;
use tally_domain::SecretBytes;
use tally_tokenization::Pan;
use tally_tokenization::pan::{BadPan, DIGITS_MIN, is_separator};
use zeroize::Zeroizing;

/// The column separators in common exports.
pub const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// Significant digits that spreadsheets keep of a number; those after them become 0 (Microsoft's specifications of
/// Excel, "Number precision").
const SPREADSHEET_DIGITS: usize = 15;

/// An IEEE 754 double represents every integer below this value exactly. Larger integers may be rounded.
const F64_EXACT_LIMIT: u64 = 1 << 53;

/// The minimum number of digits for a mostly numeric cell to count as an intended card number. It is two fewer than in
/// the shortest PAN.
const PAN_LIKE_DIGITS_MIN: usize = DIGITS_MIN as usize - 2;

/// The maximum number of other characters in such a cell, to allow for letters that resemble digits.
const PAN_LIKE_OTHERS_MAX: usize = 2;

/// The minimum number of visible digits in a masked card number, and also of mask characters.
const MASKED_CHARS_MIN: usize = 4;

/// The number of three-digit groups after the first group, in the shortest card number.
const THOUSANDS_MIN: usize = 3;

/// A cell in the column of card numbers.
pub enum PanCell {
    /// A valid card number. Only its digits are sent, which nodes of every version accept.
    Card(Pan),
    /// A program treated the number as a numeric value, and digits were lost.
    Truncated,
    /// Not a valid card number, for this reason. It is still sent, and the node reports the error.
    Invalid(SecretBytes, BadPan),
}

/// The apparent content of a cell that is assumed to be a customer number only because of its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellKind {
    /// Up to four digits, like a card verification code whose leading zeros a spreadsheet may have removed.
    VerificationCode,
    Expiry,
    Brand,
    /// An empty cell, or a placeholder such as `null`.
    Empty,
    Other,
}

/// Splits a line into raw cells. A separator inside quotes is text.
pub fn split(line: &str, separator: char) -> Vec<&str> {
    let mut cells = Vec::new();
    let mut from = 0;
    let mut is_quoted = false;
    let mut inside_quotes = false;
    let mut at_cell_start = true;
    for (offset, c) in line.char_indices() {
        match c {
            // A doubled quote closes the quoting and reopens it.
            '"' if is_quoted || at_cell_start => (is_quoted, inside_quotes) = (true, !inside_quotes),
            c if c == separator && !inside_quotes => {
                cells.push(line.get(from..offset).unwrap_or_default());
                from = offset + c.len_utf8();
                is_quoted = false;
                at_cell_start = true;
            }
            // A formula may begin with text, as in ="4111…".
            c if c == '=' || is_blank(c) => {}
            _ => at_cell_start = false,
        }
    }
    cells.push(line.get(from..).unwrap_or_default());
    cells
}

/// Whether a separator is in a line at all, outside quotes.
pub fn has_separator(line: &str, separator: char) -> bool {
    line.contains(separator) && split(line, separator).len() > 1
}

fn is_blank(c: char) -> bool {
    c.is_whitespace() || (is_separator(c) && !matches!(c, '-' | '\u{2010}'..='\u{2015}' | '\u{2212}'))
}

/// Returns the text of a cell, without quotes or the spreadsheet escapes that preserve digits: `="4111…"`, `'4111…`.
/// Returns `None` if a quote remains, because no cell that the import uses contains one.
pub fn text(cell: &str) -> Option<&str> {
    let cell = cell.trim_matches(is_blank);
    let mut text = match cell.strip_prefix('"') {
        Some(rest) => rest.strip_suffix('"')?.trim_matches(is_blank),
        None => cell,
    };
    if let Some(formula) = text.strip_prefix('=').map(|formula| formula.trim_matches(is_blank))
        && let Some(inner) = ["\"\"", "\""].iter().find_map(|q| formula.strip_prefix(q)?.strip_suffix(q))
    {
        text = inner.trim_matches(is_blank);
    }
    if let Some(rest) = text.strip_prefix('\'') {
        text = rest.strip_suffix('\'').unwrap_or(rest).trim_matches(is_blank);
    }
    (!text.contains('"')).then_some(text)
}

pub fn is_empty(cell: &str) -> bool {
    text(cell).is_some_and(str::is_empty)
}

/// Reads a card number.
pub fn number(text: &str) -> PanCell {
    match normalize_digits(text) {
        Some(digits) => plain_number(&digits),
        None => plain_number(text),
    }
}

/// Normalizes a number written with full-width digits or thousands separators (4,111,111,111,111,111). Returns `None`
/// if it has neither.
fn normalize_digits(text: &str) -> Option<Zeroizing<String>> {
    let mut digits = Zeroizing::new(String::with_capacity(text.len()));
    if text.contains(|c| matches!(c, '\u{ff10}'..='\u{ff19}')) {
        let ascii = |c: char| match u32::from(c) {
            wide @ 0xff10..=0xff19 => char::from_digit(wide - 0xff10, 10).unwrap_or(c),
            _ => c,
        };
        digits.extend(text.chars().map(ascii));
        return Some(digits);
    }
    let separator =
        text.chars().find(|c| !c.is_ascii_digit()).filter(|c| matches!(c, ',' | '.' | '\'' | '\u{2019}'))?;
    let mut groups = text.split(separator);
    let is_first = groups.next().is_some_and(|first| (1..=3).contains(&first.len()));
    let are_thousands = groups.clone().count() >= THOUSANDS_MIN && groups.all(|group| group.len() == 3);
    digits.extend(text.chars().filter(|c| *c != separator));
    (is_first && are_thousands).then_some(digits)
}

fn plain_number(text: &str) -> PanCell {
    let pan_error = match Pan::parse(text.as_bytes()) {
        Ok(pan) => return PanCell::Card(pan),
        Err(pan_error) => pan_error,
    };
    if is_scientific(text) {
        return match expand_scientific(text).map(|digits| Pan::parse(digits.as_bytes())) {
            Some(Ok(pan)) => PanCell::Card(pan),
            _ => PanCell::Truncated,
        };
    }
    // Some programs store columns with missing values as floats: 4111111111111111.0.
    if let Some((whole, zeros)) = text.split_once(['.', ','])
        && !zeros.is_empty()
        && zeros.bytes().all(|b| b == b'0')
        && let Ok(value) = whole.parse::<u64>()
    {
        return match Pan::parse(whole.as_bytes()) {
            Ok(pan) if value < F64_EXACT_LIMIT => PanCell::Card(pan),
            Ok(_) => PanCell::Truncated,
            Err(_) if looks_truncated(whole) => PanCell::Truncated,
            Err(pan_error) => PanCell::Invalid(strip_separators(whole), pan_error),
        };
    }
    if pan_error == BadPan::Luhn && looks_truncated(text) {
        PanCell::Truncated
    } else {
        PanCell::Invalid(strip_separators(text), pan_error)
    }
}

/// Strips the separators from text that is otherwise all digits. Nodes of older versions accept fewer separator
/// characters.
fn strip_separators(text: &str) -> SecretBytes {
    let is_number = text.chars().all(|c| c.is_ascii_digit() || is_separator(c));
    let mut bytes = Vec::with_capacity(text.len());
    match is_number {
        true => bytes.extend(text.bytes().filter(u8::is_ascii_digit)),
        false => bytes.extend_from_slice(text.as_bytes()),
    }
    SecretBytes::new(bytes)
}

/// Recovers the digits from scientific notation that has lost none, such as 4.111111111111111E+15. Programs write
/// doubles this way.
fn expand_scientific(text: &str) -> Option<Zeroizing<String>> {
    let (digits, exponent) = text.split_once(['e', 'E'])?;
    let (whole, part) = digits.split_once(['.', ','])?;
    let is_whole = whole.len() == 1 && exponent.trim_start_matches('+').parse() == Ok(part.len());
    let all = Zeroizing::new([whole, part].concat());
    let is_exact = all.parse::<u64>().is_ok_and(|value| value < F64_EXACT_LIMIT);
    (is_whole && is_exact && all.len() > SPREADSHEET_DIGITS).then_some(all)
}

/// Returns whether an identifier is in scientific notation, such as 1.23E+17. A value such as 12E5 could be a real
/// identifier.
pub fn is_scientific_id(text: &str) -> bool {
    is_scientific(text) && text.contains(['+', '.', ','])
}

/// Whether digits were replaced, as in 411111******1111.
pub fn is_masked(text: &str) -> bool {
    let is_mask = |c: &char| matches!(c, '*' | 'x' | 'X' | '#' | '\u{2022}' | '\u{25cf}');
    text.chars().all(|c| c.is_ascii_digit() || is_mask(&c) || is_separator(c))
        && text.chars().filter(is_mask).count() >= MASKED_CHARS_MIN
        && text.bytes().filter(u8::is_ascii_digit).count() >= MASKED_CHARS_MIN
}

/// Returns whether the text is a placeholder for a missing customer. Storing it would put many people's cards under one
/// subject.
pub fn is_placeholder(text: &str) -> bool {
    const PLACEHOLDERS: [&str; 12] =
        ["na", "null", "none", "nil", "nan", "nat", "undefined", "unknown", "true", "false", "blank", "empty"];
    let name = normalized(text);
    !text.is_empty() && (name.is_empty() || text == "\\N" || PLACEHOLDERS.contains(&name.as_str()))
}

/// Whether all digits are 0 after those that a spreadsheet keeps.
pub fn looks_truncated(text: &str) -> bool {
    let mut rest = text.bytes().filter(u8::is_ascii_digit).skip(SPREADSHEET_DIGITS).peekable();
    rest.peek().is_some() && rest.all(|digit| digit == b'0')
}

/// Returns whether a number with a valid check digit could still be truncated. If several digits are lost, the check
/// passes by chance one time in ten. A 16-digit number loses only its last digit, and the Luhn check always detects a
/// change to one digit.
pub fn may_be_truncated(pan: &Pan) -> bool {
    usize::from(pan.digits()) > SPREADSHEET_DIGITS + 1 && std::str::from_utf8(pan.expose()).is_ok_and(looks_truncated)
}

/// Returns whether the text is in scientific notation, such as 4.11111E+15.
fn is_scientific(text: &str) -> bool {
    let Some((digits, exponent)) = text.split_once(['e', 'E']) else { return false };
    let all = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    all(&digits.replacen(['.', ','], "", 1)) && all(exponent.strip_prefix('+').unwrap_or(exponent))
}

/// Returns whether a cell was intended as a card number, even if mistyped. This distinguishes a table from the text
/// above it.
pub fn looks_like_pan(cell: &str) -> bool {
    let Some(text) = text(cell) else { return false };
    let mut digits = 0;
    let mut others = 0;
    // Ignore undecodable characters, so that a space in a legacy encoding is reported as an encoding error instead of
    // making the line a title.
    for c in text.chars().filter(|c| !is_separator(*c) && *c != char::REPLACEMENT_CHARACTER) {
        match c {
            '0'..='9' => digits += 1,
            c if c.is_alphabetic() => others += 1,
            // Punctuation suggests a date or a time.
            _ => others += PAN_LIKE_OTHERS_MAX + 1,
        }
    }
    (digits >= PAN_LIKE_DIGITS_MIN && others <= PAN_LIKE_OTHERS_MAX)
        || is_masked(text)
        || !matches!(number(text), PanCell::Invalid(_, why) if why != BadPan::TrailingData)
}

/// Like [`looks_like_pan`], but also with unusual punctuation, as in 4111.1111.1111.1111.
pub fn may_hold_pan(cell: &str) -> bool {
    let is_text_or_time = cell.contains(|c: char| c.is_alphabetic() || c == ':');
    let digits = cell.bytes().filter(u8::is_ascii_digit).count();
    looks_like_pan(cell) || (digits >= usize::from(DIGITS_MIN) && !is_text_or_time)
}

pub fn classify(text: &str) -> CellKind {
    const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
    const BRANDS: [&str; 20] = [
        "visa",
        "vi",
        "mastercard",
        "master",
        "mc",
        "americanexpress",
        "amex",
        "ax",
        "discover",
        "diners",
        "dinersclub",
        "jcb",
        "unionpay",
        "cup",
        "maestro",
        "mir",
        "rupay",
        "debit",
        "credit",
        "visaelectron",
    ];
    let name = normalized(text);
    if name.is_empty() || ["na", "none", "null", "nan"].contains(&name.as_str()) {
        return CellKind::Empty;
    }
    if BRANDS.contains(&name.as_str()) {
        return CellKind::Brand;
    }
    let is_number = text.bytes().all(|b| b.is_ascii_digit());
    if is_number && text.len() <= 4 {
        return CellKind::VerificationCode;
    }
    let month = |text: &str| {
        text.parse::<u8>().is_ok_and(|month| (1..=12).contains(&month))
            || (text.len() <= 4 && MONTHS.iter().any(|month| text.to_lowercase().starts_with(month)))
    };
    let year = |text: &str| match text.parse::<u16>() {
        Ok(year) => (text.len() == 2) || (2000..2100).contains(&year),
        Err(_) => false,
    };
    let pair = |a: &str, b: &str| (month(a) && year(b)) || (year(a) && month(b));
    let parts: Vec<&str> = text.split(['/', '-', '.', ' ']).filter(|part| !part.is_empty()).collect();
    let is_expiry_date = match parts.as_slice() {
        [a, b] => pair(a, b),
        [a, b, c] => [a, b, c].iter().all(|part| part.len() <= 4) && ((month(a) || month(b)) && (year(c) || year(a))),
        // 122027 and 202712.
        [one] if is_number && one.len() == 6 => [2, 4].iter().any(|offset| {
            let (a, b) = one.split_at_checked(*offset).unwrap_or_default();
            pair(a, b) && [a, b].iter().any(|part| part.len() == 4)
        }),
        _ => false,
    };
    if is_expiry_date { CellKind::Expiry } else { CellKind::Other }
}
