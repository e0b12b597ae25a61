//! Keeps the backup directory in sync with the store. A round writes the changed pages of cards, then their key files,
//! then the manifest. Only then does it destroy the replaced files. So the directory always holds one complete backup.

use super::{record, status};
use crate::backup;
use crate::node::backups::Stored;
use crate::node::home_backups::Waiter;
use crate::node::{Node, fresh_rng, now};
use crate::timings::{Task, timings};
use crate::watch::metrics::names;
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ports::store::home_backup::{BackupWrite, KeyImage, PageRef, SavedFile, TrackedKey};
use tally_domain::{Digest, HsmKeyRecord, KeyName, UnixMillis};
use tally_recovery::home::{self, Machine, Manifest};
use tally_recovery::{Kind, RecoveryError};

/// The pause between rounds while files contain outdated rows. Each round cleans one page, and must leave disk
/// bandwidth for requests.
const WHILE_TENDING: Duration = Duration::from_millis(250);

/// Pages per read. This is a few megabytes, and short enough not to pin the write-ahead log.
const PAGES_MAX: u32 = 16;

/// Replaced files that one round destroys, so that a deleted domain does not hold up the next backup.
const DISCARDED_MAX: usize = 64;

/// The last complete backup of a key since this node started.
pub(super) struct Whole {
    /// Digests of its file and of its pages.
    files: HashSet<Digest>,
    /// IDs of the keys in the HSM that have a backup copy in the store.
    copies: Vec<[u8; 16]>,
    /// The keys in the HSM that have no backup copy.
    pub lacking: Vec<String>,
    /// Whether all copies are for the present recovery key.
    pub opens: Result<(), RecoveryError>,
    /// The time up to which a manifest has covered the key.
    pub complete_at: Option<UnixMillis>,
}

pub(super) struct Keeper {
    pub node: Arc<Node>,
    pub machine: Machine,
    pub tracked: Vec<TrackedKey>,
    pub whole: HashMap<KeyName, Whole>,
    /// Why the last round has failed.
    pub fault: Option<String>,
    /// Keys with files that are newer than their last complete backup.
    behind: HashSet<KeyName>,
    proven: HashSet<[u8; 16]>,
    /// The generation number of the next manifest, once it is stored.
    next: Option<u64>,
    /// The last manifest written since this node started: its file's digest, and its keys.
    published: Option<(Digest, BTreeMap<KeyName, Digest>)>,
}

/// Backs up until the runtime ends.
pub async fn maintain(node: Arc<Node>) {
    let mut keeper = Keeper {
        machine: Machine::new(node.boot.cluster.clone(), node.name().clone(), node.hsm.identity()),
        node: node.clone(),
        tracked: Vec::new(),
        whole: HashMap::new(),
        fault: None,
        behind: HashSet::new(),
        proven: HashSet::new(),
        next: None,
        published: None,
    };
    node.metrics.set(&names::HOME_BACKUP_OUTDATED, &[], 0.0);
    let mut waiting = Vec::new();
    loop {
        // Collect the waiting requests before the round reads the store, so that the round includes their changes.
        waiting.extend(node.home_backups.take_waiting());
        waiting.retain(|(_, answer): &Waiter| !answer.is_closed());
        let outcome = keeper.round(&mut waiting).await;
        let fault = outcome.as_ref().err().map(|error| format!("{error:#}"));
        if fault.is_some() && fault != keeper.fault {
            tracing::error!(fault, "KEKs, token domains and HSM keys are not being backed up");
        }
        keeper.fault = fault;
        status::report(&keeper);
        node.metrics.round_done(Task::HomeBackup);
        let pause = outcome.inspect_err(|_| waiting.clear()).unwrap_or(timings().home_backup);
        let _late = tokio::time::timeout(pause, node.home_backups.work.notified()).await;
    }
}

impl Keeper {
    /// Runs one backup round. Returns the pause before the next.
    async fn round(&mut self, waiting: &mut Vec<Waiter>) -> anyhow::Result<Duration> {
        let (node, begun) = (self.node.clone(), now());
        if node.backups.target().is_none() {
            return Ok(timings().home_backup);
        }
        ensure!(node.backups.known().fault.is_none(), "the backup directory is unusable");
        if !node.backups.known().listed {
            return Ok(WHILE_TENDING);
        }
        self.check_not_overtaken().await?;
        let present: HashSet<Digest> = self.own_files().map(|stored| stored.digest).collect();
        self.tracked = node.vaults.store.tracked_keys()?;
        for key in self.tracked.clone() {
            if key.untended {
                record(&node, BackupWrite::Tend(key.name.clone())).await?;
            }
            let is_there = self.whole.get(&key.name).is_some_and(|whole| whole.files.is_subset(&present));
            if key.changed || key.untended || !is_there || self.behind.contains(&key.name) {
                self.save(&key.name, &present).await.with_context(|| format!("cannot back up `{}`", key.name))?;
            }
        }
        self.tracked = node.vaults.store.tracked_keys()?;
        self.publish(&present).await?;
        self.note_complete(begun).await?;
        if !waiting.is_empty() {
            status::report(self);
        }
        for (_, answer) in waiting.extract_if(.., |(name, _)| !self.behind.contains(name)) {
            let _gone = answer.send(());
        }
        let more = self.discard_replaced().await?;
        let outdated = more || self.tracked.iter().any(|key| key.untended);
        node.metrics.set(&names::HOME_BACKUP_OUTDATED, &[], f64::from(u8::from(outdated)));
        Ok(match (more || !self.behind.is_empty(), outdated) {
            (true, _) => Duration::ZERO,
            (false, true) => WHILE_TENDING,
            (false, false) => timings().home_backup,
        })
    }

    /// Whether this machine has written a file, under its present recovery key.
    pub fn owns(&self, stored: &Stored) -> bool {
        self.machine.claims(&stored.label) && Some(stored.recovery_key) == self.node.backups.key_id()
    }

    fn own_files(&self) -> impl Iterator<Item = Stored> {
        self.node.backups.files().into_iter().filter(|stored| self.owns(stored))
    }

    /// Fails if the backup directory is newer than the store, because it then holds the only copy of data that the
    /// store has lost. Key files carry the generation too, so a missing or unreadable manifest does not hide this.
    async fn check_not_overtaken(&self) -> anyhow::Result<()> {
        let manifest = self.node.backups.find(&self.machine.manifest_label());
        if manifest.as_ref().zip(self.published.as_ref()).is_some_and(|(stored, (last, _))| stored.digest == *last) {
            return Ok(());
        }
        let of_keys = self.own_files().filter(|stored| !matches!(stored.label.kind, Kind::Home | Kind::Cards));
        let mut generation = of_keys.map(|stored| stored.label.version).max().unwrap_or(0);
        if let Some(stored) = manifest {
            let file = backup::on_medium(&self.node, move |_, target| Ok(target.medium.read(&stored.file)?)).await?;
            generation = generation.max(Manifest::open(&file).map_or(0, |(_, manifest)| manifest.generation));
        }
        ensure!(
            generation <= self.node.vaults.store.backup_generation()?,
            "the backup is newer than this node's database and was left unchanged: restore it on a new machine, or \
             give this node an empty backup directory to continue without the later changes"
        );
        Ok(())
    }

    /// Writes a key's changed pages, and then the key file if no changed pages remain.
    async fn save(&mut self, name: &KeyName, present: &HashSet<Digest>) -> anyhow::Result<()> {
        self.behind.insert(name.clone());
        let (node, asked) = (self.node.clone(), name.clone());
        let unsaved = tokio::task::spawn_blocking(move || node.vaults.store.unsaved(&asked, PAGES_MAX)).await??;
        let mut pages = Vec::new();
        for (number, changes, page) in unsaved.pages {
            let draft = self.machine.page_draft(name, number, &page, &mut fresh_rng());
            pages.push((number, SavedFile { digest: backup::store(&self.node, draft).await?.digest, changes }));
        }
        let mut whole = None;
        if let Some((changes, mut image)) = unsaved.key {
            let is_lost =
                |page: &&PageRef| !Digest::from_slice(&page.digest).is_some_and(|file| present.contains(&file));
            let lost: Vec<u32> = image.pages.iter().filter(is_lost).map(|page| page.number).collect();
            if lost.is_empty() {
                let written =
                    pages.iter().map(|(number, file)| PageRef { number: *number, digest: file.digest.0.to_vec() });
                image.pages.extend(written);
                image.pages.sort_by_key(|page| page.number);
                whole = Some(self.write_key(image, changes).await?);
            } else {
                tracing::warn!(key = %name, pages = lost.len(), "the backup directory is missing pages of cards; writing them again");
                record(&self.node, BackupWrite::Lost { name: name.clone(), pages: lost }).await?;
            }
        }
        let (key, whole) = whole.unzip();
        record(&self.node, BackupWrite::Saved { name: name.clone(), pages, key }).await?;
        if let Some(whole) = whole {
            self.whole.insert(name.clone(), whole);
            self.behind.remove(name);
        }
        Ok(())
    }

    async fn write_key(&mut self, image: KeyImage, changes: u64) -> anyhow::Result<(SavedFile, Whole)> {
        let record = HsmKeyRecord::from_bytes(&image.record)?;
        let copies = image.copies.iter().filter_map(|copy| copy.object.as_slice().try_into().ok()).collect();
        let (generation, to) = (self.generation().await?, self.node.backups.key_id().context("no recovery key")?);
        let draft = self.machine.key_draft(&record, &image, generation, to, &mut fresh_rng());
        let (lacking, opens) = (home::without_copy(&image), home::check_all_under(&image, to));
        let digest = backup::store(&self.node, draft).await?.digest;
        let files = image.pages.iter().filter_map(|page| Digest::from_slice(&page.digest)).chain([digest]).collect();
        let complete_at = self.whole.get(&record.name).and_then(|before| before.complete_at);
        Ok((SavedFile { digest, changes }, Whole { files, copies, lacking, opens, complete_at }))
    }

    /// The generation number of the next manifest. It is stored before any file uses it, so a file with a higher number
    /// is newer than the store.
    async fn generation(&mut self) -> anyhow::Result<u64> {
        if let Some(next) = self.next {
            return Ok(next);
        }
        let next = self.node.vaults.store.backup_generation()?.saturating_add(1);
        record(&self.node, BackupWrite::Generation(next)).await?;
        Ok(*self.next.insert(next))
    }

    /// Writes the manifest, unless the backup directory already has the current one.
    async fn publish(&mut self, present: &HashSet<Digest>) -> anyhow::Result<()> {
        let keys: BTreeMap<_, _> = self.tracked.iter().filter_map(|key| Some((key.name.clone(), key.file?))).collect();
        let is_there = self.published.as_ref().is_some_and(|(file, listed)| present.contains(file) && *listed == keys);
        if is_there || self.tracked.is_empty() {
            return Ok(());
        }
        let generation = self.generation().await?;
        self.next = None;
        let manifest = Manifest { generation, made: now(), keys };
        let draft = self.machine.manifest_draft(&manifest, self.node.boot.key(), self.node.boot.cert());
        self.published = Some((backup::store(&self.node, draft).await?.digest, manifest.keys));
        Ok(())
    }

    /// Records what the manifest covers: new keys in the HSM, and all changes before `begun`.
    async fn note_complete(&mut self, begun: UnixMillis) -> anyhow::Result<()> {
        let copies = self.whole.values().flat_map(|whole| &whole.copies);
        let new: Vec<_> = copies.filter(|object| !self.proven.contains(*object)).copied().collect();
        if !new.is_empty() {
            record(&self.node, BackupWrite::Proven(new.clone())).await?;
            self.proven.extend(new);
        }
        for (_, whole) in self.whole.iter_mut().filter(|(name, _)| !self.behind.contains(*name)) {
            whole.complete_at = Some(begun);
        }
        if self.behind.is_empty() {
            self.node.home_backups.note_complete(begun);
        }
        Ok(())
    }

    /// Destroys files that the manifest no longer references. Returns whether more may remain.
    async fn discard_replaced(&self) -> anyhow::Result<bool> {
        let is_replaced = |stored: &Stored| {
            let name = KeyName::parse(&stored.label.name).ok().filter(|name| !self.behind.contains(name));
            let whole = name.and_then(|name| self.whole.get(&name));
            stored.label.kind != Kind::Home && whole.is_some_and(|whole| !whole.files.contains(&stored.digest))
        };
        let replaced: Vec<Stored> = self.own_files().filter(is_replaced).take(DISCARDED_MAX).collect();
        let more = replaced.len() == DISCARDED_MAX;
        for stored in replaced {
            backup::discard(&self.node, stored.file).await?;
        }
        Ok(more)
    }
}
