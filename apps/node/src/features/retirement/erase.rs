//! Erases this node's material of a key whose destruction is certified: the share and its sealing key, or the HSM key.
//! Every step is idempotent, and the key counts as destroyed only after the last one, so a crash leaves nothing behind.

use crate::features::retirement::RetirementContext;
use crate::features::retirement::gossip::own_record;
use crate::features::shares::cleanup;
use crate::net::wire::{self, reply};
use crate::state::disk::commit;
use crate::state::old_state;
use crate::state::retirements::RetiredKey;
use crate::telemetry::causes::tampered;
use crate::timings::{Task, timings};
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::key::KeyRecord;
use tally_domain::key::end::{RetirementState, RetirementVote, key_digest};
use tally_domain::{HsmKeyRecord, KeyName, Reason, Refusal};
use tally_ports::hsm::{HsmError, SealingKeyId};
use tally_ports::store::{RetirementWrite, Write, WriteBatch};
use tally_proto::v1;

/// Finishes certified destructions, until the runtime ends.
pub async fn maintain(ctx: Arc<RetirementContext>) {
    loop {
        let mut pause = timings().erase;
        let may_destroy = old_state::time_for_destruction(&ctx).is_some();
        for retired in ctx.retirements.all().into_iter().filter(|_| may_destroy) {
            if let Err(refusal) = erase(&ctx, &retired.vote.key).await
                && refusal.reason != Reason::Frozen
            {
                tracing::warn!(key = %retired.vote.key, %refusal, "a key that is to be destroyed is not erased yet");
                pause = timings().erase_retry;
            }
        }
        ctx.metrics.count_round(Task::Erase);
        tokio::time::sleep(pause).await;
    }
}

/// Erases this node's material of a key, if the destruction is certified and not yet complete.
///
/// # Errors
/// `FROZEN`, `HSM`, `STORAGE`; `KEY_EXISTS` when the name belongs to a different key on this node; `KEY_NOT_FOUND`
/// while no node supplies the key's record.
pub async fn erase(ctx: &RetirementContext, key: &KeyName) -> Result<(), Refusal> {
    let pending_destruction =
        || ctx.retirements.get(key).filter(|retired| retired.state == RetirementState::Destroying);
    if pending_destruction().is_none() {
        return Ok(());
    }
    let _erasing = ctx.erase_lock.lock().await;
    let Some(retired) = pending_destruction() else { return Ok(()) };
    // Verify the quorum certificate again. It may come from disk, and editing a row must not be enough to destroy a
    // key.
    let vote = ctx
        .bundle()
        .roster()
        .verify_with_history(|past_roster| retired.certificate.verify(past_roster))
        .map_err(tampered("a retirement"))?;
    let record = match own_record(ctx, &vote)? {
        Some(record) => record,
        None => fetch_record(ctx, &vote).await.ok_or(Reason::KeyNotFound)?,
    };
    let batch =
        |write, entries| WriteBatch { writes: vec![Write::Retirement(key.clone(), write)], log_entries: entries };
    // The store rejects this write during a freeze, which also protects the key in the HSM.
    commit(ctx, batch(RetirementWrite::EraseShare, Vec::new())).await?;
    destroy_in_hsm(ctx, &record).await?;
    cleanup::erase_old(&ctx.shares, key).await?;
    let store = ctx.vault_store.clone();
    tokio::task::spawn_blocking(move || store.purge_wal()).await.map_err(|_| Reason::Bug)??;
    commit(ctx, batch(RetirementWrite::Erased, vec![ctx.log_entry(EventBody::KeyErased { key: key.clone() })])).await?;
    tracing::warn!(%key, "this node has erased its material of the key");
    ctx.retirements.put(RetiredKey { state: RetirementState::Destroyed, ..RetiredKey::clone(&retired) });
    Ok(())
}

/// Fetches the key's record from any peer and checks it against the certified digest. A node restored from an older
/// database has no record, although its HSM may still hold the key.
async fn fetch_record(ctx: &RetirementContext, vote: &RetirementVote) -> Option<Vec<u8>> {
    for peer in ctx.peers.by_reachability() {
        let request = v1::FetchKeyRequest { name: vote.key.to_string() };
        let response = ctx.peers.call_with_probe(&peer, |mut p| async move { p.fetch_key(request).await }).await;
        let signed =
            response.ok().and_then(|mut response| wire::signed_message_from_proto(response.certificate.pop()?).signed);
        if let Some(signed) = signed.filter(|signed| key_digest(&signed.payload) == vote.record) {
            return Some(signed.payload);
        }
    }
    None
}

/// Destroys the key's objects in the HSM, unless the record shows that this HSM has none.
async fn destroy_in_hsm(ctx: &RetirementContext, record: &[u8]) -> Result<(), Refusal> {
    let outcome = match (KeyRecord::from_bytes(record), HsmKeyRecord::from_bytes(record)) {
        // Without its sealing key, the share cannot be decrypted from any copy of the database.
        (Ok(key), _) if key.participants.contains(ctx.name()) => {
            ctx.hsm.destroy_sealing_key(SealingKeyId::derive(&key.name, key.epoch, &key.request_id)).await
        }
        (_, Ok(key)) if key.home == *ctx.name() => {
            ctx.hsm.destroy_signing_key(key.object(), key.public_key().ok_or(Reason::Tampered)?.scheme()).await
        }
        (Ok(_), _) | (_, Ok(_)) => Ok(()),
        (Err(_), Err(_)) => return Err(Reason::Tampered.into()),
    };
    match outcome {
        Ok(()) | Err(HsmError::KeyNotFound { .. }) => Ok(()),
        Err(error) => Err(reply::from_hsm_error(&error)),
    }
}
