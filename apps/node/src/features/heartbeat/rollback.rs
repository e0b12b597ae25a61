//! Returns each node's latest signatures to it, so that it can detect that it was restored from an older copy. Also
//! exchanges operators' acceptances of such nodes.
//!
//! An acceptance records that an operator has run `tallyd --accept-restore` for a restored peer, which ends the fencing
//! of that peer.

use super::{fence, peer_head};
use crate::features::heartbeat::HeartbeatContext;
use crate::features::log;
use crate::net::wire;
use crate::state::disk::commit;
use crate::state::fences;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::restored::Acceptance;
use tally_domain::{Digest, NodeName, Refusal};
use tally_ports::store::WriteBatch;
use tally_proto::v1;
use tally_signer::fence::{CurrentState, VerifiedSignatures, find_lost_state};

/// Returns the peer's latest signatures that this node holds, to be sent back to the peer.
///
/// # Errors
/// `STORAGE`.
pub fn signatures_for(ctx: &HeartbeatContext, peer: &NodeName) -> Result<v1::SignedByNode, Refusal> {
    let size = peer_head(ctx, peer)?.map_or(0, |head| head.size);
    Ok(ctx.fences.with_peer(peer, |state| {
        state.echoed_digest = Some(fences::digest(&state.record.signed));
        wire::signed_to_proto(&state.record.signed, size)
    }))
}

/// Checks that this node still has all state covered by its own signatures, which a peer has sent back. Only those
/// signatures count, so a peer cannot stop a node with an unproven claim.
///
/// # Errors
/// `STORAGE`, `TAMPERED`: the log cannot be read.
pub async fn check_own_signatures(
    ctx: &HeartbeatContext,
    peer: &NodeName,
    signed: v1::SignedByNode,
) -> Result<(), Refusal> {
    let (size, signed) = (signed.size, wire::signed_from_proto(signed));
    let verified = signed.verify(ctx.name(), ctx.bundle().roster());
    let own_size = ctx.store.log_size()?;
    let entry =
        verified.entry.as_ref().map(|(_, entry)| log::proof::leaf(&ctx.log, entry.index)).transpose()?.flatten();
    let mut current_state = CurrentState { start: ctx.boot.start(), size: own_size, entry, root: None };
    // Compare the incarnations and the last entry first, which is cheap. Computing the root reads part of the log.
    let mut lost_state = find_lost_state(&VerifiedSignatures { log: None, ..verified.clone() }, &current_state);
    if let (None, Some(log)) = (lost_state, &verified.log) {
        if log.size <= own_size {
            current_state.root = Some(log::proof::root(&ctx.log, log.size).await?);
        }
        lost_state = find_lost_state(&verified, &current_state);
    }
    match lost_state {
        Some(loss) => {
            if ctx.fences.with_peer(peer, |state| state.lost_state.is_none()) {
                tracing::error!(peer = %peer, lack = %loss, "a peer holds this node's signature over state that this node has lost");
            }
            ctx.fences.note_restore(peer, crate::clock::now());
            ctx.fences.record_rollback(peer, &signed);
        }
        None => ctx.fences.with_peer(peer, |state| {
            (state.lost_state, state.record.has_seen_lost_state, state.seen_entries) = (None, false, size);
        }),
    }
    Ok(())
}

/// Fences a peer that reports lacking state covered by the signatures that were sent back to it.
///
/// # Errors
/// `STORAGE`.
pub async fn fence_if_rolled_back(ctx: &HeartbeatContext, peer: &NodeName, lost_state: &[u8]) -> Result<(), Refusal> {
    let echoed = ctx.fences.with_peer(peer, |state| state.echoed_digest);
    let is_fenced = peer_head(ctx, peer)?.is_some_and(|head| head.fenced);
    if is_fenced || echoed.is_none() || Digest::from_slice(lost_state) != echoed {
        return Ok(());
    }
    fence(ctx, peer, "it has lost state that it had signed").await?;
    ctx.peers.update_status(peer, |status| status.fenced = true);
    Ok(())
}

/// The acceptance of a peer by this node's operator, to be sent until the peer has it in its log.
pub fn acceptance(ctx: &HeartbeatContext, peer: &NodeName) -> Option<v1::Statement> {
    let accepted = ctx.fences.with_peer(peer, |state| state.record.pending_acceptance.clone());
    let accepted = Acceptance::from_bytes(&accepted).ok()?;
    Some(wire::signed_message_to_proto(&accepted.sign(ctx.boot.key(), ctx.boot.cert())))
}

/// Forgets an acceptance that the peer has in its log by now.
pub fn forget_acceptance(ctx: &HeartbeatContext, peer: &NodeName, digest: &[u8]) {
    ctx.fences.with_peer(peer, |state| {
        if !state.record.pending_acceptance.is_empty()
            && Digest::from_slice(digest) == Some(Digest::of(&state.record.pending_acceptance))
        {
            state.record.pending_acceptance.clear();
        }
    });
}

/// Logs that a peer's operator has accepted this node.
///
/// # Errors
/// `STORAGE`.
pub async fn log_acceptance(
    ctx: &Arc<HeartbeatContext>,
    peer: &NodeName,
    message: Option<v1::Statement>,
) -> Result<(), Refusal> {
    let Some(signed_acceptance) = message.map(wire::signed_message_from_proto) else { return Ok(()) };
    let verified = Acceptance::verify(&signed_acceptance, ctx.bundle().roster());
    let Some((_, acceptance)) =
        verified.ok().filter(|(signer, accepted)| signer == peer && accepted.node == *ctx.name())
    else {
        tracing::warn!(peer = %peer, "the peer's signed acceptance of this node fails verification");
        return Ok(());
    };
    let digest = Digest::of(&acceptance.to_bytes()).0.to_vec();
    // A node that is accepted before it starts never sees the evidence of its restore.
    if ctx.fences.with_peer(peer, |state| state.record.received_acceptance != digest) {
        ctx.fences.note_restore(peer, crate::clock::now());
    }
    let is_new = ctx.fences.with_peer(peer, |state| {
        let is_new = state.record.received_acceptance != digest;
        if is_new {
            (state.record.received_acceptance, state.record.has_seen_lost_state, state.record.has_accepted) =
                (digest, false, true);
        }
        is_new
    });
    if !is_new {
        return Ok(());
    }
    tracing::info!(peer = %peer, "the peer's operator has accepted this node as it is");
    let entries = vec![ctx.log_entry(EventBody::RestoreAccepted { message: signed_acceptance })];
    let commit_result = commit(ctx, WriteBatch { writes: Vec::new(), log_entries: entries }).await;
    // If logging failed, the peer sends the acceptance again with the next heartbeat.
    commit_result
        .map(drop)
        .inspect_err(|_| ctx.fences.with_peer(peer, |state| state.record.received_acceptance.clear()))
}
