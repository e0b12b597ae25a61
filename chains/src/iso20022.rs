//! Files of bank payments: ISO 20022 pain.001 (customer credit transfer initiation), versions 03, 09 and 11.
//!
//! **What is signed** is the file as it is, byte for byte: ECDSA over its SHA-256, Ed25519 over the bytes. There is no
//! XML canonicalisation (C14N): it would sign a second document that nobody sends, whose making is a parser of its own
//! with a history of forgeries (comments that split a text, renamed namespaces, wrapped elements). The facts come from
//! the same bytes, so whoever checks the signature of a file holds the file that policy and people decided about.
//!
//! The key is one for transactions: one for messages signs any bytes, a payment file too, under the rules for messages,
//! so no bank may be given such a key.
//!
//! **What is accepted** is a closed list of elements. The facts have everything that a bank acts on: from which account
//! and when, to which account at which bank, how much in which currency, and how (service, instrument, charges,
//! priority). Elements that say only why, or for whom in the end, are accepted and left out of the facts: addresses,
//! ids and contact details of parties, ultimate debtor and creditor, remittance information, purpose, regulatory
//! reporting, batch booking, the sender's own authorisations, and the ids that only the sender uses. All else is
//! refused, never called opaque, so that only rules for payments permit payments: cheques, equivalent amounts, exchange
//! rates, intermediary and forwarding banks, account proxies, branches, separate charges accounts, instructions in
//! words to a bank, taxes, supplementary data. The amounts have one currency; that of the paying account is a fact of
//! its own. The count of the group must be there, other counts and control sums may be; all that are there must be
//! right.
//!
//! **One account has one name**, whichever way a file names it: [`Account::by_one_name`](tally_domain::Account::by_one_name).
//! Edition 1 has the names as written.
//!
//! **What is refused of XML** is all of it that readers differ on. Document types, and so every entity but the five that XML
//! predefines: some readers fetch and expand them, others do not. Processing instructions: some follow them. Comments and
//! CDATA sections that part a value: some readers take its first piece for all of it. An encoding that the file does not
//! mark, or marks wrongly: some go by the mark, others by the bytes. Prefixes, references to characters by their number,
//! comments between elements, and a value that is one CDATA section read the same everywhere. Every element is of the
//! document's own namespace, whatever its prefix.

mod encoding;
mod fault;
mod fields;
mod pain001;
mod parties;
mod terms;
mod value;
mod xml;

pub use fault::{BadPayment, Fault};
pub use pain001::TRANSFERS_MAX;
pub use xml::{DEPTH_MAX, ELEMENTS_MAX, FILE_MAX_BYTES};

use crate::{ChainError, Decoded, ToSign};
use sha2::{Digest as _, Sha256};
use tally_domain::facts::{Facts, PaymentFacts};
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::{Digest, Edition, Scheme};

/// Reads a payment file, whatever signs it, by the newest edition. The bytes to sign are the file's own.
///
/// # Errors
/// [`ChainError::Empty`] or [`ChainError::Payment`].
pub fn payment(content: &[u8]) -> Result<PaymentFacts, ChainError> {
    payment_as(Edition::NEWEST, content)
}

fn payment_as(edition: Edition, content: &[u8]) -> Result<PaymentFacts, ChainError> {
    if content.is_empty() {
        return Err(ChainError::Empty);
    }
    Ok(pain001::facts(edition, xml::read(content)?)?)
}

pub(crate) fn decode(edition: Edition, scheme: Scheme, content: &[u8]) -> Result<Decoded, ChainError> {
    let facts = Facts::Payment(payment_as(edition, content)?);
    let to_sign = match scheme {
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => ToSign::Digest(Digest(Sha256::digest(content).into())),
        // Ed25519 takes the file whole: a token in one call, and the result and its leaf repeat it.
        Scheme::Ed25519 if content.len() > ENVELOPE_MAX_BYTES => return Err(ChainError::TooLargeForEd25519),
        Scheme::Ed25519 => ToSign::Message(content.to_vec()),
    };
    Ok(Decoded { facts, jobs: to_sign.into(), account_nonce: None })
}
