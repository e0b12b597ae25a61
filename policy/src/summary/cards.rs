//! Describes forwards and exports for approvers. The text identifies the route's definition or the recipient's key, so
//! an approval stops counting if a new bundle changes where the cards go.

use crate::bundle::Bundle;
use tally_domain::KeyName;
use tally_domain::token::{ExportFacts, ForwardFacts};

/// Completes the sentence "client NAME asks to".
pub(super) fn forward(bundle: &Bundle, domain: &KeyName, facts: &ForwardFacts<'_>) -> String {
    let amount = facts.amount.map_or_else(|| "no amount".to_owned(), |amount| format!("amount {amount}"));
    let token = facts.token;
    let name = facts.route;
    let route = match bundle.route(name) {
        Some(route) => format!("route {name} to {}\nroute digest {}", route.url(), route.digest()),
        None => format!("route {name}, which the policy does not define"),
    };
    format!("forward a card of token domain {domain}\n{amount}, token {token}\n{route}")
}

/// Completes the sentence "client NAME asks to".
pub(super) fn export(bundle: &Bundle, domain: &KeyName, facts: &ExportFacts<'_>) -> String {
    let key = match bundle.recipient(facts.recipient) {
        Some(recipient) => format!("encrypted to OpenPGP key {}", recipient.fingerprint_hex()),
        None => "which the policy does not define".to_owned(),
    };
    format!(
        "export all cards of token domain {domain}\nup to {} cards\nto recipient {}, {key}",
        facts.rows, facts.recipient
    )
}
