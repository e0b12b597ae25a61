//! The first pass over a file, before anything is sent: finds its columns, counts their contents, and looks for signs
//! that a column is misread.

use super::cells::{CellKind, PanCell, classify, looks_truncated, may_be_truncated};
use super::columns::{ColumnOptions, option, with_line_number};
use super::duplicates::{Duplicates, SeenCards};
use super::layout::{HeaderScanner, Layout};
use super::line_error::LineError;
use super::lines::{Encoding, Line};
use super::names::Role;
use super::records::Records;
use super::rows::{ParsedLine, RowParser, object_in_file};
use std::fmt::Display;
use std::io;
use tally_cli_support::output::UsageError;
use tally_tokenization::pan::{Form, RevealedPan};
use tally_tokenization::plaintext::contains_pan;

/// An unnamed second column is refused if it has fewer than one plausible customer number per this many suspicious
/// cells. A cell is suspicious if it looks like a verification code, expiry date or card brand. With this ratio, a few
/// typos do not make such a column pass as customer numbers.
const SUSPICIOUS_RATIO: u64 = 20;

/// The number of significant digits that spreadsheets keep.
const SPREADSHEET_DIGITS: usize = 15;

/// One ID in ten passes for a card number by chance. If most do, and more than this many, they are card numbers.
const CARD_LIKE_IDS_MAX: u64 = 10;

/// The maximum number of lines that a dry run lists.
const LISTED_MAX: usize = 10;

/// The result of the first pass over a file.
pub struct Survey {
    /// The settings for parsing the file.
    pub parser: RowParser,
    /// Whether the file has Stripe's JSON layout. The position of a card then takes the place of a line number.
    pub is_stripe_json: bool,
    pub encoding: Encoding,
    /// How many lines it has.
    pub lines: u64,
    /// Statistics about the lines.
    pub stats: LineStats,
    /// A further pass finds them, if this one has seen a card twice.
    pub duplicates: Duplicates,
    /// Whether the separator was detected only inside the table, so that earlier lines may have been counted
    /// differently.
    pub separator_found_late: bool,
}

/// Statistics about a file's lines.
#[derive(Default)]
pub struct LineStats {
    /// The number of rows that will be sent.
    pub cards: u64,
    pub seen: SeenCards,
    /// The line number and masked PAN of the first valid card.
    pub first_valid_card: Option<(u64, String)>,
    /// The number of lines that will be rejected.
    pub rejected: u64,
    /// The first rejected lines, with the reasons.
    pub first_rejected: Vec<(u64, String)>,
    /// The first lines without a card: headings, titles, sums.
    pub skipped: Vec<u64>,
    /// The number of rows that will be sent although their card number is invalid.
    invalid_pans: u64,
    subjects: u64,
    /// The number of lines with an ID that would be taken for a card number without its prefix.
    card_like_ids: u64,
    /// Whether any card has an expiry date, a holder name or a transaction ID.
    pub has_details: bool,
    pub has_expiry: bool,
    pub has_link_id: bool,
    /// The number of rows with a customer and no card.
    pub without_card: u64,
    /// The count of truncated card numbers, and the first line with one.
    truncated: u64,
    first_truncated: Option<u64>,
    /// The count of card numbers that may be truncated.
    maybe_truncated: u64,
    cell_kinds: CellKindCounts,
    /// Lines whose subject is a placeholder such as `NULL`.
    placeholders: AffectedLines,
    /// The lines whose subject looks truncated by a spreadsheet. The next two fields count the subjects that are long
    /// enough to be truncated, and record whether at least one was certainly truncated.
    truncated_subjects: AffectedLines,
    long_subjects: u64,
    is_truncation_certain: bool,
    /// The count of lines with digits above the table, and the first few of them. They are titles if the table has
    /// headings.
    lines_above_table: u64,
    first_lines_above_table: Vec<u64>,
}

/// The lines that have one kind of error.
#[derive(Default)]
struct AffectedLines {
    first: Option<u64>,
    count: u64,
}

impl AffectedLines {
    fn add(&mut self, line: u64) {
        self.first.get_or_insert(line);
        self.count += 1;
    }

    /// The first line, and how many more there are.
    fn to_text(&self) -> Option<String> {
        let first = self.first?;
        Some(if self.count == 1 {
            format!("line {first}")
        } else {
            format!("line {first} and {} more", self.count - 1)
        })
    }
}

/// Counts, by apparent content, of the second-column cells that are assumed to be customer numbers.
#[derive(Default)]
struct CellKindCounts {
    codes: u64,
    expiries: u64,
    brands: u64,
    others: u64,
}

impl CellKindCounts {
    fn count(&mut self, kind: CellKind) {
        match kind {
            CellKind::VerificationCode => self.codes += 1,
            CellKind::Expiry => self.expiries += 1,
            CellKind::Brand => self.brands += 1,
            CellKind::Empty => {}
            CellKind::Other => self.others += 1,
        }
    }

    /// Fails if the cells look like verification codes, dates or brands instead of customer numbers.
    fn check(&self) -> Result<(), UsageError> {
        let Self { codes, expiries, brands, others } = *self;
        if others * SUSPICIOUS_RATIO >= (codes + expiries + brands).max(1) {
            return Ok(());
        }
        let all = [
            (
                codes,
                "contains only numbers of up to four digits, like verification codes, which must not be stored: \
                 remove it from the file",
            ),
            (expiries, "appears to contain expiry dates: read them with --expiry-column 2"),
            (brands, "contains card brands: skip it with --ignore-column 2"),
        ];
        match all.into_iter().max_by_key(|(count, _)| *count) {
            Some((1.., message)) => Err(UsageError(format!(
                "the second column has no heading and {message}. If they are customer IDs, pass --subject-column 2"
            ))),
            _ => Ok(()),
        }
    }
}

impl Survey {
    /// Returns an upper bound on the number of rows that will be sent.
    pub fn rows(&self) -> u64 {
        if self.separator_found_late { self.lines } else { self.stats.cards }
    }
}

impl LineStats {
    pub fn valid_cards(&self) -> u64 {
        self.cards - self.invalid_pans
    }

    /// Returns whether any card has a subject.
    pub fn has_subjects(&self) -> bool {
        self.subjects > 0
    }

    fn count(&mut self, number: u64, parsed_line: ParsedLine, by_position: bool, options: &ColumnOptions) {
        match parsed_line {
            ParsedLine::Empty => {}
            ParsedLine::Customer => self.without_card += 1,
            ParsedLine::Skipped => {
                if self.skipped.len() < LISTED_MAX {
                    self.skipped.push(number);
                }
            }
            ParsedLine::Card(card) => {
                self.cards += 1;
                self.seen.add(&card);
                self.has_details |= !card.details.is_empty();
                self.has_expiry |= card.details.expiry.is_some();
                self.has_link_id |= card.details.transaction_link_id.is_some();
                self.subjects += u64::from(card.subject.is_some());
                if let Some(subject) = &card.subject {
                    let prefix = options.subject_prefix.as_deref().unwrap_or_default();
                    let cell = subject.as_str().strip_prefix(prefix).unwrap_or_default();
                    self.count_subject(number, cell);
                    if by_position {
                        self.cell_kinds.count(classify(cell));
                    }
                }
                match card.number {
                    PanCell::Card(pan) => {
                        self.maybe_truncated += u64::from(may_be_truncated(&pan));
                        if self.first_valid_card.is_none()
                            && let RevealedPan::Masked(part) = pan.reveal(Form::Masked)
                        {
                            self.first_valid_card = Some((number, part));
                        }
                    }
                    PanCell::Invalid(_, why) => {
                        self.invalid_pans += 1;
                        self.record_rejection(number, &why);
                    }
                    PanCell::Truncated => self.record_rejection(number, &LineError::Truncated),
                }
            }
            ParsedLine::Rejected(LineError::NoCard) => {
                self.lines_above_table += 1;
                if self.first_lines_above_table.len() < LISTED_MAX {
                    self.first_lines_above_table.push(number);
                }
            }
            ParsedLine::Rejected(line_error) => {
                match &line_error {
                    LineError::PlaceholderSubject => self.placeholders.add(number),
                    LineError::SubjectTruncated => {
                        self.truncated_subjects.add(number);
                        self.long_subjects += 1;
                        self.is_truncation_certain = true;
                    }
                    LineError::Truncated => {
                        self.truncated += 1;
                        self.first_truncated.get_or_insert(number);
                    }
                    LineError::Subject { kind, .. } if by_position => self.cell_kinds.count(*kind),
                    _ => {}
                }
                self.record_rejection(number, &line_error);
            }
        }
    }

    /// Counts long numeric subjects and those that end in zeros. If the zeros are a coincidence, other subjects will
    /// not have them.
    fn count_subject(&mut self, number: u64, subject: &str) {
        if subject.len() > SPREADSHEET_DIGITS && subject.bytes().all(|b| b.is_ascii_digit()) {
            self.long_subjects += 1;
            if looks_truncated(subject) {
                self.truncated_subjects.add(number);
                self.is_truncation_certain |= subject.len() > SPREADSHEET_DIGITS + 1;
            }
        }
    }

    /// Checks that the subject column really identifies cardholders.
    fn check_subjects(&self, parser: &RowParser) -> Result<(), UsageError> {
        let (name, column_index) = parser.subject();
        if let Some(lines) = self.placeholders.to_text() {
            return Err(UsageError(format!(
                "{lines}: the customer ID is a placeholder such as `NULL` or `-`. All these cards would belong to \
                 one customer, and be deleted together: leave such cells empty, or lose all customer IDs with {}",
                option("ignore", name, column_index)
            )));
        }
        let are_truncated = self.truncated_subjects.count * 2 > self.long_subjects
            && (self.is_truncation_certain || self.truncated_subjects.count > 1);
        match self.truncated_subjects.to_text().filter(|_| are_truncated && !parser.is_subject_explicit()) {
            Some(lines) => Err(UsageError(format!(
                "{lines}: the customer ID has lost its last digits. A spreadsheet keeps 15 digits and replaces the \
                 rest with 0, so different customers get the same ID. Format the column as text in the original \
                 data, and export it again. If the IDs are correct, pass {}",
                option("subject", name, column_index)
            ))),
            None => Ok(()),
        }
    }

    fn record_rejection(&mut self, number: u64, why: &dyn Display) {
        self.rejected += 1;
        if self.first_rejected.len() < LISTED_MAX {
            self.first_rejected.push((number, why.to_string()));
        }
    }

    /// Checks that the file can be imported. If it has truncated numbers, possibly truncated ones are rejected too.
    fn validate(mut self, parser: &RowParser) -> Result<Self, UsageError> {
        self.cell_kinds.check()?;
        self.check_subjects(parser)?;
        if self.card_like_ids > CARD_LIKE_IDS_MAX.max(self.cards / 2) {
            return Err(UsageError(
                "most IDs are card numbers, which a prefix must not hide: check the columns".into(),
            ));
        }
        let above = std::mem::take(&mut self.first_lines_above_table);
        if parser.layout.as_ref().is_some_and(Layout::has_headings) {
            self.skipped.extend(above);
            self.skipped.sort_unstable();
        } else {
            self.rejected += self.lines_above_table;
            self.first_rejected.splice(0..0, above.into_iter().map(|line| (line, LineError::NoCard.to_string())));
        }
        if let Some(first) = self.first_truncated {
            let truncated = self.truncated + self.maybe_truncated;
            let intact_count = self.cards - self.invalid_pans - self.maybe_truncated;
            if truncated > intact_count {
                let more = if truncated == 1 { String::new() } else { format!(" and {} more", truncated - 1) };
                return Err(UsageError(format!(
                    "line {first}{more}: the card number has lost its last digits. A spreadsheet keeps 15 digits and \
                     replaces the rest with 0, so they cannot be recovered from this file. Format the column as text \
                     in the original data, and export it again"
                )));
            }
            self.cards -= self.maybe_truncated;
            self.rejected += self.maybe_truncated;
        }
        match (self.valid_cards(), self.first_rejected.first()) {
            (0, Some((line, why))) => Err(UsageError(format!("no line of the file can be read. Line {line}: {why}"))),
            (0, None) => Err(UsageError("there is no card number in the file".into())),
            _ if parser.options.subject_column.is_some() && self.subjects == 0 => {
                Err(UsageError("--subject-column matches no data in the file".into()))
            }
            _ => Ok(self),
        }
    }
}

fn has_card_like_id(parser: &RowParser, line: &str) -> bool {
    let is_card_like = |role| parser.cell(line, role).is_some_and(|id| contains_pan(id.as_bytes()));
    (parser.options.subject_prefix.is_some() && is_card_like(Role::Subject))
        || (parser.options.card_id_prefix.is_some() && is_card_like(Role::CardId))
}

/// Reads a file to its end.
///
/// # Errors
/// [`UsageError`] if the file must not be imported, with the reason and the remedy.
pub fn survey(source: impl io::Read, options: &ColumnOptions) -> anyhow::Result<Survey> {
    let mut lines = Records::new(source)?;
    let mut scanner = HeaderScanner::new(options);
    let mut stats = LineStats::default();
    let mut separator_found_late = false;
    let mut parser = RowParser { options: options.clone(), layout: None, first_json_line: None, has_truncation: false };
    while let Some(Line { number, text }) = lines.next(parser.layout.as_ref())? {
        let text = text.as_ref().map(|text| text.as_str());
        let is_object = text.is_some_and(|text| object_in_file(text, parser.layout.as_ref()).is_some());
        match (&mut parser.layout, text) {
            (_, Some(_)) if is_object => drop(parser.first_json_line.get_or_insert(number)),
            (Some(layout), Some(text)) => separator_found_late |= layout.detect_separator(text),
            (None, Some(text)) => parser.layout = scanner.scan_line(number, text)?,
            (_, None) => {}
        }
        let by_position = !is_object && parser.layout.as_ref().is_some_and(|layout| layout.is_subject_by_position);
        // The headings of a converted JSON file are not a line of that file.
        if number > 0 {
            let parsed_line = parser.line(number, text).map_err(|why| with_line_number(number, why))?;
            stats.count(number, parsed_line, by_position, options);
            stats.card_like_ids += u64::from(has_card_like_id(&parser, text.unwrap_or_default()));
        }
    }
    let stats = stats.validate(&parser)?;
    parser.has_truncation = stats.first_truncated.is_some();
    let encoding = lines.encoding();
    let lines_read = lines.count();
    Ok(Survey {
        parser,
        is_stripe_json: lines.is_stripe_json(),
        encoding,
        lines: lines_read,
        stats,
        duplicates: Duplicates::default(),
        separator_found_late,
    })
}
