//! Command input: size-limited files, `-` for standard input, and value parsers for clap.

use crate::output::Usage;
use anyhow::Context as _;
use std::io::Read;
use std::path::Path;
use tally_domain::{DerivationPath, Network, RequestId};

/// Largest file to sign: four times what an intent may hold, so that hex of it fits too.
pub const INPUT_MAX_BYTES: u64 = 4 * 64 * 1024;

/// The name for `-` in error messages.
const STDIN: &str = "standard input";

/// A file's bytes; `-` is standard input.
pub fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    read_most(path, INPUT_MAX_BYTES)
}

/// Reads a file or standard input. Fails if it exceeds `most` bytes.
pub fn read_most(path: &Path, most: u64) -> anyhow::Result<Vec<u8>> {
    if path == Path::new("-") { at_most(read_start(path, most + 1)?, STDIN, most) } else { file(path, most) }
}

/// The first `length` bytes of a file, or all of a shorter one; `-` is standard input.
pub fn read_start(path: &Path, length: u64) -> anyhow::Result<Vec<u8>> {
    if path == Path::new("-") { start(std::io::stdin().lock(), STDIN, length) } else { file_start(path, length) }
}

/// Reads a file. Fails if it exceeds `most` bytes.
pub fn file(path: &Path, most: u64) -> anyhow::Result<Vec<u8>> {
    at_most(file_start(path, most + 1)?, &path.display().to_string(), most)
}

/// Reads a small text file, and normalizes its encoding and line endings.
pub fn text(path: &Path) -> anyhow::Result<String> {
    as_text(&file(path, INPUT_MAX_BYTES)?, path)
}

/// Normalizes the encoding and line endings of bytes that were read from `path`.
pub fn as_text(bytes: &[u8], path: &Path) -> anyhow::Result<String> {
    let text = tally_domain::text::read(bytes).map_err(|e| Usage(format!("{}: {e}", path.display())))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn file_start(path: &Path, length: u64) -> anyhow::Result<Vec<u8>> {
    let name = path.display().to_string();
    let file = std::fs::File::open(path).map_err(|e| Usage(format!("cannot read {name}: {e}")))?;
    start(file, &name, length)
}

fn start(reader: impl Read, name: &str, length: u64) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(length).read_to_end(&mut bytes).with_context(|| format!("cannot read {name}"))?;
    Ok(bytes)
}

fn at_most(bytes: Vec<u8>, name: &str, most: u64) -> anyhow::Result<Vec<u8>> {
    if bytes.len() as u64 > most {
        return Err(Usage(format!("{name} is larger than {most} bytes")).into());
    }
    Ok(bytes)
}

/// Returns the length of the JSON object at the start of `text`, or `None` if it is not closed.
pub fn object_length(text: &str) -> Option<usize> {
    let (mut depth, mut in_text, mut escaped) = (0_usize, false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_text => escaped = true,
            b'"' => in_text = !in_text,
            b'{' if !in_text => depth += 1,
            b'}' if !in_text && depth <= 1 => return Some(at + 1),
            b'}' if !in_text => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Reads a request id: 32 hex digits.
pub fn request_id(text: &str) -> Result<RequestId, String> {
    RequestId::from_hex(text).ok_or_else(|| "a request id is 32 hex digits, not all zero".into())
}

/// Reads `m/0/7`.
pub fn path(text: &str) -> Result<DerivationPath, String> {
    DerivationPath::parse(text).map_err(|e| e.to_string())
}

/// Reads a network of Bitcoin or Solana.
pub fn network(text: &str) -> Result<Network, String> {
    Network::parse(text).ok_or_else(|| format!("a network is {}", Network::NAMES))
}

/// Parses a duration such as `30m` into milliseconds.
pub fn span(text: &str) -> Result<u64, String> {
    let seconds = tally_domain::time::parse_span(text).filter(|seconds| *seconds > 0);
    seconds.map(|seconds| u64::from(seconds) * 1_000).ok_or_else(|| "expected a duration such as 90s, 30m, 8h or 1d".into())
}
