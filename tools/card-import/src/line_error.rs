//! The reasons why one line of a file is not sent.

use super::cells::CellKind;
use tally_domain::Reason;
use tally_tokenization::card::BadDetail;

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
    /// Two members have the same role.
    #[error(
        "two members are both named as the card number, the subject or the same detail: skip one with \
         --ignore-column"
    )]
    DuplicateMember,
    /// The line has digits, and precedes a table that has no headings. It is reported instead of skipped, because it
    /// could be a mistyped card number.
    #[error("there is no card number in the line")]
    NoCard,
    #[error("a quote is unmatched; neither column needs quotes")]
    Quote,
    /// An imported column has a character in another encoding.
    #[error("the line is not valid UTF-8: save the file as UTF-8")]
    Encoding,
    #[error("the {} column is not a valid subject: use up to 64 letters, digits, `.`, `_` and `-`", ordinal(*place))]
    Subject {
        /// The column index, from 0.
        place: usize,
        /// The apparent content of the cell.
        kind: CellKind,
    },
    /// The subject is a card number, which must not be stored in plaintext.
    #[error(
        "the subject is a card number, or looks like one: if it is a customer number, pass --subject-prefix c. That \
         renames every subject, so after a run without it, import only the rejected lines, to a new --out file"
    )]
    SubjectCard,
    /// The prefix does not make the subject acceptable.
    #[error("the card number is invalid or is in the subject, or the subject is damaged or too long for its prefix")]
    PrefixedSubject,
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
    #[error("the subject is a placeholder such as NULL: leave it empty if there is no customer")]
    PlaceholderSubject,
    /// The row describes a card, but lacks its number.
    #[error("the card number is empty")]
    EmptyNumber,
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
    /// The expiry date is not a month and a year.
    #[error(
        "the expiry date is not clearly one month from 2000 to 2099, such as 04/30 or 2030-04: for 3004 or a \
         date with a day, state the order with --expiry-format"
    )]
    Expiry,
    /// A node would refuse the holder name or the transaction ID.
    #[error("{0}")]
    Detail(BadDetail),
    /// The transaction ID was treated as a numeric value, and digits were lost.
    #[error("the transaction ID has lost its last digits: format the column as text and export it again")]
    TransactionIdTruncated,
    /// The card ID cannot be copied to the output file.
    #[error(
        "the card ID looks like a card number, has lost its last digits, or is not valid UTF-8: if it is a \
         processor's reference, pass --card-id-prefix r. With `--reuse random`, import only the rejected lines again"
    )]
    CardId,
}

impl LineError {
    /// Returns the error code for the rejects file. It matches the node's code where the node would also refuse the
    /// line.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Truncated | Self::Masked | Self::Expiry | Self::Detail(_) | Self::TransactionIdTruncated => {
                Reason::CardInvalid
            }
            Self::EmptyNumber => Reason::CardInvalid,
            Self::SubjectCard => Reason::CardInText,
            _ => Reason::Malformed,
        }
    }
}

fn ordinal(column_index: usize) -> String {
    let words = ["first", "second", "third", "fourth", "fifth"];
    words.get(column_index).map_or_else(|| format!("{}th", column_index + 1), |word| (*word).to_owned())
}
