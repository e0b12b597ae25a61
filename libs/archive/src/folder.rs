//! Archive storage in a directory, usually on a network file system.

use crate::{ArchiveError, Storage};
use rustix::fs::{Advice, OFlags};
use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};

/// A directory with one file for each object. It is never created here, because that would hide an unmounted disk.
#[derive(Debug, Clone)]
pub struct Folder {
    root: PathBuf,
}

impl Folder {
    /// Refers to the directory at `root`, without reading it.
    pub fn at(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    fn path(&self, name: &str) -> Result<PathBuf, ArchiveError> {
        if Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            Ok(self.root.join(name))
        } else {
            Err(ArchiveError::invalid(format!("{name:?} is not a valid object name")))
        }
    }

    /// Directories are synced even if they and the file exist: an earlier process may have died before it synced them.
    fn write(&self, name: &str, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut dir = self.root.clone();
        for part in Path::new(name).parent().into_iter().flatten() {
            match DirBuilder::new().mode(0o750).create(dir.join(part)) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => File::open(&dir)?.sync_all()?,
            }
            dir.push(part);
        }
        if !path.try_exists()? {
            // The files are encrypted, so the group may read them, for example to copy them elsewhere.
            let mode = Permissions::from_mode(0o640);
            let mut file = tempfile::Builder::new().prefix(".partial-").permissions(mode).tempfile_in(&dir)?;
            file.write_all(bytes)?;
            file.as_file().sync_all()?;
            match file.persist_noclobber(path) {
                // Some network file systems have only a plain rename. At worst, it replaces an equivalent object that
                // another replica has just written.
                Err(refused) if refused.error.kind() != ErrorKind::AlreadyExists => drop(refused.file.persist(path)?),
                _ => {}
            }
        }
        File::open(&dir)?.sync_all()
    }
}

impl Storage for Folder {
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        let path = self.path(name)?;
        self.write(name, &path, bytes).map_err(|error| unavailable("write", &path, &error))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, ArchiveError> {
        let path = self.path(name)?;
        read(&path, range).map_err(|error| match error.kind() {
            ErrorKind::NotFound if self.root.is_dir() => ArchiveError::Missing { object: name.to_owned() },
            ErrorKind::NotFound => unavailable("open", &self.root, &error),
            _ => unavailable("read", &path, &error),
        })
    }
}

fn read(path: &Path, range: Range<u64>) -> io::Result<Vec<u8>> {
    // Without NONBLOCK, a named pipe in place of an object would block forever.
    let mut file = OpenOptions::new().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path)?;
    let length = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
    // Reading back must test the device, not the kernel's cache. Not every file system supports this advice.
    let _ = rustix::fs::fadvise(&file, range.start, NonZeroU64::new(length), Advice::DontNeed);
    file.seek(SeekFrom::Start(range.start))?;
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or_default());
    file.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The error for a failed file operation.
pub fn unavailable(operation: &str, path: &Path, error: &io::Error) -> ArchiveError {
    ArchiveError::Unavailable { detail: format!("cannot {operation} {}: {error}", path.display()) }
}
