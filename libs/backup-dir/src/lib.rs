//! Access to a node's backup directory, shared by the node, the offline recovery tool and the CLI.
//!
//! Does: writes files atomically and reads them back from the device; lists, reads and destroys files. Every call
//! blocks. Does not: decrypt backups, or create the directory, which would hide an unmounted disk.
//!
//! A recovery drill is an offline test that the backups can be decrypted and used. Its result is stored in the
//! directory as a "receipt".

use rustix::fs::{Advice, OFlags};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use tally_backup_format::drill::{RECEIPT_FILE, RECEIPT_MAX_BYTES, Receipt};
use tally_backup_format::{
    Backup, FILE_MAX_BYTES, FILE_SUFFIX, FILES_MAX, KEY_FILE_MAX_BYTES, RecoveryError, RecoveryKey,
};
use tally_domain::Digest;

/// Why a file was not read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackupDirError {
    #[error("cannot {operation} {}: {error}", path.display())]
    Io { operation: &'static str, path: PathBuf, error: io::Error },
    #[error("{}: {error}", path.display())]
    Content { path: PathBuf, error: RecoveryError },
    #[error("{} differs from the data that was written: replace the backup storage", path.display())]
    ReadBack { path: PathBuf },
    #[error("{} has more than {FILES_MAX} backups: move some shares of old epochs out of it, and run `tally recovery prune`", path.display())]
    TooMany { path: PathBuf },
}

fn io_error(operation: &'static str, path: &Path) -> impl Fn(io::Error) -> BackupDirError {
    move |error| BackupDirError::Io { operation, path: path.to_owned(), error }
}

/// A file's length and modification time. The file need not be read again while they are unchanged.
pub type FileStamp = Option<(u64, SystemTime)>;

/// One node's backup directory.
#[derive(Debug, Clone)]
pub struct BackupDir {
    dir: PathBuf,
}

impl BackupDir {
    /// Refers to the backup directory at `dir`, without reading it.
    pub fn at(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The names of all backups, each with its stamp.
    ///
    /// # Errors
    /// When the directory cannot be read or has too many backups.
    pub fn list(&self) -> Result<BTreeMap<String, FileStamp>, BackupDirError> {
        let mut files = BTreeMap::new();
        for entry in std::fs::read_dir(&self.dir).map_err(io_error("list", &self.dir))? {
            let name = entry.map_err(io_error("list", &self.dir))?.file_name().to_string_lossy().into_owned();
            // On foreign file systems macOS leaves a `._NAME` beside each file that it copies.
            if name.ends_with(FILE_SUFFIX) && !name.starts_with('.') {
                files.insert(name.clone(), self.stamp(&name));
            }
            if files.len() > FILES_MAX {
                return Err(BackupDirError::TooMany { path: self.dir.clone() });
            }
        }
        Ok(files)
    }

    /// The stamp of a file; `None` if it is not there.
    pub fn stamp(&self, file: &str) -> FileStamp {
        let metadata = std::fs::metadata(self.dir.join(file)).ok()?;
        Some((metadata.len(), metadata.modified().ok()?))
    }

    /// Reads one backup.
    ///
    /// # Errors
    /// When the file is unreadable or corrupt.
    pub fn read(&self, file: &str) -> Result<Backup, BackupDirError> {
        read_backup(&self.dir.join(file))
    }

    /// Reads the backup directory's copy of a recovery key file.
    ///
    /// # Errors
    /// When the file is unreadable or corrupt.
    pub fn recovery_key(&self, id: Digest) -> Result<RecoveryKey, BackupDirError> {
        read_key(&self.dir.join(RecoveryKey::file_name(id)))
    }

    /// Reads the receipt of the last recovery drill. Returns `None` if there was no drill.
    ///
    /// # Errors
    /// When the file exists but is unreadable or corrupt.
    pub fn receipt(&self) -> Result<Option<Receipt>, BackupDirError> {
        match read_and_parse(&self.dir.join(RECEIPT_FILE), RECEIPT_MAX_BYTES, Receipt::parse) {
            Err(BackupDirError::Io { error, .. }) if error.kind() == ErrorKind::NotFound => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Writes a backup as [`Self::put`] does.
    ///
    /// # Errors
    /// [`BackupDirError`].
    pub fn write(&self, backup: &Backup) -> Result<(), BackupDirError> {
        self.put(&backup.file_name(), backup.to_text().as_bytes())
    }

    /// Writes a file durably, accessible only to its owner. The file is read back before it is renamed into place,
    /// replacing any earlier version.
    ///
    /// # Errors
    /// [`BackupDirError`].
    pub fn put(&self, file: &str, bytes: &[u8]) -> Result<(), BackupDirError> {
        self.put_with_mode(file, bytes, 0o600)
    }

    /// Writes the receipt of a drill. The node must be able to read it, whichever user has run the drill.
    ///
    /// # Errors
    /// [`BackupDirError`].
    pub fn put_receipt(&self, json: &[u8]) -> Result<(), BackupDirError> {
        self.put_with_mode(RECEIPT_FILE, json, 0o644)
    }

    fn put_with_mode(&self, file: &str, bytes: &[u8], mode: u32) -> Result<(), BackupDirError> {
        let path = self.dir.join(file);
        let partial = self.dir.join(format!(".{file}.partial"));
        // Remove any partial file left by a crash. If the removal fails, the creation below fails too.
        let _ = std::fs::remove_file(&partial);
        create(&partial, bytes, mode).map_err(io_error("write", &path))?;
        if read(&partial, bytes.len())? != bytes {
            return Err(BackupDirError::ReadBack { path });
        }
        std::fs::rename(&partial, &path).and_then(|()| sync_parent_dir(&path)).map_err(io_error("write", &path))
    }

    /// As [`Self::destroy`], but a crash leaves no half-overwritten backup.
    ///
    /// # Errors
    /// [`BackupDirError::Io`].
    pub fn discard(&self, file: &str) -> Result<(), BackupDirError> {
        let path = self.dir.join(file);
        let hidden_name = format!(".{file}.partial");
        match std::fs::rename(&path, self.dir.join(&hidden_name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error("destroy", &path)(error)),
            _ => self.destroy_or_unlink(&hidden_name),
        }
    }

    /// A hard-link snapshot (`cp -al`) shares a file's blocks, so such a file is removed without being overwritten.
    fn destroy_or_unlink(&self, file: &str) -> Result<(), BackupDirError> {
        let path = self.dir.join(file);
        if path.metadata().is_ok_and(|file| file.nlink() > 1) {
            return std::fs::remove_file(&path).map_err(io_error("destroy", &path));
        }
        self.destroy(file)
    }

    /// Destroys partial backups left by a crash during a write or discard. No backup may be written concurrently.
    ///
    /// # Errors
    /// [`BackupDirError::Io`].
    pub fn destroy_partial_files(&self) -> Result<(), BackupDirError> {
        for entry in std::fs::read_dir(&self.dir).map_err(io_error("list", &self.dir))? {
            let name = entry.map_err(io_error("list", &self.dir))?.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') && name.strip_suffix(".partial").is_some_and(|rest| rest.ends_with(FILE_SUFFIX)) {
                self.destroy_or_unlink(&name)?;
            }
        }
        Ok(())
    }

    /// Overwrites a file and removes it. A missing file counts as destroyed. Flash memory and snapshots may keep the
    /// old blocks.
    ///
    /// # Errors
    /// [`BackupDirError::Io`].
    pub fn destroy(&self, file: &str) -> Result<(), BackupDirError> {
        let path = self.dir.join(file);
        let destroy = || {
            let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
            let mut file = OpenOptions::new().write(true).custom_flags(flags).open(&path)?;
            io::copy(&mut io::repeat(0).take(file.metadata()?.len()), &mut file)?;
            file.sync_all()?;
            std::fs::remove_file(&path)?;
            sync_parent_dir(&path)
        };
        match destroy() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            outcome => outcome.map_err(io_error("destroy", &path)),
        }
    }
}

/// Reads a backup from any path.
///
/// # Errors
/// When the file is unreadable or corrupt.
pub fn read_backup(path: &Path) -> Result<Backup, BackupDirError> {
    read_and_parse(path, FILE_MAX_BYTES, Backup::parse)
}

/// Reads a recovery key file from any path.
///
/// # Errors
/// When the file is unreadable or corrupt.
pub fn read_key(path: &Path) -> Result<RecoveryKey, BackupDirError> {
    read_and_parse(path, KEY_FILE_MAX_BYTES, RecoveryKey::parse)
}

fn read_and_parse<T>(
    path: &Path,
    max_bytes: usize,
    parse: fn(&[u8]) -> Result<T, RecoveryError>,
) -> Result<T, BackupDirError> {
    parse(&read(path, max_bytes)?).map_err(|error| BackupDirError::Content { path: path.to_owned(), error })
}

/// A file's bytes, from the device and not from the kernel's cache where the file system allows that.
///
/// # Errors
/// When the file is unreadable or longer than `max_bytes` bytes.
pub fn read(path: &Path, max_bytes: usize) -> Result<Vec<u8>, BackupDirError> {
    let file = File::open(path).map_err(io_error("read", path))?;
    // A pipe has no cache to drop.
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
    // Allocate the full capacity up front. The file may be secret, and a growing vector leaves copies in memory.
    let length = file.metadata().ok().and_then(|metadata| usize::try_from(metadata.len()).ok());
    let mut bytes = Vec::with_capacity(length.unwrap_or_default().min(max_bytes) + 1);
    file.take(max_bytes as u64 + 1).read_to_end(&mut bytes).map_err(io_error("read", path))?;
    if bytes.len() > max_bytes {
        return Err(BackupDirError::Content {
            path: path.to_owned(),
            error: RecoveryError::TooLarge { most: max_bytes },
        });
    }
    Ok(bytes)
}

/// Writes a new file durably, accessible only to its owner.
///
/// # Errors
/// When it is there already, or cannot be written.
pub fn write_new(path: &Path, bytes: &[u8]) -> Result<(), BackupDirError> {
    create(path, bytes, 0o600).and_then(|()| sync_parent_dir(path)).map_err(io_error("write", path))
}

fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    // The umask may have taken bits away. FAT has no modes, and may refuse.
    let _ = file.set_permissions(Permissions::from_mode(mode));
    // Remove the file on failure, or a partial file would be mistaken for a complete one.
    file.write_all(bytes).and_then(|()| file.sync_all()).inspect_err(|_| drop(std::fs::remove_file(path)))
}

fn sync_parent_dir(path: &Path) -> io::Result<()> {
    File::open(std::path::absolute(path)?.parent().unwrap_or(Path::new("/")))?.sync_all()
}
