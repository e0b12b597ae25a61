//! The first pass over a file, before anything is sent: finds its columns, counts their contents, and looks for signs
//! that a column is misread.

use super::cells::{Look, Number, is_cut, is_doubtful, look};
use super::columns::{ColumnOptions, in_line, option};
use super::layout::{Layout, Top};
use super::lines::{Encoding, Line, Lines};
use super::rows::{Bad, Read, Reading, object_in};
use crate::output::Usage;
use std::fmt::Display;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_domain::Digest;
use tally_tokenization::pan::{Form, Shown};

/// An unnamed second column is refused if it has fewer than one plausible customer number per this many suspicious
/// cells. This allows for typos in a column of other data.
const SLIP_IN: u64 = 20;

/// The number of significant digits that spreadsheets keep.
const SPREADSHEET_DIGITS: usize = 15;

/// The maximum number of lines that a dry run lists.
const NAMED_MAX: usize = 10;

/// The result of the first pass over a file.
pub struct Survey {
    /// The settings for parsing the file.
    pub reading: Reading,
    /// The digest of its bytes.
    pub digest: Digest,
    /// The character encoding.
    pub encoding: Encoding,
    /// How many lines it has.
    pub lines: u64,
    /// Statistics about the lines.
    pub found: Found,
    /// Whether the separator was detected only inside the table, so that earlier lines may have been counted
    /// differently.
    pub settled_late: bool,
}

/// Statistics about a file's lines.
#[derive(Default)]
pub struct Found {
    /// The number of rows that will be sent.
    pub cards: u64,
    /// The line number and masked PAN of the first valid card.
    pub first: Option<(u64, String)>,
    /// The number of lines that will be rejected.
    pub wrong: u64,
    /// The first rejected lines, with the reasons.
    pub named: Vec<(u64, String)>,
    /// The first lines without a card: headings, titles, sums.
    pub left_out: Vec<u64>,
    /// The number of rows that will be sent although their card number is invalid.
    not: u64,
    subjects: u64,
    /// The count of truncated card numbers, and the first line with one.
    cut: u64,
    first_cut: Option<u64>,
    /// The count of card numbers that may be truncated.
    doubtful: u64,
    looks: Looks,
    /// Lines whose subject is a placeholder such as `NULL`.
    nobody: Lost,
    /// Subjects that look truncated, the count of all subjects long enough to be, and whether one truncation is
    /// certain.
    customers: Lost,
    long_subjects: u64,
    is_certain: bool,
    /// The count of lines with digits above the table, and the first few of them. They are titles if the table has
    /// headings.
    above: u64,
    first_above: Vec<u64>,
}

/// The lines that have one kind of error.
#[derive(Default)]
struct Lost {
    first: Option<u64>,
    count: u64,
}

impl Lost {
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
struct Looks {
    codes: u64,
    expiries: u64,
    brands: u64,
    others: u64,
}

impl Looks {
    fn count(&mut self, look: Look) {
        match look {
            Look::Code => self.codes += 1,
            Look::Expiry => self.expiries += 1,
            Look::Brand => self.brands += 1,
            Look::Nothing => {}
            Look::Other => self.others += 1,
        }
    }

    /// Fails if the cells look like verification codes, dates or brands instead of customer numbers.
    fn doubt(&self) -> Result<(), Usage> {
        let Self { codes, expiries, brands, others } = *self;
        if others * SLIP_IN >= (codes + expiries + brands).max(1) {
            return Ok(());
        }
        let all = [
            (
                codes,
                "contains only numbers of up to four digits, like verification codes, which must not be stored: remove it from the file",
            ),
            (expiries, "appears to contain expiry dates: skip it with --ignore-column 2"),
            (brands, "contains card brands: skip it with --ignore-column 2"),
        ];
        match all.into_iter().max_by_key(|(count, _)| *count) {
            Some((1.., what)) => Err(Usage(format!(
                "the second column has no heading and {what}. If they are customer IDs, pass --subject-column 2"
            ))),
            _ => Ok(()),
        }
    }
}

impl Survey {
    /// Returns an upper bound on the number of rows that will be sent.
    pub fn rows(&self) -> u64 {
        if self.settled_late { self.lines } else { self.found.cards }
    }
}

impl Found {
    /// Returns the number of valid cards.
    pub fn good(&self) -> u64 {
        self.cards - self.not
    }

    /// Returns whether any card has a subject.
    pub fn has_subjects(&self) -> bool {
        self.subjects > 0
    }

    fn count(&mut self, number: u64, read: Read, by_place: bool) {
        match read {
            Read::Nothing => {}
            Read::LeftOut => {
                if self.left_out.len() < NAMED_MAX {
                    self.left_out.push(number);
                }
            }
            Read::Card(card) => {
                self.cards += 1;
                self.subjects += u64::from(card.subject.is_some());
                if let Some(subject) = &card.subject {
                    self.count_subject(number, subject.as_str());
                    if by_place {
                        self.looks.count(look(subject.as_str()));
                    }
                }
                match card.number {
                    Number::Card(pan) => {
                        self.doubtful += u64::from(is_doubtful(&pan));
                        if self.first.is_none()
                            && let Shown::Part(part) = pan.show(Form::Masked)
                        {
                            self.first = Some((number, part));
                        }
                    }
                    Number::Not(_, why) => {
                        self.not += 1;
                        self.refuse(number, &why);
                    }
                    Number::Shortened => self.refuse(number, &Bad::Shortened),
                }
            }
            Read::Bad(Bad::NoCard) => {
                self.above += 1;
                if self.first_above.len() < NAMED_MAX {
                    self.first_above.push(number);
                }
            }
            Read::Bad(bad) => {
                match &bad {
                    Bad::Nobody => self.nobody.add(number),
                    Bad::SubjectShortened => {
                        self.customers.add(number);
                        (self.long_subjects, self.is_certain) = (self.long_subjects + 1, true);
                    }
                    Bad::Shortened => {
                        self.cut += 1;
                        self.first_cut.get_or_insert(number);
                    }
                    Bad::Subject { look, .. } if by_place => self.looks.count(*look),
                    _ => {}
                }
                self.refuse(number, &bad);
            }
        }
    }

    /// Counts long numeric subjects and those that end in zeros. If the zeros are a coincidence, other subjects will
    /// not have them.
    fn count_subject(&mut self, number: u64, subject: &str) {
        if subject.len() > SPREADSHEET_DIGITS && subject.bytes().all(|b| b.is_ascii_digit()) {
            self.long_subjects += 1;
            if is_cut(subject) {
                self.customers.add(number);
                self.is_certain |= subject.len() > SPREADSHEET_DIGITS + 1;
            }
        }
    }

    /// Checks that the subject column really identifies cardholders.
    fn check_subjects(&self, reading: &Reading) -> Result<(), Usage> {
        let (name, place) = reading.subject();
        if let Some(lines) = self.nobody.to_text() {
            return Err(Usage(format!(
                "{lines}: the customer ID is a placeholder such as `NULL` or `-`. All these cards would belong to one customer, and be deleted together: leave such cells empty, or skip the column with {}",
                option("ignore", name, place)
            )));
        }
        let are_cut = self.customers.count * 2 > self.long_subjects && (self.is_certain || self.customers.count > 1);
        match self.customers.to_text().filter(|_| are_cut && reading.said.subject_column.is_none()) {
            Some(lines) => Err(Usage(format!(
                "{lines}: the customer ID has lost its last digits. A spreadsheet keeps 15 digits and replaces the rest with 0, so different customers get the same ID. Format the column as text in the original data, and export it again. If the IDs are correct, pass {}",
                option("subject", name, place)
            ))),
            None => Ok(()),
        }
    }

    fn refuse(&mut self, number: u64, why: &dyn Display) {
        self.wrong += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push((number, why.to_string()));
        }
    }

    /// Checks that the file can be imported. If it has truncated numbers, possibly truncated ones are rejected too.
    fn checked(mut self, reading: &Reading) -> Result<Self, Usage> {
        self.looks.doubt()?;
        self.check_subjects(reading)?;
        let above = std::mem::take(&mut self.first_above);
        if reading.layout.as_ref().is_some_and(Layout::has_headings) {
            self.left_out.extend(above);
            self.left_out.sort_unstable();
        } else {
            self.wrong += self.above;
            self.named.splice(0..0, above.into_iter().map(|line| (line, Bad::NoCard.to_string())));
        }
        if let Some(first) = self.first_cut {
            let (cut, good) = (self.cut + self.doubtful, self.cards - self.not - self.doubtful);
            if cut > good {
                let more = if cut == 1 { String::new() } else { format!(" and {} more", cut - 1) };
                return Err(Usage(format!(
                    "line {first}{more}: the card number has lost its last digits. A spreadsheet keeps 15 digits and replaces the rest with 0, so they cannot be recovered from this file. Format the column as text in the original data, and export it \
                     again"
                )));
            }
            self.cards -= self.doubtful;
            self.wrong += self.doubtful;
        }
        match (self.good(), self.named.first()) {
            (0, Some((line, why))) => Err(Usage(format!("no line of the file can be read. Line {line}: {why}"))),
            (0, None) => Err(Usage("there is no card number in the file".into())),
            _ if reading.said.subject_column.is_some() && self.subjects == 0 => {
                Err(Usage("--subject-column matches no data in the file".into()))
            }
            _ => Ok(self),
        }
    }
}

/// Reads a file to its end.
///
/// # Errors
/// [`Usage`] if the file must not be imported, with the reason and the remedy.
pub fn survey(source: impl io::Read, said: &ColumnOptions, read: &AtomicU64) -> anyhow::Result<Survey> {
    let (mut lines, mut top, mut found) = (Lines::new(source), Top::new(said), Found::default());
    let mut settled_late = false;
    let mut reading = Reading { said: said.clone(), layout: None, objects: None, is_cut: false };
    while let Some(Line { number, text }) = lines.next()? {
        read.store(lines.read(), Ordering::Relaxed);
        let text = text.as_ref().map(|text| text.as_str());
        let is_object = text.is_some_and(|text| object_in(text).is_some());
        match (&mut reading.layout, text) {
            (_, Some(_)) if is_object => drop(reading.objects.get_or_insert(number)),
            (Some(layout), Some(text)) => settled_late |= layout.settle(text),
            (None, Some(text)) => reading.layout = top.look(number, text)?,
            (_, None) => {}
        }
        let by_place = !is_object && reading.layout.as_ref().is_some_and(|layout| layout.by_place);
        found.count(number, reading.line(number, text).map_err(|why| in_line(number, why))?, by_place);
    }
    let found = found.checked(&reading)?;
    reading.is_cut = found.first_cut.is_some();
    let (encoding, lines_read) = (lines.encoding(), lines.count());
    Ok(Survey { reading, digest: lines.digest(), encoding, lines: lines_read, found, settled_late })
}
