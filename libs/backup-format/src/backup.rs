//! The backup file format: lines of `name: value`. A fresh AES key encrypts the secret and authenticates every line
//! before it. The recovery key encrypts that AES key. The last line is a checksum, so that a node can detect corruption
//! without any key.

use crate::error::{RecoveryError, text};
use crate::{BackupKind, Decryptor, Label, RecoveryKey, cipher};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use std::iter::Peekable;
use tally_domain::{Digest, SecretBytes, UnixMillis};
use zeroize::Zeroizing;

/// The maximum size of one file's secret, which is decrypted in memory. Larger data is split across files.
pub const SECRET_MAX_BYTES: usize = 16 * 1024 * 1024;

/// Largest file: the largest secret in Base64, and room for the other lines.
pub const FILE_MAX_BYTES: usize = 2 * SECRET_MAX_BYTES;

/// The maximum size of the lines before the secret, which keeps a file within [`FILE_MAX_BYTES`].
const HEADER_MAX_BYTES: usize = SECRET_MAX_BYTES / 2;

const VERSION: u64 = 1;

/// The name prefix of fields that are specific to one kind of backup.
const FIELD_PREFIX: &str = "about-";

/// The contents of a backup before encryption.
pub struct Draft {
    /// Identifies the item that is backed up.
    pub label: Label,
    /// Unencrypted metadata: one line of printable ASCII each, under names without a colon.
    pub fields: BTreeMap<String, String>,
    /// Keys that an HSM has wrapped to the recovery key.
    pub wrapped: Vec<Vec<u8>>,
    /// The secret; may be empty.
    pub secret: SecretBytes,
}

/// An encrypted backup. Anybody can encrypt to a recovery key, so the reader must check the secret against a certified
/// record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// Identifies the item that is backed up.
    pub label: Label,
    pub created_at: UnixMillis,
    /// The ID of the recovery key that decrypts it.
    pub recovery_key: Digest,
    /// As in [`Draft`].
    pub fields: BTreeMap<String, String>,
    /// As in [`Draft`].
    pub wrapped: Vec<Vec<u8>>,
    pub(crate) file_key: Vec<u8>,
    data: Vec<u8>,
}

impl Backup {
    /// Encrypts a draft to `key`.
    ///
    /// # Errors
    /// When the draft is too large, or has a field that would not read back.
    pub fn seal<R: CryptoRng>(
        draft: Draft,
        key: &RecoveryKey,
        created_at: UnixMillis,
        rng: &mut R,
    ) -> Result<Self, RecoveryError> {
        let Draft { label, fields, wrapped, secret } = draft;
        if !is_trimmed_printable_ascii(&label.name) || !fields.iter().all(|(name, value)| is_valid_field(name, value)) {
            return Err(RecoveryError::Damaged { field: FIELD_PREFIX });
        }
        let mut file_key = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *file_key);
        let recovery_key = key.id();
        let data = Vec::new();
        let backup =
            Self { label, created_at, recovery_key, fields, wrapped, file_key: key.encrypt(&*file_key)?, data };
        let header = backup.header();
        if secret.len() > SECRET_MAX_BYTES || header.len() > HEADER_MAX_BYTES {
            return Err(RecoveryError::TooLarge { most: SECRET_MAX_BYTES });
        }
        Ok(Self { data: cipher::encrypt(&*file_key, header.as_bytes(), secret.expose())?, ..backup })
    }

    /// Decrypts the secret.
    ///
    /// # Errors
    /// [`RecoveryError::OtherKey`], `DecryptionFailed`, and any error of the `decryptor`.
    pub fn open(&self, decryptor: &dyn Decryptor) -> Result<SecretBytes, RecoveryError> {
        if decryptor.id() != self.recovery_key {
            return Err(RecoveryError::OtherKey { needed: self.recovery_key, given: decryptor.id() });
        }
        let file_key = decryptor.decrypt(&self.file_key)?;
        cipher::decrypt(file_key.expose(), self.header().as_bytes(), &self.data).ok_or(RecoveryError::DecryptionFailed)
    }

    /// How near the file is to the size that [`Self::seal`] refuses, in percent.
    pub fn percent_full(&self) -> usize {
        let header = self.header().len() * 100 / HEADER_MAX_BYTES;
        let secret = self.data.len() * 100 / SECRET_MAX_BYTES;
        header.max(secret)
    }

    pub fn file_name(&self) -> String {
        self.label.file_name(self.recovery_key)
    }

    /// The `sha256sum` of the file as the node wrote it.
    pub fn digest(&self) -> Digest {
        Digest::of(self.to_text().as_bytes())
    }

    pub fn to_text(&self) -> String {
        let body = self.body();
        format!("{body}checksum: {}\n", Digest::of(body.as_bytes()))
    }

    /// The bytes of a field in hex.
    ///
    /// # Errors
    /// [`RecoveryError::Damaged`].
    pub fn hex_field(&self, field: &'static str) -> Result<Vec<u8>, RecoveryError> {
        self.fields.get(field).and_then(|value| hex::decode(value).ok()).ok_or(RecoveryError::Damaged { field })
    }

    fn body(&self) -> String {
        format!("{}data: {}\n", self.header(), BASE64_STANDARD.encode(&self.data))
    }

    fn header(&self) -> String {
        let Label { kind, cluster, node, name, version, id } = &self.label;
        let mut text = format!(
            "tally-backup: {VERSION}\nkind: {}\ncluster: {cluster}\nnode: {node}\nname: {name}\nversion: {version}\n\
             id: {id}\nmade-ms: {}\nrecovery-key: {}\n",
            kind.as_str(),
            self.created_at.0,
            self.recovery_key
        );
        text.extend(self.fields.iter().map(|(name, value)| format!("{FIELD_PREFIX}{name}: {value}\n")));
        text.extend(self.wrapped.iter().map(|key| format!("wrapped: {}\n", BASE64_STANDARD.encode(key))));
        text + &format!("file-key: {}\n", BASE64_STANDARD.encode(&self.file_key))
    }

    /// Parses a file. Tolerates changes to its encoding, line endings, blank lines and the spaces around its lines.
    ///
    /// # Errors
    /// [`RecoveryError::NotABackup`], `Version`, `Damaged`, `TooLarge`, `NotText`.
    pub fn parse(file: &[u8]) -> Result<Self, RecoveryError> {
        let text = text(file, FILE_MAX_BYTES)?;
        let lines = text.split('\n').flat_map(|line| line.split('\r')).map(str::trim).filter(|line| !line.is_empty());
        let pairs = lines.map(|line| line.split_once(':').map_or(("", ""), |(name, value)| (name, value.trim())));
        let mut lines = Lines(pairs.peekable());
        match lines.parse_next("tally-backup").map_err(|_| RecoveryError::NotABackup)? {
            VERSION => {}
            version => return Err(RecoveryError::Version { version }),
        }
        let label = Label {
            kind: lines.parse_next_with("kind", BackupKind::parse)?,
            cluster: lines.parse_next("cluster")?,
            node: lines.parse_next("node")?,
            name: lines.parse_next_with("name", |name| is_trimmed_printable_ascii(name).then(|| name.to_owned()))?,
            version: lines.parse_next("version")?,
            id: lines.parse_next_with("id", digest)?,
        };
        let created_at = UnixMillis(lines.parse_next("made-ms")?);
        let recovery_key = lines.parse_next_with("recovery-key", digest)?;
        let mut fields = BTreeMap::new();
        let mut wrapped = Vec::new();
        while let Some((name, value)) =
            lines.0.next_if(|(name, value)| name.starts_with(FIELD_PREFIX) && is_valid_field(name, value))
        {
            if fields.insert(name.replacen(FIELD_PREFIX, "", 1), value.to_owned()).is_some() {
                return Err(RecoveryError::Damaged { field: FIELD_PREFIX });
            }
        }
        while lines.0.peek().is_some_and(|(name, _)| *name == "wrapped") {
            wrapped.push(lines.parse_next_with("wrapped", base64)?);
        }
        let file_key = lines.parse_next_with("file-key", base64)?;
        let data = lines.parse_next_with("data", base64)?;
        let backup = Self { label, created_at, recovery_key, fields, wrapped, file_key, data };
        let is_intact = lines.parse_next_with("checksum", digest)? == Digest::of(backup.body().as_bytes())
            && lines.0.next().is_none();
        if is_intact { Ok(backup) } else { Err(RecoveryError::Damaged { field: "checksum" }) }
    }
}

struct Lines<I: Iterator>(Peekable<I>);

impl<'a, I: Iterator<Item = (&'a str, &'a str)>> Lines<I> {
    fn parse_next_with<T>(
        &mut self,
        field: &'static str,
        read: impl Fn(&str) -> Option<T>,
    ) -> Result<T, RecoveryError> {
        let line = self.0.next().filter(|(name, _)| *name == field);
        line.and_then(|(_, value)| read(value)).ok_or(RecoveryError::Damaged { field })
    }

    fn parse_next<T: std::str::FromStr>(&mut self, field: &'static str) -> Result<T, RecoveryError> {
        self.parse_next_with(field, |value| value.parse().ok())
    }
}

fn is_valid_field(name: &str, value: &str) -> bool {
    is_trimmed_printable_ascii(name) && !name.contains(':') && is_trimmed_printable_ascii(value)
}

/// Whether the text reads back unchanged and contains no terminal control characters.
fn is_trimmed_printable_ascii(text: &str) -> bool {
    text.bytes().all(|b| matches!(b, b' '..=b'~')) && text.trim() == text
}

fn digest(text: &str) -> Option<Digest> {
    Digest::from_slice(&hex::decode(text).ok()?)
}

fn base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text).ok()
}
