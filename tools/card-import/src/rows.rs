//! Parses a card from one line, which is a table row or a JSON object.

use super::cells::{self, PanCell};
use super::columns::{self, ColumnOptions};
use super::details;
use super::layout::Layout;
use super::line_error::LineError;
use super::names::{self, Role};
use super::object::{Object, Value};
use super::origin::safe_id;
use super::vendors::Vendor;
use tally_cli_support::output::UsageError;
use tally_domain::Subject;
use tally_tokenization::card::CardDetails;
use tally_tokenization::pan::BadPan;
use tally_tokenization::plaintext::contains_pan;
use zeroize::Zeroizing;

pub enum ParsedLine {
    Empty,
    /// The line has headings, a title or totals instead of a card.
    Skipped,
    /// The line has a customer without a card.
    Customer,
    /// A card, which the node may refuse.
    Card(Card),
    /// The line is not sent, for this reason.
    Rejected(LineError),
}

/// A card as it appears in the file.
pub struct Card {
    pub number: PanCell,
    /// The cardholder's identifier.
    pub subject: Option<Subject>,
    /// Its expiry date, holder name and transaction ID, as far as the file has them.
    pub details: CardDetails,
}

/// Parses lines with the settings that the first pass over the file has determined.
pub struct RowParser {
    pub options: ColumnOptions,
    /// The table's columns. `None` if no table has been found, as in an NDJSON file.
    pub layout: Option<Layout>,
    /// The first line with a JSON object, if there is one.
    pub first_json_line: Option<u64>,
    /// Whether a spreadsheet has truncated numbers in this file. If so, long numbers that look truncated are rejected
    /// even with a valid check digit.
    pub has_truncation: bool,
}

impl RowParser {
    /// Reads a line.
    ///
    /// # Errors
    /// [`UsageError`] if the line shows that the whole file must be refused.
    pub fn line(&self, number: u64, line: Option<&str>) -> Result<ParsedLine, UsageError> {
        let Some(line) = line else { return Ok(ParsedLine::Rejected(LineError::TooLong)) };
        if let Some(object) = object_in_file(line, self.layout.as_ref()) {
            return self.object(object);
        }
        match &self.layout {
            _ if is_blank(line) => Ok(ParsedLine::Empty),
            Some(layout) if number >= layout.first_row_line => self.row(layout, line),
            Some(layout) if number + 1 == layout.first_row_line && layout.has_headings() => Ok(ParsedLine::Skipped),
            _ if self.first_json_line.is_some_and(|first| number > first) => Ok(ParsedLine::Rejected(LineError::Json)),
            // Titles can contain dates, but a damaged card must not be skipped as a title.
            layout
                if line.contains(|c: char| c.is_ascii_digit())
                    && !layout.as_ref().is_some_and(Layout::has_headings) =>
            {
                Ok(ParsedLine::Rejected(LineError::NoCard))
            }
            _ => Ok(ParsedLine::Skipped),
        }
    }

    /// Returns the name and index of the subject column, for messages. For JSON, the name is `subject`.
    pub fn subject(&self) -> (&str, Option<usize>) {
        let column = self.layout.as_ref().and_then(|layout| {
            let column_index = layout.index_of(Role::Subject)?;
            Some((layout.columns.get(column_index)?.name.as_str(), Some(column_index)))
        });
        column.unwrap_or(("subject", None))
    }

    /// Whether the subjects are taken as they are, because an option or Stripe's layout says what the column holds.
    pub fn is_subject_explicit(&self) -> bool {
        self.options.subject_column.is_some() || self.vendor().is_some_and(Vendor::is_stripe)
    }

    /// The processor whose layout the file has.
    pub fn vendor(&self) -> Option<&'static Vendor> {
        self.layout.as_ref()?.vendor
    }

    /// Returns the text with a role even in an invalid line, if there is such a column or member.
    pub fn cell(&self, line: &str, role: Role) -> Option<Zeroizing<String>> {
        if let Some(object) = object_in_file(line, self.layout.as_ref()) {
            let Object(members) = serde_json::from_str(object).ok()?;
            let (_, value) = members.iter().find(|(name, _)| self.options.role(name, None) == role)?;
            return Some(member_text(value, role).unwrap_or_default());
        }
        let layout = self.layout.as_ref()?;
        let index = layout.index_of(role)?;
        Some(layout.split(line).get(index).and_then(|cell| details::cell_text(cell, role)).unwrap_or_default())
    }

    /// Tells a customer without a card from a card whose number is missing or in another cell.
    fn without_number(&self, line: &str) -> ParsedLine {
        let has = |role| self.cell(line, role).is_some_and(|text| !text.is_empty());
        let is_card = Role::READ.iter().any(|(role, ..)| role.is_expiry() && has(*role))
            || (has(Role::CardId) && !self.vendor().is_some_and(|vendor| vendor.has_other_methods))
            || contains_pan(line.as_bytes());
        if is_card { ParsedLine::Rejected(LineError::EmptyNumber) } else { ParsedLine::Customer }
    }

    fn row(&self, layout: &Layout, line: &str) -> Result<ParsedLine, UsageError> {
        let cells = layout.split(line);
        if cells.iter().all(|cell| cells::is_empty(cell)) {
            return Ok(ParsedLine::Empty);
        }
        let cell = |role: Role| {
            let column_index = layout.index_of(role)?;
            Some((column_index, cells.get(column_index).copied().unwrap_or_default()))
        };
        let (number_index, number) = cell(Role::Number).unwrap_or_default();
        let (column_index, subject) = cell(Role::Subject).unwrap_or_default();
        // Our own exports quote every subject, so that one such as `none` is not taken for a placeholder.
        let is_subject_exact = layout.vendor.is_some_and(Vendor::is_stripe) && subject.starts_with('"');
        let (Some(number), Some(subject)) = (cells::text(number), cells::text(subject)) else {
            return Ok(ParsedLine::Rejected(LineError::Quote));
        };
        let may_be_heading =
            !(number.contains(|c: char| c.is_ascii_digit()) || layout.vendor.is_some() && number.is_empty());
        if may_be_heading && layout.is_heading(&self.options, &cells)? {
            return Ok(ParsedLine::Skipped);
        }
        let pan_cell = read_number(number)?;
        if is_totals_row(&cells) {
            return Ok(ParsedLine::Skipped);
        }
        if number.is_empty() {
            let is_cut_off = number_index >= cells.len();
            return Ok(if is_cut_off {
                ParsedLine::Rejected(LineError::EmptyNumber)
            } else {
                self.without_number(line)
            });
        }
        let has_role = |column_index: usize| {
            layout.columns.get(column_index).is_some_and(|column| column.role != Role::Unknown)
                || self.options.role("", Some(column_index)) == Role::Ignored
        };
        let unnamed = |(column_index, cell): (usize, &&str)| {
            (!has_role(column_index) && !cells::is_empty(cell)).then_some(column_index)
        };
        if let Some(column_index) = cells.iter().enumerate().find_map(unnamed) {
            return Ok(ParsedLine::Rejected(LineError::Unnamed { place: column_index }));
        }
        if [number, subject].iter().any(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
            return Ok(ParsedLine::Rejected(LineError::Encoding));
        }
        if cells::is_masked(number) {
            return Ok(ParsedLine::Rejected(LineError::Masked));
        }
        let name = layout.columns.get(column_index).map_or("", |column| &column.name);
        if !is_subject_exact && let Some(line_error) = self.subject_error(subject, (name, Some(column_index)))? {
            return Ok(ParsedLine::Rejected(line_error));
        }
        let subject = match (subject, Subject::parse(subject)) {
            ("", _) => None,
            (_, Ok(subject)) => Some(subject),
            (text, Err(_)) => {
                return Ok(ParsedLine::Rejected(LineError::Subject {
                    place: column_index,
                    kind: cells::classify(text),
                }));
            }
        };
        let text =
            |role| cell(role).map(|(_, cell)| details::cell_text(cell, role).ok_or(LineError::Quote)).transpose();
        Ok(self.card(pan_cell, subject, text))
    }

    /// Returns the reason, if any, why plausible text is not a customer number.
    fn subject_error(
        &self,
        text: &str,
        (name, column_index): (&str, Option<usize>),
    ) -> Result<Option<LineError>, UsageError> {
        let is_explicit = self.is_subject_explicit();
        match text {
            "" => Ok(None),
            _ if cells::is_placeholder(text) => Ok(Some(LineError::PlaceholderSubject)),
            _ if is_explicit => Ok(None),
            _ if cells::is_scientific_id(text) => Ok(Some(LineError::SubjectTruncated)),
            _ if names::may_be_names(name) && !text.contains(|c: char| c.is_ascii_digit()) => {
                Err(columns::personal_names_error(name, column_index))
            }
            _ => Ok(None),
        }
    }

    fn object(&self, text: &str) -> Result<ParsedLine, UsageError> {
        let Ok(Object(members)) = serde_json::from_str::<Object>(text) else {
            let has_several_objects = serde_json::Deserializer::from_str(text)
                .into_iter::<Object>()
                .next()
                .is_some_and(|first| first.is_ok());
            return match has_several_objects {
                true => Err(UsageError(
                    "there are several JSON objects here: write each on a line, as `jq -c '.[]'` does".into(),
                )),
                false => Ok(ParsedLine::Rejected(LineError::Json)),
            };
        };
        let mut found: Vec<(Role, &str, &Value)> = Vec::new();
        let mut unknown = Vec::new();
        for (name, value) in &members {
            match self.options.role(name, None) {
                Role::Secret => return Err(columns::sensitive_column_error(name, None)),
                Role::Ignored => {}
                Role::Unknown => unknown.push((name.as_str(), None)),
                role if found.iter().any(|(other, ..)| *other == role) => {
                    return Ok(ParsedLine::Rejected(LineError::DuplicateMember));
                }
                role => found.push((role, name, value)),
            }
        }
        let member =
            |role: Role| found.iter().find(|(other, ..)| *other == role).map(|(_, name, value)| (*name, *value));
        if unknown.iter().any(|(name, _)| ["customers", "cards"].contains(name)) && member(Role::Number).is_none() {
            return Err(UsageError(
                "this looks like Stripe's JSON layout, but the file does not begin with `{\"customers\": [`: remove \
                 anything before that"
                    .into(),
            ));
        }
        if !unknown.is_empty() {
            return Err(columns::unknown_columns_error(&unknown));
        }
        let not_a_string = |name| LineError::Member { name: columns::label(name, None) };
        let number = match member(Role::Number) {
            Some((_, Value::Text(number))) if !cells::is_empty(number) => cells::text(number).unwrap_or(number),
            Some((_, Value::Text(_) | Value::Null)) => return Ok(self.without_number(text)),
            None => return Ok(ParsedLine::Rejected(LineError::Json)),
            Some((name, _)) => return Ok(ParsedLine::Rejected(not_a_string(name))),
        };
        let subject = match member(Role::Subject) {
            None | Some((_, Value::Null)) => None,
            Some((_, Value::Text(text))) if text.is_empty() => None,
            Some((name, Value::Text(text))) => match (self.subject_error(text, (name, None))?, Subject::parse(text)) {
                (Some(line_error), _) => return Ok(ParsedLine::Rejected(line_error)),
                (None, Ok(subject)) => Some(subject),
                (None, Err(_)) => return Ok(ParsedLine::Rejected(LineError::Json)),
            },
            Some((name, _)) => return Ok(ParsedLine::Rejected(not_a_string(name))),
        };
        if cells::is_masked(number) {
            return Ok(ParsedLine::Rejected(LineError::Masked));
        }
        let text = |role| {
            member(role).map(|(name, value)| member_text(value, role).ok_or_else(|| not_a_string(name))).transpose()
        };
        Ok(self.card(read_number(number)?, subject, text))
    }

    fn card(&self, number: PanCell, subject: Option<Subject>, detail: impl Fn(Role) -> details::Text) -> ParsedLine {
        let text = subject.as_ref().map_or("", Subject::as_str);
        let is_fraction = |whole: &str| !whole.is_empty() && whole.bytes().all(|b| b.is_ascii_digit());
        let subject = match self.options.subject_prefix.as_deref().filter(|_| subject.is_some()) {
            None if contains_pan(text.as_bytes()) => return ParsedLine::Rejected(LineError::SubjectCard),
            None => subject.clone(),
            prefix => match safe_id(prefix, text, &number).and_then(|id| Subject::parse(&id).ok()) {
                // The truncation is counted and reported below.
                None if matches!(number, PanCell::Truncated) => None,
                None => return ParsedLine::Rejected(LineError::PrefixedSubject),
                prefixed => prefixed,
            },
        };

        let id_prefix = self.options.card_id_prefix.as_deref();
        match number {
            _ if !self.is_subject_explicit() && text.strip_suffix(".0").is_some_and(is_fraction) => {
                ParsedLine::Rejected(LineError::SubjectFraction)
            }
            PanCell::Truncated => ParsedLine::Rejected(LineError::Truncated),
            PanCell::Card(pan) if self.has_truncation && cells::may_be_truncated(&pan) => {
                ParsedLine::Rejected(LineError::Truncated)
            }
            number => match (detail(Role::CardId), details::read(&detail, &number, self.options.expiry_format)) {
                (Ok(Some(id)), _)
                    if matches!(number, PanCell::Card(_)) && safe_id(id_prefix, &id, &number).is_none() =>
                {
                    ParsedLine::Rejected(LineError::CardId)
                }
                (Ok(_), Ok(details)) => ParsedLine::Card(Card { number, subject, details }),
                (Err(why), _) | (_, Err(why)) => ParsedLine::Rejected(why),
            },
        }
    }
}

/// A name can begin like a total, as `Total Fitness` does. A row with a damaged or misplaced card number must be
/// reported, so it never counts as one.
fn is_totals_row(row: &[&str]) -> bool {
    let first = row.iter().find(|cell| !cells::is_empty(cell)).and_then(|cell| cells::text(cell));
    first.is_some_and(names::is_total) && !row.iter().any(|cell| cells::may_hold_pan(cell))
}

/// Parses a card number. A trailing verification code causes the whole file to be refused, as a column of codes does.
fn read_number(text: &str) -> Result<PanCell, UsageError> {
    match cells::number(text) {
        PanCell::Invalid(_, why @ BadPan::TrailingData) => Err(UsageError(why.to_string())),
        number => Ok(number),
    }
}

/// Returns the text of a member with this role, or `None` if it has another type.
fn member_text(value: &Value, role: Role) -> Option<Zeroizing<String>> {
    match value {
        Value::Null => Some(Zeroizing::default()),
        Value::Text(text) => Some(text.clone()),
        Value::Integer(number) if role.is_expiry() => Some(Zeroizing::new(number.to_string())),
        _ => None,
    }
}

/// Returns the JSON object on a line. A processor's table has none: its rows may begin with free text.
pub fn object_in_file<'a>(line: &'a str, layout: Option<&Layout>) -> Option<&'a str> {
    object_in(line).filter(|_| layout.is_none_or(|layout| layout.vendor.is_none()))
}

/// Returns the JSON object on a line, without the brackets and commas of an enclosing array.
fn object_in(line: &str) -> Option<&str> {
    let text = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    let text = text.strip_prefix('[').map_or(text, str::trim_start);
    let text = text.strip_prefix(',').map_or(text, str::trim_start);
    text.starts_with('{').then(|| text.trim_end_matches([',', ']', ' ', '\t']))
}

/// Returns whether a line is empty, apart from array brackets or Markdown code fences.
fn is_blank(line: &str) -> bool {
    line.chars().all(|c| c.is_whitespace() || matches!(c, '\u{feff}' | '[' | ']' | '`'))
}
