//! `assets.toml`: what an asset is called and how many decimals it has.

use super::address;
use super::parse::{self, NAME_FORM, Source, valid_name};
use super::rules::canonical;
use super::warnings::Warnings;
use crate::amount::DECIMALS_MAX;
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::facts::{Allowance, AllowanceCap, Amount, AssetRef};
use tally_domain::{ChainFamily, EditionRule, ExactNetwork, phrase};
use toml::Spanned;

/// An asset as rules know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Asset {
    /// Its name, such as `USDC`.
    pub symbol: String,
    /// The number of decimal places of one whole unit.
    pub decimals: u8,
    /// Whether the asset is an NFT collection (ERC-721, ERC-1155), counted in whole items.
    pub is_nft: bool,
}

/// An amount of an asset, as the bundle counts it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AssetAmount<'a> {
    pub(crate) asset: &'a Asset,
    pub(crate) amount: Amount,
    /// The NFT's token ID in decimal. Empty if the asset has no IDs, or if the whole collection is meant.
    pub(crate) item: String,
}

/// Assets by chain and on-chain identifier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assets(pub BTreeMap<(String, AssetRef), Asset>);

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct AssetsToml {
    #[serde(default)]
    asset: Vec<AssetToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct AssetToml {
    symbol: Spanned<String>,
    chain: Spanned<String>,
    contract: Option<Spanned<String>>,
    decimals: Spanned<u8>,
    #[serde(default)]
    items: bool,
    /// For a native coin: a contract that moves the same balance.
    also: Option<Spanned<String>>,
    also_decimals: Option<Spanned<u8>>,
}

impl Assets {
    pub(crate) fn load(file: &str, text: &str, warnings: &Warnings) -> Result<Self, BundleError> {
        let source = Source { file, text };
        let rows: AssetsToml = parse::toml(file, text)?;
        let mut assets = BTreeMap::new();
        let mut symbols = BTreeSet::new();
        for row in &rows.asset {
            let symbol = source.value(&row.symbol, "symbol", NAME_FORM, valid_name)?;
            if let Some(network) =
                ExactNetwork::parse(row.chain.get_ref()).filter(|network| network.chain() != row.chain.get_ref())
            {
                let given = network.name().into();
                let canonical = network.chain().into();
                return Err(source.error(
                    &row.chain,
                    Problem::NonCanonical { what: phrase!("literal.chain", "chain"), given, written: canonical },
                ));
            }
            let chain = source.value(&row.chain, "chain", "a CAIP-2 chain such as `eip155:1`", caip2)?;
            // Transactions carry the chain ID in decimal, without leading zeros.
            if let Some(canonical) = canonical::chain(&chain).filter(|canonical| *canonical != chain) {
                let problem = Problem::NonCanonical {
                    what: phrase!("literal.chain", "chain"),
                    given: chain.clone(),
                    written: canonical,
                };
                warnings.error_or_warn(source.error(&row.chain, problem))?;
            }
            let asset = match (network(&source, row, warnings)?, &row.contract) {
                (_, None) => AssetRef::Native,
                (Some(network), Some(token)) => {
                    AssetRef::Contract(address::read_token(&source, network.family(), token)?)
                }
                (None, Some(c)) if address::is_of_later_edition(warnings.edition(), c.get_ref()) => {
                    return Err(source.error(c, Problem::NeedsEditionThree { what: "a Tron asset" }));
                }
                (None, Some(c)) => AssetRef::Contract(address::read(&source, c, "contract", warnings)?),
            };
            let decimals = parse_decimals(&source, &row.decimals)?;
            if row.items && (decimals != 0 || row.contract.is_none()) {
                let given = decimals.to_string();
                let want = "an NFT collection needs `decimals = 0` and a `contract`";
                return Err(
                    source.error(&row.decimals, Problem::Value { what: "number of decimals for NFTs", given, want })
                );
            }
            // One symbol for two contracts of a chain would let a worthless token pass for another.
            if !symbols.insert((chain.clone(), symbol.clone())) {
                let value = format!("{symbol} on {chain}");
                return Err(source.error(&row.symbol, Problem::DuplicateAsset { value }));
            }
            if assets.insert((chain, asset), Asset { symbol, decimals, is_nft: row.items }).is_some() {
                let setting = row.contract.as_ref().unwrap_or(&row.chain);
                let value = setting.get_ref().clone();
                return Err(source.error(setting, Problem::Duplicate { what: "contract or native coin of", value }));
            }
            // These are two assets on chain but one to users, so their amounts add up in whole units.
            if let Some((also, erc20_asset)) = erc20_interface(&source, row, warnings)? {
                let contract = AssetRef::Contract(address::read(&source, also, "contract", warnings)?);
                if assets.insert((row.chain.get_ref().clone(), contract), erc20_asset).is_some() {
                    let value = also.get_ref().clone();
                    return Err(source.error(also, Problem::Duplicate { what: "contract", value }));
                }
            }
        }
        let assets = Self(assets);
        match rows.asset.iter().find(|row| assets.find(row.chain.get_ref(), &AssetRef::Native).is_none()) {
            Some(row) => {
                let chain = row.chain.get_ref().clone();
                Err(source.error(&row.chain, Problem::NoNativeCoin { chain }))
            }
            None => Ok(assets),
        }
    }

    /// The asset that this reference means on a chain.
    pub fn find(&self, chain: &str, asset: &AssetRef) -> Option<&Asset> {
        self.0.get(&(chain.to_owned(), asset.clone()))
    }

    /// Looks up an asset and interprets an amount of it. ERC-20 and ERC-721 share function signatures, so if
    /// `assets.toml` lists the contract as an NFT collection, the amount of such a call is read as an NFT's ID. Returns
    /// `None` if the asset is not listed, or if an NFT operation names a contract that is listed as fungible.
    pub(crate) fn resolve(&self, chain: &str, asset: &AssetRef, amount: Amount) -> Option<AssetAmount<'_>> {
        let listed = match asset {
            AssetRef::Native => self.find(chain, asset)?,
            other => self.find(chain, &AssetRef::Contract(other.contract()?.to_owned()))?,
        };
        let (amount, item) = match (asset, listed.is_nft) {
            (AssetRef::Native | AssetRef::Contract(_), false) => (amount, String::new()),
            (AssetRef::Contract(_), true) => (Amount::from(1), amount.to_string()),
            (AssetRef::Item { id, .. }, true) => (amount, id.to_string()),
            (AssetRef::Collection(_), true) => (amount, String::new()),
            (AssetRef::Item { .. } | AssetRef::Collection(_), false) | (AssetRef::Native, true) => return None,
        };
        Some(AssetAmount { asset: listed, amount, item })
    }

    /// Returns the asset and amount of an allowance. An unlimited allowance has the amount `Amount::MAX`.
    pub(crate) fn resolve_allowance(&self, chain: &str, allowance: &Allowance) -> Option<AssetAmount<'_>> {
        match allowance.cap {
            AllowanceCap::UpTo(amount) => self.resolve(chain, &allowance.asset, amount),
            // No ERC-20 function covers a whole collection, so an unlimited ERC-20 allowance on an NFT contract is not
            // understood.
            AllowanceCap::Unlimited => self
                .resolve(chain, &allowance.asset, Amount::MAX)
                .filter(|c| !c.asset.is_nft || matches!(allowance.asset, AssetRef::Collection(_))),
        }
    }

    /// Whether the symbol names the native coin of some chain.
    pub fn is_native_coin(&self, symbol: &str) -> bool {
        self.0.iter().any(|((_, asset), found)| *asset == AssetRef::Native && found.symbol == symbol)
    }

    /// Whether the symbol names an asset on some EVM chain.
    pub fn is_on_evm(&self, symbol: &str) -> bool {
        self.0.iter().any(|((chain, _), found)| chain.starts_with("eip155:") && found.symbol == symbol)
    }

    pub(crate) fn has_symbol(&self, symbol: &str) -> bool {
        self.0.values().any(|a| a.symbol == symbol)
    }

    /// The decimals in which contracts of a chain count the asset of that symbol. If a native coin also has an ERC-20
    /// interface (`also`), returns the decimals of that contract.
    pub(crate) fn contract_decimals(&self, chain: &str, symbol: &str) -> Option<u8> {
        let on_chain = self.0.iter().filter(|((c, _), a)| c == chain && a.symbol == symbol);
        on_chain.max_by_key(|((_, asset), _)| *asset != AssetRef::Native).map(|(_, asset)| asset.decimals)
    }

    /// The asset of that symbol on a chain, and its decimals. If the symbol names both a native coin and its ERC-20
    /// interface, returns the native coin.
    pub fn by_symbol(&self, chain: &str, symbol: &str) -> Option<(AssetRef, u8)> {
        let ((_, asset), found) = self.0.iter().find(|((c, _), a)| c == chain && a.symbol == symbol)?;
        Some((asset.clone(), found.decimals))
    }

    /// The decimals of a symbol, on each chain that has it.
    pub(crate) fn decimals_per_chain(&self, symbol: &str) -> impl Iterator<Item = u8> {
        self.0.values().filter(move |a| a.symbol == symbol).map(|a| a.decimals)
    }

    pub fn has_chain(&self, chain: &str) -> bool {
        self.0.keys().any(|(c, _)| c == chain)
    }

    /// Returns a label for each asset, such as `USDC on eip155:1`.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut all: Vec<_> = self.0.iter().map(|((chain, _), a)| format!("{} on {chain}", a.symbol)).collect();
        let mut seen = BTreeSet::new();
        all.retain(|one| seen.insert(one.clone()));
        all
    }
}

/// Returns the Bitcoin, Solana or Tron network of a row. An edition that does not support a family treats its chain IDs
/// as plain names.
fn network(source: &Source<'_>, row: &AssetToml, warnings: &Warnings) -> Result<Option<ExactNetwork>, BundleError> {
    let chain = row.chain.get_ref();
    let mut families = ChainFamily::ALL.iter().map(|family| family.spec());
    if !families.any(|family| warnings.edition() >= family.since && chain.starts_with(family.namespace)) {
        return Ok(None);
    }
    let known = "bitcoin.md, solana.md and tron.md in docs/integrate list the chains";
    let unknown = Problem::UnknownName { what: "Bitcoin, Solana or Tron network", name: chain.clone(), known };
    let network = ExactNetwork::of_chain(chain).ok_or_else(|| source.error(&row.chain, unknown))?;
    let (given, want) = match &row.contract {
        None if *row.decimals.get_ref() != network.decimals() => {
            (row.decimals.get_ref().to_string(), "8 decimals for BTC, 9 for SOL, 6 for TRX")
        }
        Some(contract) if network.family() == ChainFamily::Bitcoin => {
            (contract.get_ref().clone(), "Bitcoin assets cannot have a contract")
        }
        _ if row.items || row.also.is_some() => {
            (row.symbol.get_ref().clone(), "`items` and `also` apply only to EVM chains")
        }
        _ => return Ok(Some(network)),
    };
    Err(source.error(&row.symbol, Problem::Value { what: "setting for this asset", given, want }))
}

fn parse_decimals(source: &Source<'_>, given: &Spanned<u8>) -> Result<u8, BundleError> {
    let decimals = *given.get_ref();
    if decimals > DECIMALS_MAX {
        let problem = Problem::Value { what: "number of decimals", given: decimals.to_string(), want: "0 to 77" };
        return Err(source.error(given, problem));
    }
    Ok(decimals)
}

/// Returns, as an asset, the contract that moves the same balance as the native coin. Both numbers of decimals are
/// required because they can differ. Arc's USDC has 18 as a coin and 6 as an ERC-20 token (docs.arc.network,
/// "Stablecoin native model").
fn erc20_interface<'a>(
    source: &Source<'_>,
    row: &'a AssetToml,
    warnings: &Warnings,
) -> Result<Option<(&'a Spanned<String>, Asset)>, BundleError> {
    let (also, decimals) = match (&row.also, &row.also_decimals) {
        (None, None) => return Ok(None),
        (Some(also), Some(decimals)) if row.contract.is_none() => (also, decimals),
        (Some(setting), _) => return Err(source.error(setting, Problem::InvalidAlso)),
        (None, Some(setting)) => return Err(source.error(setting, Problem::InvalidAlso)),
    };
    if warnings.edition().lacks(EditionRule::CoinsWithTokenInterface) {
        return Err(source.error(also, Problem::NeedsEditionTwo { what: "`also`" }));
    }
    let decimals = parse_decimals(source, decimals)?;
    Ok(Some((also, Asset { symbol: row.symbol.get_ref().clone(), decimals, is_nft: false })))
}

/// CAIP-2: a namespace of 3 to 8 of `a-z 0-9 -`, and a reference of 1 to 32 of `a-z A-Z 0-9 _ -`.
fn caip2(text: &str) -> Option<String> {
    let (namespace, reference) = text.split_once(':')?;
    let valid_namespace = (3..=8).contains(&namespace.len())
        && namespace.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    let valid_reference = (1..=32).contains(&reference.len())
        && reference.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-');
    (valid_namespace && valid_reference).then(|| text.to_owned())
}
