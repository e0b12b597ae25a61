//! Reads the configuration and the small files that it names, so that a wrong path fails quickly.

use anyhow::ensure;
use std::io::Read as _;
use std::path::Path;

/// The largest of these files is a bundle of CA certificates. A system's complete bundle takes about 200 KiB.
pub const MAX_BYTES: u64 = 4 * 1024 * 1024;

/// Reads a file of at most [`MAX_BYTES`]. The error does not name the file.
pub fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let file = std::fs::File::open(path)?;
    // A vector that grows would leave copies of a secret in freed memory.
    let mut bytes = Vec::with_capacity(usize::try_from(file.metadata()?.len().min(MAX_BYTES) + 1)?);
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= MAX_BYTES, "the file is larger than {MAX_BYTES} bytes");
    Ok(bytes)
}

/// Like [`read`], for text in UTF-8 or in an encoding with a byte-order mark.
pub fn read_text(path: &Path) -> anyhow::Result<String> {
    Ok(tally_domain::text::read(&read(path)?)?.into_owned())
}
