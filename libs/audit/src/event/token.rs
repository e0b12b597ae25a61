//! Events of token domains. They hold no card number, fingerprint or subject.

use super::CausingRequest;
use tally_domain::intent::Action;
use tally_domain::token::CardToken;
use tally_domain::{Digest, KeyName};

/// A token domain changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainChanged {
    /// The request; `None` for background work that an earlier request has caused.
    pub cause: Option<CausingRequest>,
    /// The token domain.
    pub domain: KeyName,
    /// The change, in words.
    pub description: String,
}

/// An operation on cards or card tokens was performed, and the result is about to be returned to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokensUsed {
    /// The request.
    pub cause: CausingRequest,
    /// The intent's action.
    pub action: Action,
    /// The token domain.
    pub domain: KeyName,
    /// The purpose that the client has stated.
    pub purpose: String,
    /// The form in which card numbers were revealed. Empty if none were.
    pub form: String,
    /// The card tokens. A stream that creates card tokens logs only their count and digest.
    pub tokens: Vec<CardToken>,
    /// Number of rows that this entry covers.
    pub rows: u32,
    /// How many of them were refused.
    pub refused_rows: u32,
    /// The [`card_tokens_digest`] of the card tokens that a stream has created.
    pub created_digest: Option<Digest>,
}

/// Hashes card tokens in order, one per line.
pub fn card_tokens_digest<'a>(tokens: impl IntoIterator<Item = &'a CardToken>) -> Digest {
    let mut lines = String::new();
    for token in tokens {
        lines.push_str(token.as_str());
        lines.push('\n');
    }
    Digest::of(lines.as_bytes())
}
