//! `tally node init|enrolment|join|pin`: creates a node's configuration and keys, writes the enrolment file from which
//! the admins add the node to the roster, and sets the bundle that it starts with.

use super::Address;
use super::recovery::RecoveryArgs;
use crate::cert::holder::{CONFIG, ENROLMENT_FILE, NodeToml, read_settings};
use crate::enrolment::{Enrolment, Entry};
use crate::hsm::doctor::{self, MODIFIABLE_KEYS_COST, SharesKeys};
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::pem;
use tally_cli_support::programs::{self, identity};
use tally_domain::dsse::VerifyingKey;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::roster::{NodeRole, RosterNode};
use tally_domain::{ClusterId, HsmLevel, NodeName};

const TLS_KEY: &str = "node.key";
const CAPABILITY_FILE: &str = "hsm-profile.toml";
const RECOVERY_KEY: &str = "node-recovery-key.pem";

/// A small device takes most of a second for one operation, and does one at a time.
const SHARES_TIMEOUT: &str = "10s";

/// The commands of `tally node` that need no cluster.
#[derive(Debug, clap::Subcommand)]
pub enum Setup {
    /// Create the configuration and keys of a new node.
    ///
    /// The command tests the HSM, and creates the identity key in it. It writes the configuration, a TLS key, a
    /// certificate signing request and the enrolment file (card.toml) for the roster. Existing files are never
    /// overwritten. Mount the node's data disk first.
    ///
    /// Run it on the node's machine as the node's user, or as root if you use the Debian package.
    Init(Box<Init>),
    /// Write the enrolment file (card.toml) of an existing node, with its current public keys.
    #[command(alias = "card")]
    Enrolment(Machine),
    /// Install a new node's certificate, set the bundle that it starts with, and check its configuration.
    ///
    /// The command combines `tally cert install`, `tally node pin` and `tallyd --check-config`. If one of them fails,
    /// correct the fault and run the command again.
    Join(super::join::Join),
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
    /// The serial number of the PKCS#11 token, as shown by `tally hsm doctor`.
    ///
    /// Without this option, the command runs the tests of `tally hsm doctor` on the only token with the given label,
    /// and takes the serial number and the capability file from them.
    #[arg(long)]
    serial: Option<String>,
    /// A file with the HSM's user PIN, with mode 0400 or 0600. The PIN is tried only once.
    #[arg(long, value_name = "FILE")]
    pin_file: PathBuf,
    /// The HSM's capability file, as written by `tally hsm doctor --out`.
    #[arg(long = "hsm-profile", alias = "token-profile", value_name = "FILE")]
    token_profile: Option<PathBuf>,
    /// `full`, or `shares` for a small device with two key pairs that you have created, which cannot erase old shares.
    #[arg(long, value_name = "LEVEL", default_value = "full")]
    hsm_level: HsmLevel,
    /// At the level `shares`, the label of the P-256 key pair. Defaults to tally-identity.
    #[arg(long, value_name = "LABEL")]
    identity_key: Option<String>,
    /// At the level `shares`, the label of the RSA key pair. Defaults to tally-sealing-1.
    #[arg(long, value_name = "LABEL")]
    sealing_key: Option<String>,
    /// Allow keys whose attributes anybody with the PIN can change, as AWS CloudHSM may require.
    #[arg(long)]
    modifiable_keys: bool,
    /// An environment variable for the PKCS#11 library, such as SOFTHSM2_CONF=FILE. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<(String, String)>,
    #[command(flatten)]
    recovery: RecoveryArgs,
    /// Print the next steps for replacing a lost node of a running cluster, instead of those for a new cluster.
    #[arg(long)]
    replace: bool,
}

impl Setup {
    /// Runs the command.
    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(init) => init.run().await,
            Self::Join(join) => join.run(),
            Self::Enrolment(machine) => machine.write_enrolment(machine.identity()?),
            Self::Pin(pin) => pin.run(),
        }
    }
}

impl Init {
    async fn run(&self) -> anyhow::Result<CommandOutput> {
        let dir = &self.machine.dir;
        let recovery_key = self.recovery.read_key()?;
        super::must_be_unused(dir, &[TLS_KEY, "node.csr"])?;
        let mut files: Vec<_> = recovery_key.iter().map(|key| (RECOVERY_KEY, key.to_pem())).collect();
        let (serial, verdict) = match &self.serial {
            Some(serial) => (serial.clone(), "not tested, because --serial was given".into()),
            None => {
                let module = self.module.clone();
                let pin_file = self.pin_file.clone();
                let profile = self.token_profile.clone();
                let hsm = doctor::require_usable(
                    module,
                    self.token.clone(),
                    pin_file,
                    profile,
                    self.shares_keys()?,
                    &self.env,
                )
                .await?;
                ensure!(
                    self.modifiable_keys || !hsm.needs_modifiable_keys,
                    "this HSM needs --modifiable-keys: {MODIFIABLE_KEYS_COST}"
                );
                let capability = hsm.capability.filter(|_| self.token_profile.is_none());
                files.extend(capability.map(|text| (CAPABILITY_FILE, text)));
                (hsm.serial, hsm.verdict)
            }
        };
        files.push((CONFIG, self.config(&serial)?));
        files.iter().try_for_each(|(name, _)| disk::must_be_new(&dir.join(name)))?;
        disk::make_dir(dir)?;
        files.iter().try_for_each(|(name, text)| disk::create(&dir.join(name), text, Mode::Public))?;
        // The HSM step is the most likely to fail. Remove these files then, so that the command can be run again.
        let remove_files = || files.iter().for_each(|(name, _)| drop(std::fs::remove_file(dir.join(name))));
        let identity = self.machine.identity().inspect_err(|_| remove_files())?;
        pem::create_key(&dir.join(TLS_KEY))?;
        self.machine.write_enrolment(identity)?;
        let key_id = recovery_key.map(|key| key.id().to_string());
        let key_line = field("recovery key", key_id.as_deref().unwrap_or("none, so the node writes no backups"));
        let mut output = super::write_first_csr(dir)?
            .with_part(
                "hsm_serial",
                CommandOutput::success(field("HSM", format!("{serial}; {verdict}")), json!(serial)),
            )
            .with_part("recovery_key", CommandOutput::success(key_line, json!(key_id)));
        let data_dir = self.data_dir.clone().unwrap_or_else(|| dir.join("data"));
        if let Some(warning) = self.recovery.file_system_warning(&data_dir) {
            output = output.with_part("warning", CommandOutput::success(format!("WARNING: {warning}"), json!(warning)));
        }
        if self.hsm_level == HsmLevel::Shares {
            let loss = format!("{} cannot be a home node, and {}", self.name, HsmLevel::CANNOT_ERASE);
            output = output.with_part("hsm_warning", CommandOutput::success(format!("WARNING: {loss}"), json!(loss)));
        }
        Ok(output.with_members(json!({ "hsm_level": self.hsm_level })).next_steps(self.enrolment_steps()))
    }

    /// The labels of the operator's key pairs, or `None` at the full level.
    fn shares_keys(&self) -> Result<Option<SharesKeys>, UsageError> {
        match (self.hsm_level, self.identity_key.clone(), self.sealing_key.clone()) {
            (HsmLevel::Shares, identity, sealing) => Ok(Some(SharesKeys::or_default(identity, sealing))),
            (HsmLevel::Full, None, None) => Ok(None),
            (HsmLevel::Full, ..) => Err(UsageError("--identity-key and --sealing-key need --hsm-level shares".into())),
        }
    }

    fn enrolment_steps(&self) -> Vec<NextStep> {
        let name = &self.name;
        let file = shell_quote(&self.machine.dir.join(ENROLMENT_FILE));
        if !self.replace {
            let action = "confirm both keys with the operator, and write the first bundle; for an existing cluster, \
                 use `tally policy nodes` instead";
            let enrol = format!("tally policy enrol POLICY_DIR {file} OTHER_ENROLMENT_FILES --admin NAME=KEY");
            return vec![NextStep::new(Actor::Admin, action).command(enrol)];
        }
        let role = if self.machine.witness { ",witness" } else { "" };
        vec![
            NextStep::new(
                Actor::OtherOperators,
                format!("get both keys directly from the operator of {name}, and consent"),
            )
            .command(format!("tallyd --config node.toml --accept-node {name}=IDENTITY,TLS_SPKI_SHA256{role}")),
            NextStep::new(Actor::Admin, "write the bundle that replaces the node")
                .command(format!("tally policy nodes replace-{name} {file} --fetch")),
        ]
    }

    fn config(&self, serial: &str) -> anyhow::Result<String> {
        let Self { cluster, name, .. } = self;
        let Address { host, port } = &self.machine.address;
        let default_ip = if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        let listen = self.listen.unwrap_or(SocketAddr::new(host.parse().unwrap_or(default_ip.into()), *port));
        let data_dir = self.data_dir.as_deref().map_or(Ok("data".into()), absolute)?;
        let module = absolute(&self.module)?;
        let pin_file = absolute(&self.pin_file)?;
        let [label, serial] = [self.token.as_str(), serial].map(toml::Value::from);
        let mut text = format!(
            "cluster = \"{cluster}\"\nname = \"{name}\"\nlisten = \"{listen}\"\ndata_dir = {data_dir}\n\n\
             [tls]\nca = \"ca.pem\"\ncert = \"node.pem\"\nkey = \"{TLS_KEY}\"\n\n\
             [hsm]\nmodule = {module}\ntoken_label = {label}\ntoken_serial = {serial}\npin_file = {pin_file}\n"
        );
        if let Some(keys) = self.shares_keys()? {
            let [identity, sealing] = [keys.identity_key, keys.sealing_key].map(toml::Value::from);
            text += &format!("level = \"shares\"\nidentity_key = {identity}\nsealing_key = {sealing}\n");
            text += &format!("timeout = \"{SHARES_TIMEOUT}\"\n");
        }
        if self.modifiable_keys {
            text += "modifiable_keys = true\n";
        }
        if let Some(profile) = &self.token_profile {
            text += &format!("profile = {}\n", absolute(profile)?);
        } else if self.serial.is_none() && self.hsm_level == HsmLevel::Full {
            text += &format!("profile = \"{CAPABILITY_FILE}\"\n");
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
        if let Some(backup_dir) = &self.recovery.backup_dir {
            text += &format!("\n[recovery]\nkey = \"{RECOVERY_KEY}\"\nbackup_dir = {}\n", absolute(backup_dir)?);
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
