//! Why typed data is refused; each is the caller's fault. `path` says where, such as `message.to[0].wallet`.

use crate::OtherDocument;
use tally_domain::{Coded, Phrase, Text};

/// The reason that typed data is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum BadTypedData {
    /// Invalid JSON, or a duplicate key in an object.
    #[error("the JSON cannot be read: {message}")]
    Json { message: String },
    /// A different kind of document, which is signed another way or only contains the typed data.
    #[error("{0}")]
    Other(OtherDocument),
    /// JSON of something else, perhaps the message alone.
    #[error(
        "typed data is an object with `types`, `primaryType`, `domain` and `message`, and there is neither `types` \
         nor `domain`"
    )]
    NoDocument,
    /// A part of the document has the wrong name.
    #[error("`{name}` is called `{part}` in typed data; give it that name")]
    Misnamed {
        name: String,
        /// The correct name.
        part: &'static str,
    },
    /// A value does not match its type.
    #[error("`{path}` is {given}; it must be {want}")]
    Value {
        path: String,
        /// The supplied value.
        given: Box<Text>,
        /// A description of the valid values.
        want: Box<Text>,
    },
    /// A required member is missing.
    #[error("`{path}` is missing")]
    Missing { path: String },
    /// A member would not be covered by the signature, so displaying it could mislead approvers.
    #[error(
        "`{path}` is not declared in any type, so it would not be signed; correct its name, or remove it if unneeded"
    )]
    Unsigned { path: String },
    /// A member of the domain that its type does not have: some wallets would sign it, others not.
    #[error("`{path}` is not declared in types.EIP712Domain; declare it there if the contract's domain has it")]
    Undeclared { path: String },
    /// A domain member is declared with a different type than EIP-712 specifies.
    #[error("`{path}` is declared as {given}; it must be {want}")]
    Declared {
        path: String,
        /// Its type in the document.
        given: String,
        /// Its type in the standard.
        want: &'static str,
    },
    /// A type that is not known here and not defined.
    #[error("type `{name}` is not defined")]
    UnknownType { name: String },
    /// A type definition has an invalid type name or member.
    #[error("`{name}` is not valid in a type definition: {why}")]
    Type { name: String, why: Phrase },
    #[error("primaryType must be a type of the message, not EIP712Domain")]
    PrimaryType,
    /// `primaryType` is missing and cannot be inferred.
    #[error("`primaryType` is missing, and the message may be any of {candidates}; name its type")]
    AmbiguousPrimaryType {
        /// The types that no other type refers to.
        candidates: String,
    },
    /// The document has both `message` and its alias `value`.
    #[error("`message` and `value` are both present; remove the one that is not to be signed")]
    TwoMessages,
    /// The document is too large to display.
    #[error("more than {limit} {what}")]
    TooLarge {
        /// The quantity that exceeds the limit.
        what: Phrase,
        limit: usize,
    },
}

/// Maximum length of caller-supplied text in an error, which must fit in the response metadata. Most paths are shorter.
const TEXT_MAX_CHARS: usize = 160;

impl BadTypedData {
    /// Truncates the content quoted in the error and replaces its control characters.
    pub(super) fn shortened(mut self) -> Self {
        match &mut self {
            Self::Value { path, given, .. } => {
                shorten(path);
                shorten(given.english.to_mut());
            }
            Self::Declared { path, given, .. } => {
                shorten(path);
                shorten(given);
            }
            Self::Json { message: text }
            | Self::Missing { path: text }
            | Self::Unsigned { path: text }
            | Self::Undeclared { path: text }
            | Self::UnknownType { name: text }
            | Self::Type { name: text, .. }
            | Self::AmbiguousPrimaryType { candidates: text } => shorten(text),
            Self::Other(_)
            | Self::NoDocument
            | Self::Misnamed { .. }
            | Self::PrimaryType
            | Self::TwoMessages
            | Self::TooLarge { .. } => {}
        }
        self
    }
}

/// Shortens a text in the middle, because its end identifies the location.
fn shorten(text: &mut String) {
    let printable = |c: char| if c.is_control() { '\u{fffd}' } else { c };
    let chars: Vec<char> = text.chars().map(printable).collect();
    *text = match chars.len() {
        ..=TEXT_MAX_CHARS => chars.into_iter().collect(),
        length => {
            let half = TEXT_MAX_CHARS / 2;
            let head = chars.iter().take(half);
            let tail = chars.iter().skip(length - half);
            head.chain(&['…']).chain(tail).collect()
        }
    };
}
