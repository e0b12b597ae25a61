//! The facts about token domains that policy rules can read.
//!
//! A domain's mode determines where card numbers are encrypted: in the HSM (`strict`) or in the node's memory
//! (`hybrid`). A `one-way` domain cannot reveal card numbers, because it does not store them.

use super::CardToken;
use crate::base::ids::{RecipientName, RouteName};
use crate::facts::currency::Currency;
use crate::request::intent::Action;

/// The amount of a card payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CardAmount {
    /// The amount in the currency's minor unit, such as cents. Zero verifies a card without charging it.
    pub minor_units: u64,
    /// The currency.
    pub currency: Currency,
}

impl CardAmount {
    /// The largest amount. It has 12 digits, as the amount field of ISO 8583 has.
    pub const MINOR_UNITS_MAX: u64 = 999_999_999_999;

    /// Returns `None` if the amount exceeds [`Self::MINOR_UNITS_MAX`].
    pub fn new(minor_units: u64, currency: Currency) -> Option<Self> {
        (minor_units <= Self::MINOR_UNITS_MAX).then_some(Self { minor_units, currency })
    }

    /// The amount in major units, such as `12.50`.
    pub fn decimal(self) -> String {
        self.currency.format_amount(&u128::from(self.minor_units).into())
    }
}

impl std::fmt::Display for CardAmount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.decimal(), self.currency.code())
    }
}

/// Facts about a forward: a request to a payment processor, into which the node inserts a stored card.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ForwardFacts<'a> {
    /// The route that defines the request.
    pub route: &'a RouteName,
    pub token: &'a CardToken,
    /// The amount, or `None` if the route has none.
    pub amount: Option<CardAmount>,
}

impl<'a> ForwardFacts<'a> {
    pub fn new(route: &'a RouteName, token: &'a CardToken, amount: Option<CardAmount>) -> Self {
        Self { route, token, amount }
    }
}

/// Facts about an export of all cards of a token domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportFacts<'a> {
    /// The recipient to whose key the cards are encrypted.
    pub recipient: &'a RecipientName,
    /// The maximum number of cards.
    pub rows: u32,
}

impl<'a> ExportFacts<'a> {
    pub fn new(recipient: &'a RecipientName, rows: u32) -> Self {
        Self { recipient, rows }
    }
}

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
