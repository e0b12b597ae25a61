//! Bitcoin: PSBTs, address proofs (BIP-322, BIP-137), descriptors, and the other digests that Taproot keys sign.
//!
//! A PSBT is parsed in layers. `maps` reads its records, `psbt` the transaction, and `prevout` and `coin` verify each
//! input. `relay` has the rules of Bitcoin nodes. `spend` identifies our inputs (`ownership`) and outputs (`change`),
//! and produces the policy facts with their hints (`remark`). `assemble` inserts the signatures.
//!
//! "Our" inputs, outputs and signatures are those of the key that the request names, or of its derived child keys.

mod account;
mod assemble;
pub mod bip137;
mod change;
mod coin;
mod fault;
mod fields;
pub(crate) mod keys;
mod lock;
mod maps;
mod multisig;
mod ownership;
mod prevout;
mod proof;
mod psbt;
mod receivers;
mod relay;
mod remark;
mod spend;

pub use account::{AddressType, address, output_address};
pub use assemble::replacing;
pub use fault::{BadPsbt, PsbtFault, PsbtPart};
pub use ownership::ForeignCoin;
pub use prevout::{Prevout, read as prevouts};
pub use psbt::{PSBT_MAX_BYTES, Psbt};

pub(crate) use keys::child;
pub(crate) use proof::verify_taproot;

use crate::chain::{Chain, Context};
use crate::{Assembled, ChainError, Decoded, ProducedSignature, ToSign, Wallet, WalletAddress};
use bech32::{Fe32, Hrp, hrp, segwit};
use sha2::{Digest as _, Sha256};
use tally_domain::{Digest, ExactNetwork, Scheme};

/// The hash tag for messages. BIP-340 recommends an application-specific tag, so that a message hash can never be a
/// transaction digest.
const MESSAGE_TAG: &str = "tally/message";

pub(crate) struct Bitcoin;

impl Chain for Bitcoin {
    fn decode_transaction(&self, context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError> {
        spend::decode(context, content)
    }

    fn decode_message(&self, wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError> {
        // BIP-322 signs an empty message too.
        proof::decode(wallet, network, content)
    }

    fn assemble_transaction(
        &self,
        content: &[u8],
        produced: &[ProducedSignature<'_>],
    ) -> Result<Assembled, ChainError> {
        assemble::assemble(content, produced)
    }

    fn assemble_message(&self, content: &[u8], produced: &ProducedSignature<'_>) -> Result<Assembled, ChainError> {
        proof::assemble(content, produced)
    }

    fn addresses(&self, scheme: Scheme, network: ExactNetwork, public_key: &[u8]) -> Option<Vec<WalletAddress>> {
        let address_for_type = |kind: &AddressType| {
            Some(WalletAddress { network, kind: kind.as_str(), address: address(public_key, *kind, network).ok()? })
        };
        AddressType::for_scheme(scheme).iter().map(address_for_type).collect()
    }

    fn expires(&self, _transaction: &[u8]) -> bool {
        false
    }
}

/// The network to format addresses for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BitcoinNetwork {
    /// `bc1p...`
    Main,
    /// `tb1p...`: testnet and signet.
    Test,
}

/// The address of an output key (BIP-341), as BIP-350 writes it.
///
/// # Errors
/// [`ChainError::PublicKey`] if the bytes are not the x coordinate of a secp256k1 point.
pub fn taproot_address(output_key: &[u8], network: BitcoinNetwork) -> Result<String, ChainError> {
    k256::schnorr::VerifyingKey::from_slice(output_key).map_err(|_| ChainError::PublicKey)?;
    let hrp: Hrp = match network {
        BitcoinNetwork::Main => hrp::BC,
        BitcoinNetwork::Test => hrp::TB,
    };
    segwit::encode(hrp, Fe32::P, output_key).map_err(|_| ChainError::PublicKey)
}

/// The network as the `bitcoin` crate names it.
pub fn library_network(network: ExactNetwork) -> bitcoin::Network {
    match network {
        ExactNetwork::BitcoinTestnet => bitcoin::Network::Testnet,
        ExactNetwork::BitcoinTestnet4 => bitcoin::Network::Testnet4,
        ExactNetwork::BitcoinSignet => bitcoin::Network::Signet,
        ExactNetwork::BitcoinRegtest => bitcoin::Network::Regtest,
        _ => bitcoin::Network::Bitcoin,
    }
}

/// Reads an address of the network. Only the form in which wallets write it is accepted, so that one address has one
/// text.
pub(crate) fn parse_address(text: &str, network: ExactNetwork) -> Option<bitcoin::Address> {
    let address = text.parse::<bitcoin::Address<bitcoin::address::NetworkUnchecked>>().ok()?;
    address.require_network(library_network(network)).ok().filter(|address| address.to_string() == text)
}

/// The tagged hash of a message (BIP-340).
pub(crate) fn message_digest(content: &[u8]) -> Digest {
    tagged_hash(MESSAGE_TAG, content)
}

fn tagged_hash(tag: &str, content: &[u8]) -> Digest {
    let tag = Sha256::digest(tag);
    Digest(Sha256::new().chain_update(tag).chain_update(tag).chain_update(content).finalize().into())
}

/// Parses a digest, optionally followed by the Merkle root of the scripts that the output commits to.
pub(crate) fn parse_raw_digest(content: &[u8]) -> Result<ToSign, ChainError> {
    let (digest, root) = content.split_at_checked(32).ok_or(ChainError::RawOutput)?;
    let digest = Digest::from_slice(digest).filter(|d| d.0 != [0; 32]).ok_or(ChainError::RawOutput)?;
    match Digest::from_slice(root) {
        Some(merkle_root) => Ok(ToSign::Output { digest, merkle_root }),
        None if root.is_empty() => Ok(ToSign::Digest(digest)),
        None => Err(ChainError::RawOutput),
    }
}
