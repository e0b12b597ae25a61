//! Determines the role of each column. Headings decide if there are any. Otherwise positions decide, but only if they
//! are unambiguous.
//!
//! A column that is neither a card number nor a customer number is refused until the user excludes it. A verification
//! code that was mistaken for a customer number would be stored in plaintext.

use super::cells::{self, SEPARATORS};
use super::columns::{ColumnOptions, in_line, label, no_number, option, secret, shown, unknown};
use super::names::{self, Role, plain};
use crate::output::Usage;
use zeroize::Zeroizing;

/// A column.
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
    /// The first line of the table.
    pub first: u64,
    /// Whether the second column is assumed to hold customer numbers only because of its position.
    pub by_place: bool,
}

impl Layout {
    /// Builds the layout from a line of headings. `below` has the cells of the first card, if it has been read.
    fn of_headings(
        said: &ColumnOptions,
        (cells, below): (&[&str], &[&str]),
        separator: Option<char>,
        first: u64,
    ) -> Result<Self, Usage> {
        let column = |(place, cell): (usize, &&str)| {
            let name = cells::text(cell).unwrap_or(cell).trim();
            let role = said.role(name, Some(place));
            Column { name: name.to_owned(), role }
        };
        let mut columns: Vec<Column> = cells.iter().enumerate().map(column).collect();
        let has_card = |place: usize| below.get(place).is_some_and(|cell| cells::is_meant_as_number(cell));
        if said.number_column.is_none() {
            settle_card(&mut columns, &has_card);
        }
        let of = |role: Role| {
            let places = columns.iter().enumerate().filter(move |(_, column)| column.role == role);
            places.map(|(place, column)| (column.name.as_str(), Some(place))).collect::<Vec<_>>()
        };
        if let Some((name, place)) = of(Role::Secret).first() {
            return Err(secret(name, *place));
        }
        for (role, word, what) in
            [(Role::Number, "number", "the card number"), (Role::Subject, "subject", "a customer ID")]
        {
            if let [(name, place), (other, at), ..] = of(role).as_slice() {
                return Err(Usage(format!(
                    "{} and {} are both named as {what}: select one, for example with {}, and skip the other with {}",
                    label(name, *place),
                    label(other, *at),
                    option(word, name, *place),
                    option("ignore", other, *at),
                )));
            }
        }
        let unnamed: Vec<_> = of(Role::Unknown).into_iter().filter(|(name, _)| !name.is_empty()).collect();
        let is_known = !of(Role::Number).is_empty() && unnamed.is_empty();
        if !is_known && unnamed.iter().any(|(name, _)| name.contains(char::REPLACEMENT_CHARACTER)) {
            return Err(Usage("some headings are unrecognized and are not valid UTF-8: save the file as UTF-8".into()));
        }
        if of(Role::Number).is_empty() {
            let holder = unnamed.iter().find(|(_, place)| place.is_some_and(has_card));
            return Err(no_number(holder.copied()));
        }
        if !unnamed.is_empty() {
            return Err(unknown(&unnamed));
        }
        // A single heading such as `pan` does not describe a second column.
        let by_place = columns.len() == 1 && said.subject_column.is_none();
        if by_place {
            columns.push(Column { name: String::new(), role: said.role_of_second() });
        }
        if said.subject_column.is_some() && !columns.iter().any(|column| column.role == Role::Subject) {
            return Err(Usage("--subject-column names no column of the file".into()));
        }
        Ok(Self { separator, columns, first, by_place })
    }

    /// Builds the layout of a table without headings, from its first card.
    fn of_places(said: &ColumnOptions, cells: &[&str], separator: Option<char>, first: u64) -> Result<Self, Usage> {
        if let Some((_, name)) = said.all().find(|(_, name)| name.trim().parse::<usize>().is_err()) {
            let name = shown(name).unwrap_or("a column");
            return Err(Usage(format!(
                "the file has no headings, so `{name}` cannot be found: specify columns by position, starting at 1"
            )));
        }
        let filled = cells.iter().rposition(|cell| !cells::is_empty(cell)).map_or(1, |last| last + 1);
        let mut roles: Vec<Role> = (0..filled.max(2)).map(|place| said.role("", Some(place))).collect();
        if said.number_column.is_none() {
            let number = cells.iter().position(|cell| cells::is_meant_as_number(cell)).unwrap_or(0);
            if number != 0 {
                let others = (0..filled).filter(|place| *place != number);
                let subject = others.map(|place| option("subject", "", Some(place))).next().unwrap_or_default();
                let number = number + 1;
                return Err(Usage(format!(
                    "the file has no headings, and the card number is in column {number}, not in the first: pass \
                     --number-column {number}, and {subject} if that column identifies the cardholder; --ignore-column skips a column"
                )));
            }
            if let Some(role) = roles.first_mut() {
                *role = Role::Number;
            }
        }
        let by_place = said.subject_column.is_none()
            && roles.first() == Some(&Role::Number)
            && roles.get(1) == Some(&Role::Unknown);
        if by_place && let Some(role) = roles.get_mut(1) {
            *role = Role::Subject;
        }
        let unknown: Vec<usize> = (0..filled)
            .filter(|place| roles.get(*place) == Some(&Role::Unknown) || (by_place && filled > 2 && *place == 1))
            .collect();
        if let Some(place) = unknown.first() {
            let ignored = unknown.iter().map(|place| option("ignore", "", Some(*place))).collect::<Vec<_>>().join(" ");
            return Err(Usage(format!(
                "the file has {filled} columns and no headings: pass {} for customer IDs, and skip the other columns: {ignored}",
                option("subject", "", Some(*place))
            )));
        }
        let columns = roles.into_iter().map(|role| Column { name: String::new(), role }).collect();
        Ok(Self { separator, columns, first, by_place })
    }

    /// Returns whether the columns have headings.
    pub fn has_headings(&self) -> bool {
        self.columns.iter().any(|column| !column.name.is_empty())
    }

    /// Returns the index of the column with this role.
    pub fn place(&self, role: Role) -> Option<usize> {
        self.columns.iter().position(|column| column.role == role)
    }

    /// The cells of a line.
    pub fn split<'a>(&self, line: &'a str) -> Vec<&'a str> {
        cells::split(line, self.separator.unwrap_or(','))
    }

    /// Detects the separator from the first line with several columns. Returns whether this line determined it.
    pub fn settle(&mut self, line: &str) -> bool {
        if self.separator.is_some() {
            return false;
        }
        self.separator = SEPARATORS.into_iter().find(|separator| {
            let cells = cells::split(line, *separator);
            cells.len() > 1 && cells.first().is_some_and(|cell| cells::is_meant_as_number(cell))
        });
        self.separator.is_some()
    }

    /// Returns whether a line repeats the table's headings, as happens in concatenated files.
    ///
    /// # Errors
    /// [`Usage`] if the headings differ from the earlier ones, or name data that must not be stored.
    pub fn is_heading(&self, said: &ColumnOptions, cells: &[&str]) -> Result<bool, Usage> {
        let names: Vec<&str> = cells.iter().map(|cell| cells::text(cell).unwrap_or_default()).collect();
        let secrets = names.iter().enumerate().find(|(_, name)| said.role(name, None) == Role::Secret);
        if let Some((place, name)) = secrets {
            return Err(secret(name, Some(place)));
        }
        let same = self.columns.iter().zip(&names).all(|(column, name)| plain(&column.name) == plain(name))
            && names.iter().skip(self.columns.len()).all(|name| name.is_empty());
        let was_by_place = self.by_place && names == ["pan", "subject"];
        // If the card column was identified by content or position, only an identical heading is recognized.
        let heading = self.place(Role::Number).and_then(|place| names.get(place));
        if same && heading.is_some_and(|name| !plain(name).is_empty()) {
            return Ok(true);
        }
        let number = |name: &&str| !name.is_empty() && said.role(name, None) == Role::Number;
        if !names.iter().any(number) {
            return Ok(false);
        }
        if same || was_by_place {
            return Ok(true);
        }
        Err(Usage("these headings differ from the earlier ones: put each table in a separate file".into()))
    }
}

/// Treats a column with an ambiguous heading such as `Karte` as the card number column, if it contains a card number
/// and no other column has that role.
fn settle_card(columns: &mut [Column], has_card: &dyn Fn(usize) -> bool) {
    if columns.iter().any(|column| column.role == Role::Number) {
        return;
    }
    let is_card = |(place, column): &(usize, &mut Column)| {
        column.role == Role::Unknown && names::may_be_cards(&column.name) && has_card(*place)
    };
    if let Some((_, column)) = columns.iter_mut().enumerate().find(is_card) {
        column.role = Role::Number;
    }
}

/// Scans the lines above a table, until its headings or its first card are found.
pub struct Top<'a> {
    said: &'a ColumnOptions,
    /// The separator declared by a `sep=;` line, which is a spreadsheet convention.
    separator: Option<char>,
    /// The number and text of the last line with several columns. It may contain unrecognized headings.
    above: Option<(u64, Zeroizing<String>)>,
}

impl<'a> Top<'a> {
    /// Starts before the first line.
    pub fn new(said: &'a ColumnOptions) -> Self {
        Self { said, separator: None, above: None }
    }

    /// Examines the next line, and returns the layout once it is known. The line is part of the table if its number is
    /// `first`.
    ///
    /// # Errors
    /// [`Usage`], with the line number, if the columns are ambiguous.
    pub fn look(&mut self, number: u64, line: &str) -> Result<Option<Layout>, Usage> {
        let text = cells::text(line).unwrap_or_default();
        if let Some(said) = text.strip_prefix("sep=").or_else(|| line.trim_end().strip_prefix("sep=")) {
            self.separator = said.chars().next().or(Some('\t'));
            return Ok(None);
        }
        let separators = self.separator.map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
        // Among the separators that yield a wanted cell, pick the one that produces the most columns.
        let best = |line: &'_ str, wanted: &dyn Fn(&str) -> bool| {
            let found =
                separators.iter().filter(|separator| cells::split(line, **separator).iter().any(|cell| wanted(cell)));
            found.copied().max_by_key(|separator| cells::split(line, *separator).len())
        };
        let several = |line: &str, separator: char| cells::has(line, separator).then_some(separator).or(self.separator);
        let is_number = |cell: &str| {
            let name = cells::text(cell).unwrap_or_default();
            !name.is_empty() && self.said.role(name, None) == Role::Number
        };
        if let Some(separator) = best(line, &is_number) {
            let cells = cells::split(line, separator);
            let layout = Layout::of_headings(self.said, (&cells, &[]), several(line, separator), number + 1);
            return layout.map(Some).map_err(|why| in_line(number, why));
        }
        if let Some(separator) = best(line, &cells::is_meant_as_number) {
            let cells = cells::split(line, separator);
            let filled = |cells: &[&str]| cells.iter().filter(|cell| !cells::is_empty(cell)).count();
            if let Some((heading, above)) = &self.above {
                let names = cells::split(above, separator);
                if filled(&names) > 1 && filled(&names) >= filled(&cells) {
                    let layout = Layout::of_headings(self.said, (&names, &cells), Some(separator), number);
                    return layout.map(Some).map_err(|why| in_line(*heading, why));
                }
            }
            let layout = Layout::of_places(self.said, &cells, several(line, separator), number);
            return layout.map(Some).map_err(|why| in_line(number, why));
        }
        if separators.iter().any(|separator| cells::has(line, *separator)) {
            self.above = Some((number, Zeroizing::new(line.to_owned())));
        }
        Ok(None)
    }
}
