//! `tally wrap create|rotate|disable|enable|destroy|cancel`: creates KEKs, and manages their numbered versions.

use super::show;
use crate::intents::{IntentStore, RequestArgs};
use std::time::{SystemTime, UNIX_EPOCH};
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, Progress, UsageError};
use tally_client::{Client, KekVersionInfo, RequestParams};
use tally_domain::time::parse_duration;
use tally_domain::{KekChange, KekNumber, KeyName, NodeName, UnixMillis};

/// `tally wrap create`
#[derive(Debug, clap::Args)]
pub struct Create {
    /// The name of the new KEK. It must differ from the name of every other key.
    name: KeyName,
    /// The home node, whose HSM holds the KEK. Defaults to the first responding node with a full HSM.
    #[arg(long, value_name = "NODE")]
    home: Option<NodeName>,
    #[command(flatten)]
    request: RequestArgs,
}

/// The arguments of a command that applies to a whole KEK.
#[derive(Debug, clap::Args)]
pub struct KekArgs {
    /// The name of the key-encryption key (KEK).
    name: KeyName,
    #[command(flatten)]
    request: RequestArgs,
}

/// The arguments of a command that applies to one KEK version.
#[derive(Debug, clap::Args)]
pub struct VersionArgs {
    /// The name of the key-encryption key (KEK).
    name: KeyName,
    /// The number of the KEK version.
    #[arg(long, value_name = "N", value_parser = number)]
    version: KekNumber,
    #[command(flatten)]
    request: RequestArgs,
}

/// `tally wrap destroy`
#[derive(Debug, clap::Args)]
pub struct Destroy {
    #[command(flatten)]
    of: VersionArgs,
    /// The delay before the destruction, such as 90s, 15m, 24h or 7d.
    ///
    /// The nodes accept 24h to 30d unless they are configured otherwise. During the delay, `tally wrap cancel` stops
    /// the destruction.
    #[arg(long, value_name = "DURATION", value_parser = span, default_value = "7d")]
    after: u32,
    /// Show the version that would be destroyed, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Confirm the destruction. Data that is wrapped only by this version can no longer be unwrapped afterwards.
    #[arg(long)]
    yes: bool,
}

impl Create {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let home = match self.home {
            Some(home) => home,
            None => client.default_home().await?,
        };
        let params = RequestParams::create_kek(self.name.clone(), home);
        let prepared = self.request.prepare(client, store, params)?;
        let progress = Progress::start(&format!("creating {}", self.name), None);
        let created = client.create_kek(&prepared.intent).await;
        drop(progress);
        Ok(show::render_created(&prepared.intent, &store.finish(&prepared, created)?))
    }
}

impl KekArgs {
    pub async fn run(self, client: &Client, store: &IntentStore, change: KekChange) -> anyhow::Result<CommandOutput> {
        apply_change(client, store, self.name, self.request, change).await
    }
}

impl VersionArgs {
    pub async fn run(
        self,
        client: &Client,
        store: &IntentStore,
        change: impl FnOnce(KekNumber) -> KekChange,
    ) -> anyhow::Result<CommandOutput> {
        apply_change(client, store, self.name, self.request, change(self.version)).await
    }
}

impl Destroy {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Self { of: VersionArgs { name, version, request }, after, dry_run, yes } = self;
        if dry_run {
            let versions = client.kek(&name).await?.versions;
            let found: Option<KekVersionInfo> = versions.into_iter().find(|v| v.number == version);
            let found = found.ok_or_else(|| UsageError(format!("{name} has no version {version}")))?;
            if !matches!(found.state.as_str(), "enabled" | "disabled") {
                return Err(UsageError(format!(
                    "version {version} of {name} is {}; only an enabled or disabled \
                     version can be scheduled for destruction",
                    found.state
                ))
                .into());
            }
            return Ok(show::destruction_plan(&name, &found, now().plus(u64::from(after) * 1_000)));
        }
        if !yes {
            let message = format!(
                "data wrapped by version {version} of {name} cannot be unwrapped after {}; \
                 preview with --dry-run, or confirm with --yes",
                utc(now().plus(u64::from(after) * 1_000))
            );
            return Err(UsageError(message).into());
        }
        apply_change(client, store, name, request, KekChange::Destroy(version, after)).await
    }
}

async fn apply_change(
    client: &Client,
    store: &IntentStore,
    name: KeyName,
    request: RequestArgs,
    change: KekChange,
) -> anyhow::Result<CommandOutput> {
    let params = RequestParams::change_kek(name.clone(), change);
    let prepared = request.prepare(client, store, params)?;
    let result = store.finish(&prepared, client.change_kek(&prepared.intent).await)?;
    Ok(show::render_changed(&name, &prepared.intent, &result))
}

/// Reads a version's number.
pub fn number(text: &str) -> Result<KekNumber, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("expected a positive integer; KEK versions are numbered from 1".into()),
        Ok(n) => Ok(KekNumber(n)),
    }
}

fn span(text: &str) -> Result<u32, String> {
    parse_duration(text).ok_or_else(|| "expected a duration such as 7d".into())
}

fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
