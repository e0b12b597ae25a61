//! The reconciler's configuration file. docs/reference/reconciler-configuration.md describes each setting.

mod paths;
mod triggers;

pub(crate) use paths::PathRange;
pub(crate) use triggers::{Action, Denials, Triggers};

use crate::chain::is_evm;
use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tally_chain_rpc::{Endpoint, EndpointConfig, Quorum};
use tally_chains::reserves::Chain;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::{ChainFamily, DerivationPath, KeyName};
use tally_service::syntax_error;
use tally_service::webhook::WebhookConfig;

/// The largest file. It has room for thousands of keys.
const FILE_MAX_BYTES: u64 = 1 << 20;

/// The most configured and declared paths on one chain. Each is derived and stored, so a huge range must be refused.
pub(crate) const ADDRESSES_MAX: u64 = 1_000_000;

/// The highest index of a path, at which a range such as `m/0/*` in `exclude` or `deposits` ends.
pub(crate) const INDEX_MAX: u32 = (1 << 31) - 1;

/// The longest window of the trigger `denials`. All denials within it are read in each pass.
const DENIALS_WINDOW_MAX: Duration = Duration::from_secs(24 * 60 * 60);

const INTERVAL_DEFAULT: Duration = Duration::from_secs(5);

/// A checked configuration. Its paths are resolved.
pub(crate) struct Config {
    pub(crate) state: PathBuf,
    pub(crate) bundle: PathBuf,
    pub(crate) auditor: PathBuf,
    pub(crate) profiles: Vec<PathBuf>,
    pub(crate) interval: Duration,
    pub(crate) monitor_listen: Option<SocketAddr>,
    /// A program and its arguments, or empty.
    pub(crate) on_alert: Vec<String>,
    pub(crate) chains: Vec<ChainConfig>,
    /// Every watched key.
    pub(crate) keys: BTreeSet<KeyName>,
    pub(crate) triggers: Triggers,
    pub(crate) webhooks: Vec<WebhookConfig>,
}

/// One `[[chain]]`, with the keys that have a starting block on it.
#[derive(Clone)]
pub(crate) struct ChainConfig {
    /// The CAIP-2 name.
    pub(crate) id: String,
    pub(crate) endpoints: Arc<[EndpointConfig]>,
    pub(crate) quorum: Quorum,
    pub(crate) coin_transfers: Option<CoinTransfers>,
    /// A block is final with this many confirmations. The default is the tag `finalized` on EVM chains, 6 on Bitcoin.
    pub(crate) confirmations: Option<u64>,
    /// A head block that is older counts as stale. Each family has its own default.
    pub(crate) max_head_age: Option<Duration>,
    pub(crate) keys: Vec<KeyOnChain>,
}

/// How the coins that contracts send are found.
#[derive(Clone, Copy)]
pub(crate) struct CoinTransfers {
    pub(crate) source: CoinSource,
    pub(crate) first_block: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CoinSource {
    Logs,
    Traces,
}

impl ChainConfig {
    /// Checks the endpoints' settings and reads their files. A mistake must not get the exit code of a finding.
    pub(crate) fn open_endpoints(&self) -> Result<Vec<Endpoint>, UsageError> {
        Endpoint::all(&self.endpoints).map_err(|error| UsageError(error.to_string()))
    }
}

/// What to watch of one key on one chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyOnChain {
    pub(crate) name: KeyName,
    /// The key's history up to and including this block is not examined.
    pub(crate) starting_block: u64,
    /// No two of them overlap.
    pub(crate) paths: Vec<PathRange>,
    /// These are not taken from `wallets.toml`.
    pub(crate) excluded: Vec<PathRange>,
    /// The customers' paths. A plan keeps only those that are watched, and that the bundle declares for deposits.
    pub(crate) deposits: Vec<PathRange>,
}

impl KeyOnChain {
    pub(crate) fn is_customer(&self, path: &DerivationPath) -> bool {
        self.deposits.iter().any(|range| range.contains(path))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    state: PathBuf,
    bundle: PathBuf,
    auditor: PathBuf,
    profiles: Vec<PathBuf>,
    #[serde(default, deserialize_with = "some_duration")]
    interval: Option<Duration>,
    monitor_listen: Option<SocketAddr>,
    #[serde(default)]
    on_alert: Vec<String>,
    #[serde(default)]
    chain: Vec<ChainSection>,
    #[serde(default)]
    key: Vec<KeySection>,
    #[serde(default)]
    triggers: Triggers,
    #[serde(default)]
    webhook: Vec<WebhookConfig>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChainSection {
    id: String,
    rpc: Vec<EndpointConfig>,
    quorum: Option<usize>,
    coin_transfers: Option<CoinSource>,
    coin_transfers_from: Option<u64>,
    confirmations: Option<u64>,
    #[serde(default, deserialize_with = "some_duration")]
    max_head_age: Option<Duration>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeySection {
    name: KeyName,
    paths: Option<Vec<PathRange>>,
    #[serde(default)]
    exclude: Vec<String>,
    #[serde(default)]
    deposits: Vec<String>,
    #[serde(default, deserialize_with = "starting_blocks")]
    starting_block: BTreeMap<String, u64>,
}

fn starting_blocks<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, u64>, D::Error> {
    let advice = "`starting_block` needs a block number for each chain, as in { \"eip155:1\" = 19000000 }";
    BTreeMap::deserialize(deserializer).map_err(|_| serde::de::Error::custom(advice))
}

fn duration<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    let milliseconds = text.strip_suffix("ms").and_then(|digits| digits.parse::<u32>().ok()).filter(|ms| *ms > 0);
    let milliseconds = milliseconds.map_or_else(|| input::span(&text), |ms| Ok(ms.into()));
    milliseconds.map(Duration::from_millis).map_err(serde::de::Error::custom)
}

fn some_duration<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    duration(deserializer).map(Some)
}

impl Config {
    /// Reads and checks the file.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let text = input::as_text(&input::file(path, FILE_MAX_BYTES)?, path)?;
        let absolute = std::path::absolute(path)?;
        let parsed = Self::parse(&text, absolute.parent().unwrap_or(&absolute));
        Ok(parsed.map_err(|error| UsageError(format!("{}: {error:#}", path.display())))?)
    }

    fn parse(text: &str, dir: &Path) -> anyhow::Result<Self> {
        let mut file: File = toml::from_str(text).map_err(|error| syntax_error(text, &error))?;
        ensure!(!file.profiles.is_empty(), "`profiles` is empty; list a client's profile for each tenant");
        ensure!(!file.key.is_empty(), "no key is watched; add a [[key]] section");
        let Denials { count, window, .. } = file.triggers.denials;
        ensure!(count > 0, "the `count` of `denials` must be at least 1");
        ensure!(window <= DENIALS_WINDOW_MAX, "the `window` of `denials` must be at most 1d");
        let mut chains = file.chain.into_iter().map(|chain| chain.check(dir)).collect::<anyhow::Result<Vec<_>>>()?;
        if let Some(id) = repeated(chains.iter().map(|chain| &chain.id)) {
            bail!("chain {id} has two [[chain]] sections; list all its endpoints in one");
        }
        let mut keys = BTreeSet::new();
        for key in file.key {
            let name = key.name.clone();
            ensure!(keys.insert(name.clone()), "key {name} has two [[key]] sections; merge them");
            key.add_to(&mut chains).with_context(|| format!("key {name}"))?;
        }
        for ChainConfig { id, keys, .. } in &chains {
            ensure!(!keys.is_empty(), "no key is watched on chain {id}; give a key a `starting_block` on it");
            let addresses: u64 = keys.iter().flat_map(|key| &key.paths).map(PathRange::count).sum();
            ensure!(
                addresses <= ADDRESSES_MAX,
                "chain {id} has {addresses} addresses, and the limit is {ADDRESSES_MAX}; narrow the `paths`, or \
                 divide them between several reconcilers"
            );
        }
        if let Some(name) = repeated(file.webhook.iter().map(|webhook| &webhook.name)) {
            bail!("two webhooks are named {name}; rename one");
        }
        let has_deposits = chains.iter().flat_map(|chain| &chain.keys).any(|key| !key.deposits.is_empty());
        ensure!(has_deposits || file.webhook.is_empty(), "a webhook receives only deposits; give a [[key]] `deposits`");
        file.webhook.iter_mut().for_each(|webhook| webhook.resolve(dir));
        // A name without a slash is looked up in PATH.
        if let Some(program) = file.on_alert.first_mut().filter(|program| program.contains('/')) {
            *program = dir.join(&program).to_string_lossy().into_owned();
        }
        Ok(Self {
            state: dir.join(file.state),
            bundle: dir.join(file.bundle),
            auditor: dir.join(file.auditor),
            profiles: file.profiles.iter().map(|profile| dir.join(profile)).collect(),
            interval: file.interval.unwrap_or(INTERVAL_DEFAULT),
            monitor_listen: file.monitor_listen,
            on_alert: file.on_alert,
            chains,
            keys,
            triggers: file.triggers,
            webhooks: file.webhook,
        })
    }
}

impl ChainSection {
    fn check(mut self, dir: &Path) -> anyhow::Result<ChainConfig> {
        let id = chain_id(&self.id)?;
        ensure!(!self.rpc.is_empty(), "chain {id} has no endpoint; add one to `rpc`");
        ensure!(self.confirmations != Some(0), "chain {id}: `confirmations` must be at least 1");
        if let Some(name) = repeated(self.rpc.iter().map(|endpoint| &endpoint.name)) {
            bail!("chain {id} has two endpoints named {name}; rename one");
        }

        let quorum = Quorum::new(self.quorum, self.rpc.len()).with_context(|| format!("chain {id}"))?;
        let coin_transfers = match (self.coin_transfers, self.coin_transfers_from) {
            (None, None) => None,
            _ if !is_evm(&id) => bail!("chain {id}: `coin_transfers` is only for EVM chains; remove it"),
            (Some(source), Some(first_block)) => Some(CoinTransfers { source, first_block }),
            _ => bail!("chain {id}: set both `coin_transfers` and its first block, `coin_transfers_from`, or neither"),
        };

        self.rpc.iter_mut().for_each(|endpoint| endpoint.resolve(dir));
        let Self { rpc, confirmations, max_head_age, .. } = self;
        let endpoints = rpc.into();
        Ok(ChainConfig { id, endpoints, quorum, coin_transfers, confirmations, max_head_age, keys: Vec::new() })
    }
}

impl KeySection {
    /// Adds the key to the chains on which it has a starting block.
    fn add_to(self, chains: &mut [ChainConfig]) -> anyhow::Result<()> {
        ensure!(
            (self.paths.is_none() && self.deposits.is_empty()) || !self.starting_block.is_empty(),
            "it has `paths` or `deposits`, but is watched on no chain; add `starting_block`"
        );
        let paths = self.paths.unwrap_or_else(|| vec![PathRange::One(DerivationPath::default())]);
        ensure!(!paths.is_empty(), "`paths` is empty; omit it to watch the key's own address, m");
        let mut sorted: Vec<_> = paths.iter().collect();
        sorted.sort_by_key(|range| range.bounds());
        for (earlier, later) in sorted.iter().zip(sorted.iter().skip(1)) {
            let overlaps = later.paths().next().is_some_and(|first| earlier.contains(&first));
            ensure!(!overlaps, "the paths {earlier} and {later} overlap; list each path once");
        }
        let excluded = PathRange::from_patterns(&self.exclude, INDEX_MAX).context("`exclude`")?;
        let deposits = PathRange::from_patterns(&self.deposits, INDEX_MAX).context("`deposits`")?;
        for (chain, starting_block) in self.starting_block {
            let id = chain_id(&chain)?;
            let Some(chain) = chains.iter_mut().find(|chain| chain.id == id) else {
                bail!("it has a starting block on {chain}, which has no [[chain]] section; add one");
            };
            ensure!(chain.keys.iter().all(|key| key.name != self.name), "it has two starting blocks on {id}; keep one");
            chain.keys.push(KeyOnChain {
                name: self.name.clone(),
                starting_block,
                paths: paths.clone(),
                excluded: excluded.clone(),
                deposits: deposits.clone(),
            });
        }
        Ok(())
    }
}

/// The CAIP-2 name of a chain that can be reconciled.
fn chain_id(text: &str) -> anyhow::Result<String> {
    match Chain::parse(text) {
        Some(Chain::Wallet(network)) if network.family() != ChainFamily::Bitcoin => {
            bail!("chain {text}: Solana and Tron are not reconciled yet; remove it")
        }
        Some(chain) => Ok(chain.caip2()),
        None => bail!("`{text}` is not a chain; write eip155:ID for an EVM chain, or a network such as bitcoin"),
    }
}

fn repeated<T: Ord + Copy>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = BTreeSet::new();
    items.find(|item| !seen.insert(*item))
}

#[cfg(test)]
mod tests;
