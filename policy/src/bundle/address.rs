//! Parses addresses as users type them. Facts use lower case for EVM and Bitcoin Bech32 addresses. Base58 is
//! case-sensitive.

use super::parse::{Source, confusable_character};
use super::warnings::Warnings;
use crate::error::{BundleError, Problem};
use alloy_primitives::Address;
use bitcoin::address::NetworkUnchecked;
use tally_domain::{ChainFamily, Edition, EditionRule, ExactNetwork};
use toml::Spanned;

/// The expected address format, for error messages.
pub(crate) const ADDRESS_FORM: &str = "0x and 40 hex digits";

/// The expected address format from edition 2 on.
const ANY_ADDRESS_FORM: &str =
    "0x and 40 hex digits, a Bitcoin address with a valid checksum, or a Solana address (32 bytes in Base58)";

/// The expected address format from edition 3 on.
const EDITION_THREE_ADDRESS_FORM: &str = "0x and 40 hex digits, a Bitcoin address with a valid checksum, a Solana \
     address (32 bytes in Base58), or a Tron address (in Base58 with a valid checksum, beginning with T)";

/// The length of other chains' addresses, from the shortest Base58 to the longest Bech32 (BIP-173).
const NON_EVM_LENGTHS: std::ops::RangeInclusive<usize> = 14..=90;

/// Chains whose wallets put the chain's number into the checksum (EIP-1191).
const EIP1191_CHAINS: [u64; 2] = [30, 31];

/// Normalizes an address of any chain to the form that facts use.
pub(crate) fn any_address(text: &str) -> Option<String> {
    address_in(Edition::NEWEST, text)
}

/// Normalizes an address. Returns `None` unless it is valid on a chain that this bundle edition supports.
pub(crate) fn address_in(edition: Edition, text: &str) -> Option<String> {
    let mut families = ChainFamily::ALL.iter().filter(|family| edition >= family.spec().since);
    evm_address(text).or_else(|| families.find_map(|family| family_address(*family, text)))
}

/// Parses a network's name or CAIP-2 chain. To a bundle of edition 1 or 2, Tron's are ordinary text, as they are to the
/// nodes that do not support Tron.
pub fn network_in(edition: Edition, text: &str) -> Option<ExactNetwork> {
    ExactNetwork::parse(text)
        .filter(|network| network.family().spec().since <= edition.max(EditionRule::BitcoinAndSolana.since()))
}

/// Whether the text is an address of a chain that only edition 3 supports, and the bundle is older.
pub(crate) fn is_of_later_edition(edition: Edition, text: &str) -> bool {
    edition.lacks(EditionRule::Tron) && tron_address(text).is_some()
}

fn family_address(family: ChainFamily, text: &str) -> Option<String> {
    match family {
        ChainFamily::Bitcoin => bitcoin_address(text),
        ChainFamily::Solana => solana_address(text),
        ChainFamily::Tron => tron_address(text),
    }
}

/// Reads the address that identifies an asset other than the family's native coin.
pub(crate) fn read_token(
    source: &Source<'_>,
    family: ChainFamily,
    given: &Spanned<String>,
) -> Result<String, BundleError> {
    match family {
        ChainFamily::Bitcoin => source.value(given, "contract", "Bitcoin assets cannot have a contract", |_| None),
        ChainFamily::Solana => source.value(given, "mint", "32 bytes in Base58", solana_address),
        ChainFamily::Tron => source.value(given, "contract", "a Tron address that begins with T", tron_address),
    }
}

/// Explains why a text is not a valid address in a bundle of this edition.
pub(crate) fn address_problem(edition: Edition, what: &'static str, text: &str) -> Problem {
    if is_of_later_edition(edition, text) {
        return Problem::NeedsEditionThree { what: "a Tron address" };
    }
    if edition.lacks(EditionRule::BitcoinAndSolana) && any_address(text).is_some() {
        return Problem::NeedsEditionTwo { what: "a Bitcoin or Solana address" };
    }

    let want = if text.starts_with("0x") || edition.lacks(EditionRule::BitcoinAndSolana) {
        ADDRESS_FORM
    } else if edition.lacks(EditionRule::Tron) {
        ANY_ADDRESS_FORM
    } else {
        EDITION_THREE_ADDRESS_FORM
    };
    Problem::Value { what, given: text.into(), want }
}

fn bitcoin_address(text: &str) -> Option<String> {
    let address: bitcoin::Address<NetworkUnchecked> =
        NON_EVM_LENGTHS.contains(&text.len()).then(|| text.parse().ok())??;
    Some(address.assume_checked().to_string())
}

/// Parses a Solana address, which has no checksum.
pub(crate) fn solana_address(text: &str) -> Option<String> {
    let read = NON_EVM_LENGTHS.contains(&text.len()).then(|| bs58::decode(text).onto(&mut [0; 32]));
    (read? == Ok(32)).then(|| text.into())
}

/// Parses a Tron address: the byte 0x41 and 20 more, in Base58 with a checksum.
fn tron_address(text: &str) -> Option<String> {
    let bytes = NON_EVM_LENGTHS.contains(&text.len()).then(|| bitcoin::base58::decode_check(text).ok())??;
    (bytes.len() == 21 && bytes.starts_with(&[0x41])).then(|| text.into())
}

/// Normalizes an EVM address to lower case, the form used in decoded requests.
pub(crate) fn evm_address(text: &str) -> Option<String> {
    let digits = text.strip_prefix("0x")?;
    (digits.len() == 40 && digits.bytes().all(|b| b.is_ascii_hexdigit())).then(|| text.to_ascii_lowercase())
}

/// Whether a mixed-case address fails its EIP-55 checksum, which indicates a mistyped digit.
pub(crate) fn has_bad_checksum(text: &str) -> bool {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    let one_case = !digits.bytes().any(|b| b.is_ascii_uppercase()) || !digits.bytes().any(|b| b.is_ascii_lowercase());
    let Ok(address) = digits.parse::<Address>() else { return false };
    let checksum_matches = |chain| address.to_checksum(chain).strip_prefix("0x") == Some(digits);
    !one_case && !checksum_matches(None) && !EIP1191_CHAINS.iter().any(|chain| checksum_matches(Some(*chain)))
}

/// Reads a payee's address from a TOML file.
pub fn read_any(
    source: &Source<'_>,
    given: &Spanned<String>,
    what: &'static str,
    warnings: &Warnings,
) -> Result<String, BundleError> {
    let edition = warnings.edition();
    let text = given.get_ref();
    match address_in(edition, text) {
        Some(address) if !text.starts_with("0x") => Ok(address),
        None if !text.starts_with("0x") && confusable_character(text).is_none() => {
            Err(source.error(given, address_problem(edition, what, text)))
        }
        Some(_) | None => read(source, given, what, warnings),
    }
}

/// Reads an EVM address from a TOML file.
pub(crate) fn read(
    source: &Source<'_>,
    given: &Spanned<String>,
    what: &'static str,
    warnings: &Warnings,
) -> Result<String, BundleError> {
    let address = source.value(given, what, ADDRESS_FORM, evm_address)?;
    if has_bad_checksum(given.get_ref()) {
        warnings.error_or_warn(source.error(given, Problem::Checksum { given: given.get_ref().clone() }))?;
    }
    Ok(address)
}
