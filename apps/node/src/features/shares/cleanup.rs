//! Background work on key epochs: catches up with peers, discards the shares of an abandoned change, destroys old
//! sealing keys and copies request IDs. Outstanding work is read from the store, so it survives a restart.

use super::{repair, request_ids};
use crate::features::shares::{SharesContext, epochs};
use crate::net::wire::reply;
use crate::state::disk::commit;
use crate::state::old_state;
use crate::timings::{Task, timings};
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::EventBody;
use tally_domain::key::KeyRecord;
use tally_domain::{Epoch, KeyName, Quorum, Refusal};
use tally_ports::hsm::{HsmError, SealingKeyId};
use tally_ports::store::{EpochRow, EpochState, EpochWrite, UNTIL_COPIED, Write, WriteBatch};
use tokio::task::JoinHandle;

/// How often the node looks for keys with outstanding work. It is short because, until a reshared key's used request
/// IDs are copied from its former holders, each signature takes one more round trip.
const TICK: Duration = Duration::from_millis(250);

/// Runs until the runtime ends.
pub async fn maintain(ctx: Arc<SharesContext>) {
    ctx.keys.all().iter().for_each(|entry| ctx.epochs.schedule(&entry.record.name, Duration::ZERO, None));
    let mut copy_task = None;
    loop {
        for (key, reported_epoch) in ctx.epochs.take_due() {
            let outcome = process_key(&ctx, &key, reported_epoch, &mut copy_task).await;
            if !outcome
                .inspect_err(|refusal| tracing::warn!(%key, %refusal, "an old share is not erased yet"))
                .unwrap_or(false)
            {
                ctx.epochs.schedule(&key, timings().epochs_retry, reported_epoch);
            }
        }
        ctx.metrics.count_round(Task::Epochs);
        tokio::time::sleep(TICK).await;
    }
}

/// Does a key's outstanding work and returns whether all of it is done. Copying request IDs can take minutes, so it
/// runs in a separate task, for one key at a time.
async fn process_key(
    ctx: &Arc<SharesContext>,
    key: &KeyName,
    reported_epoch: Option<Epoch>,
    copy_task: &mut Option<JoinHandle<()>>,
) -> Result<bool, Refusal> {
    let is_behind = || ctx.keys.get(key).map(|entry| entry.record.epoch) < reported_epoch;
    if is_behind() {
        epochs::catch_up(ctx, ctx.peers.by_reachability(), key).await;
    }
    let mut is_done = !is_behind();
    let agreed = old_state::time_for_destruction(ctx);
    for EpochRow { record, state } in ctx.store.key_epochs(key)? {
        match state {
            EpochState::Prepared { request, expires_at, .. } => {
                is_done = false;
                let Some(agreed) = agreed else { continue };
                if expires_at < agreed || ctx.store.cancellation(&record.tenant, &request)?.is_some() {
                    // A restored node may have lost its vote for this share, so check with a quorum before discarding
                    // it.
                    let peers_in_sync = epochs::catch_up(ctx, ctx.peers.by_reachability(), key).await;
                    if peers_in_sync + 1 >= Quorum::for_roster(ctx.bundle().roster()).votes() {
                        commit(ctx, epoch_batch(record, EpochWrite::Discard, Vec::new())).await?;
                    }
                }
            }
            EpochState::Replaced { query_until: Some(UNTIL_COPIED), .. } => {
                is_done = false;
                if copy_task.as_ref().is_none_or(JoinHandle::is_finished) {
                    *copy_task = Some(tokio::spawn(request_ids::copy(ctx.clone(), record)));
                }
            }
            _ => {}
        }
    }
    if agreed.is_none() {
        return Ok(false);
    }
    erase_old(ctx, key).await.map(|()| is_done)
}

/// Destroys the sealing keys of replaced and discarded shares, so that they cannot be decrypted from any copy of the
/// database.
///
/// # Errors
/// `HSM`, `STORAGE`.
pub async fn erase_old(ctx: &SharesContext, key: &KeyName) -> Result<(), Refusal> {
    let is_old =
        |row: &EpochRow| matches!(row.state, EpochState::Discarded | EpochState::Replaced { erased: false, .. });
    if !ctx.store.key_epochs(key)?.iter().any(is_old) {
        return Ok(());
    }
    let _lock = ctx.epochs.key_lock(key).lock_owned().await;
    for EpochRow { record, state } in ctx.store.key_epochs(key)?.into_iter().filter(is_old) {
        match ctx.hsm.destroy_sealing_key(SealingKeyId::derive(key, record.epoch, &record.request_id)).await {
            Ok(()) | Err(HsmError::KeyNotFound { .. }) => {}
            Err(error) => return Err(reply::from_hsm_error(&error)),
        }
        // An operator's consent is for one repair.
        for holder in record.participants.iter().filter(|_| state != EpochState::Discarded) {
            if let Err(error) = repair::withdraw_repair(&ctx.config, Some(key), holder) {
                tracing::warn!(%key, "cannot remove a used repair consent, so it remains valid until it expires: {error:#}");
            }
        }
        let entries = vec![ctx.log_entry(EventBody::EpochErased { record: record.to_bytes() })];
        commit(ctx, epoch_batch(record, EpochWrite::Erased, entries)).await?;
    }
    Ok(())
}

pub(super) fn epoch_batch(record: KeyRecord, write: EpochWrite, entries: Vec<Vec<u8>>) -> WriteBatch {
    WriteBatch { writes: vec![Write::Epoch(Box::new(record), write)], log_entries: entries }
}
