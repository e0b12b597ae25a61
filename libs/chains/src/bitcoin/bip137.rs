//! Signed messages in the form of Bitcoin Core's `signmessage`, with the header bytes of BIP-137.
//!
//! A signature is a header byte, r and s. The header holds the recovery ID and the address type. It is not signed, so
//! the same r and s are valid for every address of the key.

use super::{AddressType, address};
use crate::excerpt::excerpt;
use crate::{ChainError, Decoded, ToSign, message};
use bitcoin::address::NetworkUnchecked;
use bitcoin::consensus::serialize;
use bitcoin::{Address, ScriptBuf};
use k256::ecdsa::{RecoveryId, Signature, VerifyingKey};
use tally_domain::facts::{AddressProof, Facts};
use tally_domain::{ChainFamily, Digest, Edition, EditionRule, ExactNetwork, Scheme};

/// The prefix of every signed message, which begins with its own length.
const PREFIX: &[u8] = b"\x18Bitcoin Signed Message:\n";

/// The lowest header byte. Four values, one for each recovery ID, follow for each address type.
const FIRST_HEADER: u8 = 27;

/// The reason that a signature is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadSignature {
    /// The address cannot be parsed.
    #[error("the address is not a Bitcoin address")]
    Address,
    /// The address is not one of a single ECDSA key.
    #[error("BIP-137 has no form for Taproot or script addresses; they need a BIP-322 message")]
    AddressType,
    /// The signature has another length or header.
    #[error("a BIP-137 signature has 65 bytes, and its first is 27 to 42")]
    Form,
    /// The signature is for another message or address.
    #[error("the signature is not valid for this message and address")]
    Mismatch,
}

pub fn digest(message: &[u8]) -> Digest {
    Digest::of(&Digest::of(&[PREFIX, &serialize(&message.to_vec())].concat()).0)
}

/// Decodes a message. [`Decoded::with_signer_facts`] adds the addresses.
pub(crate) fn decode(edition: Edition, chain: &str, content: &[u8]) -> Result<Decoded, ChainError> {
    if edition.lacks(EditionRule::Bip137Messages) {
        return Err(ChainError::NeedsEditionThree);
    }
    let network = ExactNetwork::of_chain(chain).filter(|network| network.family() == ChainFamily::Bitcoin);
    let network = network.ok_or_else(|| ChainError::Network { given: excerpt(chain), main: ExactNetwork::Bitcoin })?;
    let message = message::facts(edition, content);
    let proof = AddressProof { network, address: String::new(), message, is_bip137: true };
    Ok(Decoded { facts: Facts::AddressProof(proof), jobs: ToSign::Digest(digest(content)).into(), account_nonce: None })
}

/// The addresses for which a signature of this key is valid.
pub(crate) fn addresses(public_key: &[u8], network: ExactNetwork) -> Vec<String> {
    let kinds = AddressType::for_scheme(Scheme::EcdsaSecp256k1).iter();
    kinds.filter_map(|kind| address(public_key, *kind, network).ok()).collect()
}

/// Verifies a signature for an address of any Bitcoin network. The headers 31 to 34 are accepted for SegWit addresses
/// too, because Electrum writes them.
///
/// # Errors
/// [`BadSignature`].
pub fn verify(address: &str, message: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
    let address: Address<NetworkUnchecked> = address.parse().map_err(|_| BadSignature::Address)?;
    let script = address.assume_checked().script_pubkey();
    if !(script.is_p2pkh() || script.is_p2sh() || script.is_p2wpkh()) {
        return Err(BadSignature::AddressType);
    }
    let (header, signature) = signature.split_first().filter(|(_, rest)| rest.len() == 64).ok_or(BadSignature::Form)?;
    let header = header.checked_sub(FIRST_HEADER).filter(|header| *header < 16).ok_or(BadSignature::Form)?;
    let key = recover(&digest(message), signature, header % 4).ok_or(BadSignature::Mismatch)?;
    let key = bitcoin::secp256k1::PublicKey::from_slice(&key).map_err(|_| BadSignature::Mismatch)?;
    let pays_key = |kind: &AddressType| kind.script(&key) == script;
    let is_valid = match header / 4 {
        0 => script == ScriptBuf::new_p2pkh(&bitcoin::PublicKey::new_uncompressed(key).pubkey_hash()),
        1 => AddressType::for_scheme(Scheme::EcdsaSecp256k1).iter().any(pays_key),
        2 => pays_key(&AddressType::P2shP2wpkh),
        _ => pays_key(&AddressType::P2wpkh),
    };
    if is_valid { Ok(()) } else { Err(BadSignature::Mismatch) }
}

/// Recovers the compressed key of an ECDSA signature. A high s is accepted, because old wallets wrote them.
pub(crate) fn recover(digest: &Digest, signature: &[u8], recovery_id: u8) -> Option<Vec<u8>> {
    let signature = Signature::from_slice(signature).ok()?;
    let low = signature.normalize_s();
    let recovery_id = RecoveryId::from_byte(recovery_id ^ u8::from(low != signature))?;
    let key = VerifyingKey::recover_from_prehash(&digest.0, &low, recovery_id).ok()?;
    Some(key.to_sec1_point(true).as_bytes().to_vec())
}
