//! Writes backups, encrypted to the node's recovery key, into its backup directory, and reports their status.

pub mod confirm;
pub mod health;
mod obsolete;
pub mod peers;
pub mod recovery_key;
mod scan;
pub mod state;
pub mod status;

use crate::clock::now;
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use crate::state::disk::failpoint::{Failpoint, Moment};
use crate::state::{Core, extends};
use crate::timings::{Task, timings};
use anyhow::Context as _;
use prost::Message as _;
use state::{BackupTarget, Backups, StoredBackup};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tally_audit::EventBody;
use tally_backup_format::{Backup, BackupKind, Draft, share};
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{Reason, Refusal};
use tally_mpc::{BareShare, on_wiped_stack};
use tally_ports::store::WriteBatch;
use tokio::sync::{Notify, OnceCell};
use tokio::time::Instant;

/// Timeout for the backup directory. A file normally takes milliseconds, but a network file system can hang
/// indefinitely.
const BACKUP_DIR_TIMEOUT: Duration = Duration::from_secs(30);

/// The file that [`check_writable`] writes and removes.
const PROBE_FILE: &str = ".write-test";

/// More than the backup of a share takes, so that a full volume fails the test.
const PROBE_BYTES: usize = 16 * 1024;

/// The state and handles for backups of shares.
pub struct BackupContext {
    core: Arc<Core>,
    backups: Backups,
    coverage_changes: AtomicU64,
    former_keys_learned: OnceCell<()>,
    /// Wakes [`maintain`].
    wake: Notify,
}

extends!(BackupContext, core: Core);

impl BackupContext {
    pub fn new(core: &Arc<Core>, backups: Backups) -> Arc<Self> {
        Arc::new(Self {
            core: core.clone(),
            backups,
            coverage_changes: AtomicU64::default(),
            former_keys_learned: OnceCell::new(),
            wake: Notify::new(),
        })
    }

    /// The backup directory, the recovery key and the backup status.
    pub fn backups(&self) -> &Backups {
        &self.backups
    }

    /// The number of times since startup that the set of backed-up threshold keys has changed.
    pub fn coverage_changes(&self) -> u64 {
        self.coverage_changes.load(Ordering::Relaxed)
    }

    /// Wakes [`maintain`], to back up the quorum certificate of shares that have just become active.
    pub fn write_certificates(&self) {
        self.wake.notify_one();
    }

    fn count_coverage_change(&self) {
        self.coverage_changes.fetch_add(1, Ordering::Relaxed);
    }
}

/// Encrypts a backup's plaintext (`draft`) to the recovery key, writes it to the backup directory and reads it back.
///
/// # Errors
/// `BACKUP_FAILED`; the node's own log has the cause.
pub async fn store(ctx: &Arc<BackupContext>, draft: Draft) -> Result<StoredBackup, Refusal> {
    write_with(ctx, |ctx, target| write(ctx, target, draft)).await
}

/// Tests the backup directory before this node joins a session that gives it a share. If it failed only at the end,
/// each retry would leave one more useless share in the other holders' backups.
///
/// # Errors
/// `BACKUP_FAILED`.
pub async fn check_writable(ctx: &Arc<BackupContext>) -> Result<(), Refusal> {
    if ctx.backups.target().is_none() {
        return Ok(());
    }
    write_with(ctx, |_, target| {
        target.backup_dir.put(PROBE_FILE, &[0; PROBE_BYTES])?;
        Ok(std::fs::remove_file(target.backup_dir.dir().join(PROBE_FILE))?)
    })
    .await
}

/// Runs `work` if the recovery key and the backup directory may be used for new files.
async fn write_with<T: Send + 'static>(
    ctx: &Arc<BackupContext>,
    work: impl FnOnce(&BackupContext, &BackupTarget) -> anyhow::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    let stored = async {
        recovery_key::check_not_former(ctx).await?;
        with_backup_dir(ctx, |ctx, target| {
            anyhow::ensure!(!ctx.backups.inventory().is_key_replaced, "the configured recovery key has been replaced");
            scan::prepare(ctx, target)?;
            work(ctx, target)
        })
        .await
    };
    stored.await.map_err(|error| {
        tracing::error!(error = format!("{error:#}"), "cannot write a backup");
        Refusal::new(Reason::BackupFailed).with("node", ctx.name().as_str())
    })
}

/// Destroys a file that a newer one has replaced.
///
/// # Errors
/// As [`with_backup_dir`].
pub async fn discard(ctx: &Arc<BackupContext>, file: String) -> anyhow::Result<()> {
    with_backup_dir(ctx, move |ctx, target| {
        Ok(target.backup_dir.discard(&file).map(|()| scan::record_file(ctx, &file, None))?)
    })
    .await
}

/// Runs the blocking `work` while no other task of this node uses the backup directory.
///
/// # Errors
/// Those of `work`; when no backup directory is configured, or it times out.
pub async fn with_backup_dir<T: Send + 'static>(
    ctx: &Arc<BackupContext>,
    work: impl FnOnce(&BackupContext, &BackupTarget) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let target = ctx.backups.target().context("the node has no [recovery] section in its configuration")?.clone();
    let ctx = ctx.clone();
    let done = async {
        let io_guard = ctx.backups.io_lock.clone().lock_owned().await;
        tokio::task::spawn_blocking(move || {
            let _busy = io_guard;
            work(&ctx, &target)
        })
        .await?
    };
    tokio::time::timeout(BACKUP_DIR_TIMEOUT, done).await?
}

fn write(ctx: &BackupContext, target: &BackupTarget, draft: Draft) -> anyhow::Result<StoredBackup> {
    let backup = on_wiped_stack(|| Backup::seal(draft, &target.key, now(), &mut fresh_rng()))?;
    let failpoints = [Failpoint::BACKUP, Failpoint::for_backup(backup.label.kind)];
    failpoints.iter().for_each(|point| point.crash_if_set(Moment::Before));
    target.backup_dir.write(&backup)?;
    failpoints.iter().for_each(|point| point.crash_if_set(Moment::After));
    let stored = StoredBackup::from_backup(backup.file_name(), &backup);
    scan::record_file(ctx, &stored.file, Some((target.backup_dir.stamp(&stored.file), Ok(stored.clone()))));
    Ok(stored)
}

/// Backs up a share and logs the file's digest. Does nothing without `[recovery]`. A node calls this before it signs
/// the key record, and a record is valid only when all its nodes have signed. So no key becomes active with a backup
/// missing.
///
/// # Errors
/// `BACKUP_FAILED`, `STORAGE`.
pub async fn share(ctx: &Arc<BackupContext>, record: &KeyRecord, share: &BareShare) -> Result<(), Refusal> {
    if ctx.backups.target().is_none() {
        return Ok(());
    }
    let StoredBackup { digest, recovery_key, .. } =
        store(ctx, share::draft(record, ctx.name(), share.scalar())).await?;
    let body = EventBody::BackedUp { key: record.name.clone(), epoch: record.epoch, file_digest: digest, recovery_key };
    commit(ctx, WriteBatch { writes: Vec::new(), log_entries: vec![ctx.log_entry(body)] }).await
}

/// Writes missing backups until the runtime stops. This covers keys older than the recovery key, quorum certificates,
/// and lost or corrupt files.
pub async fn maintain(ctx: Arc<BackupContext>) {
    let Some(target) = ctx.backups.target() else { return };
    let mut scanner = scan::Scanner::default();
    let mut last_retry = Instant::now();
    loop {
        if scanner.run(&ctx, target).await {
            // An old disk with its old configuration would now write the missing shares to the replaced key.
            let is_key_replaced = recovery_key::check_is_latest(&ctx, &ctx.backups.files()).is_err();
            ctx.backups.inventory().is_key_replaced = is_key_replaced;

            let retry = last_retry.elapsed() >= timings().backup_retry;
            if retry {
                last_retry = Instant::now();
            }
            for key_entry in ctx.keys.all().into_iter().filter(|key_entry| key_entry.state == KeyState::Active) {
                let name = &key_entry.record.name;
                if retry
                    || !ctx.backups.inventory().share_errors.contains_key(name)
                    || has_backup(&ctx, BackupKind::Share, &key_entry.record)
                {
                    match write_missing(&ctx, &key_entry.record).await {
                        Ok(()) => ctx.backups.inventory().share_errors.remove(name),
                        Err(refusal) => ctx.backups.inventory().share_errors.insert(name.clone(), refusal.to_string()),
                    };
                }
            }
        }
        ctx.metrics.count_round(Task::Backup);
        let _timed_out = tokio::time::timeout(timings().backup, ctx.wake.notified()).await;
    }
}

fn has_backup(ctx: &BackupContext, kind: BackupKind, record: &KeyRecord) -> bool {
    ctx.backups.has_key_backup(kind, record, ctx.name())
}

/// Writes the missing backups of one key. A node without a share also writes the quorum certificate, which shows that
/// its earlier backups are from an older epoch.
async fn write_missing(ctx: &Arc<BackupContext>, record: &KeyRecord) -> Result<(), Refusal> {
    let store_certificate =
        |kind, bytes: Vec<u8>| store(ctx, share::certificate_draft(kind, record, ctx.name(), &bytes));
    if let Some(retirement) = ctx.retirements.get(&record.name) {
        if !has_backup(ctx, BackupKind::Retirement, record) {
            store_certificate(BackupKind::Retirement, retirement.certificate.encode_to_vec()).await?;
        }
        return Ok(());
    }
    if !has_backup(ctx, BackupKind::Certificate, record) {
        // The key may have moved on to its next epoch meanwhile.
        let row = ctx.store.key(&record.name)?.filter(|row| row.record == record.to_bytes());
        let Some(certificate) = row.and_then(|row| row.certificate) else { return Ok(()) };
        store_certificate(BackupKind::Certificate, certificate).await?;
    }
    if record.party(ctx.name()).is_some() && !has_backup(ctx, BackupKind::Share, record) {
        let bare = ctx.keys.unseal_bare(record, ctx.name(), &*ctx.store, &*ctx.hsm).await?;
        share(ctx, record, &bare).await?;
    }
    Ok(())
}
