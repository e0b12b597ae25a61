//! Decodes plain messages. An ECDSA key signs the EIP-191 hash, an Ed25519 key signs the bytes unchanged, and a Taproot
//! key signs a BIP-340 tagged hash.

mod readable;

pub use readable::{NotReadable, not_readable};

use crate::{ChainError, Decoded, ToSign};
use tally_domain::facts::{Facts, MessageFacts};
use tally_domain::{Digest, Edition, Scheme};

pub(crate) fn decode(edition: Edition, scheme: Scheme, content: &[u8]) -> Result<Decoded, ChainError> {
    if content.is_empty() {
        return Err(ChainError::Empty);
    }
    let to_sign = match scheme {
        // EIP-191 version 0x45: "\x19Ethereum Signed Message:\n" and the length keep a message from being a
        // transaction.
        Scheme::EcdsaSecp256k1 => ToSign::Digest(Digest(alloy_primitives::eip191_hash_message(content).0)),
        Scheme::Ed25519 => ToSign::Message(content.to_vec()),
        Scheme::Taproot => ToSign::Digest(crate::bitcoin::message_digest(content)),
    };
    Ok(Decoded { facts: Facts::Message(facts(edition, content)), jobs: to_sign.into(), account_nonce: None })
}

/// The end of the first line of a login (EIP-4361, "Sign-In with Ethereum"). The account is alone on the second.
const LOGIN_SUFFIX: &str = " wants you to sign in with your Ethereum account:";

/// Returns the account in a Sign-In with Ethereum message, or `None` for any other message.
pub(crate) fn login_account(content: &[u8]) -> Option<&str> {
    let mut lines = std::str::from_utf8(content).ok()?.lines();
    lines.next().filter(|first| first.ends_with(LOGIN_SUFFIX))?;
    lines.next()
}

pub(crate) fn facts(edition: Edition, content: &[u8]) -> MessageFacts {
    MessageFacts { bytes: content.len() as u64, text: not_readable(edition, content).is_none(), on_behalf: None }
}
