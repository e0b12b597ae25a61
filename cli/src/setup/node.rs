//! `tally node init|card|pin`

use super::Address;
use crate::card::{Card, Entry};
use crate::cert::holder::{CONFIG, NodeToml, settings};
use crate::cert::pem;
use crate::disk::{self, Mode};
use crate::output::Shown;
use crate::programs;
use anyhow::{Context as _, bail};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use tally_domain::dsse::VerifyingKey;
use tally_domain::roster::{NodeRole, RosterNode};
use tally_domain::{ClusterId, NodeName};

const TLS_KEY: &str = "node.key";

/// The commands of `tally node` that need no cluster.
#[derive(Debug, clap::Subcommand)]
pub enum Setup {
    /// Make a node's configuration, its identity on the token, a TLS key, a certificate request and its card for the roster.
    /// Run it on the node's machine, as the node's user, or as root for the Debian package. Overwrites nothing.
    Init(Box<Init>),
    /// Write the card of a node that is there, with the keys that it uses.
    Card(Machine),
    /// Have a new node begin with a signed bundle that names it.
    Pin(super::pin::Pin),
}

/// What a card needs beside the node's files.
#[derive(Debug, clap::Args)]
pub struct Machine {
    /// The directory of its node.toml.
    dir: PathBuf,
    /// Where the other nodes call it.
    #[arg(long, value_name = "HOST:PORT")]
    address: Address,
    /// It votes, and holds no shares.
    #[arg(long)]
    witness: bool,
    /// The node program; without it the one beside this program, or on the PATH.
    #[arg(long, value_name = "PATH")]
    tallyd: Option<PathBuf>,
}

/// `tally node init`
#[derive(Debug, clap::Args)]
pub struct Init {
    /// The cluster's name.
    #[arg(long)]
    cluster: ClusterId,
    /// Its name in the roster.
    #[arg(long)]
    name: NodeName,
    #[command(flatten)]
    machine: Machine,
    /// Where it listens; without it at --address, or for a host name at that port of every IPv4 address.
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Where it keeps its state; without it in `data` beside node.toml.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The PKCS#11 library.
    #[arg(long)]
    module: PathBuf,
    /// The token's label.
    #[arg(long, value_name = "LABEL")]
    token: String,
    /// The token's serial number, as the first line of `tally hsm doctor` has it.
    #[arg(long)]
    serial: String,
    /// A file with the user PIN, of mode 0400 or 0600. The PIN is tried once.
    #[arg(long, value_name = "FILE")]
    pin_file: PathBuf,
    /// The file of `tally hsm doctor --out`.
    #[arg(long, value_name = "FILE")]
    token_profile: Option<PathBuf>,
    /// A variable for the module, such as SOFTHSM2_CONF=FILE; may be given more than once.
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<(String, String)>,
}

impl Setup {
    /// Runs it.
    pub fn run(self) -> anyhow::Result<Shown> {
        match self {
            Self::Init(init) => init.run(),
            Self::Card(machine) => machine.card(machine.identity()?),
            Self::Pin(pin) => pin.run(),
        }
    }
}

impl Init {
    fn run(&self) -> anyhow::Result<Shown> {
        let (dir, text) = (&self.machine.dir, self.config()?);
        super::prepare(dir, &[TLS_KEY, "node.csr"])?;
        disk::create(&dir.join(CONFIG), text, Mode::Public)?;
        // The token is the likeliest to fail. Leave nothing in the way of the corrected command.
        let identity = self.machine.identity().inspect_err(|_| drop(std::fs::remove_file(dir.join(CONFIG))))?;
        pem::create_key(&dir.join(TLS_KEY))?;
        self.machine.card(identity)?;
        super::first_request(dir)
    }

    fn config(&self) -> anyhow::Result<String> {
        let (Self { cluster, name, .. }, Address { host, port }) = (self, &self.machine.address);
        let by_name = if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        let listen = self.listen.unwrap_or(SocketAddr::new(host.parse().unwrap_or(by_name.into()), *port));
        let data_dir = self.data_dir.as_deref().map_or(Ok("data".into()), absolute)?;
        let (module, pin_file) = (absolute(&self.module)?, absolute(&self.pin_file)?);
        let [label, serial] = [&self.token, &self.serial].map(|text| toml::Value::from(text.as_str()));
        let mut text = format!(
            "cluster = \"{cluster}\"\nname = \"{name}\"\nlisten = \"{listen}\"\ndata_dir = {data_dir}\n\n\
             [tls]\nca = \"ca.pem\"\ncert = \"node.pem\"\nkey = \"{TLS_KEY}\"\n\n\
             [hsm]\nmodule = {module}\ntoken_label = {label}\ntoken_serial = {serial}\npin_file = {pin_file}\n"
        );
        if let Some(profile) = &self.token_profile {
            text += &format!("profile = {}\n", absolute(profile)?);
        }
        let mut env = toml::Table::new();
        for (name, value) in &self.env {
            // A path was typed from here, and the node would read it from its own directory.
            let is_path = Path::new(value).exists();
            env.insert(name.clone(), if is_path { absolute(Path::new(value))? } else { value.as_str().into() });
        }
        if !env.is_empty() {
            text += &format!("env = {}\n", toml::Value::Table(env));
        }
        Ok(text)
    }
}

impl Machine {
    fn identity(&self) -> anyhow::Result<VerifyingKey> {
        identity(&programs::find("tallyd", "--tallyd", self.tallyd.as_deref())?, &self.dir.join(CONFIG))
    }

    fn card(&self, identity: VerifyingKey) -> anyhow::Result<Shown> {
        let config: NodeToml = settings(&self.dir.join(CONFIG))?;
        let role = if self.witness { NodeRole::Witness } else { NodeRole::Signer };
        let node = RosterNode {
            address: self.address.to_string(),
            tls_spki_sha256: pem::spki_sha256(&pem::read_key(&self.dir.join(config.tls.key))?),
            ..RosterNode::voter(config.name, role, identity)
        };
        super::write_card(&self.dir, &Card { cluster: config.cluster, entry: Entry::Node(node) })
    }
}

/// Has the node program make its identity key on the token, unless that has one.
pub fn identity(tallyd: &Path, config: &Path) -> anyhow::Result<VerifyingKey> {
    #[derive(serde::Deserialize)]
    struct Answer {
        identity: String,
    }
    let run = Command::new(tallyd).arg("--config").arg(config).arg("--init").output();
    let output = run.with_context(|| format!("cannot run {}", tallyd.display()))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        bail!("{} --init failed for {}: {}", tallyd.display(), config.display(), why.trim());
    }
    let what = || format!("{} --init printed no identity", tallyd.display());
    let answer: Answer = serde_json::from_slice(&output.stdout).with_context(what)?;
    VerifyingKey::parse(&answer.identity).with_context(what)
}

fn absolute(path: &Path) -> anyhow::Result<toml::Value> {
    let whole = std::path::absolute(path).context("cannot tell the current directory")?;
    Ok(whole.to_str().with_context(|| format!("{} is not UTF-8, which TOML needs", whole.display()))?.into())
}

fn variable(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    parts.map(|(name, value)| (name.into(), value.into())).ok_or("write NAME=VALUE")
}
