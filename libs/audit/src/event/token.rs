//! Events of token domains. They hold no card number, fingerprint or subject.

use super::CausingRequest;
use tally_domain::intent::Action;
use tally_domain::token::CardToken;
use tally_domain::{Digest, KeyName, ProcessorName, RecipientName};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainChanged {
    /// The request; `None` for background work that an earlier request has caused.
    pub cause: Option<CausingRequest>,
    pub domain: KeyName,
    pub description: String,
}

/// An operation on cards or card tokens was performed, and the result is about to be returned to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokensUsed {
    pub cause: CausingRequest,
    /// The intent's action.
    pub action: Action,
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

/// A step of updating, forwarding or exporting cards. The intent names the card token, route, amount or recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CardActionTaken {
    pub cause: CausingRequest,
    pub domain: KeyName,
    pub step: CardStep,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CardStep {
    Updated {
        /// The card's revision afterwards.
        revision: u32,
    },
    /// The node is about to send a forward to this processor, and will never send it again.
    ForwardSent(ProcessorName),
    /// The processor has responded to a forward.
    ForwardAnswered { status: u16 },
    /// The node has stopped waiting for the response to a forward. A node that crashes while it waits logs nothing.
    ForwardInDoubt {
        /// The cause, such as a timeout.
        cause: String,
    },
    /// The node is about to send the first byte of an export for this recipient.
    ExportStarted(RecipientName),
    /// The node is about to send the last bytes of an export.
    ExportFinished {
        /// The number of cards.
        rows: u32,
        /// SHA-256 of the encrypted file.
        sha256: Digest,
    },
}

impl CardStep {
    /// The exact action that the step belongs to.
    pub fn action(&self) -> &'static str {
        match self {
            Self::Updated { .. } => "update_card",
            Self::ForwardSent(_) | Self::ForwardAnswered { .. } | Self::ForwardInDoubt { .. } => "forward",
            Self::ExportStarted(_) | Self::ExportFinished { .. } => "export",
        }
    }

    /// Whether this is its action's first step, which completes the request. Later steps only record the outcome.
    pub fn is_first(&self) -> bool {
        matches!(self, Self::Updated { .. } | Self::ForwardSent(_) | Self::ExportStarted(_))
    }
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
