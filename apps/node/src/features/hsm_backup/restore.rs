//! Restores the keys of a node's former machines onto this one, which is not serving. Every step is repeatable, and a
//! key counts as restored only after the last.
//!
//! A manifest is a machine's signed list of its key files. A key file holds the key's image (its rows in the store),
//! which includes wrapped copies of its HSM keys. A token domain's cards are in further files, called pages. The grant,
//! which the custodians issue, decrypts these files.

use super::record;
use crate::clock::now;
use crate::features::backup::state::StoredBackup;
use crate::features::hsm_backup::HsmBackupContext;
use crate::state::disk::commit;
use crate::state::restore_fence;
use anyhow::{Context as _, anyhow, bail, ensure};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use tally_audit::event::{EventBody, HsmKeyRestored};
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::{Digest, HsmKeyRecord, KeyName, SecretBytes, UnixMillis};
use tally_medium::BackupDir;
use tally_ports::hsm::{HomeKey, KekId, KeyCheckValue};
use tally_ports::store::hsm_backup::{BackupWrite, KeyCopy, KeyImage, VersionImage};
use tally_ports::store::{HsmKeyRow, StateSyncWrite, Write, WriteBatch};
use tally_recovery::hsm_backup::{self, KeyFile, Machine, Manifest, Reader};
use tally_recovery::{BackupKind, Decryptor, RecoveryError};

/// Pages between two progress messages: a few seconds of work.
const PROGRESS_PAGES: usize = 100;

const OLDER_BACKUP_ADVICE: &str = "restoring it may bring back data that has since been deleted. Use the newest \
     backup directory; if there is none, add --restore-older";

/// Test message, signed with a restored key. No client message has this prefix.
const PROBE: &[u8] = b"tally/v1/backup-probe";

/// A key's file in a former machine's manifest.
#[derive(Clone, Copy)]
struct ManifestEntry {
    file: Digest,
    /// When that manifest was signed.
    signed_at: UnixMillis,
    /// When the newest manifest of any former machine in the backup directory was created.
    newest_at: UnixMillis,
}

/// Where the newest backup of a key is.
enum Source {
    /// A former machine of this node wrote the backup.
    FormerMachine(ManifestEntry),
    /// A former machine wrote the backup, but a later machine left no manifest and may have changed the key.
    PossiblyOutdated(ManifestEntry),
    /// This machine has backed the key up itself.
    ThisMachine,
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

/// Restores each key that former machines backed up, and returns the outcome for each. `allow_older` permits a backup
/// that may not be the newest.
///
/// # Errors
/// When a manifest is forged or outdated; nothing is restored then.
pub async fn restore_all(
    ctx: &HsmBackupContext,
    backup_dir: &BackupDir,
    files: &[StoredBackup],
    decryptor: &dyn Decryptor,
    allow_older: bool,
) -> anyhow::Result<Vec<(KeyName, anyhow::Result<String>)>> {
    let this_machine = Machine::new(ctx.boot.cluster.clone(), ctx.name().clone(), ctx.hsm.identity());
    let newest_at = newest_manifest(&this_machine, files);
    if let Some(configured_dir) =
        ctx.backup.backups().target().map(|target| &target.backup_dir).filter(|_| !allow_older)
    {
        let names = configured_dir
            .list()
            .unwrap_or_default()
            .into_keys()
            .filter(|file| file.starts_with(BackupKind::Manifest.as_str()));
        let own_manifests: Vec<_> = names
            .filter_map(|file| Some(StoredBackup::from_backup(file.clone(), &configured_dir.read(&file).ok()?)))
            .collect();
        ensure!(
            newest_manifest(&this_machine, &own_manifests) <= newest_at,
            "{} has a newer backup than this one: {OLDER_BACKUP_ADVICE}",
            configured_dir.dir().display()
        );
    }
    let by_digest: HashMap<_, _> = files.iter().map(|stored| (stored.digest, &stored.file)).collect();
    let find = |digest| backup_dir.read(by_digest.get(&digest)?).ok();
    let (reader, mut outcomes) = (Reader { find: &find, decryptor }, Vec::new());
    let started: HashMap<_, _> = ctx.vault_store.restores()?.into_iter().map(|row| (row.name.clone(), row)).collect();
    for (name, source) in sources(ctx, backup_dir, files, newest_at)? {
        let outcome = match (source, started.get(&name)) {
            (_, Some(row)) if row.done && row.newest_manifest_at < newest_at => Err(anyhow!(
                "the key was already restored from an older backup, and two backups cannot be merged: restore this \
                 backup on another new machine, from a copy that excludes this machine's files"
            )),
            (_, Some(row)) if row.done => reencrypt_copies(ctx, decryptor, &name, "restored before").await,
            (Source::ThisMachine, _) => {
                reencrypt_copies(ctx, decryptor, &name, "its newest backup is this machine's own").await
            }
            (Source::WithoutManifest, _) => Err(RecoveryError::NoManifest { key: name.clone() }.into()),
            (Source::PossiblyOutdated(_), None) if !allow_older => Err(anyhow!(
                "this backup may be outdated, because a later machine of this node left no backup: \
                 {OLDER_BACKUP_ADVICE}"
            )),
            (Source::FormerMachine(manifest_entry) | Source::PossiblyOutdated(manifest_entry), row) => {
                restore_key(ctx, &reader, &name, manifest_entry, row.map(|row| row.file)).await
            }
        };
        outcomes.push((name, outcome));
    }
    Ok(outcomes)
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
async fn reencrypt_copies(
    ctx: &HsmBackupContext,
    decryptor: &dyn Decryptor,
    name: &KeyName,
    prefix: &str,
) -> anyhow::Result<String> {
    let image = ctx.vault_store.key_image(name)?;
    let live = image.live_keys().into_iter().flatten().map(|(key, _)| key).collect();
    let key = KeyFile { record: HsmKeyRecord::from_bytes(&image.record)?, image, live_keys: live };
    let (image, _) = install(ctx, decryptor, &key, |copy| decryptor.decrypt(&copy.carrier).is_ok()).await?;
    let mut writes: Vec<Write> = image.copies.iter().map(|copy| BackupWrite::PutCopy(copy.clone()).into()).collect();
    writes.push(BackupWrite::Lost { name: name.clone(), pages: Vec::new() }.into());
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
    ctx.backup.backups().key_id().map_or(Ok(()), |present| hsm_backup::check_recovery_key(&image, present))?;
    Ok(format!("{prefix}; its copies are under the present recovery key"))
}

fn sources(
    ctx: &HsmBackupContext,
    backup_dir: &BackupDir,
    files: &[StoredBackup],
    newest_at: UnixMillis,
) -> anyhow::Result<BTreeMap<KeyName, Source>> {
    let (machines, mut manifests) = (Machine::all(ctx.bundle().roster(), ctx.name()), Vec::new());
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
    let (mut sources, mut skipped) = (BTreeMap::new(), false);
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
            let manifest_entry = ManifestEntry { file: *file, signed_at: manifest.created_at, newest_at };
            sources.entry(name.clone()).or_insert(match (is_own, skipped) {
                (true, _) => Source::ThisMachine,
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
) -> anyhow::Result<String> {
    let ManifestEntry { file, signed_at, .. } = manifest_entry;
    ensure!(
        started.is_none_or(|started| started == file),
        "the restore of this key was started from another backup: use that backup to finish it"
    );
    let key = reader.key(name, file)?;
    if started.is_none() {
        if key.image.retired || ctx.retirements.get(name).is_some() {
            return Ok("not restored: it is retired".into());
        }
        let batch = name_registration_batch(ctx, &key)?.context(
            "the creation of this key had not finished. If `tally key list` shows it as active, start this node \
             once and restore again; otherwise, nothing depends on the key",
        )?;
        reader.pages(&key).try_for_each(|page| page.map(drop))?;
        begin(ctx, reader.decryptor, &key, manifest_entry, batch).await?;
    }
    for (done, page) in (1..).zip(reader.pages(&key)) {
        record(ctx, BackupWrite::RestorePage(name.clone(), page?)).await?;
        if done % PROGRESS_PAGES == 0 {
            tracing::info!(domain = %name, done, pages = key.image.pages.len(), "restoring cards");
        }
    }
    let writes = vec![BackupWrite::Restored(name.clone()).into(), restore_fence::backup_restored(ctx)?];
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
    hsm_backup::check_recovery_key(&key.image, reader.decryptor.id())?;
    let lost = hsm_backup::keys_without_backup(&key.image);
    let lost = if lost.is_empty() { String::new() } else { format!("; LOST, without a copy: {}", lost.join(", ")) };
    Ok(format!("{} as of {signed_at}{lost}", if key.live_keys.is_empty() { "stays destroyed" } else { "restored" }))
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

/// Installs in the HSMs each `wanted` copy that is encrypted to the grant's recovery key. Returns the image with those
/// copies under this node's recovery key, and the KEKs wrapped under its transfer key.
async fn install(
    ctx: &HsmBackupContext,
    decryptor: &dyn Decryptor,
    key: &KeyFile,
    wanted: impl Fn(&KeyCopy) -> bool,
) -> anyhow::Result<(Box<KeyImage>, Vec<(KekId, Vec<u8>)>)> {
    let recovery_key = &ctx
        .backup
        .backups()
        .target()
        .context("the node needs a [recovery] section in its configuration to restore this key")?
        .key;
    let (mut image, mut standby_copies) = (Box::new(key.image.clone()), Vec::new());
    for copy in image.copies.iter_mut().filter(|copy| copy.recovery_key == decryptor.id().0 && wanted(copy)) {
        let live = key
            .live_keys
            .iter()
            .find(|live| copy.object == live.object())
            .context("the backup file contains a copy that matches none of its live keys")?;
        let carrier_key = decryptor.decrypt(&copy.carrier)?;
        if recovery_key.id() != decryptor.id() {
            (copy.recovery_key, copy.carrier) =
                (recovery_key.id().0.to_vec(), recovery_key.encrypt(carrier_key.expose())?);
        }
        standby_copies.extend(install_in_hsms(ctx, key, *live, carrier_key, copy).await?);
    }
    Ok((image, standby_copies))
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
    let (name, versions) = (key.record.name.clone(), image.versions.iter().filter_map(VersionImage::read).collect());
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

/// Installs one key in the primary and standby HSMs, and checks it against the record. For a KEK with a standby,
/// returns it wrapped under the transfer key.
async fn install_in_hsms(
    ctx: &HsmBackupContext,
    file: &KeyFile,
    key: HomeKey,
    carrier: SecretBytes,
    copy: &KeyCopy,
) -> anyhow::Result<Option<(KekId, Vec<u8>)>> {
    const STANDBY_REJECTED: &str = "the standby HSM did not accept the key";
    let installed = ctx.hsm.restore_key(key, carrier, copy.wrapped.clone()).await?;
    let recorded =
        file.image.versions.iter().find(|version| version.object == copy.object).and_then(VersionImage::read);
    // An HSM that generates its own IVs cannot compute a check value, and returns zeros.
    let nonzero = |value: Option<KeyCheckValue>| value.filter(|value| value.0 != [0; 3]);
    let check_values = nonzero(recorded.map(|version| version.check_value)).zip(nonzero(installed.check_value));
    ensure!(
        check_values.is_none_or(|(recorded, restored_value)| recorded == restored_value),
        "the key restored to the HSM has another check value than the one recorded in the backup"
    );
    match (key, installed.wrapped_for_standby) {
        (HomeKey::Kek(id), Some(standby_copy)) => {
            let standby_value = ctx.hsm.replicate_kek(id, standby_copy.clone()).await.context(STANDBY_REJECTED)?;
            ensure!(Some(standby_value) == installed.check_value, STANDBY_REJECTED);
            return Ok(Some((id, standby_copy)));
        }
        (HomeKey::Vault(key), Some(standby_copy)) => {
            ctx.hsm.replicate_vault_key(key, standby_copy).await.context(STANDBY_REJECTED)?
        }
        (HomeKey::Signing(id, scheme), _) => {
            let probe = Digest::of(PROBE).0;
            let signature = ctx.hsm.sign(id, scheme, probe.to_vec()).await?;
            let verifies =
                file.record.exact_public_key().is_some_and(|public| public.verify(&probe, &signature).is_ok());
            ensure!(verifies, "a test signature by the key restored to the HSM does not match the recorded public key");
        }
        (HomeKey::Kek(_) | HomeKey::Vault(_), None) => {}
    }
    Ok(None)
}
