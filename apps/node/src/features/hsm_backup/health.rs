//! What the status says about a home node that lacks some of its state, or cannot back it up.

use super::HsmBackupContext;
use super::compare::NEWER_REMEDY;
use crate::features::backup::recovery_key;
use crate::features::backup::state::BackupItemState;
use crate::state::old_state::{self, StoreAge};
use tally_domain::health::{Finding, FindingKind};

/// Why the node refuses calls for its KEKs, token domains and HSM keys, or creates no key. The subject is the
/// node's name only if it refuses calls. The readiness checks of clients rely on that.
pub fn outdated(ctx: &HsmBackupContext) -> Option<Finding> {
    let name = ctx.name();
    let refuses = format!("{name} refuses calls for its KEKs, token domains and HSM keys");
    let is_key_replaced = recovery_key::is_replaced(&ctx.backup);
    let (message, remedy) = match old_state::store_age(ctx) {
        StoreAge::Outdated => (format!("{refuses}, because its backup is newer than its store"), NEWER_REMEDY),
        StoreAge::Suspect => (
            format!("{refuses}, because it was restored and cannot read its backup"),
            "mount or repair its backup directory; see `tally recovery status`",
        ),
        _ if is_key_replaced => {
            let subject = format!("{name}/recovery-key");
            let message = format!("{name} writes no backups, because its configuration names a replaced recovery key");
            return Some(Finding::critical(FindingKind::Backup, subject, message, "run `tally recovery status`"));
        }
        StoreAge::Current | StoreAge::NotCompared => return None,
    };
    Some(Finding::critical(FindingKind::Backup, name.as_str(), message, remedy))
}

/// A finding for each key that the cluster records for this node, and that this machine lacks.
pub fn absent_keys(ctx: &HsmBackupContext) -> Vec<Finding> {
    let mut found = Vec::new();
    for item in ctx.backup.backups().inventory().reported.values().flat_map(|(items, _)| items) {
        if let BackupItemState::Absent { .. } = item.state {
            let message = format!("key {} is missing on its home node {}", item.name, ctx.name());
            let remedy = "restore a backup that has it, or accept the loss; see `tally recovery status`";
            found.push(Finding::critical(FindingKind::Backup, &item.name, message, remedy));
        }
    }
    found
}

/// A warning about keys that can never get a backup. It is not a finding, because the node is healthy.
pub fn not_exportable(ctx: &HsmBackupContext) -> Option<String> {
    let inventory = ctx.backup.backups().inventory();
    let items = inventory.reported.values().flat_map(|(items, _)| items);
    let count = items.filter(|item| matches!(item.state, BackupItemState::NotExportable { .. })).count();
    (count > 0).then(|| {
        format!(
            "{count} of this HSM's keys cannot be backed up, and would be lost with it; see `tally recovery status`"
        )
    })
}
