//! Reads the secrets and TLS files for PostgreSQL and payment processors.

use anyhow::{Context as _, anyhow, ensure};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use zeroize::Zeroizing;

/// Largest file with a secret: a URL or an API key has at most a few kilobytes.
const SECRET_MAX_BYTES: usize = 64 * 1024;

/// Reads a secret from a file that only its owner may read. Accepts text as editors save it, and trims surrounding
/// whitespace.
pub fn read_secret(file: &Path, field: &str) -> anyhow::Result<Zeroizing<String>> {
    let display_path = file.display();
    let unreadable = || format!("`{field}`: cannot read {display_path}");
    let opened = std::fs::File::open(file).with_context(unreadable)?;
    let is_private = opened.metadata().map(|file| crate::net::tls::is_private(file.mode(), file.uid()));
    let is_private = is_private.with_context(unreadable)?;
    ensure!(
        is_private,
        "`{field}`: {display_path} holds a secret but others can read it; run: chmod 0400 {display_path}"
    );
    let mut bytes = Zeroizing::new(Vec::with_capacity(SECRET_MAX_BYTES + 1));
    opened.take(SECRET_MAX_BYTES as u64 + 1).read_to_end(&mut bytes).with_context(unreadable)?;
    ensure!(bytes.len() <= SECRET_MAX_BYTES, "`{field}`: {display_path} is too large for a secret; correct the path");
    // The original error would quote a byte of the secret.
    let text = tally_domain::text::read(&bytes)
        .map_err(|_| anyhow!("`{field}`: {display_path} is not valid text; save it as UTF-8"))?;
    ensure!(!text.trim().is_empty(), "`{field}`: {display_path} is empty");
    Ok(Zeroizing::new(text.trim().to_owned()))
}

/// Reads the file of `ca`, `cert` or `key`.
pub fn read_pem(file: &Path, field: &str) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    let pem = crate::config::file::read(file).map(Zeroizing::new);
    let pem = pem.with_context(|| format!("`{field}`: cannot read {}", file.display()))?;
    if field == "key" {
        crate::net::tls::check_private(file).context("`key`")?;
    }
    Ok(pem)
}
