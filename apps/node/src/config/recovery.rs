//! `[recovery]`: the recovery key and the backup directory.

use super::{Config, Mode};
use anyhow::{Context as _, ensure};
use serde::Deserialize;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use tally_backup_format::{KeyBits, RecoveryKey};

/// The node's recovery key and backup directory.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    /// The file with this node's own recovery key, as written by `tally-recover keygen`.
    pub key: PathBuf,
    /// The backup directory, for this node only. In production, it must be on a different file system from `data_dir`.
    /// The name `medium` is also accepted.
    #[serde(alias = "medium")]
    pub backup_dir: PathBuf,
}

impl Recovery {
    /// Reads the key.
    ///
    /// # Errors
    /// When the file is not a valid recovery key, or the key is too short for production.
    pub fn read_key(&self, mode: Mode) -> anyhow::Result<RecoveryKey> {
        let key = tally_backup_dir::read_key(&self.key).context("[recovery] `key`")?;
        let bits = key.bits();
        let needed = KeyBits::Production as usize;
        ensure!(
            mode == Mode::Development || bits >= needed,
            "[recovery] `key` has {bits} bits, but production mode requires at least {needed}: generate a new key \
             with `tally-recover keygen`"
        );
        ensure!(
            key.exponent() == [1, 0, 1],
            "[recovery] `key` must have the public exponent 65537, which HSMs use for key wrapping"
        );
        Ok(key)
    }

    /// Checks that the backup directory exists, and would not be lost with the data directory.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub fn check_backup_dir(&self, config: &Config) -> anyhow::Result<()> {
        let setting = format!("[recovery] `backup_dir` {}", self.backup_dir.display());
        ensure!(
            self.backup_dir.is_dir(),
            "{setting}: no directory exists at this path; mount the backup volume and create the backup directory on it"
        );
        rustix::fs::access(&self.backup_dir, rustix::fs::Access::WRITE_OK)
            .with_context(|| format!("{setting}: this user cannot write there"))?;
        let data = config.data_dir.ancestors().find_map(|dir| dir.metadata().ok()).map(|data| data.dev());
        ensure!(
            config.mode == Mode::Development || data != Some(self.backup_dir.metadata()?.dev()),
            "{setting} is on the same file system as `data_dir` and would be lost with it: mount another volume for \
             the backup directory"
        );
        Ok(())
    }
}
