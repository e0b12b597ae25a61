//! `[[processor]]`: the payment processors to which the node forwards cards. Their credentials are here and not in the
//! bundle, because every client can read the bundle.

use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tally_domain::ProcessorName;
use tally_outbound::{Auth, KeyEncoding};

/// The maximum number of processors. With the default `slots`, their sockets fit the systemd unit's limit on open files.
const PROCESSORS_MAX: usize = 16;

/// Enough for 100 payments a second at a processor that takes two seconds for each.
const DEFAULT_SLOTS: u32 = 256;

/// A payment processor, and the credentials that the node sends to it.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Processor {
    /// The name by which the bundle's routes refer to the processor.
    pub name: ProcessorName,
    /// The processor's DNS name or IPv4 address. The node refuses a route whose URL has another host.
    pub host: String,
    /// The processor's HTTPS port. The default is 443. The node refuses a route whose URL has another port.
    #[serde(default = "https_port")]
    pub port: u16,
    /// The authentication method: `header`, `basic`, `hmac`, `body` for a secret in the route's template, or `mtls` for
    /// a client certificate alone.
    pub auth: AuthMethod,
    /// A file with the secret, readable only by its owner. For `basic`, the secret is `USER:PASSWORD`. Required for all
    /// methods except `mtls`.
    pub secret_file: Option<PathBuf>,
    /// For `header`: the name of the header that contains the secret. The default is `Authorization`.
    pub header: Option<String>,
    /// For `header`: text before the secret, such as `"Bearer "`.
    pub prefix: Option<String>,
    /// For `hmac`: the text to sign with HMAC-SHA-256, with placeholders such as `{{body}}`.
    pub message: Option<String>,
    /// For `hmac`: the headers to add, with placeholders such as `{{signature_hex}}`.
    pub headers: Option<BTreeMap<String, String>>,
    /// For `hmac`: how the secret encodes the key. It is `text` (the default), `hex` or `base64`.
    pub secret_encoding: Option<KeyEncoding>,
    /// A PEM file with a client certificate. It needs `key`, and can be combined with any method.
    pub cert: Option<PathBuf>,
    /// A PEM file with the private key of `cert`, readable only by its owner.
    pub key: Option<PathBuf>,
    /// A PEM file of certificate authorities for the processor's certificate, used instead of the system's.
    pub ca: Option<PathBuf>,
    /// The private networks in which the processor may be located, such as `10.1.2.0/24`.
    #[serde(default)]
    pub allow: Vec<String>,
    /// An HTTP proxy that supports `CONNECT`, such as `http://proxy.internal:3128`. The proxy then resolves `host`, and
    /// must restrict its addresses.
    pub proxy: Option<String>,
    /// A file with `USER:PASSWORD` for the proxy, readable only by its owner.
    pub proxy_credentials_file: Option<PathBuf>,
    /// The maximum number of concurrent requests to the processor, from 1 to 4096. The default is 256.
    #[serde(default = "default_slots")]
    pub slots: u32,
}

/// How the node authenticates itself to a processor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthMethod {
    /// A header that contains the secret.
    Header,
    /// HTTP Basic authentication.
    Basic,
    /// The secret replaces `{{processor.secret}}` in the route's template.
    Body,
    /// HMAC-SHA-256 over parts of the request.
    Hmac,
    /// A client certificate alone.
    Mtls,
}

fn https_port() -> u16 {
    443
}

fn default_slots() -> u32 {
    DEFAULT_SLOTS
}

impl Processor {
    pub(crate) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self { secret_file, cert, key, ca, proxy_credentials_file, .. } = self;
        [secret_file, cert, key, ca, proxy_credentials_file].into_iter().flatten()
    }

    /// The authentication method with its settings.
    pub fn method(&self) -> Auth {
        match self.auth {
            AuthMethod::Header => Auth::Header {
                name: self.header.as_deref().unwrap_or("Authorization").into(),
                prefix: self.prefix.clone().unwrap_or_default(),
            },
            AuthMethod::Basic => Auth::Basic,
            AuthMethod::Body => Auth::Body,
            AuthMethod::Hmac => Auth::Hmac {
                message: self.message.clone().unwrap_or_default(),
                headers: self.headers.clone().unwrap_or_default(),
                key_encoding: self.secret_encoding.unwrap_or_default(),
            },
            AuthMethod::Mtls => Auth::Mtls,
        }
    }

    fn check(&self) -> anyhow::Result<()> {
        let [is_header, is_hmac, is_mtls] =
            [AuthMethod::Header, AuthMethod::Hmac, AuthMethod::Mtls].map(|method| self.auth == method);
        // Each setting, whether it is set, whether the method accepts it, and whether the method requires it.
        let settings = [
            ("secret_file", self.secret_file.is_some(), !is_mtls, !is_mtls),
            ("header", self.header.is_some(), is_header, false),
            ("prefix", self.prefix.is_some(), is_header, false),
            ("message", self.message.is_some(), is_hmac, is_hmac),
            ("headers", self.headers.is_some(), is_hmac, is_hmac),
            ("secret_encoding", self.secret_encoding.is_some(), is_hmac, false),
            ("cert", self.cert.is_some(), true, is_mtls),
        ];
        for (setting, is_set, is_accepted, is_required) in settings {
            ensure!(is_accepted || !is_set, "the method in `auth` has no `{setting}` setting: remove it");
            ensure!(is_set || !is_required, "the method in `auth` requires `{setting}`");
        }
        ensure!(
            self.proxy.is_some() || self.proxy_credentials_file.is_none(),
            "`proxy_credentials_file` requires `proxy`"
        );
        Ok(())
    }
}

/// Runs the checks that do not need to read other files.
pub(super) fn check(processors: &[Processor]) -> anyhow::Result<()> {
    ensure!(processors.len() <= PROCESSORS_MAX, "there are more than {PROCESSORS_MAX} [[processor]] sections");
    let mut names = BTreeSet::new();
    for processor in processors {
        let name = &processor.name;
        if !names.insert(name) {
            bail!("two [[processor]] sections have the name `{name}`: rename one of them");
        }
        processor.check().with_context(|| format!("[[processor]] `{name}`"))?;
    }
    Ok(())
}
