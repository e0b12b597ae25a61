//! Recognizes text that was meant as an address or a bank account, mistyped or not. In place of a payee's name, such
//! text is a second payee.

use crate::bundle::address_in;
use tally_domain::account::BadIban;
use tally_domain::{Account, EditionRule};

/// A word with at least this many characters after `0x` is taken for an address. No real name looks like that.
const ADDRESS_MIN_CHARS: usize = 20;

/// Hex digits of an address, which some programs write without `0x`.
const ADDRESS_DIGITS: usize = 40;

/// Characters of the shortest address of Bitcoin in Base58; those of Solana, and Bech32, are longer.
const BASE58_MIN_CHARS: usize = 26;

/// Characters of the longest IBAN (ISO 13616).
const IBAN_MAX_CHARS: usize = 34;

/// The length of the shortest IBAN, Norway's. VAT numbers, which can follow a name, start like an IBAN but are shorter.
const IBAN_MIN_CHARS: usize = 15;

/// The minimum number of digits after an IBAN's check digits. Dutch IBANs have ten, and two may be mistyped.
const IBAN_MIN_DIGITS: usize = 8;

/// The size of a character group in a printed IBAN.
const GROUP_CHARS: usize = 4;

/// How many addresses and accounts are in a text.
pub(super) fn count_payees(text: &str) -> usize {
    let non_iban_count =
        text.split_whitespace().filter(|word| word.starts_with("other:") && word.contains('/')).count();
    let words: Vec<&str> = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let mut found = non_iban_count;
    let mut rest = words.as_slice();
    while let Some((word, after)) = rest.split_first() {
        let groups = iban_groups(word, after);
        found += usize::from(groups.is_some() || is_address(word));
        rest = after.get(groups.unwrap_or_default()..).unwrap_or_default();
    }
    found
}

/// Explains why a text that looks like a single IBAN is invalid.
pub(super) fn bad_iban(text: &str) -> Option<BadIban> {
    let joined: String = text.split_whitespace().collect();
    let looks_like_iban = has_iban_prefix(&joined) && joined.bytes().all(|b| b.is_ascii_alphanumeric());
    looks_like_iban.then(|| Account::registered_iban(&joined.to_ascii_uppercase()).err()).flatten()
}

fn is_address(word: &str) -> bool {
    match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
        Some(digits) => digits.len() >= ADDRESS_MIN_CHARS,
        None => {
            word.len() == ADDRESS_DIGITS && word.bytes().all(|b| b.is_ascii_hexdigit()) || is_base58_or_bech32(word)
        }
    }
}

/// Whether a word was meant as an address of Bitcoin or Solana. A digit distinguishes a mistyped address from a long
/// word in a payee's name. The result decides whether a list loads, so it must not change when a chain is added.
pub(crate) fn is_base58_or_bech32(word: &str) -> bool {
    let is_long = word.len() >= BASE58_MIN_CHARS && word.bytes().all(|b| b.is_ascii_alphanumeric());
    let is_iban = has_iban_prefix(word) && word.len() <= IBAN_MAX_CHARS;
    is_long
        && !is_iban
        && (word.contains(|c: char| c.is_ascii_digit())
            || address_in(EditionRule::BitcoinAndSolana.since(), word).is_some())
}

/// Whether the word starts like an IBAN, with two letters and two digits.
fn has_iban_prefix(word: &str) -> bool {
    matches!(word.as_bytes(), [a, b, c, d, ..]
        if a.is_ascii_alphabetic() && b.is_ascii_alphabetic() && c.is_ascii_digit() && d.is_ascii_digit())
}

/// If an IBAN starts with the word `first`, returns the number of following words that belong to it.
fn iban_groups(first: &str, after: &[&str]) -> Option<usize> {
    let first = first.strip_prefix("IBAN").unwrap_or(first);
    let mut joined = first.to_owned();
    let mut groups = 0;
    for word in after {
        let is_group = word.len() <= GROUP_CHARS || word.bytes().all(|b| b.is_ascii_digit());
        let is_next = joined.len() >= IBAN_MIN_CHARS && has_iban_prefix(word);
        if !is_group || is_next {
            break;
        }
        joined.push_str(word);
        groups += 1;
    }
    let digits = joined.bytes().skip(GROUP_CHARS).filter(u8::is_ascii_digit).count();
    let is_iban = has_iban_prefix(&joined) && joined.len() >= IBAN_MIN_CHARS && digits >= IBAN_MIN_DIGITS;
    is_iban.then_some(groups)
}
