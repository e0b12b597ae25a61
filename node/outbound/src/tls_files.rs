//! Reads the TLS settings for servers outside the cluster: event sinks, payment processors and PostgreSQL
//! (docs/operate/outbound-connections.md).

use crate::{ExpectedName, TlsSettings};
use anyhow::{Context as _, anyhow, bail, ensure};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::path::Path;
use tally_domain::SecretBytes;
use zeroize::Zeroizing;

/// Reads the file of a setting, whose name is the second parameter. It must refuse a `key` that others can read.
type ReadPem<'a> = &'a dyn Fn(&Path, &str) -> anyhow::Result<Zeroizing<Vec<u8>>>;

/// The TLS settings for one server.
#[derive(Clone, Copy, Default)]
pub struct OutboundTls<'a> {
    /// The trusted certificate authorities. The default is the system's.
    pub ca: Option<&'a Path>,
    /// The client certificate, followed by any intermediate certificates.
    pub cert: Option<&'a Path>,
    /// The client certificate's private key.
    pub key: Option<&'a Path>,
    /// The name that the server's certificate must have. The default is the host that the node connects to.
    pub server_name: Option<&'a str>,
    /// Whether `verify` is `ca`, so that the name is not checked.
    pub accepts_any_name: bool,
}

impl OutboundTls<'_> {
    /// Whether any setting differs from its default.
    pub fn is_set(&self) -> bool {
        self.ca.or(self.cert).or(self.key).is_some() || self.server_name.is_some() || self.accepts_any_name
    }

    /// Reads the files and validates the settings.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn client_config(&self, read_pem: ReadPem<'_>) -> anyhow::Result<ClientConfig> {
        let (settings, key) = self.read(read_pem)?;
        settings.client_config(key.as_ref())
    }

    /// Reads the files. Also returns the private key, if there is one.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn read(&self, read_pem: ReadPem<'_>) -> anyhow::Result<(TlsSettings, Option<SecretBytes>)> {
        let name = self.expected_name()?;
        let roots = match self.ca {
            Some(file) => certificates(read_pem, file, "ca")?,
            None => rustls_native_certs::load_native_certs().certs.iter().map(|der| der.to_vec()).collect(),
        };
        ensure!(self.cert.is_some() == self.key.is_some(), "`cert` and `key` must be set together");
        let chain = self.cert.map(|file| certificates(read_pem, file, "cert")).transpose()?.unwrap_or_default();
        Ok((TlsSettings { roots, chain, name }, self.key.map(|file| private_key(read_pem, file)).transpose()?))
    }

    fn expected_name(&self) -> anyhow::Result<ExpectedName> {
        match (self.accepts_any_name, self.server_name) {
            (false, None) => Ok(ExpectedName::Host),
            (false, Some(name)) => ServerName::try_from(name).map(|_| ExpectedName::Fixed(name.into())).context(
                "`server_name` must be a DNS name or an IP address; if the server's certificate has neither, set \
                 `verify = \"ca\"` instead",
            ),
            (true, Some(_)) => bail!("`verify = \"ca\"` checks no name: remove it or `server_name`"),
            (true, None) => self.ca.map(|_| ExpectedName::Any).context(
                "`verify = \"ca\"` requires `ca`, because anyone can get a certificate from the system's authorities",
            ),
        }
    }
}

fn certificates(read_pem: ReadPem<'_>, file: &Path, field: &str) -> anyhow::Result<Vec<Vec<u8>>> {
    let all: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(&read_pem(file, field)?).map(|der| der.map(|der| der.to_vec())).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.with_context(|| format!("`{field}`: {} holds no certificate in PEM format", file.display()))
}

fn private_key(read_pem: ReadPem<'_>, file: &Path) -> anyhow::Result<SecretBytes> {
    let pem = read_pem(file, "key")?;
    // The original error may quote the file.
    PrivateKeyDer::from_pem_slice(&pem)
        .map(|key| SecretBytes::new(Zeroizing::new(key).secret_der().to_vec()))
        .map_err(|_| anyhow!("`key`: {} holds no unencrypted private key in PEM format", file.display()))
}
