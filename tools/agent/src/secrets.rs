//! Reads the agent's own secrets from files, and keeps its callers' secrets in memory.

use crate::config::TlsFiles;
use crate::log;
use anyhow::{Context as _, ensure};
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::Digest;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tally_reload::{Watched, tls};
use zeroize::Zeroizing;

/// The shortest is 128 bits in Base64, because guesses are not rate limited. The longest fits any header.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 22..=1024;

/// Returns the digest of the access token.
pub(crate) fn access_token(path: &Path) -> anyhow::Result<Watched<Digest>> {
    let path = path.to_owned();
    Watched::new(vec![path.clone()], move || read_token(&path))
}

fn read_token(path: &Path) -> anyhow::Result<Digest> {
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

pub(crate) fn listener(TlsFiles { cert, key }: &TlsFiles) -> Result<Watched<tls::Listener>, UsageError> {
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
