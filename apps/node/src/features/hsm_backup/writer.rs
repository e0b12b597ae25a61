//! Keeps the backup directory in sync with the store. A round writes the changed pages of cards, then their key files,
//! then the manifest. Only then does it destroy the replaced files. So the directory always holds one complete backup.
//!
//! A page is a file with one group of a token domain's cards. A key file holds one key's stored state and the digests
//! of its pages. The manifest is this machine's signed list of key files, and its generation number increases with each
//! version.

use super::compare::{self, NEWER_REMEDY};
use super::{KeyFacts, record, status};
use crate::clock::now;
use crate::features::backup::state::StoredBackup;
use crate::features::backup::{self, recovery_key};
use crate::features::hsm_backup::HsmBackupContext;
use crate::features::hsm_backup::state::Waiter;
use crate::randomness::fresh_rng;
use crate::state::old_state::{self, StoreAge};
use crate::telemetry::metrics::names;
use crate::timings::{Task, timings};
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_backup_format::hsm_backup::{self, Machine, Manifest};
use tally_backup_format::{BackupKind, RecoveryError};
use tally_domain::{Digest, HsmKeyRecord, KeyName, UnixMillis};
use tally_ports::store::hsm_backup::{BackupWrite, KeyImage, PageRef, SavedFile, TrackedKey};

/// The pause between rounds while files contain outdated rows. Each round cleans one page, and must leave disk
/// bandwidth for requests.
const CLEANUP_PAUSE: Duration = Duration::from_millis(250);

/// Pages per read. This is a few megabytes, and short enough not to pin the write-ahead log.
const PAGES_MAX: u32 = 16;

/// Replaced files that one round destroys, so that a deleted domain does not hold up the next backup.
const DISCARDED_MAX: usize = 64;

/// The last complete backup of a key since this node started.
pub(super) struct CompleteBackup {
    /// Digests of its file and of its pages.
    files: HashSet<Digest>,
    /// IDs of the keys in the HSM that have a backup copy in the store.
    copies: Vec<[u8; 16]>,
    /// The keys in the HSM that have no backup copy.
    pub without_copy: Vec<String>,
    /// Whether all copies are for the present recovery key.
    pub recovery_key_check: Result<(), RecoveryError>,
    /// All changes to the key before this time are in a backup that a manifest lists.
    pub complete_at: Option<RoundStart>,
}

#[derive(Clone, Copy)]
pub(super) struct RoundStart {
    /// The time that the status shows.
    pub time: UnixMillis,
    /// Measures the lag, so that setting the clock during a round raises no alarm.
    pub instant: Instant,
}

pub(super) struct BackupWriter {
    pub ctx: Arc<HsmBackupContext>,
    pub facts: Arc<dyn KeyFacts>,
    pub machine: Machine,
    pub tracked_keys: Vec<TrackedKey>,
    pub complete_backups: HashMap<KeyName, CompleteBackup>,
    /// Why the last round has failed.
    pub fault: Option<String>,
    /// Keys whose backup has been started, but whose new key file has not been written yet.
    incomplete_keys: HashSet<KeyName>,
    verified_copies: HashSet<[u8; 16]>,
    /// The generation number of the next manifest, once it is stored.
    next_generation: Option<u64>,
    /// The last manifest written since this node started: its file's digest, and its keys.
    last_manifest: Option<(Digest, BTreeMap<KeyName, Digest>)>,
}

/// Backs up until the runtime ends.
pub async fn maintain(ctx: Arc<HsmBackupContext>, facts: Arc<dyn KeyFacts>) {
    let mut writer = BackupWriter {
        machine: ctx.machine(),
        ctx: ctx.clone(),
        facts,
        tracked_keys: Vec::new(),
        complete_backups: HashMap::new(),
        fault: None,
        incomplete_keys: HashSet::new(),
        verified_copies: HashSet::new(),
        next_generation: None,
        last_manifest: None,
    };
    ctx.metrics.set(&names::HSM_BACKUP_OUTDATED, &[], 0.0);
    let mut waiting = Vec::new();
    loop {
        // Collect the waiting requests before the round reads the store, so that the round includes their changes.
        waiting.extend(ctx.hsm_backups.take_waiting());
        waiting.retain(|(_, reply): &Waiter| !reply.is_closed());
        let outcome = writer.round(&mut waiting).await;
        let fault = outcome.as_ref().err().map(|error| format!("{error:#}"));
        if fault.is_some() && fault != writer.fault {
            tracing::error!(fault, "KEKs, token domains and HSM keys are not being backed up");
        }
        writer.fault = fault;
        status::report(&writer);
        ctx.metrics.count_round(Task::HsmBackup);
        let pause = outcome.inspect_err(|_| waiting.clear()).unwrap_or(timings().hsm_backup);
        let _timeout_result = tokio::time::timeout(pause, ctx.hsm_backups.wake.notified()).await;
    }
}

impl BackupWriter {
    /// Runs one backup round. Returns the pause before the next.
    async fn round(&mut self, waiting: &mut Vec<Waiter>) -> anyhow::Result<Duration> {
        let ctx = self.ctx.clone();
        let started_at = RoundStart { time: now(), instant: Instant::now() };
        if ctx.backup.backups().target().is_none() {
            return Ok(timings().hsm_backup);
        }
        ensure!(ctx.backup.backups().inventory().fault.is_none(), "the backup directory is unusable");
        if !ctx.backup.backups().inventory().is_scanned {
            return Ok(CLEANUP_PAUSE);
        }
        self.check_not_newer_than_store().await?;
        let existing_files: HashSet<Digest> = self.own_files().map(|stored| stored.digest).collect();
        self.tracked_keys = crate::blocking::run(|| ctx.vault_store.tracked_keys())?;
        for key in self.tracked_keys.clone() {
            if key.needs_maintenance {
                record(&ctx, BackupWrite::Maintain(key.name.clone())).await?;
            }
            let is_present =
                self.complete_backups.get(&key.name).is_some_and(|complete| complete.files.is_subset(&existing_files));
            if key.changed || key.needs_maintenance || !is_present || self.incomplete_keys.contains(&key.name) {
                self.save(&key.name, &existing_files)
                    .await
                    .with_context(|| format!("cannot back up `{}`", key.name))?;
            }
        }
        self.tracked_keys = crate::blocking::run(|| ctx.vault_store.tracked_keys())?;
        self.publish(&existing_files).await?;
        self.record_complete(started_at).await?;
        if !waiting.is_empty() {
            status::report(self);
        }
        for (_, reply) in waiting.extract_if(.., |(name, _)| !self.incomplete_keys.contains(name)) {
            let _send_result = reply.send(());
        }
        let has_more = self.discard_replaced().await?;
        let outdated = has_more || self.tracked_keys.iter().any(|key| key.needs_maintenance);
        ctx.metrics.set(&names::HSM_BACKUP_OUTDATED, &[], f64::from(u8::from(outdated)));
        Ok(match (has_more || !self.incomplete_keys.is_empty(), outdated) {
            (true, _) => Duration::ZERO,
            (false, true) => CLEANUP_PAUSE,
            (false, false) => timings().hsm_backup,
        })
    }

    /// Whether this machine has written a file, under its present recovery key.
    pub fn is_own_file(&self, stored: &StoredBackup) -> bool {
        self.machine.matches_label(&stored.label) && Some(stored.recovery_key) == self.ctx.backup.backups().key_id()
    }

    fn own_files(&self) -> impl Iterator<Item = StoredBackup> {
        self.ctx.backup.backups().files().into_iter().filter(|stored| self.is_own_file(stored))
    }

    /// Fails if the backup directory is newer than the store, because it then holds the only copy of data that the
    /// store has lost.
    async fn check_not_newer_than_store(&self) -> anyhow::Result<()> {
        let backups = self.ctx.backup.backups();
        let manifest = backups.find(&self.machine.manifest_label());
        if manifest.zip(self.last_manifest.as_ref()).is_none_or(|(stored, (last, _))| stored.digest != *last) {
            compare::with_inventory(&self.ctx).await?;
        }
        let files = backups.files();
        recovery_key::learn_former_keys(&self.ctx.backup).await?;
        recovery_key::apply_consent(&self.ctx.backup, &files).await?;
        recovery_key::check_not_former(&self.ctx.backup).await?;
        let key_check = recovery_key::check_is_latest(&self.ctx.backup, &files);
        backups.inventory().is_key_replaced = key_check.is_err();
        key_check?;
        ensure!(
            old_state::store_age(&self.ctx) != StoreAge::Outdated,
            "the backup is newer than this node's database and was left unchanged: {NEWER_REMEDY}"
        );
        compare::record_current(&self.ctx, &files).await
    }

    /// Writes a key's changed pages, and then the key file if no changed pages remain.
    async fn save(&mut self, name: &KeyName, existing_files: &HashSet<Digest>) -> anyhow::Result<()> {
        self.incomplete_keys.insert(name.clone());
        let ctx = self.ctx.clone();
        let key_name = name.clone();
        let unsaved =
            tokio::task::spawn_blocking(move || ctx.vault_store.unsaved_changes(&key_name, PAGES_MAX)).await??;
        let mut pages = Vec::new();
        for (number, changes, page) in unsaved.pages {
            let draft = self.machine.page_draft(name, number, &page, &mut fresh_rng());
            pages.push((number, SavedFile { digest: backup::store(&self.ctx.backup, draft).await?.digest, changes }));
        }
        let mut complete = None;
        if let Some((changes, mut image)) = unsaved.key {
            let is_lost =
                |page: &&PageRef| !Digest::from_slice(&page.digest).is_some_and(|file| existing_files.contains(&file));
            let lost: Vec<u32> = image.pages.iter().filter(is_lost).map(|page| page.number).collect();
            if lost.is_empty() {
                let written =
                    pages.iter().map(|(number, file)| PageRef { number: *number, digest: file.digest.0.to_vec() });
                image.pages.extend(written);
                image.pages.sort_by_key(|page| page.number);
                complete = Some(self.write_key(image, changes).await?);
            } else {
                tracing::warn!(key = %name, pages = lost.len(), "the backup directory is missing pages of cards; writing them again");
                record(&self.ctx, BackupWrite::Lost { name: name.clone(), pages: lost }).await?;
            }
        }
        let (key, complete) = complete.unzip();
        record(&self.ctx, BackupWrite::Saved { name: name.clone(), pages, key }).await?;
        if let Some(complete) = complete {
            self.complete_backups.insert(name.clone(), complete);
            self.incomplete_keys.remove(name);
        }
        Ok(())
    }

    async fn write_key(&mut self, image: KeyImage, changes: u64) -> anyhow::Result<(SavedFile, CompleteBackup)> {
        let record = HsmKeyRecord::from_bytes(&image.record)?;
        let copies = image.copies.iter().filter_map(|copy| copy.object.as_slice().try_into().ok()).collect();
        let generation = self.generation().await?;
        let recovery_key =
            self.ctx.backup.backups().key_id().context("the node has no recovery key; set `key` under [recovery]")?;
        let draft = self.machine.key_draft(&record, &image, generation, recovery_key, &mut fresh_rng());
        let without_copy = hsm_backup::keys_without_backup(&image);
        let recovery_key_check = hsm_backup::check_recovery_key(&image, recovery_key);
        let digest = backup::store(&self.ctx.backup, draft).await?.digest;
        let files = image.pages.iter().filter_map(|page| Digest::from_slice(&page.digest)).chain([digest]).collect();
        let complete_at = self.complete_backups.get(&record.name).and_then(|before| before.complete_at);
        Ok((
            SavedFile { digest, changes },
            CompleteBackup { files, copies, without_copy, recovery_key_check, complete_at },
        ))
    }

    /// The generation number of the next manifest. It is stored before any file uses it, so a file with a higher number
    /// is newer than the store.
    async fn generation(&mut self) -> anyhow::Result<u64> {
        if let Some(next) = self.next_generation {
            return Ok(next);
        }
        let next = self.ctx.vault_store.backup_generation()?.saturating_add(1);
        record(&self.ctx, BackupWrite::Generation(next)).await?;
        Ok(*self.next_generation.insert(next))
    }

    /// Writes the manifest, unless the backup directory already has the current one.
    async fn publish(&mut self, existing_files: &HashSet<Digest>) -> anyhow::Result<()> {
        let keys: BTreeMap<_, _> =
            self.tracked_keys.iter().filter_map(|key| Some((key.name.clone(), key.file?))).collect();
        let is_present =
            self.last_manifest.as_ref().is_some_and(|(file, listed)| existing_files.contains(file) && *listed == keys);
        if is_present || self.tracked_keys.is_empty() {
            return Ok(());
        }
        let generation = self.generation().await?;
        self.next_generation = None;
        let manifest = Manifest { generation, created_at: now(), keys };
        let draft = self.machine.manifest_draft(&manifest, self.ctx.boot.key(), self.ctx.boot.cert());
        self.last_manifest = Some((backup::store(&self.ctx.backup, draft).await?.digest, manifest.keys));
        Ok(())
    }

    /// Records what the manifest covers: new keys in the HSM, and all changes before `started_at`.
    async fn record_complete(&mut self, started_at: RoundStart) -> anyhow::Result<()> {
        let copies = self.complete_backups.values().flat_map(|complete| &complete.copies);
        let new: Vec<_> = copies.filter(|object| !self.verified_copies.contains(*object)).copied().collect();
        if !new.is_empty() {
            record(&self.ctx, BackupWrite::Verified(new.clone())).await?;
            self.verified_copies.extend(new);
        }
        for (_, complete) in self.complete_backups.iter_mut().filter(|(name, _)| !self.incomplete_keys.contains(*name))
        {
            complete.complete_at = Some(started_at);
        }
        if self.incomplete_keys.is_empty() {
            self.ctx.hsm_backups.record_complete(started_at.time);
        }
        Ok(())
    }

    /// Destroys files that the manifest no longer references. Returns whether more may remain.
    async fn discard_replaced(&self) -> anyhow::Result<bool> {
        let is_replaced = |stored: &StoredBackup| {
            let name = KeyName::parse(&stored.label.name).ok().filter(|name| !self.incomplete_keys.contains(name));
            let complete = name.and_then(|name| self.complete_backups.get(&name));
            stored.label.kind != BackupKind::Manifest
                && complete.is_some_and(|complete| !complete.files.contains(&stored.digest))
        };
        let replaced: Vec<StoredBackup> = self.own_files().filter(is_replaced).take(DISCARDED_MAX).collect();
        let has_more = replaced.len() == DISCARDED_MAX;
        for stored in replaced {
            backup::discard(&self.ctx.backup, stored.file).await?;
        }
        Ok(has_more)
    }
}
