//! `tally dev shop`: runs the example shop, with everything that it needs, until told to stop.
//!
//! The shop has a cluster of its own, whose first bundle has its clients, rules and routes. No time lock applies to it.

mod setup;

use super::cluster::Cluster;
use super::ports::find_free_ports;
use super::server::Server;
use super::up::{self, StopSignal};
use super::{cards, pids};
use anyhow::{Context as _, ensure};
use futures_util::future::select_all;
use setup::{DOMAIN, Ports};
use std::fs::{File, TryLockError};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use tally_cli_support::output::{CommandOutput, Printer, Progress, UsageError, field};
use tally_cli_support::{disk, input, profile, programs};
use tally_client::Exit;
use tokio::process::Command;

const DEFAULT_PORT: u16 = 8300;

/// The record of a shop's ports. It is written last, so it also shows that the directory is complete.
const PORTS_FILE: &str = "ports.toml";

/// `tally dev shop`
#[derive(Debug, clap::Args)]
pub struct Shop {
    /// The directory of the shop and its cluster. The first run creates it, and later runs keep its cards and orders.
    #[arg(long, default_value = "my-shop")]
    dir: PathBuf,
    /// The shop's port on 127.0.0.1, or 0 to pick free ports. Defaults to 8300.
    ///
    /// The collector, the agent and the test processor use the next four ports. The first run fixes all ports.
    #[arg(long)]
    port: Option<u16>,
    /// Do not start the example shop, so that your own can listen on its port.
    #[arg(long)]
    no_example: bool,
}

impl Shop {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let collector = programs::find("tally-collect", "", None)?;
        ensure_python().await?;
        let _lock = lock(&self.dir)?;
        let starting = Progress::start("starting", None);
        let ports = if self.dir.join(PORTS_FILE).exists() { self.reopen()? } else { self.create()? };
        let mut cluster = Cluster::open(&self.dir, None)?;
        let mut stop = StopSignal::listen()?;
        let mut servers = tokio::select! {
            servers = self.start(&mut cluster, &collector, &ports) => servers?,
            () = stop.requested() => return Ok(CommandOutput::empty(Exit::Done)),
        };
        drop(starting);
        self.announce(cluster.dir(), &ports, out);
        let exit = tokio::select! {
            exit = up::watch(&mut cluster, &mut stop, out) => exit,
            (error, ..) = select_all(servers.iter_mut().map(|server| Box::pin(server.exited()))) => Err(error),
        };
        drop(servers);
        cluster.stop_all().await?;
        out.print_line("stopped");
        exit.map(CommandOutput::empty)
    }

    fn create(&self) -> anyhow::Result<Ports> {
        let advice = "has files, but no complete shop; the shop needs a cluster of its own, so give a new --dir";
        ensure!(self.dir.read_dir()?.next().is_none(), UsageError(format!("{} {advice}", self.dir.display())));
        let numbers = match self.port.unwrap_or(DEFAULT_PORT) {
            0 => find_free_ports(Ports::COUNT)?,
            first => (first..=u16::MAX).take(Ports::COUNT).collect(),
        };
        let &[shop, collector, agent, processor, processor_pages] = numbers.as_slice() else {
            return Err(UsageError("--port is too high".into()).into());
        };
        let ports = Ports { shop, collector, agent, processor, processor_pages };
        // The nodes pick free ports meanwhile, and must not get these.
        let _reserved = self.reserve(&ports, "pick free ports with --port 0")?;
        setup::create(&self.dir, &ports)?;
        disk::replace(&self.dir.join(PORTS_FILE), toml::to_string(&ports)?)?;
        Ok(ports)
    }

    fn reopen(&self) -> anyhow::Result<Ports> {
        let path = self.dir.join(PORTS_FILE);
        let ports: Ports = toml::from_str(&input::text(&path)?).with_context(|| format!("{PORTS_FILE} is invalid"))?;
        ensure!(
            self.port.is_none_or(|port| port == 0 || port == ports.shop),
            UsageError(format!("this shop's routes fix its port at {}; omit --port, or give a new --dir", ports.shop))
        );
        pids::ensure_down(&self.dir)?;
        self.reserve(&ports, "make another shop with --port 0 --dir NEW")?;
        Ok(ports)
    }

    /// Binds the ports of the servers that this command will start.
    fn reserve(&self, ports: &Ports, advice: &str) -> anyhow::Result<Vec<TcpListener>> {
        let bind = |port: u16| {
            TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                .with_context(|| format!("cannot listen at 127.0.0.1:{port}; free that port, or {advice}"))
        };
        let example = (!self.no_example).then_some(ports.shop);
        let others = [ports.collector, ports.agent, ports.processor, ports.processor_pages];
        example.into_iter().chain(others).map(bind).collect()
    }

    async fn start(&self, cluster: &mut Cluster, collector: &Path, ports: &Ports) -> anyhow::Result<Vec<Server>> {
        let operator = profile::client(&self.dir.join(profile::DEFAULT))?;
        cluster.ends_with_parent = true;
        cluster.start_all()?;
        cluster.wait_ready(&operator).await?;
        if !operator.domains().await?.iter().any(|info| info.name.as_str() == DOMAIN && info.state != "pending") {
            cards::create_domain(&operator, DOMAIN).await?;
        }
        let dir = cluster.dir();
        let mut agent = Command::new(std::env::current_exe()?);
        agent.args(["agent", "--config"]).arg(dir.join(setup::AGENT_CONFIG));
        let mut processor = python(dir, "example/test_processor.py");
        processor.args(["--port", &ports.processor.to_string(), "--pages-port", &ports.processor_pages.to_string()]);
        processor.args(["--cert", "processor/tls.pem", "--key", "processor/tls.key", "--secret-file", setup::API_KEY]);
        // A directory keeps the example that it was created with. That of 0.4.0 does not know these options.
        if dir.join(setup::WEBHOOK_SECRET).exists() {
            let url = format!("{}/webhooks", ports.shop_url());
            processor.args(["--webhook-url", &url, "--webhook-secret-file", setup::WEBHOOK_SECRET]);
        }
        let mut servers = vec![
            cards::start_collector(collector, dir, ports.collector).await?,
            Server::start("agent", &mut agent, ports.agent, dir.join("agent.log")).await?,
            Server::start("test processor", &mut processor, ports.processor_pages, dir.join("processor.log")).await?,
        ];
        if !self.no_example {
            let mut shop = python(dir, "example/shop.py");
            servers.push(Server::start("shop", shop.arg(setup::SHOP_CONFIG), ports.shop, dir.join("shop.log")).await?);
        }
        Ok(servers)
    }

    fn announce(&self, dir: &Path, ports: &Ports, out: Printer) {
        let headline = if self.no_example { "Start your shop at" } else { "The shop is at" };
        let charges_url = format!("http://127.0.0.1:{}/charges", ports.processor_pages);
        let lines = [
            format!("{headline} {}", ports.shop_url()),
            field("test cards", "4242 4242 4242 4242 pays, 4000 0000 0000 3220 has a challenge"),
            field("charges", &charges_url),
            field("settings", self.dir.join(setup::SHOP_CONFIG).display()),
        ];
        out.print_line(&lines.join("\n"));
        out.document(&serde_json::json!({
            "shop_url": ports.shop_url(),
            "form_url": ports.form_url(),
            "charges_url": charges_url,
            "settings": dir.join(setup::SHOP_CONFIG),
        }));
    }
}

/// Creates the directory if needed, and keeps a second command out of it until the result is dropped.
fn lock(dir: &Path) -> anyhow::Result<File> {
    disk::make_dir(dir)?;
    let file = File::open(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    let is_taken = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    ensure!(!is_taken, UsageError(format!("`tally dev shop` is already running in {}; stop it first", dir.display())));
    Ok(file)
}

async fn ensure_python() -> anyhow::Result<()> {
    let probe = Command::new("python3").args(["-c", "import sys; sys.exit(sys.version_info < (3, 9))"]).output().await;
    let missing = "the shop needs `python3` on the PATH, in version 3.9 or later: run `apt-get install python3`";
    ensure!(probe.is_ok_and(|output| output.status.success()), UsageError(missing.into()));
    Ok(())
}

fn python(dir: &Path, script: &str) -> Command {
    let mut command = Command::new("python3");
    command.arg(script).current_dir(dir);
    command
}
