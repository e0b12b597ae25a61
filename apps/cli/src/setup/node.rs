//! `tally node init|enrolment|join|pin`: creates a node's configuration and keys, writes the enrolment file from which
//! the admins add the node to the roster, and sets the bundle that it starts with.

use super::hsm_access::{self, PIN_FILE, TRIAL_CONFIG};
use super::recovery::RecoveryArgs;
use super::{Address, OPERATOR_DIR, client, packaged, repeat};
use crate::cert::holder::{CONFIG, ENROLMENT_FILE, NodeToml, PROFILE, TlsIdentity, read_settings};
use crate::enrolment::{Enrolment, Entry};
use crate::hsm::doctor::{self, MODIFIABLE_KEYS_COST, SharesKeys};
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use tally_cli_support::authority::CertSubject;
use tally_cli_support::disk;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::pem;
use tally_cli_support::programs::{self, identity};
use tally_devtools::dev::softhsm;
use tally_domain::dsse::VerifyingKey;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::roster::{NodeRole, RosterNode};
use tally_domain::{ClientId, ClusterId, HsmLevel, NodeName, Tenant};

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
    /// certificate signing request and the enrolment file (card.toml) for the roster. Mount the node's disks first.
    /// You can repeat the command with the same options. It then replaces nothing, and does not allow a new store.
    ///
    /// Run it as the node's user. With the Debian package, run it as root: it also sets owners and the unit's paths.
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
    /// The directory of the node's node.toml. With the Debian package, defaults to /etc/tigertally.
    dir: Option<PathBuf>,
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
    /// Also create the operator's client NAME-operator in DIR/client, for this tenant.
    #[arg(long)]
    tenant: Option<Tenant>,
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
    /// The directory for the node's state. Defaults to `data` next to node.toml, or the package's /var/lib/tigertally.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The path of the HSM's PKCS#11 library.
    #[arg(long, required_unless_present = "softhsm")]
    module: Option<PathBuf>,
    /// For a trial, create a SoftHSM token and its PIN. SoftHSM keeps its keys in files.
    #[arg(long, conflicts_with_all = ["module", "serial", "pin_file", "env"])]
    softhsm: bool,
    /// The label of the PKCS#11 token.
    #[arg(long = "hsm-label", alias = "token", value_name = "LABEL", default_value = "tally")]
    token: String,
    /// The serial number of the PKCS#11 token, as shown by `tally hsm doctor`.
    ///
    /// Without this option, the command runs the tests of `tally hsm doctor` on the only token with the given label,
    /// and takes the serial number and the capability file from them.
    #[arg(long)]
    serial: Option<String>,
    /// A file with the HSM's user PIN, with mode 0400 or 0600. The PIN is tried only once.
    ///
    /// Defaults to DIR/pin. If that is missing, the command asks for the PIN and writes it there.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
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

struct PreparedHsm {
    verdict: String,
    /// `None` if the node already has an enrolment file.
    new_identity: Option<VerifyingKey>,
}

impl Setup {
    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(mut init) => init.run().await,
            Self::Join(join) => join.run(),
            Self::Enrolment(machine) => {
                let dir = packaged::dir_or_default(machine.dir.as_deref())?;
                machine.write_enrolment(&dir, machine.identity(&dir)?)?;
                super::report(&dir, true)
            }
            Self::Pin(pin) => pin.run(),
        }
    }
}

impl Init {
    async fn run(&mut self) -> anyhow::Result<CommandOutput> {
        let dir = &packaged::dir_or_default(self.machine.dir.as_deref())?;
        let is_packaged = packaged::is_node_dir(dir);
        if is_packaged && self.data_dir.is_none() {
            self.data_dir = Some(packaged::DATA_DIR.into());
        }
        if self.softhsm {
            self.env.push(("SOFTHSM2_CONF".into(), std::path::absolute(dir.join(TRIAL_CONFIG))?.display().to_string()));
        }
        let writable = self.data_dir.iter().chain(&self.recovery.backup_dir).filter(|_| is_packaged);
        let unit_settings: String = writable.map(|dir| packaged::writable_setting(dir)).collect::<Result<_, _>>()?;
        let operator = self.operator(dir)?;

        let mut created = Vec::new();
        let prepared = self.prepare_hsm(dir, &mut created).await;
        // The HSM is the most likely to fail. Remove the new files then, so that an option or the PIN can be corrected.
        let hsm = prepared.inspect_err(|_| created.iter().rev().for_each(|file| drop(std::fs::remove_file(file))))?;

        let mut changed = operator.map_or(Ok(false), |client| client.create("--name"))?;
        if let Some(identity) = hsm.new_identity {
            if !dir.join(TLS_KEY).exists() {
                pem::create_key(&dir.join(TLS_KEY))?;
            }
            if let Some(data_dir) = self.data_dir.as_ref().filter(|_| is_packaged) {
                packaged::prepare_service(data_dir, &unit_settings)?;
            }
            self.machine.write_enrolment(dir, identity)?;
            changed = true;
        }
        if let Some(backups) = self.recovery.backup_dir.as_ref().filter(|_| is_packaged) {
            changed |= packaged::own_backups(backups).context("cannot give the backup directory to the user tally")?;
        }
        self.report(dir, &hsm.verdict, changed)
    }

    fn operator(&self, dir: &Path) -> anyhow::Result<Option<client::Init>> {
        let Some(tenant) = self.tenant.clone() else { return Ok(None) };
        let id = ClientId::parse(&format!("{}-operator", self.name)).context("--name is too long for its client")?;
        Ok(Some(client::Init::new(dir.join(OPERATOR_DIR), self.cluster.clone(), tenant, id)))
    }

    async fn prepare_hsm(&self, dir: &Path, created: &mut Vec<PathBuf>) -> anyhow::Result<PreparedHsm> {
        let verdict = if dir.join(CONFIG).exists() {
            self.require_same_options(dir)?;
            "not tested again".into()
        } else {
            self.configure(dir, created).await?
        };
        // `tallyd --init` can allow a new store, so it never runs for a node that may have had one.
        let new_identity = if dir.join(ENROLMENT_FILE).exists() { None } else { Some(self.machine.identity(dir)?) };
        Ok(PreparedHsm { verdict, new_identity })
    }

    fn require_same_options(&self, dir: &Path) -> anyhow::Result<()> {
        let serial = self.serial.clone().or(setting(dir, "/hsm/token_serial")?).unwrap_or_default();
        let mut differences =
            repeat::differences(&dir.join(CONFIG), &self.config(dir, &serial)?, repeat::NODE_OPTIONS)?;
        let key = setting(dir, "/recovery/key")?.map(|file| tally_backup_dir::read_key(&dir.join(file))).transpose()?;
        differences.extend((key.map(|key| key.id()) != self.recovery.recovery_key_id).then_some("--recovery-key-id"));

        if !dir.join(ENROLMENT_FILE).exists() {
            let advice = "this node has joined a cluster, but has no enrolment file; `tally node enrolment` writes one";
            ensure!(read_settings::<NodeToml>(&dir.join(CONFIG))?.policy.is_none(), UsageError(advice.into()));
        } else if let Entry::Node(node) = Enrolment::read(&dir.join(ENROLMENT_FILE))?.entry {
            let has_operator = dir.join(OPERATOR_DIR).join(PROFILE).exists();
            differences.extend((node.address != self.machine.address.to_string()).then_some("--address"));
            differences.extend(((node.role == NodeRole::Witness) != self.machine.witness).then_some("--witness"));
            differences.extend((self.tenant.is_some() && !has_operator).then_some("--tenant"));
        }
        Ok(repeat::refuse(dir, &differences)?)
    }

    /// Writes the configuration, adds the new files to `created`, and returns the verdict on the HSM.
    async fn configure(&self, dir: &Path, created: &mut Vec<PathBuf>) -> anyhow::Result<String> {
        let recovery_key = self.recovery.read_key()?;
        let module = self.module.clone().map_or_else(softhsm::module, Ok)?;
        let pin_file = self.pin_file.clone().unwrap_or_else(|| dir.join(PIN_FILE));
        [TLS_KEY, "node.csr", PROFILE, ENROLMENT_FILE]
            .iter()
            .try_for_each(|name| disk::must_be_new(&dir.join(name)))?;
        if self.softhsm {
            disk::make_dir(dir)?;
            hsm_access::create_trial_token(dir, &self.token)?;
        } else if self.pin_file.is_none() && !pin_file.exists() {
            disk::make_dir(dir)?;
            hsm_access::ask_for_pin(&pin_file)?;
            created.push(pin_file.clone());
        }

        let mut files: Vec<_> = recovery_key.iter().map(|key| (RECOVERY_KEY, key.to_pem())).collect();
        let (serial, verdict) = match &self.serial {
            Some(serial) => (serial.clone(), "not tested, because --serial was given".into()),
            None => {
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
        files.push((CONFIG, self.config(dir, &serial)?));

        disk::make_dir(dir)?;
        for (name, text) in files {
            let file = dir.join(name);
            let is_new = !file.exists();
            super::create_once(&file, &text)?;
            created.extend(is_new.then_some(file));
        }
        Ok(verdict)
    }

    fn report(&self, dir: &Path, verdict: &str, changed: bool) -> anyhow::Result<CommandOutput> {
        let serial = setting(dir, "/hsm/token_serial")?.unwrap_or_default();
        let key_id = self.recovery.recovery_key_id.map(|id| id.to_string());
        let key_line = field("recovery key", key_id.as_deref().unwrap_or("none, so the node writes no backups"));
        let mut output = super::report(dir, changed)?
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
        Ok(output.with_members(json!({ "hsm_level": self.hsm_level })).next_steps(self.enrolment_steps(dir)?))
    }

    /// The labels of the operator's key pairs, or `None` at the full level.
    fn shares_keys(&self) -> Result<Option<SharesKeys>, UsageError> {
        match (self.hsm_level, self.identity_key.clone(), self.sealing_key.clone()) {
            (HsmLevel::Shares, identity, sealing) => Ok(Some(SharesKeys::or_default(identity, sealing))),
            (HsmLevel::Full, None, None) => Ok(None),
            (HsmLevel::Full, ..) => Err(UsageError("--identity-key and --sealing-key need --hsm-level shares".into())),
        }
    }

    fn enrolment_steps(&self, dir: &Path) -> anyhow::Result<Vec<NextStep>> {
        let issue = match self.tenant {
            Some(_) if !self.replace => return Ok(super::later_rounds(dir)),
            Some(_) => NextStep::new(Actor::Authority, "issue the certificates for the enrolment file")
                .command("tally cert issue --authority CA_DIR --out CERTS_DIR --enrolments CARDS_DIR"),
            None => TlsIdentity::open(dir)?.issue_step().1,
        };
        let name = &self.name;
        let file = shell_quote(&dir.join(ENROLMENT_FILE));
        if !self.replace {
            let action = "confirm both keys with the operator, and write the first bundle; for an existing cluster, \
                 use `tally policy nodes` instead";
            let enrol = format!("tally policy enrol POLICY_DIR {file} OTHER_ENROLMENT_FILES --admin NAME=KEY");
            return Ok(vec![issue, NextStep::new(Actor::Admin, action).command(enrol)]);
        }
        let role = if self.machine.witness { ",witness" } else { "" };
        Ok(vec![
            issue,
            NextStep::new(
                Actor::OtherOperators,
                format!("get both keys directly from the operator of {name}, and consent"),
            )
            .command(super::join::peer_tallyd_command(&format!("--accept-node {name}=IDENTITY,TLS_SPKI_SHA256{role}"))),
            NextStep::new(Actor::Admin, "write the bundle that replaces the node")
                .command(format!("tally policy nodes replace-{name} {file} --fetch")),
        ])
    }

    fn config(&self, dir: &Path, serial: &str) -> anyhow::Result<String> {
        let Self { cluster, name, .. } = self;
        let Address { host, port } = &self.machine.address;
        let default_ip = if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        let listen = self.listen.unwrap_or(SocketAddr::new(host.parse().unwrap_or(default_ip.into()), *port));
        let data_dir = self.data_dir.as_deref().map_or(Ok("data".into()), absolute)?;
        let module = absolute(&self.module.clone().map_or_else(softhsm::module, Ok)?)?;
        let pin_file = absolute(self.pin_file.as_ref().unwrap_or(&dir.join(PIN_FILE)))?;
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
    fn identity(&self, dir: &Path) -> anyhow::Result<VerifyingKey> {
        identity(&programs::find("tallyd", "--tallyd", self.tallyd.as_deref())?, &dir.join(CONFIG))
    }

    fn write_enrolment(&self, dir: &Path, identity: VerifyingKey) -> anyhow::Result<()> {
        let config: NodeToml = read_settings(&dir.join(CONFIG))?;
        let role = if self.witness { NodeRole::Witness } else { NodeRole::Signer };
        let key = pem::read_key(&dir.join(config.tls.key))?;
        let subject = CertSubject::Node(config.name.clone(), vec![self.address.host.clone()]);
        let node = RosterNode {
            address: self.address.to_string(),
            tls_spki_sha256: pem::spki_sha256(&key),
            ..RosterNode::voter(config.name, role, identity)
        };
        super::write_enrolment(dir, &Enrolment { cluster: config.cluster, entry: Entry::Node(node) }, &subject, &key)
    }
}

/// The text at a JSON pointer in `node.toml`.
fn setting(dir: &Path, pointer: &str) -> anyhow::Result<Option<String>> {
    let config: Value = read_settings(&dir.join(CONFIG))?;
    Ok(config.pointer(pointer).and_then(Value::as_str).map(str::to_owned))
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
