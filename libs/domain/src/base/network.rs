//! Bitcoin and Solana networks. Their transactions do not name a network, so a signature "for the test network" spends
//! real coins if they exist. The policy bundle therefore sets each key's network, and the caller's choice is never
//! trusted on its own.

use crate::base::chain::ExactNetwork;
use std::fmt;

/// A network as the SDK names it.
///
/// This list is closed, because programs match it exhaustively. A new network is an [`ExactNetwork`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Network {
    /// Bitcoin's main network.
    Bitcoin,
    /// Bitcoin's testnet3.
    BitcoinTestnet,
    /// Bitcoin's testnet4 (BIP-94).
    BitcoinTestnet4,
    /// Bitcoin's signets (BIP-325), which share a genesis block.
    BitcoinSignet,
    /// Bitcoin Core's local network for tests.
    BitcoinRegtest,
    /// Solana's main network.
    Solana,
    /// Solana's devnet.
    SolanaDevnet,
    /// Solana's testnet.
    SolanaTestnet,
}

impl Network {
    /// Every network.
    pub const ALL: [Self; 8] = [
        Self::Bitcoin,
        Self::BitcoinTestnet,
        Self::BitcoinTestnet4,
        Self::BitcoinSignet,
        Self::BitcoinRegtest,
        Self::Solana,
        Self::SolanaDevnet,
        Self::SolanaTestnet,
    ];

    /// The names of all networks, for help and error messages.
    pub const NAMES: &str = "bitcoin, bitcoin-testnet, bitcoin-testnet4, bitcoin-signet, bitcoin-regtest, solana, \
                             solana-devnet or solana-testnet";

    /// The name in commands and approval text.
    pub fn name(self) -> &'static str {
        ExactNetwork::from(self).name()
    }

    /// The CAIP-2 chain in intents, rules and assets: the first 32 characters of the genesis block's hash.
    pub fn chain(self) -> &'static str {
        ExactNetwork::from(self).chain()
    }

    /// The network of a CAIP-2 chain.
    pub fn of_chain(chain: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|network| network.chain() == chain)
    }

    /// Reads a name or a CAIP-2 chain.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|network| network.name() == text || network.chain() == text)
    }

    /// The main network of its family: [`Network::Bitcoin`] or [`Network::Solana`].
    pub fn main(self) -> Self {
        match self {
            Self::Solana | Self::SolanaDevnet | Self::SolanaTestnet => Self::Solana,
            _ => Self::Bitcoin,
        }
    }

    /// Decimals of its coin: satoshis, or lamports.
    pub fn decimals(self) -> u8 {
        ExactNetwork::from(self).decimals()
    }
}

impl From<Network> for ExactNetwork {
    fn from(network: Network) -> Self {
        match network {
            Network::Bitcoin => Self::Bitcoin,
            Network::BitcoinTestnet => Self::BitcoinTestnet,
            Network::BitcoinTestnet4 => Self::BitcoinTestnet4,
            Network::BitcoinSignet => Self::BitcoinSignet,
            Network::BitcoinRegtest => Self::BitcoinRegtest,
            Network::Solana => Self::Solana,
            Network::SolanaDevnet => Self::SolanaDevnet,
            Network::SolanaTestnet => Self::SolanaTestnet,
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
