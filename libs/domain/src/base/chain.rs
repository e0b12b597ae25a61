//! The chain families whose transactions do not name a network, with their networks and content formats.
//!
//! The SDK's `Network` and `WalletKind` cannot get variants, so nodes use these types. EVM chains are not listed,
//! because their transactions carry a chain ID. `docs/internals/adding-a-chain.md` has the steps for adding a family.

use crate::base::described::described;
use crate::base::edition::{Edition, EditionRule};
use crate::base::scheme::Scheme;
use std::fmt;

/// The properties of a [`ChainFamily`].
#[derive(Debug, Clone, Copy)]
pub struct FamilySpec {
    /// The CAIP-2 namespace of its networks, with the colon.
    pub namespace: &'static str,
    /// The network of a key that the policy bundle assigns to none.
    pub main: ExactNetwork,
    /// The decimals of its native coin.
    pub decimals: u8,
    /// The schemes of the keys that can sign for it.
    pub schemes: &'static [Scheme],
    /// The first bundle edition that supports it.
    pub since: Edition,
}

described! {
    /// A set of networks with the same transaction and address formats. A key that has no network shows the addresses
    /// of the first family that accepts its scheme, so a new family goes last.
    ChainFamily: FamilySpec {
        Bitcoin => FamilySpec {
            namespace: "bip122:",
            main: ExactNetwork::Bitcoin,
            decimals: 8,
            schemes: &[Scheme::EcdsaSecp256k1, Scheme::Taproot],
            since: EditionRule::BitcoinAndSolana.since(),
        },
        Solana => FamilySpec {
            namespace: "solana:",
            main: ExactNetwork::Solana,
            decimals: 9,
            schemes: &[Scheme::Ed25519],
            since: EditionRule::BitcoinAndSolana.since(),
        },
        Tron => FamilySpec {
            namespace: "tron:",
            main: ExactNetwork::Tron,
            decimals: 6,
            schemes: &[Scheme::EcdsaSecp256k1],
            since: EditionRule::Tron.since(),
        },
    }
}

/// The properties of an [`ExactNetwork`], which has a method for each.
#[derive(Debug, Clone, Copy)]
pub struct NetworkSpec {
    family: ChainFamily,
    name: &'static str,
    chain: &'static str,
}

fn network(family: ChainFamily, name: &'static str, chain: &'static str) -> NetworkSpec {
    NetworkSpec { family, name, chain }
}

described! {
    /// A network whose transactions nodes decode.
    ExactNetwork: NetworkSpec {
        Bitcoin => network(ChainFamily::Bitcoin, "bitcoin", "bip122:000000000019d6689c085ae165831e93"),
        BitcoinTestnet => network(ChainFamily::Bitcoin, "bitcoin-testnet", "bip122:000000000933ea01ad0ee984209779ba"),
        BitcoinTestnet4 => network(ChainFamily::Bitcoin, "bitcoin-testnet4", "bip122:00000000da84f2bafbbc53dee25a72ae"),
        BitcoinSignet => network(ChainFamily::Bitcoin, "bitcoin-signet", "bip122:00000008819873e925422c1ff0f99f7c"),
        BitcoinRegtest => network(ChainFamily::Bitcoin, "bitcoin-regtest", "bip122:0f9188f13cb7b2c71f2a335e3a4fc328"),
        Solana => network(ChainFamily::Solana, "solana", "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"),
        SolanaDevnet => network(ChainFamily::Solana, "solana-devnet", "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1"),
        SolanaTestnet => network(ChainFamily::Solana, "solana-testnet", "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z"),
        Tron => network(ChainFamily::Tron, "tron", "tron:728126428"),
        TronShasta => network(ChainFamily::Tron, "tron-shasta", "tron:2494104990"),
        TronNile => network(ChainFamily::Tron, "tron-nile", "tron:3448148188"),
    }
}

impl ExactNetwork {
    pub fn family(self) -> ChainFamily {
        self.spec().family
    }

    /// The name in commands and approval text.
    pub fn name(self) -> &'static str {
        self.spec().name
    }

    /// The CAIP-2 chain in intents, rules and assets.
    pub fn chain(self) -> &'static str {
        self.spec().chain
    }

    pub fn main(self) -> Self {
        self.family().spec().main
    }

    /// The decimals of its native coin.
    pub fn decimals(self) -> u8 {
        self.family().spec().decimals
    }

    /// The network of a CAIP-2 chain.
    pub fn of_chain(chain: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|network| network.chain() == chain)
    }

    /// Parses a name or a CAIP-2 chain.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|network| network.name() == text || network.chain() == text)
    }
}

impl fmt::Display for ExactNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The properties of a [`WalletFormat`].
#[derive(Debug, Clone, Copy)]
pub struct FormatSpec {
    /// The family that decodes it.
    pub family: ChainFamily,
    /// The name in signing results.
    pub name: &'static str,
    /// Whether it is a message, which has one signature. A transaction can have several.
    pub is_message: bool,
    /// Whether it may be sent separately from its intent. Its decoder must then be designed for more than 64 KiB.
    pub may_be_detached: bool,
}

fn transaction(family: ChainFamily, name: &'static str) -> FormatSpec {
    FormatSpec { family, name, is_message: false, may_be_detached: false }
}

fn message(family: ChainFamily, name: &'static str) -> FormatSpec {
    FormatSpec { family, name, is_message: true, may_be_detached: false }
}

described! {
    /// A kind of content that can only be decoded together with the key's own addresses.
    WalletFormat: FormatSpec {
        Psbt => FormatSpec { may_be_detached: true, ..transaction(ChainFamily::Bitcoin, "psbt") },
        BitcoinMessage => message(ChainFamily::Bitcoin, "bitcoin-message"),
        SolanaTransaction => transaction(ChainFamily::Solana, "solana-transaction"),
        SolanaMessage => message(ChainFamily::Solana, "solana-message"),
        TronTransaction => transaction(ChainFamily::Tron, "tron-transaction"),
    }
}

impl WalletFormat {
    /// Parses the name in a signing result.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|format| format.spec().name == name)
    }

    /// Whether this is a message rather than a transaction.
    pub fn is_message(self) -> bool {
        self.spec().is_message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_networks_agree_with_their_family() {
        for &network in ExactNetwork::ALL {
            assert_eq!(ExactNetwork::parse(network.name()), Some(network));
            assert_eq!(ExactNetwork::of_chain(network.chain()), Some(network));
            assert_eq!(network.main().family(), network.family());
            assert!(network.chain().starts_with(network.family().spec().namespace), "{network}");
        }
        for &format in WalletFormat::ALL {
            assert_eq!(WalletFormat::parse(format.spec().name), Some(format));
        }
    }
}
