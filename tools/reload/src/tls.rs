//! The TLS certificate of a program's own listener.

use crate::watched::Watched;
use anyhow::{Context as _, ensure};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use tally_domain::UnixMillis;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tokio_rustls::TlsAcceptor;
use x509_parser::certificate::Validity;
use zeroize::Zeroizing;

/// A certificate and its key.
pub struct Listener {
    /// It has its own cache of TLS sessions, so no caller resumes one from an earlier certificate.
    pub acceptor: TlsAcceptor,
    /// When the certificate expires.
    pub expires_at: UnixMillis,
    validity: Validity,
    /// The subject alternative names.
    names: Vec<String>,
}

impl Listener {
    /// Loads the two files.
    ///
    /// # Errors
    /// If one is invalid, or other users can read the key.
    pub fn watch(cert: &Path, key: &Path) -> anyhow::Result<Watched<Self>> {
        let cert = cert.to_owned();
        let key = key.to_owned();
        Watched::checked(vec![cert.clone(), key.clone()], move || Self::load(&cert, &key), Self::check_successor)
    }

    fn load(cert: &Path, key: &Path) -> anyhow::Result<Self> {
        let chain = certificates(cert)?;
        let first = chain.first().and_then(|der| x509_parser::parse_x509_certificate(der).ok());
        let (_, first) = first.with_context(|| format!("{} has an invalid certificate", cert.display()))?;
        let names = first.subject_alternative_name().ok().flatten();
        let expiry_seconds = u64::try_from(first.validity().not_after.timestamp()).unwrap_or_default();
        Ok(Self {
            acceptor: acceptor(chain.clone(), key)?,
            expires_at: UnixMillis(expiry_seconds.saturating_mul(1_000)),
            validity: first.validity().clone(),
            names: names.iter().flat_map(|names| &names.value.general_names).map(ToString::to_string).collect(),
        })
    }

    /// Checks a certificate that is to replace this one.
    ///
    /// # Errors
    /// If every present caller would refuse it.
    pub fn check_successor(&self, new: &Self) -> anyhow::Result<()> {
        let Validity { not_before, not_after } = &new.validity;
        ensure!(new.validity.is_valid(), "the listener's certificate is valid only from {not_before} to {not_after}");
        ensure!(
            self.names.is_empty() || self.names.iter().any(|name| new.names.contains(name)),
            "the listener's certificate has none of the old one's host names, and that change needs a restart"
        );
        Ok(())
    }
}

/// Accepts TLS 1.2 and 1.3.
fn acceptor(chain: Vec<CertificateDer<'static>>, key: &Path) -> anyhow::Result<TlsAcceptor> {
    let name = key.display();
    let file = std::fs::metadata(key).with_context(|| format!("cannot read {name}"))?;
    ensure!(
        file.mode() & 0o077 == 0 || is_systemd_or_kubernetes_secret(file.mode(), file.uid()),
        "{name} holds a private key but other users can access it; run: chmod 0400 {name}"
    );
    // The parser's own error may quote a line of the key.
    let key = PrivateKeyDer::from_pem_slice(read(key)?.as_bytes()).ok();
    let key = key.with_context(|| format!("{name} is not an unencrypted private key in PEM format"))?;
    let server = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let server = server.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, key);
    Ok(Arc::new(server.context("[tls]: `key` is not the private key of the first certificate in `cert`")?).into())
}

/// Reads a PEM file of certificates.
///
/// # Errors
/// If it has none.
pub fn certificates(path: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(path)?.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    chain.with_context(|| format!("{} is not a PEM file of certificates", path.display()))
}

fn read(path: &Path) -> anyhow::Result<Zeroizing<String>> {
    let failed = || format!("cannot read {}", path.display());
    let bytes = Zeroizing::new(std::fs::read(path).with_context(failed)?);
    Ok(Zeroizing::new(tally_domain::text::read(&bytes).with_context(failed)?.into_owned()))
}
