//! Parses a card from one line, which is a table row or a JSON object.

use super::cells::{self, CellKind, PanCell};
use super::columns::{self, ColumnOptions};
use super::layout::Layout;
use super::names::{self, Role};
use super::object::{Object, Value};
use tally_cli_support::output::UsageError;
use tally_domain::{Reason, Subject};
use tally_tokenization::pan::BadPan;
use tally_tokenization::plaintext::contains_pan;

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
}

/// Why a line is not sent. The message never repeats the line's content.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// The line exceeds the maximum length.
    #[error("the line is too long: put one card on each line; `jq -c '.[]'` converts a JSON list to this format")]
    TooLong,
    /// The line is not a JSON object of the expected form.
    #[error("the line is not a JSON object with `pan` and an optional plain `subject`, both as text")]
    Json,
    /// A member is not a string. Many programs store numbers as doubles, which lose digits.
    #[error("{name} is not a string: put the value in quotes")]
    Member {
        /// The member's name, formatted for messages.
        name: String,
    },
    /// Two members that are both the card number, or both the subject.
    #[error(
        "two members are both named as the card number, or both as the subject: select one with --number-column or \
         --subject-column, and skip the other with --ignore-column"
    )]
    DuplicateMember,
    /// The line has digits, and precedes a table that has no headings. It is reported instead of skipped, because it
    /// could be a mistyped card number.
    #[error("there is no card number in the line")]
    NoCard,
    /// A quote is unmatched.
    #[error("a quote is unmatched; neither column needs quotes")]
    Quote,
    /// An imported column has a character in another encoding.
    #[error("the line is not valid UTF-8: save the file as UTF-8")]
    Encoding,
    /// The subject is not valid.
    #[error("the {} column is not a valid subject: use up to 64 letters, digits, `.`, `_` and `-`", ordinal(*place))]
    Subject {
        /// The column index, from 0.
        place: usize,
        /// The apparent content of the cell.
        kind: CellKind,
    },
    /// The subject is a card number, which must not be stored in plaintext.
    #[error("the subject is a card number: use a customer ID instead")]
    SubjectCard,
    /// The subject was formatted as a float, so it would not match the same customer in other programs.
    #[error(
        "the subject ends in .0, which suggests that it was exported as a number: format the column as text or, if \
         the value is correct, name the column with --subject-column"
    )]
    SubjectFraction,
    /// The subject was treated as a numeric value, and digits were lost.
    #[error(
        "the subject has lost its last digits, because a spreadsheet keeps 15 digits at most: format the column as \
         text and export it again"
    )]
    SubjectTruncated,
    /// The subject is a placeholder such as `NULL`.
    #[error("the subject is a placeholder such as NULL: leave it empty if there is no customer")]
    PlaceholderSubject,
    /// The card number is masked.
    #[error("the card number is masked: export the full card numbers")]
    Masked,
    /// There is data in a column that the table does not define.
    #[error("column {} contains some data but has no heading", place + 1)]
    Unnamed {
        /// The column index, from 0.
        place: usize,
    },
    /// The card number has lost digits.
    #[error(
        "the card number has lost its last digits: a spreadsheet keeps 15 digits at most; format the column as text \
         and export it again"
    )]
    Truncated,
}

impl LineError {
    /// Returns the error code for the rejects file. It matches the node's code where the node would also refuse the
    /// line.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Truncated | Self::Masked => Reason::CardInvalid,
            Self::SubjectCard => Reason::CardInText,
            _ => Reason::Malformed,
        }
    }
}

fn ordinal(column_index: usize) -> String {
    let words = ["first", "second", "third", "fourth", "fifth"];
    words.get(column_index).map_or_else(|| format!("{}th", column_index + 1), |word| (*word).to_owned())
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
        if let Some(object) = object_in(line) {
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
        let (Some(number), Some(subject)) = (cells::text(number), cells::text(subject)) else {
            return Ok(ParsedLine::Rejected(LineError::Quote));
        };
        if !number.contains(|c: char| c.is_ascii_digit()) && layout.is_heading(&self.options, &cells)? {
            return Ok(ParsedLine::Skipped);
        }
        let pan_cell = read_number(number)?;
        let first = cells.iter().find(|cell| !cells::is_empty(cell)).and_then(|cell| cells::text(cell));
        if !matches!(pan_cell, PanCell::Card(_)) && first.is_some_and(names::is_total) {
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
        if let Some(line_error) = self.subject_error(subject, (name, Some(column_index)))? {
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
        Ok(self.card(pan_cell, subject))
    }

    /// Returns the reason, if any, why plausible text is not a customer number.
    fn subject_error(
        &self,
        text: &str,
        (name, column_index): (&str, Option<usize>),
    ) -> Result<Option<LineError>, UsageError> {
        let is_explicit = self.options.subject_column.is_some();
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
        let (mut number, mut subject, mut unknown) = (None, None, Vec::new());
        for (name, value) in &members {
            let slot = match self.options.role(name, None) {
                Role::Secret => return Err(columns::sensitive_column_error(name, None)),
                Role::Ignored => continue,
                Role::Unknown => {
                    unknown.push((name.as_str(), None));
                    continue;
                }
                Role::Number => &mut number,
                Role::Subject => &mut subject,
            };
            if slot.replace((name.as_str(), value)).is_some() {
                return Ok(ParsedLine::Rejected(LineError::DuplicateMember));
            }
        }
        if !unknown.is_empty() {
            return Err(columns::unknown_columns_error(&unknown));
        }
        let not_a_string = |name| Ok(ParsedLine::Rejected(LineError::Member { name: columns::label(name, None) }));
        let number = match number {
            Some((_, Value::Text(number))) => cells::text(number).unwrap_or(number),
            Some((name, Value::Other)) => return not_a_string(name),
            Some((_, Value::Null)) | None => return Ok(ParsedLine::Rejected(LineError::Json)),
        };
        let subject = match subject {
            None | Some((_, Value::Null)) => None,
            Some((_, Value::Text(text))) if text.is_empty() => None,
            Some((name, Value::Text(text))) => match (self.subject_error(text, (name, None))?, Subject::parse(text)) {
                (Some(line_error), _) => return Ok(ParsedLine::Rejected(line_error)),
                (None, Ok(subject)) => Some(subject),
                (None, Err(_)) => return Ok(ParsedLine::Rejected(LineError::Json)),
            },
            Some((name, Value::Other)) => return not_a_string(name),
        };
        if cells::is_masked(number) {
            return Ok(ParsedLine::Rejected(LineError::Masked));
        }
        Ok(self.card(read_number(number)?, subject))
    }

    fn card(&self, number: PanCell, subject: Option<Subject>) -> ParsedLine {
        let text = subject.as_ref().map_or("", Subject::as_str);
        let is_fraction = |whole: &str| !whole.is_empty() && whole.bytes().all(|b| b.is_ascii_digit());
        match number {
            _ if contains_pan(text.as_bytes()) => ParsedLine::Rejected(LineError::SubjectCard),
            _ if self.options.subject_column.is_none() && text.strip_suffix(".0").is_some_and(is_fraction) => {
                ParsedLine::Rejected(LineError::SubjectFraction)
            }
            PanCell::Truncated => ParsedLine::Rejected(LineError::Truncated),
            PanCell::Card(pan) if self.has_truncation && cells::may_be_truncated(&pan) => {
                ParsedLine::Rejected(LineError::Truncated)
            }
            number => ParsedLine::Card(Card { number, subject }),
        }
    }
}

/// Parses a card number. A trailing verification code causes the whole file to be refused, as a column of codes does.
fn read_number(text: &str) -> Result<PanCell, UsageError> {
    match cells::number(text) {
        PanCell::Invalid(_, why @ BadPan::TrailingData) => Err(UsageError(why.to_string())),
        number => Ok(number),
    }
}

/// Returns the JSON object on a line, without the brackets and commas of an enclosing array.
pub fn object_in(line: &str) -> Option<&str> {
    let text = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    let text = text.strip_prefix('[').map_or(text, str::trim_start);
    let text = text.strip_prefix(',').map_or(text, str::trim_start);
    text.starts_with('{').then(|| text.trim_end_matches([',', ']', ' ', '\t']))
}

/// Returns whether a line is empty, apart from array brackets or Markdown code fences.
fn is_blank(line: &str) -> bool {
    line.chars().all(|c| c.is_whitespace() || matches!(c, '\u{feff}' | '[' | ']' | '`'))
}
