//! Reads raw digests: one from the command line, or a list from a file with one on each line.

use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::signatures::{RawDigest, SIGNATURES_MAX};
use tally_domain::{DerivationPath, Digest, text};

/// The content of a request for one raw digest.
#[derive(Debug, Clone)]
pub(super) struct SingleDigest(pub(super) Vec<u8>);

/// Parses the value of `--raw-digest`. The key determines whether 64 bytes are a SHA-512 or end in a Merkle root.
pub(super) fn parse_single(text: &str) -> Result<SingleDigest, String> {
    let bytes = hex::decode(without_prefix(text)).ok().filter(|bytes| matches!(bytes.len(), 32 | 48 | 64));
    let form = "a digest is 64 hex digits, or 128 with a Merkle root appended; an ecdsa-p384 key also takes 96, and \
                a PKCS#1 v1.5 key 96 or 128";
    bytes.map(SingleDigest).ok_or_else(|| form.into())
}

fn without_prefix(text: &str) -> &str {
    text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text)
}

/// Parses a hex digest, optionally followed by the Merkle root of a Taproot output's script tree (BIP-341).
fn parse_digest(text: &str) -> Result<RawDigest, String> {
    let invalid = || "a digest is 64 hex digits, or 128 with a Merkle root appended".to_owned();
    let bytes = hex::decode(without_prefix(text)).map_err(|_| invalid())?;
    let (digest, root) = bytes.split_at_checked(32).ok_or_else(invalid)?;
    let digest = Digest::from_slice(digest).ok_or_else(invalid)?;
    let merkle_root = if root.is_empty() { None } else { Some(Digest::from_slice(root).ok_or_else(invalid)?) };
    Ok(RawDigest { digest, path: DerivationPath::default(), merkle_root })
}

/// Reads the file of `--raw-digests`.
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<RawDigest>> {
    Ok(parse_list(&input::read(path)?).map_err(|why| UsageError(format!("{}: {why}", path.display())))?)
}

/// Skips only empty lines, comments and column headers. Any other line could be a mistyped digest, and skipping it
/// would misalign all later signatures.
fn parse_list(file: &[u8]) -> Result<Vec<RawDigest>, String> {
    let text = text::read(file).map_err(|e| e.to_string())?.to_lowercase().replace("\r\n", "\n");
    let mut digests = Vec::new();
    for (line, number) in text.split(['\n', '\r']).zip(1..) {
        let cells = line.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';' | '|' | '"'));
        let cells: Vec<_> = cells.filter(|cell| !cell.is_empty()).take_while(|cell| !cell.starts_with('#')).collect();
        let read = match cells.as_slice() {
            [] | ["sep=" | "digest"] | ["digest", "path"] | ["path", "digest"] => continue,
            [digest] => parse_digest(digest),
            [path, digest] if *path == "m" || path.starts_with("m/") => at_path(digest, path),
            [digest, path] => at_path(digest, path),
            _ => Err("a line must have a digest in hex, an optional path such as m/0/7, and no third column".into()),
        };
        digests.push(read.map_err(|why| format!("line {number}: {why} (begin a title or comment with #)"))?);
    }
    match digests.len() {
        0 => Err("the file has no digests".into()),
        1..=SIGNATURES_MAX => Ok(digests),
        count => {
            Err(format!("the file has {count} digests, but only {SIGNATURES_MAX} fit into one request; split the file"))
        }
    }
}

fn at_path(digest: &str, path: &str) -> Result<RawDigest, String> {
    let parsed = parse_digest(digest)?;
    Ok(RawDigest { path: input::path(path)?, ..parsed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_list_is_read_in_common_file_formats() {
        let a = "ab".repeat(32);
        let b = "cd".repeat(32);
        let root = "ef".repeat(32);
        let wanted = Ok(vec![
            RawDigest { digest: Digest([0xab; 32]), path: input::path("m/0/7").unwrap(), merkle_root: None },
            RawDigest { merkle_root: Some(Digest([0xef; 32])), ..parse_digest(&b).unwrap() },
        ]);
        for file in [
            format!("{a} m/0/7\n{b}{root}"),
            format!("\u{feff}sep=;\r\nDigest;Path\r\n\"0x{a}\";M/0/7\r\n;\r\n{b}{root};\r\n").to_uppercase(),
            format!("# inputs\rm/0/7\t{a} # first\r\r{b}{root}\r"),
        ] {
            assert_eq!(parse_list(file.as_bytes()), wanted, "{file}");
        }
    }

    #[test]
    fn unparsable_line_is_reported_and_never_skipped() {
        let a = "ab".repeat(32);
        for (file, why) in [
            (format!("abab\n{a}"), "line 1: a digest is 64 hex digits"),
            (format!("{a}\r\n\r\n{a} m/0'"), "line 3: hardened"),
            (format!("{a} m/0 m/1"), "line 1: a line must have a digest"),
            ("digest,path\n".into(), "no digests"),
            (format!("{a}\n").repeat(101), "101 digests, but only 100 fit"),
        ] {
            assert!(parse_list(file.as_bytes()).unwrap_err().contains(why), "{why}");
        }
    }
}
