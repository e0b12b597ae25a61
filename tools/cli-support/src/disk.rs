//! Writes files for commands. Each file has its final mode from the start, is written atomically, and is durable when
//! the command exits.

use crate::output::UsageError;
use anyhow::Context as _;
use std::fs::{DirBuilder, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// Who may read a file.
#[derive(Debug, Clone, Copy)]
pub enum Mode {
    /// Everyone.
    Public,
    /// Only the owner can read it, and nobody can write it.
    Secret,
}

/// Writes a new file. Fails if the path exists.
pub fn create(path: &Path, bytes: impl AsRef<[u8]>, mode: Mode) -> anyhow::Result<()> {
    must_be_new(path)?;
    let bits = match mode {
        Mode::Public => 0o644,
        Mode::Secret => 0o400,
    };
    let written = write_temp(path, bytes.as_ref(), bits).and_then(|file| Ok(file.persist_noclobber(path)?));
    written.and_then(|_| sync_parent_dir(path)).with_context(|| format!("cannot write {}", path.display()))
}

/// Creates or replaces a file. A new file is readable by everyone. An existing file keeps its mode and owner, and a
/// symlink is preserved.
pub fn replace(path: &Path, bytes: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let Ok(resolved_path) = path.canonicalize() else { return create(path, bytes, Mode::Public) };
    let write = || {
        let file = write_temp(&resolved_path, bytes.as_ref(), resolved_path.metadata()?.mode() & 0o777)?;
        copy_owner(file.path(), &resolved_path)?;
        file.persist(&resolved_path)?;
        sync_parent_dir(&resolved_path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Copies the owner of `other` to `path`, so that the node's user can still read a file that root has renewed.
pub fn copy_owner(path: &Path, other: &Path) -> std::io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let other = other.metadata()?;
    std::os::unix::fs::chown(path, Some(other.uid()), Some(other.gid()))
}

/// Fails if the path exists, even as a dangling symlink.
pub fn must_be_new(path: &Path) -> Result<(), UsageError> {
    match path.symlink_metadata() {
        Ok(_) => {
            Err(UsageError(format!("{} already exists, and is never overwritten; choose another path", path.display())))
        }
        Err(_) => Ok(()),
    }
}

/// Creates a directory that only its owner can access, unless it exists.
pub fn make_dir(dir: &Path) -> anyhow::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .with_context(|| format!("cannot create {}", dir.display()))
}

/// Appends a suffix to a path, as in `node.key` to `node.key.next`.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Syncs a file's directory, so that the creation or renaming of the file survives a crash.
pub fn sync_parent_dir(path: &Path) -> std::io::Result<()> {
    File::open(parent(path))?.sync_all()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Writes a temporary file. It is created with mode 0600, and gets its final mode before any content.
fn write_temp(path: &Path, bytes: &[u8], mode: u32) -> std::io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(parent(path))?;
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    Ok(file)
}
