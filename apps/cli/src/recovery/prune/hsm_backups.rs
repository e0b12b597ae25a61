//! Decides whether a directory still needs an old backup of a KEK, token domain or HSM key. The node has checked only
//! its own backup directory. In a copy, the old file may be the only backup.
//!
//! These backups have three kinds of file. A manifest, signed by the machine that wrote it, lists the digest of each
//! key's file. The key file of a token domain in turn lists its pages, which are files of encrypted cards. A backup is
//! complete if all of its files are present. A label is the unencrypted header of a file.

use std::collections::{BTreeMap, BTreeSet};
use tally_backup_dir::BackupDir;
use tally_backup_format::hsm_backup::{self, Machine, Manifest};
use tally_backup_format::{Backup, BackupKind, Label};
use tally_client::{BackupsInfo, Client};
use tally_domain::{Digest, KeyName, UnixMillis};

/// The maximum number of scans of a changing directory. A home node that is tokenizing cards replaces files every
/// second. Later scans read only new files, so one of the first few sees a complete backup.
const SCANS_MAX: usize = 8;

/// A directory's HSM key backups from the current machine, under its current recovery key.
#[derive(Default)]
pub struct HsmBackups {
    /// The names of the files that were read.
    scanned_files: BTreeSet<String>,
    /// The labels of the files that the node reports as old. Under the current recovery key, these come from former
    /// machines.
    former_machine_labels: Vec<Label>,
    manifests: Vec<(Machine, Manifest)>,
    keys: BTreeMap<Digest, Backup>,
    pages: BTreeSet<Digest>,
    /// The keys whose backup is complete, each with the time of the manifest.
    complete_keys: BTreeMap<KeyName, UnixMillis>,
}

impl HsmBackups {
    /// Reads the directory. Unreadable files count as missing.
    pub fn read(backup_dir: &BackupDir, node_report: &BackupsInfo) -> anyhow::Result<Self> {
        let mut backups = Self::default();
        for _ in 0..SCANS_MAX {
            backups.scan(backup_dir, node_report)?;
            if backups.record_complete() {
                break;
            }
        }
        Ok(backups)
    }

    fn scan(&mut self, backup_dir: &BackupDir, node_report: &BackupsInfo) -> anyhow::Result<()> {
        let is_under_current_key = |b: &Backup| {
            hsm_backup::is_hsm_backup(b.label.kind)
                && b.label.node == node_report.node
                && Some(b.recovery_key) == node_report.recovery_key
        };
        for file in backup_dir.list()?.into_keys() {
            // Only a manifest keeps its name when it changes.
            if !self.scanned_files.insert(file.clone()) && !file.starts_with(BackupKind::Manifest.as_str()) {
                continue;
            }
            let Some(backup) = backup_dir.read(&file).ok().filter(is_under_current_key) else { continue };
            if node_report.old.iter().any(|old| old.file == file) {
                self.former_machine_labels.push(backup.label.clone());
            }
            match backup.label.kind {
                BackupKind::Manifest => self.manifests.extend(Manifest::verify(&backup)),
                BackupKind::Cards => self.pages.extend([backup.digest()]),
                _ => self.keys.extend([(backup.digest(), backup)]),
            }
        }
        Ok(())
    }

    /// Records which keys in the current machine's manifest have a complete backup. Returns true if another scan cannot
    /// add anything.
    fn record_complete(&mut self) -> bool {
        let current_manifests = self
            .manifests
            .iter()
            .filter(|(machine, _)| !self.former_machine_labels.iter().any(|old| machine.matches_label(old)));
        let Some((_, manifest)) = current_manifests.max_by_key(|(_, manifest)| manifest.created_at) else {
            return true;
        };
        for (name, file) in &manifest.keys {
            if self.keys.get(file).is_some_and(|key| hsm_backup::is_complete(key, &self.pages)) {
                self.complete_keys.insert(name.clone(), manifest.created_at);
            }
        }
        manifest.keys.keys().all(|name| self.complete_keys.contains_key(name))
    }

    /// Returns whether every key that depends on `old` has a later complete backup here, or is retired or destroyed.
    pub async fn supersedes(&self, client: &Client, old: &Backup) -> bool {
        let names: Option<Vec<KeyName>> = match old.label.kind {
            BackupKind::Manifest => Manifest::verify(old).ok().map(|(_, manifest)| manifest.keys.into_keys().collect()),
            _ => KeyName::parse(&old.label.name).ok().map(|name| vec![name]),
        };
        let Some(names) = names else { return false };
        for name in names
            .iter()
            .filter(|name| self.complete_keys.get(*name).is_none_or(|created_at| *created_at < old.created_at))
        {
            let key = client.exact_key(name).await.map(|details| details.key);
            if !key.is_ok_and(|key| matches!(key.state.as_str(), "retired" | "destroying" | "destroyed")) {
                return false;
            }
        }
        true
    }
}
