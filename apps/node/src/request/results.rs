//! Verifies and stores the results of requests that other nodes have completed.

use super::{aside, decisions, open, stored_result};
use crate::disk::commit;
use crate::node::hsm_keys::HsmHeld;
use crate::node::last_signed::Part;
use crate::node::{Node, now};
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::ports::store::{AttemptState, Step};
use tally_domain::{NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::Opened;
use tally_signer::hsm_sign;
use tally_signer::member;
use tally_signer::request::complete;

/// Stores the result of a request that another node has completed, if it is valid.
///
/// # Errors
/// A [`Refusal`].
pub async fn store_result(node: &Arc<Node>, peer: NodeName, request: v1::CompleteRequest) -> Result<(), Refusal> {
    let opened = open(node, request.intent, &Origin::Peer(peer.clone())).await?;
    aside(node, opened.intent(), store(node, &opened, peer, request.result)).await
}

async fn store(node: &Arc<Node>, opened: &Opened, peer: NodeName, result: Vec<u8>) -> Result<(), Refusal> {
    let origin = Origin::Peer(peer.clone());
    let intent = opened.intent();
    let _guard = node.inflight.take(&intent.tenant, intent.request_id).await;
    if stored_result(node, opened)?.is_some() {
        return Ok(());
    }
    if let Some(held) = node.hsm_keys.get(&intent.key) {
        if held.is_domain() {
            return of_cards(node, opened, &peer, &held, result).await;
        }
        return of_hsm(node, opened, origin, &held, &result).await;
    }
    let key = node.keys.get(&intent.key).map(|held| (held.record, held.state));
    let received =
        Step { writes: vec![decisions::reserve_id(opened)], leaves: vec![decisions::received(node, opened, origin)] };
    let step = member::result_step(received, opened, key, &result, node.bundle().roster(), &node.boot, now())?;
    commit(node, step).await?;
    // A node that took part in a single-call signature receives the result here.
    let attempts = node.store.attempts(&intent.tenant, &intent.request_id)?;
    let released = attempts.last().is_some_and(|row| matches!(row.state, AttemptState::Released { .. }));
    node.note_signed(&intent.key, if released { Part::Took } else { Part::Heard });
    Ok(())
}

/// Stores a signature made by another node's HSM, if it verifies.
///
/// # Errors
/// A [`Refusal`].
async fn of_hsm(
    node: &Arc<Node>,
    opened: &Opened,
    origin: Origin,
    held: &HsmHeld,
    result: &[u8],
) -> Result<(), Refusal> {
    let subject = hsm_sign::subject(opened.clone(), &held.record, held.state())?;
    let completed = hsm_sign::check_others(subject, result)?;
    let leaves = vec![decisions::received(node, opened, origin)];
    commit(node, Step { writes: vec![decisions::reserve_id(opened), completed.write(now())], leaves }).await?;
    node.note_signed(&held.record.name, Part::Heard);
    Ok(())
}

/// Stores the result that a token domain's home node reports. The request is then no longer pending approval here.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when the peer is not the domain's home node; `STORAGE`.
async fn of_cards(
    node: &Arc<Node>,
    opened: &Opened,
    peer: &NodeName,
    held: &HsmHeld,
    result: Vec<u8>,
) -> Result<(), Refusal> {
    let intent = opened.intent();
    if held.record.home != *peer || held.record.tenant != intent.tenant {
        return Err(Refusal::new(Reason::ProtocolViolation).with("round", "complete"));
    }
    let done = complete(intent, result, now());
    let leaves = vec![decisions::received(node, opened, Origin::Peer(peer.clone()))];
    commit(node, Step { writes: vec![decisions::reserve_id(opened), done], leaves }).await.map(|_| ())
}
