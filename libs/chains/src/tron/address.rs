//! Tron addresses: the byte 0x41 and the key's 20-byte EVM address, in Base58 with a checksum.

use super::BadTron;
use crate::ChainError;
use crate::address::address_from_key;
use crate::excerpt::excerpt;
use tally_domain::phrase;

/// The first byte of every address, on the test networks too.
pub(super) const PREFIX: u8 = 0x41;

/// The length of an address in Base58.
const ADDRESS_CHARS: usize = 34;

/// An address without its prefix.
pub(super) type Account = [u8; 20];

/// The address of a public key.
///
/// # Errors
/// [`ChainError::PublicKey`] if the bytes are not a SEC1 point of secp256k1.
pub fn address(public_key_sec1: &[u8]) -> Result<String, ChainError> {
    address_from_key(public_key_sec1).map(|account| format_address(&account.into_array()))
}

/// Formats an address as wallets show it, beginning with `T`.
pub fn format_address(account: &[u8; 20]) -> String {
    bs58::encode(with_prefix(account)).with_check().into_string()
}

/// Parses an address in Base58, and returns it without its prefix.
///
/// # Errors
/// [`BadTron::Address`].
pub fn parse_address(text: &str) -> Result<[u8; 20], BadTron> {
    let bytes = (text.len() == ADDRESS_CHARS).then(|| bs58::decode(text).with_check(None).into_vec().ok()).flatten();
    bytes.as_deref().and_then(without_prefix).ok_or_else(|| BadTron::Address { given: excerpt(text) })
}

/// The 21 bytes of an address in a protobuf message.
pub fn with_prefix(account: &Account) -> Vec<u8> {
    [&[PREFIX], account.as_slice()].concat()
}

/// Reads the address in the named field of a protobuf message.
pub(super) fn read(field: &'static str, bytes: &[u8]) -> Result<Account, BadTron> {
    without_prefix(bytes)
        .ok_or(BadTron::Field { field, want: phrase!("tron.address", "an address of 21 bytes that begins with 0x41") })
}

fn without_prefix(bytes: &[u8]) -> Option<Account> {
    bytes.strip_prefix(&[PREFIX])?.try_into().ok()
}
