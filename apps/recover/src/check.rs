//! Decrypts backups and checks their contents. All commands share this code.
//!
//! Each backup file has a label: an unencrypted header with its kind, node, key name and version. A share is backed up
//! in two files: `BackupKind::Share` holds the encrypted secret, and `BackupKind::Certificate` holds the quorum
//! certificate over the key record. A `Decryptor` gives access to the private half of the recovery key.

use crate::custody::Custody;
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use tally_backup_dir::BackupDir;
use tally_backup_format::{Backup, BackupKind, Decryptor, Label, RecoveryError, RecoveryKey, share};
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_mpc::BareShare;

/// Decrypts a share, and checks it against the public share in its key record.
pub fn decrypt_share(backup: &Backup, decryptor: &dyn Decryptor) -> Result<BareShare, RecoveryError> {
    let record = share::record(backup)?;
    let scalar = backup.open(decryptor)?;
    let node = &backup.label.node;
    let bare_share = record.party(node).and_then(|party| BareShare::new(&record, party, &scalar).ok());
    bare_share.ok_or(RecoveryError::WrongShare { key: record.name, node: node.clone() })
}

/// Decrypts and checks a file of any kind, and returns a description of the result. The secret is wiped before this
/// returns.
pub fn file(backup: &Backup, decryptor: &dyn Decryptor) -> anyhow::Result<String> {
    let Label { kind, node, name, version, .. } = &backup.label;
    if *kind == BackupKind::Share {
        decrypt_share(backup, decryptor)?;
        let imported = if share::record(backup)?.imported { " (imported)" } else { "" };
        return Ok(format!("the share of {node} in `{name}`{imported}, epoch {version}, matches its public share"));
    }
    backup.open(decryptor)?;
    if *kind == BackupKind::Certificate {
        let record = share::record(backup)?;
        let KeyCertificate { signed_records } = share::certificate(backup)?;
        let signed = signed_records.iter().flat_map(|s| &s.signed).filter(|signed| signed.payload == record.to_bytes());
        ensure!(signed.count() == record.participants.len(), RecoveryError::Damaged { field: "certificate" });
        return Ok(format!("the quorum certificate of `{name}`, epoch {version}, matches its key record"));
    }
    Ok(format!("the backup file `{}.*` of `{name}` decrypts", kind.as_str()))
}

pub fn backups_of_kind(backup_dir: &BackupDir, kind: BackupKind) -> anyhow::Result<impl Iterator<Item = Backup>> {
    let names = backup_dir.list()?.into_keys().filter(move |file| file.starts_with(kind.as_str()));
    Ok(names.filter_map(|file| backup_dir.read(&file).ok()).filter(move |backup| backup.label.kind == kind))
}

/// Returns, for each public key, the key record with the highest epoch among the backup files of this kind.
pub fn latest_records(backup_dir: &BackupDir, kind: BackupKind) -> anyhow::Result<BTreeMap<Vec<u8>, KeyRecord>> {
    let mut records: Vec<_> =
        backups_of_kind(backup_dir, kind)?.filter_map(|backup| share::record(&backup).ok()).collect();
    records.sort_by_key(|record| record.epoch);
    Ok(records.into_iter().map(|record| (record.public_key.clone(), record)).collect())
}

/// Identifies the node that a backup directory belongs to, and its recovery key. The key is the one from
/// `--recovery-key`, or else that of the newest file.
pub fn identify_node_and_key(backup_dir: &BackupDir, custody: &Custody) -> anyhow::Result<(Label, RecoveryKey)> {
    let given = custody.recovery_key.first().map(|file| tally_backup_dir::read_key(file)).transpose()?;
    let backups = backup_dir.list()?.into_keys().filter_map(|file| backup_dir.read(&file).ok());
    let is_candidate =
        |b: &Backup| b.label.kind != BackupKind::Grant && given.as_ref().is_none_or(|key| key.id() == b.recovery_key);
    // Quorum certificates may have been copied here from other nodes.
    let is_node_specific =
        |backup: &Backup| !matches!(backup.label.kind, BackupKind::Certificate | BackupKind::Retirement);
    let newest = backups
        .filter(is_candidate)
        .max_by_key(|backup| (is_node_specific(backup), backup.created_at))
        .with_context(|| {
            let key_qualifier = if given.is_some() { " under that recovery key" } else { "" };
            format!(
                "{} has no backup{key_qualifier}: specify one node's backup directory (`backup_dir` in its \
                 configuration)",
                backup_dir.dir().display()
            )
        })?;
    Ok((newest.label, custody.key(newest.recovery_key, backup_dir)?))
}
