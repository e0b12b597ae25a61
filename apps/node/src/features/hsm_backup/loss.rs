//! Finds the keys that this machine has lost, and records that its operator accepts their loss, or that of a newer
//! backup.

use super::compare::OwnBackup;
use super::{HsmBackupContext, catch_up, loss_log};
use crate::clock::now;
use crate::features::backup::recovery_key;
use crate::features::backup::state::StoredBackup;
use crate::state::disk::restore_notes;
use crate::state::hsm_keys::HsmKeyEntry;
use crate::state::old_state::{self, StoreAge};
use anyhow::Context as _;
use std::collections::BTreeSet;
use tally_audit::event::Lost;
use tally_backup_dir::BackupDir;
use tally_backup_format::RecoveryKey;
use tally_backup_format::hsm_backup::keys_without_backup;
use tally_domain::{KeyName, Material, Refusal};

/// The active keys and token domains that the cluster records for this node, and that this machine lacks.
pub(super) fn absent_keys(ctx: &HsmBackupContext) -> Result<BTreeSet<KeyName>, Refusal> {
    let mut absent = BTreeSet::new();
    let mut known = ctx.hsm_backups.is_present.lock();
    for entry in ctx.hsm_keys.all() {
        let name = &entry.record.name;
        if entry.record.home != *ctx.name() || entry.certificate.is_none() || ctx.retirements.get(name).is_some() {
            continue;
        }
        let present =
            known.get(name).map_or_else(|| crate::blocking::run(|| is_present(ctx, &entry)), |present| Ok(*present))?;
        known.insert(name.clone(), present);
        if !present {
            absent.insert(name.clone());
        }
    }
    Ok(absent)
}

fn is_present(ctx: &HsmBackupContext, entry: &HsmKeyEntry) -> Result<bool, Refusal> {
    let record = &entry.record;
    let has_rows = match record.material {
        Material::Signing(_) => true,
        Material::Kek { .. } => !ctx.store.kek_versions(Some(&record.name))?.is_empty(),
        Material::Tokens { .. } => ctx.vault_store.token_domain(&catch_up::domain_of(record)?)?.is_some(),
    };
    if !has_rows || entry.is_of_present_machine(ctx.bundle().roster()) {
        return Ok(has_rows);
    }
    // A former machine's keys are in this HSM only if they had backup copies.
    let image = ctx.vault_store.key_image(&record.name)?;
    Ok(!image.copies.is_empty() || keys_without_backup(&image).is_empty())
}

pub(super) fn is_accepted(ctx: &HsmBackupContext, name: &KeyName) -> bool {
    ctx.old_state.notes().lost_keys.iter().any(|lost| lost == name.as_str())
}

/// What a stopped node would give up.
pub struct Loss {
    /// The absent keys whose loss is not accepted yet.
    keys: Vec<KeyName>,
    newer_backup: Option<NewerBackup>,
}

struct NewerBackup {
    generation: u64,
    /// This machine's files, unless the directory no longer has the newer ones.
    files: Vec<StoredBackup>,
}

impl Loss {
    /// # Errors
    /// An error message for the operator.
    pub fn find(ctx: &HsmBackupContext) -> anyhow::Result<Self> {
        let noted = ctx.old_state.notes().newer_backup;
        let mut newer_backup = noted.map(|generation| NewerBackup { generation, files: Vec::new() });
        if let Some(dir) = backup_dir(ctx) {
            ctx.config.recovery.iter().try_for_each(|recovery| recovery.check_backup_dir(&ctx.config))?;
            let read = |file: String| dir.read(&file).map(|backup| StoredBackup::from_backup(file, &backup));
            let files: Result<Vec<_>, _> = dir.list()?.into_keys().map(read).collect();
            let mut files = files.context("repair this file, or move it out of the backup directory")?;
            files.retain(|stored| stored.label.node == *ctx.name() && stored.label.cluster == ctx.boot.cluster);
            recovery_key::check_is_latest(&ctx.backup, &files)?;
            let machine = ctx.machine();
            files.retain(|stored| machine.matches_label(&stored.label));
            let own = OwnBackup::read(ctx, dir, &files)?;
            let is_suspect = old_state::store_age(ctx) == StoreAge::Suspect;
            if own.is_newer_than_store(ctx)? || (is_suspect && own.has_vanished(ctx)?) {
                newer_backup = Some(NewerBackup { generation: own.generation.max(noted.unwrap_or(0)), files });
            }
        }
        Ok(Self { keys: unaccepted_keys(ctx)?, newer_backup })
    }

    /// A line for each thing that is lost. Empty if nothing is.
    pub fn lines(&self) -> Vec<String> {
        let backup = self.newer_backup.as_ref().map(|_| {
            "LOST: the changes after the disk copy. Later cards and versions are gone, and cards that were deleted or \
             suspended since can be used again. If a key was destroyed since, as a shred does, the earlier cards and \
             data under it are unreadable too"
                .to_owned()
        });
        backup.into_iter().chain(self.keys.iter().map(|name| format!("LOST: key {name}"))).collect()
    }

    /// Lets the node continue with its store. Returns the folder that now holds the newer files, if there were any.
    ///
    /// # Errors
    /// An error message for the operator. The command can be repeated.
    pub async fn accept(self, ctx: &HsmBackupContext) -> anyhow::Result<Option<BackupDir>> {
        // This comes first, so that a crash can repeat an entry but never omit one.
        loss_log::record(ctx, self.items(ctx)?).await?;

        let mut kept = None;
        if let Some(NewerBackup { generation, files }) = self.newer_backup {
            // After a crash, the directory alone may no longer show that the store is old.
            restore_notes::update(ctx, |notes| notes.newer_backup = Some(generation)).await?;
            kept = backup_dir(ctx).filter(|_| !files.is_empty()).map(|dir| set_aside(dir, &files)).transpose()?;
            catch_up::continue_after(ctx, generation).await?;
        }
        restore_notes::update(ctx, |notes| notes.lost_keys.extend(self.keys.iter().map(KeyName::to_string))).await?;
        Ok(kept)
    }

    fn items(&self, ctx: &HsmBackupContext) -> anyhow::Result<Vec<Lost>> {
        let store_generation = ctx.vault_store.backup_generation()?;
        let changes = |backup: &NewerBackup| Lost::Changes { store_generation, backup_generation: backup.generation };
        let keys = self.keys.iter().cloned().map(Lost::Key);
        Ok(self.newer_backup.iter().map(changes).chain(keys).collect())
    }
}

/// The absent keys whose loss is not accepted yet.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn unaccepted_keys(ctx: &HsmBackupContext) -> Result<Vec<KeyName>, Refusal> {
    Ok(absent_keys(ctx)?.into_iter().filter(|name| !is_accepted(ctx, name)).collect())
}

fn backup_dir(ctx: &HsmBackupContext) -> Option<&BackupDir> {
    ctx.backup.backups().target().map(|target| &target.backup_dir)
}

/// Moves files into a subfolder, which the node never reads. All are copied before any is removed, so that one of the
/// two folders always has the whole backup.
fn set_aside(dir: &BackupDir, files: &[StoredBackup]) -> anyhow::Result<BackupDir> {
    let kept = BackupDir::at(&dir.dir().join(format!("kept-{}", now().0)));
    std::fs::create_dir(kept.dir())
        .and_then(|()| std::fs::File::open(dir.dir())?.sync_all())
        .with_context(|| format!("cannot create {}", kept.dir().display()))?;
    for id in BTreeSet::from_iter(files.iter().map(|stored| stored.recovery_key)) {
        let file = RecoveryKey::file_name(id);
        if dir.stamp(&file).is_some() {
            kept.put(&file, dir.recovery_key(id)?.to_pem().as_bytes())?;
        }
    }
    files.iter().try_for_each(|stored| kept.write(&dir.read(&stored.file)?))?;
    files.iter().try_for_each(|stored| dir.discard(&stored.file))?;
    Ok(kept)
}
