//! Files of bank payments: ISO 20022 pain.001 (customer credit transfer initiation), versions 03, 09 and 11.
//!
//! **Signed bytes.** The file is signed byte for byte: ECDSA over its SHA-256, Ed25519 over the bytes. There is no XML
//! canonicalisation (C14N). It would sign a second document that is never sent, and it needs another parser with a
//! history of forgeries (comments that split a text, renamed namespaces, wrapped elements). The facts come from the
//! signed bytes, so a valid signature identifies exactly the file that the policy and the approvers decided on.
//!
//! The key must be a transaction key. A message key signs any bytes, including a payment file, under the rules for
//! messages, so it must never be registered with a bank.
//!
//! **Accepted elements** form a closed list. The facts contain everything that a bank acts on: the debtor account, the
//! execution date, the creditor account and bank, the amount and currency, and the terms (service, instrument, charges,
//! priority).
//!
//! Informational elements are accepted but left out of the facts: addresses, ids and contact details of parties,
//! ultimate debtor and creditor, remittance information, purpose, regulatory reporting, batch booking, the sender's own
//! authorisations, and the ids that only the sender uses. From edition 4, they must not contain parts of a payment.
//!
//! Everything else is rejected rather than treated as opaque, so that only payment rules can permit payments: cheques,
//! equivalent amounts, exchange rates, intermediary and forwarding banks, account proxies, branches, separate charges
//! accounts, free-text instructions to a bank, taxes, supplementary data.
//!
//! All amounts must be in one currency. The currency of the debtor account is a separate fact. The group's transfer
//! count is required. Other counts and control sums are optional, but must be correct if present.
//!
//! **Account identifiers are normalised**, however the file writes them:
//! [`Account::canonical`](tally_domain::Account::canonical). Edition 1 uses them as written.
//!
//! **Rejected XML features** are those on which parsers disagree:
//!
//! - Document types, and thus all entities except the five predefined ones. Only some parsers fetch and expand them.
//!
//! - Processing instructions, which some parsers follow.
//!
//! - Comments and CDATA sections that split a value. Some parsers read only the first part.
//!
//! - An undeclared or wrongly declared encoding. Some parsers follow the declaration, others the bytes.
//!
//! Prefixes, numeric character references, comments between elements, and a value that is a single CDATA section parse
//! the same everywhere. Every element must be in the document's namespace, whatever its prefix.

mod encoding;
mod fault;
mod fields;
mod nesting;
mod pain001;
mod parties;
mod terms;
mod tree;
mod value;
mod xml;

pub use encoding::read as read_text;
pub use fault::{BadPayment, Fault};
pub use pain001::TRANSFERS_MAX;
pub use xml::{DEPTH_MAX, ELEMENTS_MAX, FILE_MAX_BYTES};

use crate::{ChainError, Decoded, ToSign};
use sha2::{Digest as _, Sha256};
use tally_domain::facts::{Facts, PaymentFacts};
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::{Digest, Edition, EditionRule, Scheme};

/// The edition for programs without a bundle, which must read every file that nodes have signed. Edition 4 gives the
/// same facts, but refuses more files.
pub(crate) const LENIENT_EDITION: Edition = EditionRule::StrictPaymentFiles.last_without();

/// Decodes a payment file into facts, independently of any bundle, key or signature scheme. Nodes may refuse a file that
/// this accepts.
///
/// # Errors
/// [`ChainError::Empty`] or [`ChainError::Payment`].
pub fn payment(content: &[u8]) -> Result<PaymentFacts, ChainError> {
    payment_as(LENIENT_EDITION, content)
}

pub(crate) fn payment_as(edition: Edition, content: &[u8]) -> Result<PaymentFacts, ChainError> {
    if content.is_empty() {
        return Err(ChainError::Empty);
    }
    xml::read(content, |document| {
        if edition.has(EditionRule::StrictPaymentFiles) {
            encoding::check_long_declaration(content)?;
        }
        let nesting = if edition.has(EditionRule::StrictPaymentFiles) { nesting::check(document) } else { Ok(()) };
        // An unsupported element is the better explanation, so it is reported first.
        let facts = pain001::facts(edition, document)?;
        nesting?;
        Ok(facts)
    })
    .map_err(ChainError::from)
}

pub(crate) fn decode(edition: Edition, scheme: Scheme, content: &[u8]) -> Result<Decoded, ChainError> {
    let facts = Facts::Payment(payment_as(edition, content)?);
    let to_sign = match scheme {
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => ToSign::Digest(Digest(Sha256::digest(content).into())),
        // Ed25519 needs the whole file. An HSM must receive it in one call, and both the result and its audit log entry
        // repeat it.
        Scheme::Ed25519 if content.len() > ENVELOPE_MAX_BYTES => return Err(ChainError::TooLargeForEd25519),
        Scheme::Ed25519 => ToSign::Message(content.to_vec()),
    };
    Ok(Decoded { facts, jobs: to_sign.into(), account_nonce: None })
}
