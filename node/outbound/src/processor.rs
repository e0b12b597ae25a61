//! A payment processor as the operator has configured it: its address, and the credentials for that address only.

use crate::auth::{Auth, Authenticator};
use crate::dial::{authority, connect_directly};
use crate::{AddressFilter, NotConfigured, Proxy, TlsSettings};
use anyhow::{Context as _, ensure};
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;
use tally_domain::{ProcessorName, SecretBytes};
use tally_routes::Route;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The most slots of one processor. Each call holds a socket, and up to 256 KiB of locked memory for its response.
const SLOTS_MAX: u32 = 4096;

/// The settings of a processor that are not secret. The fields have the names of the configuration keys.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProcessorSettings {
    /// The name by which routes refer to it.
    pub name: ProcessorName,
    /// A DNS name or an IP address.
    pub host: String,
    pub port: u16,
    /// The private networks in which the host may be.
    pub allow: Vec<String>,
    /// The URL of an HTTP proxy.
    pub proxy: Option<String>,
    /// The most concurrent calls.
    pub slots: u32,
    /// The authorities and the client certificate.
    pub tls: TlsSettings,
    /// How requests are authenticated.
    pub auth: Auth,
}

#[derive(Default)]
pub struct ProcessorSecrets {
    /// The secret of the authentication method.
    pub auth: Option<SecretBytes>,
    /// The private key of the client certificate, in DER.
    pub tls_key: Option<SecretBytes>,
    /// `USER:PASSWORD` for the proxy.
    pub proxy: Option<SecretBytes>,
}

/// A processor with valid settings. The node builds one to check them, and the outbound process to use them.
pub struct Processor {
    pub(crate) settings: ProcessorSettings,
    pub(crate) secrets: ProcessorSecrets,
    pub(crate) authenticator: Authenticator,
    server_name: ServerName<'static>,
    filter: AddressFilter,
    proxy: Option<Proxy>,
    tls: TlsConnector,
}

impl Processor {
    /// Checks the settings, without opening a connection.
    ///
    /// # Errors
    /// A message for the operator, which quotes no secret.
    pub fn new(mut settings: ProcessorSettings, secrets: ProcessorSecrets) -> anyhow::Result<Self> {
        settings.host = settings.host.to_ascii_lowercase();
        let server_name = ServerName::try_from(settings.host.clone()).ok().context(
            "`host` must be a DNS name or an IP address, such as \"api.example.com\", without https://, a port or a \
             path",
        )?;
        ensure!(settings.port != 0, "`port` must be from 1 to 65535");
        ensure!((1..=SLOTS_MAX).contains(&settings.slots), "`slots` must be from 1 to {SLOTS_MAX}");
        let filter = AddressFilter::new(&settings.allow, true)?;
        settings.host.parse::<IpAddr>().map_or(Ok(()), |address| filter.check(address))?;
        let proxy_credentials = secrets.proxy.as_ref().map(SecretBytes::expose);
        Ok(Self {
            authenticator: Authenticator::new(&settings.auth, secrets.auth.as_ref())?,
            proxy: settings.proxy.as_deref().map(|url| Proxy::new(url, proxy_credentials)).transpose()?,
            tls: Arc::new(settings.tls.client_config(secrets.tls_key.as_ref())?).into(),
            server_name,
            filter,
            settings,
            secrets,
        })
    }

    /// Checks that the route goes to this processor's server, and has what its authentication needs.
    pub(crate) fn check(&self, route: &Route) -> Result<(), NotConfigured> {
        if route.host() != self.settings.host || route.port() != self.settings.port {
            return Err(NotConfigured::OtherHost);
        }
        // Otherwise a bundle could copy an API key or a signing key into a member that the processor shows.
        if route.sends_secret() != self.body_secret().is_some() {
            return Err(NotConfigured::BodySecret);
        }
        let is_set = |needed: &str| route.header_names().any(|name| name == needed);
        let missing = self.authenticator.needed_headers().into_iter().find(|needed| !is_set(needed));
        missing.map_or(Ok(()), |name| Err(NotConfigured::MissingHeader(name.to_owned())))
    }

    pub(crate) fn body_secret(&self) -> Option<&[u8]> {
        self.secrets.auth.as_ref().filter(|_| matches!(self.settings.auth, Auth::Body)).map(SecretBytes::expose)
    }

    /// The value of the `Host` header, which omits the default port.
    pub(crate) fn host_header(&self) -> String {
        let authority = authority(&self.settings.host, self.settings.port);
        authority.strip_suffix(":443").unwrap_or(&authority).to_owned()
    }

    /// Opens a new connection, and completes the TLS handshake.
    ///
    /// With a proxy, the name is not resolved here: a network that drops queries for outside names would delay every
    /// payment.
    pub(crate) async fn connect(&self) -> anyhow::Result<TlsStream<TcpStream>> {
        let host = self.settings.host.as_str();
        let port = self.settings.port;
        let tcp = match &self.proxy {
            Some(proxy) => proxy.connect(host, port).await?,
            None => connect_directly(host, port, &self.filter).await?,
        };
        let stream = self.tls.connect(self.server_name.clone(), tcp).await;
        stream.with_context(|| format!("the TLS handshake with {} failed", authority(host, port)))
    }
}
