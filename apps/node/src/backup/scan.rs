//! Scans the backup directory, so that the node reports only backups that currently exist.

use super::MEDIUM_MAX;
use crate::node::Node;
use crate::node::backups::{Stored, Target};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tally_domain::key::KeyRecord;
use tally_medium::{Medium, Stamp};
use tally_recovery::drill::{Outcome, RECEIPT_FILE, Receipt};
use tally_recovery::{Kind, RecoveryKey};

/// How often apparently unchanged files are reread. Bit rot changes neither length nor modification time, and takes
/// months.
const READ_ALL: Duration = Duration::from_secs(24 * 60 * 60);

/// Remembers when all files were last read.
#[derive(Default)]
pub(super) struct Scanner {
    read_all: Option<Instant>,
}

impl Scanner {
    /// Updates the node's list of files. Returns whether the backup directory is usable.
    pub(super) async fn run(&mut self, node: &Arc<Node>, target: &Arc<Target>) -> bool {
        let all = self.read_all.is_none_or(|last| last.elapsed() >= READ_ALL);
        if all {
            self.read_all = Some(Instant::now());
        }
        let moved = (node.clone(), target.clone());
        let mut task = tokio::task::spawn_blocking(move || scan(&moved.0, &moved.1, all));
        let outcome = match tokio::time::timeout(MEDIUM_MAX, &mut task).await {
            Ok(outcome) => outcome,
            Err(_) => {
                node.backups.known().fault = Some("the backup directory is slow or not responding".into());
                task.await
            }
        };
        let fault = outcome.unwrap_or_else(|crash| Err(crash.into())).err().map(|error| format!("{error:#}"));
        let mut known = node.backups.known();
        if fault.is_some() && known.fault != fault {
            tracing::error!(fault, "the backup directory is unusable");
            known.files.clear();
            node.shares.changed();
        }
        known.listed = true;
        known.fault = fault;
        known.fault.is_none()
    }
}

/// Checks the backup directory and copies the recovery key file into it. The custodians' recovery shares cannot decrypt
/// anything without that file.
pub(super) fn prepare(node: &Node, Target { medium, key }: &Target) -> anyhow::Result<()> {
    node.config.recovery.iter().try_for_each(|recovery| recovery.check_medium(&node.config))?;
    // A configured public-only key must not replace a copy that includes the encrypted private key.
    let serves = |copy: RecoveryKey| copy == *key || (copy.id() == key.id() && key.parts_needed().is_none());
    if !medium.recovery_key(key.id()).is_ok_and(serves) {
        medium.put(&RecoveryKey::file_name(key.id()), key.to_pem().as_bytes())?;
    }
    Ok(())
}

fn scan(node: &Node, target: &Target, all: bool) -> anyhow::Result<()> {
    let busy = node.backups.busy.blocking_lock();
    prepare(node, target)?;
    // Partial files appear in no list, so pruning would miss them. Also clear them after a fault, because the directory
    // may have missed the first scan.
    if all || node.backups.known().fault.is_some() {
        target.medium.clear_leftovers()?;
    }
    drop(busy);
    // Read the drill receipt first, so that no file looks safe to destroy while a failed drill is still unknown.
    note_drill(node, &target.medium, all);
    let listed = target.medium.list()?;
    let due: BTreeSet<String> = {
        let files = &node.backups.known().files;
        let differs = |file: &&String| all || listed.get(*file) != files.get(*file).map(|(stamp, _)| stamp);
        listed.keys().chain(files.keys()).filter(differs).cloned().collect()
    };
    for file in due {
        let _busy = node.backups.busy.blocking_lock();
        let stamp = target.medium.stamp(&file);
        note(node, &file, stamp.map(|_| (stamp, read(node, target, &file))));
    }
    Ok(())
}

fn note_drill(node: &Node, medium: &Medium, all: bool) {
    let stamp = medium.stamp(RECEIPT_FILE);
    let known = node.backups.known();
    // Always reread after a fault, because fixing a file's permissions does not change its stamp.
    if !all && stamp.is_some() && stamp == known.drill.0 && known.drill_fault.is_none() {
        return;
    }
    drop(known);
    let (receipt, fault) = match medium.receipt() {
        Ok(receipt) => (receipt, None),
        Err(error) => {
            let written = stamp.and_then(|(_, at)| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
            let started_ms = u64::try_from(written.as_millis()).unwrap_or_default();
            let fault = format!("{error}; the last drill counts as failed: make the receipt readable by the node, or run the drill again");
            (Some(Receipt { outcome: Outcome::Failed, started_ms, ..Receipt::default() }), Some(fault))
        }
    };
    let mut known = node.backups.known();
    (known.drill, known.drill_fault) = ((stamp, receipt), fault);
}

fn read(node: &Node, target: &Target, file: &str) -> Result<Stored, String> {
    let backup = target.medium.read(file).map_err(|error| error.to_string())?;
    let (cluster, writer) = (&backup.label.cluster, &backup.label.node);
    if (cluster, writer) != (&node.boot.cluster, node.name()) {
        return Err(format!("{file} belongs to {writer} in cluster {cluster}: give each node its own backup directory"));
    }
    if backup.file_name() != file {
        return Err(format!("{file} was written as {}: restore that name, or remove the file", backup.file_name()));
    }
    let stored = Stored::of(file.to_owned(), &backup);
    // Compare with the known digest, because anyone can create a file with a valid checksum.
    if stored.record.is_some() && node.backups.file(file).is_some_and(|known| known.digest != stored.digest) {
        tracing::error!(file, "somebody has replaced a backup");
        return Err(format!("{file} was replaced by somebody else: find out who writes to the backup directory"));
    }
    let lives = |key: &Arc<KeyRecord>| {
        node.key_ends.get(&key.name).is_none()
            && node.keys.get(&key.name).is_some_and(|held| held.record.public_key == key.public_key)
    };
    if stored.label.kind == Kind::End && stored.record.as_ref().is_some_and(lives) {
        return Err(format!("{file} records the retirement of a key that is active on this node: find out which state is correct"));
    }
    Ok(stored)
}

/// Records a file's current content, or its removal. If that changes the backups of a threshold key, peers fetch this
/// node's list again.
pub(super) fn note(node: &Node, file: &str, found: Option<(Stamp, Result<Stored, String>)>) {
    let of_key = |(_, stored): &(Stamp, Result<Stored, String>)| stored.as_ref().is_ok_and(|s| s.record.is_some());
    let is = found.as_ref().is_some_and(of_key);
    let before = match found {
        Some(found) => node.backups.known().files.insert(file.to_owned(), found),
        None => node.backups.known().files.remove(file),
    };
    if is != before.as_ref().is_some_and(of_key) {
        node.shares.changed();
    }
}
