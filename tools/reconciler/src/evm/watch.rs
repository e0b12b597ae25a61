//! The keys, addresses and tokens that are watched on a chain.

use super::Doubts;
use super::derive::{self, Derivation};
use super::store::{Int, Store, address, number, optional_number};
use crate::chain::{KeyCoverage, Pass};
use crate::config::{ChainConfig, KeyOnChain, PathRange};
use alloy_primitives::{Address, B256, U256};
use rusqlite::params;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tally_chains::Wallet;
use tally_domain::facts::{Amount, AssetRef};
use tally_domain::{DerivationPath, Digest, KeyName, UnixMillis};
use tally_policy::Bundle;

/// Stands for the native coin where an asset is named by its contract.
pub(super) const COIN: Address = Address::ZERO;

pub(super) struct Watch {
    /// The keys whose addresses have been derived, the earliest starting block first.
    pub(super) keys: Vec<Key>,
    /// Each address, with the position of its key.
    addresses: HashMap<Address, usize>,
    /// The listed ERC-20 tokens.
    pub(super) tokens: BTreeMap<Address, Unit>,
    /// The native coin, if it is listed.
    pub(super) coin: Option<Unit>,
    /// Whether some key still waits for its new addresses.
    pub(super) is_deriving: bool,
}

pub(super) struct Key {
    pub(super) name: KeyName,
    pub(super) start: u64,
}

/// How amounts of an asset are written.
#[derive(Clone)]
pub(super) struct Unit {
    pub(super) symbol: String,
    pub(super) decimals: u8,
}

impl Unit {
    pub(super) fn whole(&self, amount: U256) -> String {
        Amount(amount.to_be_bytes()).format(self.decimals)
    }

    /// An amount with its symbol.
    pub(super) fn text(&self, amount: U256) -> String {
        format!("{} {}", self.whole(amount), self.symbol)
    }
}

impl Watch {
    /// Applies changes of the configuration and of the bundle. `current` is reused if there are none.
    pub(super) fn update(
        current: Option<Self>,
        store: Store<'_>,
        config: &ChainConfig,
        pass: &Pass<'_>,
        doubts: &Doubts,
    ) -> anyhow::Result<Self> {
        if current.is_none() {
            store.atomically(|| forget_removed(store, config))?;
        }
        let booked = booked_assets(pass.bundle, store.chain);
        store.atomically(|| store.trim_books(&config.keys, &booked))?;

        let mut current = current;
        let mut derived = Vec::new();
        let mut is_deriving = false;
        for key in &config.keys {
            let record = pass.keys.iter().find(|record| record.name == key.name);
            let name = &key.name;
            let topic = format!("key {}", key.name);
            match record.map(|record| record.wallet.as_ref().filter(|wallet| has_paths(wallet, key))) {
                Some(Some(wallet)) => match derive::advance(store, key, wallet)? {
                    Derivation::Unchanged => derived.push(key),
                    Derivation::Replaced => {
                        derived.push(key);
                        current = None;
                    }
                    Derivation::Unfinished { done, total } => {
                        is_deriving = true;
                        doubts.add(store.chain, &topic, format!("{done} of its {total} addresses are derived"));
                    }
                },
                Some(None) => {
                    let detail = format!(
                        "key `{name}` has no EVM addresses at its `paths`: that needs an ecdsa-secp256k1 key, and a \
                         key in an HSM has only the path m; correct the configuration"
                    );
                    doubts.add(store.chain, &topic, detail);
                }
                None => doubts.add(store.chain, &topic, format!("key `{name}` is in no log that has been read")),
            }
        }

        let mut watch = current.map_or_else(|| Self::load(store), Ok)?;
        let listed = assets(pass.bundle, store.chain).filter_map(|(token, unit)| Some((token?, unit)));
        watch.is_deriving = is_deriving;
        watch.tokens = listed.collect();
        watch.coin = assets(pass.bundle, store.chain).find_map(|(token, unit)| token.is_none().then_some(unit));
        store.atomically(|| watch.store_tokens(store))?;
        store.atomically(|| derived.iter().try_for_each(|key| store.add_books(key, &booked)))?;
        Ok(watch)
    }

    fn load(store: Store<'_>) -> anyhow::Result<Self> {
        let keys = store.rows("SELECT key, start FROM evm_keys WHERE chain = ?1 ORDER BY start, key", &[], |row| {
            Ok(Key { name: KeyName::parse(row.get_ref("key")?.as_str()?)?, start: number(row, "start")? })
        })?;
        let mut watch =
            Self { keys, addresses: HashMap::new(), tokens: BTreeMap::new(), coin: None, is_deriving: false };
        store.rows("SELECT address, key FROM evm_addresses WHERE chain = ?1", &[], |row| {
            watch.insert(address(row, "address")?, row.get_ref("key")?.as_str()?);
            Ok(())
        })?;
        if !watch.keys.is_empty() {
            store.atomically(|| store.begin_after(watch.start()))?;
        }
        Ok(watch)
    }

    /// Has the chain scanned again if a token is new.
    fn store_tokens(&self, store: Store<'_>) -> anyhow::Result<()> {
        let stored: String = store.value("SELECT tokens FROM evm_chains WHERE chain = ?1", &[])?.unwrap_or_default();
        let tokens: Vec<_> = self.tokens.keys().map(|token| format!("{token:#x}")).collect();
        if tokens.join(" ") == stored {
            return Ok(());
        }
        let has_new = tokens.iter().any(|token| !stored.contains(token));
        if has_new {
            store.await_allowances()?;
        }
        store.rescan_after(if has_new { self.start() } else { u64::MAX })?;
        store.run("UPDATE evm_chains SET tokens = ?2 WHERE chain = ?1", params![tokens.join(" ")])?;
        store.run("UPDATE evm_requests SET is_due = 1 WHERE chain = ?1 AND is_grant", &[])?;
        Ok(())
    }

    fn insert(&mut self, address: Address, key: &str) {
        if let Some(position) = self.keys.iter().position(|known| known.name.as_str() == key) {
            self.addresses.entry(address).and_modify(|known| *known = position.min(*known)).or_insert(position);
        }
    }

    /// Watches an address that a request names. Returns whether it is new.
    pub(super) fn add_logged(
        &mut self,
        store: Store<'_>,
        key: &KeyName,
        (path, address): (&DerivationPath, Address),
        is_late: bool,
    ) -> anyhow::Result<bool> {
        let is_new = 0 < store.run(
            "INSERT OR IGNORE INTO evm_addresses (chain, address, key, path, is_late, is_due)
             VALUES (?1, ?2, ?3, ?4, ?5, 1)",
            params![address.as_slice(), key.as_str(), path.to_string(), is_late],
        )?;
        if is_new {
            store
                .run("UPDATE evm_keys SET logged = logged + 1 WHERE chain = ?1 AND key = ?2", params![key.as_str()])?;
            self.insert(address, key.as_str());
        }
        Ok(is_new)
    }

    /// The earliest starting block.
    pub(super) fn start(&self) -> u64 {
        self.keys.first().map_or(0, |key| key.start)
    }

    pub(super) fn unit(&self, asset: Address) -> Option<&Unit> {
        if asset == COIN { self.coin.as_ref() } else { self.tokens.get(&asset) }
    }

    pub(super) fn key_of(&self, address: &Address) -> Option<&Key> {
        self.keys.get(*self.addresses.get(address)?)
    }

    pub(super) fn covers(&self, address: &Address, block: u64) -> bool {
        self.key_of(address).is_some_and(|key| block > key.start)
    }
}

impl Store<'_> {
    /// The keys and paths that have an address. There are several if one key was imported twice.
    pub(super) fn owners(self, address: Address) -> anyhow::Result<Vec<(KeyName, DerivationPath)>> {
        let query = "SELECT key, path FROM evm_addresses WHERE chain = ?1 AND address = ?2";
        self.rows(query, params![address.as_slice()], |row| {
            Ok((KeyName::parse(row.get_ref(0)?.as_str()?)?, DerivationPath::parse(row.get_ref(1)?.as_str()?)?))
        })
    }

    /// Whether the logs show that an address has signed a digest.
    pub(super) fn is_logged(self, address: Address, digest: B256) -> anyhow::Result<bool> {
        for (key, path) in self.owners(address)? {
            if !crate::logs::signed(self.db, &key, &path, &Digest(digest.0))?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn start_time(self, key: &KeyName) -> anyhow::Result<Option<UnixMillis>> {
        let time = self.value("SELECT start_ms FROM evm_keys WHERE chain = ?1 AND key = ?2", params![key.as_str()])?;
        Ok(time.map(|Int(time)| UnixMillis(time)))
    }
}

/// The fungible assets that the bundle lists for a chain. The native coin, without a contract, comes first.
pub(super) fn assets<'a>(bundle: &'a Bundle, chain: &'a str) -> impl Iterator<Item = (Option<Address>, Unit)> + 'a {
    let listed = bundle.assets.0.iter().filter(move |((of, _), asset)| of == chain && !asset.is_nft);
    listed.filter_map(|((_, reference), asset)| {
        let contract = if *reference == AssetRef::Native { None } else { Some(reference.contract()?.parse().ok()?) };
        Some((contract, Unit { symbol: asset.symbol.clone(), decimals: asset.decimals }))
    })
}

/// The assets that have balances. A coin that also has an ERC-20 interface is listed twice under one symbol.
pub(super) fn booked_assets(bundle: &Bundle, chain: &str) -> BTreeMap<Address, Unit> {
    let mut symbols = BTreeSet::new();
    let distinct = assets(bundle, chain).filter(|(_, unit)| symbols.insert(unit.symbol.clone()));
    distinct.map(|(token, unit)| (token.unwrap_or(COIN), unit)).collect()
}

pub(super) fn coverage(store: Store<'_>) -> anyhow::Result<Vec<KeyCoverage>> {
    store.rows("SELECT * FROM evm_keys WHERE chain = ?1 ORDER BY key", &[], |row| {
        Ok(KeyCoverage {
            key: KeyName::parse(row.get_ref("key")?.as_str()?)?,
            starting_block: number(row, "start")?,
            start_time: UnixMillis(optional_number(row, "start_ms")?.unwrap_or_default()),
            configured_addresses: number(row, "configured")?,
            logged_addresses: number(row, "logged")?,
        })
    })
}

/// Deletes the rows of keys and endpoints that the configuration no longer has.
fn forget_removed(store: Store<'_>, config: &ChainConfig) -> anyhow::Result<()> {
    store.run("INSERT OR IGNORE INTO evm_chains VALUES (?1, 0, '')", &[])?;
    let keys = serde_json::to_string(&config.keys.iter().map(|key| key.name.as_str()).collect::<Vec<_>>())?;
    let sources = serde_json::to_string(&config.endpoints.iter().map(|endpoint| &endpoint.name).collect::<Vec<_>>())?;
    let tables = [("evm_keys", "key", &keys), ("evm_addresses", "key", &keys)];
    for (table, column, kept) in
        tables.into_iter().chain(["evm_blocks", "evm_uses"].map(|table| (table, "source", &sources)))
    {
        let is_removed = format!("{column} != '' AND {column} NOT IN (SELECT value FROM json_each(?2))");
        store.run(&format!("DELETE FROM {table} WHERE chain = ?1 AND {is_removed}"), params![kept])?;
    }
    // Checks of recent readings may rest on the blocks of a removed endpoint.
    store.check_books_again_after(0)
}

fn has_paths(wallet: &Wallet, key: &KeyOnChain) -> bool {
    let is_ecdsa = wallet.scheme == tally_domain::Scheme::EcdsaSecp256k1;
    is_ecdsa && (wallet.chain_code.is_some() || key.paths.iter().all(PathRange::is_root))
}
