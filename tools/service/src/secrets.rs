//! Reads a service's own secrets from files, and checks its callers' tokens.

use anyhow::{Context as _, ensure};
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use subtle::ConstantTimeEq as _;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::Digest;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tally_reload::{Watched, tls};
use zeroize::Zeroizing;

/// The shortest is 128 bits in Base64, because guesses are not rate limited. The longest fits any header.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 22..=1024;

pub fn access_token(path: &Path) -> anyhow::Result<Watched<Digest>> {
    let path = path.to_owned();
    Watched::new(vec![path.clone()], move || Ok(Digest::of(read_token(&path)?.as_bytes())))
}

pub fn read_token(path: &Path) -> anyhow::Result<Zeroizing<String>> {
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
    Ok(Zeroizing::new(token.into()))
}

/// Returns the token in the value of an `Authorization` header.
pub fn bearer(value: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = value.split_at_checked("Bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then(|| token.trim_ascii())
}

/// Compares digests in constant time, which hides the token's length too.
pub fn is_token(given: &[u8], expected: &Digest) -> bool {
    Digest::of(given).0.ct_eq(&expected.0).into()
}

/// The table `[tls]`.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// The certificate chain.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Loads a listener's certificate.
pub fn listener(TlsFiles { cert, key }: &TlsFiles) -> Result<Watched<tls::Listener>, UsageError> {
    tls::Listener::watch(cert, key).map_err(|error| UsageError(format!("{error:#}")))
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
pub fn forbid_memory_dumps() -> anyhow::Result<()> {
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).context("cannot disable core dumps")?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable).context("cannot prevent debuggers from attaching")
}
