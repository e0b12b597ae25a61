//! Verifies the audit log against its last signed checkpoint, to detect removed or modified entries (Merkle leaves).
//! The newest entries, which on most nodes are all of them, are verified before the node serves. The rest are verified
//! in the background, and a mismatch stops the node. This is because a log of millions of requests takes minutes to
//! read, and no decision depends on it.

use crate::config::Config;
use crate::node::Node;
use anyhow::{Context as _, bail};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_audit::event::BundleEvent;
use tally_audit::merkle::{Frontier, Subtree, leaf_hash};
use tally_audit::{Event, EventBody};
use tally_domain::Digest;
use tally_domain::dsse::VerifyingKey;
use tally_ports::store::{Store, StoreError};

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
pub fn verify_tail(store: &dyn Store, config: &Config, identity: &VerifyingKey) -> anyhow::Result<UnverifiedLog> {
    let (size, marker) = (store.log_size()?, config.data_dir.join(TAMPER_MARKER));
    let origin = origin(&config.cluster, &config.name);
    let Some(row) = store.checkpoint()? else {
        // The first checkpoint follows the first start. Only a crash between the two leaves boot entries without a
        // checkpoint.
        return match store.log_entries(0, READ_BATCH)?.iter().all(|l| is_startup_entry(l))
            && size <= u64::from(READ_BATCH)
        {
            true => Ok(UnverifiedLog { signed_size: 0, marker, subtrees: Vec::new() }),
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
    let (first, rest) = split(&frontier, if marker.exists() { signed.size } else { STARTUP_ENTRIES_MAX });
    for subtree in first {
        let mut check = SubtreeCheck::for_subtree(subtree);
        while let Some((from, limit)) = check.next() {
            if !check.append(&store.log_entries(from, limit)?) {
                bail!(tampered_message(signed.size));
            }
        }
    }
    if marker.exists() {
        std::fs::remove_file(&marker).with_context(|| format!("cannot remove {}", marker.display()))?;
    }
    Ok(UnverifiedLog { signed_size: signed.size, marker, subtrees: rest })
}

/// Verifies the whole log against its checkpoint. Returns its size and root hash.
///
/// # Errors
/// An error message for the operator.
pub fn verify_all(store: &dyn Store, config: &Config, identity: &VerifyingKey) -> anyhow::Result<(u64, Digest)> {
    let (origin, size) = (origin(&config.cluster, &config.name), store.log_size()?);
    let signed = store.checkpoint()?.map(|row| Checkpoint::verify(&row.note, &origin, &origin, identity)).transpose();
    let signed = signed.context("the audit log checkpoint was not signed by this node's HSM")?;
    let mut read = Frontier::default();
    let mut read_to = |end: u64| {
        while read.size() < end {
            let leaves = store
                .log_entries(read.size(), u32::try_from(end - read.size()).unwrap_or(READ_BATCH).min(READ_BATCH))?;
            anyhow::ensure!(!leaves.is_empty(), "the audit log ends before entry {end}: entries were removed");
            leaves.iter().for_each(|leaf| read.append(leaf_hash(leaf)));
        }
        Ok(read.root())
    };
    match signed {
        Some(signed) if read_to(signed.size)? != signed.root => bail!(tampered_message(signed.size)),
        None if size > u64::from(READ_BATCH) => {
            bail!("the audit log has {size} entries but no checkpoint: the checkpoint was removed")
        }
        _ => Ok((size, read_to(size)?)),
    }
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
        for subtree in self.subtrees {
            let mut check = SubtreeCheck::for_subtree(subtree);
            while let Some((from, limit)) = check.next() {
                let began = Instant::now();
                let is_intact = match node.store.log_entries(from, limit) {
                    Ok(leaves) => check.append(&leaves),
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

/// The check of one subtree of the log's Merkle tree.
struct SubtreeCheck {
    expected: Subtree,
    frontier: Frontier,
}

impl SubtreeCheck {
    fn for_subtree(expected: Subtree) -> Self {
        Self { expected, frontier: Frontier::default() }
    }

    /// The index of the next leaf to read, and how many to read from there; none at the end.
    fn next(&self) -> Option<(u64, u32)> {
        let from = self.expected.leaves.start + self.frontier.size();
        let left = self.expected.leaves.end - from;
        (left > 0).then(|| (from, u32::try_from(left).unwrap_or(READ_BATCH).min(READ_BATCH)))
    }

    /// Adds the next leaves. Returns `false` if there are none, or if the completed subtree does not have the signed
    /// hash.
    fn append(&mut self, leaves: &[Vec<u8>]) -> bool {
        leaves.iter().for_each(|leaf| self.frontier.append(leaf_hash(leaf)));
        !leaves.is_empty() && (self.next().is_some() || self.frontier.root() == self.expected.root)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::indexing_slicing, reason = "tests fail loudly")]

    use super::*;

    fn leaf(n: u64) -> Vec<u8> {
        n.to_be_bytes().to_vec()
    }

    fn frontier(size: u64) -> Frontier {
        let mut frontier = Frontier::default();
        (0..size).for_each(|n| frontier.append(leaf_hash(&leaf(n))));
        frontier
    }

    /// Whether the subtree matches its signed hash when it is read from this log.
    fn is_intact(subtree: &Subtree, log: &[Vec<u8>]) -> bool {
        let mut check = SubtreeCheck::for_subtree(subtree.clone());
        while let Some((from, limit)) = check.next() {
            let at = usize::try_from(from).unwrap_or(usize::MAX);
            let batch: Vec<_> = log.iter().skip(at).take(usize::try_from(limit).unwrap_or(0)).cloned().collect();
            if !check.append(&batch) {
                return false;
            }
        }
        true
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

    #[test]
    fn changed_missing_or_moved_log_entry_is_detected_at_any_position() {
        let size = 300;
        let log: Vec<_> = (0..size).map(leaf).collect();
        let (first, rest) = split(&frontier(size), 50);
        assert!(!first.is_empty() && !rest.is_empty());
        assert!(first.iter().chain(&rest).all(|subtree| is_intact(subtree, &log)));
        for n in 0..log.len() {
            let bad = |log: &[Vec<u8>]| first.iter().chain(&rest).filter(|subtree| !is_intact(subtree, log)).count();
            let mut modified = log.clone();
            modified[n][0] ^= 1;
            assert_eq!(bad(&modified), 1, "leaf {n}");
            assert!(bad(&log[..n]) > 0, "cut at {n}");
            let mut swapped = log.clone();
            swapped.swap(n, (n + 1) % log.len());
            assert!(bad(&swapped) > 0, "leaf {n} swapped");
        }
    }
}
