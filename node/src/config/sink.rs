//! `[[sink]]`: where the node sends events. Its operator says so, not the bundle: the admins of a cluster must not be
//! able to send one operator's data elsewhere.

use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_domain::SinkName;

/// Most sinks: each has a thread, and reads the whole log.
const SINKS_MAX: usize = 16;

/// One sink.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sink {
    /// Its name, under which the node remembers how far it has come.
    pub name: SinkName,
    /// What it is.
    pub kind: SinkKind,
    /// Where it is, if that is no secret.
    pub url: Option<String>,
    /// A file with the URL, readable by its owner only.
    pub url_file: Option<PathBuf>,
    /// The tenants whose events it gets; `*` for all.
    pub tenants: Vec<String>,
    /// Types or families of events. Without them a chat gets `request.waiting`, and any other sink all.
    pub events: Option<Vec<String>>,
    /// Leaves out the events of requests that another node has brought.
    #[serde(default)]
    pub only_asked_here: bool,
    /// Where in the log it begins; it moves there whenever this text changes. Without it a new sink begins at the end.
    #[serde(default, deserialize_with = "text_or_time")]
    pub since: Option<String>,
    /// Authorities of its certificate, in place of the system's.
    pub ca: Option<PathBuf>,
    /// Private networks that it may be in, such as `10.1.2.0/24`.
    #[serde(default)]
    pub allow: Vec<String>,
    /// A webhook's secrets, readable by their owner only.
    pub secret_file: Option<PathBuf>,
    /// Whether a chat is told amounts and payees.
    #[serde(default)]
    pub details: bool,
    /// How the subjects of NATS begin.
    pub subject: Option<String>,
    /// The `.creds` file of NATS.
    pub credentials_file: Option<PathBuf>,
    /// A user of NATS, in place of that.
    pub user: Option<String>,
    /// A file with the user's password.
    pub password_file: Option<PathBuf>,
}

/// TOML has days and moments without quotes, too.
fn text_or_time<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) => Ok(Some(text)),
        toml::Value::Datetime(time) => Ok(Some(time.to_string())),
        _ => Err(serde::de::Error::custom("`since` is a day, a moment, \"beginning\" or a cursor in quotes")),
    }
}

/// The kinds of sinks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SinkKind {
    /// By the Standard Webhooks specification.
    Webhook,
    /// NATS JetStream.
    Nats,
    /// An incoming webhook of Slack.
    Slack,
    /// A workflow of Microsoft Teams.
    Teams,
}

impl SinkKind {
    /// Its word in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Nats => "nats",
            Self::Slack => "slack",
            Self::Teams => "teams",
        }
    }

    /// Whether persons read it.
    pub fn is_chat(self) -> bool {
        matches!(self, Self::Slack | Self::Teams)
    }
}

impl Sink {
    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self { url_file, ca, secret_file, credentials_file, password_file, .. } = self;
        [url_file, ca, secret_file, credentials_file, password_file].into_iter().flatten()
    }

    fn check(&self) -> anyhow::Result<()> {
        let (kind, is_nats) = (self.kind, self.kind == SinkKind::Nats);
        ensure!(!(kind.is_chat() && self.url.is_some()), "the URL of a chat is a secret: put it into a `url_file`");
        ensure!(self.url.is_some() != self.url_file.is_some(), "it needs exactly one of `url` and `url_file`");
        ensure!(!self.tenants.is_empty(), "`tenants` is empty: name those whose events it gets, or [\"*\"] for all");
        ensure!(
            self.events.as_ref().is_none_or(|all| !all.is_empty()),
            "`events` is empty: name some, or leave it out"
        );
        let unused = [
            ("secret_file", self.secret_file.is_some() && kind != SinkKind::Webhook),
            ("details", self.details && !kind.is_chat()),
            ("allow", !self.allow.is_empty() && is_nats),
            ("subject", self.subject.is_some() && !is_nats),
            ("credentials_file", self.credentials_file.is_some() && !is_nats),
            ("user", self.user.is_some() && !is_nats),
        ];
        if let Some((field, _)) = unused.into_iter().find(|(_, is_unused)| *is_unused) {
            bail!("a sink of kind `{}` has no `{field}`", kind.as_str());
        }
        ensure!(self.user.is_some() == self.password_file.is_some(), "`user` and `password_file` go together");
        ensure!(self.user.is_none() || self.credentials_file.is_none(), "give `user` or `credentials_file`, not both");
        Ok(())
    }
}

/// Checks what needs no other file.
pub(super) fn check(sinks: &[Sink]) -> anyhow::Result<()> {
    ensure!(sinks.len() <= SINKS_MAX, "there are more than {SINKS_MAX} of [[sink]]");
    let mut names = BTreeSet::new();
    for sink in sinks {
        ensure!(names.insert(&sink.name), "two of [[sink]] have the name `{}`", sink.name);
        sink.check().with_context(|| format!("[[sink]] `{}`", sink.name))?;
    }
    Ok(())
}
