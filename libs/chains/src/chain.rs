//! The operations that each chain family implements.
//!
//! A *chain family* is a blockchain together with its test networks, such as Bitcoin or Solana. EVM content is decoded
//! separately, because decoding it does not require the key's addresses.

use crate::{Assembled, ChainError, Decoded, ProducedSignature, Wallet, WalletAddress, bitcoin, solana, tron};
use tally_domain::{ChainFamily, DerivationPath, Edition, ExactNetwork, Scheme};

/// Everything that the decoding of a transaction depends on, apart from its content.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) edition: Edition,
    pub(crate) wallet: &'a Wallet,
    pub(crate) network: ExactNetwork,
    /// The paths of the key's own addresses that the client says are paid. They need not be below the wallet's account.
    /// Empty before edition 3.
    pub(crate) receiving_paths: &'a [DerivationPath],
}

/// The codecs of a [`ChainFamily`]. No method has a default, so a new family must decide each one.
pub(crate) trait Chain {
    /// Decodes a transaction. The caller has checked the key's scheme and the network, and that there is content.
    fn decode_transaction(&self, context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError>;

    /// Decodes a message that proves control of an address. The content may be empty.
    fn decode_message(&self, wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError>;

    /// Inserts signatures into a transaction.
    fn assemble_transaction(&self, content: &[u8], produced: &[ProducedSignature<'_>])
    -> Result<Assembled, ChainError>;

    /// Encodes a message's signature as the chain's verifiers expect it.
    fn assemble_message(&self, content: &[u8], produced: &ProducedSignature<'_>) -> Result<Assembled, ChainError>;

    /// Returns every address of a public key, or `None` if the key is invalid.
    fn addresses(&self, scheme: Scheme, network: ExactNetwork, public_key: &[u8]) -> Option<Vec<WalletAddress>>;

    /// Whether the chain accepts the transaction only for a short time, so that a client cannot resubmit it later.
    fn expires(&self, transaction: &[u8]) -> bool;
}

pub(crate) fn chain_for(family: ChainFamily) -> &'static dyn Chain {
    match family {
        ChainFamily::Bitcoin => &bitcoin::Bitcoin,
        ChainFamily::Solana => &solana::Solana,
        ChainFamily::Tron => &tron::Tron,
    }
}
