//! Verifies the audit log against its last signed checkpoint, to detect removed or modified entries (Merkle leaves).
//! The newest entries, which on most nodes are all of them, are verified before the node serves. The rest are verified
//! in the background, and a mismatch stops the node. This is because a log of millions of requests takes minutes to
//! read, and no decision depends on it.
//!
//! Dropped entries are represented by their stored hashes, so the check never reads the archive.

mod subtree;

use crate::config::Config;
use crate::node::Node;
use anyhow::{Context as _, bail};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use subtree::SubtreeCheck;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::event::BundleEvent;
use tally_audit::merkle::{Frontier, Subtree, leaf_hash};
use tally_audit::{Event, EventBody};
use tally_domain::Digest;
use tally_domain::dsse::VerifyingKey;
use tally_ports::store::{ArchiveMarks, ArchiveStore as _, Store as _, StoreError};
use tally_store::SqliteStore;

/// Maximum entries verified before the node serves: about one second of reading, or 50,000 requests.
const STARTUP_ENTRIES_MAX: u64 = 1 << 18;

/// Entries per read. This blocks the store's other readers for less than a millisecond.
const READ_BATCH: u32 = 128;

/// After each batch, the check pauses for this multiple of the batch's duration. It therefore uses at most a twentieth
/// of a core.
const PAUSE_FACTOR: u32 = 20;

/// How long to wait before reading again from a store that cannot be read.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// File that marks a data directory whose log was found changed: the node reads the whole log before it serves again.
const TAMPER_MARKER: &str = "log-changed";

/// The older part of the log, which is read while the node serves.
pub struct UnverifiedLog {
    signed_size: u64,
    marker: PathBuf,
    subtrees: Vec<Subtree>,
}

/// Checks that the log is at least as long as its checkpoint says, and that its newest entries match it.
///
/// # Errors
/// An error message for the operator. The node must not start with a tampered log.
pub fn verify_tail(store: &SqliteStore, config: &Config, identity: &VerifyingKey) -> anyhow::Result<UnverifiedLog> {
    let signed = signed_frontier(store, config, identity)?;
    let marker = config.data_dir.join(TAMPER_MARKER);
    let (first, rest) = split(&signed, if marker.exists() { signed.size() } else { STARTUP_ENTRIES_MAX });
    verify_subtrees(store, first, signed.size())?;
    if marker.exists() {
        std::fs::remove_file(&marker).with_context(|| format!("cannot remove {}", marker.display()))?;
    }
    Ok(UnverifiedLog { signed_size: signed.size(), marker, subtrees: rest })
}

/// Verifies the whole log against its checkpoint. Returns its size and root hash.
///
/// # Errors
/// An error message for the operator.
pub fn verify_all(store: &SqliteStore, config: &Config, identity: &VerifyingKey) -> anyhow::Result<(u64, Digest)> {
    let mut read = signed_frontier(store, config, identity)?;
    verify_subtrees(store, read.subtrees(), read.size())?;
    loop {
        let entries = store.log_entries(read.size(), READ_BATCH)?;
        if entries.is_empty() {
            return Ok((read.size(), read.root()));
        }
        entries.iter().for_each(|entry| read.append(leaf_hash(entry)));
    }
}

/// The frontier of the last checkpoint, once its signature and the extent of the stored log have been checked.
fn signed_frontier(store: &SqliteStore, config: &Config, identity: &VerifyingKey) -> anyhow::Result<Frontier> {
    let size = store.log_size()?;
    let origin = origin(&config.cluster, &config.name);
    let Some(row) = store.checkpoint()? else {
        // The first checkpoint follows the first start. Only a crash between the two leaves boot entries without a
        // checkpoint.
        return match store.log_entries(0, READ_BATCH)?.iter().all(|l| is_startup_entry(l))
            && size <= u64::from(READ_BATCH)
        {
            true => Ok(Frontier::new()),
            false => bail!("the audit log has {size} entries but no checkpoint: the checkpoint was removed"),
        };
    };
    let signed = Checkpoint::verify(&row.note, &origin, &origin, identity)
        .context("the audit log checkpoint was not signed by this node's HSM")?;
    if size < signed.size {
        bail!("the audit log has {size} entries, but {} were signed: entries were removed", signed.size);
    }
    let frontier = Frontier::from_bytes(&row.frontier).ok();
    let frontier = frontier.filter(|f| f.size() == signed.size && f.root() == signed.root);
    let Some(frontier) = frontier else { bail!(tampered_message(signed.size)) };
    check_drop_mark(store, signed.size)?;
    Ok(frontier)
}

/// Checks that the signed log announces the drop of all entries that the store lacks. Otherwise, anyone who can write
/// to the database could delete entries and mark them as dropped.
fn check_drop_mark(store: &SqliteStore, signed_size: u64) -> anyhow::Result<()> {
    let ArchiveMarks { first_stored, announced_by, .. } = store.archive_marks()?;
    let announcement = match announced_by.filter(|index| (first_stored..signed_size).contains(index)) {
        Some(index) => store.log_entries(index, 1)?.pop().and_then(|entry| Event::from_entry(&entry).ok()),
        None => None,
    };
    let announced = match announcement.map(|event| event.body) {
        Some(EventBody::Archived { entries, .. }) => entries.end,
        _ => 0,
    };
    anyhow::ensure!(
        first_stored <= announced,
        "the first {first_stored} entries of the audit log are marked as dropped, but the signed log does not record \
         that they were archived: entries were removed"
    );
    Ok(())
}

fn verify_subtrees(store: &SqliteStore, subtrees: Vec<Subtree>, signed_size: u64) -> anyhow::Result<()> {
    for mut check in subtrees.into_iter().map(SubtreeCheck::new) {
        while !check.is_finished() {
            anyhow::ensure!(check.step(store)?, tampered_message(signed_size));
        }
    }
    Ok(())
}

impl UnverifiedLog {
    /// Verifies the older part of the log, pausing between batches to limit CPU use.
    ///
    /// # Errors
    /// An error message for the operator. The node must stop.
    pub async fn verify(self, node: Arc<Node>) -> anyhow::Result<()> {
        if self.subtrees.is_empty() {
            return Ok(());
        }
        for mut check in self.subtrees.into_iter().map(SubtreeCheck::new) {
            while !check.is_finished() {
                let began = Instant::now();
                let is_intact = match check.step(node.audit_log.store()) {
                    Ok(is_intact) => is_intact,
                    Err(StoreError::Unavailable { detail: what }) => {
                        tracing::warn!(what, "cannot read the audit log");
                        tokio::time::sleep(RETRY_INTERVAL).await;
                        continue;
                    }
                    Err(_) => false,
                };
                if !is_intact {
                    let message = tampered_message(self.signed_size);
                    std::fs::write(&self.marker, &message)
                        .with_context(|| format!("cannot write {}; {message}", self.marker.display()))?;
                    bail!(message);
                }
                tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
            }
        }
        tracing::info!(leaves = self.signed_size, "the whole audit log matches its signed checkpoint");
        Ok(())
    }
}

fn tampered_message(signed: u64) -> String {
    format!("the first {signed} entries of the audit log do not match its signed checkpoint: they were modified")
}

/// Whether this entry is written at startup: a boot event, or the pinned bundle at the first start.
fn is_startup_entry(leaf: &[u8]) -> bool {
    Event::from_entry(leaf)
        .is_ok_and(|e| matches!(e.body, EventBody::Boot { .. } | EventBody::Bundle(BundleEvent::Pinned { .. })))
}

/// Splits the log into the subtrees that hold its last leaves, at most `tail_max` together, and the others.
fn split(frontier: &Frontier, tail_max: u64) -> (Vec<Subtree>, Vec<Subtree>) {
    let from = frontier.size().saturating_sub(tail_max);
    frontier.subtrees().into_iter().rev().partition(|subtree| subtree.leaves.start >= from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaf(n: u64) -> Vec<u8> {
        n.to_be_bytes().to_vec()
    }

    fn frontier(size: u64) -> Frontier {
        let mut frontier = Frontier::default();
        (0..size).for_each(|n| frontier.append(leaf_hash(&leaf(n))));
        frontier
    }

    #[test]
    fn log_check_reads_the_tail_first_and_every_entry_once() {
        for size in (0..70).chain([1_000, 1_023, 1_024, 1_025]) {
            for tail_max in [0, 1, 5, 64, 1_000, size] {
                let (first, rest) = split(&frontier(size), tail_max);
                let count: u64 = first.iter().map(|s| s.leaves.end - s.leaves.start).sum();
                assert!(count <= tail_max && (size > tail_max || rest.is_empty()));
                let mut end = size;
                for subtree in first.iter().chain(&rest) {
                    assert_eq!(subtree.leaves.end, end);
                    end = subtree.leaves.start;
                }
                assert_eq!(end, 0);
            }
        }
    }
}
