//! Backs up the keys for which this is the home node: KEKs, token domains with their cards, and HSM signing keys.
//! `create` creates keys with a wrapped backup copy, `writer` writes the files, and `status` reports what is backed up.
//! Without `[recovery]`, no request waits for a backup.

mod catch_up;
pub mod compare;
pub mod create;
pub mod health;
mod install;
pub mod loss;
pub mod loss_log;
pub mod outcome;
pub mod restore;
pub mod room;
mod state;
mod status;
mod writer;

pub use status::{DomainFacts, KeyFacts};
pub use writer::maintain;

use crate::features::backup::{BackupContext, recovery_key};
use crate::state::disk::commit;
use crate::state::{Core, extends, old_state};
use state::HsmBackups;
use std::sync::Arc;
use std::time::Duration;
use tally_backup_format::hsm_backup::Machine;
use tally_domain::{KeyName, Reason, Refusal};
use tally_ports::hsm::KekId;
use tally_ports::store::hsm_backup::BackupWrite;
use tally_ports::store::tokens::Vault;
use tally_ports::store::{Write, WriteBatch};

/// How long a request waits for its backup, which takes three small files. This is below the ten-second timeout of a
/// tokenization call.
const WAIT_MAX: Duration = Duration::from_secs(8);

/// The state and handles for backups of HSM keys.
pub struct HsmBackupContext {
    core: Arc<Core>,
    backup: Arc<BackupContext>,
    vault_store: Arc<dyn Vault>,
    hsm_backups: HsmBackups,
}

extends!(HsmBackupContext, core: Core);

impl HsmBackupContext {
    pub fn new(core: &Arc<Core>, backup: &Arc<BackupContext>, vault_store: Arc<dyn Vault>) -> Arc<Self> {
        Arc::new(Self { core: core.clone(), backup: backup.clone(), vault_store, hsm_backups: HsmBackups::default() })
    }

    /// The backup's lag, and the requests that wait for it.
    pub fn hsm_backups(&self) -> &HsmBackups {
        &self.hsm_backups
    }

    fn machine(&self) -> Machine {
        Machine::new(self.boot.cluster.clone(), self.name().clone(), self.hsm.identity())
    }
}

/// Waits until a key's backup is up to date with the store. A change that a restore must not undo is acknowledged only
/// after this.
///
/// # Errors
/// `BACKUP_FAILED`. The change stays in effect, and a retry succeeds once the backup directory works.
pub async fn wait_until_saved(ctx: &HsmBackupContext, key: &KeyName) -> Result<(), Refusal> {
    if ctx.backup.backups().target().is_none() {
        return Ok(());
    }
    match tokio::time::timeout(WAIT_MAX, ctx.hsm_backups.wait(key)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(backup_failed_error(ctx)),
    }
}

/// Waits until the backup of a new KEK version has been read back. The version must not wrap anything before that.
///
/// # Errors
/// `BACKUP_FAILED`, `STORAGE`.
pub async fn wait_until_verified(ctx: &HsmBackupContext, kek: &KeyName, version: KekId) -> Result<(), Refusal> {
    if ctx.backup.backups().target().is_some()
        && ctx.vault_store.key_copy(&version.0)?.is_some_and(|(_, is_verified)| !is_verified)
    {
        ctx.check_not_follower()?;
        return wait_until_saved(ctx, kek).await;
    }
    Ok(())
}

/// Fails early if the backup directory is unusable, so that an operation is not left half done.
///
/// # Errors
/// `BACKUP_FAILED`, `STORE_OUTDATED`.
pub fn check_backup_dir(ctx: &HsmBackupContext) -> Result<(), Refusal> {
    ctx.check_not_follower()?;
    old_state::check_serves(ctx)?;
    let is_unusable = ctx.backup.backups().inventory().fault.is_some();
    if is_unusable || recovery_key::is_replaced(&ctx.backup) { Err(backup_failed_error(ctx)) } else { Ok(()) }
}

fn backup_failed_error(ctx: &HsmBackupContext) -> Refusal {
    Refusal::new(Reason::BackupFailed).with("node", ctx.name().as_str())
}

async fn record(ctx: &HsmBackupContext, write: BackupWrite) -> Result<(), Refusal> {
    commit(ctx, WriteBatch { writes: vec![Write::from(write)], log_entries: Vec::new() }).await
}
