//! Encodes wrapped data as one line of text that is easy to pipe, paste and search. Plaintext is written only to a
//! private file or, on request, to standard output.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::{Printer, UsageError};
use tally_domain::SecretBytes;

/// The prefix of wrapped data in text form.
const PREFIX: &str = "tally-wrap:v1:";

/// Wrapped data as text.
pub fn encode_blob(blob: &[u8]) -> String {
    format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(blob))
}

/// Reads wrapped data out of a file; `-` is standard input.
pub fn blob(path: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = input::read(path)?;
    let text = std::str::from_utf8(&bytes).map(str::trim).unwrap_or_default();
    let blob = text.strip_prefix(PREFIX).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
    blob.ok_or_else(|| {
        UsageError(format!("{} holds no wrapped data: expected one line that begins with `{PREFIX}`", path.display()))
            .into()
    })
}

/// Reads the plaintext to wrap, byte for byte.
pub fn plaintext(path: &Path) -> anyhow::Result<SecretBytes> {
    Ok(SecretBytes::new(input::read(path)?))
}

/// Writes wrapped data, which is not secret, to a new file. An existing file could be the only copy of another key.
pub fn write_blob(path: &Path, blob: &[u8]) -> anyhow::Result<()> {
    let file = std::fs::OpenOptions::new().write(true).create_new(true).open(path);
    file.and_then(|mut f| writeln!(f, "{}", encode_blob(blob)))
        .map_err(|e| anyhow::anyhow!("cannot write {}: {e}", path.display()))
}

/// Checks the output path for wrapped data before any request is sent. The file must be new, and its directory must
/// exist.
pub fn check_new(path: Option<&Path>) -> Result<(), UsageError> {
    let Some(path) = path.filter(|path| !is_stdout(path)) else { return Ok(()) };
    if path.exists() {
        return Err(UsageError(format!(
            "{} already exists; wrapped data must be written to a new file",
            path.display()
        )));
    }
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if dir.is_dir() {
        Ok(())
    } else {
        Err(UsageError(format!("there is no directory {}; create it first", dir.display())))
    }
}

/// Checks the output path for plaintext before any request is sent. Refuses an existing file, and standard output in
/// JSON mode.
pub fn check_plaintext_path(path: &Path, printer: Printer) -> Result<(), UsageError> {
    if is_stdout(path) {
        let message = "plaintext cannot be written to standard output with --json: specify a file";
        return if printer.is_json() { Err(UsageError(message.into())) } else { Ok(()) };
    }
    if path.exists() {
        return Err(UsageError(format!("{} already exists; plaintext must be written to a new file", path.display())));
    }
    check_new(Some(path))
}

/// Whether the path is `-`, which stands for standard output.
pub fn is_stdout(path: &Path) -> bool {
    path == Path::new("-")
}

/// Writes a plaintext byte for byte to a new file that only its owner can read, or to standard output.
pub fn write_plaintext(path: &Path, plaintext: &SecretBytes) -> anyhow::Result<()> {
    if is_stdout(path) {
        let mut out = std::io::stdout().lock();
        return Ok(out.write_all(plaintext.expose()).and_then(|()| out.flush())?);
    }
    let file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut f| f.write_all(plaintext.expose()))
        .map_err(|e| anyhow::anyhow!("cannot write {}: {e}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_data_round_trips_with_optional_newline_and_other_input_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("blob");
        let parse_text = |text: &str| {
            std::fs::write(&path, text).unwrap();
            blob(&path).ok()
        };
        write_blob(&path, &[0, 255, 7]).unwrap();
        assert!(write_blob(&path, &[1]).is_err() && check_new(Some(&path)).is_err());
        assert!(check_new(Some(&dir.path().join("no/blob"))).is_err());
        check_new(Some(&dir.path().join("new"))).unwrap();
        assert_eq!(blob(&path).unwrap(), [0, 255, 7]);
        assert_eq!(parse_text("  tally-wrap:v1:AP8H\r\n"), Some(vec![0, 255, 7]));
        for bad in ["", "AP8H", "tally-wrap:v2:AP8H", "tally-wrap:v1:AP8=", "tally-wrap:v1:AP+H"] {
            assert_eq!(parse_text(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_plaintext_goes_into_a_new_private_file() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        check_plaintext_path(&path, Printer::new(true)).unwrap();
        write_plaintext(&path, &SecretBytes::new(vec![1, 2])).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(check_plaintext_path(&path, Printer::new(false)).is_err());
        assert!(write_plaintext(&path, &SecretBytes::new(vec![3])).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), [1, 2]);
        assert!(check_plaintext_path(Path::new("-"), Printer::new(true)).is_err());
    }
}
