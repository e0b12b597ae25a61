//! `networks.toml`: binds a key to one blockchain network, and sets its fee caps and trusted third-party accounts
//! there. A key that the file does not name signs for the main networks of Bitcoin, Solana and Tron, and for any EVM
//! chain, whose transactions name their chain.

use super::address::solana_address;
use super::assets::Assets;
use super::keys::KeyNames;
use super::parse::{self, NAME_FORM, Source, valid_name};
use super::rules::canonical;
use super::warnings::Warnings;
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tally_domain::facts::AssetRef;
use tally_domain::{Edition, EditionRule, ExactNetwork, phrase};
use toml::Spanned;

const NETWORK_FORM: &str = "bitcoin, bitcoin-testnet, bitcoin-testnet4, bitcoin-signet, bitcoin-regtest, solana, \
                            solana-devnet, solana-testnet, tron, tron-shasta, tron-nile, or an EVM chain such as eip155:1";

/// The lamports that keep one byte of a Solana account exempt from rent. SIMD-0437 lowers the price in steps from the
/// highest to the lowest, and its fallback restores the highest.
const RENT_PER_BYTE_HIGHEST: u64 = 6_960;
const RENT_PER_BYTE_LOWEST: u64 = 696;

/// The settings of each key that the file names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Networks(BTreeMap<String, KeyNetwork>);

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyNetwork {
    /// The CAIP-2 chain ID.
    pub chain: String,
    /// Overrides for the default fee caps. `max_fee` is in satoshis, lamports or sun, and `max_fee_rate` in satoshis
    /// per virtual byte.
    pub(crate) max_fee: Option<u64>,
    pub(crate) max_fee_rate: Option<u64>,
    /// The price of Solana's rent, in place of the edition's default.
    pub rent_per_byte: Option<u64>,
    /// Third-party accounts that may pay a transaction's fee or be its nonce authority.
    pub(crate) sponsors: BTreeSet<String>,
    /// The program-derived addresses that may receive SPL tokens although they have no private key, such as the vault
    /// of a multisig program.
    pub(crate) program_owners: BTreeSet<String>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct NetworksToml {
    #[serde(default)]
    key: Vec<KeyToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyToml {
    name: Spanned<String>,
    network: Spanned<String>,
    max_fee: Option<u64>,
    max_fee_rate: Option<u64>,
    rent_per_byte: Option<Spanned<u64>>,
    #[serde(default)]
    sponsors: Vec<Spanned<String>>,
    #[serde(default)]
    program_owners: Vec<Spanned<String>>,
}

impl Networks {
    /// Reads the file. `key_names` holds the key names in rules and limits, to detect typos: a key whose name is
    /// mistyped here would stay on the main network.
    pub(crate) fn load(
        file: &str,
        text: &str,
        key_names: &KeyNames,
        assets: &Assets,
        warnings: &Warnings,
    ) -> Result<Self, BundleError> {
        if warnings.edition().lacks(EditionRule::BitcoinAndSolana) {
            return Err(BundleError::in_file(file, Problem::NeedsEditionTwo { what: "this file" }));
        }
        let source = Source { file, text };
        let rows = parse::toml::<NetworksToml>(file, text)?.key;
        let key_names = key_names.with_names(rows.iter().map(|row| row.name.get_ref().as_str()));
        let mut keys = BTreeMap::new();
        for row in &rows {
            let name = source.value(&row.name, "key name", NAME_FORM, valid_name)?;
            if let Some(other) = key_names.case_variant(&name) {
                return Err(
                    source.error(&row.name, Problem::KeyCaseConflict { given: name.clone(), other: other.into() })
                );
            }
            key_names
                .likely_typo(&name)
                .into_iter()
                .for_each(|problem| warnings.warn(source.error(&row.name, problem)));
            let settings = key(&source, row)?;
            check_edition(&source, row, warnings.edition())?;
            if assets.find(&settings.chain, &AssetRef::Native).is_none() {
                let why = phrase!(
                    "typo.network",
                    "assets.toml does not have this network's coin, so all its transactions are opaque"
                );
                let given = row.network.get_ref().clone();
                warnings.warn(source.error(&row.network, Problem::PossibleTypo { given, why }));
            }
            if keys.insert(name.clone(), settings).is_some() {
                return Err(source.error(&row.name, Problem::Duplicate { what: "key", value: name }));
            }
        }
        Ok(Self(keys))
    }

    pub fn get(&self, key: &str) -> Option<&KeyNetwork> {
        self.0.get(key)
    }

    /// The lamports that one byte of a new Solana account costs the key, from edition 3.
    pub(crate) fn rent_per_byte(&self, key: &str, edition: Edition) -> u64 {
        let default =
            if edition.has(EditionRule::HighestDefaultRent) { RENT_PER_BYTE_HIGHEST } else { RENT_PER_BYTE_LOWEST };
        self.get(key).and_then(|settings| settings.rent_per_byte).unwrap_or(default)
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

impl fmt::Display for KeyNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(ExactNetwork::of_chain(&self.chain).map_or(&self.chain, |network| network.name()))?;
        let numbers =
            [("max_fee", self.max_fee), ("max_fee_rate", self.max_fee_rate), ("rent_per_byte", self.rent_per_byte)];
        for (setting, number) in numbers {
            number.iter().try_for_each(|number| write!(f, ", {setting} {number}"))?;
        }
        for (role, all) in [("sponsor", &self.sponsors), ("program owner", &self.program_owners)] {
            all.iter().try_for_each(|address| write!(f, ", {role} {address}"))?;
        }
        Ok(())
    }
}

fn check_edition(source: &Source<'_>, row: &KeyToml, edition: Edition) -> Result<(), BundleError> {
    if ExactNetwork::parse(row.network.get_ref()).is_some_and(|network| edition < network.family().spec().since) {
        return Err(source.error(&row.network, Problem::NeedsEditionThree { what: "this network" }));
    }
    match row.rent_per_byte.as_ref().filter(|_| edition.lacks(EditionRule::MoreSolanaInstructions)) {
        Some(rent) => Err(source.error(rent, Problem::SettingNeedsEditionThree { field: "rent_per_byte" })),
        None => Ok(()),
    }
}

fn key(source: &Source<'_>, row: &KeyToml) -> Result<KeyNetwork, BundleError> {
    let evm = |text: &str| canonical::chain(text).filter(|chain| chain == text && !chain.is_empty());
    let read = |text: &str| ExactNetwork::parse(text).map(|network| network.chain().to_owned()).or_else(|| evm(text));
    let chain = source.value(&row.network, "network", NETWORK_FORM, read)?;
    let main = ExactNetwork::of_chain(&chain).map(ExactNetwork::main);
    let inapplicable = [
        ("max_fee", row.max_fee.is_some() && main.is_none()),
        ("max_fee_rate", row.max_fee_rate.is_some() && main != Some(ExactNetwork::Bitcoin)),
        ("rent_per_byte", row.rent_per_byte.is_some() && main != Some(ExactNetwork::Solana)),
        ("sponsors", !row.sponsors.is_empty() && main != Some(ExactNetwork::Solana)),
        ("program_owners", !row.program_owners.is_empty() && main != Some(ExactNetwork::Solana)),
    ];
    if let Some((field, _)) = inapplicable.into_iter().find(|(_, is_inapplicable)| *is_inapplicable) {
        let want = "`max_fee` applies to Bitcoin, Solana and Tron, `max_fee_rate` to Bitcoin, and `rent_per_byte`, \
             `sponsors` and `program_owners` to Solana";
        return Err(
            source.error(&row.network, Problem::Value { what: "setting for this network", given: field.into(), want })
        );
    }
    let addresses = |all: &[Spanned<String>]| {
        let each = all.iter().map(|one| source.value(one, "Solana address", "32 bytes in Base58", solana_address));
        each.collect::<Result<_, _>>()
    };
    let sponsors = addresses(&row.sponsors)?;
    let program_owners = addresses(&row.program_owners)?;
    let rent_per_byte = row.rent_per_byte.as_ref().map(|rent| *rent.get_ref());
    Ok(KeyNetwork {
        chain,
        max_fee: row.max_fee,
        max_fee_rate: row.max_fee_rate,
        rent_per_byte,
        sponsors,
        program_owners,
    })
}
