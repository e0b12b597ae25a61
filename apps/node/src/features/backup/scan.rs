//! Scans the backup directory, so that the node reports only backups that currently exist.
//!
//! A file's stamp is its length and modification time. The drill receipt is the file that records the result of the
//! last test decryption of the backups.

use super::BACKUP_DIR_TIMEOUT;
use crate::features::backup::BackupContext;
use crate::features::backup::state::{BackupTarget, StoredBackup};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tally_backup_dir::{BackupDir, FileStamp};
use tally_backup_format::drill::{Outcome, RECEIPT_FILE, Receipt};
use tally_backup_format::{BackupKind, RecoveryKey};
use tally_domain::key::KeyRecord;

/// How often apparently unchanged files are reread. Bit rot changes neither length nor modification time, and takes
/// months.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Remembers when all files were last read.
#[derive(Default)]
pub(super) struct Scanner {
    last_full_scan: Option<Instant>,
}

impl Scanner {
    /// Updates the node's list of files. Returns whether the backup directory is usable.
    pub(super) async fn run(&mut self, ctx: &Arc<BackupContext>, target: &Arc<BackupTarget>) -> bool {
        let full_scan = self.last_full_scan.is_none_or(|last| last.elapsed() >= FULL_SCAN_INTERVAL);
        if full_scan {
            self.last_full_scan = Some(Instant::now());
        }
        let task_args = (ctx.clone(), target.clone());
        let mut task = tokio::task::spawn_blocking(move || scan(&task_args.0, &task_args.1, full_scan));
        let outcome = match tokio::time::timeout(BACKUP_DIR_TIMEOUT, &mut task).await {
            Ok(outcome) => outcome,
            Err(_) => {
                ctx.backups.inventory().fault = Some("the backup directory is slow or not responding".into());
                task.await
            }
        };
        let fault = outcome.unwrap_or_else(|crash| Err(crash.into())).err().map(|error| format!("{error:#}"));
        let mut state = ctx.backups.inventory();
        if fault.is_some() && state.fault != fault {
            tracing::error!(fault, "the backup directory is unusable");
            state.files.clear();
            ctx.count_coverage_change();
        }
        state.is_scanned = true;
        state.fault = fault;
        state.fault.is_none()
    }
}

/// Checks the backup directory and copies the recovery key file into it. The custodians' recovery shares cannot decrypt
/// anything without that file.
pub(super) fn prepare(ctx: &BackupContext, BackupTarget { backup_dir, key }: &BackupTarget) -> anyhow::Result<()> {
    ctx.config.recovery.iter().try_for_each(|recovery| recovery.check_backup_dir(&ctx.config))?;
    // A configured public-only key must not replace a copy that includes the encrypted private key.
    let is_sufficient = |copy: RecoveryKey| copy == *key || (copy.id() == key.id() && key.shares_needed().is_none());
    if !backup_dir.recovery_key(key.id()).is_ok_and(is_sufficient) {
        backup_dir.put(&RecoveryKey::file_name(key.id()), key.to_pem().as_bytes())?;
    }
    Ok(())
}

fn scan(ctx: &BackupContext, target: &BackupTarget, full_scan: bool) -> anyhow::Result<()> {
    let io_guard = ctx.backups.io_lock.blocking_lock();
    prepare(ctx, target)?;
    // Partial files appear in no list, so pruning would miss them. Also clear them after a fault, because the directory
    // may have missed the first scan.
    if full_scan || ctx.backups.inventory().fault.is_some() {
        target.backup_dir.destroy_partial_files()?;
    }
    drop(io_guard);
    // Read the drill receipt first, so that no file looks safe to destroy while a failed drill is still unknown.
    load_drill_receipt(ctx, &target.backup_dir, full_scan);
    let listed = target.backup_dir.list()?;
    let files_to_read: BTreeSet<String> = {
        let files = &ctx.backups.inventory().files;
        let differs = |file: &&String| full_scan || listed.get(*file) != files.get(*file).map(|(stamp, _)| stamp);
        listed.keys().chain(files.keys()).filter(differs).cloned().collect()
    };
    for file in files_to_read {
        let _busy = ctx.backups.io_lock.blocking_lock();
        let stamp = target.backup_dir.stamp(&file);
        record_file(ctx, &file, stamp.map(|_| (stamp, read(ctx, target, &file))));
    }
    Ok(())
}

fn load_drill_receipt(ctx: &BackupContext, backup_dir: &BackupDir, full_scan: bool) {
    let stamp = backup_dir.stamp(RECEIPT_FILE);
    let state = ctx.backups.inventory();
    // Always reread after a fault, because fixing a file's permissions does not change its stamp.
    if !full_scan && stamp.is_some() && stamp == state.drill.0 && state.drill_fault.is_none() {
        return;
    }
    drop(state);
    let (receipt, fault) = match backup_dir.receipt() {
        Ok(receipt) => (receipt, None),
        Err(error) => {
            let modified_at = stamp.and_then(|(_, at)| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
            let started_ms = u64::try_from(modified_at.as_millis()).unwrap_or_default();
            let fault = format!(
                "{error}; the last drill counts as failed: make the receipt readable by the node, or run the drill \
                 again"
            );
            (Some(Receipt { outcome: Outcome::Failed, started_ms, ..Receipt::default() }), Some(fault))
        }
    };
    let mut state = ctx.backups.inventory();
    state.drill = (stamp, receipt);
    state.drill_fault = fault;
}

fn read(ctx: &BackupContext, target: &BackupTarget, file: &str) -> Result<StoredBackup, String> {
    let backup = target.backup_dir.read(file).map_err(|error| error.to_string())?;
    let cluster = &backup.label.cluster;
    let writer = &backup.label.node;
    if (cluster, writer) != (&ctx.boot.cluster, ctx.name()) {
        return Err(format!(
            "{file} belongs to {writer} in cluster {cluster}: give each node its own backup directory"
        ));
    }
    if backup.file_name() != file {
        return Err(format!("{file} was written as {}: restore that name, or remove the file", backup.file_name()));
    }
    let stored = StoredBackup::from_backup(file.to_owned(), &backup);
    // Compare with the known digest, because anyone can create a file with a valid checksum.
    if stored.record.is_some() && ctx.backups.file(file).is_some_and(|previous| previous.digest != stored.digest) {
        tracing::error!(file, "somebody has replaced a backup");
        return Err(format!("{file} was replaced by somebody else: find out who writes to the backup directory"));
    }
    let is_active = |key: &Arc<KeyRecord>| {
        ctx.retirements.get(&key.name).is_none()
            && ctx.keys.get(&key.name).is_some_and(|entry| entry.record.public_key == key.public_key)
    };
    if stored.label.kind == BackupKind::Retirement && stored.record.as_ref().is_some_and(is_active) {
        return Err(format!(
            "{file} records the retirement of a key that is active on this node: find out which state is correct"
        ));
    }
    Ok(stored)
}

/// Records a file's current content, or its removal. If that changes the backups of a threshold key, peers fetch this
/// node's list again.
pub(super) fn record_file(ctx: &BackupContext, file: &str, found: Option<(FileStamp, Result<StoredBackup, String>)>) {
    let is_for_threshold_key =
        |(_, stored): &(FileStamp, Result<StoredBackup, String>)| stored.as_ref().is_ok_and(|s| s.record.is_some());
    let is_key_backup = found.as_ref().is_some_and(is_for_threshold_key);
    let before = match found {
        Some(found) => ctx.backups.inventory().files.insert(file.to_owned(), found),
        None => ctx.backups.inventory().files.remove(file),
    };
    if is_key_backup != before.as_ref().is_some_and(is_for_threshold_key) {
        ctx.count_coverage_change();
    }
}
