//! Backs up the keys for which this is the home node: KEKs, token domains with their cards, and HSM signing keys.
//! `make` creates keys with a wrapped backup copy, `keeper` writes the files, and `status` reports what is backed up.
//! Without `[recovery]`, no request waits for a backup.

pub mod create;
pub mod restore;
mod status;
mod writer;

pub use writer::maintain;

use crate::disk::commit;
use crate::node::Node;
use std::time::Duration;
use tally_domain::ports::hsm::KekId;
use tally_domain::ports::store::hsm_backup::BackupWrite;
use tally_domain::ports::store::{Write, WriteBatch};
use tally_domain::{KeyName, Reason, Refusal};

/// How long a request waits for its backup, which takes three small files. This is below the ten-second limit of a card
/// call.
const WAIT_MAX: Duration = Duration::from_secs(8);

/// Waits until a key's backup is up to date with the store. A change that a restore must not undo is acknowledged only
/// after this.
///
/// # Errors
/// `BACKUP_FAILED`. The change stays in effect, and a retry succeeds once the backup directory works.
pub async fn wait_until_saved(node: &Node, key: &KeyName) -> Result<(), Refusal> {
    if node.backups.target().is_none() {
        return Ok(());
    }
    match tokio::time::timeout(WAIT_MAX, node.hsm_backups.wait(key)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(failed(node)),
    }
}

/// Waits until the backup of a new KEK version has been read back. The version must not wrap anything before that.
///
/// # Errors
/// `BACKUP_FAILED`, `STORAGE`.
pub async fn wait_until_verified(node: &Node, kek: &KeyName, version: KekId) -> Result<(), Refusal> {
    if node.backups.target().is_some()
        && node.vaults.store.key_copy(&version.0)?.is_some_and(|(_, is_verified)| !is_verified)
    {
        node.check_owner()?;
        return wait_until_saved(node, kek).await;
    }
    Ok(())
}

/// Fails early if the backup directory is unusable, so that an operation is not left half done.
///
/// # Errors
/// `BACKUP_FAILED`.
pub fn check_backup_dir(node: &Node) -> Result<(), Refusal> {
    node.check_owner()?;
    if node.backups.inventory().fault.is_some() { Err(failed(node)) } else { Ok(()) }
}

fn failed(node: &Node) -> Refusal {
    Refusal::new(Reason::BackupFailed).with("node", node.name().as_str())
}

async fn record(node: &Node, write: BackupWrite) -> Result<(), Refusal> {
    commit(node, WriteBatch { writes: vec![Write::from(write)], log_entries: Vec::new() }).await
}
