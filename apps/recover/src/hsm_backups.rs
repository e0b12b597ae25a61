//! Checks the backups of KEKs, token domains and HSM keys as a restore would read them, starting from the manifests.
//!
//! A manifest is a file, signed by the machine that wrote the backups, which lists the digest of each key's file. That
//! file holds the key's image: its record and its encrypted key material. A token domain's image also lists its pages,
//! which are files of encrypted cards.

mod keys;

use anyhow::{Context as _, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use tally_backup_dir::BackupDir;
use tally_backup_format::hsm_backup::{self, Machine, Manifest, Reader};
use tally_backup_format::{Backup, BackupKind, Decryptor, RecoveryError};
use tally_domain::{Digest, KeyName, NodeName, UnixMillis};

/// One node's HSM key backups under one recovery key.
pub struct HsmBackups<'a> {
    backup_dir: &'a BackupDir,
    decryptor: &'a dyn Decryptor,
    files: BTreeMap<Digest, String>,
    /// For each key: the digest of its file according to the newest manifest that lists the key, the machine that
    /// signed that manifest, and the manifest's creation time.
    keys: BTreeMap<KeyName, (Digest, Machine, UnixMillis)>,
    /// The keys that a file or a manifest names.
    pub names: BTreeSet<KeyName>,
}

pub struct CheckResult {
    /// A one-sentence description.
    pub text: String,
    /// Whether the backup contains all the key material that it needs from the HSM.
    pub is_complete: bool,
    files: Vec<Digest>,
}

impl<'a> HsmBackups<'a> {
    /// Reads the manifests. Unreadable files count as missing.
    pub fn read(backup_dir: &'a BackupDir, node: &NodeName, decryptor: &'a dyn Decryptor) -> anyhow::Result<Self> {
        let mut files = BTreeMap::new();
        let mut labels = Vec::new();
        let mut manifests = Vec::new();
        let matches_node_and_key = |b: &Backup| {
            hsm_backup::is_hsm_backup(b.label.kind) && b.label.node == *node && b.recovery_key == decryptor.id()
        };
        for file in backup_dir.list()?.into_keys() {
            let Some(backup) = backup_dir.read(&file).ok().filter(matches_node_and_key) else { continue };
            if backup.label.kind == BackupKind::Manifest {
                manifests.push(Manifest::verify(&backup).context(file)?);
            } else {
                labels.extend(
                    KeyName::parse(&backup.label.name).map(|name| (name, backup.label.clone(), backup.created_at)),
                );
                files.insert(backup.digest(), file);
            }
        }
        manifests.sort_by_key(|(_, manifest)| manifest.created_at);
        let mut keys = BTreeMap::new();
        for (machine, Manifest { created_at, keys: manifest_keys, .. }) in &manifests {
            keys.extend(manifest_keys.iter().map(|(name, file)| (name.clone(), (*file, machine.clone(), *created_at))));
        }
        let mut names: BTreeSet<_> = keys.keys().cloned().collect();
        for (name, label, created_at) in labels {
            // If a replacement machine wrote this file but no manifest, the key counts as having no manifest. A restore
            // would not fall back to the previous machine's manifest.
            let is_later = keys.get(&name).is_some_and(|(_, _, manifest_time)| created_at > *manifest_time);
            if is_later && !manifests.iter().any(|(machine, _)| machine.matches_label(&label)) {
                keys.remove(&name);
            }
            names.insert(name);
        }
        Ok(Self { backup_dir, decryptor, files, keys, names })
    }

    /// Decrypts and checks a key and all of its cards.
    pub fn check(&self, name: &KeyName) -> anyhow::Result<CheckResult> {
        let (file, machine, created_at) = self.keys.get(name).ok_or(RecoveryError::NoManifest { key: name.clone() })?;
        let find = |digest| self.backup_dir.read(self.files.get(&digest)?).ok();
        let reader = Reader { find: &find, decryptor: self.decryptor };
        let key = reader.key(name, *file)?;
        hsm_backup::check_recovery_key(&key.image, self.decryptor.id())?;
        let summary = keys::verify_keys(&reader, &key).with_context(|| format!("`{name}`"))?;
        let missing = hsm_backup::keys_without_backup(&key.image);
        let missing_note =
            if missing.is_empty() { String::new() } else { format!("; NOT backed up: {}", missing.join(", ")) };
        let text = format!("`{name}`: {summary}{missing_note}; signed at {created_at} by {}", machine.identity());
        let files = key.image.pages.iter().filter_map(|page| Digest::from_slice(&page.digest)).chain([*file]).collect();
        Ok(CheckResult { text, is_complete: missing.is_empty(), files })
    }
}

/// Checks the key that a file belongs to, or all keys for a manifest.
pub fn verify(backup: &Backup, backup_dir: &BackupDir, decryptor: &dyn Decryptor) -> anyhow::Result<String> {
    let mut backups = HsmBackups::read(backup_dir, &backup.label.node, decryptor)?;
    let is_manifest = backup.label.kind == BackupKind::Manifest;
    let names = if is_manifest {
        // Check this manifest's own files, even if a later machine's files are also present.
        let (machine, Manifest { created_at, keys, .. }) = Manifest::verify(backup)?;
        backups.keys = keys.into_iter().map(|(name, file)| (name, (file, machine.clone(), created_at))).collect();
        backups.keys.keys().cloned().collect()
    } else {
        vec![KeyName::parse(&backup.label.name)?]
    };
    let mut lines = Vec::new();
    for name in names {
        let result = backups.check(&name)?;
        if !is_manifest && !result.files.contains(&backup.digest()) {
            bail!(RecoveryError::NoManifest { key: name });
        }
        ensure!(result.is_complete, "{}. Run `tally recovery status` to see how to fix this", result.text);
        lines.push(result.text);
    }
    Ok(lines.join("\n     "))
}
