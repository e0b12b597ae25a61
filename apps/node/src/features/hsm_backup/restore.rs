//! Restores the keys of a node's former machines, or this machine's own newer backup, while the node is stopped. Every
//! step is repeatable, and a key counts as restored only after the last.
//!
//! A manifest is a machine's signed list of its key files. A key file holds the key's image (its rows in the store),
//! which includes wrapped copies of its HSM keys. A token domain's cards are in further files, called pages. The grant,
//! which the custodians issue, decrypts these files.

use super::compare::OwnBackup;
use super::install::install;
use super::outcome::{Outcome, Restored, UNFINISHED};
use super::{catch_up, record};
use crate::clock::now;
use crate::features::backup::state::StoredBackup;
use crate::features::hsm_backup::HsmBackupContext;
use crate::state::disk::commit;
use crate::state::restore_fence;
use anyhow::{Context as _, anyhow, bail, ensure};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap, HashSet};
use tally_audit::event::{EventBody, HsmKeyRestored};
use tally_backup_dir::BackupDir;
use tally_backup_format::hsm_backup::{self, KeyFile, Machine, Manifest, Reader};
use tally_backup_format::{BackupKind, Decryptor, RecoveryError};
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::{Digest, HsmKeyRecord, HsmLevel, KeyName, UnixMillis};
use tally_ports::hsm::HsmError;
use tally_ports::store::hsm_backup::{BackupWrite, SavedFile, VersionImage};
use tally_ports::store::{HsmKeyRow, StateSyncWrite, Write, WriteBatch};

/// Pages between two progress messages: a few seconds of work.
const PROGRESS_PAGES: usize = 100;

const OLDER_BACKUP_ADVICE: &str = "restoring it may bring back data that has since been deleted. Use the newest \
     backup directory; if there is none, add --restore-older";

const GIVEN_UP: &str = "not restored: the store has continued without this backup, and the two cannot be merged. \
     Keep the files, and restore them on a new machine with --restore-older";

/// A key's file in a manifest.
#[derive(Clone, Copy)]
struct ManifestEntry {
    file: Digest,
    signed_at: UnixMillis,
    /// When the newest manifest of any former machine in the backup directory was created.
    newest_at: UnixMillis,
    /// Whether the manifest is this machine's.
    is_own: bool,
}

/// Where the newest backup of a key is.
enum Source {
    /// A former machine of this node wrote the backup.
    FormerMachine(ManifestEntry),
    /// A former machine wrote the backup, but a later machine left no manifest and may have changed the key.
    PossiblyOutdated(ManifestEntry),
    /// This machine has backed the key up itself.
    ThisMachine(ManifestEntry),
    /// A machine has left files of the key, and no manifest. An older machine's backup would undo its changes.
    WithoutManifest,
}

/// Refuses to serve while a key is partly restored. A token domain would issue second card tokens for its missing
/// cards.
///
/// # Errors
/// An error message for the operator.
pub fn check_finished(ctx: &HsmBackupContext) -> anyhow::Result<()> {
    match ctx.vault_store.restores()?.into_iter().find(|row| !row.done) {
        Some(row) => bail!("the restore of `{}` was stopped half-way: run `tallyd --restore` again", row.name),
        None => Ok(()),
    }
}

/// Refuses a home node's backup on an HSM that only protects shares. Retired and destroyed keys need no HSM. Files that
/// cannot be read are left for [`restore_all`] to report.
///
/// # Errors
/// An error message for the operator.
pub fn check_level(
    ctx: &HsmBackupContext,
    backup_dir: &BackupDir,
    files: &[StoredBackup],
    decryptor: &dyn Decryptor,
) -> anyhow::Result<()> {
    if ctx.config.hsm.level == HsmLevel::Full {
        return Ok(());
    }

    let find = |digest: Digest| backup_dir.read(&files.iter().find(|stored| stored.digest == digest)?.file).ok();
    let reader = Reader { find: &find, decryptor };
    let newest_at = newest_manifest(&ctx.machine(), files);
    for (name, source) in sources(ctx, backup_dir, files, newest_at).unwrap_or_default() {
        let (Source::FormerMachine(entry) | Source::PossiblyOutdated(entry)) = source else { continue };
        let Ok(key) = reader.key(&name, entry.file) else { continue };
        ensure!(
            key.image.retired || key.live_keys.is_empty() || ctx.retirements.get(&name).is_some(),
            "this node's HSM only protects shares, but the backup has the key {name}, which needs the level `full`: \
             restore it on a machine at that level. Nothing was restored"
        );
    }
    Ok(())
}

/// Restores each key that the store lacks or has in an older state, and reports each outcome. `allow_older` permits a
/// backup that may not be the newest.
///
/// # Errors
/// When a manifest is forged or outdated; nothing is restored then. Also when the store is still behind its backup.
pub async fn restore_all(
    ctx: &HsmBackupContext,
    backup_dir: &BackupDir,
    files: &[StoredBackup],
    decryptor: &dyn Decryptor,
    allow_older: bool,
    mut report: impl FnMut(&KeyName, anyhow::Result<Outcome>),
) -> anyhow::Result<()> {
    let newest_at = newest_manifest(&ctx.machine(), files);
    let own = OwnBackup::read(ctx, backup_dir, files)?;
    let is_behind = catch_up::is_needed(ctx, &own)?;
    if !allow_older {
        check_is_newest(ctx, newest_at, is_behind.then_some(own.generation))?;
    }
    let by_digest: HashMap<_, _> = files.iter().map(|stored| (stored.digest, &stored.file)).collect();
    let find = |digest| backup_dir.read(by_digest.get(&digest)?).ok();
    let reader = Reader { find: &find, decryptor };
    let is_given_up = !is_behind && is_given_up(ctx, backup_dir, &own);
    let mut has_caught_up = true;
    let mut has_hsm_failed = false;
    let in_store: HashSet<_> = ctx.vault_store.tracked_keys()?.into_iter().map(|key| key.name).collect();
    let started: HashMap<_, _> = ctx.vault_store.restores()?.into_iter().map(|row| (row.name.clone(), row)).collect();
    for (name, source) in sources(ctx, backup_dir, files, newest_at)? {
        let outcome = match (source, started.get(&name)) {
            (Source::ThisMachine(entry), row)
                if is_behind && row.is_none_or(|row| !row.done || row.file != entry.file) =>
            {
                let started = row.map(|row| row.file).filter(|file| *file == entry.file);
                restore_key(ctx, &reader, &name, entry, started, allow_older)
                    .await
                    .inspect_err(|_| has_caught_up = false)
            }
            (Source::ThisMachine(entry), row)
                if is_given_up && in_store.contains(&name) && row.is_none_or(|row| row.file != entry.file) =>
            {
                Err(anyhow!(GIVEN_UP))
            }
            (_, Some(row)) if row.done && row.newest_manifest_at < newest_at => Err(anyhow!(
                "the key was already restored from an older backup, and two backups cannot be merged: restore this \
                 backup on another new machine, from a copy that excludes this machine's files"
            )),
            (_, Some(row)) if row.done => {
                reencrypt_copies(ctx, decryptor, &name).await.map(|()| Outcome::RestoredBefore)
            }
            (Source::ThisMachine(_), None) if in_store.contains(&name) => {
                reencrypt_copies(ctx, decryptor, &name).await.map(|()| Outcome::Unchanged)
            }
            (Source::ThisMachine(_), None) if !allow_older => Ok(Outcome::OnlyInEarlierBackup),
            (Source::WithoutManifest, _) => Err(RecoveryError::NoManifest { key: name.clone() }.into()),
            (Source::PossiblyOutdated(_), None) if !allow_older => Err(anyhow!(
                "this backup may be outdated, because a later machine of this node left no backup: \
                 {OLDER_BACKUP_ADVICE}"
            )),
            (Source::FormerMachine(entry) | Source::PossiblyOutdated(entry) | Source::ThisMachine(entry), row) => {
                restore_key(ctx, &reader, &name, entry, row.map(|row| row.file), allow_older).await
            }
        };
        has_hsm_failed |= outcome.as_ref().is_err_and(|error| error.is::<HsmError>());
        report(&name, outcome);
    }
    let alternative = if has_hsm_failed { "" } else { ", or `tallyd --accept-loss` gives it up" };
    ensure!(
        has_caught_up,
        "the node refuses calls for its KEKs, token domains and HSM keys until a restore brings back the \
         rest{alternative}"
    );
    if is_behind { catch_up::continue_after(ctx, own.generation).await } else { Ok(()) }
}

/// Whether these are files of this machine from before its last restore or accepted loss, such as those that it kept.
fn is_given_up(ctx: &HsmBackupContext, dir: &BackupDir, own: &OwnBackup) -> bool {
    let is_copy = ctx.backup.backups().target().is_some_and(|target| target.backup_dir.dir() != dir.dir());
    is_copy && ctx.old_state.notes().settled_generation.is_some_and(|settled| own.generation < settled)
}

/// Refuses a copy that is older than the node's backup directory. `own_generation` is given if this machine's own files
/// are to be restored.
fn check_is_newest(ctx: &HsmBackupContext, newest_at: UnixMillis, own_generation: Option<u64>) -> anyhow::Result<()> {
    let Some(dir) = ctx.backup.backups().target().map(|target| &target.backup_dir) else { return Ok(()) };
    let names =
        dir.list().unwrap_or_default().into_keys().filter(|file| file.starts_with(BackupKind::Manifest.as_str()));
    let manifests: Vec<_> =
        names.filter_map(|file| Some(StoredBackup::from_backup(file.clone(), &dir.read(&file).ok()?))).collect();
    let configured = OwnBackup::read(ctx, dir, &manifests)?.generation;
    ensure!(
        newest_manifest(&ctx.machine(), &manifests) <= newest_at && own_generation.is_none_or(|own| configured <= own),
        "{} has a newer backup than this one: {OLDER_BACKUP_ADVICE}",
        dir.dir().display()
    );
    Ok(())
}

/// The time of the newest manifest from another machine, or 0 if there is none.
pub(super) fn newest_manifest(this_machine: &Machine, files: &[StoredBackup]) -> UnixMillis {
    let manifests = files
        .iter()
        .filter(|stored| stored.label.kind == BackupKind::Manifest && !this_machine.matches_label(&stored.label));
    manifests.map(|stored| stored.created_at).max().unwrap_or(UnixMillis(0))
}

/// Handles a key that is already in the store. Installs the copies that the grant decrypts in the HSMs, and re-encrypts
/// them to the current recovery key. Only the store decides which keys are live, so no destroyed key returns.
async fn reencrypt_copies(ctx: &HsmBackupContext, decryptor: &dyn Decryptor, name: &KeyName) -> anyhow::Result<()> {
    let image = ctx.vault_store.key_image(name)?;
    let live = image.live_keys().into_iter().flatten().map(|(key, _)| key).collect();
    let key = KeyFile { record: HsmKeyRecord::from_bytes(&image.record)?, image, live_keys: live };
    let (image, _) = install(ctx, decryptor, &key, |copy| decryptor.decrypt(&copy.carrier).is_ok()).await?;
    let mut writes: Vec<Write> = image.copies.iter().map(|copy| BackupWrite::PutCopy(copy.clone()).into()).collect();
    writes.push(BackupWrite::Lost { name: name.clone(), pages: Vec::new() }.into());
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
    ctx.backup.backups().key_id().map_or(Ok(()), |present| hsm_backup::check_recovery_key(&image, present))?;
    Ok(())
}

fn sources(
    ctx: &HsmBackupContext,
    backup_dir: &BackupDir,
    files: &[StoredBackup],
    newest_at: UnixMillis,
) -> anyhow::Result<BTreeMap<KeyName, Source>> {
    let machines = Machine::all(ctx.bundle().roster(), ctx.name());
    let mut manifests = Vec::new();
    for StoredBackup { file, .. } in files.iter().filter(|stored| stored.label.kind == BackupKind::Manifest) {
        let (machine, manifest) = Manifest::verify(&backup_dir.read(file)?).with_context(|| file.clone())?;
        ensure!(
            machines.contains(&machine),
            "{file} is signed by {}, which was never {} in the roster: it is forged, or the roster lacks its history",
            machine.identity(),
            ctx.name()
        );
        manifests.push((machine, manifest));
    }
    let mut sources = BTreeMap::new();
    let mut skipped = false;
    for machine in &machines {
        let is_own = *machine.identity() == ctx.hsm.identity();
        // A machine has one manifest for each recovery key that it has had.
        let machine_manifests = manifests.iter().filter(|(by, _)| by == machine).map(|(_, manifest)| manifest);
        let Some(manifest) = machine_manifests.max_by_key(|manifest| manifest.generation) else {
            let machine_files = files.iter().filter(|stored| machine.matches_label(&stored.label));
            for name in machine_files.filter_map(|stored| KeyName::parse(&stored.label.name).ok()) {
                sources.entry(name).or_insert(Source::WithoutManifest);
            }
            skipped |= !is_own;
            continue;
        };
        for (name, file) in &manifest.keys {
            let manifest_entry = ManifestEntry { file: *file, signed_at: manifest.created_at, newest_at, is_own };
            sources.entry(name.clone()).or_insert(match (is_own, skipped) {
                (true, _) => Source::ThisMachine(manifest_entry),
                (false, true) => Source::PossiblyOutdated(manifest_entry),
                (false, false) => Source::FormerMachine(manifest_entry),
            });
        }
    }
    Ok(sources)
}

/// Restores one key. `started` is the file from which an earlier run started to restore it.
async fn restore_key(
    ctx: &HsmBackupContext,
    reader: &Reader<'_>,
    name: &KeyName,
    manifest_entry: ManifestEntry,
    started: Option<Digest>,
    allow_older: bool,
) -> anyhow::Result<Outcome> {
    let ManifestEntry { file, signed_at, is_own, .. } = manifest_entry;
    ensure!(
        started.is_none_or(|started| started == file),
        "the restore of this key was started from another backup: use that backup to finish it"
    );
    let key = reader.key(name, file)?;
    if started.is_none() {
        if key.image.retired || ctx.retirements.get(name).is_some() {
            return Ok(Outcome::Retired);
        }
        let Some(batch) = name_registration_batch(ctx, &key)? else {
            // A machine keeps backing up such a key, so an error would keep the store from ever catching up.
            ensure!(is_own, UNFINISHED);
            return Ok(Outcome::CreationUnfinished);
        };
        reader.pages(&key).try_for_each(|page| page.map(drop))?;
        catch_up::check_continues_store(ctx, reader, &key, allow_older)?;
        begin(ctx, reader.decryptor, &key, manifest_entry, batch).await?;
    }
    for (done, page) in (1..).zip(reader.pages(&key)) {
        record(ctx, BackupWrite::RestorePage(name.clone(), page?)).await?;
        if done % PROGRESS_PAGES == 0 {
            tracing::info!(domain = %name, done, pages = key.image.pages.len(), "restoring cards");
        }
    }
    let mut writes = vec![BackupWrite::Restored(name.clone()).into(), restore_fence::backup_restored(ctx)?];
    if is_own {
        // The next manifest replaces this one, and must list the key before all of its cards are written again.
        let key = Some(SavedFile { digest: file, changes: 0 });
        writes.push(BackupWrite::Saved { name: name.clone(), pages: Vec::new(), key }.into());
    }
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
    hsm_backup::check_recovery_key(&key.image, reader.decryptor.id())?;
    Ok(Outcome::Restored(Restored {
        as_of: signed_at,
        is_destroyed: key.live_keys.is_empty(),
        has_pending_destructions: key.image.versions.iter().any(|version| version.destroy_at.is_some()),
        is_own,
        without_copy: hsm_backup::keys_without_backup(&key.image),
    }))
}

/// Returns the write batch that registers the key's name here, which is empty if it is already registered. Returns
/// `None` if no quorum certificate assigns the name to this key.
fn name_registration_batch(
    ctx: &HsmBackupContext,
    KeyFile { record, image, .. }: &KeyFile,
) -> anyhow::Result<Option<WriteBatch>> {
    ensure!(record.home == *ctx.name(), "the key's home node is {}, not this node", record.home);
    let existing = ctx.hsm_keys.get(&record.name);
    if existing.as_ref().is_some_and(|entry| *entry.record == *record && entry.certificate.is_some()) {
        return Ok(Some(WriteBatch::default()));
    }
    let Some(signed) = &image.certificate else { return Ok(None) };
    let is_free = existing.is_none_or(|entry| *entry.record == *record) && ctx.keys.get(&record.name).is_none();
    ensure!(
        is_free,
        "the name of this key is another key's name on this node: restore into a cluster that has not \
         reused the name"
    );
    let certificate = HsmKeyCertificate::decode(signed.as_slice())?;
    let certified = ctx.bundle().roster().verify_with_history(|past_roster| certificate.verify(past_roster));
    ensure!(
        certified.as_ref() == Ok(record),
        "the key's quorum certificate does not verify against the current roster or its history"
    );
    let row =
        HsmKeyRow { record: image.record.clone(), intent: image.intent.clone(), certificate: Some(signed.clone()) };
    let writes = vec![Write::StateSync(StateSyncWrite::AdoptHsmKey { name: record.name.clone(), row, at: now() })];
    Ok(Some(WriteBatch { writes, log_entries: vec![ctx.log_entry(EventBody::HsmKeyActive { certificate })] }))
}

/// Installs the keys in the HSMs, then stores everything except the cards.
async fn begin(
    ctx: &HsmBackupContext,
    decryptor: &dyn Decryptor,
    key: &KeyFile,
    manifest_entry: ManifestEntry,
    mut batch: WriteBatch,
) -> anyhow::Result<()> {
    let ManifestEntry { file, newest_at, .. } = manifest_entry;
    let (image, standby_copies) = install(ctx, decryptor, key, |_| true).await?;
    let name = key.record.name.clone();
    let versions = image.versions.iter().filter_map(VersionImage::read).collect();
    batch.log_entries.push(ctx.log_entry(EventBody::HsmKeyRestored(HsmKeyRestored {
        key: name.clone(),
        file_digest: file,
        versions,
    })));
    batch.writes.push(
        BackupWrite::Restore { name, file, newest_manifest_at: newest_at, image, wrapped_for_standby: standby_copies }
            .into(),
    );
    Ok(commit(ctx, batch).await?)
}
