//! Command input: size-limited files, `-` for standard input, and value parsers for clap.

use crate::output::UsageError;
use anyhow::Context as _;
use std::io::Read;
use std::path::Path;
use tally_domain::{DerivationPath, ExactNetwork, RequestId};

/// Largest file to sign: four times 64 KiB, so that content of that size also fits when it is hex-encoded.
pub const INPUT_MAX_BYTES: u64 = 4 * 64 * 1024;

/// Largest file with an EVM transaction or typed data. It fits the largest batch as hex in UTF-16 several times over.
pub const EVM_FILE_MAX_BYTES: u64 = 4 * 1024 * 1024;

/// The name for `-` in error messages.
const STDIN: &str = "standard input";

/// A file's bytes; `-` is standard input.
pub fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    read_limited(path, INPUT_MAX_BYTES)
}

/// Reads a file or standard input. Fails if it exceeds `max_bytes` bytes.
pub fn read_limited(path: &Path, max_bytes: u64) -> anyhow::Result<Vec<u8>> {
    if path == Path::new("-") {
        check_size(read_prefix(path, max_bytes + 1)?, STDIN, max_bytes)
    } else {
        file(path, max_bytes)
    }
}

/// The first `length` bytes of a file, or all of a shorter one; `-` is standard input.
pub fn read_prefix(path: &Path, length: u64) -> anyhow::Result<Vec<u8>> {
    if path == Path::new("-") { take_prefix(std::io::stdin().lock(), STDIN, length) } else { file_prefix(path, length) }
}

/// Reads a file. Fails if it exceeds `max_bytes` bytes.
pub fn file(path: &Path, max_bytes: u64) -> anyhow::Result<Vec<u8>> {
    check_size(file_prefix(path, max_bytes + 1)?, &path.display().to_string(), max_bytes)
}

/// Reads a small text file, and normalizes its encoding and line endings.
pub fn text(path: &Path) -> anyhow::Result<String> {
    as_text(&file(path, INPUT_MAX_BYTES)?, path)
}

/// Normalizes the encoding and line endings of bytes that were read from `path`.
pub fn as_text(bytes: &[u8], path: &Path) -> anyhow::Result<String> {
    let text = tally_domain::text::read(bytes).map_err(|e| UsageError(format!("{}: {e}", path.display())))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn file_prefix(path: &Path, length: u64) -> anyhow::Result<Vec<u8>> {
    let name = path.display().to_string();
    let file = std::fs::File::open(path).map_err(|e| UsageError(format!("cannot read {name}: {e}")))?;
    take_prefix(file, &name, length)
}

fn take_prefix(reader: impl Read, name: &str, length: u64) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(length).read_to_end(&mut bytes).with_context(|| format!("cannot read {name}"))?;
    Ok(bytes)
}

fn check_size(bytes: Vec<u8>, name: &str, max_bytes: u64) -> anyhow::Result<Vec<u8>> {
    if bytes.len() as u64 > max_bytes {
        return Err(UsageError(format!("{name} is larger than {max_bytes} bytes")).into());
    }
    Ok(bytes)
}

/// Returns the length of the JSON object at the start of `text`, or `None` if it is not closed.
pub fn object_length(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b'{' if !in_string => depth += 1,
            b'}' if !in_string && depth <= 1 => return Some(at + 1),
            b'}' if !in_string => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Reads a request id: 32 hex digits or a UUID.
pub fn request_id(text: &str) -> Result<RequestId, String> {
    RequestId::parse(text).ok_or_else(|| "a request id is 32 hex digits or a UUID, and must not be all zeros".into())
}

/// Parses a derivation path such as `m/0/7`.
pub fn path(text: &str) -> Result<DerivationPath, String> {
    DerivationPath::parse(text).map_err(|e| e.to_string())
}

/// Parses the name of a Bitcoin, Solana or Tron network.
pub fn network(text: &str) -> Result<ExactNetwork, String> {
    let names = || ExactNetwork::ALL.iter().map(|network| network.name()).collect::<Vec<_>>().join(", ");
    ExactNetwork::parse(text).ok_or_else(|| format!("a network is one of {}", names()))
}

/// Parses a duration such as `30m` into milliseconds.
pub fn span(text: &str) -> Result<u64, String> {
    let seconds = tally_domain::time::parse_duration(text).filter(|seconds| *seconds > 0);
    seconds
        .map(|seconds| u64::from(seconds) * 1_000)
        .ok_or_else(|| "expected a duration such as 90s, 30m, 8h or 1d".into())
}
