//! `tally dev up`: runs all nodes until told to stop.

use super::behaviour::{Provider, WATCHED_KEY};
use super::cluster::Cluster;
use super::{console, local, pids};
use anyhow::Context as _;
use serde_json::json;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, Printer, Progress};
use tally_cli_support::profile;
use tally_client::{Client, Exit};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The interval between checks for exited nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `tally dev up`
#[derive(Debug, clap::Args)]
pub struct Up {
    /// The directory of the cluster, as created by `tally dev init`.
    #[arg(long)]
    dir: PathBuf,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long)]
    tallyd: Option<PathBuf>,
    /// Shorten the time lock of permissive policy changes, for example to 5s, as `tally service add` needs.
    ///
    /// This sets `delay_max` in every node.toml, so it also applies to later starts.
    #[arg(long, value_name = "DURATION", value_parser = tally_cli_support::input::span)]
    time_lock: Option<u64>,
    /// Also run the risk provider `behaviour` for the key `watched`, and print its alerts.
    #[arg(long)]
    risk_provider: bool,
}

impl Up {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let mut cluster = Cluster::open(&self.dir, self.tallyd.as_deref())?;
        pids::ensure_down(&self.dir)?;
        let client = profile::client(&self.dir.join(profile::DEFAULT))?;
        ensure_ports_free(&client)?;
        self.time_lock.into_iter().try_for_each(|ms| local::set_time_lock(&self.dir, ms))?;
        let mut stop = StopSignal::listen()?;
        cluster.start_all()?;
        let starting = Progress::start("starting", None);
        tokio::select! {
            ready = cluster.wait_ready(&client) => ready?,
            () = stop.requested() => return Ok(CommandOutput::empty(Exit::Done)),
        }
        let provider = if self.risk_provider { Some(Provider::start(cluster.dir()).await?) } else { None };
        drop(starting);
        out.print_line(&hints(&self.dir, &client, Keys::Unknown));
        let endpoints: Vec<_> = client.endpoints().collect();
        out.document(&json!({ "endpoints": endpoints, "dir": self.dir, "console": console::first_url(&self.dir) }));
        let exit = tokio::select! {
            exit = watch(&mut cluster, &mut stop, out) => exit,
            Err(error) = print_alerts(provider, out) => Err(error),
        };
        cluster.stop_all().await?;
        // `dev replace` may have started nodes too.
        let _ = pids::down(&self.dir).await?;
        out.print_line("stopped");
        exit.map(CommandOutput::empty)
    }
}

/// Prints the alerts of the provider, if there is one, until it fails.
async fn print_alerts(provider: Option<Provider>, out: Printer) -> anyhow::Result<()> {
    let Some(mut provider) = provider else { return Ok(()) };
    out.print_line(&format!(
        "To sign with the key {WATCHED_KEY}, add: --risk-provider {}",
        shlex::try_quote(&provider.ask)?
    ));
    loop {
        let alert = provider.next_alert().await?;
        out.print_line(&format!("alert {}: {}", alert.verdict, alert.reason));
    }
}

/// Refuses if another program listens where a node is to listen.
fn ensure_ports_free(client: &Client) -> anyhow::Result<()> {
    for address in client.endpoints().filter_map(|endpoint| endpoint.strip_prefix("https://")) {
        if let Err(e) = TcpListener::bind(address)
            && e.kind() == std::io::ErrorKind::AddrInUse
        {
            anyhow::bail!(
                "another program listens at {address}; stop it, or make a cluster on free ports: \
                 tally dev init --base-port 0 --dir NEW"
            );
        }
    }
    Ok(())
}

/// Reports nodes that exit, until all have exited or a stop signal arrives.
pub(super) async fn watch(cluster: &mut Cluster, stop: &mut StopSignal, out: Printer) -> anyhow::Result<Exit> {
    loop {
        tokio::select! {
            () = stop.requested() => return Ok(Exit::Done),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        for (name, status) in cluster.exited()? {
            out.print_line(&format!("{name} stopped ({status}); see {name}/tallyd.log"));
        }
        if cluster.is_down() && pids::ensure_down(cluster.dir()).is_ok() {
            return Ok(Exit::Unavailable);
        }
    }
}

/// A listener for Ctrl-C and SIGTERM, active from the moment it is created.
pub struct StopSignal {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignal {
    /// Starts listening. From then on, neither signal terminates the process by itself.
    pub fn listen() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context("cannot wait for signals");
        Ok(Self { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    /// Waits for either signal.
    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Which keys a cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// The cluster may have no keys yet.
    Unknown,
    /// The cluster has the demo's keys, and its logs have been exported.
    FromDemo,
}

/// Returns the nodes' addresses and some commands to try.
pub fn hints(dir: &Path, client: &Client, keys: Keys) -> String {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let quoted_path = |name: &str| shell_quote(&dir.join(name));
    let mut lines: Vec<_> =
        client.endpoints().enumerate().map(|(i, e)| format!("node-{} listens at {e}", i + 1)).collect();
    lines.extend(console::first_url(&dir).map(|url| format!("The console of node-1 is at {url}")));
    lines.extend([
        "Try in another terminal:".to_owned(),
        format!("  export TALLY_PROFILE={}", quoted_path(profile::DEFAULT)),
    ]);
    lines.push("  tally node status".into());
    if keys == Keys::Unknown {
        lines.push("  tally key create hot --scheme ecdsa-secp256k1 --threshold 2".into());
        lines.push("  tally key create fast --scheme ed25519 --threshold 2".into());
    }
    lines.extend([
        format!("  tally sign hot --evm-tx {}", quoted_path("examples/usdc-250.json")),
        format!("  tally sign hot --evm-tx {} --valid-for 1h", quoted_path("examples/usdc-2500.json")),
        format!("  tally approvals; tally approve ID --key {}", quoted_path("client/people/alice.key")),
        format!("  tally sign hot --evm-tx {}", quoted_path("examples/usdc-5000.json")),
        "  echo hello | tally sign fast --message -".into(),
        "  tally request list".into(),
        format!("  tally audit export --out {}", quoted_path("exported")),
        format!("  tally audit verify {} --bundle {} --verbose", quoted_path("exported"), quoted_path("policy.bundle")),
    ]);
    lines.join("\n")
}
