//! The options that select columns, and error messages about columns that suggest the right option.
//!
//! A column's role says what it contains: card numbers, subjects (cardholder identifiers), details of the cards, or
//! data that is skipped or refused. In an NDJSON file, the members of each JSON object take the place of columns.

use super::expiry::Format;
use super::names::{self, Role, normalized};
use tally_cli_support::output::UsageError;

/// The maximum length of a name that a message echoes.
const ECHO_MAX_CHARS: usize = 40;

/// The columns that the user has named, by heading or by position (counted from 1).
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ColumnOptions {
    /// The column with the card numbers, as a heading or a position counted from 1.
    ///
    /// The column is usually detected from its heading.
    #[arg(long, value_name = "COLUMN")]
    pub number_column: Option<String>,
    /// The column that identifies the cardholder, such as a customer number. Its values are stored unchanged.
    #[arg(long, value_name = "COLUMN")]
    pub subject_column: Option<String>,
    /// The column with the expiry dates, such as 04/30 or 2030-04, if its heading is not recognized.
    #[arg(long, value_name = "COLUMN")]
    pub expiry_column: Option<String>,
    /// The order within expiry dates that could be misread, such as 3004 or 2030-04-30.
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    pub expiry_format: Option<Format>,
    /// The column with the months of the expiry dates.
    #[arg(long, value_name = "COLUMN")]
    pub month_column: Option<String>,
    /// The column with the years of the expiry dates.
    #[arg(long, value_name = "COLUMN")]
    pub year_column: Option<String>,
    /// The column with the names on the cards, if its heading is not recognized.
    #[arg(long, value_name = "COLUMN")]
    pub holder_column: Option<String>,
    /// The column with the scheme transaction IDs.
    #[arg(long, value_name = "COLUMN")]
    pub transaction_id_column: Option<String>,
    /// The column with Mastercard's Transaction Link IDs.
    #[arg(long, value_name = "COLUMN")]
    pub transaction_link_id_column: Option<String>,
    /// The column with the old card IDs, which are copied to the result files.
    #[arg(long, value_name = "COLUMN")]
    pub card_id_column: Option<String>,
    /// A column to skip. May be repeated.
    ///
    /// Card verification codes, PINs and track data are refused even in a skipped column.
    #[arg(long, value_name = "COLUMN")]
    pub ignore_column: Vec<String>,
    /// Letters to put before every subject, so that no customer number is mistaken for a card number.
    #[arg(long, value_name = "LETTERS", value_parser = letters)]
    pub subject_prefix: Option<String>,
    /// Letters to put before every old card ID in the result files, so that none is mistaken for a card number.
    #[arg(long, value_name = "LETTERS", value_parser = letters)]
    pub card_id_prefix: Option<String>,
}

fn letters(text: &str) -> Result<String, &'static str> {
    let is_word = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_word.then(|| text.into()).ok_or("use only letters, because digits after `-` or `_` still look like a card")
}

impl ColumnOptions {
    /// Returns the role, the name and the value of each column option. Their order is part of an import's ID.
    pub fn all(&self) -> impl Iterator<Item = (Role, &'static str, &str)> {
        let options = [
            (Role::Number, "number", self.number_column.as_slice()),
            (Role::Subject, "subject", self.subject_column.as_slice()),
            (Role::Expiry, "expiry", self.expiry_column.as_slice()),
            (Role::ExpiryMonth, "month", self.month_column.as_slice()),
            (Role::ExpiryYear, "year", self.year_column.as_slice()),
            (Role::Holder, "holder", self.holder_column.as_slice()),
            (Role::TransactionId, "transaction-id", self.transaction_id_column.as_slice()),
            (Role::TransactionLinkId, "transaction-link-id", self.transaction_link_id_column.as_slice()),
            (Role::CardId, "card-id", self.card_id_column.as_slice()),
            (Role::Ignored, "ignore", self.ignore_column.as_slice()),
        ];
        options.into_iter().flat_map(|(role, word, values)| values.iter().map(move |value| (role, word, &**value)))
    }

    /// The role of a column or member with that name. A column named like a verification code, PIN or track data is
    /// always `Role::Secret`, whatever the options say.
    pub fn role(&self, name: &str, index: Option<usize>) -> Role {
        self.override_role(names::role(name), name, index)
    }

    /// Applies the options to a column whose heading implies the role `detected`.
    pub fn override_role(&self, detected: Role, name: &str, index: Option<usize>) -> Role {
        let selects_column = |selector: &str| {
            let same = selector.trim() == name.trim()
                || (!normalized(name).is_empty() && normalized(selector) == normalized(name));
            (same && !name.is_empty()) || index.is_some_and(|index| selector.trim() == (index + 1).to_string())
        };
        match self.all().find(|(.., selector)| selects_column(selector)) {
            _ if detected == Role::Secret => Role::Secret,
            _ if self.ignore_column.iter().any(|selector| selects_column(selector)) => Role::Ignored,
            Some((role, ..)) => role,
            None if self.all().any(|(role, ..)| role == detected) => Role::Unknown,
            None => detected,
        }
    }

    /// Returns the role of a second column that has no heading.
    pub fn role_of_second(&self) -> Role {
        if self.role("", Some(1)) == Role::Ignored { Role::Ignored } else { Role::Subject }
    }
}

/// Returns the name if a message can safely echo it, or `None` if it might be data.
pub fn safe_to_echo(name: &str) -> Option<&str> {
    let fits = !name.is_empty() && name.chars().count() <= ECHO_MAX_CHARS;
    let is_name = name.chars().filter(char::is_ascii_digit).count() < 3
        && !name.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER);
    (fits && is_name).then_some(name)
}

/// Describes a column or JSON member for a message.
pub fn label(name: &str, index: Option<usize>) -> String {
    match (safe_to_echo(name), index) {
        (Some(name), Some(index)) => format!("column {} (`{name}`)", index + 1),
        (Some(name), None) => format!("`{name}`"),
        (None, Some(index)) => format!("column {}", index + 1),
        (None, None) => "a member".into(),
    }
}

/// Formats a column option, quoted for the shell.
pub fn option(option: &str, name: &str, index: Option<usize>) -> String {
    let is_shell_safe =
        |name: &str| name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)) && !name.starts_with('-');
    let value = match (safe_to_echo(name), index) {
        (Some(name), _) if is_shell_safe(name) => name.to_owned(),
        (Some(name), _) if !name.contains('\'') && !name.starts_with('-') => format!("'{name}'"),
        (_, Some(index)) => (index + 1).to_string(),
        (_, None) => "NAME".into(),
    };
    format!("--{option}-column {value}")
}

/// Says which line an error is about.
pub fn with_line_number(number: u64, UsageError(why): UsageError) -> UsageError {
    UsageError(format!("line {number}: {why}"))
}

/// Builds the error for headings with no recognized card number column. `likely_pan_column` is the column that appears
/// to contain card numbers.
pub fn no_pan_column_error(likely_pan_column: Option<(&str, Option<usize>)>) -> UsageError {
    let advice = match likely_pan_column {
        Some((name, index)) => {
            format!("but {} holds them: name it with {}", label(name, index), option("number", name, index))
        }
        None => "name their column with --number-column".into(),
    };
    UsageError(format!("no heading is recognized for card numbers, {advice}"))
}

/// Builds the error for a file with verification codes, PINs or track data.
pub fn sensitive_column_error(name: &str, index: Option<usize>) -> UsageError {
    UsageError(format!(
        "{} is named like a verification code, PIN or track data, which must not be stored after authorization: \
         remove it from the file. If it contains something else, rename it",
        label(name, index)
    ))
}

/// Builds the error for a subject column that contains personal names.
pub fn personal_names_error(name: &str, index: Option<usize>) -> UsageError {
    UsageError(format!(
        "{} contains personal names instead of customer IDs, and they would be stored unchanged: skip it with {}. If \
         they are not names, pass {}",
        label(name, index),
        option("ignore", name, index),
        option("subject", name, index)
    ))
}

/// Builds the error for unrecognized columns, with the options that make the file importable.
pub fn unknown_columns_error(names: &[(&str, Option<usize>)]) -> UsageError {
    let all = |describe: &dyn Fn(&str, Option<usize>) -> String, separator: &str| {
        names.iter().map(|(name, index)| describe(name, *index)).collect::<Vec<_>>().join(separator)
    };
    let are = if names.len() == 1 { "is" } else { "are" };
    UsageError(format!(
        "{} {are} not recognized. Select a customer ID with --subject-column, an expiry date with --expiry-column, \
         and an old card ID with --card-id-column; --help lists more. Warning: skipped data is lost, and a card \
         without its customer or expiry date may be impossible to charge. Skip only what you do not need: {}",
        all(&label, ", "),
        all(&|name, index| option("ignore", name, index), " ")
    ))
}
