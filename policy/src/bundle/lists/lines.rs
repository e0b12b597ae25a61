//! Splits the lines of a payee list (`lists/*.txt`) into fields. A line is either `ADDRESS = NAME` or a row exported
//! from a spreadsheet. An *entry* is the field that holds the address or bank account.

use super::detect;

/// A field of a line, and where it begins.
pub(super) type Field<'a> = (usize, &'a str);

/// The field separators. A name after `=` may contain any of the others.
const SEPARATORS: [char; 4] = ['=', ',', ';', '\t'];

/// Words in the heading of a spreadsheet's column that has the addresses or accounts.
const HEADINGS: [&str; 10] =
    ["address", "wallet", "iban", "account", "adresse", "konto", "compte", "cuenta", "conto", "rekening"];

/// The number of lines searched for column headings. Exports put a title, a date and an empty row above them.
const TOP_LINES: usize = 10;

/// A word above the headings with at least this many digits may be an account. The parts of a date have fewer.
const ACCOUNT_DIGITS: usize = 5;

/// Reads the whole line as one entry, as edition 1 does.
pub(super) fn single_field(line: &str) -> Vec<Field<'_>> {
    let entry = line.split('#').next().unwrap_or_default();
    let text = entry.trim();
    if text.is_empty() { Vec::new() } else { vec![(entry.len() - entry.trim_start().len(), text)] }
}

/// Returns the non-empty fields of a line. Each separator in the line is tried in turn until one field is a valid
/// entry. For example, `Smith, John;0x...` is split at the semicolon, and the name keeps its comma.
///
/// # Errors
/// The byte offset of an ambiguous `#`, which could either begin a comment or belong to a name.
pub(super) fn fields<'a>(line: &'a str, is_entry: &dyn Fn(&str) -> bool) -> Result<Vec<Field<'a>>, usize> {
    let mut separators = Vec::new();
    let mut start = 0;
    let mut quoted = false;
    let mut end = line.len();
    for (offset, c) in line.char_indices() {
        match c {
            '"' => quoted = !quoted,
            '#' if !quoted => {
                let before = line.get(start..offset).unwrap_or_default();
                let after = line.get(offset + 1..).unwrap_or_default();
                let is_spaced = before.ends_with(char::is_whitespace) && !after.starts_with(char::is_alphanumeric);
                let follows_entry = is_entry(before.trim()) || detect::count_payees(before) > 0;
                let in_table = !separators.is_empty() || after.contains(SEPARATORS);
                if !is_spaced && !follows_entry && in_table && !line.trim_start().starts_with('#') {
                    return Err(offset);
                }
                end = offset;
                break;
            }
            c if !quoted && SEPARATORS.contains(&c) => {
                if !separators.contains(&c) {
                    separators.push(c);
                }
                start = offset + 1;
            }
            _ => {}
        }
    }
    let line = line.get(..end).unwrap_or_default();
    let mut splits = separators.into_iter().map(|separator| split_fields(line, separator));
    let first = splits.next().unwrap_or_else(|| field(line, 0, end).into_iter().collect());
    let has_entry = |fields: &Vec<Field<'_>>| fields.iter().any(|(_, field)| is_entry(field));
    Ok(if has_entry(&first) { first } else { splits.find(has_entry).unwrap_or(first) })
}

fn split_fields(line: &str, separator: char) -> Vec<Field<'_>> {
    let mut found = Vec::new();
    let mut start = 0;
    let mut quoted = false;
    for (offset, c) in line.char_indices() {
        match c {
            '"' => quoted = !quoted,
            c if c == separator && !quoted && (c != '=' || found.is_empty()) => {
                found.extend(field(line, start, offset));
                start = offset + 1;
            }
            _ => {}
        }
    }
    found.extend(field(line, start, line.len()));
    found
}

/// Returns the text between two byte offsets of a line, without surrounding spaces and quotes.
fn field(line: &str, start: usize, end: usize) -> Option<Field<'_>> {
    let text = line.get(start..end)?;
    let inner = text.trim();
    let bare = inner.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).map_or(inner, str::trim);
    let offset = start + text.find(bare)?;
    (!bare.is_empty()).then_some((offset, bare))
}

/// Where the entries of a table begin: after its headings, and the lines that a spreadsheet has above them. No line is
/// skipped that may be an entry.
pub(super) fn after_headings(text: &str) -> usize {
    let mut offset = 0;
    let mut data_start = 0;
    for line in text.split_inclusive('\n').take(TOP_LINES) {
        offset += line.len();
        let bare = line.trim().trim_matches('"');
        let may_be_entry = detect::count_payees(line) > 0
            || line.split(|c: char| !c.is_alphanumeric()).any(|word| {
                word.starts_with("0x") || word.bytes().filter(u8::is_ascii_digit).count() >= ACCOUNT_DIGITS
            });
        if may_be_entry && !bare.starts_with('#') {
            break;
        }
        // Spreadsheets state the separator of their columns like this.
        let declares_separator = bare.strip_prefix("sep=").is_some_and(|rest| rest.chars().count() <= 1);
        if declares_separator || is_heading(bare) {
            data_start = offset;
        }
    }
    data_start
}

/// Whether a line has the headings of the columns.
fn is_heading(line: &str) -> bool {
    let has_heading_word = |field: &str| HEADINGS.iter().any(|heading| field.to_lowercase().contains(heading));
    !line.contains(|c: char| c.is_ascii_digit() || matches!(c, ':' | '#'))
        && line.split(SEPARATORS).any(has_heading_word)
}
