//! Decides which messages count as text for policy rules. They must be human-readable and have no other interpretation.

use serde::Deserializer as _;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use std::fmt;
use tally_domain::{Coded, Edition, EditionRule, Phrase, phrase, text};

/// Contracts such as Safe treat a message of this length as a digest signed with `eth_sign`, and some chains treat it
/// as a transaction digest. A brute-force search can find a digest that looks like text.
const DIGEST_BYTES: usize = 32;

/// The reason that a message does not count as text. These strings are part of the text that approvers sign, so a
/// released edition must not change them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum NotReadable {
    /// The message is exactly 32 bytes long, so it could be a transaction digest.
    #[error("32 bytes may be a digest")]
    Digest,
    /// An older code page, or no text at all.
    #[error("not UTF-8 (byte {at} is 0x{byte:02X})")]
    NotUtf8 {
        /// Byte position, counted from 1.
        at: usize,
        /// The first byte that does not fit.
        byte: u8,
    },
    #[error("not UTF-8, but UTF-16 or UTF-32")]
    Wide,
    /// A control character, which is invisible or moves the displayed text.
    #[error("it has control characters (U+{code:04X} at byte {at})")]
    Control {
        /// Byte position, counted from 1.
        at: usize,
        /// The code point of the first control character.
        code: u32,
    },
    /// The message is a valid transaction on some chain, and signing it would authorize that transaction.
    #[error("a {chains} chain takes it for a transaction, and its signature for leave to send it")]
    Transaction {
        /// The family of chains.
        chains: &'static str,
    },
}

impl NotReadable {
    /// Returns advice on how to fix the message.
    pub fn advice(self) -> Phrase {
        match self {
            Self::Digest => phrase!("message.change_length", "add a word or take one out"),
            Self::NotUtf8 { .. } | Self::Wide => phrase!("message.save_as_utf8", "save it as UTF-8"),
            Self::Control { .. } => phrase!("message.remove_controls", "leave them out"),
            Self::Transaction { .. } => phrase!("message.not_signed", "transactions of such chains are not signed"),
        }
    }
}

/// Returns the reason that a message does not count as text, or `None` if it does.
pub fn not_readable(edition: Edition, content: &[u8]) -> Option<NotReadable> {
    if content.len() == DIGEST_BYTES {
        return Some(NotReadable::Digest);
    }
    let Ok(message) = std::str::from_utf8(content) else { return Some(not_utf8(content)) };
    let hidden = message.char_indices().find(|(_, c)| c.is_control() && !matches!(c, '\t' | '\n' | '\r'));
    if let Some((at, hidden)) = hidden {
        let wide = hidden == '\0' && text::read(content).is_err();
        let control = NotReadable::Control { at: at + 1, code: hidden.into() };
        return Some(if wide { NotReadable::Wide } else { control });
    }
    let chains =
        edition.has(EditionRule::DisguisedJsonTransactions).then(|| detect_transaction_chain(message)).flatten()?;
    Some(NotReadable::Transaction { chains })
}

fn not_utf8(content: &[u8]) -> NotReadable {
    if text::read(content).is_ok() {
        return NotReadable::Wide;
    }
    let at = std::str::from_utf8(content).map_or_else(|e| e.valid_up_to(), str::len);
    NotReadable::NotUtf8 { at: at + 1, byte: content.get(at).copied().unwrap_or_default() }
}

/// Chains whose transactions are signed as JSON, with members that all of these transactions have.
///
/// - Cosmos: `StdSignDoc`, SHA-256 of it or (`SIGN_MODE_EIP_191`) its hash under the prefix for messages. `fee` is missing
///   on chains that take a fixed one.
/// - MultiversX: the transaction's JSON, which Ed25519 signs unchanged.
const JSON_TRANSACTION_FORMATS: [(&str, &[&str]); 2] =
    [("Cosmos", &["chain_id", "msgs"]), ("MultiversX", &["chainID", "receiver", "sender"])];

fn detect_transaction_chain(message: &str) -> Option<&'static str> {
    let message = message.trim_start_matches('\u{feff}');
    if !message.trim_start().starts_with('{') {
        return None;
    }
    let names = serde_json::Deserializer::from_str(message).deserialize_map(MemberNames).ok()?;
    let has = |name: &&str| names.iter().any(|other| other == name);
    JSON_TRANSACTION_FORMATS.into_iter().find(|(_, members)| members.iter().all(has)).map(|(chains, _)| chains)
}

/// Collects an object's member names. Values are skipped without recursion, so deep nesting cannot hide a member.
struct MemberNames;

impl<'de> Visitor<'de> for MemberNames {
    type Value = Vec<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut names = Vec::new();
        while let Some((name, IgnoredAny)) = members.next_entry()? {
            names.push(name);
        }
        Ok(names)
    }
}
