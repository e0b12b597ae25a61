//! Reports the backup state of each key whose home node this is, with a remedy if it is not backed up. Also lists
//! obsolete files.
//!
//! A drill is a test decryption of the backups. A grant is the file with which custodians let a node decrypt its
//! backups. A manifest is a machine's signed list of its backup files.

use super::loss;
use super::writer::BackupWriter;
use crate::features::backup::state::{BackupItem, BackupItemState, ObsoleteBackup, StoredBackup};
use std::collections::HashSet;
use std::time::Duration;
use tally_backup_format::drill::Outcome;
use tally_backup_format::hsm_backup::{backup_kind, is_hsm_backup};
use tally_backup_format::{BackupKind, RecoveryError};
use tally_domain::KekNumber;
use tally_domain::token::{DomainState, TokenDomain};
use tally_domain::{DomainName, HsmKeyRecord, KeyName};

/// The lag from which a key counts as not backed up: it spans many runs of the backup task, so that a burst of writes
/// raises no alarm.
const LAG_MAX: Duration = Duration::from_secs(30);

const SUCCESSOR_ADVICE: &str = "create a successor (a threshold key, or one that this HSM can wrap), migrate \
     everything that depends on this key, and retire this one";

/// The information about KEKs and token domains that the status shows. Those features depend on this one, so it cannot
/// call them directly.
pub trait KeyFacts: Send + Sync {
    fn last_kek_version(&self, kek: &KeyName) -> Option<KekNumber>;
    /// Describes a token domain, if it is stored on this machine.
    fn domain(&self, domain: &TokenDomain) -> Option<DomainFacts>;
}

/// The state of a token domain.
pub struct DomainFacts {
    pub state: DomainState,
    /// False for a one-way domain.
    pub can_rotate: bool,
}

/// Publishes the backup task's current state to the node's status.
pub(super) fn report(writer: &BackupWriter) {
    let ctx = &writer.ctx;
    ctx.backup.backups().inventory().hsm_backup_fault.clone_from(&writer.fault);
    let absent = loss::absent_keys(ctx);
    let mut former_files = ctx.backup.backups().files();
    former_files.retain(|stored| is_hsm_backup(stored.label.kind) && !writer.is_own_file(stored));
    let mut home_keys = ctx.hsm_keys.all();
    home_keys.retain(|entry| entry.record.home == *ctx.name() && ctx.retirements.get(&entry.record.name).is_none());
    // An unfinished import may have no key in the HSM yet.
    home_keys.retain(|entry| !entry.record.imported || entry.certificate.is_some());
    home_keys.retain(|entry| domain(writer, &entry.record).is_none_or(|domain| domain.state != DomainState::Deleted));
    for kind in [BackupKind::Kek, BackupKind::Domain, BackupKind::HsmSigningKey] {
        let item = |record: &HsmKeyRecord| BackupItem {
            name: record.name.to_string(),
            version: writer.facts.last_kek_version(&record.name).map_or(1, |number| number.0.into()),
            state: match &absent {
                Ok(absent) if absent.contains(&record.name) => absent_state(writer, &record.name, &former_files),
                Ok(_) => state(writer, record),
                Err(error) => BackupItemState::Missing { reason: error.to_string() },
            },
        };
        let items = home_keys.iter().map(|entry| &*entry.record).filter(|record| backup_kind(record) == kind).map(item);
        ctx.backup.backups().report(kind, items.collect(), Vec::new());
    }
    ctx.backup.backups().report(BackupKind::Manifest, Vec::new(), obsolete(writer, &former_files));
}

/// The state of a token domain on this machine, and whether its keys can be rotated.
fn domain(writer: &BackupWriter, record: &HsmKeyRecord) -> Option<DomainFacts> {
    let name = DomainName::parse(record.name.as_str()).ok().filter(|_| backup_kind(record) == BackupKind::Domain)?;
    writer.facts.domain(&TokenDomain { tenant: record.tenant.clone(), name })
}

fn absent_state(writer: &BackupWriter, name: &KeyName, former_files: &[StoredBackup]) -> BackupItemState {
    if loss::is_accepted(&writer.ctx, name) {
        return BackupItemState::Lost;
    }
    let is_restored = writer.tracked_keys.iter().any(|key| key.name == *name);
    let reason = if !is_restored && former_files.iter().any(|stored| stored.label.name == name.as_str()) {
        "it is not on this machine, but in an earlier backup: stop the node, and run `tallyd --restore`"
    } else {
        "it is not on this machine: stop the node, and restore a backup that has it. If none does, run \
         `tallyd --accept-loss`"
    };
    BackupItemState::Absent { reason }
}

fn state(writer: &BackupWriter, record: &HsmKeyRecord) -> BackupItemState {
    let name = &record.name;
    let kind = backup_kind(record);
    let missing = |reason: &str| BackupItemState::Missing { reason: reason.into() };
    if writer.ctx.backup.backups().target().is_none() {
        return missing("the node has no [recovery] in its configuration");
    }
    if let Some(fault) = &writer.fault {
        return missing(fault);
    }
    let Some(complete) = writer.complete_backups.get(name) else {
        let is_due = !writer.ctx.backup.backups().inventory().is_scanned
            || writer.tracked_keys.iter().any(|key| key.name == *name);
        return if is_due || kind != BackupKind::HsmSigningKey {
            BackupItemState::Due { reason: "the node is writing it" }
        } else {
            BackupItemState::NotExportable {
                reason: format!("the HSM that created it cannot export it: {SUCCESSOR_ADVICE}"),
            }
        };
    };
    if let Err(RecoveryError::FormerKey { needed }) = &complete.recovery_key_check {
        return missing(&format!(
            "some of its keys can be decrypted only with the former recovery key {needed}: run `tallyd --restore` \
             with a grant for that key. If that key is lost: {}",
            rotation_advice(writer, record).1
        ));
    }
    if !complete.without_copy.is_empty() {
        let (is_rotatable, advice) = rotation_advice(writer, record);
        let reason = format!(
            "no copy of {}, made before the recovery key was configured: {advice}",
            complete.without_copy.join(", ")
        );
        return if is_rotatable {
            BackupItemState::Missing { reason }
        } else {
            BackupItemState::NotExportable { reason }
        };
    }
    match complete.complete_at {
        Some(round) if round.instant.elapsed() <= LAG_MAX => BackupItemState::BackedUp { created_at: round.time },
        _ => missing("the backup lags behind the changes"),
    }
}

/// Returns whether a key can rotate, and advice on replacing its current keys in the HSM, which cannot be exported
/// again.
fn rotation_advice(writer: &BackupWriter, record: &HsmKeyRecord) -> (bool, String) {
    let name = &record.name;
    match (backup_kind(record), domain(writer, record)) {
        (BackupKind::Kek, _) => (true, format!("`tally wrap rotate {name}`, rewrap, and destroy the old versions")),
        (_, Some(DomainFacts { can_rotate: true, .. })) => (true, format!("`tally domain rotate {name} --shred`")),
        (_, Some(DomainFacts { can_rotate: false, .. })) => (
            false,
            "a one-way domain cannot rotate; create another, and delete this one when nothing needs its card tokens"
                .into(),
        ),
        (_, None) => (false, SUCCESSOR_ADVICE.into()),
    }
}

/// Lists the files of former machines and former recovery keys. They still contain data that has since been deleted.
/// They may be destroyed once this machine has a complete backup of their key.
fn obsolete(writer: &BackupWriter, former_files: &[StoredBackup]) -> Vec<ObsoleteBackup> {
    if former_files.is_empty() {
        return Vec::new();
    }
    let key = writer.ctx.backup.backups().key_id().map(|key| key.to_string());
    let drill = writer
        .ctx
        .backup
        .backups()
        .inventory()
        .drill
        .1
        .as_ref()
        .map(|drill| (drill.outcome, drill.recovery_key.clone()));
    let has_drill_passed = drill == key.map(|key| (Outcome::Passed, key));
    // A restore from an older copy does not replace the newest backup.
    let newest = super::restore::newest_manifest(&writer.machine, former_files);
    let restores = writer.ctx.vault_store.restores().unwrap_or_default().into_iter();
    let from_newest: HashSet<KeyName> =
        restores.filter(|row| row.newest_manifest_at >= newest).map(|row| row.name).collect();
    let is_replaced = |stored: &StoredBackup| {
        let Ok(name) = KeyName::parse(&stored.label.name) else { return false };
        // Files under a former recovery key must stay while any wrapped key still needs that recovery key, because the
        // grant for re-encrypting it is built from those files.
        let same_key = Some(stored.recovery_key) == writer.ctx.backup.backups().key_id();
        let complete = writer
            .complete_backups
            .get(&name)
            .filter(|complete| same_key || (complete.recovery_key_check.is_ok() && has_drill_passed));
        let complete = complete.filter(|_| writer.machine.matches_label(&stored.label) || from_newest.contains(&name));
        let is_saved = writer.fault.is_none() && complete.is_some_and(|complete| complete.complete_at.is_some());
        is_saved || writer.ctx.retirements.get(&name).is_some()
    };
    let all_replaced = former_files.iter().filter(|stored| stored.label.kind != BackupKind::Manifest).all(is_replaced);
    let obsolete = |stored: &StoredBackup| {
        let may_destroy = if stored.label.kind == BackupKind::Manifest { all_replaced } else { is_replaced(stored) };
        let reason = if writer.machine.matches_label(&stored.label) {
            "under a former recovery key"
        } else {
            "of a former machine"
        };
        let retain_reason = (!may_destroy).then(|| {
            "this machine has no complete backup that replaces it, or no drill has verified its new recovery key".into()
        });
        ObsoleteBackup { file: stored.file.clone(), reason: reason.into(), retain_reason }
    };
    former_files.iter().map(obsolete).collect()
}
