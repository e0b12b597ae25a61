//! `[[sink]]`: where the node sends events. The operator sets this, not the bundle: the admins of a cluster must not be
//! able to send one operator's data elsewhere.

use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_domain::SinkName;

/// The maximum number of sinks. Each has a thread and reads the whole audit log.
const SINKS_MAX: usize = 16;

/// A destination for events.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sink {
    /// The name under which the node stores the sink's position in the audit log.
    pub name: SinkName,
    /// `webhook`, `nats`, `slack` or `teams`.
    pub kind: SinkKind,
    /// The sink's URL, if it is not secret. Set exactly one of `url` and `url_file`.
    pub url: Option<String>,
    /// A file with the URL, readable only by its owner. Slack and Teams sinks require it.
    pub url_file: Option<PathBuf>,
    /// The tenants whose events the sink receives. `*` selects all.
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
    /// Teams.
    pub interval: Option<String>,
    /// The prefix of the NATS subjects. The default is `tally.events`.
    pub subject: Option<String>,
    /// The NATS `.creds` file.
    pub credentials_file: Option<PathBuf>,
    /// A NATS user name, used instead of `credentials_file`.
    pub user: Option<String>,
    /// A file with the NATS user's password.
    pub password_file: Option<PathBuf>,
}

/// Reads a string, or an unquoted TOML date or time.
fn text_or_time<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) => Ok(Some(text)),
        toml::Value::Datetime(time) => Ok(Some(time.to_string())),
        _ => Err(serde::de::Error::custom("`since` must be a date, a timestamp, \"beginning\" or a cursor in quotes")),
    }
}

/// How the certificate of a server outside the cluster is verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsVerify {
    /// A trusted authority has issued it for the server's name.
    #[default]
    Full,
    /// An authority in the file `ca` has issued it, for any name.
    Ca,
}

/// The kinds of sinks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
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
}

impl SinkKind {
    /// The kind's name in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Nats => "nats",
            Self::Slack => "slack",
            Self::Teams => "teams",
        }
    }

    /// Whether the sink is a chat service.
    pub fn is_chat(self) -> bool {
        matches!(self, Self::Slack | Self::Teams)
    }
}

impl Sink {
    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self {
            url_file, ca, cert, key, proxy_credentials_file, secret_file, credentials_file, password_file, ..
        } = self;
        [url_file, ca, cert, key, proxy_credentials_file, secret_file, credentials_file, password_file]
            .into_iter()
            .flatten()
    }

    fn check(&self) -> anyhow::Result<()> {
        let (kind, is_nats) = (self.kind, self.kind == SinkKind::Nats);
        ensure!(
            !(kind.is_chat() && self.url.is_some()),
            "a chat webhook URL is a secret: store it in a file, and set `url_file` instead of `url`"
        );
        ensure!(self.url.is_some() != self.url_file.is_some(), "the sink needs exactly one of `url` and `url_file`");
        ensure!(
            !self.tenants.is_empty(),
            "`tenants` is empty: name the tenants whose events the sink receives, or use [\"*\"] for all"
        );
        ensure!(
            self.events.as_ref().is_none_or(|all| !all.is_empty()),
            "`events` is empty: name at least one event type, or remove the setting"
        );
        let unused = [
            ("secret_file", self.secret_file.is_some() && kind != SinkKind::Webhook),
            ("details", self.details && !kind.is_chat()),
            ("interval", self.interval.is_some() && !kind.is_chat()),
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
pub(super) fn check(sinks: &[Sink]) -> anyhow::Result<()> {
    ensure!(sinks.len() <= SINKS_MAX, "there are more than {SINKS_MAX} [[sink]] sections");
    let mut names = BTreeSet::new();
    for sink in sinks {
        ensure!(names.insert(&sink.name), "two [[sink]] sections have the name `{}`: rename one of them", sink.name);
        sink.check().with_context(|| format!("[[sink]] `{}`", sink.name))?;
    }
    Ok(())
}
