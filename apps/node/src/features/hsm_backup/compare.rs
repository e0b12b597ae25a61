//! Compares the store with this machine's own backup, under any recovery key. The store records a generation before any
//! file uses it, so a higher one shows that the store is an older copy.

use super::HsmBackupContext;
use crate::features::backup::state::StoredBackup;
use crate::features::backup::{self, recovery_key};
use crate::state::disk::restore_notes;
use crate::state::old_state::{self, StoreAge};
use crate::state::restore_fence;
use anyhow::{bail, ensure};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_backup_dir::BackupDir;
use tally_backup_format::BackupKind;
use tally_backup_format::hsm_backup::Manifest;

/// How long a hung backup directory may delay the start. The comparison reads one small file for each key.
const STARTUP_WAIT_MAX: Duration = Duration::from_secs(5);

/// No node counts this far. A file that claims more is ignored, because the store could never pass it.
const GENERATION_MAX: u64 = 1 << 62;

/// The kinds of file whose version is a generation, so that a missing manifest hides nothing.
const KEY_KINDS: [BackupKind; 3] = [BackupKind::Kek, BackupKind::Domain, BackupKind::HsmSigningKey];

pub(super) const NEWER_REMEDY: &str = "stop the node, and check that `data_dir` is its newest disk. If it is, restore \
     the backup with `tallyd --restore`, or give up the later changes with `tallyd --accept-loss`; \
     see docs/runbooks/restore.md";

const VANISHED: &str = "the backup directory has none of this machine's keys; mount it, or, if it is lost, stop a \
     restored node and run `tallyd --accept-loss`";

/// What a backup directory has from this machine.
pub(super) struct OwnBackup {
    /// The highest generation of any file.
    pub generation: u64,
    pub newest_manifest: Option<(StoredBackup, Manifest)>,
}

impl OwnBackup {
    /// Blocks while it reads the manifests among `files`.
    pub fn read(ctx: &HsmBackupContext, dir: &BackupDir, files: &[StoredBackup]) -> anyhow::Result<Self> {
        let machine = ctx.machine();
        let mut generations = Vec::new();
        let mut manifests = Vec::new();
        for stored in files.iter().filter(|stored| machine.matches_label(&stored.label)) {
            if KEY_KINDS.contains(&stored.label.kind) {
                generations.push(stored.label.version);
            } else if stored.label.kind == BackupKind::Manifest
                && let Ok((_, manifest)) = Manifest::verify(&dir.read(&stored.file)?)
            {
                generations.push(manifest.generation);
                manifests.push((stored.clone(), manifest));
            }
        }
        Ok(Self {
            generation: generations.into_iter().filter(|generation| *generation <= GENERATION_MAX).max().unwrap_or(0),
            newest_manifest: manifests.into_iter().max_by_key(|(_, manifest)| manifest.generation),
        })
    }

    /// Whether the directory has nothing, although the store has written to it. A bare mount point looks like that.
    pub fn has_vanished(&self, ctx: &HsmBackupContext) -> anyhow::Result<bool> {
        let stored = ctx.vault_store.backup_generation()?;
        if self.generation > 0 || ctx.old_state.notes().settled_generation == Some(stored) {
            return Ok(false);
        }
        Ok(stored > 0 && ctx.vault_store.tracked_keys()?.iter().any(|key| key.file.is_some()))
    }

    pub fn is_newer_than_store(&self, ctx: &HsmBackupContext) -> anyhow::Result<bool> {
        let stored = ctx.vault_store.backup_generation()?;
        // A disk snapshot can fall between the start of a generation and its last file.
        let tracked = ctx.vault_store.tracked_keys()?.into_iter();
        let saved: BTreeMap<_, _> = tracked.map(|key| (key.name, key.file)).collect();
        let has_unknown_file = |(_, manifest): &(StoredBackup, Manifest)| {
            manifest.generation == stored
                && manifest.keys.iter().any(|(name, file)| saved.get(name) != Some(&Some(*file)))
        };
        Ok(self.generation > stored || self.newest_manifest.as_ref().is_some_and(has_unknown_file))
    }
}

/// Compares before the node serves. If that fails, the backup task repeats it.
pub async fn at_startup(ctx: &Arc<HsmBackupContext>) {
    if ctx.backup.backups().target().is_none() {
        return;
    }
    let read = backup::with_backup_dir(&ctx.backup, |ctx, target| {
        ctx.config.recovery.iter().try_for_each(|recovery| recovery.check_backup_dir(&ctx.config))?;
        let names = target.backup_dir.list()?.into_keys().filter(|file| has_generation(file));
        let read = |file: String| target.backup_dir.read(&file).map(|backup| StoredBackup::from_backup(file, &backup));
        Ok(names.map(|file| read(file).map_err(|error| error.to_string())).collect())
    });
    let compare = async {
        compare(ctx, tokio::time::timeout(STARTUP_WAIT_MAX, read).await??).await?;
        recovery_key::learn_former_keys(&ctx.backup).await
    };
    if let Err(error) = compare.await {
        tracing::warn!(error = format!("{error:#}"), "cannot compare the store with its backup yet");
    }
}

/// Compares with the files of the last scan.
pub(super) async fn with_inventory(ctx: &Arc<HsmBackupContext>) -> anyhow::Result<()> {
    let files = {
        let inventory = ctx.backup.backups().inventory();
        ensure!(inventory.fault.is_none(), "the backup directory is unusable");
        inventory.files.iter().filter(|(file, _)| has_generation(file)).map(|(_, (_, read))| read.clone()).collect()
    };
    compare(ctx, files).await
}

fn has_generation(file: &str) -> bool {
    KEY_KINDS.iter().chain([&BackupKind::Manifest]).any(|kind| file.starts_with(kind.as_str()))
}

async fn compare(ctx: &Arc<HsmBackupContext>, files: Vec<Result<StoredBackup, String>>) -> anyhow::Result<()> {
    let unreadable = files.iter().find_map(|read| read.as_ref().err()).cloned();
    let files: Vec<_> = files.into_iter().flatten().collect();
    let own_ctx = ctx.clone();
    let (newer, has_vanished) = backup::with_backup_dir(&ctx.backup, move |_, target| {
        let own = OwnBackup::read(&own_ctx, &target.backup_dir, &files)?;
        Ok((own.is_newer_than_store(&own_ctx)?.then_some(own.generation), own.has_vanished(&own_ctx)?))
    })
    .await?;
    restore_notes::update(ctx, |notes| notes.newer_backup = notes.newer_backup.max(newer)).await?;
    if let Some(doubt) = unreadable.or_else(|| has_vanished.then(|| VANISHED.to_owned())) {
        // In this order: the heartbeats that confirm this start have already told the node of a restore.
        let is_confirmed = restore_fence::is_confirmed(ctx);
        match old_state::store_age(ctx) {
            StoreAge::Suspect => bail!("the backup may be newer than the restored store: {doubt}"),
            StoreAge::NotCompared => ensure!(is_confirmed, "waiting for a majority of nodes, because {doubt}"),
            StoreAge::Current | StoreAge::Outdated => {}
        }
    }
    ctx.old_state.mark_compared();
    Ok(())
}

/// Records that the store is current after its last restore, and which recovery key it uses.
pub(super) async fn record_current(ctx: &HsmBackupContext, files: &[StoredBackup]) -> anyhow::Result<()> {
    let restored_at = ctx.fences.restored_at();
    let update = restore_notes::update(ctx, |notes| {
        notes.compared_after = restored_at.map(|at| at.0);
        if let Some(key) = ctx.backup.backups().key_id().filter(|key| notes.recovery_key != key.0) {
            recovery_key::adopt(notes, key, files);
        }
    });
    Ok(update.await?)
}
