//! Determines the role of each column. Headings decide if there are any. Otherwise positions decide, but only if they
//! are unambiguous.
//!
//! A column that is not recognized is refused until the user excludes it. A verification
//! code that was mistaken for a customer number would be stored in plaintext.

use super::cells::{self, SEPARATORS};
use super::columns::{
    ColumnOptions, label, no_pan_column_error, option, safe_to_echo, sensitive_column_error, unknown_columns_error,
    with_line_number,
};
use super::names::{self, Role, normalized};
use super::vendors::Vendor;
use tally_cli_support::output::UsageError;
use zeroize::Zeroizing;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// Its heading; empty without one.
    pub name: String,
    /// The kind of content in the column.
    pub role: Role,
}

/// How the lines of a table are read.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The column separator. `None` until a line with several columns is seen.
    pub separator: Option<char>,
    /// The columns, from left to right.
    pub columns: Vec<Column>,
    /// The number of the table's first line after any headings.
    pub first_row_line: u64,
    /// The number of the line in which the layout was recognized.
    pub found_in_line: u64,
    /// Whether the second column is assumed to hold customer numbers only because of its position.
    pub is_subject_by_position: bool,
    /// The processor whose layout the table is read as.
    pub vendor: Option<&'static Vendor>,
}

impl Layout {
    /// Builds the layout from a line of headings. `first_row_cells` has the cells of the first card, if it has been
    /// read.
    fn from_headings(
        options: &ColumnOptions,
        (cells, first_row_cells): (&[&str], &[&str]),
        separator: Option<char>,
        first_row_line: u64,
    ) -> Result<Self, UsageError> {
        let column = |(index, cell): (usize, &&str)| {
            let name = cells::text(cell).unwrap_or(cell).trim();
            let role = options.role(name, Some(index));
            Column { name: name.to_owned(), role }
        };
        let mut columns: Vec<Column> = cells.iter().enumerate().map(column).collect();
        let vendor = apply_vendor_roles(options, &mut columns);
        let has_card = |index: usize| first_row_cells.get(index).is_some_and(|cell| cells::looks_like_pan(cell));
        if options.number_column.is_none() {
            infer_pan_column(&mut columns, &has_card);
        }
        let columns_with_role = |role: Role| {
            let places = columns.iter().enumerate().filter(move |(_, column)| column.role == role);
            places.map(|(index, column)| (column.name.as_str(), Some(index))).collect::<Vec<_>>()
        };
        if let Some((name, index)) = columns_with_role(Role::Secret).first() {
            return Err(sensitive_column_error(name, *index));
        }
        check_roles(options, &columns)?;
        let unrecognized: Vec<_> =
            columns_with_role(Role::Unknown).into_iter().filter(|(name, _)| !name.is_empty()).collect();
        let is_known = !columns_with_role(Role::Number).is_empty() && unrecognized.is_empty();
        if !is_known && unrecognized.iter().any(|(name, _)| name.contains(char::REPLACEMENT_CHARACTER)) {
            return Err(UsageError(
                "some headings are unrecognized and are not valid UTF-8: save the file as UTF-8".into(),
            ));
        }
        if columns_with_role(Role::Number).is_empty() {
            let likely_pan_column = unrecognized.iter().find(|(_, index)| index.is_some_and(has_card));
            return Err(no_pan_column_error(likely_pan_column.copied()));
        }
        if !unrecognized.is_empty() {
            return Err(unknown_columns_error(&unrecognized));
        }
        // A single heading such as `pan` does not describe a second column.
        let is_subject_by_position = columns.len() == 1 && options.subject_column.is_none();
        if is_subject_by_position {
            columns.push(Column { name: String::new(), role: options.role_of_second() });
        }
        if options.subject_column.is_some() && !columns.iter().any(|column| column.role == Role::Subject) {
            return Err(UsageError("--subject-column names no column of the file".into()));
        }
        let found_in_line = first_row_line - u64::from(first_row_cells.is_empty());
        Ok(Self { separator, columns, first_row_line, found_in_line, is_subject_by_position, vendor })
    }

    /// Builds the layout of a table without headings, from its first card.
    fn from_positions(
        options: &ColumnOptions,
        cells: &[&str],
        separator: Option<char>,
        first_row_line: u64,
    ) -> Result<Self, UsageError> {
        if let Some((.., name)) = options.all().find(|(.., name)| name.trim().parse::<usize>().is_err()) {
            let name = safe_to_echo(name).unwrap_or("a column");
            return Err(UsageError(format!(
                "the file has no headings, so `{name}` cannot be found: specify columns by position, starting at 1"
            )));
        }
        // Only a heading shows that such a column does not hold verification codes.
        if let Some((_, word, _)) = options.all().find(|(role, ..)| role.is_detail() && !role.is_expiry()) {
            return Err(UsageError(format!("--{word}-column needs a file with headings")));
        }
        let filled = cells.iter().rposition(|cell| !cells::is_empty(cell)).map_or(1, |last| last + 1);
        let mut roles: Vec<Role> = (0..filled.max(2)).map(|index| options.role("", Some(index))).collect();
        if options.number_column.is_none() {
            let number = cells.iter().position(|cell| cells::looks_like_pan(cell)).unwrap_or(0);
            if number != 0 {
                let others = (0..filled).filter(|index| *index != number);
                let subject = others.map(|index| option("subject", "", Some(index))).next().unwrap_or_default();
                let number = number + 1;
                return Err(UsageError(format!(
                    "the file has no headings, and the card number is in column {number}, not in the first: pass \
                     --number-column {number}, and {subject} if that column identifies the cardholder; \
                     --ignore-column skips a column"
                )));
            }
            if let Some(role) = roles.first_mut() {
                *role = Role::Number;
            }
        }
        let is_subject_by_position = options.subject_column.is_none()
            && roles.first() == Some(&Role::Number)
            && roles.get(1) == Some(&Role::Unknown);
        if is_subject_by_position && let Some(role) = roles.get_mut(1) {
            *role = Role::Subject;
        }
        let unknown: Vec<usize> = (0..filled)
            .filter(|index| {
                roles.get(*index) == Some(&Role::Unknown) || (is_subject_by_position && filled > 2 && *index == 1)
            })
            .collect();
        if let Some(index) = unknown.first() {
            let ignored = unknown.iter().map(|index| option("ignore", "", Some(*index))).collect::<Vec<_>>().join(" ");
            return Err(UsageError(format!(
                "the file has {filled} columns and no headings: pass {} for customer IDs, and skip the other \
                 columns: {ignored}",
                option("subject", "", Some(*index))
            )));
        }
        let columns: Vec<_> = roles.into_iter().map(|role| Column { name: String::new(), role }).collect();
        check_roles(options, &columns)?;
        Ok(Self {
            separator,
            columns,
            first_row_line,
            found_in_line: first_row_line,
            is_subject_by_position,
            vendor: None,
        })
    }

    /// Returns whether the columns have headings.
    pub fn has_headings(&self) -> bool {
        self.columns.iter().any(|column| !column.name.is_empty())
    }

    pub fn index_of(&self, role: Role) -> Option<usize> {
        self.columns.iter().position(|column| column.role == role)
    }

    /// The cells of a line.
    pub fn split<'a>(&self, line: &'a str) -> Vec<&'a str> {
        cells::split(line, self.separator.unwrap_or(','))
    }

    /// Detects the separator from the first line with several columns. Returns whether this line determined it.
    pub fn detect_separator(&mut self, line: &str) -> bool {
        if self.separator.is_some() {
            return false;
        }
        self.separator = SEPARATORS.into_iter().find(|separator| {
            let cells = cells::split(line, *separator);
            cells.len() > 1 && cells.first().is_some_and(|cell| cells::looks_like_pan(cell))
        });
        self.separator.is_some()
    }

    /// Returns whether a line repeats the table's headings, as happens in concatenated files.
    ///
    /// # Errors
    /// [`UsageError`] if the headings differ from the earlier ones, or name data that must not be stored.
    pub fn is_heading(&self, options: &ColumnOptions, cells: &[&str]) -> Result<bool, UsageError> {
        let names: Vec<&str> = cells.iter().map(|cell| cells::text(cell).unwrap_or_default()).collect();
        let secrets = names.iter().enumerate().find(|(_, name)| options.role(name, None) == Role::Secret);
        if let Some((index, name)) = secrets {
            return Err(sensitive_column_error(name, Some(index)));
        }
        let same = self.columns.iter().zip(&names).all(|(column, name)| normalized(&column.name) == normalized(name))
            && names.iter().skip(self.columns.len()).all(|name| name.is_empty());
        let was_by_position = self.is_subject_by_position && names == ["pan", "subject"];
        // If the card column was identified by content or position, only an identical heading is recognized.
        let heading = self.index_of(Role::Number).and_then(|index| names.get(index));
        if same && heading.is_some_and(|name| !normalized(name).is_empty()) {
            return Ok(true);
        }
        let number = |name: &&str| !name.is_empty() && options.role(name, None) == Role::Number;
        if !names.iter().any(number) {
            return Ok(false);
        }
        if same || was_by_position {
            return Ok(true);
        }
        Err(UsageError("these headings differ from the earlier ones: put each table in a separate file".into()))
    }
}

/// Gives the columns their roles in a processor's layout, if the table has one. A table for which the options account
/// for every column is read as they say.
fn apply_vendor_roles(options: &ColumnOptions, columns: &mut [Column]) -> Option<&'static Vendor> {
    let vendor = Vendor::of(columns.iter().map(|column| column.name.as_str()))?;
    let is_open =
        |role: Role| role == Role::Unknown || (vendor.is_stripe() && (role == Role::CardId || role.is_detail()));
    columns.iter().find(|column| !column.name.is_empty() && is_open(column.role))?;
    for (index, Column { name, role }) in columns.iter_mut().enumerate().filter(|(_, column)| !column.name.is_empty()) {
        *role = match options.override_role(vendor.role(name), name, Some(index)) {
            Role::Unknown => Role::Ignored,
            role => role,
        };
    }
    Some(vendor)
}

/// Refuses two columns with the same role, half of an expiry date, and an option for a detail that selects nothing.
fn check_roles(options: &ColumnOptions, columns: &[Column]) -> Result<(), UsageError> {
    let with_role = |role: Role| {
        let matching = columns.iter().enumerate().filter(move |(_, column)| column.role == role);
        matching.map(|(index, column)| (column.name.as_str(), Some(index)))
    };
    for (role, word, description) in Role::READ {
        let mut matching = with_role(role);
        let (Some((name, index)), Some((other, other_index))) = (matching.next(), matching.next()) else { continue };
        let select = match role {
            Role::Number | Role::Subject => {
                format!("select one, for example with {}, and skip the other", option(word, name, index))
            }
            _ => "skip one, for example".into(),
        };
        let description = if role == Role::Subject { "a customer ID".into() } else { format!("the {description}") };
        let first = label(name, index);
        let second = label(other, other_index);
        let skip = option("ignore", other, other_index);
        return Err(UsageError(format!("{first} and {second} are both named as {description}: {select} with {skip}")));
    }
    let has = |role| with_role(role).next().is_some();
    let is_missing = |role: Role| (role.is_detail() || role == Role::CardId) && !has(role);
    if let Some((_, word, _)) = options.all().find(|(role, ..)| is_missing(*role)) {
        return Err(UsageError(format!("--{word}-column names no column of the file")));
    }
    if has(Role::ExpiryMonth) != has(Role::ExpiryYear) {
        let why = "an expiry date needs one column, or one for the month and one for the year";
        return Err(UsageError(format!("{why}: select them with --month-column and --year-column")));
    }
    Ok(())
}

/// Treats a column with an ambiguous heading such as `Karte` as the card number column, if it contains a card number
/// and no other column has that role.
fn infer_pan_column(columns: &mut [Column], has_card: &dyn Fn(usize) -> bool) {
    if columns.iter().any(|column| column.role == Role::Number) {
        return;
    }
    let is_card = |(index, column): &(usize, &mut Column)| {
        column.role == Role::Unknown && names::may_be_cards(&column.name) && has_card(*index)
    };
    if let Some((_, column)) = columns.iter_mut().enumerate().find(is_card) {
        column.role = Role::Number;
    }
}

/// Scans the lines above a table, until its headings or its first card are found.
pub struct HeaderScanner<'a> {
    options: &'a ColumnOptions,
    /// The separator declared by a `sep=;` line, which is a spreadsheet convention.
    separator: Option<char>,
    /// The number and text of the last line with several columns. It may contain unrecognized headings.
    candidate_headings: Option<(u64, Zeroizing<String>)>,
    /// The last line with digits. Below the headings, it cannot be a title.
    last_line_with_digits: Option<u64>,
    /// The first line that may have a whole card number.
    first_damaged_card: Option<u64>,
}

impl<'a> HeaderScanner<'a> {
    /// Starts before the first line.
    pub fn new(options: &'a ColumnOptions) -> Self {
        Self {
            options,
            separator: None,
            candidate_headings: None,
            last_line_with_digits: None,
            first_damaged_card: None,
        }
    }

    /// Examines the next line, and returns the layout once it is known. The line is part of the table if the returned
    /// layout starts at it, and not at the next line.
    ///
    /// # Errors
    /// [`UsageError`], with the line number, if the columns are ambiguous.
    pub fn scan_line(&mut self, number: u64, line: &str) -> Result<Option<Layout>, UsageError> {
        let text = cells::text(line).unwrap_or_default();
        if let Some(declared) = text.strip_prefix("sep=").or_else(|| line.trim_end().strip_prefix("sep=")) {
            self.separator = declared.chars().next().or(Some('\t'));
            return Ok(None);
        }
        let separators = self.separator.map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
        // Among the separators that yield a wanted cell, pick the one that produces the most columns.
        let best_separator = |line: &'_ str, wanted: &dyn Fn(&str) -> bool| {
            let found =
                separators.iter().filter(|separator| cells::split(line, **separator).iter().any(|cell| wanted(cell)));
            found.copied().max_by_key(|separator| cells::split(line, *separator).len())
        };
        let separator_if_used =
            |line: &str, separator: char| cells::has_separator(line, separator).then_some(separator).or(self.separator);
        let is_number = |cell: &str| {
            let name = cells::text(cell).unwrap_or_default();
            !name.is_empty() && self.options.role(name, None) == Role::Number
        };
        if let Some(separator) = best_separator(line, &is_number) {
            let cells = cells::split(line, separator);
            let layout =
                Layout::from_headings(self.options, (&cells, &[]), separator_if_used(line, separator), number + 1);
            return layout.map(Some).map_err(|why| with_line_number(number, why));
        }
        if let Some(separator) = best_separator(line, &cells::looks_like_pan) {
            let cells = cells::split(line, separator);
            let filled = |cells: &[&str]| cells.iter().filter(|cell| !cells::is_empty(cell)).count();
            if let Some((heading, candidate_headings)) = &self.candidate_headings {
                let names = cells::split(candidate_headings, separator);
                // As headings, a first row with a damaged card number would be skipped without a report.
                let is_card = names.iter().any(|name| cells::may_hold_pan(name))
                    || names
                        .iter()
                        .zip(&cells)
                        .any(|(name, cell)| cells::looks_like_pan(cell) && is_mostly_digits(name));
                if filled(&names) > 1 && filled(&names) >= filled(&cells) && !is_card {
                    self.check_no_card_skipped(*heading)?;
                    let layout = Layout::from_headings(self.options, (&names, &cells), Some(separator), number);
                    return layout.map(Some).map_err(|why| with_line_number(*heading, why));
                }
            }
            let layout = Layout::from_positions(self.options, &cells, separator_if_used(line, separator), number);
            return layout.map(Some).map_err(|why| with_line_number(number, why));
        }
        if separators.iter().any(|separator| cells::has_separator(line, *separator)) {
            self.candidate_headings = Some((number, Zeroizing::new(line.to_owned())));
        }
        if line.contains(|c: char| c.is_ascii_digit()) {
            self.last_line_with_digits = Some(number);
        }
        if separators.iter().flat_map(|separator| cells::split(line, *separator)).any(cells::may_hold_pan) {
            self.first_damaged_card.get_or_insert(number);
        }
        Ok(None)
    }

    /// With inferred headings, the table starts at the first readable card, and all lines above it are skipped.
    fn check_no_card_skipped(&self, heading_line: u64) -> Result<(), UsageError> {
        let below_headings = self.last_line_with_digits.filter(|line| *line > heading_line);
        let Some(line) = self.first_damaged_card.or(below_headings) else { return Ok(()) };
        Err(with_line_number(line, UsageError("this may be a damaged card number: correct or remove the line".into())))
    }
}

fn is_mostly_digits(cell: &str) -> bool {
    cell.chars().filter(char::is_ascii_digit).count() > cell.chars().filter(|c| c.is_alphabetic()).count()
}
