//! The sender's configuration file. docs/integrate/sending.md describes each setting.

use crate::fees::PLAIN_GAS;
use crate::payment::parse_amount;
use anyhow::{Context as _, anyhow, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_chain_rpc::{EndpointConfig, Quorum};
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_client::Profile;
use tally_domain::time::parse_duration_ms;
use tally_domain::{DerivationPath, KeyName, text};

/// The EVM counts every native coin in units of 10^-18.
pub(crate) const NATIVE_DECIMALS: u8 = 18;

const GWEI_DECIMALS: u8 = 9;

/// The longest approval window that a rule can have. No other duration needs to be longer.
const DURATION_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Nobody approves in less time, and an intent must last through its retries.
const APPROVAL_TIME_MIN: Duration = Duration::from_secs(10);

/// Each payment that needs approval may be tried at every path.
const APPROVAL_PATHS_MAX: usize = 64;

/// Checks that are costly, and whose answers seldom change, are repeated after this many intervals.
const SLOW_INTERVALS: u32 = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    profile: PathBuf,
    state: PathBuf,
    key: KeyName,
    chain: String,
    rpc: Vec<EndpointConfig>,
    quorum: Option<usize>,
    max_fee: toml::Value,
    min_tip: Option<toml::Value>,
    path: Option<String>,
    #[serde(default)]
    approval_paths: Vec<String>,
    approval_time: Option<String>,
    #[serde(default)]
    fund_approvals: bool,
    #[serde(default)]
    risk_providers: Vec<String>,
    confirmations: Option<u64>,
    bump_after: Option<String>,
    interval: Option<String>,
    monitor_listen: Option<SocketAddr>,
    sweep: Option<SweepTable>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SweepTable {
    thresholds: BTreeMap<String, String>,
    max_gas_price: toml::Value,
    to: Option<String>,
    every: Option<String>,
}

pub(crate) struct Sweep {
    /// By symbol. Only the active bundle gives them their units.
    pub(crate) thresholds: BTreeMap<String, String>,
    /// In wei.
    pub(crate) max_gas_price: u128,
    pub(crate) to: String,
    pub(crate) every: Duration,
}

impl SweepTable {
    fn read(self, main_path: Option<&str>) -> anyhow::Result<Sweep> {
        Ok(Sweep {
            thresholds: self.thresholds,
            max_gas_price: gwei("max_gas_price", &self.max_gas_price)?,
            to: path("to", self.to.as_deref().or(main_path).unwrap_or("m"))?,
            every: duration("every", self.every.as_deref().unwrap_or("10m"))?,
        })
    }
}

pub(crate) struct Config {
    pub(crate) profile: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) key: KeyName,
    pub(crate) chain_id: u64,
    pub(crate) rpc: Vec<EndpointConfig>,
    pub(crate) quorum: Quorum,
    /// The most that one transaction may cost, in wei.
    pub(crate) max_fee: u128,
    /// In wei. Some endpoints suggest less than they accept, and approved payments and sweeps cannot raise much later.
    pub(crate) min_tip: u128,
    /// Paths are in their canonical spelling, so that they can be compared as text.
    pub(crate) path: String,
    pub(crate) approval_paths: Vec<String>,
    pub(crate) approval_time: Duration,
    pub(crate) fund_approvals: bool,
    /// Shell commands, which run in `folder`. They may contain credentials.
    pub(crate) risk_providers: Vec<String>,
    pub(crate) folder: PathBuf,
    /// `None` uses the block tag `finalized`.
    pub(crate) confirmations: Option<u64>,
    pub(crate) bump_after: Duration,
    pub(crate) interval: Duration,
    pub(crate) monitor_listen: Option<SocketAddr>,
    pub(crate) sweep: Option<Sweep>,
}

impl Config {
    /// Reads the file. The paths in it are relative to its directory.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let parsed = Self::parse(&input::text(path)?);
        let mut config = parsed.map_err(|error| UsageError(format!("{}: {error:#}", path.display())))?;
        let folder = path.parent().unwrap_or(Path::new(""));
        config.folder.push(folder);
        config.profile = folder.join(&config.profile);
        config.state = folder.join(&config.state);
        config.rpc.iter_mut().for_each(|endpoint| endpoint.resolve(folder));
        Ok(config)
    }

    pub(crate) fn parse(toml: &str) -> anyhow::Result<Self> {
        let file: File = toml::from_str(toml).map_err(|error| {
            let lookalike = error.span().and_then(|span| text::describe_lookalike(toml, span.start));
            // The parser quotes the line, and in some messages the value. Either may be a URL with an API key.
            let quoted = error.message().split_once('"').zip(error.message().rsplit_once('"'));
            let cause = quoted.map_or(error.message().into(), |((start, _), (_, end))| format!("{start}\"...\"{end}"));
            let before = error.span().and_then(|span| toml.get(..span.start)).unwrap_or_default();
            let line = before.matches('\n').count() + 1;
            anyhow!(lookalike.unwrap_or_else(|| format!("line {line}: {cause}")))
        })?;
        let chain_id = file.chain.strip_prefix("eip155:").and_then(|id| id.parse().ok());
        let chain_id = chain_id.filter(|id| *id != 0 && file.chain == format!("eip155:{id}"));
        let max_fee = file.max_fee.as_str().context("write `max_fee` in quotes, such as \"0.01\"")?;
        let config = Self {
            profile: file.profile,
            state: file.state,
            key: file.key,
            chain_id: chain_id.context("`chain` must be an EVM chain, such as \"eip155:1\"")?,
            quorum: Quorum::new(file.quorum, file.rpc.len())?,
            rpc: file.rpc,
            max_fee: parse_amount(max_fee, NATIVE_DECIMALS).map_err(|cause| anyhow!("`max_fee` {cause}"))?,
            min_tip: file.min_tip.map_or(Ok(0), |tip| gwei("min_tip", &tip))?,
            path: path("path", file.path.as_deref().unwrap_or("m"))?,
            approval_paths: file.approval_paths.iter().map(|p| path("approval_paths", p)).collect::<Result<_, _>>()?,
            approval_time: duration("approval_time", file.approval_time.as_deref().unwrap_or("1d"))?,
            fund_approvals: file.fund_approvals,
            risk_providers: file.risk_providers,
            folder: ".".into(),
            confirmations: file.confirmations,
            bump_after: duration("bump_after", file.bump_after.as_deref().unwrap_or("1m"))?,
            interval: duration("interval", file.interval.as_deref().unwrap_or("2s"))?,
            monitor_listen: file.monitor_listen,
            sweep: file.sweep.map(|table| table.read(file.path.as_deref())).transpose()?,
        };
        ensure!(
            config.min_tip <= config.max_fee / u128::from(PLAIN_GAS),
            "`min_tip` is in gwei, and alone makes every transaction cost more than `max_fee`"
        );
        ensure!(config.state.file_name().is_some(), "`state` must name a file, such as \"send.db\"");
        ensure!(config.confirmations != Some(0), "`confirmations` must be at least 1");
        ensure!(!config.fund_approvals || !config.approval_paths.is_empty(), "`fund_approvals` needs `approval_paths`");
        ensure!(config.approval_time >= APPROVAL_TIME_MIN, "`approval_time` must be at least 10s");
        ensure!(config.approval_paths.len() <= APPROVAL_PATHS_MAX, "`approval_paths` can have at most 64 paths");
        ensure!(
            !config.approval_paths.contains(&config.path),
            "`approval_paths` must not include `path`, because a pending approval would block all other payments"
        );
        Ok(config)
    }

    /// Whether this is `path` or an approval path.
    pub(crate) fn names(&self, path: &str) -> bool {
        self.path == path || self.approval_paths.iter().any(|named| named == path)
    }

    pub(crate) fn slow_interval(&self) -> Duration {
        self.interval * SLOW_INTERVALS
    }

    /// What an outbox belongs to. Its nonces and request IDs mean nothing to another key or chain.
    pub(crate) fn identity(&self, profile: &Profile) -> String {
        format!("key {} on {} (cluster {}, tenant {})", self.key, self.chain(), profile.cluster, profile.tenant)
    }

    pub(crate) fn sweep(&self) -> Result<&Sweep, UsageError> {
        let advice = "sweeping is off; add `[sweep]` with `thresholds` and `max_gas_price` to the configuration";
        self.sweep.as_ref().ok_or_else(|| UsageError(advice.into()))
    }

    /// The chain's CAIP-2 name.
    pub(crate) fn chain(&self) -> String {
        format!("eip155:{}", self.chain_id)
    }
}

fn path(setting: &str, text: &str) -> anyhow::Result<String> {
    DerivationPath::parse(text).map(|path| path.to_string()).map_err(|cause| anyhow!("`{setting}`: {cause}"))
}

/// Also reads milliseconds, because some chains make several blocks in a second.
fn duration(setting: &str, text: &str) -> anyhow::Result<Duration> {
    let ms = text.strip_suffix("ms").map_or_else(|| parse_duration_ms(text), |digits| digits.parse().ok());
    let duration = ms.map(Duration::from_millis).filter(|duration| !duration.is_zero() && *duration <= DURATION_MAX);
    duration.with_context(|| format!("`{setting}` must be a duration from 1ms to 7d, such as \"500ms\" or \"5m\""))
}

/// Reads a price, and returns it in wei.
fn gwei(setting: &str, value: &toml::Value) -> anyhow::Result<u128> {
    let price = value.as_str().with_context(|| format!("write `{setting}` in gwei and in quotes, such as \"30\""))?;
    parse_amount(price, GWEI_DECIMALS).map_err(|cause| anyhow!("`{setting}` {cause}"))
}
