//! `tally wrap create|rotate|disable|enable|destroy|cancel`

use super::show;
use crate::input;
use crate::intents::Kept;
use crate::output::{Progress, Shown, Usage};
use crate::words::utc;
use std::time::{SystemTime, UNIX_EPOCH};
use tally_client::{Client, KekVersionInfo, Order};
use tally_domain::time::parse_span;
use tally_domain::{KekChange, KekNumber, KeyName, NodeName, RequestId, UnixMillis};

/// `tally wrap create`
#[derive(Debug, clap::Args)]
pub struct Create {
    /// The name of the new KEK. It must differ from the name of every other key.
    name: KeyName,
    /// The home node, whose HSM holds the KEK. Defaults to the first node that responds.
    #[arg(long, value_name = "NODE")]
    home: Option<NodeName>,
    #[command(flatten)]
    request: Request,
}

/// How a request is named and noted.
#[derive(Debug, clap::Args)]
struct Request {
    /// The request ID (idempotency key), as 32 hex digits. Defaults to a new ID.
    ///
    /// Retries work as described in `tally sign --help`.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

/// A change of a KEK as a whole.
#[derive(Debug, clap::Args)]
pub struct OfKek {
    /// The name of the key-encryption key (KEK).
    name: KeyName,
    #[command(flatten)]
    request: Request,
}

/// A change of one version.
#[derive(Debug, clap::Args)]
pub struct OfVersion {
    /// The name of the key-encryption key (KEK).
    name: KeyName,
    /// The number of the KEK version.
    #[arg(long, value_name = "N", value_parser = number)]
    version: KekNumber,
    #[command(flatten)]
    request: Request,
}

/// `tally wrap destroy`
#[derive(Debug, clap::Args)]
pub struct Destroy {
    #[command(flatten)]
    of: OfVersion,
    /// The delay before the destruction, such as 90s, 15m, 24h or 7d.
    ///
    /// The nodes accept 24h to 30d unless they are configured otherwise. During the delay, `tally wrap cancel` stops
    /// the destruction.
    #[arg(long, value_name = "SPAN", value_parser = span, default_value = "7d")]
    after: u32,
    /// Show the version that would be destroyed, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Confirm the destruction. Data that is wrapped only by this version can no longer be unwrapped afterwards.
    #[arg(long)]
    yes: bool,
}

impl Create {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept) -> anyhow::Result<Shown> {
        let home = match self.home {
            Some(home) => home,
            None => client.node().await?.node,
        };
        let order = Order::create_kek(self.name.clone(), home).note(&self.request.note);
        let asked = kept.seal(client, order, self.request.request_id)?;
        let progress = Progress::start(&format!("creating {}", self.name), None);
        let created = client.create_kek(&asked.intent).await;
        drop(progress);
        Ok(show::created(&asked.intent, &kept.settle(&asked, created)?))
    }
}

impl OfKek {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept, change: KekChange) -> anyhow::Result<Shown> {
        changed(client, kept, self.name, self.request, change).await
    }
}

impl OfVersion {
    /// Runs the command.
    pub async fn run(
        self,
        client: &Client,
        kept: &Kept,
        change: impl FnOnce(KekNumber) -> KekChange,
    ) -> anyhow::Result<Shown> {
        changed(client, kept, self.name, self.request, change(self.version)).await
    }
}

impl Destroy {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept) -> anyhow::Result<Shown> {
        let Self { of: OfVersion { name, version, request }, after, dry_run, yes } = self;
        if dry_run {
            let versions = client.kek(&name).await?.versions;
            let found: Option<KekVersionInfo> = versions.into_iter().find(|v| v.number == version);
            let found = found.ok_or_else(|| Usage(format!("{name} has no version {version}")))?;
            if !matches!(found.state.as_str(), "enabled" | "disabled") {
                return Err(Usage(format!("version {version} of {name} is {}", found.state)).into());
            }
            return Ok(show::planned(&name, &found, now().plus(u64::from(after) * 1_000)));
        }
        if !yes {
            let what = format!(
                "data wrapped by version {version} of {name} cannot be unwrapped after {}; \
                 preview with --dry-run, or confirm with --yes",
                utc(now().plus(u64::from(after) * 1_000))
            );
            return Err(Usage(what).into());
        }
        changed(client, kept, name, request, KekChange::Destroy(version, after)).await
    }
}

async fn changed(
    client: &Client,
    kept: &Kept,
    name: KeyName,
    request: Request,
    change: KekChange,
) -> anyhow::Result<Shown> {
    let order = Order::change_kek(name.clone(), change).note(&request.note);
    let asked = kept.seal(client, order, request.request_id)?;
    let changed = kept.settle(&asked, client.change_kek(&asked.intent).await)?;
    Ok(show::changed(&name, &asked.intent, &changed))
}

/// Reads a version's number.
pub fn number(text: &str) -> Result<KekNumber, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("versions are numbered from 1".into()),
        Ok(n) => Ok(KekNumber(n)),
    }
}

fn span(text: &str) -> Result<u32, String> {
    parse_span(text).ok_or_else(|| "expected a duration such as 7d".into())
}

fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
