//! TLS 1.2 and 1.3 to servers outside the cluster.

use anyhow::{Context as _, ensure};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_domain::SecretBytes;

/// The TLS settings for one server, without the client's private key. Certificates are in DER.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TlsSettings {
    /// The trusted certificate authorities.
    pub roots: Vec<Vec<u8>>,
    /// The client certificate, followed by any intermediate certificates. Empty if the client presents none.
    pub chain: Vec<Vec<u8>>,
    /// The name that the server's certificate must have.
    pub name: ExpectedName,
}

/// The name that a server's certificate must have.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ExpectedName {
    /// The host that the client connects to.
    Host,
    /// This DNS name or IP address.
    Fixed(String),
    Any,
}

impl TlsSettings {
    /// Builds the client's configuration. `key` is the private key of the client certificate, in DER.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn client_config(&self, key: Option<&SecretBytes>) -> anyhow::Result<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.roots.iter().map(|der| CertificateDer::from(der.as_slice())));
        ensure!(
            !roots.is_empty(),
            "no trusted certificate authority was found: name a PEM file in `ca`, or install the ca-certificates \
             package"
        );
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .context("no supported TLS version is available")?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { name: self.name.clone(), roots, algorithms }));
        let Some(key) = key else { return Ok(builder.with_no_client_auth()) };
        let key = PrivateKeyDer::try_from(key.expose()).ok().context("`key` has an unknown format")?;
        builder
            .with_client_auth_cert(self.chain.iter().cloned().map(Into::into).collect(), key.clone_key())
            .context("`cert` must be an X.509 version 3 certificate for the private key in `key`")
    }
}

/// Runs the same checks as rustls's own verifier, with a choice of name. The PostgreSQL and NATS libraries pass only
/// the host, so the choice has to be made here.
#[derive(Debug)]
struct Verifier {
    name: ExpectedName,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

fn explain(error: rustls::Error) -> rustls::Error {
    let Some(text) = tally_net::tls::explain_refusal(&error.to_string()) else { return error };
    rustls::OtherError(Arc::new(std::io::Error::other(text))).into()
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
        let leaf = ParsedCertificate::try_from(leaf).map_err(explain)?;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, self.algorithms.all)
            .map_err(explain)?;
        match &self.name {
            ExpectedName::Host => verify_server_name(&leaf, host)?,
            ExpectedName::Fixed(name) => {
                let name = ServerName::try_from(name.as_str()).map_err(|_| rustls::Error::UnsupportedNameType)?;
                verify_server_name(&leaf, &name)?;
            }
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
