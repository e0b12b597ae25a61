//! Checks the files behind an open store. A write to a deleted file succeeds, but is lost when the file is closed.

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use tally_ports::store::StoreError;

/// Size of the trial write on a disk that has failed. It exceeds what a signature writes, so that a few free blocks do
/// not count as a recovery.
const TRIAL_BYTES: usize = 256 * 1024;

/// Identifies a file independently of its name.
#[derive(PartialEq, Eq)]
struct FileId {
    device: u64,
    inode: u64,
}

impl FileId {
    /// Does not open the file, because closing it would drop SQLite's locks on it.
    fn of(path: &Path) -> std::io::Result<Self> {
        // Once a file's times have been read, Linux updates its inode at the very next write ("Multigrain Timestamps" in
        // its manual), which would burden every commit. The plain call is for systems without `statx`.
        match statx(CWD, path, AtFlags::empty(), StatxFlags::INO) {
            Ok(file) => Ok(Self { device: makedev(file.stx_dev_major, file.stx_dev_minor), inode: file.stx_ino }),
            Err(_) => path.metadata().map(|metadata| Self { device: metadata.dev(), inode: metadata.ino() }),
        }
    }
}

/// The database and its write-ahead log, as they were when the store was opened.
pub struct StoreFiles {
    database: PathBuf,
    opened: Vec<(PathBuf, FileId)>,
}

impl StoreFiles {
    pub fn new(database: &Path) -> Result<Self, StoreError> {
        let mut wal = database.as_os_str().to_owned();
        wal.push("-wal");
        let identify = |path: PathBuf| match FileId::of(&path) {
            Ok(id) => Ok((path, id)),
            Err(error) => Err(crate::open::io_error(&path, &error)),
        };
        Ok(Self { database: database.into(), opened: vec![identify(database.into())?, identify(wal.into())?] })
    }

    /// Fails if a restart would not find the files that are open now.
    pub fn check_in_place(&self) -> Result<(), StoreError> {
        let gone = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::StaleNetworkFileHandle];
        let is_lost = |path: &Path, opened: &FileId| match FileId::of(path) {
            Ok(current) => current != *opened,
            Err(error) => gone.contains(&error.kind()),
        };
        let Some((path, _)) = self.opened.iter().find(|(path, opened)| is_lost(path, opened)) else { return Ok(()) };
        let detail = format!(
            "{} was deleted, moved or replaced while the node was running; read docs/operate/disk-faults.md before \
             you stop the node",
            path.display()
        );
        Err(StoreError::Unavailable { detail })
    }

    /// Waits for the disk without writing any data. Only the duration matters: errors are left to real writes.
    pub fn probe(&self) {
        if let Some(Ok(directory)) = self.database.parent().map(File::open) {
            drop(directory.sync_all());
        }
    }

    /// Whether the disk accepts a temporary file beside the database.
    pub fn accepts_data(&self) -> bool {
        let path = self.database.with_extension("probe");
        let write = |mut file: File| file.write_all(&vec![0xff; TRIAL_BYTES]).and_then(|()| file.sync_data());
        let written = File::create(&path).and_then(write);
        written.and(std::fs::remove_file(&path)).is_ok()
    }
}
