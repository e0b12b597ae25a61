//! The usual names of chains. The console has the same list in `apps/console/src/format.ts`.

use crate::language::Language;

const MAIN_NETWORKS: &[(&str, &str)] = &[
    ("eip155:1", "Ethereum"),
    ("eip155:10", "OP Mainnet"),
    ("eip155:56", "BNB Smart Chain"),
    ("eip155:100", "Gnosis"),
    ("eip155:130", "Unichain"),
    ("eip155:137", "Polygon"),
    ("eip155:324", "ZKsync Era"),
    ("eip155:5042", "Arc"),
    ("eip155:8453", "Base"),
    ("eip155:42161", "Arbitrum One"),
    ("eip155:42220", "Celo"),
    ("eip155:43114", "Avalanche C-Chain"),
    ("eip155:59144", "Linea"),
    ("eip155:534352", "Scroll"),
    ("bip122:000000000019d6689c085ae165831e93", "Bitcoin"),
    ("solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp", "Solana"),
    ("tron:728126428", "Tron"),
];

const TEST_NETWORKS: &[(&str, &str)] = &[
    ("eip155:84532", "Base Sepolia"),
    ("eip155:421614", "Arbitrum Sepolia"),
    ("eip155:560048", "Hoodi"),
    ("eip155:11155111", "Sepolia"),
    ("eip155:11155420", "OP Sepolia"),
    ("bip122:000000000933ea01ad0ee984209779ba", "Bitcoin Testnet3"),
    ("bip122:00000000da84f2bafbbc53dee25a72ae", "Bitcoin Testnet4"),
    ("bip122:00000008819873e925422c1ff0f99f7c", "Bitcoin Signet"),
    ("bip122:0f9188f13cb7b2c71f2a335e3a4fc328", "Bitcoin Regtest"),
    ("solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1", "Solana Devnet"),
    ("solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z", "Solana Testnet"),
    ("tron:2494104990", "Tron Shasta"),
    ("tron:3448148188", "Tron Nile"),
];

/// The name of the chain with this CAIP-2 ID. An unknown chain keeps its ID, so that two chains never look alike.
pub(crate) fn name(id: &str, language: Language) -> String {
    let find = |all: &[(&str, &'static str)]| all.iter().find(|(known, _)| *known == id).map(|(_, name)| *name);
    match find(TEST_NETWORKS) {
        Some(name) => format!("{name} ({})", language.translate("test network")),
        None => find(MAIN_NETWORKS).unwrap_or(id).to_owned(),
    }
}
