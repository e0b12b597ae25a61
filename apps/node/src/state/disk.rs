//! The only path for writing to the store. Every write batch passes through here, so that metrics, caches and
//! fault injection see all of them.

pub mod failpoint;
pub mod restore_notes;
pub(super) mod scheduler;

use crate::state::buckets::BatchReservations;
use crate::state::replicas::{ForwardToOwner, Replication};
use crate::state::{Core, old_state};
use crate::telemetry::causes::log_cause;
use crate::telemetry::metrics::names;
use failpoint::{Failpoint, Moment};
use std::time::Instant;
use tally_domain::reservation::ISSUED_AT_TOLERANCE_MS;
use tally_domain::{ExactReason, Reason, Refusal};
use tally_ports::store::tokens::VaultWrite;
use tally_ports::store::{Store, StoreError, Write, WriteBatch};

/// The space that copies from peers leave free, or a tenth of a smaller disk. It holds 100,000 signatures.
const RESERVED_BYTES: u64 = 1 << 30;

/// How far a reservation's time may be ahead of every peer's clock. It is the voters' tolerance, and as much again for
/// a delayed heartbeat. The pruning of a limit bucket allows for this error.
const RESERVATION_AHEAD_MAX_MS: u64 = 2 * ISSUED_AT_TOLERANCE_MS;

/// The free space of the data disk that data from peers may take, if this node cannot verify it.
///
/// # Errors
/// `STORAGE`.
pub fn spare_bytes(ctx: &Core) -> Result<u64, Refusal> {
    let stats = crate::blocking::run(|| rustix::fs::statvfs(&ctx.config.data_dir))
        .inspect_err(|error| log_cause("cannot measure the free space of the data disk", error))
        .map_err(|_| Reason::Storage)?;
    let [free, total] = [stats.f_bavail, stats.f_blocks].map(|blocks| blocks.saturating_mul(stats.f_frsize));
    // Some file systems report no size at all.
    Ok(if total == 0 { u64::MAX } else { free.saturating_sub(RESERVED_BYTES.min(total / 10)) })
}

/// The reason a write batch was not committed.
#[derive(Debug)]
pub enum CommitError {
    /// The batch contains a vote, a limit reservation or the release of a partial signature, but this node was restored
    /// from an older copy and may have lost earlier ones.
    Recovering,
    /// The batch contains a limit reservation whose time no peer's clock has reached. No peer would vote for it, and it
    /// would prune reservations that still count, which blocks the bucket until that time.
    ClockAhead,
    /// The batch uses or changes a token domain, but the store is older than its backup, or may be.
    StoreOutdated,
    /// This replica is a follower, and the owner did not confirm the batch.
    NotConfirmedByOwner,
    /// The store rejected the batch.
    Store(StoreError),
}

impl From<CommitError> for Refusal {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Recovering => Reason::Recovering.into(),
            CommitError::ClockAhead => {
                Self::new(Reason::ClockSkew).with("detail", "this node's clock is ahead of the clocks of all its peers")
            }
            CommitError::StoreOutdated => ExactReason::STORE_OUTDATED.into(),
            CommitError::NotConfirmedByOwner => ForwardToOwner.into(),
            CommitError::Store(error) => {
                let refusal = Self::from(error.clone());
                match refusal.reason {
                    Reason::Storage | Reason::Tampered => tracing::error!(%error, "cannot write to the store"),
                    Reason::Bug => tracing::error!(%error, "a write batch is inconsistent with the store's state"),
                    _ => {}
                }
                refusal
            }
        }
    }
}

/// Commits a write batch durably.
///
/// # Errors
/// An error for the caller. The details for the operator are in this node's own log.
pub async fn commit(ctx: &Core, batch: WriteBatch) -> Result<(), Refusal> {
    Ok(write(ctx, batch).await?)
}

/// Like [`commit`], with the precise error, for a caller that can resolve a conflict.
///
/// # Errors
/// [`CommitError`].
pub async fn write(ctx: &Core, mut batch: WriteBatch) -> Result<(), CommitError> {
    if let Replication::Follower { owner, revision } = &ctx.replication {
        return if owner.commit(&batch, *revision).await { Ok(()) } else { Err(CommitError::NotConfirmedByOwner) };
    }
    let failpoint = Failpoint::for_batch(&batch);
    failpoint.pause(Moment::Before).await;
    failpoint.crash_if_set(Moment::Before);
    failpoint.check_disk_space().map_err(CommitError::Store)?;
    // Stops sessions that were already open when this node found that it was restored from an older copy.
    let is_binding =
        |write: &Write| matches!(write, Write::Vote { .. } | Write::ReserveBudget { .. } | Write::Release { .. });
    if batch.writes.iter().any(is_binding) && ctx.check_not_fenced().is_err() {
        return Err(CommitError::Recovering);
    }
    // Likewise for streams of cards that were open when it found a newer backup.
    let is_of_domain = |write: &Write| matches!(write, Write::Vault(write) if !matches!(write, VaultWrite::Backup(_)));
    if batch.writes.iter().any(is_of_domain) && old_state::check_serves(ctx).is_err() {
        return Err(CommitError::StoreOutdated);
    }
    if batch.writes.iter().any(|write| is_ahead_of_peers(ctx, write)) {
        return Err(CommitError::ClockAhead);
    }
    let cache_update = ctx.buckets.begin_write(BatchReservations::from_batch(&batch));
    let begin = Instant::now();
    let (queued, saved_peers) = ctx.fences.with_unsaved(|writes| {
        batch.writes.extend(writes);
        ctx.store.commit(batch)
    });
    let outcome = queued.await;
    cache_update.finish(outcome.is_ok());
    outcome.inspect_err(|_| ctx.fences.mark_unsaved(&saved_peers)).map_err(CommitError::Store)?;
    ctx.metrics.observe(&names::COMMIT_SECONDS, &[], begin.elapsed());
    failpoint.pause(Moment::After).await;
    failpoint.crash_if_set(Moment::After);
    Ok(())
}

fn is_ahead_of_peers(ctx: &Core, write: &Write) -> bool {
    let Write::ReserveBudget { reservations, .. } = write else { return false };
    ctx.peers.latest_time().is_some_and(|time| time.plus(RESERVATION_AHEAD_MAX_MS) < reservations.issued_at())
}

/// Commits a write batch, bypassing the node's metrics and caches. Used during startup, for lease renewal, and for
/// operator changes to a stopped node.
///
/// # Errors
/// [`StoreError`].
pub async fn commit_direct(store: &dyn Store, batch: WriteBatch) -> Result<(), StoreError> {
    let failpoint = Failpoint::for_batch(&batch);
    failpoint.crash_if_set(Moment::Before);
    store.commit(batch).await?;
    failpoint.crash_if_set(Moment::After);
    Ok(())
}
