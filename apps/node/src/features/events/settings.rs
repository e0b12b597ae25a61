//! A sink's configuration, with its files read and validated. This module opens no connections.

use super::http::{Format, HttpSink};
use super::nats::NatsSink;
use crate::config::{Sink, SinkKind};
use anyhow::{Context as _, anyhow, ensure};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use tally_domain::{NodeName, SinkName};
use tally_events::webhook::Secrets;
use tally_events::{Filter, Kind, Since};
use zeroize::Zeroizing;

/// Largest file with a secret: a `.creds` file of NATS has a few kilobytes.
const SECRET_MAX_BYTES: usize = 64 * 1024;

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
    Http(HttpSink),
    Nats(Box<NatsSink>),
}

/// Checks a sink without starting it.
///
/// # Errors
/// An error message for the operator.
pub fn check(sink: &Sink, node: &NodeName) -> anyhow::Result<()> {
    Settings::read(sink, node).map(drop)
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

fn target(sink: &Sink) -> anyhow::Result<Target> {
    let url = match &sink.url_file {
        Some(file) => read_secret(file, "url_file")?,
        None => Zeroizing::new(sink.url.clone().unwrap_or_default()),
    };
    let format = match sink.kind {
        SinkKind::Nats => return NatsSink::new(sink, &url).map(|sink| Target::Nats(Box::new(sink))),
        SinkKind::Slack => Format::Slack { details: sink.details },
        SinkKind::Teams => Format::Teams { details: sink.details },
        SinkKind::Webhook => {
            let missing =
                || anyhow!(tally_events::EventsError::Secret).context("a webhook sink requires `secret_file`");
            let file = sink.secret_file.as_ref().ok_or_else(missing)?;
            let secrets = Secrets::parse(&read_secret(file, "secret_file")?);
            Format::Webhook(secrets.with_context(|| format!("`secret_file` {}", file.display()))?)
        }
    };
    HttpSink::new(sink, &url, format).map(Target::Http)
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

/// TLS that trusts the authorities in the sink's `ca`, or else those of the system.
pub(super) fn tls(sink: &Sink) -> anyhow::Result<ClientConfig> {
    tls_with_ca(sink.ca.as_deref())
}

/// TLS that trusts the authorities in the file `ca`, or else those of the system.
pub fn tls_with_ca(ca: Option<&Path>) -> anyhow::Result<ClientConfig> {
    let authorities: Vec<_> = match ca {
        Some(file) => CertificateDer::pem_file_iter(file)
            .and_then(Iterator::collect)
            .with_context(|| format!("`ca`: cannot read the certificates in {}", file.display()))?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities);
    ensure!(
        !roots.is_empty(),
        "no trusted certificate authority was found: name a PEM file in `ca`, or install the ca-certificates package"
    );
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().context("no supported TLS version is available")?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}
