//! The phrases of the approval text that differ between editions. Approvers sign the text, so a released edition's
//! phrases never change.

use crate::bundle::Bundle;
use tally_domain::EditionRule;

/// One edition's phrases.
pub(super) struct Wording {
    pub(super) nft: &'static str,
    pub(super) submitted: &'static str,
    pub(super) no_expiry: &'static str,
    pub(super) same_block: &'static str,
    pub(super) beyond_calendar: &'static str,
    pub(super) cancels_authorization: &'static str,
    pub(super) other_transaction: &'static str,
    pub(super) input: &'static str,
    pub(super) total_spent: &'static str,
    pub(super) change: &'static str,
    pub(super) attached_value: &'static str,
    pub(super) unknown_content: &'static str,
    pub(super) attached_card: &'static str,
    pub(super) streamed_tokens: &'static str,
    pub(super) not_text: &'static str,
    pub(super) hash_only: &'static str,
}

pub(super) const EDITIONS_1_AND_2: Wording = Wording {
    nft: "piece",
    submitted: "handed in",
    no_expiry: "without end",
    same_block: "within the block of this transaction alone",
    beyond_calendar: "after all calendars",
    cancels_authorization: "takes back an authorization",
    other_transaction: "what else has",
    input: "coin",
    total_spent: "leave in all",
    change: "stay with the key",
    attached_value: "are sent along",
    unknown_content: "something that is not known",
    attached_card: "a card number that travels beside the request",
    streamed_tokens: "of tokens that it names later",
    not_text: "no text",
    hash_only: "only its hash says what it is",
};

const EDITION_3: Wording = Wording {
    nft: "NFT",
    submitted: "submitted",
    no_expiry: "with no expiry",
    same_block: "only in the block of this transaction",
    beyond_calendar: "after the year 9999",
    cancels_authorization: "cancels an authorization",
    other_transaction: "any other transaction with",
    input: "input",
    total_spent: "spent in total",
    change: "kept as change",
    attached_value: "sent with the call",
    unknown_content: "unknown content",
    attached_card: "a card number that is sent with the request",
    streamed_tokens: "for card tokens that the client sends later",
    not_text: "not plain text",
    hash_only: "binary content, identified only by its hash",
};

/// The phrases of the bundle's edition.
pub(super) fn wording(bundle: &Bundle) -> &'static Wording {
    if bundle.edition().has(EditionRule::PlainApprovalText) { &EDITION_3 } else { &EDITIONS_1_AND_2 }
}
