//! Returns each node's latest signatures to it, so that it can detect that it was restored from an older copy. Also
//! exchanges operators' acceptances of such nodes.

use super::{fence, head};
use crate::disk::commit;
use crate::log;
use crate::node::Node;
use crate::node::fences;
use crate::wire;
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::ports::store::Step;
use tally_domain::restored::Acceptance;
use tally_domain::{Digest, NodeName, Refusal};
use tally_proto::v1;
use tally_signer::fence::{CurrentState, VerifiedSignatures, find_lost_state};

/// Returns the peer's latest signatures that this node holds, to be sent back to the peer.
///
/// # Errors
/// `STORAGE`.
pub fn signatures_for(node: &Node, peer: &NodeName) -> Result<v1::SignedByNode, Refusal> {
    let size = head(node, peer)?.map_or(0, |head| head.size);
    Ok(node.fences.with_peer(peer, |known| {
        known.given = Some(fences::digest(&known.kept.signed));
        wire::signed_out(&known.kept.signed, size)
    }))
}

/// Checks that this node still has all state covered by its own signatures, which a peer has sent back. Only those
/// signatures count, so a peer cannot stop a node with an unproven claim.
///
/// # Errors
/// `STORAGE`, `TAMPERED`: the log cannot be read.
pub async fn check_own_signatures(node: &Node, peer: &NodeName, signed: v1::SignedByNode) -> Result<(), Refusal> {
    let (size, signed) = (signed.size, wire::signed_in(signed));
    let opened = signed.open(node.name(), node.bundle().roster());
    let own_size = node.store.log_size()?;
    let leaf = opened.leaf.as_ref().map(|(_, leaf)| log::proof::leaf(node, leaf.index)).transpose()?.flatten();
    let mut own = CurrentState { start: node.boot.start(), size: own_size, leaf, root: None };
    // Compare the incarnations and the last entry first, which is cheap. Computing the root reads part of the log.
    let mut lacks = find_lost_state(&VerifiedSignatures { log: None, ..opened.clone() }, &own);
    if let (None, Some(log)) = (lacks, &opened.log) {
        if log.size <= own_size {
            own.root = Some(log::proof::root(node, log.size).await?);
        }
        lacks = find_lost_state(&opened, &own);
    }
    match lacks {
        Some(lack) => {
            if node.fences.with_peer(peer, |known| known.lacks.is_none()) {
                tracing::error!(peer = %peer, %lack, "a peer holds this node's signature over state that this node has lost");
            }
            node.fences.found_ahead(peer, &signed);
        }
        None => node.fences.with_peer(peer, |known| {
            (known.lacks, known.kept.ahead, known.has_seen) = (None, false, size);
        }),
    }
    Ok(())
}

/// Fences a peer that reports lacking state covered by the signatures that were sent back to it.
///
/// # Errors
/// `STORAGE`.
pub async fn fence_if_lacking(node: &Node, peer: &NodeName, lacks: &[u8]) -> Result<(), Refusal> {
    let given = node.fences.with_peer(peer, |known| known.given);
    let is_fenced = head(node, peer)?.is_some_and(|head| head.fenced);
    if is_fenced || given.is_none() || Digest::from_slice(lacks) != given {
        return Ok(());
    }
    fence(node, peer, "it has lost state that it had signed").await?;
    node.peers.note(peer, |seen| seen.fenced = true);
    Ok(())
}

/// The acceptance of a peer by this node's operator, to be sent until the peer has it in its log.
pub fn acceptance(node: &Node, peer: &NodeName) -> Option<v1::Statement> {
    let accepted = node.fences.with_peer(peer, |known| known.kept.accepted.clone());
    let accepted = Acceptance::from_bytes(&accepted).ok()?;
    Some(wire::statement_out(&accepted.sign(node.boot.key(), node.boot.cert())))
}

/// Forgets an acceptance that the peer has in its log by now.
pub fn forget_acceptance(node: &Node, peer: &NodeName, digest: &[u8]) {
    node.fences.with_peer(peer, |known| {
        if !known.kept.accepted.is_empty() && Digest::from_slice(digest) == Some(Digest::of(&known.kept.accepted)) {
            known.kept.accepted.clear();
        }
    });
}

/// Logs that a peer's operator has accepted this node.
///
/// # Errors
/// `STORAGE`.
pub async fn log_acceptance(node: &Arc<Node>, peer: &NodeName, said: Option<v1::Statement>) -> Result<(), Refusal> {
    let Some(statement) = said.map(wire::statement_in) else { return Ok(()) };
    let opened = Acceptance::open(&statement, node.bundle().roster());
    let Some((_, acceptance)) = opened.ok().filter(|(by, what)| by == peer && what.node == *node.name()) else {
        tracing::warn!(peer = %peer, "the peer's signed acceptance of this node fails verification");
        return Ok(());
    };
    let digest = Digest::of(&acceptance.to_bytes()).0.to_vec();
    let is_new = node.fences.with_peer(peer, |known| {
        let is_new = known.kept.heard != digest;
        if is_new {
            (known.kept.heard, known.kept.ahead, known.kept.agrees) = (digest, false, true);
        }
        is_new
    });
    if !is_new {
        return Ok(());
    }
    tracing::info!(peer = %peer, "the peer's operator has accepted this node as it is");
    let leaves = vec![node.leaf(What::Accepted { statement })];
    let written = commit(node, Step { writes: Vec::new(), leaves }).await;
    // If logging failed, the peer sends the acceptance again with the next heartbeat.
    written.map(drop).inspect_err(|_| node.fences.with_peer(peer, |known| known.kept.heard.clear()))
}
