//! Parses a card from one line, which is a table row or a JSON object.

use super::cells::{self, PanCell};
use super::columns::{self, ColumnOptions};
use super::details;
use super::layout::Layout;
use super::line_error::LineError;
use super::names::{self, Role};
use super::object::{Object, Value};
use tally_cli_support::output::UsageError;
use tally_domain::Subject;
use tally_tokenization::card::CardDetails;
use tally_tokenization::pan::BadPan;
use tally_tokenization::plaintext::contains_pan;
use zeroize::Zeroizing;

/// The result of parsing a line.
pub enum ParsedLine {
    /// The line is empty.
    Empty,
    /// The line has headings, a title or totals instead of a card.
    Skipped,
    /// A card, which the node may refuse.
    Card(Card),
    /// The line is not sent, for this reason.
    Rejected(LineError),
}

/// A card as it appears in the file.
pub struct Card {
    /// Its number.
    pub number: PanCell,
    /// The cardholder's identifier.
    pub subject: Option<Subject>,
    /// Its expiry date, holder name and transaction ID, as far as the file has them.
    pub details: CardDetails,
}

/// Parses lines with the settings that the first pass over the file has determined.
pub struct RowParser {
    /// The user's column options.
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
        self.options.subject_column.is_some() || self.layout.as_ref().is_some_and(|layout| layout.is_stripe)
    }

    /// Returns the card ID in a line, if the table has them. It is empty unless it is safe to write to a result file.
    pub fn card_id<'a>(&self, line: Option<&'a str>) -> Option<&'a str> {
        let layout = self.layout.as_ref()?;
        let index = layout.index_of(Role::CardId)?;
        let text = line.and_then(|line| cells::text(layout.split(line).get(index)?));
        Some(text.filter(|text| is_card_id(text)).unwrap_or_default())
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
        let (_, number) = cell(Role::Number).unwrap_or_default();
        let (column_index, subject) = cell(Role::Subject).unwrap_or_default();
        // Our own exports quote every subject, so that one such as `none` is not taken for a placeholder.
        let is_subject_exact = layout.is_stripe && subject.starts_with('"');
        let (Some(number), Some(subject)) = (cells::text(number), cells::text(subject)) else {
            return Ok(ParsedLine::Rejected(LineError::Quote));
        };
        let may_be_heading = !(number.contains(|c: char| c.is_ascii_digit()) || layout.is_stripe && number.is_empty());
        if may_be_heading && layout.is_heading(&self.options, &cells)? {
            return Ok(ParsedLine::Skipped);
        }
        let pan_cell = read_number(number)?;
        if is_totals_row(&cells) {
            return Ok(ParsedLine::Skipped);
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
        Ok(self.card_in_row(pan_cell, subject, |role| Some(cell(role)?.1)))
    }

    /// Completes a card with the other cells of its row.
    fn card_in_row<'a>(
        &self,
        number: PanCell,
        subject: Option<Subject>,
        cell: impl Fn(Role) -> Option<&'a str>,
    ) -> ParsedLine {
        if cell(Role::CardId).is_some_and(|id| !cells::text(id).is_some_and(|id| id.is_empty() || is_card_id(id))) {
            return ParsedLine::Rejected(LineError::CardId);
        }
        let text =
            |role| cell(role).map_or(Ok(None), |cell| details::cell_text(cell, role).map(Some).ok_or(LineError::Quote));
        self.card(number, subject, text)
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
            Some((_, Value::Text(number))) => cells::text(number).unwrap_or(number),
            Some((_, Value::Null)) | None => return Ok(ParsedLine::Rejected(LineError::Json)),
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
        let text = |role| match member(role) {
            None | Some((_, Value::Null)) => Ok(None),
            Some((_, Value::Text(text))) => Ok(Some(text.clone())),
            Some((_, Value::Integer(n))) if matches!(role, Role::ExpiryMonth | Role::ExpiryYear) => {
                Ok(Some(Zeroizing::new(n.to_string())))
            }
            Some((name, _)) => Err(not_a_string(name)),
        };
        Ok(self.card(read_number(number)?, subject, text))
    }

    fn card(&self, number: PanCell, subject: Option<Subject>, detail: impl Fn(Role) -> details::Text) -> ParsedLine {
        let text = subject.as_ref().map_or("", Subject::as_str);
        let is_fraction = |whole: &str| !whole.is_empty() && whole.bytes().all(|b| b.is_ascii_digit());
        match number {
            _ if contains_pan(text.as_bytes()) => ParsedLine::Rejected(LineError::SubjectCard),
            _ if !self.is_subject_explicit() && text.strip_suffix(".0").is_some_and(is_fraction) => {
                ParsedLine::Rejected(LineError::SubjectFraction)
            }
            PanCell::Truncated => ParsedLine::Rejected(LineError::Truncated),
            PanCell::Card(pan) if self.has_truncation && cells::may_be_truncated(&pan) => {
                ParsedLine::Rejected(LineError::Truncated)
            }
            number => match details::read(detail, &number) {
                Ok(details) => ParsedLine::Card(Card { number, subject, details }),
                Err(why) => ParsedLine::Rejected(why),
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

/// Whether a card ID can be written to a result file: it is no card number, and needs no quotes in CSV.
fn is_card_id(text: &str) -> bool {
    Subject::parse(text).is_ok() && !text.starts_with('-') && !contains_pan(text.as_bytes())
}

/// Returns the JSON object on a line. Stripe's table has none: its rows begin with free text.
pub fn object_in_file<'a>(line: &'a str, layout: Option<&Layout>) -> Option<&'a str> {
    object_in(line).filter(|_| !layout.is_some_and(|layout| layout.is_stripe))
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
