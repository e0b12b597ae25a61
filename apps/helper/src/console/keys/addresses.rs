//! Derives a key's addresses on the chains for which the active bundle lets it sign.

use serde::Serialize;
use tally_chains::Wallet;
use tally_domain::{ChainFamily, DerivationPath, ExactNetwork, KeyName, Scheme};
use tally_policy::Bundle;

/// The most treasury paths that are derived for one key. The user can derive the others one at a time.
const TREASURY_PATHS_MAX: usize = 8;

/// Stands for every EVM chain, on all of which a key has the same address.
const ANY_EVM_CHAIN: &str = "eip155";

/// What `wallets.toml` says about a path.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Role {
    Treasury,
    Deposit,
    /// Neither of these, or a path inside a treasury range.
    Other,
}

#[derive(Serialize)]
struct Address {
    chain: String,
    /// The Bitcoin address type, or empty.
    kind: &'static str,
    address: String,
    /// A Bitcoin wallet that watches the key's descriptor would not find coins at this address.
    unwatched: bool,
}

/// The addresses at one path, the usual one first.
#[derive(Serialize)]
pub struct PathAddresses {
    path: String,
    role: Role,
    addresses: Vec<Address>,
}

/// A key's root wallet, with the bundle that binds it to a network.
pub struct Addresses<'a> {
    pub bundle: &'a Bundle,
    pub key: &'a KeyName,
    pub root: Wallet,
}

impl Addresses<'_> {
    /// The addresses at the treasury paths and the root, the main path first.
    pub fn declared(&self) -> Vec<PathAddresses> {
        let mut paths = vec![self.main_path()];
        let treasury = self.treasury();
        let receiving = self.first_bitcoin_path().filter(|_| treasury.is_empty());
        for path in treasury.into_iter().take(TREASURY_PATHS_MAX).chain([DerivationPath::default()]).chain(receiving) {
            if !paths.contains(&path) {
                paths.push(path);
            }
        }
        paths.iter().filter_map(|path| self.at(path)).collect()
    }

    /// The addresses that stand for the key in a list.
    pub fn main(&self) -> Option<PathAddresses> {
        self.at(&self.main_path())
    }

    /// Returns `None` if the key has no address at this path.
    pub fn at(&self, path: &DerivationPath) -> Option<PathAddresses> {
        let has_children = self.root.chain_code.is_some();
        let public_key = self.root.key_at(path).filter(|_| has_children || path.is_root())?;
        let wallet = Wallet { account: path.clone(), ..self.root.clone() };
        let evm = self.evm_chain().and_then(|chain| {
            let address = tally_chains::evm_address(&public_key).ok()?;
            Some(Address { chain: chain.into(), kind: "", address, unwatched: false })
        });
        let is_watched = !has_children || matches!(path.steps(), [.., 0 | 1, _]);
        let others = self.networks().into_iter().filter_map(|network| wallet.addresses(Some(network.chain())));
        let others = others.flatten().map(|one| Address {
            chain: one.network.chain().into(),
            kind: one.kind,
            address: one.address,
            unwatched: one.network.family() == ChainFamily::Bitcoin && !is_watched,
        });
        let addresses: Vec<_> = evm.into_iter().chain(others).collect();
        (!addresses.is_empty()).then(|| PathAddresses { path: path.to_string(), role: self.role(path), addresses })
    }

    fn role(&self, path: &DerivationPath) -> Role {
        if self.bundle.is_deposit_path(self.key, path) {
            Role::Deposit
        } else if self.treasury().contains(path) {
            Role::Treasury
        } else {
            Role::Other
        }
    }

    /// The treasury paths, with the first path of each range.
    fn treasury(&self) -> Vec<DerivationPath> {
        let patterns = self.bundle.treasury_paths(self.key);
        let paths = patterns.iter().filter_map(|pattern| DerivationPath::parse(&pattern.replace('*', "0")).ok());
        paths.filter(|path| !self.bundle.is_deposit_path(self.key, path)).collect()
    }

    /// The first treasury path, or else the root, unless the key signs only for Bitcoin.
    fn main_path(&self) -> DerivationPath {
        let treasury = self.treasury().into_iter().find(|path| self.root.chain_code.is_some() || path.is_root());
        treasury.or_else(|| self.first_bitcoin_path().filter(|_| self.evm_chain().is_none())).unwrap_or_default()
    }

    /// The first receiving path of a key that signs for Bitcoin, whose wallets do not watch the root.
    fn first_bitcoin_path(&self) -> Option<DerivationPath> {
        let is_bitcoin = self.networks().iter().any(|network| network.family() == ChainFamily::Bitcoin);
        DerivationPath::new(vec![0, 0]).ok().filter(|_| is_bitcoin && self.root.chain_code.is_some())
    }

    fn evm_chain(&self) -> Option<&str> {
        let chain = self.bundle.key_chain(self.key).unwrap_or(ANY_EVM_CHAIN);
        (self.root.scheme == Scheme::EcdsaSecp256k1 && chain.starts_with(ANY_EVM_CHAIN)).then_some(chain)
    }

    /// The networks other than EVM chains. A key that `networks.toml` does not bind signs for the main networks.
    fn networks(&self) -> Vec<ExactNetwork> {
        let mut networks: Vec<_> = match self.bundle.key_chain(self.key) {
            Some(chain) => ExactNetwork::of_chain(chain).into_iter().collect(),
            None => ChainFamily::ALL.iter().map(|family| family.spec().main).collect(),
        };
        networks.retain(|network| {
            let family = network.family().spec();
            family.schemes.contains(&self.root.scheme) && family.since <= self.bundle.edition()
        });
        networks
    }
}
