//! Reads the node's configuration file, `node.toml`. Unknown fields are refused; relative paths are relative to the
//! file.

mod address;
pub mod archive;
mod console;
mod credentials;
pub(crate) mod file;
pub mod load;
mod origin;
mod parse_error;
mod policy;
mod processor;
mod recovery;
mod rpc;
mod signing;
mod store;
mod telemetry;
mod tpm;

pub use archive::Archive;
pub use console::Console;
pub use load::Load;
pub use origin::Domain;
pub use policy::Policy;
pub use processor::{AuthMethod, Processor};
pub use recovery::Recovery;
pub use rpc::{Account, Rpc};
pub use signing::Signing;
pub use store::Store;
pub use tally_channel::sinks::config::{self as sink, Sink, SinkKind, TlsVerify};
pub use telemetry::{Metrics, Traces};
pub use tpm::Tpm;

use anyhow::{Context as _, bail};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tally_domain::kek::{DESTROY_DELAY_MAX_MS, DESTROY_DELAY_MIN_MS};
use tally_domain::next_step::is_packaged;
use tally_domain::time::parse_duration;
use tally_domain::{ClusterId, HsmLevel, NodeName};
use tally_hsm_adapter::{PinSource, WORKERS_MAX};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Target of spans that go to traces only, not to the log.
pub const TRACE: &str = "tally_trace";

/// `node.toml`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The name of the cluster that the node belongs to.
    pub cluster: ClusterId,
    /// This node's name in the roster.
    pub name: NodeName,
    /// `production` (the default) or `development`. Production mode rejects settings that are only for development.
    #[serde(default)]
    pub mode: Mode,
    /// The IP address and port to listen on.
    #[serde(deserialize_with = "address::read")]
    pub listen: std::net::SocketAddr,
    /// The directory in which the node stores its state.
    pub data_dir: PathBuf,
    /// The operator's domain name, which becomes the start of the log's origin in proofs and at log witnesses. By
    /// default, the origin has no domain name. After a change, register the log with its log witnesses again.
    #[serde(default)]
    pub origin_domain: Option<Domain>,
    /// The database that this node's replicas share. Without this section, the node is a single process with a SQLite
    /// file.
    #[serde(default)]
    pub store: Option<Store>,
    /// The node's initial signed policy bundle.
    #[serde(default)]
    pub policy: Option<Policy>,
    /// The directory of an unsigned policy bundle, used instead of `policy`. For development only.
    #[serde(default)]
    pub bundle_dir: Option<PathBuf>,
    /// The TLS certificates and private key.
    pub tls: Tls,
    /// The node's HSM.
    pub hsm: Hsm,
    /// The command for a TPM quote, which the node logs at each start under edition 4. Without this section, it logs
    /// none.
    #[serde(default)]
    pub tpm: Option<Tpm>,
    /// Backup settings. Without this section, the node writes no backups.
    #[serde(default)]
    pub recovery: Option<Recovery>,
    /// The archive of the audit log, and the retention. Without this section, the whole log stays on the node only.
    #[serde(default)]
    pub archive: Option<Archive>,
    /// Presignature settings.
    #[serde(default)]
    pub signing: Signing,
    /// How much work the node takes on at once.
    #[serde(default)]
    pub load: Load,
    /// The format and level of the diagnostic log.
    #[serde(default)]
    pub log: Log,
    /// Settings for key-encryption keys (KEKs).
    #[serde(default)]
    pub wrap: Wrap,
    /// The Prometheus metrics endpoint. It is disabled without this section.
    #[serde(default)]
    pub metrics: Option<Metrics>,
    /// Trace export over OTLP. It is disabled without this section.
    #[serde(default)]
    pub traces: Option<Traces>,
    /// The JSON-RPC endpoint. It is disabled without this section.
    #[serde(default)]
    pub rpc: Option<Rpc>,
    /// The web console. It is disabled without this section.
    #[serde(default)]
    pub console: Option<Console>,
    /// The sinks to which the node sends events, at most 16.
    #[serde(default, rename = "sink")]
    pub sinks: Vec<Sink>,
    /// The payment processors to which the node forwards cards, at most 16.
    #[serde(default, rename = "processor")]
    pub processors: Vec<Processor>,
    /// The path of the configuration file. A reload reads the sinks and processors from it again.
    #[serde(skip)]
    pub file: PathBuf,
}

/// Settings for key-encryption keys (KEKs).
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wrap {
    /// The minimum delay before a KEK version is destroyed. The default is `24h`, and the maximum is `30d`.
    #[serde(default)]
    pub destroy_delay_min: MinDestroyDelay,
}

/// A duration such as `24h`, at most 30 days.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct MinDestroyDelay {
    /// In milliseconds.
    pub ms: u64,
}

impl Default for MinDestroyDelay {
    fn default() -> Self {
        Self { ms: DESTROY_DELAY_MIN_MS }
    }
}

impl TryFrom<String> for MinDestroyDelay {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let ms =
            parse_duration(&text).map(|seconds| u64::from(seconds) * 1_000).filter(|ms| *ms <= DESTROY_DELAY_MAX_MS);
        ms.map(|ms| Self { ms })
            .ok_or("`destroy_delay_min` must be a duration of at most 30 days, such as \"24h\" or \"7d\"")
    }
}

/// Whether a node permits settings for development.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Rejects settings that are only for development or debugging, such as a PKCS#11 module that records the calls
    /// that it forwards.
    #[default]
    Production,
    /// Permits development settings, as in a cluster created by `tally dev`.
    Development,
}

/// The TLS certificates and private key, as PEM files.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The PEM file of the certificate authority for all nodes and clients.
    pub ca: PathBuf,
    /// The PEM file with this node's certificate chain.
    pub cert: PathBuf,
    /// The PEM file with this node's private key.
    pub key: PathBuf,
}

/// The node's HSM.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hsm {
    /// The path of the PKCS#11 module.
    pub module: PathBuf,
    /// The label of the HSM's PKCS#11 token.
    pub token_label: String,
    /// The serial number of the PKCS#11 token. The label and the serial number must both match.
    pub token_serial: String,
    /// A file with the user PIN, readable only by its owner. Set exactly one of `pin_file`, `pin_fd` and
    /// `pin_credential`.
    #[serde(default)]
    pub pin_file: Option<PathBuf>,
    /// The number of an open file descriptor from which to read the user PIN.
    #[serde(default)]
    pub pin_fd: Option<u32>,
    /// The name of the systemd credential that contains the user PIN.
    #[serde(default)]
    pub pin_credential: Option<String>,
    /// `full` (the default), or `shares` for a small device, which needs edition 5. At that level, the node cannot
    /// erase old shares or be a home node. To change the level, replace the node.
    #[serde(default)]
    pub level: HsmLevel,
    /// At the level `shares`, the label of the P-256 key pair. The default is `tally-identity`.
    pub identity_key: Option<String>,
    /// At the level `shares`, the label of the RSA key pair. The default is `tally-sealing-1`.
    pub sealing_key: Option<String>,
    /// Allows keys whose attributes anybody with the PIN can change, as AWS CloudHSM may require. Defaults to `false`.
    #[serde(default)]
    pub modifiable_keys: bool,
    /// The node's standby HSM, which wraps and unwraps while the primary HSM is failing.
    #[serde(default)]
    pub standby: Option<Standby>,
    /// The number of worker sessions with the HSM, from 1 to 64. The default is 2.
    #[serde(default = "default_workers")]
    pub workers: u32,
    /// The timeout for one HSM operation, from `1s` to `60s`. The default is `2s`.
    #[serde(default)]
    pub timeout: Timeout,
    /// `process` (the default) runs the module in a separate `hsmd` process. `thread` runs it in the node's process.
    #[serde(default)]
    pub isolation: Isolation,
    /// The HSM's capability file, written by `tally hsm doctor`. By default, the node uses its built-in profile for
    /// that kind of HSM.
    #[serde(default)]
    pub profile: Option<PathBuf>,
    /// Environment variables for the module, such as `SOFTHSM2_CONF`. Values that are relative paths are made absolute.
    #[serde(default)]
    pub env: BTreeMap<String, PathBuf>,
}

/// A duration of 1 to 60 seconds. The maximum is three times the failover timeout of a Luna client (`ReceiveTimeout`).
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct Timeout(pub std::time::Duration);

impl Default for Timeout {
    /// Two seconds are ample: a software HSM takes microseconds, and a network HSM takes milliseconds.
    fn default() -> Self {
        Self(std::time::Duration::from_secs(2))
    }
}

impl TryFrom<String> for Timeout {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let seconds = parse_duration(&text).filter(|seconds| (1..=60).contains(seconds));
        seconds
            .map(|s| Self(std::time::Duration::from_secs(s.into())))
            .ok_or("`timeout` under [hsm] must be from \"1s\" to \"60s\"")
    }
}

/// Where the PKCS#11 module runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Isolation {
    /// In the node's own process.
    Thread,
    /// In a process of its own, `hsmd`, which must be installed beside `tallyd`.
    #[default]
    Process,
}

/// The node's standby HSM. It gets as many workers as the primary HSM.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Standby {
    /// The path of the standby's PKCS#11 module.
    pub module: PathBuf,
    /// The label of the standby's PKCS#11 token.
    pub token_label: String,
    /// The serial number of the PKCS#11 token. The label and the serial number must both match.
    pub token_serial: String,
    /// A file with the standby's user PIN, readable only by its owner. Set exactly one of `pin_file`, `pin_fd` and
    /// `pin_credential`.
    #[serde(default)]
    pub pin_file: Option<PathBuf>,
    /// The number of an open file descriptor from which to read the user PIN. It must differ from the primary HSM's.
    #[serde(default)]
    pub pin_fd: Option<u32>,
    /// The name of the systemd credential that contains the standby's user PIN.
    #[serde(default)]
    pub pin_credential: Option<String>,
    /// The standby's capability file, written by `tally hsm doctor`. By default, the node uses its built-in profile for
    /// that kind of HSM.
    #[serde(default)]
    pub profile: Option<PathBuf>,
    /// Allows modifiable keys in the standby. The default is `false`, whatever the primary HSM's setting is.
    #[serde(default)]
    pub modifiable_keys: bool,
    /// Environment variables for the standby's module. By default, it gets those of the primary HSM.
    #[serde(default)]
    pub env: Option<BTreeMap<String, PathBuf>>,
}

impl Hsm {
    /// Returns the source of the PIN.
    ///
    /// # Errors
    /// When there is not exactly one source.
    pub fn pin(&self) -> anyhow::Result<PinSource> {
        pin_source("[hsm]", self.pin_file.as_ref(), self.pin_fd, self.pin_credential.as_ref())
    }

    /// Whether either HSM may have modifiable keys.
    pub fn allows_modifiable_keys(&self) -> bool {
        self.modifiable_keys || self.standby.as_ref().is_some_and(|standby| standby.modifiable_keys)
    }

    fn check_level(&self) -> anyhow::Result<()> {
        match self.level {
            HsmLevel::Full if self.identity_key.is_some() || self.sealing_key.is_some() => {
                bail!("[hsm] `identity_key` and `sealing_key` need `level = \"shares\"`")
            }
            HsmLevel::Shares if self.standby.is_some() => bail!("a standby needs the full level: remove [hsm.standby]"),
            HsmLevel::Shares if self.modifiable_keys => bail!("[hsm] `modifiable_keys` needs the full level"),
            HsmLevel::Full | HsmLevel::Shares => Ok(()),
        }
    }

    fn check(&self) -> anyhow::Result<()> {
        self.check_level()?;
        let pin = self.pin()?;
        if !(1..=WORKERS_MAX).contains(&self.workers) {
            bail!("[hsm] `workers` is {}, but an HSM must have 1 to {WORKERS_MAX} workers", self.workers);
        }
        let Some(standby) = &self.standby else { return Ok(()) };
        if standby.pin()? == pin && matches!(pin, PinSource::Descriptor(_)) {
            bail!(
                "[hsm] and [hsm.standby] have the same `pin_fd`: a file descriptor can only be read once, so each \
                 needs its own"
            );
        }
        if self.isolation == Isolation::Thread && standby.env.as_ref().is_some_and(|env| *env != self.env) {
            bail!(
                "[hsm.standby] sets a different `env`, but `isolation` is \"thread\", so both PKCS#11 modules share \
                 the environment of the node's process. Set `isolation = \"process\"`, or remove `env` from \
                 [hsm.standby]"
            );
        }
        Ok(())
    }
}

impl Standby {
    /// Returns the source of the PIN.
    ///
    /// # Errors
    /// When there is not exactly one source.
    pub fn pin(&self) -> anyhow::Result<PinSource> {
        pin_source("[hsm.standby]", self.pin_file.as_ref(), self.pin_fd, self.pin_credential.as_ref())
    }
}

fn pin_source(
    section: &str,
    file: Option<&PathBuf>,
    descriptor: Option<u32>,
    credential: Option<&String>,
) -> anyhow::Result<PinSource> {
    match (file, descriptor, credential) {
        (Some(path), None, None) => Ok(PinSource::File(path.clone())),
        (None, Some(number), None) => Ok(PinSource::Descriptor(number)),
        (None, None, Some(name)) => Ok(PinSource::Credential(name.clone())),
        _ => bail!("{section} needs exactly one of `pin_file`, `pin_fd` and `pin_credential`"),
    }
}

/// A software HSM gains nothing from more threads than cores. A network HSM needs a higher `workers` setting.
fn default_workers() -> u32 {
    2
}

/// The format and level of the diagnostic log.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Log {
    /// `text` (the default) or `json`.
    #[serde(default)]
    pub format: LogFormat,
    /// A tracing filter, such as `info` (the default) or `tally_node=debug`.
    #[serde(default = "default_level")]
    pub level: String,
}

impl Default for Log {
    fn default() -> Self {
        Self { format: LogFormat::Text, level: default_level() }
    }
}

impl Log {
    /// The filter that selects the lines to log.
    ///
    /// # Errors
    /// When `level` is not valid. A single word that is not a level would be read as the name of a module, and nothing
    /// would be logged.
    pub fn filter(&self) -> anyhow::Result<EnvFilter> {
        let level = self.level.as_str();
        if !level.contains('=') && level.parse::<LevelFilter>().is_err() {
            bail!(
                "`log.level` is `{level}`: use off, error, warn, info, debug or trace, or a filter such as \
                 `tally_node=debug`"
            );
        }
        // cryptoki logs an error for each mechanism that it has no name for. The NATS client would log its credentials,
        // and the PostgreSQL client would log every query parameter.
        EnvFilter::try_new(format!("{level},cryptoki=off,async_nats=off,tokio_postgres=off,{TRACE}=off"))
            .context("`log.level` is not a valid log filter")
    }
}

fn default_level() -> String {
    "info".into()
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// Machine-readable JSON.
    Json,
}

impl Config {
    /// How other operators start a maintenance task, if their nodes are installed like this one.
    pub fn peer_program(&self) -> &'static str {
        if is_packaged(&self.file) { "tallyd-admin" } else { "tallyd --config node.toml" }
    }

    /// Reads the file and makes its paths absolute.
    ///
    /// # Errors
    /// When it cannot be read, is not TOML, or has unknown fields.
    pub fn load(file: &Path) -> anyhow::Result<Self> {
        let text = file::read_text(file).with_context(|| {
            format!("cannot read the configuration {}; `--config` names a node.toml", file.display())
        })?;
        let mut config = Self::parse(&text, file)?;
        if let Some(directory) = std::env::var_os("CREDENTIALS_DIRECTORY") {
            credentials::apply(&mut config, Path::new(&directory));
        }
        Ok(config)
    }

    /// Reads the text of `file`, which its paths are relative to.
    ///
    /// # Errors
    /// When it is not TOML, or has unknown fields.
    pub fn parse(text: &str, file: &Path) -> anyhow::Result<Self> {
        let mut config: Self = toml::from_str(text)
            .map_err(|error| parse_error::describe(text, &error))
            .with_context(|| format!("the configuration {} is not valid", file.display()))?;
        let absolute = std::path::absolute(file).context("cannot determine the current directory")?;
        let base = absolute.parent().unwrap_or(Path::new("/"));
        let paths = [
            &mut config.data_dir,
            &mut config.tls.ca,
            &mut config.tls.cert,
            &mut config.tls.key,
            &mut config.hsm.module,
        ];
        let standby = config.hsm.standby.iter_mut().flat_map(|s| {
            let env = s.env.iter_mut().flat_map(|env| env.values_mut()).filter(move |value| is_path(base, value));
            std::iter::once(&mut s.module).chain(&mut s.pin_file).chain(&mut s.profile).chain(env)
        });
        let optional = config
            .hsm
            .pin_file
            .iter_mut()
            .chain(&mut config.bundle_dir)
            .chain(config.policy.as_mut().map(|policy| &mut policy.bundle))
            .chain(&mut config.hsm.profile)
            .chain(config.tpm.as_mut().map(|tpm| &mut tpm.quote_program))
            .chain(config.recovery.iter_mut().flat_map(|recovery| [&mut recovery.key, &mut recovery.backup_dir]))
            .chain(config.rpc.as_mut().map(|rpc| &mut rpc.intent_key))
            .chain(config.hsm.env.values_mut().filter(move |value| is_path(base, value)))
            .chain(config.sinks.iter_mut().flat_map(Sink::paths))
            .chain(config.processors.iter_mut().flat_map(Processor::paths))
            .chain(config.console.iter_mut().flat_map(Console::paths))
            .chain(config.store.iter_mut().flat_map(Store::paths))
            .chain(config.archive.iter_mut().flat_map(Archive::paths))
            .chain(standby);
        paths.into_iter().chain(optional).for_each(|p| *p = base.join(&*p));
        let rpc = config.rpc.as_ref().map_or(Ok(()), |rpc| rpc.check(config.listen));
        let console = config.console.as_ref().map_or(Ok(()), |console| console.check(config.listen, config.mode));
        let store = config.store.as_ref().map_or(Ok(()), |store| store.check(config.listen));
        let archive = config.archive.as_ref().map_or(Ok(()), |archive| archive.check(config.mode));
        let checked = config.hsm.check().and(rpc).and(console).and(store).and(archive).and(sink::check(&config.sinks));
        let checked = checked.and(processor::check(&config.processors)).and(config.signing.check());
        checked.with_context(|| format!("the configuration {} is not valid", file.display()))?;
        Ok(Self { file: absolute, ..config })
    }
}

/// Extensions that mark a value as a path even if the file does not exist. A PKCS#11 module writes its log later, and a
/// missing configuration must be reported where it was expected.
const FILE_EXTENSIONS: [&str; 11] = ["cfg", "conf", "db", "ini", "json", "log", "out", "sql", "toml", "txt", "xml"];

/// Whether the value of a module's environment variable is a path. `softhsm2.conf`, `standby/conf` and names of
/// existing files beside the configuration are paths. Values such as `1`, `Y` and `all`, which nShield HSMs use, are
/// not, nor is a host's address or name, with or without a scheme, nor an address such as `device:/dev/tpmrm0`.
fn is_path(base: &Path, value: &Path) -> bool {
    let text = value.to_string_lossy();
    let has_file_extension =
        || value.extension().is_some_and(|e| FILE_EXTENSIONS.iter().any(|known| e.eq_ignore_ascii_case(known)));
    let has_scheme = text.split('/').next().is_some_and(|first| first.contains(':'));
    let looks_like_path = !has_scheme && (text.contains('/') || has_file_extension());
    !text.contains("://") && (looks_like_path || base.join(value).exists())
}

#[cfg(test)]
mod tests;
