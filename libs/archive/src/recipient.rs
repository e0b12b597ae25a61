//! Key files: the archive key, encrypted to the recovery key of an operator or an auditor.

use crate::{Archive, ArchiveError, ArchiveKey};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use tally_backup_format::{Decryptor, KEY_FILE_MAX_BYTES, RecoveryError, RecoveryKey};
use tally_domain::SecretBytes;

/// The directory of the key files.
pub const KEYS_DIR: &str = "keys";

/// Precedes the key in the RSA plaintext, so that it cannot be confused with the key of a backup.
const CONTEXT: &[u8] = b"tally-archive/1/key\n";

impl Archive {
    /// Ensures that the holder of a recovery key can decrypt the whole archive, including what was written earlier.
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub fn add_recipient(&self, recipient: &RecoveryKey) -> Result<(), ArchiveError> {
        self.check()?;
        let pem = recipient.to_pem();
        // The node cannot decrypt the file, so it recognises an intact one by its MAC.
        let file = |encrypted: &str| {
            let body = format!("{pem}archive-key: {encrypted}\n");
            format!("{body}mac: {}\n", hex::encode(self.key.derive("key-file", body.as_bytes())))
        };
        let plaintext = SecretBytes::new([CONTEXT, self.key.secret().expose()].concat());
        let encrypted = BASE64_STANDARD.encode(recipient.encrypt(plaintext.expose()).map_err(ArchiveError::invalid)?);
        let name = self.key_file_name(recipient);
        self.put(&name, file(&encrypted).as_bytes(), 0..KEY_FILE_MAX_BYTES as u64, |stored| {
            let expected = field(&stored, "archive-key").map(file).unwrap_or_else(|| file(""));
            aws_lc_rs::constant_time::verify_slices_are_equal(expected.as_bytes(), &stored).is_ok()
        })
    }

    /// Whether a key file was written for a recovery key. The file may be damaged.
    ///
    /// # Errors
    /// [`ArchiveError::Unavailable`].
    pub fn had_recipient(&self, recipient: &RecoveryKey) -> Result<bool, ArchiveError> {
        match self.storage.get(&self.path(&self.key_file_name(recipient)), 0..KEY_FILE_MAX_BYTES as u64) {
            Err(ArchiveError::Missing { .. }) => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }

    fn key_file_name(&self, recipient: &RecoveryKey) -> String {
        format!("{KEYS_DIR}/{}.pem", hex::encode(self.key.short::<8>("recipient", recipient.to_pem().as_bytes())))
    }
}

pub fn decrypt(file: &[u8], decryptor: &dyn Decryptor) -> Result<ArchiveKey, RecoveryError> {
    let encrypted = field(file, "archive-key").and_then(|text| BASE64_STANDARD.decode(text).ok());
    let plaintext = decryptor.decrypt(&encrypted.ok_or(RecoveryError::DecryptionFailed)?)?;
    let secret = plaintext.expose().strip_prefix(CONTEXT).map(|key| SecretBytes::new(key.to_vec()));
    secret.and_then(ArchiveKey::from_secret).ok_or(RecoveryError::DecryptionFailed)
}

/// The value of a text file's line `NAME: VALUE`.
pub fn field<'a>(file: &'a [u8], name: &str) -> Option<&'a str> {
    let mut lines = str::from_utf8(file).ok()?.trim_start_matches('\u{feff}').split(['\r', '\n']);
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}
