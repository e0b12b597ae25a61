//! Derives the addresses that a proof of reserves covers.

use anyhow::{Context as _, bail, ensure};
use tally_chain_tools::reserves::ADDRESSES_MAX;
use tally_chains::bitcoin::{self, AddressType};
use tally_chains::reserves::Chain;
use tally_chains::{evm_address, solana};
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_cli_support::public_key::wallet;
use tally_client::ExactKeyInfo;
use tally_domain::{ChainFamily, DerivationPath, Purpose, Scheme};

/// The options that select addresses.
#[derive(Debug, clap::Args)]
pub struct Range {
    /// The network, such as eip155:1, bitcoin or solana. Defaults to the key's network.
    ///
    /// It is required for an ECDSA key that networks.toml does not name.
    #[arg(long, value_parser = self::network)]
    network: Option<Chain>,
    /// The derivation path of the one address to prove. With --count, the path of an account.
    #[arg(long, value_parser = input::path, default_value = "m")]
    path: DerivationPath,
    /// Prove this many receiving addresses (0/i) of the account. A file has at most 10000 addresses.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=ADDRESSES_MAX as i64))]
    count: Option<u32>,
    /// The index of the first address.
    #[arg(long, default_value_t = 0, requires = "count")]
    from: u32,
    /// Also prove the change addresses (1/i) with the same indices.
    #[arg(long, requires = "count")]
    with_change: bool,
    /// The Bitcoin address type.
    ///
    /// An ECDSA key takes p2wpkh (the default), p2sh-p2wpkh or p2pkh. A Taproot key takes p2tr.
    #[arg(long = "type", value_name = "TYPE", value_parser = |text: &str| AddressType::parse(text).ok_or("expected p2wpkh, p2sh-p2wpkh, p2pkh or p2tr"))]
    kind: Option<AddressType>,
}

pub fn network(text: &str) -> Result<Chain, &'static str> {
    Chain::parse(text).ok_or("expected a network such as eip155:1, bitcoin or solana")
}

/// The selected addresses.
pub struct Addresses {
    pub chain: Chain,
    /// Their type, on Bitcoin.
    pub kind: Option<AddressType>,
    pub all: Vec<(DerivationPath, String)>,
}

impl Range {
    /// Derives the addresses. Fails if the key could not spend from them.
    pub fn addresses(&self, key: &ExactKeyInfo) -> anyhow::Result<Addresses> {
        let name = &key.name;
        let wallet = wallet(key, &self.path)?;
        let usage = |why: String| UsageError(format!("key {name} {why}"));
        ensure!(key.purpose == Purpose::Transaction, usage("does not have the purpose `transaction`".into()));
        ensure!(wallet.chain_code.is_some() || self.count.is_none(), usage("has one address; omit --count".into()));
        let chain = match (self.network, key.network.as_deref().and_then(Chain::parse)) {
            (Some(chain), _) | (None, Some(chain)) => chain,
            (None, None) if wallet.scheme != Scheme::EcdsaSecp256k1 => Chain::Wallet(wallet.main_network()),
            (None, None) => bail!(usage("has no network; give --network, such as eip155:1 or bitcoin".into())),
        };
        let family = if let Chain::Wallet(network) = chain { Some(network.family()) } else { None };
        ensure!(family != Some(ChainFamily::Tron), UsageError("proofs of reserves do not support Tron".into()));
        let schemes = family.map_or(&[Scheme::EcdsaSecp256k1][..], |family| family.spec().schemes);
        ensure!(schemes.contains(&wallet.scheme), usage(format!("has no address on {chain}")));
        let is_bitcoin = family == Some(ChainFamily::Bitcoin);
        let kind = self.kind.or(is_bitcoin.then(|| AddressType::default_for(wallet.scheme)));
        if let Some(kind) = kind.filter(|kind| !is_bitcoin || !AddressType::for_scheme(wallet.scheme).contains(kind)) {
            bail!(usage(format!("has no {} address on {chain}", kind.as_str())));
        }
        let address = |path: DerivationPath| {
            let key = wallet.key_at(&path).context("the key has no child key at this derivation path")?;
            let address = match (chain, kind) {
                (Chain::Evm(_), _) => evm_address(&key)?,
                (Chain::Wallet(network), Some(kind)) => bitcoin::address(&key, kind, network)?,
                (Chain::Wallet(_), None) => solana::address(&key),
            };
            anyhow::Ok((path, address))
        };
        Ok(Addresses { chain, kind, all: self.paths()?.into_iter().map(address).collect::<Result<_, _>>()? })
    }

    fn paths(&self) -> Result<Vec<DerivationPath>, UsageError> {
        let Some(count) = self.count else { return Ok(vec![self.path.clone()]) };
        let branches: &[u32] = if self.with_change { &[0, 1] } else { &[0] };
        if branches.len() * count as usize > ADDRESSES_MAX {
            let why = format!("a file has at most {ADDRESSES_MAX} addresses; write several files, with --from");
            return Err(UsageError(why));
        }
        let steps = branches.iter().flat_map(|branch| (0..count).map(|n| [*branch, self.from.saturating_add(n)]));
        let paths = steps.map(|steps| DerivationPath::new([self.path.steps(), &steps].concat()));
        paths.collect::<Result<_, _>>().map_err(|e| UsageError(e.to_string()))
    }
}
