//! Decrypts backups and checks their contents. All commands share this code.

use crate::custody::Custody;
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_medium::Medium;
use tally_mpc::BareShare;
use tally_recovery::{Backup, Kind, Label, Opener, RecoveryError, RecoveryKey, share};

/// Decrypts a share, and checks it against the public share in its record.
pub fn open_share(backup: &Backup, opener: &dyn Opener) -> Result<BareShare, RecoveryError> {
    let (record, scalar, node) = (share::record(backup)?, backup.open(opener)?, &backup.label.node);
    let bare = record.party(node).and_then(|party| BareShare::new(&record, party, &scalar).ok());
    bare.ok_or(RecoveryError::WrongShare { key: record.name, node: node.clone() })
}

/// Decrypts and checks a file of any kind, and returns a description of the result. The secret is wiped before this
/// returns.
pub fn file(backup: &Backup, opener: &dyn Opener) -> anyhow::Result<String> {
    let Label { kind, node, name, version, .. } = &backup.label;
    if *kind == Kind::Share {
        open_share(backup, opener)?;
        return Ok(format!("the share of {node} in `{name}`, epoch {version}, matches its public share"));
    }
    backup.open(opener)?;
    if *kind == Kind::Certificate {
        let (record, KeyCertificate { statements }) = (share::record(backup)?, share::certificate(backup)?);
        let signed = statements.iter().flat_map(|s| &s.signed).filter(|signed| signed.payload == record.to_bytes());
        ensure!(signed.count() == record.participants.len(), RecoveryError::Damaged { field: "certificate" });
        return Ok(format!("the quorum certificate of `{name}`, epoch {version}, matches its key record"));
    }
    Ok(format!("the {} file of `{name}` decrypts", kind.as_str()))
}

/// Returns the readable backups of one kind.
pub fn of_kind(medium: &Medium, kind: Kind) -> anyhow::Result<impl Iterator<Item = Backup>> {
    let names = medium.list()?.into_keys().filter(move |file| file.starts_with(kind.as_str()));
    Ok(names.filter_map(|file| medium.read(&file).ok()).filter(move |backup| backup.label.kind == kind))
}

/// For each public key, the latest record that has a file of this kind.
pub fn latest(medium: &Medium, kind: Kind) -> anyhow::Result<BTreeMap<Vec<u8>, KeyRecord>> {
    let mut records: Vec<_> = of_kind(medium, kind)?.filter_map(|backup| share::record(&backup).ok()).collect();
    records.sort_by_key(|record| record.epoch);
    Ok(records.into_iter().map(|record| (record.public_key.clone(), record)).collect())
}

/// Identifies the node that a backup directory belongs to, and its recovery key. The key is the one from
/// `--recovery-key`, or else that of the newest file.
pub fn owner(medium: &Medium, custody: &Custody) -> anyhow::Result<(Label, RecoveryKey)> {
    let given = custody.recovery_key.first().map(|file| tally_medium::read_key(file)).transpose()?;
    let backups = medium.list()?.into_keys().filter_map(|file| medium.read(&file).ok());
    let fits = |b: &Backup| b.label.kind != Kind::Grant && given.as_ref().is_none_or(|key| key.id() == b.recovery_key);
    // Quorum certificates may have been copied here from other nodes.
    let is_own = |backup: &Backup| !matches!(backup.label.kind, Kind::Certificate | Kind::End);
    let newest = backups.filter(fits).max_by_key(|backup| (is_own(backup), backup.made)).with_context(|| {
        let under = if given.is_some() { " under that recovery key" } else { "" };
        format!("{} has no backup{under}: specify one node's backup directory (`medium` in its configuration)", medium.dir().display())
    })?;
    Ok((newest.label, custody.key(newest.recovery_key, medium)?))
}
