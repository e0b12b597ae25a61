//! Identifies obsolete share backups, and which of them may be destroyed. Any t shares of one epoch can always
//! reconstruct the key, so a refresh protects the key only once the backups of the old shares are gone. These may be
//! destroyed only when the key can be restored without them.
//!
//! A drill is a test in which the custodians decrypt the backups. It leaves a receipt with its result in the backup
//! directory.

use super::peers::holders_lacking_backup;
use crate::features::backup::BackupContext;
use crate::features::backup::state::{ObsoleteBackup, StoredBackup};
use std::collections::HashSet;
use tally_backup_format::{BackupKind, share};
use tally_domain::Digest;
use tally_domain::key::end::RetirementState;
use tally_domain::key::{KeyRecord, KeyState};
use tally_ports::store::EpochState;

/// The obsolete share backups in this node's backup directory.
pub(super) fn shares(ctx: &BackupContext) -> Vec<ObsoleteBackup> {
    let files = ctx.backups.files();
    let files_with_kind = |kind| files.iter().filter(move |stored| stored.label.kind == kind);
    let certified: HashSet<Digest> = files_with_kind(BackupKind::Certificate).map(|stored| stored.label.id).collect();
    let old = |stored: &StoredBackup| {
        let (reason, keep_reason) =
            classify(ctx, stored, stored.record.as_ref()?, certified.contains(&stored.label.id))?;
        Some(ObsoleteBackup { file: stored.file.clone(), reason: reason.into(), retain_reason: keep_reason })
    };
    files_with_kind(BackupKind::Share).filter_map(old).collect()
}

/// Returns why a file is obsolete, and any reason to keep it. Returns `None` if it is not obsolete.
fn classify(
    ctx: &BackupContext,
    stored: &StoredBackup,
    record: &KeyRecord,
    certified: bool,
) -> Option<(&'static str, Option<String>)> {
    // A retried key creation generates a different key under the same request ID.
    let is_same_key = |active_record: &KeyRecord| {
        active_record.public_key == record.public_key
            || (!certified && (&active_record.tenant, active_record.request_id) == (&record.tenant, record.request_id))
    };
    let Some(entry) =
        ctx.keys.get(&record.name).filter(|entry| entry.state == KeyState::Active && is_same_key(&entry.record))
    else {
        return Some((
            "of a key that is not active at this node",
            Some("it may be the only remaining copy of the share".into()),
        ));
    };
    let current = &*entry.record;
    if ctx.retirements.state(&record.name) == Some(RetirementState::Destroyed) {
        return Some(("of a destroyed key", None));
    }
    if record.epoch > current.epoch && (certified || is_change_pending(ctx, record)) {
        return Some(("of a change that is not finished here", Some("its epoch may still become active".into())));
    }
    let has_former_recovery_key = ctx.backups.key_id() != Some(stored.recovery_key);
    let reason = match () {
        () if record.epoch < current.epoch => "of an older epoch",
        () if record != current => "of a creation or change that was stopped",
        () if has_former_recovery_key => "under a former recovery key",
        () => return None,
    };
    let holders_without_backup = holders_lacking_backup(ctx, current);
    let is_drill_unconfirmed = ctx.backups.inventory().drill.1.as_ref().is_some_and(|drill| !drill.confirms_shares());
    let keep_reason = if is_drill_unconfirmed {
        Some("the last drill did not pass".into())
    } else if holders_without_backup.is_empty() {
        (has_former_recovery_key && !is_drill_verified(ctx, current))
            .then(|| "no drill has decrypted the backup that replaces it".into())
    } else {
        Some(format!(
            "the backup of epoch {} is not yet confirmed by {}",
            current.epoch.0,
            holders_without_backup.join(", ")
        ))
    };
    Some((reason, keep_reason))
}

/// Whether the node still stores the share of `record` for a share change. Also true if the store cannot be read.
fn is_change_pending(ctx: &BackupContext, record: &KeyRecord) -> bool {
    if ctx.disk.status().is_unresponsive {
        return true;
    }
    let rows = ctx.store.key_epochs(&record.name).ok();
    rows.is_none_or(|rows| rows.iter().any(|row| row.record == *record && row.state != EpochState::Discarded))
}

/// Whether a recovery drill has decrypted this node's backup of `record`. Also true if the node holds no share.
fn is_drill_verified(ctx: &BackupContext, record: &KeyRecord) -> bool {
    let Some(stored) = ctx.backups.find(&share::label(BackupKind::Share, record, ctx.name())) else {
        return record.party(ctx.name()).is_none();
    };
    ctx.backups.inventory().drill.1.as_ref().is_some_and(|drill| drill.proven.contains(&stored.digest.to_string()))
}
