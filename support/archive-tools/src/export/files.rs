//! File operations of an export. Only the owner may read its files: a log reveals payees and amounts, and contains
//! every signed JWT.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, BufReader, ErrorKind, Read as _, Seek as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use tally_audit::Frontier;
use tally_audit::event::ENTRY_MAX_BYTES;
use tally_audit::merkle::leaf_hash;

/// Large enough that system calls cost much less than hashing.
pub(super) const BUFFER_BYTES: usize = 256 * 1024;

/// A stored [`Position`] has two numbers and at most 48 hashes.
const POSITION_MAX_BYTES: usize = 2048;

/// The end of an entry in a file, and the log up to there.
#[derive(Default)]
pub(super) struct Position {
    pub bytes: u64,
    pub log: Frontier,
}

impl Position {
    pub(super) fn read(path: &Path) -> Option<Self> {
        let stored = read(path, POSITION_MAX_BYTES).ok()?;
        let (bytes, log) = stored.split_first_chunk()?;
        Some(Self { bytes: u64::from_be_bytes(*bytes), log: Frontier::from_bytes(log).ok()? })
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        replace(path, &[self.bytes.to_be_bytes().to_vec(), self.log.to_bytes()].concat())
    }
}

/// As [`scan_file`], for a file that is not open.
pub(super) fn scan(path: &Path, log: Frontier, size: u64) -> io::Result<Position> {
    scan_file(&File::open(path)?, log, size)
}

/// Appends a file's entries to `log` until it has `size` entries, or the file has no further whole entry.
pub(super) fn scan_file(mut file: &File, log: Frontier, size: u64) -> io::Result<Position> {
    let file_bytes = file.metadata()?.len();
    file.rewind()?;
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, file);
    let mut position = Position { bytes: 0, log };
    let mut prefix = [0; 4];
    let mut entry = Vec::new();
    while position.log.size() < size && position.bytes + 4 <= file_bytes {
        reader.read_exact(&mut prefix)?;
        let length = u32::from_be_bytes(prefix);
        let end = position.bytes + 4 + u64::from(length);
        if length as usize > ENTRY_MAX_BYTES || end > file_bytes {
            break;
        }
        entry.resize(length as usize, 0);
        reader.read_exact(&mut entry)?;
        position.log.append(leaf_hash(&entry));
        position.bytes = end;
    }
    Ok(position)
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)
}

/// Opens or creates a file for appending. Returns `None` if another process has locked it.
pub(super) fn open_locked(path: &Path) -> io::Result<Option<File>> {
    let file = open(path)?;
    match file.try_lock() {
        // The previous holder may have removed or renamed the file before it released the lock.
        Ok(()) => Ok(is_at(&file, path).then_some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

pub(super) fn is_at(file: &File, path: &Path) -> bool {
    matches!((file.metadata(), path.metadata()), (Ok(a), Ok(b)) if (a.dev(), a.ino()) == (b.dev(), b.ino()))
}

/// Reads up to one byte more than `max_bytes`, so that a parser can tell that the file is too large.
pub(super) fn read(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn if_exists<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

pub(super) fn create_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    File::open(dir.join(".."))?.sync_all()
}

pub(super) fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Writes a file atomically and durably.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.with_file_name("."))?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    sync_parent(path)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)?;
    sync_parent(path)
}

pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}
