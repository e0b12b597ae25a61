//! TLS to servers outside the cluster: event sinks and PostgreSQL (docs/operate/outbound-connections.md).

use crate::config::{self, TlsVerify};
use crate::net::tls::check_private;
use anyhow::{Context as _, anyhow, bail, ensure};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The TLS settings for one server. The fields have the names of the configuration keys.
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
    /// Whether the name is checked.
    pub verify: TlsVerify,
}

impl OutboundTls<'_> {
    /// Whether any setting differs from its default.
    pub fn is_set(&self) -> bool {
        self.ca.or(self.cert).or(self.key).is_some() || self.server_name.is_some() || self.verify != TlsVerify::Full
    }

    /// Reads the files and validates the settings.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn client_config(&self) -> anyhow::Result<ClientConfig> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Verifier { name: self.expected_name()?, roots: self.roots()?, algorithms };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .context("no supported TLS version is available")?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        match (self.cert, self.key) {
            (None, None) => Ok(builder.with_no_client_auth()),
            (Some(cert), Some(key)) => builder
                .with_client_auth_cert(certificates(cert, "cert")?, private_key(key)?)
                .context("`cert` must be an X.509 version 3 certificate for the private key in `key`"),
            _ => bail!("`cert` and `key` must be set together"),
        }
    }

    fn expected_name(&self) -> anyhow::Result<ExpectedName> {
        match (self.verify, self.server_name) {
            (TlsVerify::Full, None) => Ok(ExpectedName::Host),
            (TlsVerify::Full, Some(name)) => ServerName::try_from(name.to_owned()).map(ExpectedName::Fixed).context(
                "`server_name` must be a DNS name or an IP address; if the server's certificate has neither, set \
                 `verify = \"ca\"` instead",
            ),
            (TlsVerify::Ca, Some(_)) => bail!("`verify = \"ca\"` checks no name: remove it or `server_name`"),
            (TlsVerify::Ca, None) => self.ca.map(|_| ExpectedName::Any).context(
                "`verify = \"ca\"` requires `ca`, because anyone can get a certificate from the system's authorities",
            ),
        }
    }

    fn roots(&self) -> anyhow::Result<RootCertStore> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match self.ca {
            Some(file) => certificates(file, "ca")?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        ensure!(
            !roots.is_empty(),
            "no trusted certificate authority was found: name a PEM file in `ca`, or install the ca-certificates \
             package"
        );
        Ok(roots)
    }
}

fn read_pem(file: &Path, field: &str) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    config::file::read(file).map(Zeroizing::new).with_context(|| format!("`{field}`: cannot read {}", file.display()))
}

fn certificates(file: &Path, field: &str) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read_pem(file, field)?).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.with_context(|| format!("`{field}`: {} holds no certificate in PEM format", file.display()))
}

fn private_key(file: &Path) -> anyhow::Result<PrivateKeyDer<'static>> {
    let pem = read_pem(file, "key")?;
    check_private(file).context("`key`")?;
    // The original error may quote the file.
    PrivateKeyDer::from_pem_slice(&pem)
        .map_err(|_| anyhow!("`key`: {} holds no unencrypted private key in PEM format", file.display()))
}

/// The name that a server's certificate must have.
#[derive(Debug)]
enum ExpectedName {
    Host,
    Fixed(ServerName<'static>),
    Any,
}

/// Runs the same checks as rustls's own verifier, with a choice of name. The PostgreSQL and NATS libraries pass only
/// the host, so the choice has to be made here.
#[derive(Debug)]
struct Verifier {
    name: ExpectedName,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, self.algorithms.all)?;
        match &self.name {
            ExpectedName::Host => verify_server_name(&leaf, host)?,
            ExpectedName::Fixed(name) => verify_server_name(&leaf, name)?,
            ExpectedName::Any => {}
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
