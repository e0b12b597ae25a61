//! Writes backups, encrypted to the node's recovery key, into its backup directory, and reports their status.

mod old;
pub mod peers;
mod scan;
pub mod status;

use crate::disk::commit;
use crate::disk::failpoint::{Failpoint, Moment};
use crate::node::backups::{Stored, Target};
use crate::node::{Node, fresh_rng, now};
use crate::timings::{Task, timings};
use anyhow::Context as _;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::What;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::ports::store::Step;
use tally_domain::{Reason, Refusal};
use tally_mpc::BareShare;
use tally_recovery::{Backup, Draft, Kind, share};
use tokio::time::Instant;

/// Timeout for the backup directory. A file normally takes milliseconds, but a network file system can hang
/// indefinitely.
const MEDIUM_MAX: Duration = Duration::from_secs(30);

/// Encrypts a draft to the recovery key, writes it to the backup directory and reads it back.
///
/// # Errors
/// `BACKUP_FAILED`; the node's own log has the cause.
pub async fn store(node: &Arc<Node>, draft: Draft) -> Result<Stored, Refusal> {
    on_medium(node, |node, target| write(node, target, draft)).await.map_err(|error| {
        tracing::error!(error = format!("{error:#}"), "cannot write a backup");
        Refusal::new(Reason::BackupFailed).with("node", node.name().as_str())
    })
}

/// Destroys a file that a newer one has replaced.
///
/// # Errors
/// As [`on_medium`].
pub async fn discard(node: &Arc<Node>, file: String) -> anyhow::Result<()> {
    on_medium(node, move |node, target| Ok(target.medium.discard(&file).map(|()| scan::note(node, &file, None))?)).await
}

/// Runs the blocking `work` while no other task of this node uses the backup directory.
///
/// # Errors
/// Those of `work`; when no backup directory is configured, or it times out.
pub async fn on_medium<T: Send + 'static>(
    node: &Arc<Node>,
    work: impl FnOnce(&Node, &Target) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let (target, node) = (
        node.backups.target().context("the node has no [recovery] section in its configuration")?.clone(),
        node.clone(),
    );
    let done = async {
        let busy = node.backups.busy.clone().lock_owned().await;
        tokio::task::spawn_blocking(move || {
            let _busy = busy;
            work(&node, &target)
        })
        .await?
    };
    tokio::time::timeout(MEDIUM_MAX, done).await?
}

fn write(node: &Node, target: &Target, draft: Draft) -> anyhow::Result<Stored> {
    scan::prepare(node, target)?;
    let backup = Backup::seal(draft, &target.key, now(), &mut fresh_rng())?;
    let failpoints = [Failpoint::BACKUP, Failpoint::of_backup(backup.label.kind)];
    failpoints.iter().for_each(|point| point.pass(Moment::Before));
    target.medium.write(&backup)?;
    failpoints.iter().for_each(|point| point.pass(Moment::After));
    let stored = Stored::of(backup.file_name(), &backup);
    scan::note(node, &stored.file, Some((target.medium.stamp(&stored.file), Ok(stored.clone()))));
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
    let Stored { digest, recovery_key, .. } = store(node, share::draft(record, node.name(), share.scalar())).await?;
    let what = What::BackedUp { key: record.name.clone(), epoch: record.epoch, file: digest, recovery_key };
    commit(node, Step { writes: Vec::new(), leaves: vec![node.leaf(what)] }).await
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
                if retry || !node.backups.known().failed.contains_key(name) || has(&node, Kind::Share, &held.record) {
                    match complete(&node, &held.record).await {
                        Ok(()) => node.backups.known().failed.remove(name),
                        Err(refusal) => node.backups.known().failed.insert(name.clone(), refusal.to_string()),
                    };
                }
            }
        }
        node.metrics.round_done(Task::Backup);
        tokio::time::sleep(timings().backup).await;
    }
}

fn has(node: &Node, kind: Kind, record: &KeyRecord) -> bool {
    node.backups.find(&share::label(kind, record, node.name())).is_some()
}

/// Writes the missing backups of one key. A node without a share also writes the quorum certificate, which shows that
/// its earlier backups are from an older epoch.
async fn complete(node: &Arc<Node>, record: &KeyRecord) -> Result<(), Refusal> {
    let certify = |kind, bytes: Vec<u8>| store(node, share::certificate_draft(kind, record, node.name(), &bytes));
    if let Some(ended) = node.key_ends.get(&record.name) {
        if !has(node, Kind::End, record) {
            certify(Kind::End, ended.certificate.encode_to_vec()).await?;
        }
        return Ok(());
    }
    if !has(node, Kind::Certificate, record) {
        // The key may have moved on to its next epoch meanwhile.
        let row = node.store.key(&record.name)?.filter(|row| row.record == record.to_bytes());
        let Some(certificate) = row.and_then(|row| row.certificate) else { return Ok(()) };
        certify(Kind::Certificate, certificate).await?;
    }
    if record.party(node.name()).is_some() && !has(node, Kind::Share, record) {
        let bare = node.keys.bare(record, node.name(), &*node.store, &*node.hsm).await?;
        share(node, record, &bare).await?;
    }
    Ok(())
}
