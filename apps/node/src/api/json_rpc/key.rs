//! Reads the client's intent key, in the form of a client's profile: one line in a file that only its owner can read.

use crate::net::tls::check_private;
use anyhow::{Context as _, bail};
use std::path::Path;
use tally_domain::dsse::SigningKey;
use zeroize::Zeroizing;

/// Largest file: the algorithm's name, a colon, 64 hex digits and a line ending.
const FILE_MAX_BYTES: u64 = 128;

/// Reads the key.
///
/// # Errors
/// An error message for the operator.
pub fn read(path: &Path) -> anyhow::Result<SigningKey> {
    check_private(path)?;
    let display_path = path.display();
    if path.metadata().with_context(|| format!("cannot read {display_path}"))?.len() > FILE_MAX_BYTES {
        bail!("{display_path} is too large for an intent key");
    }
    let text =
        Zeroizing::new(std::fs::read(path).with_context(|| format!("cannot read the intent key {display_path}"))?);
    SigningKey::from_line(&text)
        .with_context(|| format!("{display_path} must hold one line: `ed25519:` or `p256:` and 64 hex digits"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn key_file_must_be_one_line_and_readable_only_by_its_owner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("intent.key");
        let put = |text: &str, mode: u32| {
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            read(&path).map(|key| key.verifying_key()).map_err(|e| format!("{e:#}"))
        };
        let ed = format!("ed25519:{}\n", "0b".repeat(32));
        let p256 = format!("p256:{}", "0c".repeat(32));
        assert_eq!(put(&ed, 0o600).unwrap(), SigningKey::ed25519(&[11; 32]).verifying_key());
        assert_eq!(put(&p256, 0o600).unwrap(), SigningKey::p256(&[12; 32]).unwrap().verifying_key());
        assert!(put(&ed, 0o660).unwrap_err().contains("chmod 0400"));
        for bad in ["", "ed25519:", "rsa:00", &ed.replacen("0b", "", 1), &format!("p256:{}", "00".repeat(32))] {
            assert!(put(bad, 0o600).unwrap_err().contains("one line"), "{bad}");
        }
        assert!(put(&"0".repeat(200), 0o600).unwrap_err().contains("too large"));
    }
}
