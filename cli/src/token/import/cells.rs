//! Cells of a line, without what spreadsheets put around them, and what the text in one looks like.

use super::names::plain;
use tally_domain::SecretBytes;
use tally_tokenization::Pan;
use tally_tokenization::pan::{BadPan, DIGITS_MIN, is_between};
use zeroize::Zeroizing;

/// What stands between columns, in exports of the usual programs.
pub const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// Significant digits that spreadsheets keep of a number; those after them become 0 (Microsoft's specifications of Excel,
/// "Number precision").
const SPREADSHEET_DIGITS: usize = 15;

/// From here on a double does not hold every whole number (IEEE 754): 2^53.
const EXACT_BELOW: u64 = 1 << 53;

/// Digits from which a cell was meant as a card number, if hardly anything else is in it: two are missing from the shortest.
const MEANT_DIGITS: usize = DIGITS_MIN as usize - 2;

/// Other characters in such a cell: letters that look like digits.
const MEANT_OTHERS_MAX: usize = 2;

/// Digits that stay in a masked card number, and fewest signs in place of the others.
const MASKED_PART: usize = 4;

/// Groups of three digits behind the first, in the shortest card number.
const THOUSANDS_MIN: usize = 3;

/// A cell in the column of card numbers.
pub enum Number {
    /// A card number. Its digits are sent, which every release of a node reads.
    Card(Pan),
    /// A program has taken it for a quantity, and digits are lost.
    Shortened,
    /// It is none, for this reason. The node says so itself.
    Not(SecretBytes, BadPan),
}

/// What a cell looks like that is taken for a customer's number because of its place alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Look {
    /// Up to four digits: card verification codes are so, where a spreadsheet has cut zeros off.
    Code,
    /// When a card ends.
    Expiry,
    /// Who issues it.
    Brand,
    /// That there is nothing.
    Nothing,
    /// Anything else.
    Other,
}

/// The cells of a line, as they are. A separator within quotes is text.
pub fn split(line: &str, separator: char) -> Vec<&str> {
    let (mut cells, mut from, mut is_quoted, mut inside, mut fresh) = (Vec::new(), 0, false, false, true);
    for (at, c) in line.char_indices() {
        match c {
            // A quote that is doubled closes and opens.
            '"' if is_quoted || fresh => (is_quoted, inside) = (true, !inside),
            c if c == separator && !inside => {
                cells.push(line.get(from..at).unwrap_or_default());
                (from, is_quoted, fresh) = (at + c.len_utf8(), false, true);
            }
            // A formula may begin with text, as in ="4111…".
            c if c == '=' || is_blank(c) => {}
            _ => fresh = false,
        }
    }
    cells.push(line.get(from..).unwrap_or_default());
    cells
}

/// Whether a separator is in a line at all, outside quotes.
pub fn has(line: &str, separator: char) -> bool {
    line.contains(separator) && split(line, separator).len() > 1
}

fn is_blank(c: char) -> bool {
    c.is_whitespace() || (is_between(c) && !matches!(c, '-' | '\u{2010}'..='\u{2015}' | '\u{2212}'))
}

/// The text of a cell, without quotes, and without what makes a spreadsheet keep a number's digits: `="4111…"`, `'4111…`.
/// `None` if a quote is left over: no cell that the import uses has one.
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

/// Whether nothing is in a cell.
pub fn is_empty(cell: &str) -> bool {
    text(cell).is_some_and(str::is_empty)
}

/// Reads a card number.
pub fn number(text: &str) -> Number {
    match rewritten(text) {
        Some(digits) => plain_number(&digits),
        None => plain_number(text),
    }
}

/// The digits of a number that is written with those of East Asian keyboards, or in thousands (4,111,111,111,111,111) by a program
/// that takes it for a quantity; nothing if it is neither.
fn rewritten(text: &str) -> Option<Zeroizing<String>> {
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

fn plain_number(text: &str) -> Number {
    let bad = match Pan::parse(text.as_bytes()) {
        Ok(pan) => return Number::Card(pan),
        Err(bad) => bad,
    };
    if is_power_of_ten(text) {
        return match unshortened(text).map(|digits| Pan::parse(digits.as_bytes())) {
            Some(Ok(pan)) => Number::Card(pan),
            _ => Number::Shortened,
        };
    }
    // Tables with gaps are kept as fractions by some programs: 4111111111111111.0.
    if let Some((whole, zeros)) = text.split_once(['.', ','])
        && !zeros.is_empty()
        && zeros.bytes().all(|b| b == b'0')
        && let Ok(quantity) = whole.parse::<u64>()
    {
        return match Pan::parse(whole.as_bytes()) {
            Ok(pan) if quantity < EXACT_BELOW => Number::Card(pan),
            Ok(_) => Number::Shortened,
            Err(_) if is_cut(whole) => Number::Shortened,
            Err(bad) => Number::Not(bare(whole), bad),
        };
    }
    if bad == BadPan::Luhn && is_cut(text) { Number::Shortened } else { Number::Not(bare(text), bad) }
}

/// Without what may stand between digits, if nothing else is there: nodes of the last release know fewer of these characters.
fn bare(text: &str) -> SecretBytes {
    let is_number = text.chars().all(|c| c.is_ascii_digit() || is_between(c));
    let mut kept = Vec::with_capacity(text.len());
    match is_number {
        true => kept.extend(text.bytes().filter(u8::is_ascii_digit)),
        false => kept.extend_from_slice(text.as_bytes()),
    }
    SecretBytes::new(kept)
}

/// The digits of such as 4.111111111111111E+15, which has all of them: programs that keep a double write it so.
fn unshortened(text: &str) -> Option<Zeroizing<String>> {
    let (digits, power) = text.split_once(['e', 'E'])?;
    let (whole, part) = digits.split_once(['.', ','])?;
    let is_whole = whole.len() == 1 && power.trim_start_matches('+').parse() == Ok(part.len());
    let all = Zeroizing::new([whole, part].concat());
    let is_exact = all.parse::<u64>().is_ok_and(|quantity| quantity < EXACT_BELOW);
    (is_whole && is_exact && all.len() > SPREADSHEET_DIGITS).then_some(all)
}

/// Whether a customer's number was written as a quantity: 1.23E+17. One such as 12E5 may be a code.
pub fn is_quantity(text: &str) -> bool {
    is_power_of_ten(text) && text.contains(['+', '.', ','])
}

/// Whether digits were replaced, as in 411111******1111.
pub fn is_masked(text: &str) -> bool {
    let is_mask = |c: &char| matches!(c, '*' | 'x' | 'X' | '#' | '\u{2022}' | '\u{25cf}');
    text.chars().all(|c| c.is_ascii_digit() || is_mask(&c) || is_between(c))
        && text.chars().filter(is_mask).count() >= MASKED_PART
        && text.bytes().filter(u8::is_ascii_digit).count() >= MASKED_PART
}

/// Whether a program has written that there is no customer. Kept, it would be one customer with the cards of many people.
pub fn is_nobody(text: &str) -> bool {
    const NOBODY: [&str; 12] =
        ["na", "null", "none", "nil", "nan", "nat", "undefined", "unknown", "true", "false", "blank", "empty"];
    let name = plain(text);
    !text.is_empty() && (name.is_empty() || text == "\\N" || NOBODY.contains(&name.as_str()))
}

/// Whether all digits are 0 after those that a spreadsheet keeps.
pub fn is_cut(text: &str) -> bool {
    let mut rest = text.bytes().filter(u8::is_ascii_digit).skip(SPREADSHEET_DIGITS).peekable();
    rest.peek().is_some() && rest.all(|digit| digit == b'0')
}

/// Whether a number with a right check digit may be a cut one: where several digits are lost, it is right by chance for one in ten.
/// Where one is, it never is.
pub fn is_doubtful(pan: &Pan) -> bool {
    usize::from(pan.digits()) > SPREADSHEET_DIGITS + 1 && std::str::from_utf8(pan.expose()).is_ok_and(is_cut)
}

/// Whether it is such as 4.11111E+15.
fn is_power_of_ten(text: &str) -> bool {
    let Some((digits, power)) = text.split_once(['e', 'E']) else { return false };
    let all = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    all(&digits.replacen(['.', ','], "", 1)) && all(power.strip_prefix('+').unwrap_or(power))
}

/// Whether a cell was meant as a card number, mistyped or not. It tells a table from what stands above it.
pub fn is_meant_as_number(cell: &str) -> bool {
    let Some(text) = text(cell) else { return false };
    let (mut digits, mut others) = (0, 0);
    // A space of an older encoding is told of as what it is, not left out with a title.
    for c in text.chars().filter(|c| !is_between(*c) && *c != char::REPLACEMENT_CHARACTER) {
        match c {
            '0'..='9' => digits += 1,
            c if c.is_alphabetic() => others += 1,
            // Dates and times have these.
            _ => others += MEANT_OTHERS_MAX + 1,
        }
    }
    (digits >= MEANT_DIGITS && others <= MEANT_OTHERS_MAX)
        || is_masked(text)
        || !matches!(number(text), Number::Not(_, why) if why != BadPan::Behind)
}

/// What a cell looks like.
pub fn look(text: &str) -> Look {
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
    let name = plain(text);
    if name.is_empty() || ["na", "none", "null", "nan"].contains(&name.as_str()) {
        return Look::Nothing;
    }
    if BRANDS.contains(&name.as_str()) {
        return Look::Brand;
    }
    let is_number = text.bytes().all(|b| b.is_ascii_digit());
    if is_number && text.len() <= 4 {
        return Look::Code;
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
    let expires = match parts.as_slice() {
        [a, b] => pair(a, b),
        [a, b, c] => [a, b, c].iter().all(|part| part.len() <= 4) && ((month(a) || month(b)) && (year(c) || year(a))),
        // 122027 and 202712.
        [one] if is_number && one.len() == 6 => [2, 4].iter().any(|at| {
            let (a, b) = one.split_at_checked(*at).unwrap_or_default();
            pair(a, b) && [a, b].iter().any(|part| part.len() == 4)
        }),
        _ => false,
    };
    if expires { Look::Expiry } else { Look::Other }
}
