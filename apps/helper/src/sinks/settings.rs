//! A sink's configuration, with its files read and validated. This module opens no connections.

use super::evidence::EvidenceSink;
use super::http::HttpSink;
use super::nats::NatsSink;
use crate::process::Process;
use anyhow::{Context as _, anyhow, ensure};
use rustls::ClientConfig;
use std::path::Path;
use std::time::Duration;
use tally_channel::sinks::config::{Sink, SinkKind, TlsVerify};
use tally_domain::time::parse_duration;
use tally_event_delivery::notice::ChatService;
use tally_event_delivery::webhook::{BadSecret, Secrets};
use tally_outbound::OutboundTls;
use zeroize::Zeroizing;

/// Largest file with a secret: a `.creds` file of NATS has a few kilobytes.
const SECRET_MAX_BYTES: usize = 64 * 1024;

/// The longest `interval` between chat messages. It lets ten sinks share the rate limit of one Teams connection.
const INTERVAL_MAX_SECONDS: u32 = 120;

/// One sink, ready to run.
pub(super) enum Settings {
    Events(Target),
    Evidence(EvidenceSink),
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

impl Settings {
    /// Blocks while the node reads the files.
    pub(super) fn read(process: &Process, sink: &Sink) -> anyhow::Result<Self> {
        if sink.kind.delivers_events() {
            target(process, sink).map(Self::Events)
        } else {
            EvidenceSink::read(process, sink).map(Self::Evidence)
        }
    }
}

pub(super) fn url(process: &Process, sink: &Sink) -> anyhow::Result<Zeroizing<String>> {
    match &sink.url_file {
        Some(file) => read_secret(process, file, "url_file"),
        None => Ok(Zeroizing::new(sink.url.clone().unwrap_or_default())),
    }
}

fn target(process: &Process, sink: &Sink) -> anyhow::Result<Target> {
    let url = url(process, sink)?;
    match sink.kind {
        SinkKind::Witness | SinkKind::Timestamp => Err(anyhow!("this kind of sink receives no events")),
        SinkKind::Nats => NatsSink::new(process, sink, &url).map(|sink| Target::Nats(Box::new(sink))),
        SinkKind::Slack => chat(process, sink, &url, ChatService::Slack),
        SinkKind::Teams => chat(process, sink, &url, ChatService::Teams),
        SinkKind::Webhook => {
            let missing = || anyhow!(BadSecret).context("a webhook sink requires `secret_file`");
            let file = sink.secret_file.as_ref().ok_or_else(missing)?;
            let secrets = Secrets::parse(&read_secret(process, file, "secret_file")?);
            let secrets = secrets.with_context(|| format!("`secret_file` {}", file.display()))?;
            Ok(Target::Webhook(HttpSink::new(process, sink, &url)?, secrets))
        }
    }
}

fn chat(process: &Process, sink: &Sink, url: &str, service: ChatService) -> anyhow::Result<Target> {
    let parse = |text| {
        let seconds = parse_duration(text).filter(|seconds| (1..=INTERVAL_MAX_SECONDS).contains(seconds));
        let interval = seconds.map(|seconds| Duration::from_secs(seconds.into()));
        interval.with_context(|| format!("`interval` must be a duration from 1s to {INTERVAL_MAX_SECONDS}s"))
    };
    let interval = sink.interval.as_deref().map_or(Ok(service.interval()), parse)?;
    Ok(Target::Chat(HttpSink::new(process, sink, url)?, Chat { service, details: sink.details, interval }))
}

fn read_file(process: &Process, file: &Path, field: &str) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    process.read_file(file).with_context(|| format!("`{field}`: cannot read {}", file.display()))
}

/// Reads a secret from a file that only its owner may read. Accepts text as editors save it, and trims surrounding
/// whitespace.
pub(super) fn read_secret(process: &Process, file: &Path, field: &str) -> anyhow::Result<Zeroizing<String>> {
    let display_path = file.display();
    let bytes = read_file(process, file, field)?;
    ensure!(bytes.len() <= SECRET_MAX_BYTES, "`{field}`: {display_path} is too large for a secret; correct the path");
    // The original error would quote a byte of the secret.
    let text = tally_domain::text::read(&bytes)
        .map_err(|_| anyhow!("`{field}`: {display_path} is not valid text; save it as UTF-8"))?;
    ensure!(!text.trim().is_empty(), "`{field}`: {display_path} is empty");
    Ok(Zeroizing::new(text.trim().to_owned()))
}

/// The sink's TLS configuration, if its URL asks for TLS.
pub(super) fn tls(process: &Process, sink: &Sink, has_tls: bool) -> anyhow::Result<Option<ClientConfig>> {
    let tls = OutboundTls {
        ca: sink.ca.as_deref(),
        cert: sink.cert.as_deref(),
        key: sink.key.as_deref(),
        server_name: sink.server_name.as_deref(),
        accepts_any_name: sink.verify == TlsVerify::Ca,
    };
    // Released versions accept an unused `ca` with http://.
    let needs_tls = OutboundTls { ca: None, ..tls }.is_set();
    ensure!(has_tls || !needs_tls, "`cert`, `key`, `server_name` and `verify` require an https:// or tls:// URL");
    has_tls.then(|| tls.client_config(&|file, field| read_file(process, file, field))).transpose()
}
