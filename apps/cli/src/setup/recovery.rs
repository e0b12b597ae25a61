//! The options of `tally node init` that fill the `[recovery]` section.

use anyhow::Context as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use tally_backup_dir::BackupDir;
use tally_backup_format::RecoveryKey;
use tally_cli_support::output::UsageError;
use tally_domain::Digest;

/// The node's recovery key and backup directory.
#[derive(Debug, clap::Args)]
pub struct RecoveryArgs {
    /// The node's backup directory. It must exist, on another file system than the data directory.
    #[arg(long, value_name = "DIR", requires = "recovery_key_id")]
    pub backup_dir: Option<PathBuf>,
    /// The ID of the node's recovery key. Get it from the custodians, not from a key file or a backup.
    ///
    /// `tally-recover keygen` prints the ID, and writes it into each custodian's file.
    #[arg(long, value_name = "ID", requires = "backup_dir", value_parser = key_id)]
    pub recovery_key_id: Option<Digest>,
    /// The recovery key's public file, as written by `tally-recover keygen`. It is copied into the node's directory.
    ///
    /// Defaults to the copy that the node's former machine has left in the backup directory.
    #[arg(long, value_name = "FILE", requires = "backup_dir")]
    recovery_key: Option<PathBuf>,
}

impl RecoveryArgs {
    /// Reads the recovery key, if the node has one. The ID is mandatory because the node encrypts its shares to this
    /// key: write access to the backup directory must not be enough to substitute another.
    pub fn read_key(&self) -> anyhow::Result<Option<RecoveryKey>> {
        let Some((dir, id)) = self.backup_dir.as_ref().zip(self.recovery_key_id) else { return Ok(None) };
        if !dir.is_dir() {
            let advice = "mount the backup volume, and create the backup directory on it";
            return Err(UsageError(format!("there is no directory {}: {advice}", dir.display())).into());
        }
        let key = match &self.recovery_key {
            Some(file) => tally_backup_dir::read_key(file)?,
            None => BackupDir::at(dir).recovery_key(id).with_context(|| {
                format!("{} has no recovery key with that ID; check the ID, or pass --recovery-key", dir.display())
            })?,
        };
        if key.id() != id {
            let message = "the recovery key file does not have that ID, and may have been substituted: confirm the ID \
                 and the file with the custodians";
            return Err(UsageError(message.into()).into());
        }
        Ok(Some(key))
    }

    /// Returns a warning if the backups would be on the file system of `data_dir`, which need not exist yet. The node
    /// refuses that, but it is not an error here, because the backup volume may be mounted later.
    pub fn file_system_warning(&self, data_dir: &Path) -> Option<String> {
        let backup_dir = self.backup_dir.as_ref()?;
        let data_dir = std::path::absolute(data_dir).ok()?;
        let data_device = data_dir.ancestors().find_map(|dir| dir.metadata().ok())?.dev();
        (backup_dir.metadata().ok()?.dev() == data_device).then(|| {
            format!(
                "{} is on the same file system as the data directory, so the node will refuse it: mount \
                 another volume there, and repeat this command",
                backup_dir.display()
            )
        })
    }
}

fn key_id(text: &str) -> Result<Digest, &'static str> {
    super::pin::digest(text).map_err(|_| "a recovery key's ID is the 64 hex digits that `tally-recover keygen` prints")
}
