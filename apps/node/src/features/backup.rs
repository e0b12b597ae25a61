//! Writes backups, encrypted to the node's recovery key, into its backup directory, and reports their status.

mod obsolete;
pub mod peers;
mod scan;
pub mod status;

use crate::disk::commit;
use crate::disk::failpoint::{Failpoint, Moment};
use crate::node::backups::{BackupTarget, StoredBackup};
use crate::node::{Node, fresh_rng, now};
use crate::timings::{Task, timings};
use anyhow::Context as _;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::EventBody;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::ports::store::WriteBatch;
use tally_domain::{Reason, Refusal};
use tally_mpc::BareShare;
use tally_recovery::{Backup, Draft, Kind, share};
use tokio::time::Instant;

/// Timeout for the backup directory. A file normally takes milliseconds, but a network file system can hang
/// indefinitely.
const BACKUP_DIR_TIMEOUT: Duration = Duration::from_secs(30);

/// Encrypts a draft to the recovery key, writes it to the backup directory and reads it back.
///
/// # Errors
/// `BACKUP_FAILED`; the node's own log has the cause.
pub async fn store(node: &Arc<Node>, draft: Draft) -> Result<StoredBackup, Refusal> {
    with_backup_dir(node, |node, target| write(node, target, draft)).await.map_err(|error| {
        tracing::error!(error = format!("{error:#}"), "cannot write a backup");
        Refusal::new(Reason::BackupFailed).with("node", node.name().as_str())
    })
}

/// Destroys a file that a newer one has replaced.
///
/// # Errors
/// As [`with_backup_dir`].
pub async fn discard(node: &Arc<Node>, file: String) -> anyhow::Result<()> {
    with_backup_dir(node, move |node, target| {
        Ok(target.backup_dir.discard(&file).map(|()| scan::record_file(node, &file, None))?)
    })
    .await
}

/// Runs the blocking `work` while no other task of this node uses the backup directory.
///
/// # Errors
/// Those of `work`; when no backup directory is configured, or it times out.
pub async fn with_backup_dir<T: Send + 'static>(
    node: &Arc<Node>,
    work: impl FnOnce(&Node, &BackupTarget) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let (target, node) = (
        node.backups.target().context("the node has no [recovery] section in its configuration")?.clone(),
        node.clone(),
    );
    let done = async {
        let busy = node.backups.io_lock.clone().lock_owned().await;
        tokio::task::spawn_blocking(move || {
            let _busy = busy;
            work(&node, &target)
        })
        .await?
    };
    tokio::time::timeout(BACKUP_DIR_TIMEOUT, done).await?
}

fn write(node: &Node, target: &BackupTarget, draft: Draft) -> anyhow::Result<StoredBackup> {
    scan::prepare(node, target)?;
    let backup = Backup::seal(draft, &target.key, now(), &mut fresh_rng())?;
    let failpoints = [Failpoint::BACKUP, Failpoint::of_backup(backup.label.kind)];
    failpoints.iter().for_each(|point| point.crash_if_set(Moment::Before));
    target.backup_dir.write(&backup)?;
    failpoints.iter().for_each(|point| point.crash_if_set(Moment::After));
    let stored = StoredBackup::of(backup.file_name(), &backup);
    scan::record_file(node, &stored.file, Some((target.backup_dir.stamp(&stored.file), Ok(stored.clone()))));
    Ok(stored)
}

/// Backs up a share and logs the file's digest. Does nothing without `[recovery]`. A node calls this before it signs
/// the key record, and a record is valid only when all its nodes have signed. So no key becomes active with a backup
/// missing.
///
/// # Errors
/// `BACKUP_FAILED`, `STORAGE`.
pub async fn share(node: &Arc<Node>, record: &KeyRecord, share: &BareShare) -> Result<(), Refusal> {
    if node.backups.target().is_none() {
        return Ok(());
    }
    let StoredBackup { digest, recovery_key, .. } =
        store(node, share::draft(record, node.name(), share.scalar())).await?;
    let body = EventBody::BackedUp { key: record.name.clone(), epoch: record.epoch, file: digest, recovery_key };
    commit(node, WriteBatch { writes: Vec::new(), log_entries: vec![node.log_entry(body)] }).await
}

/// Writes missing backups until the runtime stops. This covers keys older than the recovery key, quorum certificates,
/// and lost or corrupt files.
pub async fn maintain(node: Arc<Node>) {
    let Some(target) = node.backups.target() else { return };
    let (mut scanner, mut retried) = (scan::Scanner::default(), Instant::now());
    loop {
        if scanner.run(&node, target).await {
            let retry = retried.elapsed() >= timings().backup_retry;
            if retry {
                retried = Instant::now();
            }
            for held in node.keys.all().into_iter().filter(|held| held.state == KeyState::Active) {
                let name = &held.record.name;
                if retry
                    || !node.backups.inventory().failed.contains_key(name)
                    || has_backup(&node, Kind::Share, &held.record)
                {
                    match write_missing(&node, &held.record).await {
                        Ok(()) => node.backups.inventory().failed.remove(name),
                        Err(refusal) => node.backups.inventory().failed.insert(name.clone(), refusal.to_string()),
                    };
                }
            }
        }
        node.metrics.count_round(Task::Backup);
        tokio::time::sleep(timings().backup).await;
    }
}

fn has_backup(node: &Node, kind: Kind, record: &KeyRecord) -> bool {
    node.backups.find(&share::label(kind, record, node.name())).is_some()
}

/// Writes the missing backups of one key. A node without a share also writes the quorum certificate, which shows that
/// its earlier backups are from an older epoch.
async fn write_missing(node: &Arc<Node>, record: &KeyRecord) -> Result<(), Refusal> {
    let certify = |kind, bytes: Vec<u8>| store(node, share::certificate_draft(kind, record, node.name(), &bytes));
    if let Some(retirement) = node.retirements.get(&record.name) {
        if !has_backup(node, Kind::Retirement, record) {
            certify(Kind::Retirement, retirement.certificate.encode_to_vec()).await?;
        }
        return Ok(());
    }
    if !has_backup(node, Kind::Certificate, record) {
        // The key may have moved on to its next epoch meanwhile.
        let row = node.store.key(&record.name)?.filter(|row| row.record == record.to_bytes());
        let Some(certificate) = row.and_then(|row| row.certificate) else { return Ok(()) };
        certify(Kind::Certificate, certificate).await?;
    }
    if record.party(node.name()).is_some() && !has_backup(node, Kind::Share, record) {
        let bare = node.keys.unseal_bare(record, node.name(), &*node.store, &*node.hsm).await?;
        share(node, record, &bare).await?;
    }
    Ok(())
}
