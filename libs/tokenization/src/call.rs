//! A client's call to a token domain. It contains no card number (PAN) and no subject. Those are sent alongside the
//! intent, which has only a commitment to them.

use crate::pan::Form;
use prost::Message as _;
use tally_domain::digest::{Digest, TaggedHash};
use tally_domain::intent::{Action, BadIntent, decode_canonical};
use tally_domain::token::CardToken;
use tally_domain::{RequestId, Subject};
use tally_formats::TokenCallBody;

/// Bytes of the salt in a commitment: as strong as the hash.
pub const SALT_BYTES: usize = 32;

/// Maximum length of a purpose, which is an identifier used in the policy.
pub const PURPOSE_MAX_BYTES: usize = 64;

/// Maximum number of rows in one stream. Larger jobs take several streams, and several audit log entries.
pub const ROWS_MAX: u32 = 10_000_000;

/// A client's call to a token domain: the content of an intent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenCall {
    /// The purpose, as the policy names it. May be empty if nothing is revealed.
    pub purpose: String,
    pub call: Call,
}

/// An operation on cards and tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// Store the card number sent alongside the intent, and return a card token for it.
    Tokenize {
        /// [`commitment`] to the card number.
        card: Digest,
    },
    /// Reveal a card number, or part of it.
    Reveal {
        /// Its token.
        token: CardToken,
        /// How much of it to show.
        form: Form,
    },
    /// Find the card tokens of the card number sent alongside the intent.
    Search {
        /// [`commitment`] to the card number.
        card: Digest,
    },
    /// Show a token's state and the public facts of its card.
    Show {
        /// The card token.
        token: CardToken,
    },
    /// Suspend a token: it cannot be revealed until it is resumed.
    Suspend {
        /// The card token.
        token: CardToken,
    },
    /// Resume a suspended token.
    Resume {
        /// The card token.
        token: CardToken,
    },
    /// Destroy the card number of a token.
    Delete {
        /// The card token.
        token: CardToken,
    },
    /// Destroy all card numbers of the subject sent alongside the intent.
    DeleteSubject {
        /// [`commitment`] to the subject.
        subject: Digest,
    },
    /// Store many card numbers.
    TokenizeMany {
        /// The maximum number of rows in the stream.
        rows_max: u32,
        /// The imported file that the card numbers come from, if any.
        import: Option<Import>,
    },
    /// Reveal many card numbers, or parts of them.
    RevealMany {
        /// The maximum number of rows in the stream.
        rows_max: u32,
        /// How much of them to show.
        form: Form,
    },
}

/// An imported file, which may take several streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Import {
    /// Names the progress that the node records. Streams with the same ID share it.
    pub id: RequestId,
    /// Must be the same in all streams with this ID. It is logged, so it must not let anyone test a guess of the file.
    pub source: Digest,
}

impl Call {
    /// The intent's action.
    pub fn action(&self) -> Action {
        match self {
            Self::Tokenize { .. } => Action::Tokenize,
            Self::Reveal { .. } => Action::Reveal,
            Self::Search { .. } => Action::SearchToken,
            Self::Show { .. } => Action::ShowToken,
            Self::Suspend { .. } => Action::SuspendToken,
            Self::Resume { .. } => Action::ResumeToken,
            Self::Delete { .. } | Self::DeleteSubject { .. } => Action::DeleteToken,
            Self::TokenizeMany { .. } => Action::TokenizeMany,
            Self::RevealMany { .. } => Action::RevealMany,
        }
    }

    /// How much of card numbers the call shows, if it shows any.
    pub fn form(&self) -> Option<Form> {
        match self {
            Self::Reveal { form, .. } | Self::RevealMany { form, .. } => Some(*form),
            _ => None,
        }
    }

    /// The token that the call is about, if there is one.
    pub fn token(&self) -> Option<&CardToken> {
        match self {
            Self::Reveal { token, .. }
            | Self::Show { token }
            | Self::Suspend { token }
            | Self::Resume { token }
            | Self::Delete { token } => Some(token),
            _ => None,
        }
    }

    /// The maximum number of rows in the call.
    pub fn rows(&self) -> u32 {
        match self {
            Self::TokenizeMany { rows_max, .. } | Self::RevealMany { rows_max, .. } => *rows_max,
            _ => 1,
        }
    }
}

/// Binds an intent to a card number, a subject or both, without revealing anything about them, even if few values are
/// possible: the salt is random, and only the node sees it. `card` is the card number as it is sent.
pub fn commitment(salt: &[u8; SALT_BYTES], card: &[u8], subject: Option<&Subject>) -> Digest {
    let subject = subject.map_or("", Subject::as_str);
    TaggedHash::new("tally/v1/card").field(salt).field(card).field(subject.as_bytes()).finish()
}

impl TokenCall {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut body = TokenCallBody {
            action: self.call.action().number(),
            purpose: self.purpose.clone(),
            ..TokenCallBody::default()
        };
        match &self.call {
            Call::Tokenize { card } | Call::Search { card } => body.card = card.0.to_vec(),
            Call::Reveal { token, form } => (body.token, body.form) = (token.to_string(), form.number()),
            Call::Show { token } | Call::Suspend { token } | Call::Resume { token } | Call::Delete { token } => {
                body.token = token.to_string();
            }
            Call::DeleteSubject { subject } => body.subject = subject.0.to_vec(),
            Call::TokenizeMany { rows_max, import } => {
                body.rows_max = *rows_max;
                if let Some(Import { id, source }) = import {
                    body.import = id.0.to_vec();
                    body.source = source.0.to_vec();
                }
            }
            Call::RevealMany { rows_max, form } => (body.rows_max, body.form) = (*rows_max, form.number()),
        }
        body.encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: TokenCallBody = decode_canonical(bytes)?;
        let call = Self { call: call(&body)?, purpose: body.purpose };
        let has_valid_chars =
            call.purpose.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'));
        if call.purpose.len() > PURPOSE_MAX_BYTES || !has_valid_chars {
            return Err(BadIntent::Field { field: "purpose" });
        }
        // Fields that the call does not use must be empty.
        if call.to_bytes() == bytes { Ok(call) } else { Err(BadIntent::NotCanonical) }
    }
}

fn call(b: &TokenCallBody) -> Result<Call, BadIntent> {
    let invalid_field = |field| BadIntent::Field { field };
    let digest = |bytes: &[u8], field| Digest::from_slice(bytes).ok_or(invalid_field(field));
    let token = || CardToken::parse(&b.token).map_err(|_| invalid_field("token"));
    let form = || Form::from_number(b.form).ok_or(invalid_field("form"));
    let rows_max =
        || if (1..=ROWS_MAX).contains(&b.rows_max) { Ok(b.rows_max) } else { Err(invalid_field("rows_max")) };
    Ok(match Action::from_number(b.action) {
        Some(Action::Tokenize) => Call::Tokenize { card: digest(&b.card, "card")? },
        Some(Action::SearchToken) => Call::Search { card: digest(&b.card, "card")? },
        Some(Action::Reveal) => Call::Reveal { token: token()?, form: form()? },
        Some(Action::ShowToken) => Call::Show { token: token()? },
        Some(Action::SuspendToken) => Call::Suspend { token: token()? },
        Some(Action::ResumeToken) => Call::Resume { token: token()? },
        Some(Action::DeleteToken) if b.subject.is_empty() => Call::Delete { token: token()? },
        Some(Action::DeleteToken) => Call::DeleteSubject { subject: digest(&b.subject, "subject")? },
        Some(Action::TokenizeMany) => Call::TokenizeMany {
            rows_max: rows_max()?,
            import: match b.import.as_slice() {
                [] => None,
                id => Some(Import {
                    id: RequestId::from_slice(id).ok_or(invalid_field("import"))?,
                    source: digest(&b.source, "source")?,
                }),
            },
        },
        Some(Action::RevealMany) => Call::RevealMany { rows_max: rows_max()?, form: form()? },
        _ => return Err(invalid_field("action")),
    })
}
