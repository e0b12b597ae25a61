//! EVM addresses, to and from text.

use crate::ChainError;
use crate::excerpt::excerpt;
use alloy_primitives::Address;
use k256::elliptic_curve::sec1::ToSec1Point;

/// Hex digits of an address.
const DIGITS: usize = 40;

/// Chains whose wallets put the chain id into the checksum (EIP-1191, "adopted_eip1191"): Rootstock and its test
/// network.
const EIP1191_CHAINS: [u64; 2] = [30, 31];

/// The reason that a text is not a valid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadAddress {
    /// No `0x`.
    #[error("it must be 0x followed by 40 hex digits")]
    Prefix,
    #[error("character {position} of the address is {character:?} (U+{:04X}), which is not a hex digit", u32::from(*character))]
    Digit {
        /// The first invalid character.
        character: char,
        /// Its position, counted from 1.
        position: usize,
    },
    /// Too few or too many digits.
    #[error("it has {digits} hex digits, not 40")]
    Length {
        /// Number of digits found.
        digits: usize,
    },
    /// The mixed-case checksum does not match.
    #[error(
        "its mixed-case checksum (EIP-55) does not match: a digit may be mistyped. Copy it again; if you are \
         sure of each digit, write it in lower case"
    )]
    Checksum,
}

/// The address of a public key, as `0x` and 40 hex digits with the EIP-55 checksum.
///
/// # Errors
/// [`ChainError::PublicKey`] if the bytes are not a compressed or uncompressed SEC1 point of secp256k1.
pub fn evm_address(public_key_sec1: &[u8]) -> Result<String, ChainError> {
    address_from_key(public_key_sec1).map(|address| address.to_checksum(None))
}

/// Returns the 20-byte EVM address of a public key.
pub(crate) fn address_from_key(public_key_sec1: &[u8]) -> Result<Address, ChainError> {
    let key = k256::PublicKey::from_sec1_bytes(public_key_sec1).map_err(|_| ChainError::PublicKey)?;
    let point = key.to_sec1_point(false);
    // The point is 0x04, x, y; the address is hashed over x and y alone.
    let (_, coordinates) = point.as_bytes().split_first().ok_or(ChainError::PublicKey)?;
    Ok(Address::from_raw_public_key(coordinates))
}

/// Parses an address whose chain is unknown: `0x` and 40 hex digits, either in a single case or with a valid EIP-55
/// checksum.
///
/// # Errors
/// [`ChainError::Address`].
pub fn parse_evm_address(text: &str) -> Result<[u8; 20], ChainError> {
    parse_evm_address_on(&[], text)
}

/// Reads an address on one of these chains. Accepts the EIP-55 checksum, and also the EIP-1191 checksum on chains that
/// use it.
///
/// # Errors
/// [`ChainError::Address`].
pub fn parse_evm_address_on(chain_ids: &[u64], text: &str) -> Result<[u8; 20], ChainError> {
    let bad = |why| ChainError::Address { given: excerpt(text), why };
    let digits = text.strip_prefix("0x").ok_or_else(|| bad(BadAddress::Prefix))?;
    if let Some((index, character)) = text.chars().enumerate().skip(2).find(|(_, c)| !c.is_ascii_hexdigit()) {
        return Err(bad(BadAddress::Digit { character, position: index + 1 }));
    }
    let address: Address = match digits.parse() {
        Ok(address) if digits.len() == DIGITS => address,
        _ => return Err(bad(BadAddress::Length { digits: digits.len() })),
    };
    let one_case = !digits.bytes().any(|b| b.is_ascii_uppercase()) || !digits.bytes().any(|b| b.is_ascii_lowercase());
    let eip1191_chains = chain_ids.iter().filter(|id| EIP1191_CHAINS.contains(id));
    let checksums = || std::iter::once(None).chain(eip1191_chains.map(|id| Some(*id)));
    if one_case || checksums().any(|chain_id| address.to_checksum(chain_id) == text) {
        Ok(address.into_array())
    } else {
        Err(bad(BadAddress::Checksum))
    }
}
