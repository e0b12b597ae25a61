//! The sender's configuration file. docs/integrate/sending.md describes each setting.

use crate::payment::parse_amount;
use anyhow::{Context as _, anyhow, ensure};
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_chain_rpc::EndpointConfig;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_client::Profile;
use tally_domain::time::parse_duration_ms;
use tally_domain::{DerivationPath, KeyName, text};

/// The EVM counts every native coin in units of 10^-18.
pub(crate) const NATIVE_DECIMALS: u8 = 18;

/// The longest approval window that a rule can have. No other duration needs to be longer.
const DURATION_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Nobody approves in less time, and an intent must last through its retries.
const APPROVAL_TIME_MIN: Duration = Duration::from_secs(10);

/// Each payment that needs approval may be tried at every path.
const APPROVAL_PATHS_MAX: usize = 64;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    profile: PathBuf,
    state: PathBuf,
    key: KeyName,
    chain: String,
    rpc: Vec<EndpointConfig>,
    max_fee: toml::Value,
    path: Option<String>,
    #[serde(default)]
    approval_paths: Vec<String>,
    approval_time: Option<String>,
    confirmations: Option<u64>,
    bump_after: Option<String>,
    interval: Option<String>,
}

pub(crate) struct Config {
    pub(crate) profile: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) key: KeyName,
    pub(crate) chain_id: u64,
    pub(crate) rpc: Vec<EndpointConfig>,
    /// The most that one transaction may cost, in wei.
    pub(crate) max_fee: u128,
    /// Paths are in their canonical spelling, so that they can be compared as text.
    pub(crate) path: String,
    pub(crate) approval_paths: Vec<String>,
    pub(crate) approval_time: Duration,
    /// `None` uses the block tag `finalized`.
    pub(crate) confirmations: Option<u64>,
    pub(crate) bump_after: Duration,
    pub(crate) interval: Duration,
}

impl Config {
    /// Reads the file. The paths in it are relative to its directory.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let parsed = Self::parse(&input::text(path)?);
        let mut config = parsed.map_err(|error| UsageError(format!("{}: {error:#}", path.display())))?;
        let folder = path.parent().unwrap_or(Path::new(""));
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
            rpc: file.rpc,
            max_fee: parse_amount(max_fee, NATIVE_DECIMALS).map_err(|cause| anyhow!("`max_fee` {cause}"))?,
            path: path("path", file.path.as_deref().unwrap_or("m"))?,
            approval_paths: file.approval_paths.iter().map(|p| path("approval_paths", p)).collect::<Result<_, _>>()?,
            approval_time: duration("approval_time", file.approval_time.as_deref().unwrap_or("1d"))?,
            confirmations: file.confirmations,
            bump_after: duration("bump_after", file.bump_after.as_deref().unwrap_or("1m"))?,
            interval: duration("interval", file.interval.as_deref().unwrap_or("2s"))?,
        };
        ensure!(config.state.file_name().is_some(), "`state` must name a file, such as \"send.db\"");
        ensure!(config.confirmations != Some(0), "`confirmations` must be at least 1");
        ensure!(config.approval_time >= APPROVAL_TIME_MIN, "`approval_time` must be at least 10s");
        ensure!(config.approval_paths.len() <= APPROVAL_PATHS_MAX, "`approval_paths` can have at most 64 paths");
        ensure!(
            !config.approval_paths.contains(&config.path),
            "`approval_paths` must not include `path`, because a pending approval would block all other payments"
        );
        Ok(config)
    }

    /// What an outbox belongs to. Its nonces and request IDs mean nothing to another key or chain.
    pub(crate) fn identity(&self, profile: &Profile) -> String {
        format!("key {} on {} (cluster {}, tenant {})", self.key, self.chain(), profile.cluster, profile.tenant)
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
