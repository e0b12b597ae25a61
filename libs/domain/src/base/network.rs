//! Bitcoin and Solana networks. Their transactions do not name a network, so a signature "for the test network" spends
//! real coins if they exist. The policy bundle therefore sets each key's network, and the caller's choice is never
//! trusted on its own.

use std::fmt;

/// A network whose transactions nodes read.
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
    /// All of them.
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

    /// Their names, for people.
    pub const NAMES: &str = "bitcoin, bitcoin-testnet, bitcoin-testnet4, bitcoin-signet, bitcoin-regtest, solana, \
                             solana-devnet or solana-testnet";

    fn name_and_chain(self) -> (&'static str, &'static str) {
        match self {
            Self::Bitcoin => ("bitcoin", "bip122:000000000019d6689c085ae165831e93"),
            Self::BitcoinTestnet => ("bitcoin-testnet", "bip122:000000000933ea01ad0ee984209779ba"),
            Self::BitcoinTestnet4 => ("bitcoin-testnet4", "bip122:00000000da84f2bafbbc53dee25a72ae"),
            Self::BitcoinSignet => ("bitcoin-signet", "bip122:00000008819873e925422c1ff0f99f7c"),
            Self::BitcoinRegtest => ("bitcoin-regtest", "bip122:0f9188f13cb7b2c71f2a335e3a4fc328"),
            Self::Solana => ("solana", "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"),
            Self::SolanaDevnet => ("solana-devnet", "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1"),
            Self::SolanaTestnet => ("solana-testnet", "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z"),
        }
    }

    /// The name in commands and approval text.
    pub fn name(self) -> &'static str {
        self.name_and_chain().0
    }

    /// The CAIP-2 chain in intents, rules and assets: the first 32 characters of the genesis block's hash.
    pub fn chain(self) -> &'static str {
        self.name_and_chain().1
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
        if self.main() == Self::Bitcoin { 8 } else { 9 }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
