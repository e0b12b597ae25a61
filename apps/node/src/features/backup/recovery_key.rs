//! Keeps backups from returning to a former recovery key, which an outdated configuration may still name. Its recovery
//! shares may be destroyed, or be with a custodian who has left. The store lists these keys, so every replica knows them.

use super::state::StoredBackup;
use super::{BackupContext, with_backup_dir};
use crate::clock::now;
use crate::config::Config;
use crate::state::consent;
use crate::state::disk::restore_notes;
use crate::state::old_state::RestoreNotes;
use anyhow::{Context as _, ensure};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tally_backup_dir::BackupDir;
use tally_backup_format::RecoveryKey;
use tally_domain::Digest;

const CONSENT_TOPIC: &str = "recovery key";

/// Records the operator's consent to the configured recovery key, and returns a line that says what follows.
///
/// # Errors
/// A message for the operator.
pub fn reuse_recovery_key(config: &Config) -> anyhow::Result<String> {
    let recovery = config.recovery.as_ref().context("the configuration has no [recovery] section")?;
    let key = recovery.read_key(config.mode)?.id();
    consent::record(config, CONSENT_TOPIC, &key.to_string())?;
    Ok(format!(
        "if the node runs on this machine with recovery key {key} within {} days, it returns to that key, and only \
         that key's custodians can decrypt new backups; watch `tally recovery status`, and then run a drill",
        consent::VALID_DAYS
    ))
}

/// Whether the store or the backup directory shows that the configured key was replaced. Reads only memory.
pub fn is_replaced(ctx: &BackupContext) -> bool {
    is_former(ctx) || ctx.backups.inventory().is_key_replaced
}

fn is_former(ctx: &BackupContext) -> bool {
    ctx.backups.key_id().is_some_and(|key| ctx.old_state.notes().former_recovery_keys.contains(&key.0.to_vec()))
}

/// Call this before anything is encrypted to the configured key.
///
/// # Errors
/// If it is a former key, or the backup directory is needed to rule that out and cannot be read.
pub async fn check_not_former(ctx: &Arc<BackupContext>) -> anyhow::Result<()> {
    let stored = Digest::from_slice(&ctx.old_state.notes().recovery_key);
    let Some(stored) = stored.filter(|stored| ctx.backups.key_id().is_some_and(|key| key != *stored)) else {
        return Ok(());
    };

    learn_former_keys(ctx).await?;
    ensure!(
        !is_former(ctx),
        "the configured recovery key was replaced by {stored}. Ask the custodians which key is current. If it is that \
         one, set `key` under [recovery] to it on every replica, and restart them. Only if it is the configured one, \
         run `tallyd --reuse-recovery-key`"
    );
    Ok(())
}

/// Fails if the configuration is an older copy too, and names a recovery key whose shares may be destroyed by now.
pub fn check_is_latest(ctx: &BackupContext, files: &[StoredBackup]) -> anyhow::Result<()> {
    let notes = ctx.old_state.notes();
    let Some(key) = ctx.backups.key_id() else { return Ok(()) };
    let in_use_at = if notes.recovery_key == key.0 {
        Some(notes.recovery_key_since_ms)
    } else {
        // The store may be new, or older than the configuration. Only the files then show the order of the keys.
        files.iter().filter(|stored| stored.recovery_key == key).map(|stored| stored.created_at.0).max()
    };
    let Some(in_use_at) = in_use_at else { return Ok(()) };

    let is_later = |stored: &&StoredBackup| {
        let is_unknown_key = stored.recovery_key != key && notes.recovery_key != stored.recovery_key.0;
        is_unknown_key && stored.label.node == *ctx.name() && stored.created_at.0 > in_use_at
    };
    files.iter().find(is_later).map_or(Ok(()), |stored| Err(replaced_key_error(stored)))
}

pub fn replaced_key_error(later: &StoredBackup) -> anyhow::Error {
    anyhow::anyhow!(
        "{} shows that the configured recovery key was replaced by {}: set `key` under [recovery] to the present \
         recovery key, and restart the node. Only if that replacement was undone, run `tallyd --reuse-recovery-key`",
        later.file,
        later.recovery_key
    )
}

/// Adds the keys that were replaced under 0.4.0 or earlier. Every start does this once, because 0.4.0 drops the list.
pub async fn learn_former_keys(ctx: &Arc<BackupContext>) -> anyhow::Result<()> {
    let learn = || async {
        let keys = with_backup_dir(ctx, |ctx, target| keys_before_stored_one(ctx, &target.backup_dir)).await?;
        restore_notes::update(ctx, |notes| keys.into_iter().for_each(|key| add_former(notes, key))).await?;
        anyhow::Ok(())
    };
    ctx.former_keys_learned.get_or_try_init(learn).await.copied()
}

/// Leaves out the keys whose files are newer, because the store may be an older copy.
fn keys_before_stored_one(ctx: &BackupContext, dir: &BackupDir) -> anyhow::Result<Vec<Digest>> {
    let notes = ctx.old_state.notes().clone();
    let written_at = |key| dir.stamp(&RecoveryKey::file_name(key)).map(|(_, at)| at);
    let since = UNIX_EPOCH + Duration::from_millis(notes.recovery_key_since_ms);
    // If the node's clock was ahead, even a new key's file would be older than that time.
    let own_file = Digest::from_slice(&notes.recovery_key).and_then(written_at);
    let since = own_file.filter(|_| since > UNIX_EPOCH + Duration::from_millis(now().0)).unwrap_or(since);

    let keys = keys_in(dir.dir()).with_context(|| format!("cannot list {}", dir.dir().display()))?;
    Ok(keys.iter().map(RecoveryKey::id).filter(|key| written_at(*key).is_some_and(|at| at < since)).collect())
}

/// Returns to the configured key if the operator has consented. One consent allows one return.
pub async fn apply_consent(ctx: &BackupContext, files: &[StoredBackup]) -> anyhow::Result<()> {
    let is_accepted = |key: &Digest| consent::read(&ctx.config, CONSENT_TOPIC) == Some(key.to_string());
    let Some(key) = ctx.backups.key_id().filter(is_accepted) else { return Ok(()) };

    consent::withdraw(&ctx.config, CONSENT_TOPIC)?;
    restore_notes::update(ctx, |notes| adopt(notes, key, files)).await?;
    tracing::warn!(%key, "the operator has consented to using this recovery key again");
    Ok(())
}

/// Makes `key` the store's recovery key, and the previous one a former key. `files` are those in the backup directory.
pub fn adopt(notes: &mut RestoreNotes, key: Digest, files: &[StoredBackup]) {
    let previous = std::mem::replace(&mut notes.recovery_key, key.0.to_vec());
    notes.recovery_key_since_ms = files.iter().map(|stored| stored.created_at).fold(now(), Ord::max).0;
    notes.former_recovery_keys.retain(|former| *former != key.0);
    if let Some(previous) = Digest::from_slice(&previous) {
        add_former(notes, previous);
    }
}

fn add_former(notes: &mut RestoreNotes, key: Digest) {
    let key = key.0.to_vec();
    if notes.recovery_key != key && !notes.former_recovery_keys.contains(&key) {
        notes.former_recovery_keys.push(key);
    }
}

/// The recovery keys that the node has copied into its backup directory.
pub fn keys_in(dir: &Path) -> anyhow::Result<Vec<RecoveryKey>> {
    let mut keys = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "pem") {
            let key = tally_backup_dir::read_key(&path).ok();
            keys.extend(key.filter(|key| path.ends_with(RecoveryKey::file_name(key.id()))));
        }
    }
    Ok(keys)
}
