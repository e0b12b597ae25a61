//! Watches the two kinds of backup file that keep growing: the manifest lists every key that this node has ever had,
//! and a token domain's file lists its key versions and pages. One file that is too large stops all HSM key backups.

use super::HsmBackupContext;
use crate::features::backup::state::StoredBackup;
use tally_backup_format::BackupKind;
use tally_domain::health::{Finding, FindingKind};
use tally_domain::{KeyName, Reason, Refusal};

/// Nothing is added to a file that is this full. The rest holds 400 keys, which is more than can be in progress.
const FULL_PERCENT: usize = 99;

/// Refuses a new key, KEK or token domain that the manifest could not list.
///
/// # Errors
/// `PARAMETER_RANGE`.
pub fn check_new_key(ctx: &HsmBackupContext) -> Result<(), Refusal> {
    check(ctx, |file| file.label.kind == BackupKind::Manifest)
}

/// Refuses a new key version that the domain's file could not hold.
///
/// # Errors
/// `PARAMETER_RANGE`.
pub fn check_rotation(ctx: &HsmBackupContext, domain: &KeyName) -> Result<(), Refusal> {
    check(ctx, |file| file.label.kind == BackupKind::Domain && file.label.name == domain.as_str())
}

fn check(ctx: &HsmBackupContext, would_grow: impl Fn(&StoredBackup) -> bool) -> Result<(), Refusal> {
    let full = files_filled_to(ctx, FULL_PERCENT).into_iter().find(would_grow);
    match full.as_ref().and_then(warning) {
        Some(finding) => Err(Refusal::new(Reason::ParameterRange).with("detail", finding.to_string())),
        None => Ok(()),
    }
}

/// A warning for each growing file that is at least `percent` full.
pub fn findings(ctx: &HsmBackupContext, percent: usize) -> Vec<Finding> {
    files_filled_to(ctx, percent).iter().filter_map(warning).collect()
}

/// Leaves out the files of former machines and recovery keys, which no longer grow.
fn files_filled_to(ctx: &HsmBackupContext, percent: usize) -> Vec<StoredBackup> {
    let machine = ctx.machine();
    let recovery_key = ctx.backup.backups().key_id();
    let is_own = |file: &StoredBackup| machine.matches_label(&file.label) && Some(file.recovery_key) == recovery_key;

    let inventory = ctx.backup.backups().inventory();
    let files = inventory.files.values().filter_map(|(_, file)| file.as_ref().ok());
    files.filter(|file| file.percent_full >= percent && is_own(file)).cloned().collect()
}

fn warning(file: &StoredBackup) -> Option<Finding> {
    let (what, remedy) = match file.label.kind {
        BackupKind::Manifest => ("manifest of", "create further HSM keys, KEKs and token domains at another home node"),
        BackupKind::Domain => {
            ("file of token domain", "run `tally domain retire` for its old key versions, or use a new domain")
        }
        _ => return None,
    };

    let name = &file.label.name;
    let message = format!("the backup {what} {name} is {}% full", file.percent_full);
    Some(Finding::warning(FindingKind::Capacity, name, message, remedy))
}
