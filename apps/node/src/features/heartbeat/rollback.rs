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
use std::mem::replace;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::restored::{Acceptance, LastLogEntry};
use tally_domain::{Digest, NodeName, Refusal};
use tally_ports::store::WriteBatch;
use tally_proto::v1;
use tally_signer::fence::{CurrentState, LostState, SignedState, VerifiedSignatures, find_lost_state};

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
pub fn check_own_signatures(ctx: &HeartbeatContext, peer: &NodeName, signed: v1::SignedByNode) -> Result<(), Refusal> {
    let size = signed.size;
    let signed = wire::signed_from_proto(signed);
    let comparison = compare(ctx, peer, &signed)?;
    let is_deferred = matches!(comparison, Comparison::Deferred);
    let was_deferred = ctx.fences.with_peer(peer, |state| {
        let count = if is_deferred { state.deferred_heartbeats + 1 } else { 0 };
        replace(&mut state.deferred_heartbeats, count) > 0
    });
    match (was_deferred, is_deferred) {
        (false, true) => tracing::warn!(peer = %peer, "the rollback check with the peer waits for the archive"),
        (true, false) => tracing::info!(peer = %peer, "the deferred rollback check with the peer has finished"),
        _ => {}
    }
    match comparison {
        Comparison::Lost(loss) => {
            let is_new = ctx.fences.with_peer(peer, |state| state.lost_state.is_none());
            ctx.fences.note_restore(peer, crate::clock::now());
            ctx.fences.record_rollback(peer, &signed);
            if is_new {
                tracing::error!(peer = %peer, lack = %loss, "a peer holds this node's signature over state that this node has lost");
                // Any batch stores the verdict. A fenced node may write no other, and after a restart it may lack the
                // archive to reach the verdict again.
                let core = ctx.core.clone();
                tokio::spawn(
                    async move { commit(&core, WriteBatch { writes: Vec::new(), log_entries: Vec::new() }).await },
                );
            }
        }
        Comparison::Intact => {
            let had_seen_lost_state = ctx.fences.with_peer(peer, |state| {
                state.lost_state = None;
                state.seen_entries = size;
                replace(&mut state.record.has_seen_lost_state, false)
            });
            // The peer's heartbeat can end the fence before its acceptance arrives. Until now, requests were missed.
            if had_seen_lost_state {
                ctx.fences.note_restore(peer, crate::clock::now());
            }
        }
        // The last verdict stands, so an unreadable archive neither stops this node nor lets it resume.
        Comparison::Deferred => ctx.fences.with_peer(peer, |state| state.seen_entries = size),
    }
    Ok(())
}

/// How this node's state compares with what it has signed.
enum Comparison {
    Intact,
    Lost(LostState),
    /// Nothing in the store is lost, but a signature covers a position that only the archive has.
    Deferred,
}

fn compare(ctx: &HeartbeatContext, peer: &NodeName, signed: &SignedState) -> Result<Comparison, Refusal> {
    let bundle = ctx.bundle();
    let VerifiedSignatures { log, entry, starts } = signed.verify(ctx.name(), bundle.roster());
    let current = CurrentState { start: ctx.boot.start(), size: ctx.store.log_size()?, entry: None, root: None };
    let root = match &log {
        Some(log) if log.size <= current.size => ctx.audit_log.root_without_waiting(log.size)?,
        _ => None,
    };
    let mut is_deferred = root.is_none() && log.as_ref().is_some_and(|log| log.size <= current.size);
    let log = log.filter(|_| !is_deferred);
    let (has_lost_state, unchecked) = ctx.fences.with_peer(peer, |state| {
        // The peer forgets this node's entries when its operator accepts a restore.
        state.record.unchecked_entry.take_if(|_| signed.entry.is_none());
        (state.record.has_seen_lost_state, state.record.unchecked_entry.clone())
    });
    // A peer that rarely signs with this node holds a very old entry. That entry was checked before the peer obtained
    // a later checkpoint, so it need not come from the archive for every heartbeat.
    let settled = match &log {
        Some(log) if !has_lost_state => log.size.min(ctx.audit_log.first_stored()?),
        _ => 0,
    };
    let latest = signed.entry.clone().zip(entry).filter(|(_, (_, entry))| entry.index >= settled);
    let earlier = unchecked
        .and_then(|message| LastLogEntry::verify(&message, bundle.roster()).ok().map(|entry| (message, entry)));
    if let Some(loss) = find_lost_state(&VerifiedSignatures { starts, ..Default::default() }, &current) {
        return Ok(Comparison::Lost(loss));
    }
    for (message, (cert, entry)) in earlier.into_iter().chain(latest) {
        let is_in_log = entry.index < current.size;
        let hash = if is_in_log { ctx.audit_log.leaf_hash_without_waiting(entry.index)? } else { None };
        if is_in_log && hash.is_none() {
            is_deferred = true;
            ctx.fences.with_peer(peer, |state| _ = state.record.unchecked_entry.get_or_insert(message));
            continue;
        }
        let only_entry = VerifiedSignatures { entry: Some((cert, entry)), ..Default::default() };
        if let Some(loss) = find_lost_state(&only_entry, &CurrentState { entry: hash, ..current }) {
            return Ok(Comparison::Lost(loss));
        }
        ctx.fences.with_peer(peer, |state| state.record.unchecked_entry.take_if(|kept| *kept == message));
    }
    Ok(match find_lost_state(&VerifiedSignatures { log, ..Default::default() }, &CurrentState { root, ..current }) {
        Some(loss) => Comparison::Lost(loss),
        None if is_deferred => Comparison::Deferred,
        None => Comparison::Intact,
    })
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
            state.record.received_acceptance = digest;
            state.record.has_seen_lost_state = false;
            state.record.has_accepted = true;
            state.record.unchecked_entry = None;
        }
        is_new
    });
    if !is_new {
        return Ok(());
    }
    tracing::info!(peer = %peer, "the peer's operator has accepted this node as it is");
    let entry = ctx.log_entry(EventBody::RestoreAccepted { message: signed_acceptance });
    let commit_result = log::public::log_accepted_restore(&ctx.log, entry).await;
    // If logging failed, the peer sends the acceptance again with the next heartbeat.
    commit_result.inspect_err(|_| ctx.fences.with_peer(peer, |state| state.record.received_acceptance.clear()))
}
