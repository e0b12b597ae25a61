//! Reports backup status to clients and metrics collectors.

use super::{obsolete, peers, recovery_key};
use crate::clock::now;
use crate::features::backup::BackupContext;
use crate::features::backup::state::{BackupItem, BackupItemState, ObsoleteBackup};
use tally_backup_format::{BackupKind, share};
use tally_domain::KeyName;
use tally_domain::key::{KeyRecord, KeyState};
use tally_proto::v1;

/// Maximum entries per list in one response. Operators look at the first ones, and the message size is limited.
const LISTED_MAX: usize = 200;

/// Sets the backup status of an active key. For an HSM key, only the home node knows it.
pub fn set_backup_status(ctx: &BackupContext, key: &mut v1::Key) {
    let Some(name) = KeyName::parse(&key.name).ok().filter(|name| ctx.retirements.get(name).is_none()) else { return };
    key.not_backed_up_at = match ctx.keys.get(&name) {
        Some(entry) if entry.state == KeyState::Active => peers::holders_lacking_backup(ctx, &entry.record),
        None if key.home == ctx.name().as_str() => {
            let inventory = ctx.backups.inventory();
            let items = inventory.reported.values().flat_map(|(items, _)| items).filter(|item| item.name == key.name);
            let is_complete = matches!(items.map(|item| &item.state).min(), Some(BackupItemState::BackedUp { .. }));
            if is_complete { Vec::new() } else { vec![key.home.clone()] }
        }
        _ => return,
    };
    key.backup = if key.not_backed_up_at.is_empty() { "backed-up" } else { "not-backed-up" }.into();
}

/// This node's backups, limited to the key names that `is_visible` accepts.
pub fn report(ctx: &BackupContext, is_visible: impl Fn(&str) -> bool) -> v1::GetBackupsResponse {
    let mut items = items(ctx);
    let mut old = obsolete::shares(ctx);
    old.extend(ctx.backups.inventory().reported.values().flat_map(|(_, obsolete)| obsolete).cloned());
    if recovery_key::is_replaced(ctx) {
        // The files under the right key would look obsolete, and must not be pruned.
        old.clear();
    }
    items.retain(|(_, item)| is_visible(&item.name));
    items.sort_by(|(_, a), (_, b)| a.state.cmp(&b.state));
    let mut old: Vec<_> = old.into_iter().filter_map(|old| obsolete_to_proto(ctx, old, &is_visible)).collect();
    old.sort_by_key(|old| (!old.keep.is_empty(), old.made_ms));
    let key = ctx.backups.key_id();
    let same_key_peers = peers::with_same_recovery_key(ctx);
    let inventory = ctx.backups.inventory();
    let unreadable = inventory.files.values().filter_map(|(_, stored)| stored.as_ref().err());
    let drill = inventory.drill.1.as_ref();
    let current_key_drill = drill.filter(|drill| key.is_some_and(|key| drill.recovery_key == key.to_string()));
    v1::GetBackupsResponse {
        node: ctx.name().to_string(),
        time_ms: now().0,
        recovery_key: key.map(|key| key.0.to_vec()).unwrap_or_default(),
        same_key_peers,
        faults: inventory
            .fault
            .as_ref()
            .or(inventory.hsm_backup_fault.as_ref())
            .into_iter()
            .chain(&inventory.drill_fault)
            .chain(unreadable)
            .take(LISTED_MAX)
            .cloned()
            .collect(),
        item_count: items.len() as u64,
        missing_count: items.iter().filter(|(_, item)| item.state.is_missing()).count() as u64,
        // A card import waits for the item of its token domain, so those are never left out.
        items: items
            .into_iter()
            .enumerate()
            .filter(|(position, (kind, _))| *position < LISTED_MAX || *kind == BackupKind::Domain)
            .map(|(_, item)| item_to_proto(item))
            .collect(),
        old_count: old.len() as u64,
        old: old.into_iter().take(LISTED_MAX).collect(),
        drill: drill.map_or("", |drill| drill.outcome.as_str()).into(),
        drill_started_ms: drill.map_or(0, |drill| drill.started_ms),
        drill_passed_ms: current_key_drill.map_or(0, |drill| drill.passed_ms),
    }
}

/// Everything that this node must back up. Reads only memory.
pub(super) fn items(ctx: &BackupContext) -> Vec<(BackupKind, BackupItem)> {
    let mut items = shares(ctx);
    for (kind, (reported, _)) in &ctx.backups.inventory().reported {
        items.extend(reported.iter().map(|item| (*kind, item.clone())));
    }
    items
}

fn shares(ctx: &BackupContext) -> Vec<(BackupKind, BackupItem)> {
    let active = ctx.keys.all().into_iter().filter(|entry| entry.state == KeyState::Active).map(|entry| entry.record);
    let own_records =
        active.filter(|record| record.party(ctx.name()).is_some() && ctx.retirements.get(&record.name).is_none());
    own_records
        .map(|r| {
            (
                BackupKind::Share,
                BackupItem { name: r.name.to_string(), version: r.epoch.0.into(), state: state(ctx, &r) },
            )
        })
        .collect()
}

fn state(ctx: &BackupContext, record: &KeyRecord) -> BackupItemState {
    let find = |kind| ctx.backups.find(&share::label(kind, record, ctx.name()));
    let share = find(BackupKind::Share);
    let certificate = find(BackupKind::Certificate);
    let inventory = ctx.backups.inventory();
    let reason = match (share, certificate, inventory.share_errors.get(&record.name)) {
        (Some(share), Some(_), _) => return BackupItemState::BackedUp { created_at: share.created_at },
        _ if ctx.config.recovery.is_none() => "the node has no [recovery] in its configuration",
        _ if inventory.fault.is_some() => "the backup directory is unusable",
        (_, _, Some(reason)) => reason,
        (Some(_), None, None) => {
            return BackupItemState::Due {
                reason: "the backup still lacks the key's quorum certificate, which is due in seconds",
            };
        }
        (None, _, None) => return BackupItemState::Due { reason: "the node is about to write it" },
    };
    BackupItemState::Missing { reason: reason.into() }
}

fn item_to_proto((kind, BackupItem { name, version, state }): (BackupKind, BackupItem)) -> v1::BackupItem {
    let (state, reason, made_ms) = match state {
        BackupItemState::BackedUp { created_at } => ("backed-up", String::new(), created_at.0),
        BackupItemState::Missing { reason } => ("missing", reason, 0),
        BackupItemState::Absent { reason } | BackupItemState::Due { reason } => ("missing", reason.into(), 0),
        BackupItemState::Lost => ("lost", "it is lost, and the node's operator has accepted that".into(), 0),
        BackupItemState::NotExportable { reason } => ("cannot-leave", reason, 0),
    };
    v1::BackupItem { kind: kind.as_str().into(), name, version, state: state.into(), why: reason, made_ms }
}

fn obsolete_to_proto(
    ctx: &BackupContext,
    ObsoleteBackup { file, reason, retain_reason }: ObsoleteBackup,
    is_visible: impl Fn(&str) -> bool,
) -> Option<v1::OldBackup> {
    let stored = ctx.backups.file(&file).filter(|stored| is_visible(&stored.label.name))?;
    let digest = stored.digest.0.to_vec();
    let made_ms = stored.created_at.0;
    Some(v1::OldBackup { file, digest, made_ms, why: reason, keep: retain_reason.unwrap_or_default() })
}
