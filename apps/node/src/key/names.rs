//! Registers the names of HSM keys across the cluster. The home node announces the name. Every other node assigns a
//! name to only one key, permanently. Once a majority has signed, the home node distributes the quorum certificate.

use crate::disk::commit;
use crate::node::hsm_keys::HsmHeld;
use crate::node::{Node, now};
use crate::request;
use crate::request::decisions;
use crate::wire;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::KeyState;
use tally_domain::{Digest, HsmKeyRecord, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::Opened;
use tally_signer::hsm_key::{activate_step, name_step};

/// Maximum announcements in one housekeeping round. Each takes a few milliseconds and must not delay the other work.
const SPREAD_MAX: usize = 64;

/// Builds an announcement.
pub fn request(intent: &Envelope, statements: &[Statement]) -> v1::AnnounceKeyRequest {
    v1::AnnounceKeyRequest {
        intent: Some(wire::envelope_out(intent)),
        statements: statements.iter().map(wire::statement_out).collect(),
    }
}

/// Handles an announcement. Assigns the name to the key if it is free here, and stores the quorum certificate, if any.
///
/// # Errors
/// `KEY_EXISTS`, `PROTOCOL_VIOLATION`, or why the intent is refused.
pub async fn on_announcement(
    node: &Arc<Node>,
    from: NodeName,
    request: v1::AnnounceKeyRequest,
) -> Result<v1::AnnounceKeyResponse, Refusal> {
    let bundle = node.bundle();
    let roster = bundle.roster();
    let bad = || Refusal::new(Reason::ProtocolViolation).with("round", "announce");
    let origin = Origin::Peer(from.clone());
    if request.statements.len() > roster.most_nodes() {
        return Err(bad());
    }
    let opened = request::open(node, request.intent, &origin).await?;
    tracing::Span::current().record("request", opened.intent().request_id.to_string());
    let statements: Vec<Statement> = request.statements.into_iter().map(wire::statement_in).collect();
    let first = statements.first().ok_or_else(bad)?;
    let record = tally_signer::hsm_key::check_announcement(&opened, first, &from, roster)?;
    let certificate = match statements.len() {
        1 => None,
        _ => Some(HsmKeyCertificate { statements }),
    };
    if certificate.as_ref().is_some_and(|c| roster.open_past(|then| c.open(then)).ok().as_ref() != Some(&record)) {
        return Err(bad());
    }
    let held = give_name(node, &opened, &record, origin).await?;
    if let Some(certificate) = certificate.filter(|_| held.state() == KeyState::Pending) {
        commit(node, activate_step(&record, &certificate, &node.boot, now())).await?;
        node.hsm_keys.put(record.clone(), Some(certificate));
    }
    let statement = record.sign(node.boot.key(), node.boot.cert());
    Ok(v1::AnnounceKeyResponse { statement: Some(wire::statement_out(&statement)) })
}

/// Durably assigns the name to the key, unless the key already has it.
async fn give_name(
    node: &Arc<Node>,
    opened: &Opened,
    record: &HsmKeyRecord,
    origin: Origin,
) -> Result<HsmHeld, Refusal> {
    request::look_up_key(node, &record.name).await;
    let other_ended = node.key_ends.is_of_other(&record.name, Digest::of(&record.to_bytes()));
    match node.hsm_keys.get(&record.name) {
        Some(held) if *held.record == *record => return Ok(held),
        None if node.keys.get(&record.name).is_none() && !other_ended => {}
        _ => {
            tracing::warn!(key = %record.name, home = %record.home, "the announced key's name belongs to another key on this node");
            return Err(Reason::KeyExists.into());
        }
    }
    let mut step = name_step(opened, record, &node.boot, now());
    step.leaves.insert(0, decisions::received(node, opened, origin));
    commit(node, step).await?;
    Ok(node.hsm_keys.put(record.clone(), None))
}

/// Announces this node's active keys to reachable peers that have not acknowledged them since this start.
pub async fn spread(node: &Arc<Node>) {
    let own = node.hsm_keys.all().into_iter().filter(|held| held.record.home == *node.name());
    let untold = |held: &HsmHeld| {
        held.certificate.is_some() && reachable(node).any(|peer| !node.hsm_keys.has_answered(&held.record.name, &peer))
    };
    for held in own.filter(untold).take(SPREAD_MAX) {
        spread_one(node, &held).await;
    }
}

/// Announces one active key to the reachable peers that have not acknowledged it.
pub async fn spread_one(node: &Arc<Node>, held: &HsmHeld) {
    let (Some(certificate), name) = (&held.certificate, &held.record.name) else { return };
    let request = match stored_intent(node, held) {
        Ok(intent) => request(&intent, &home_first(node, held, certificate)),
        Err(refusal) => return tracing::error!(key = %name, %refusal, "the key cannot be announced"),
    };
    let untold: Vec<NodeName> = reachable(node).filter(|peer| !node.hsm_keys.has_answered(name, peer)).collect();
    for peer in untold {
        let request = request.clone();
        match node.peers.call(&peer, |mut p| async move { p.announce_key(request).await }).await {
            Ok(_) => node.hsm_keys.note_answered(name, &peer),
            Err(refusal) => {
                // A peer that has assigned the name to another key always refuses. It is asked again only after a
                // restart.
                if refusal.reason == Reason::KeyExists {
                    node.hsm_keys.note_answered(name, &peer);
                }
                tracing::warn!(key = %name, peer = %peer, reason = refusal.reason.as_str(), "the peer did not accept the key's announcement");
            }
        }
    }
}

fn reachable(node: &Node) -> impl Iterator<Item = NodeName> {
    node.peers.by_reachability().into_iter().filter(|peer| node.peers.status(peer).reachable)
}

/// Returns the quorum certificate's signed messages with the home node's first, as an announcement requires.
fn home_first(node: &Node, held: &HsmHeld, certificate: &HsmKeyCertificate) -> Vec<Statement> {
    let by_home = |statement: &Statement| {
        node.bundle()
            .roster()
            .open_past(|then| HsmKeyRecord::open(statement, then))
            .is_ok_and(|(by, _)| by == held.record.home)
    };
    let (mut statements, others): (Vec<_>, Vec<_>) = certificate.statements.iter().cloned().partition(by_home);
    statements.extend(others);
    statements
}

fn stored_intent(node: &Node, held: &HsmHeld) -> Result<Envelope, Refusal> {
    let row = node.store.hsm_key(&held.record.name)?.ok_or(Reason::Tampered)?;
    Envelope::decode(row.intent.as_slice()).map_err(|_| Reason::Tampered.into())
}
