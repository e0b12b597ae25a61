//! A sink's configuration, with its files read and validated. This module opens no connections.

use super::evidence::EvidenceSink;
use super::http::HttpSink;
use super::nats::NatsSink;
use crate::config::{Sink, SinkKind};
use crate::net::outbound_tls::OutboundTls;
use anyhow::{Context as _, anyhow, ensure};
use rustls::ClientConfig;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tally_domain::time::parse_duration;
use tally_domain::{NodeName, SinkName};
use tally_events::notice::ChatService;
use tally_events::webhook::Secrets;
use tally_events::{Filter, Kind, Since};
use zeroize::Zeroizing;

/// Largest file with a secret: a `.creds` file of NATS has a few kilobytes.
const SECRET_MAX_BYTES: usize = 64 * 1024;

/// The longest `interval` between chat messages. It lets ten sinks share the rate limit of one Teams connection.
const INTERVAL_MAX_SECONDS: u32 = 120;

/// One sink, ready to run.
pub struct Settings {
    pub(super) name: SinkName,
    pub(super) kind: SinkKind,
    pub(super) filter: Filter,
    pub(super) since: Option<Since>,
    /// `since` as it is written.
    pub(super) since_text: String,
    pub(super) target: Target,
}

/// Where events go.
pub(super) enum Target {
    Webhook(HttpSink, Secrets),
    Chat(HttpSink, Chat),
    Nats(Box<NatsSink>),
}

/// The settings of a Slack or Teams sink.
pub(super) struct Chat {
    pub(super) service: ChatService,
    pub(super) details: bool,
    pub(super) interval: Duration,
}

/// Checks a sink without starting it.
///
/// # Errors
/// An error message for the operator.
pub fn check(sink: &Sink, node: &NodeName) -> anyhow::Result<()> {
    if sink.kind.delivers_events() { Settings::read(sink, node).map(drop) } else { EvidenceSink::read(sink).map(drop) }
}

impl Settings {
    pub(super) fn read(sink: &Sink, node: &NodeName) -> anyhow::Result<Self> {
        let read = || {
            let default_events =
                if sink.kind.is_chat() { vec![Kind::PendingApproval.word().to_owned()] } else { Vec::new() };
            let filter = Filter::new(sink.events.as_ref().unwrap_or(&default_events), &sink.tenants)?;
            let since = sink.since.as_deref().map(str::parse).transpose().context("`since`")?;
            if let Some(Since::Cursor(issuer, _)) = &since {
                ensure!(
                    issuer == node,
                    "`since`: the cursor belongs to {issuer}, but this node is {node}; a timestamp works on every node"
                );
            }
            anyhow::Ok(Self {
                name: sink.name.clone(),
                kind: sink.kind,
                filter: filter.only_direct(sink.only_direct_requests),
                since,
                since_text: sink.since.clone().unwrap_or_default(),
                target: target(sink)?,
            })
        };
        read().with_context(|| format!("[[sink]] `{}`", sink.name))
    }
}

pub(super) fn url(sink: &Sink) -> anyhow::Result<Zeroizing<String>> {
    match &sink.url_file {
        Some(file) => read_secret(file, "url_file"),
        None => Ok(Zeroizing::new(sink.url.clone().unwrap_or_default())),
    }
}

fn target(sink: &Sink) -> anyhow::Result<Target> {
    let url = url(sink)?;
    match sink.kind {
        SinkKind::Witness | SinkKind::Timestamp => Err(anyhow!("this kind of sink receives no events")),
        SinkKind::Nats => NatsSink::new(sink, &url).map(|sink| Target::Nats(Box::new(sink))),
        SinkKind::Slack => chat(sink, &url, ChatService::Slack),
        SinkKind::Teams => chat(sink, &url, ChatService::Teams),
        SinkKind::Webhook => {
            let missing =
                || anyhow!(tally_events::EventsError::Secret).context("a webhook sink requires `secret_file`");
            let file = sink.secret_file.as_ref().ok_or_else(missing)?;
            let secrets = Secrets::parse(&read_secret(file, "secret_file")?);
            let secrets = secrets.with_context(|| format!("`secret_file` {}", file.display()))?;
            Ok(Target::Webhook(HttpSink::new(sink, &url)?, secrets))
        }
    }
}

fn chat(sink: &Sink, url: &str, service: ChatService) -> anyhow::Result<Target> {
    let parse = |text| {
        let seconds = parse_duration(text).filter(|seconds| (1..=INTERVAL_MAX_SECONDS).contains(seconds));
        let interval = seconds.map(|seconds| Duration::from_secs(seconds.into()));
        interval.with_context(|| format!("`interval` must be a duration from 1s to {INTERVAL_MAX_SECONDS}s"))
    };
    let interval = sink.interval.as_deref().map_or(Ok(service.interval()), parse)?;
    Ok(Target::Chat(HttpSink::new(sink, url)?, Chat { service, details: sink.details, interval }))
}

/// Reads a secret from a file that only its owner may read. Accepts text as editors save it, and trims surrounding
/// whitespace.
pub fn read_secret(file: &Path, field: &str) -> anyhow::Result<Zeroizing<String>> {
    let display_path = file.display();
    let unreadable = || format!("`{field}`: cannot read {display_path}");
    let opened = std::fs::File::open(file).with_context(unreadable)?;
    let is_private = opened.metadata().map(|file| crate::net::tls::is_private(file.mode(), file.uid()));
    let is_private = is_private.with_context(unreadable)?;
    ensure!(
        is_private,
        "`{field}`: {display_path} holds a secret but others can read it; run: chmod 0400 {display_path}"
    );
    let mut bytes = Zeroizing::new(Vec::with_capacity(SECRET_MAX_BYTES + 1));
    opened.take(SECRET_MAX_BYTES as u64 + 1).read_to_end(&mut bytes).with_context(unreadable)?;
    ensure!(bytes.len() <= SECRET_MAX_BYTES, "`{field}`: {display_path} is too large for a secret; correct the path");
    // The original error would quote a byte of the secret.
    let text = tally_domain::text::read(&bytes)
        .map_err(|_| anyhow!("`{field}`: {display_path} is not valid text; save it as UTF-8"))?;
    ensure!(!text.trim().is_empty(), "`{field}`: {display_path} is empty");
    Ok(Zeroizing::new(text.trim().to_owned()))
}

/// The sink's TLS configuration, if its URL asks for TLS.
pub(super) fn tls(sink: &Sink, has_tls: bool) -> anyhow::Result<Option<ClientConfig>> {
    let tls = OutboundTls {
        ca: sink.ca.as_deref(),
        cert: sink.cert.as_deref(),
        key: sink.key.as_deref(),
        server_name: sink.server_name.as_deref(),
        verify: sink.verify,
    };
    // Released versions accept an unused `ca` with http://.
    let needs_tls = OutboundTls { ca: None, ..tls }.is_set();
    ensure!(has_tls || !needs_tls, "`cert`, `key`, `server_name` and `verify` require an https:// or tls:// URL");
    has_tls.then(|| tls.client_config()).transpose()
}
