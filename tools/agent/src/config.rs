//! The agent's configuration file. docs/reference/agent-configuration.md describes each setting.

mod versions;

pub(crate) use versions::VersionNumber;

use anyhow::{Context as _, ensure};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::time::parse_duration;
use tally_domain::{KeyName, text};
use tally_service::secrets::TlsFiles;

/// hvac gives up after 30 seconds, and would then not learn the request ID.
const TOOL_WAIT_DEFAULT: Span = Span(Duration::from_secs(25));

/// The PKCS#11 module gives up on a response after 15 minutes.
pub(crate) const TOOL_WAIT_MAX: Duration = Duration::from_secs(10 * 60);

/// A rotation has to wait this long for verifiers to see a new key.
const JWKS_MAX_AGE_DEFAULT: Span = Span(Duration::from_secs(5 * 60));

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) profile: PathBuf,
    pub(crate) socket: Option<PathBuf>,
    #[serde(default, deserialize_with = "listen_address")]
    pub(crate) listen: Option<SocketAddr>,
    /// A listener for probes and metrics only.
    pub(crate) monitor_listen: Option<SocketAddr>,
    pub(crate) token_file: Option<PathBuf>,
    /// A second access token, which is accepted while callers change to the first.
    pub(crate) previous_token_file: Option<PathBuf>,
    #[serde(default)]
    pub(crate) hosts: Vec<String>,
    pub(crate) tls: Option<TlsFiles>,
    /// How long a transit call waits for approvers.
    #[serde(default = "tool_wait_default")]
    pub(crate) tool_wait: Span,
    #[serde(default)]
    pub(crate) keys: BTreeMap<KeyName, KeyConfig>,
    #[serde(default)]
    pub(crate) domains: BTreeMap<KeyName, DomainConfig>,
    #[serde(default)]
    pub(crate) jwks: BTreeMap<String, JwksConfig>,
    pub(crate) send: Option<SendConfig>,
}

/// Enables the calls for payments.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SendConfig {
    /// The configuration file of `tally send`, so that its commands work on the same outbox.
    pub(crate) config: PathBuf,
}

/// A signing key or a KEK that the agent serves.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyConfig {
    /// Pins the public key, in hex or as an xpub.
    pub(crate) public_key: Option<String>,
    /// Pins one of the root key's addresses.
    pub(crate) address: Option<String>,
    /// Replaces the thumbprint as the key's ID, in its JWTs and in key sets.
    pub(crate) kid: Option<String>,
    /// Whether the transit API and the PKCS#11 module serve the key.
    #[serde(default)]
    pub(crate) tools: bool,
    pub(crate) certificate: Option<PathBuf>,
    /// The validity of a tool's signing request, which is the time that approvers have.
    pub(crate) tool_valid_for: Option<Span>,
    /// If there are any, the table's name stands for them, and the highest signs.
    #[serde(default)]
    pub(crate) versions: BTreeMap<VersionNumber, versions::VersionConfig>,
}

/// The calls that are enabled for a token domain.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DomainConfig {
    pub(crate) tokenize: bool,
    pub(crate) reveal: bool,
    pub(crate) forward: bool,
    pub(crate) show: bool,
    pub(crate) list: bool,
    pub(crate) update: bool,
    pub(crate) delete: bool,
    /// The addresses at a collector for which the agent signs tickets.
    pub(crate) ticket_audiences: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JwksConfig {
    pub(crate) keys: Vec<KeyName>,
    #[serde(default = "jwks_max_age_default")]
    pub(crate) max_age: Span,
}

/// A duration, written like `90s` or `5m`.
#[derive(Clone, Copy)]
pub(crate) struct Span(pub(crate) Duration);

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        let seconds = String::deserialize(value).ok().and_then(|text| parse_duration(&text));
        let seconds = seconds.ok_or_else(|| D::Error::custom("expected a duration such as \"90s\" or \"5m\""))?;
        Ok(Self(Duration::from_secs(seconds.into())))
    }
}

fn listen_address<'de, D: Deserializer<'de>>(value: D) -> Result<Option<SocketAddr>, D::Error> {
    let expected = "`listen` must be an IP address and a port, such as \"127.0.0.1:8200\"";
    SocketAddr::deserialize(value).map(Some).map_err(|_| D::Error::custom(expected))
}

/// Whether a pin has the form of hex with one of these numbers of digits, or of Base58 or Bech32 with one of these
/// lengths. The comparison with the nodes' key finds any other mistake.
fn is_well_formed(pin: &str, hex_digits: RangeInclusive<usize>, characters: RangeInclusive<usize>) -> bool {
    let digits = pin.strip_prefix("0x").unwrap_or(pin);
    (hex_digits.contains(&digits.len()) && hex::decode(digits).is_ok())
        || (digits == pin && characters.contains(&pin.len()) && pin.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

fn check_kid(name: &KeyName, kid: Option<&str>) -> anyhow::Result<()> {
    let mut header = tally_client::JwtHeader::default();
    header.kid = kid.map(String::from);
    header.check().with_context(|| format!("[keys.{name}]"))
}

fn tool_wait_default() -> Span {
    TOOL_WAIT_DEFAULT
}

fn jwks_max_age_default() -> Span {
    JWKS_MAX_AGE_DEFAULT
}

impl Config {
    /// Reads the file. The paths in it are relative to its directory.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let parsed = Self::parse(&input::text(path)?);
        let mut config = parsed.map_err(|error| UsageError(format!("{}: {error:#}", path.display())))?;
        let folder = path.parent().unwrap_or(Path::new(""));
        let tls = config.tls.iter_mut().flat_map(|tls| [&mut tls.cert, &mut tls.key]);
        let certificates = config.keys.values_mut().flat_map(KeyConfig::certificates_mut);
        let tokens = config.token_file.iter_mut().chain(&mut config.previous_token_file);
        let others = [&mut config.profile].into_iter().chain(&mut config.socket).chain(tokens);
        let send = config.send.iter_mut().map(|send| &mut send.config);
        tls.chain(certificates).chain(others).chain(send).for_each(|file| *file = folder.join(&*file));
        Ok(config)
    }

    pub(crate) fn parse(toml: &str) -> anyhow::Result<Self> {
        let config: Self = toml::from_str(toml).map_err(|error| {
            let lookalike = error.span().and_then(|span| text::describe_lookalike(toml, span.start));
            // The parser's full message quotes the line, in which someone may have put an access token.
            let before = error.span().and_then(|span| toml.get(..span.start)).unwrap_or_default();
            let line = before.matches('\n').count() + 1;
            anyhow::anyhow!(lookalike.unwrap_or_else(|| format!("line {line}: {}", error.message())))
        })?;
        config.check_listeners()?;
        ensure!(config.tool_wait.0 <= TOOL_WAIT_MAX, "`tool_wait` must be at most 10m");
        for (name, key) in &config.keys {
            let is_for_tools = key.certificate.is_some() || key.tool_valid_for.is_some();
            ensure!(
                key.tools || !is_for_tools,
                "[keys.{name}]: `certificate` and `tool_valid_for` need `tools = true`"
            );
            check_kid(name, key.kid.as_deref())?;
            key.check_versions(name)?;
            // An EVM address has 20 bytes. The others range from the shortest in Base58 to the longest in Bech32.
            ensure!(
                key.address.as_ref().is_none_or(|pin| is_well_formed(pin, 40..=40, 26..=90)),
                "[keys.{name}]: `address` is not an EVM, Bitcoin or Solana address; copy it from `tally key show {name}`"
            );
            // The shortest public key has 32 bytes, and every xpub has 111 characters.
            ensure!(
                key.public_key.as_ref().is_none_or(|pin| is_well_formed(pin, 64..=usize::MAX, 111..=111)),
                "[keys.{name}]: `public_key` is neither a public key in hex nor an xpub; copy it from \
                 `tally key show {name}`"
            );
        }
        for (name, set) in &config.jwks {
            KeyName::parse(name).ok().context("[jwks]: a set's name has 1 to 64 letters, digits, `.`, `_` or `-`")?;
            ensure!(!set.keys.is_empty(), "[jwks.{name}]: `keys` must list at least one key");
        }
        Ok(config)
    }

    fn check_listeners(&self) -> anyhow::Result<()> {
        ensure!(
            self.token_file.is_some() || self.previous_token_file.is_none(),
            "`previous_token_file` needs `token_file`"
        );
        let Some(address) = self.listen else {
            ensure!(self.socket.is_some(), "set `socket`, `listen` or both");
            ensure!(
                self.token_file.is_none() && self.tls.is_none() && self.hosts.is_empty(),
                "`token_file`, `hosts` and [tls] apply only to `listen`; the socket is protected by its file mode"
            );
            return Ok(());
        };
        ensure!(
            self.token_file.is_some(),
            "`listen` needs `token_file`, because every local user can connect; create the file with: \
             (umask 077; openssl rand -hex 32 > agent.token)"
        );
        ensure!(
            self.tls.is_some() || address.ip().is_loopback(),
            "plain HTTP is allowed only on a loopback address; add a [tls] table with `cert` and `key`"
        );
        ensure!(
            !address.ip().is_unspecified() || !self.hosts.is_empty(),
            "to listen on all addresses, list the names that callers use in `hosts`"
        );
        for host in &self.hosts {
            let is_name = host.parse::<http::uri::Authority>().is_ok_and(|authority| authority.host() == host);
            ensure!(
                is_name && !host.contains('*'),
                "`hosts`: write {host:?} as one name or address, without a scheme or a port"
            );
        }
        Ok(())
    }
}
