//! `[[sink]]`: where the node sends events. The operator sets this, not the bundle: the admins of a cluster must not be
//! able to send one operator's data elsewhere.

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use tally_domain::SinkName;
use tally_domain::time::parse_duration;

/// The maximum number of sinks. Each has a thread and reads the whole audit log.
const SINKS_MAX: usize = 16;

/// The default and the longest `interval` of a log witness. An audit accepts cosignatures of up to an hour ago.
const WITNESS_INTERVAL: [&str; 2] = ["10s", "10m"];

/// The same for time stamps, for which authorities may charge. A daily one still establishes an entry's date.
const TIMESTAMP_INTERVAL: [&str; 2] = ["1h", "1d"];

/// A destination for events, or for checkpoints of the audit log.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sink {
    /// The name under which the node stores the sink's position in the audit log.
    pub name: SinkName,
    /// `webhook`, `nats`, `slack` or `teams` for events; `witness` or `timestamp` for checkpoints.
    pub kind: SinkKind,
    /// The sink's URL, if it is not secret. Set exactly one of `url` and `url_file`.
    pub url: Option<String>,
    /// A file with the URL, readable only by its owner. Slack and Teams sinks require it.
    pub url_file: Option<PathBuf>,
    /// The tenants whose events the sink receives. `*` selects all. Required for all sinks of events.
    #[serde(default)]
    pub tenants: Vec<String>,
    /// Event types or families. The default for Slack and Teams is `request.waiting`. For other sinks, it is all events
    /// except `kek.used` and `domain.used`.
    pub events: Option<Vec<String>>,
    /// If `true`, omits the events of requests that reached this node through another node.
    /// The name `only_asked_here` is also accepted.
    #[serde(default, alias = "only_asked_here")]
    pub only_direct_requests: bool,
    /// The starting point in the audit log: `beginning`, a date or time in UTC, or a cursor. The sink moves there
    /// whenever this value changes. By default, a new sink starts at the end of the log.
    #[serde(default, deserialize_with = "text_or_time")]
    pub since: Option<String>,
    /// A PEM file of certificate authorities for the sink's certificate, used instead of the system's.
    pub ca: Option<PathBuf>,
    /// A PEM file with a client certificate, for a server that requires one. It needs `key`.
    pub cert: Option<PathBuf>,
    /// A PEM file with the private key of `cert`, readable only by its owner.
    pub key: Option<PathBuf>,
    /// The name that the server's certificate must have. The default is the host in the URL.
    pub server_name: Option<String>,
    /// `full` (the default) checks the authority and the name of the server's certificate. `ca` checks only that an
    /// authority in the file `ca` has issued it.
    #[serde(default)]
    pub verify: TlsVerify,
    /// An HTTP proxy that supports `CONNECT`, such as `http://proxy.internal:3128`. Not valid for NATS.
    pub proxy: Option<String>,
    /// A file with `USER:PASSWORD` for the proxy, readable only by its owner.
    pub proxy_credentials_file: Option<PathBuf>,
    /// The private networks in which the sink may be located, such as `10.1.2.0/24`. Not valid for NATS.
    #[serde(default)]
    pub allow: Vec<String>,
    /// A file with a webhook's signing secrets, readable only by its owner.
    pub secret_file: Option<PathBuf>,
    /// Whether Slack and Teams messages include amounts and payees.
    #[serde(default)]
    pub details: bool,
    /// The shortest time between two chat messages, from `1s` to `2m`. The default is `1s` for Slack and `12s` for
    /// Teams. For a log witness, the time between checkpoints, from `1s` to `10m`; the default is `10s`. For time
    /// stamps, from `1s` to `1d`; the default is `1h`.
    pub interval: Option<String>,
    /// The key of a log witness, as `NAME+ID+BASE64`.
    pub verifier_key: Option<String>,
    /// The prefix of the NATS subjects. The default is `tally.events`.
    pub subject: Option<String>,
    /// The NATS `.creds` file.
    pub credentials_file: Option<PathBuf>,
    /// A NATS user name, used instead of `credentials_file`.
    pub user: Option<String>,
    /// A file with the NATS user's password.
    pub password_file: Option<PathBuf>,
}

/// Reads a string, or an unquoted TOML date or time. On the channel, it is a plain option.
fn text_or_time<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    if !from.is_human_readable() {
        return Option::deserialize(from);
    }
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) => Ok(Some(text)),
        toml::Value::Datetime(time) => Ok(Some(time.to_string())),
        _ => Err(serde::de::Error::custom("`since` must be a date, a timestamp, \"beginning\" or a cursor in quotes")),
    }
}

/// How the certificate of a server outside the cluster is verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsVerify {
    /// A trusted authority has issued it for the server's name.
    #[default]
    Full,
    /// An authority in the file `ca` has issued it, for any name.
    Ca,
}

/// The kinds of sinks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SinkKind {
    /// A webhook that follows the Standard Webhooks specification.
    Webhook,
    /// NATS JetStream.
    Nats,
    /// A Slack incoming webhook.
    Slack,
    /// A Microsoft Teams workflow.
    Teams,
    /// A log witness that follows C2SP tlog-witness.
    Witness,
    /// An RFC 3161 time-stamp authority.
    Timestamp,
}

impl SinkKind {
    /// The kind's name in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Nats => "nats",
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::Witness => "witness",
            Self::Timestamp => "timestamp",
        }
    }

    /// Whether the sink receives events, and so has a position in the audit log. The others receive checkpoints.
    pub fn delivers_events(self) -> bool {
        !matches!(self, Self::Witness | Self::Timestamp)
    }

    /// Whether the sink is a chat service.
    pub fn is_chat(self) -> bool {
        matches!(self, Self::Slack | Self::Teams)
    }
}

impl Sink {
    /// The files that the settings name.
    pub fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self {
            url_file, ca, cert, key, proxy_credentials_file, secret_file, credentials_file, password_file, ..
        } = self;
        [url_file, ca, cert, key, proxy_credentials_file, secret_file, credentials_file, password_file]
            .into_iter()
            .flatten()
    }

    /// The time between two checkpoints, for a sink that receives those.
    ///
    /// # Errors
    /// An error message for the operator.
    pub fn checkpoint_interval(&self) -> anyhow::Result<Duration> {
        let [default, max] = if self.kind == SinkKind::Witness { WITNESS_INTERVAL } else { TIMESTAMP_INTERVAL };
        let seconds = parse_duration(self.interval.as_deref().unwrap_or(default));
        let seconds = seconds.filter(|seconds| *seconds > 0 && Some(*seconds) <= parse_duration(max));
        let seconds = seconds.with_context(|| format!("`interval` must be a duration from 1s to {max}"))?;
        Ok(Duration::from_secs(seconds.into()))
    }

    fn check(&self) -> anyhow::Result<()> {
        let kind = self.kind;
        let is_nats = self.kind == SinkKind::Nats;
        ensure!(
            !(kind.is_chat() && self.url.is_some()),
            "a chat webhook URL is a secret: store it in a file, and set `url_file` instead of `url`"
        );
        ensure!(self.url.is_some() != self.url_file.is_some(), "the sink needs exactly one of `url` and `url_file`");
        ensure!(
            !self.tenants.is_empty() || !kind.delivers_events(),
            "`tenants` is empty: name the tenants whose events the sink receives, or use [\"*\"] for all"
        );
        ensure!(
            self.events.as_ref().is_none_or(|all| !all.is_empty()),
            "`events` is empty: name at least one event type, or remove the setting"
        );
        let unused = [
            ("secret_file", self.secret_file.is_some() && kind != SinkKind::Webhook),
            ("details", self.details && !kind.is_chat()),
            ("interval", self.interval.is_some() && !kind.is_chat() && kind.delivers_events()),
            ("verifier_key", self.verifier_key.is_some() && kind != SinkKind::Witness),
            ("tenants", !self.tenants.is_empty() && !kind.delivers_events()),
            ("events", self.events.is_some() && !kind.delivers_events()),
            ("only_direct_requests", self.only_direct_requests && !kind.delivers_events()),
            ("since", self.since.is_some() && !kind.delivers_events()),
            ("proxy", self.proxy.is_some() && is_nats),
            ("allow", !self.allow.is_empty() && is_nats),
            ("subject", self.subject.is_some() && !is_nats),
            ("credentials_file", self.credentials_file.is_some() && !is_nats),
            ("user", self.user.is_some() && !is_nats),
        ];
        if let Some((field, _)) = unused.into_iter().find(|(_, is_unused)| *is_unused) {
            bail!("a sink of kind `{}` has no `{field}` setting: remove it", kind.as_str());
        }
        ensure!(
            self.proxy.is_some() || self.proxy_credentials_file.is_none(),
            "`proxy_credentials_file` requires `proxy`"
        );
        ensure!(self.user.is_some() == self.password_file.is_some(), "`user` and `password_file` must be set together");
        ensure!(
            self.user.is_none() || self.credentials_file.is_none(),
            "set either `user` or `credentials_file`, not both"
        );
        Ok(())
    }
}

/// Runs the checks that do not need to read other files.
///
/// # Errors
/// An error message for the operator.
pub fn check(sinks: &[Sink]) -> anyhow::Result<()> {
    ensure!(sinks.len() <= SINKS_MAX, "there are more than {SINKS_MAX} [[sink]] sections");
    let mut names = BTreeSet::new();
    for sink in sinks {
        ensure!(names.insert(&sink.name), "two [[sink]] sections have the name `{}`: rename one of them", sink.name);
        sink.check().with_context(|| format!("[[sink]] `{}`", sink.name))?;
    }
    let witnesses = sinks.iter().filter(|sink| sink.kind == SinkKind::Witness);
    let intervals: BTreeSet<_> = witnesses.filter_map(|sink| sink.checkpoint_interval().ok()).collect();
    ensure!(
        intervals.len() <= 1,
        "all sinks of kind `witness` must have the same `interval`, so that they cosign the same checkpoints"
    );
    Ok(())
}
