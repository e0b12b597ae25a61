//! Reads the agent's own secrets from files, and keeps its callers' secrets in memory.

use crate::config::TlsFiles;
use crate::log;
use anyhow::{Context as _, ensure};
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::Digest;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tokio_rustls::TlsAcceptor;
use zeroize::Zeroizing;

/// The shortest is 128 bits in Base64, because guesses are not rate limited. The longest fits any header.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 22..=1024;

/// Returns the digest of the access token.
pub(crate) fn access_token(path: &Path) -> anyhow::Result<Digest> {
    let text = read_private(path)?;
    let token = text.trim();
    ensure!(
        TOKEN_BYTES.contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic()),
        UsageError(format!(
            "{} must hold one access token of 22 to 1024 ASCII characters, without spaces; `openssl rand -hex 32` \
             prints one",
            path.display()
        ))
    );
    Ok(Digest::of(token.as_bytes()))
}

/// Accepts TLS 1.2 and 1.3.
pub(crate) fn tls_acceptor(TlsFiles { cert, key }: &TlsFiles) -> anyhow::Result<TlsAcceptor> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(input::text(cert)?.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    let chain = chain.with_context(|| format!("{} is not a PEM file of certificates", cert.display()))?;
    // The parser's own error may quote a line of the key.
    let private = PrivateKeyDer::from_pem_slice(read_private(key)?.as_bytes()).ok();
    let private = private.with_context(|| format!("{} is not an unencrypted private key in PEM", key.display()))?;
    let server = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let server = server.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, private);
    Ok(Arc::new(server.context("[tls]: `key` is not the private key of the first certificate in `cert`")?).into())
}

fn read_private(path: &Path) -> anyhow::Result<Zeroizing<String>> {
    let name = path.display();
    let file = std::fs::metadata(path).map_err(|error| UsageError(format!("cannot read {name}: {error}")))?;
    ensure!(
        file.mode() & 0o077 == 0 || is_systemd_or_kubernetes_secret(file.mode(), file.uid()),
        UsageError(format!("{name} holds a secret but other users can access it; run: chmod 0400 {name}"))
    );
    input::text(path).map(Zeroizing::new)
}

/// Keeps secrets out of core dumps and debuggers. The HTTP, TLS and JSON libraries do not erase their buffers.
pub(crate) fn forbid_memory_dumps() -> anyhow::Result<()> {
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).context("cannot disable core dumps")?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable).context("cannot prevent debuggers from attaching")
}

/// Keeps card data out of swap, or logs that it cannot.
pub(crate) fn lock_memory() {
    // Under a limit, locking future memory would make allocations fail later.
    let is_unlimited = getrlimit(Resource::Memlock).current.is_none();
    if !(is_unlimited && mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT).is_ok()) {
        log::line(
            "memory is not locked, so card data could be swapped out; set LimitMEMLOCK=infinity, or disable swap",
        );
    }
}
