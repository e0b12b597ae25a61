//! Checkpoints of this node's log, signed by its HSM identity.
//!
//! A note is a checkpoint in its signed text form. The frontier holds the roots of the Merkle tree's complete subtrees,
//! which suffice to append entries and compute the root hash.

use crate::features::log::LogContext;
use crate::features::log::state::CheckpointState;
use crate::net::wire::reply;
use crate::state::disk::commit;
use crate::telemetry::causes::tampered;
use std::time::{Duration, Instant};
use tally_audit::checkpoint::Checkpoint;
use tally_audit::merkle::{Frontier, leaf_hash};
use tally_domain::{HsmLevel, Reason, Refusal};
use tally_ports::store::{CheckpointRow, Write, WriteBatch};

/// Audit log entries read from the store in one batch.
const READ_BATCH: u32 = 512;

/// How long routine work reuses a checkpoint at the level `shares`. A device that needs 600 ms for a signature then
/// spends 6% of its time on them. Peers learn of an entry that no vote follows up to this much later.
const REUSE_MAX: Duration = Duration::from_secs(10);

/// A signed checkpoint over everything that is in the log now, and the log's size.
///
/// # Errors
/// `HSM`, `STORAGE`, or `TAMPERED` when the stored frontier cannot be parsed.
pub async fn note(ctx: &LogContext) -> Result<(u64, String), Refusal> {
    note_younger_than(ctx, Duration::ZERO).await.map(|(size, note, _)| (size, note))
}

/// As [`note`], with a sequence number that increases with every checkpoint handed out since startup. At the level
/// `shares`, it may lack the entries of the last `REUSE_MAX`, but none of an earlier start.
///
/// # Errors
/// As [`note`].
pub async fn recent_note(ctx: &LogContext) -> Result<(u64, String, u64), Refusal> {
    let age_max = match ctx.config.hsm.level {
        HsmLevel::Full => Duration::ZERO,
        HsmLevel::Shares => REUSE_MAX,
    };
    note_younger_than(ctx, age_max).await
}

async fn note_younger_than(ctx: &LogContext, age_max: Duration) -> Result<(u64, String, u64), Refusal> {
    let mut guard = ctx.checkpoints.last.lock().await;
    let loaded = match guard.take() {
        Some(last) => last,
        None => load(ctx)?,
    };
    // Put the state back before the next await, so that a caller that disconnects cannot reset the counter.
    let last = guard.insert(loaded);
    let outcome = match last.reusable_note(age_max, Instant::now()) {
        Some(note) => Ok(note),
        None => advance(last, ctx).await,
    };
    last.sequence += 1;
    outcome.map(|(size, note)| (size, note, last.sequence))
}

fn load(ctx: &LogContext) -> Result<CheckpointState, Refusal> {
    match ctx.store.checkpoint()? {
        None => Ok(CheckpointState::default()),
        Some(CheckpointRow { size, note, frontier }) => {
            let frontier = Frontier::from_bytes(&frontier).map_err(tampered("the checkpoint"))?;
            Ok(CheckpointState { frontier, note: Some((size, note)), ..CheckpointState::default() })
        }
    }
}

async fn advance(last: &mut CheckpointState, ctx: &LogContext) -> Result<(u64, String), Refusal> {
    let target = ctx.store.log_size()?;
    while last.frontier.size() < target {
        let leaves = ctx.store.log_entries(last.frontier.size(), READ_BATCH)?;
        if leaves.is_empty() {
            return Err(Reason::Tampered.into());
        }
        let hashes = leaves.iter().map(|leaf| leaf_hash(leaf)).collect();
        last.unsaved_hashes.extend(ctx.audit_log.tail().append(&mut last.frontier, hashes));
    }
    let size = last.frontier.size();
    if let Some((signed, note)) = &last.note
        && *signed == size
    {
        return Ok((*signed, note.clone()));
    }
    let checkpoint = Checkpoint::from_frontier(&ctx.boot.cluster, ctx.name(), &last.frontier);
    let signature = ctx.hsm.sign_identity(checkpoint.unsigned_note()).await.map_err(|e| reply::from_hsm_error(&e))?;
    let note = checkpoint.with_signature(&checkpoint.origin, &ctx.hsm.identity(), &signature);
    let mut writes = vec![Write::Checkpoint { size, note: note.clone(), frontier: last.frontier.to_bytes() }];
    writes.extend((!last.unsaved_hashes.is_empty()).then(|| Write::TreeHashes(last.unsaved_hashes.clone())));
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
    last.unsaved_hashes.clear();
    last.note = Some((size, note.clone()));
    last.signed_at = Some(Instant::now());
    Ok((size, note))
}
