//! The facts about token domains that policy rules can read.
//!
//! A domain's mode determines where card numbers are encrypted: in the HSM (`strict`) or in the node's memory
//! (`hybrid`). A `one-way` domain cannot reveal card numbers, because it does not store them.

use crate::request::intent::Action;

/// Facts about a call for cards and tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenFacts<'a> {
    /// The call's action. For a stream, the action of each of its rows.
    pub action: Action,
    /// The purpose that the client names; may be empty.
    pub purpose: &'a str,
    /// How much of each card number the call reveals: `full`, `masked` or `bin-last4`. Empty if it reveals none.
    pub form: &'a str,
    /// Maximum number of rows in the call.
    pub rows: u32,
    /// The card token that the call concerns, or empty. Approvers see it, but rules do not.
    pub token: &'a str,
}

/// Facts about a change to a token domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DomainFacts<'a> {
    /// The change: one of [`DOMAIN_CHANGES`].
    pub change: &'a str,
    /// The key that the change is about: `kek`, `data`, `index`, or none.
    pub key: &'a str,
    /// `strict`, `hybrid` or `one-way`.
    pub mode: &'a str,
    /// Format of its tokens.
    pub format: &'a str,
}

/// The changes to a domain.
pub const DOMAIN_CHANGES: &[&str] =
    &["create", "rotate", "shred", "pause", "continue", "retire", "suspend", "resume", "delete"];

/// How much of a card number can be shown.
pub const FORMS: &[&str] = &["full", "masked", "bin-last4", ""];

/// The modes in which a domain can store card numbers.
pub const MODES: &[&str] = &["strict", "hybrid", "one-way"];

impl TokenFacts<'_> {
    /// The action as rules name it.
    pub fn rule_action(&self) -> &'static str {
        match self.action {
            Action::TokenizeMany => Action::Tokenize.as_str(),
            Action::RevealMany => Action::Reveal.as_str(),
            action => action.as_str(),
        }
    }
}
