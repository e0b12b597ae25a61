//! A lock between processes that share a SoftHSM token, such as the replicas of a node.
//!
//! SoftHSM rewrites the token's file `token.object` at every login. Version 2.6.1 truncates the file, releases its own
//! lock, and only then flushes the new content (SoftHSMv2 pull request 578). A process that reads the file in between
//! finds it empty, and reports that the token is missing or has no PIN. Trying again is no remedy, because a refused
//! PIN is never tried twice. So the calls that read or write that file hold `flock` on the token directory.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Maximum wait for the lock. A login takes milliseconds, so a holder that takes this long is hung. It must not lock
/// the other replicas out of the HSM.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Pause between two attempts to take the lock: about as long as a login.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The configuration files that SoftHSM tries when `SOFTHSM2_CONF` is not set: the user's, below the home directory,
/// and then the system's, where Debian and SoftHSM's own build put it.
const USER_CONF: &str = ".config/softhsm2/softhsm2.conf";
const SYSTEM_CONFS: [&str; 2] = ["/etc/softhsm/softhsm2.conf", "/etc/softhsm2.conf"];

/// SoftHSM's token directory; empty for other modules, which need no lock.
pub struct TokenDirectory(Option<PathBuf>);

/// The lock; released on drop.
pub struct DirectoryLock(File);

impl TokenDirectory {
    /// Finds the directory before the module is initialized, so the module cannot be asked what it is. It counts as
    /// SoftHSM if its file name says so, or if `SOFTHSM2_CONF` is set.
    pub fn for_module(module: &Path) -> Self {
        let has_softhsm_name = module.file_name().is_some_and(|name| name.to_string_lossy().contains("softhsm"));
        let conf = match std::env::var_os("SOFTHSM2_CONF") {
            Some(file) => std::fs::read_to_string(file).ok(),
            None if has_softhsm_name => {
                let user_conf = std::env::var_os("HOME").map(|home| Path::new(&home).join(USER_CONF));
                let mut files = user_conf.into_iter().chain(SYSTEM_CONFS.map(PathBuf::from));
                files.find_map(|file| std::fs::read_to_string(file).ok())
            }
            None => None,
        };
        Self(conf.as_deref().and_then(token_directory))
    }

    /// Takes the lock for a call that writes SoftHSM's token files.
    pub fn lock_exclusive(&self) -> Option<DirectoryLock> {
        self.lock(File::try_lock)
    }

    /// Takes the lock for calls that only read them.
    pub fn lock_shared(&self) -> Option<DirectoryLock> {
        self.lock(File::try_lock_shared)
    }

    /// If the lock cannot be taken, the call proceeds without it. At worst the call fails, and the module reports a
    /// missing directory itself.
    fn lock(&self, try_lock: fn(&File) -> Result<(), TryLockError>) -> Option<DirectoryLock> {
        let directory = File::open(self.0.as_ref()?).ok()?;
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            match try_lock(&directory) {
                Ok(()) => return Some(DirectoryLock(directory)),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
                Err(error) => {
                    tracing::warn!(%error, "cannot lock SoftHSM's token directory; continuing without the lock");
                    return None;
                }
            }
        }
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing is not enough while a forked child has a copy of the descriptor.
        let _released_on_close = self.0.unlock();
    }
}

/// The value of `directories.tokendir`. The last line that sets it counts.
fn token_directory(conf: &str) -> Option<PathBuf> {
    let settings = conf.lines().filter_map(|line| line.split('#').next()?.split_once('='));
    settings.rev().find(|(name, _)| name.trim() == "directories.tokendir").map(|(_, value)| value.trim().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_directory_is_read_from_the_configuration() {
        let conf = "directories.tokendir=/old\n directories.tokendir = /var/my tokens/ # here\n\
                    # directories.tokendir = /commented\nlog.level = ERROR\n";
        assert_eq!(token_directory(conf), Some("/var/my tokens/".into()));
        assert_eq!(token_directory("log.level = ERROR\n"), None);
    }
}
