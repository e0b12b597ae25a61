//! Backs up what has its home at this node: KEKs, token domains with their cards, and signing keys of the token. `make`
//! gives new keys a copy, `keeper` writes the files, `status` says what is safe. Without `[recovery]` nothing waits.

mod keeper;
pub mod make;
pub mod restore;
mod status;

pub use keeper::maintain;

use crate::disk::commit;
use crate::node::Node;
use std::time::Duration;
use tally_domain::ports::hsm::KekId;
use tally_domain::ports::store::home_backup::BackupWrite;
use tally_domain::ports::store::{Step, Write};
use tally_domain::{KeyName, Reason, Refusal};

/// Longest wait of a request for its backup, which takes three small files. Below the ten seconds of a call for cards.
const WAIT_MAX: Duration = Duration::from_secs(8);

/// Waits until the medium has all that the store has of a key. A change that a restore must not undo is answered only
/// after this.
///
/// # Errors
/// `BACKUP_FAILED`. The change stands, and the same request succeeds once the medium works.
pub async fn saved(node: &Node, key: &KeyName) -> Result<(), Refusal> {
    if node.backups.target().is_none() {
        return Ok(());
    }
    match tokio::time::timeout(WAIT_MAX, node.home_backups.wait(key)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(failed(node)),
    }
}

/// Waits until the backup of a new version of a KEK is read back: nothing may be wrapped with it before.
///
/// # Errors
/// `BACKUP_FAILED`, `STORAGE`.
pub async fn proven(node: &Node, kek: &KeyName, version: KekId) -> Result<(), Refusal> {
    if node.backups.target().is_some() && node.vaults.store.key_copy(&version.0)?.is_some_and(|(_, proven)| !proven) {
        node.check_owner()?;
        return saved(node, kek).await;
    }
    Ok(())
}

/// Refuses early what would only be half done without the medium.
///
/// # Errors
/// `BACKUP_FAILED`.
pub fn check_medium(node: &Node) -> Result<(), Refusal> {
    node.check_owner()?;
    if node.backups.known().fault.is_some() { Err(failed(node)) } else { Ok(()) }
}

fn failed(node: &Node) -> Refusal {
    Refusal::new(Reason::BackupFailed).with("node", node.name().as_str())
}

async fn record(node: &Node, write: BackupWrite) -> Result<(), Refusal> {
    commit(node, Step { writes: vec![Write::from(write)], leaves: Vec::new() }).await
}
