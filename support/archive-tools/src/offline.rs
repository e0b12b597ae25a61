//! Reads an archive from a local directory, without its node.
//!
//! A node finds objects by the hashes that it keeps. Without them, this module lists the seals and chains them by
//! their checkpoints. Whether the node really signed the result is for the audit to verify.

mod extract;
mod history;

pub use extract::Extraction;
pub use history::{Catalog, History, Problem};

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_archive::internals::{KEYS_DIR, MARKER_MAX_BYTES, decrypt_key_file, field, unavailable};
use tally_archive::{Archive, ArchiveError, Folder, MARKER, Storage as _};
use tally_backup_format::{Decryptor, KEY_FILE_MAX_BYTES, RecoveryError, RecoveryKey};
use tally_domain::{ClusterId, NodeName};

/// The directory of one log's archive, before it is decrypted.
#[derive(Debug)]
pub struct LockedArchive {
    pub dir: PathBuf,
    /// The cluster, as the unauthenticated marker states it.
    pub cluster: ClusterId,
    /// The node, as the unauthenticated marker states it.
    pub node: NodeName,
    id: String,
    key_files: Vec<(RecoveryKey, Vec<u8>)>,
}

impl LockedArchive {
    /// Finds the archive in `dir`, or else those in its subdirectories.
    ///
    /// # Errors
    /// When there is none, or one cannot be read.
    pub fn find(dir: &Path) -> Result<Vec<Self>, ArchiveError> {
        // An archive that has lost its marker must be reported, not skipped.
        let is_archive =
            |dir: &Path| dir.join(MARKER).exists() || [KEYS_DIR, "log"].iter().all(|d| dir.join(d).is_dir());
        let mut dirs = vec![dir.to_owned()];
        if !is_archive(dir) {
            dirs = list(dir)?.iter().map(|name| dir.join(name)).filter(|dir| is_archive(dir)).collect();
        }
        if dirs.is_empty() {
            let dir = dir.display();
            return Err(ArchiveError::invalid(format!(
                "there is no archive in {dir}: specify a directory that contains {MARKER}, or its parent"
            )));
        }
        dirs.iter().map(|dir| Self::read(dir)).collect()
    }

    fn read(dir: &Path) -> Result<Self, ArchiveError> {
        let dir = dir.canonicalize().map_err(|error| unavailable("open", dir, &error))?;
        let folder = Folder::at(&dir);
        let object = dir.join(MARKER).display().to_string();
        if !dir.join(MARKER).exists() {
            return Err(ArchiveError::Missing { object });
        }
        let marker = folder.get(MARKER, 0..MARKER_MAX_BYTES)?;
        if field(&marker, "tally-archive").is_some_and(|version| version != "1") {
            return Err(ArchiveError::invalid(format!("{object} has an unknown format; use a newer tally-recover")));
        }
        let cluster = field(&marker, "cluster").and_then(|name| ClusterId::parse(name).ok());
        let node = field(&marker, "node").and_then(|name| NodeName::parse(name).ok());
        let (Some(cluster), Some(node), Some(id)) = (cluster, node, field(&marker, "id")) else {
            return Err(ArchiveError::Changed { object });
        };
        let mut key_files = Vec::new();
        for name in list(&dir.join(KEYS_DIR))? {
            let file = folder.get(&format!("{KEYS_DIR}/{name}"), 0..KEY_FILE_MAX_BYTES as u64)?;
            // A damaged key file stays beside the copy that repairs it.
            key_files.extend(RecoveryKey::parse(&file).ok().map(|key| (key, file)));
        }
        Ok(Self { dir, cluster, node, id: id.to_owned(), key_files })
    }

    /// The recovery keys that can decrypt the archive.
    pub fn recipients(&self) -> Vec<&RecoveryKey> {
        let mut keys: Vec<_> = self.key_files.iter().map(|(key, _)| key).collect();
        // Of several files for one key, prefer one with the locked private half.
        keys.sort_by_key(|key| (key.id(), key.shares_needed().is_none()));
        keys.dedup_by_key(|key| key.id());
        keys
    }

    /// Decrypts the archive key.
    ///
    /// # Errors
    /// When no key file for this recovery key can be decrypted.
    pub fn unlock(&self, decryptor: &dyn Decryptor) -> Result<OfflineArchive, RecoveryError> {
        let mut failure = RecoveryError::DecryptionFailed;
        for (_, file) in self.key_files.iter().filter(|(key, _)| key.id() == decryptor.id()) {
            match decrypt_key_file(file, decryptor) {
                Ok(key) if key.id() == self.id => {
                    let folder = Folder::at(self.dir.parent().unwrap_or(&self.dir));
                    // A downloaded copy may have another name.
                    let name = self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
                    let archive = Archive::new(Arc::new(folder), &self.cluster, &self.node, key).with_directory(name);
                    return Ok(OfflineArchive { dir: self.dir.clone(), archive });
                }
                Ok(_) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// An archive in a local directory, with its key.
pub struct OfflineArchive {
    dir: PathBuf,
    archive: Archive,
}

impl OfflineArchive {
    /// As [`Archive::add_recipient`].
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub fn add_recipient(&self, recipient: &RecoveryKey) -> Result<(), ArchiveError> {
        self.archive.add_recipient(recipient)
    }
}

/// The sorted names in a directory. Hidden files are unfinished writes, or were added by a file manager.
fn list(dir: &Path) -> Result<Vec<String>, ArchiveError> {
    let entries = match std::fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Vec::new(),
        entries => entries.map_err(|error| unavailable("list", dir, &error))?,
    };
    let names = entries.iter().filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<_> = names.filter(|name| !name.starts_with('.')).collect();
    names.sort();
    Ok(names)
}
