//! Verifies and stores the results of requests that other nodes have completed.

use super::{administration, decisions, offload, result_in_row, verify_forwarded};
use crate::clock::now;
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::last_signed::SigningRole;
use crate::state::disk::commit;
use crate::state::hsm_keys::HsmKeyEntry;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::{NodeName, Reason, Refusal};
use tally_ports::store::WriteBatch;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::hsm_sign;
use tally_signer::member;
use tally_signer::request::complete;

/// Stores the result of a request that another node has completed, if it is valid.
///
/// # Errors
/// A [`Refusal`].
pub async fn store_result(ctx: &Arc<Pipeline>, peer: NodeName, request: v1::CompleteRequest) -> Result<(), Refusal> {
    let verified = verify_forwarded(ctx, request.intent, &IntentSender::Peer(peer.clone())).await?;
    offload(ctx, verified.intent(), store(ctx, &verified, peer, request.result)).await
}

async fn store(ctx: &Arc<Pipeline>, verified: &VerifiedIntent, peer: NodeName, result: Vec<u8>) -> Result<(), Refusal> {
    let origin = IntentSender::Peer(peer.clone());
    let intent = verified.intent();
    let _guard = ctx.inflight.take(&intent.tenant, intent.request_id).await;
    let row = ctx.store.request(&intent.tenant, &intent.request_id)?;
    let was_known = row.is_some();
    if result_in_row(ctx, verified, row)?.is_some() {
        return Ok(());
    }
    if intent.action_kind().is_administrative() {
        let done = complete(intent, administration::verify_result(ctx, verified, &peer, result).await?, now());
        let log_entries = vec![decisions::received_entry(ctx, verified, origin)];
        return commit(ctx, WriteBatch { writes: vec![decisions::reserve_id(verified), done], log_entries }).await;
    }
    if let Some(entry) = ctx.hsm_keys.get(&intent.key) {
        if entry.is_domain() {
            return store_card_result(ctx, verified, &peer, &entry, result).await;
        }
        return store_hsm_result(ctx, verified, origin, &entry, &result).await;
    }
    let key = ctx.keys.get(&intent.key).map(|entry| (entry.record, entry.state));
    let received = WriteBatch {
        writes: vec![decisions::reserve_id(verified)],
        log_entries: vec![decisions::received_entry(ctx, verified, origin)],
    };
    let batch = member::result_batch(received, verified, key, &result, ctx.bundle().roster(), &ctx.boot, now())?;
    commit(ctx, batch).await?;
    // A node that took part in a signature made from a presignature in one call receives the result here.
    let released = was_known && ctx.audit_log.store().has_released(&intent.tenant, &intent.request_id)?;
    ctx.record_signature(&intent.key, if released { SigningRole::Participant } else { SigningRole::Observer });
    Ok(())
}

/// Stores a signature made by another node's HSM, if it verifies.
///
/// # Errors
/// A [`Refusal`].
async fn store_hsm_result(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: IntentSender,
    entry: &HsmKeyEntry,
    result: &[u8],
) -> Result<(), Refusal> {
    let sign_request = hsm_sign::decode_hsm_sign_request(verified.clone(), &entry.record, entry.state())?;
    let completed = hsm_sign::verify_peer_result(sign_request, result)?;
    let entries = vec![decisions::received_entry(ctx, verified, origin)];
    commit(
        ctx,
        WriteBatch { writes: vec![decisions::reserve_id(verified), completed.write(now())], log_entries: entries },
    )
    .await?;
    ctx.record_signature(&entry.record.name, SigningRole::Observer);
    Ok(())
}

/// Stores the result that a token domain's home node reports. The request is then no longer pending approval here.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when the peer is not the domain's home node; `STORAGE`.
async fn store_card_result(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    peer: &NodeName,
    entry: &HsmKeyEntry,
    result: Vec<u8>,
) -> Result<(), Refusal> {
    let intent = verified.intent();
    if entry.record.home != *peer || entry.record.tenant != intent.tenant {
        return Err(Refusal::new(Reason::ProtocolViolation).with("round", "complete"));
    }
    let done = complete(intent, result, now());
    let entries = vec![decisions::received_entry(ctx, verified, IntentSender::Peer(peer.clone()))];
    commit(ctx, WriteBatch { writes: vec![decisions::reserve_id(verified), done], log_entries: entries })
        .await
        .map(|_| ())
}
