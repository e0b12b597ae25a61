//! Merkle proofs for this node's own audit log: the root of any prefix, and the proof that the whole log extends it.
//!
//! A frontier holds the roots of the complete subtrees over a prefix of the log, which suffice to append leaves and
//! compute the root hash.

use crate::features::log::LogContext;
use std::ops::Range;
use tally_audit::merkle::{Frontier, consistency_ranges, leaf_hash};
use tally_domain::{Digest, Reason, Refusal};
use tally_proto::v1;

/// Leaves read from the store in one batch, which blocks other readers for less than a millisecond.
const READ_BATCH: u32 = 128;

/// Maximum leaves read for one proof, which takes a second. A peer that is further behind gets only the log's size. In
/// either case, this node has compared its log with what it had signed for that peer.
const PROOF_LEAVES_MAX: u64 = 1 << 18;

/// The root over the first `size` leaves of the log, which must have that many.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn root(ctx: &LogContext, size: u64) -> Result<Digest, Refusal> {
    let mut frontier = nearest_frontier(ctx, size)?;
    let remaining = frontier.size()..size;
    append(ctx, &mut frontier, remaining).await?;
    Ok(frontier.root())
}

/// Hash of one leaf, if the log has it.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn leaf(ctx: &LogContext, index: u64) -> Result<Option<Digest>, Refusal> {
    let leaves = ctx.store.log_entries(index, 1)?;
    Ok(leaves.first().map(|leaf| leaf_hash(leaf)))
}

/// Proves that the log of `size` leaves continues its first `from` leaves. From 0 the proof is empty: it tells a peer
/// that this node can prove more once it knows what the peer has seen. `None` if the proof would take too long.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn proof(ctx: &LogContext, from: u64, size: u64) -> Result<Option<v1::LogProof>, Refusal> {
    if from == 0 || from >= size {
        return Ok(Some(v1::LogProof { from: from.min(size), hashes: Vec::new() }));
    }
    let mut frontier = nearest_frontier(ctx, from)?;
    if size - frontier.size() > PROOF_LEAVES_MAX {
        return Ok(None);
    }
    let remaining = frontier.size()..from;
    append(ctx, &mut frontier, remaining).await?;
    let subtrees = frontier.subtrees();
    let mut hashes = Vec::new();
    for leaves in consistency_ranges(from, size) {
        let root = match subtrees.iter().find(|subtree| subtree.leaves == leaves) {
            Some(subtree) => subtree.root,
            None => {
                let mut read = Frontier::new();
                append(ctx, &mut read, leaves).await?;
                read.root()
            }
        };
        hashes.push(root.0.to_vec());
    }
    Ok(Some(v1::LogProof { from, hashes }))
}

/// The longest known frontier over at most `size` leaves.
fn nearest_frontier(ctx: &LogContext, size: u64) -> Result<Frontier, Refusal> {
    if let Some(exact) = ctx.checkpoints.tail().frontier(size) {
        return Ok(exact);
    }
    let read = |bytes: &[u8]| Frontier::from_bytes(bytes).map_err(|_| Refusal::from(Reason::Tampered));
    let old = ctx.store.frontier_at_or_before(size)?;
    let old = old.map_or(Ok(Frontier::new()), |bytes| read(&bytes))?;
    let last = ctx.store.checkpoint()?;
    let last = last.map_or(Ok(Frontier::new()), |row| read(&row.frontier))?.prefix_up_to(size);
    Ok(if last.size() > old.size() { last } else { old })
}

async fn append(ctx: &LogContext, frontier: &mut Frontier, leaves: Range<u64>) -> Result<(), Refusal> {
    let cached = ctx.checkpoints.tail().hashes(&leaves);
    if let Some(hashes) = cached {
        hashes.into_iter().for_each(|hash| frontier.append(hash));
        return Ok(());
    }
    let mut next = leaves.start;
    while next < leaves.end {
        let limit = u32::try_from(leaves.end - next).unwrap_or(READ_BATCH).min(READ_BATCH);
        let read = ctx.store.log_entries(next, limit)?;
        if read.is_empty() {
            return Err(Reason::Tampered.into());
        }
        read.iter().for_each(|leaf| frontier.append(leaf_hash(leaf)));
        next += read.len() as u64;
        tokio::task::yield_now().await;
    }
    Ok(())
}
