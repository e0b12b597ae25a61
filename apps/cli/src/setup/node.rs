//! `tally node init|enrolment|pin`: creates a node's configuration and keys, writes the enrolment file from which the
//! admins add the node to the roster, and sets the bundle that it starts with.

use super::Address;
use crate::cert::holder::{CONFIG, NodeToml, read_settings};
use crate::enrolment::{Enrolment, Entry};
use anyhow::Context as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::CommandOutput;
use tally_cli_support::pem;
use tally_cli_support::programs::{self, identity};
use tally_domain::dsse::VerifyingKey;
use tally_domain::roster::{NodeRole, RosterNode};
use tally_domain::{ClusterId, NodeName};

const TLS_KEY: &str = "node.key";

/// The commands of `tally node` that need no cluster.
#[derive(Debug, clap::Subcommand)]
pub enum Setup {
    /// Create the configuration and keys of a new node.
    ///
    /// The command creates the identity key in the HSM. It writes the configuration, a TLS key, a certificate signing
    /// request and the enrolment file (card.toml) for the roster. Existing files are never overwritten.
    ///
    /// Run it on the node's machine as the node's user, or as root if you use the Debian package.
    Init(Box<Init>),
    /// Write the enrolment file (card.toml) of an existing node, with its current public keys.
    #[command(alias = "card")]
    Enrolment(Machine),
    /// Set the signed bundle that a new node starts with. The bundle's roster must list the node.
    Pin(super::pin::Pin),
}

/// The arguments that an enrolment file needs in addition to the node's own files.
#[derive(Debug, clap::Args)]
pub struct Machine {
    /// The directory of the node's node.toml.
    dir: PathBuf,
    /// The address at which the other nodes reach this node.
    #[arg(long, value_name = "HOST:PORT")]
    address: Address,
    /// Enrol the node as a witness, which votes but holds no shares.
    #[arg(long)]
    witness: bool,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long, value_name = "PATH")]
    tallyd: Option<PathBuf>,
}

/// `tally node init`
#[derive(Debug, clap::Args)]
pub struct Init {
    /// The name of the cluster.
    #[arg(long)]
    cluster: ClusterId,
    /// The name of the node in the roster.
    #[arg(long)]
    name: NodeName,
    #[command(flatten)]
    machine: Machine,
    /// The address to listen on. Defaults to --address.
    ///
    /// If --address has a host name, the default is its port on all IPv4 addresses.
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// The directory in which the node stores its state. Defaults to `data` next to node.toml.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The path of the HSM's PKCS#11 library.
    #[arg(long)]
    module: PathBuf,
    /// The label of the PKCS#11 token.
    #[arg(long = "hsm-label", alias = "token", value_name = "LABEL")]
    token: String,
    /// The serial number of the PKCS#11 token, as shown in the first line of `tally hsm doctor`.
    #[arg(long)]
    serial: String,
    /// A file with the HSM's user PIN, with mode 0400 or 0600. The PIN is tried only once.
    #[arg(long, value_name = "FILE")]
    pin_file: PathBuf,
    /// The HSM's capability file, as written by `tally hsm doctor --out`.
    #[arg(long = "hsm-profile", alias = "token-profile", value_name = "FILE")]
    token_profile: Option<PathBuf>,
    /// An environment variable for the PKCS#11 library, such as SOFTHSM2_CONF=FILE. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<(String, String)>,
}

impl Setup {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(init) => init.run(),
            Self::Enrolment(machine) => machine.write_enrolment(machine.identity()?),
            Self::Pin(pin) => pin.run(),
        }
    }
}

impl Init {
    fn run(&self) -> anyhow::Result<CommandOutput> {
        let (dir, text) = (&self.machine.dir, self.config()?);
        super::prepare_dir(dir, &[TLS_KEY, "node.csr"])?;
        disk::create(&dir.join(CONFIG), text, Mode::Public)?;
        // The HSM step is the most likely to fail. Remove the configuration then, so that the command can be run again.
        let identity = self.machine.identity().inspect_err(|_| drop(std::fs::remove_file(dir.join(CONFIG))))?;
        pem::create_key(&dir.join(TLS_KEY))?;
        self.machine.write_enrolment(identity)?;
        super::write_first_csr(dir)
    }

    fn config(&self) -> anyhow::Result<String> {
        let (Self { cluster, name, .. }, Address { host, port }) = (self, &self.machine.address);
        let default_ip = if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        let listen = self.listen.unwrap_or(SocketAddr::new(host.parse().unwrap_or(default_ip.into()), *port));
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
            // The path is relative to the current directory, but the node would resolve it against a different
            // directory.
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

    fn write_enrolment(&self, identity: VerifyingKey) -> anyhow::Result<CommandOutput> {
        let config: NodeToml = read_settings(&self.dir.join(CONFIG))?;
        let role = if self.witness { NodeRole::Witness } else { NodeRole::Signer };
        let node = RosterNode {
            address: self.address.to_string(),
            tls_spki_sha256: pem::spki_sha256(&pem::read_key(&self.dir.join(config.tls.key))?),
            ..RosterNode::voter(config.name, role, identity)
        };
        super::write_enrolment(&self.dir, &Enrolment { cluster: config.cluster, entry: Entry::Node(node) })
    }
}

fn absolute(path: &Path) -> anyhow::Result<toml::Value> {
    let full_path = std::path::absolute(path).context("cannot determine the current directory")?;
    Ok(full_path
        .to_str()
        .with_context(|| format!("the path {} is not valid UTF-8, which TOML requires", full_path.display()))?
        .into())
}

fn variable(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    parts.map(|(name, value)| (name.into(), value.into())).ok_or("write NAME=VALUE")
}
