//! The collector's own TLS certificate.

use crate::config::TlsFiles;
use anyhow::{Context as _, ensure};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tokio_rustls::TlsAcceptor;
use zeroize::Zeroizing;

/// Accepts TLS 1.2 and 1.3.
pub fn acceptor(TlsFiles { cert, key }: &TlsFiles) -> anyhow::Result<TlsAcceptor> {
    let chain = certificates(cert)?;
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
