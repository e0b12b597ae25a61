//! The Unix socket's file: creating it privately, replacing a stale one, and removing it.

use anyhow::{Context as _, bail, ensure};
use rustix::fs::Mode;
use rustix::process::umask;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};

/// A listening Unix socket of mode 0600. Dropping it removes the file.
pub(crate) struct Socket {
    listener: UnixListener,
    path: PathBuf,
    inode: u64,
}

impl Socket {
    pub(crate) async fn bind(path: &Path) -> anyhow::Result<Self> {
        let failed = || format!("cannot listen on {}", path.display());
        remove_if_stale(path).await.with_context(failed)?;
        // Changing the mode afterwards would let others connect in between.
        let previous = umask(Mode::from_raw_mode(0o177));
        let listener = UnixListener::bind(path);
        umask(previous);
        let listener = listener.with_context(failed)?;
        Ok(Self { listener, path: path.into(), inode: path.symlink_metadata().with_context(failed)?.ino() })
    }

    pub(crate) async fn accept(&self) -> std::io::Result<UnixStream> {
        Ok(self.listener.accept().await?.0)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The file may belong to another agent by now.
        if self.path.symlink_metadata().is_ok_and(|file| file.ino() == self.inode) {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Removes the socket that a killed agent has left behind, and nothing else.
async fn remove_if_stale(path: &Path) -> anyhow::Result<()> {
    let Ok(file) = path.symlink_metadata() else { return Ok(()) };
    ensure!(file.file_type().is_socket(), "the file exists and is not a socket; choose another `socket`");
    match UnixStream::connect(path).await {
        Ok(_) => bail!("another program is listening there; stop it, or choose another `socket`"),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(std::fs::remove_file(path)?),
        Err(error) => Err(error.into()),
    }
}
