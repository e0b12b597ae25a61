//! Gossips pending requests, approvals, rejections and cancellations. Each node that has one sends it to every other
//! node, until all have stored it durably.

use super::{DecodedRequest, accept_approval, decode, pending_row, store_pending, stored_approvals};
use crate::clock::now;
use crate::net::links::{Patience, rpc};
use crate::net::wire;
use crate::pipeline::approval::{administration, cancel};
use crate::pipeline::request;
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::approvals::RequestName;
use crate::telemetry::causes::tampered;
use crate::timings::timings;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::approval::Verdict;
use tally_domain::dsse::Envelope;
use tally_domain::intent::Pending;
use tally_domain::{Approval, NodeName, Reason, Refusal};
use tally_ports::store::{PendingApprovalRow, RequestState};
use tally_proto::v1;
use tally_signer::admit::{self, VerifiedIntent};
use tally_signer::approval::check_not_rejected;
use tally_signer::lead::Audience;

/// Maximum approvals and rejections per message: one of each for the maximum number of approvers.
const DECISIONS_MAX: usize = 2 * tally_policy::APPROVALS_MAX;

/// Announces a request to every peer, with any other requests whose latest state the peer lacks.
pub async fn announce_to_all(ctx: &Arc<Pipeline>, name: &RequestName) {
    let sends = ctx.peers.send_to_all(ctx.peers.by_reachability(), |peer| {
        let ctx = ctx.clone();
        async move { announce_to(&ctx, &peer).await }
    });
    // Unfinished tasks continue in the background.
    if tokio::time::timeout(timings().approval_gossip, sends).await.is_err() {
        tracing::info!(request = %name.1, "the pending request has not reached every node yet");
    }
}

/// Sends a result to other nodes in the background. Each verifies it independently.
pub fn broadcast_result(ctx: &Arc<Pipeline>, to: Audience, verified: &VerifiedIntent, bytes: &[u8]) {
    send_to_each(ctx, peers_in(ctx, to), &result_to_proto(verified, bytes));
}

/// As [`broadcast_result`] to all nodes, but leaves out `member`, which has the result.
pub fn broadcast_result_except(ctx: &Arc<Pipeline>, member: &NodeName, verified: &VerifiedIntent, bytes: &[u8]) {
    let mut peers = peers_in(ctx, Audience::All);
    peers.retain(|peer| peer != member);
    send_to_each(ctx, peers, &result_to_proto(verified, bytes));
}

/// As [`broadcast_result`] to the signers, but waits until `member` has received the message or is unreachable.
pub async fn deliver_result(ctx: &Arc<Pipeline>, member: &NodeName, verified: &VerifiedIntent, bytes: &[u8]) {
    let ctx = ctx.clone();
    let member = member.clone();
    let request = result_to_proto(verified, bytes);
    // Run in a separate task, so that all signers get the result even if the client disconnects. `member` goes first,
    // because the caller waits for it.
    let task = tokio::spawn(async move {
        let is_delivered =
            ctx.call_peer::<rpc::HandResult>(&member, request.clone(), Patience::UntilHung).await.is_ok();
        let mut others = peers_in(&ctx, Audience::Signers);
        others.retain(|peer| !is_delivered || *peer != member);
        send_to_each(&ctx, others, &request);
    });
    // The result is already durable on this node, so the client gets it even if the task fails.
    drop(task.await);
}

fn peers_in(ctx: &Pipeline, audience: Audience) -> Vec<NodeName> {
    let mut peers = ctx.peers.by_reachability();
    let bundle = ctx.bundle();
    peers.retain(|peer| audience == Audience::All || bundle.roster().signers().any(|signer| signer.name == *peer));
    peers
}

fn result_to_proto(verified: &VerifiedIntent, bytes: &[u8]) -> v1::CompleteRequest {
    let intent = Some(wire::envelope_to_proto(verified.envelope()));
    v1::CompleteRequest { intent, result: bytes.to_vec(), leaf: None }
}

fn send_to_each(ctx: &Arc<Pipeline>, peers: Vec<NodeName>, request: &v1::CompleteRequest) {
    for peer in peers {
        ctx.announce_result(&peer, request);
    }
}

/// Sends each reachable peer the requests whose latest state it lacks.
pub fn gossip_pending(ctx: &Arc<Pipeline>) {
    for peer in ctx.peers.by_reachability().into_iter().filter(|peer| ctx.peers.status(peer).reachable) {
        let ctx = ctx.clone();
        tokio::spawn(async move { announce_to(&ctx, &peer).await });
    }
}

/// Sends one peer the requests whose latest state it lacks. Stops if the peer is unreachable.
async fn announce_to(ctx: &Arc<Pipeline>, peer: &NodeName) {
    for (name, version) in ctx.approvals.unannounced_to(peer) {
        let Ok(Some(request)) = announcement(ctx, &name) else { continue };
        let intent = request.intent.clone().or_else(|| pending_intent(ctx, &name));
        match ctx.peers.call_with_probe(peer, |mut p| async move { p.announce_approval(request).await }).await {
            Ok(response) if response.result.is_empty() => ctx.approvals.record_ack(&name, peer, version),
            Ok(v1::AnnounceApprovalResponse { result, .. }) => {
                let completion = v1::CompleteRequest { intent, result, leaf: None };
                if let Err(refusal) = request::store_result(ctx, peer.clone(), completion).await
                    && ctx.approvals.record_refusal(&name, peer, refusal.reason.as_str())
                {
                    tracing::warn!(peer = %peer, request = %name.1, reason = refusal.reason.as_str(), "the peer's result was not accepted");
                }
            }
            Err(refusal) if cancel::is_from_restored_node(&refusal) => ctx.approvals.record_ack(&name, peer, version),
            Err(refusal) if refusal.reason == Reason::Signers || refusal.reason == Reason::Deadline => return,
            Err(refusal) if ctx.approvals.record_refusal(&name, peer, refusal.reason.as_str()) => {
                tracing::warn!(peer = %peer, request = %name.1, reason = refusal.reason.as_str(), "the peer did not accept the pending request");
            }
            Err(_) => {}
        }
    }
}

/// The client's signed intent for a request that is pending here.
fn pending_intent(ctx: &Pipeline, name: &RequestName) -> Option<v1::Envelope> {
    let row = pending_row(ctx, &name.0, name.1).ok()??;
    Envelope::decode(row.intent.as_slice()).ok().map(|intent| wire::envelope_to_proto(&intent))
}

fn announcement(ctx: &Pipeline, name: &RequestName) -> Result<Option<v1::AnnounceApprovalRequest>, Refusal> {
    if let Some(cancelled) = cancel::announcement(ctx, name)? {
        return Ok(Some(cancelled));
    }
    let Some(row) = pending_row(ctx, &name.0, name.1)? else { return Ok(None) };
    let intent = Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?;
    let mut rows = stored_approvals(ctx, &name.0, name.1)?;
    // A rejection is final: send it first, so that approvals cannot crowd it out.
    rows.sort_by_key(|row| std::cmp::Reverse(row.verdict.number()));
    let envelopes = rows.iter().filter_map(|row| Envelope::decode(row.envelope.as_slice()).ok());
    Ok(Some(v1::AnnounceApprovalRequest {
        intent: Some(wire::envelope_to_proto(&intent)),
        owner: row.leader.to_string(),
        said: envelopes.take(DECISIONS_MAX).map(|e| wire::envelope_to_proto(&e)).collect(),
        cancelled: None,
    }))
}

/// Handles a peer's announcement of a pending request. Stores the valid parts, or answers with the request's result.
/// Also returns the request if anything was new, because it may now have enough approvals.
///
/// # Errors
/// A [`Refusal`] when this node does not accept the request as pending.
pub async fn on_announcement(
    ctx: &Arc<Pipeline>,
    from: NodeName,
    request: v1::AnnounceApprovalRequest,
) -> Result<(v1::AnnounceApprovalResponse, Option<PendingApprovalRow>), Refusal> {
    if request.said.len() > DECISIONS_MAX {
        return Err(Refusal::new(Reason::ProtocolViolation).with("round", "approval"));
    }
    if request.cancelled.is_some() {
        return Ok((cancel::on_cancellation(ctx, &wire::envelope_from_proto(request.cancelled)?).await?, None));
    }
    let envelope = wire::envelope_from_proto(request.intent)?;
    let verified = request::content::verify_with_content(ctx, envelope, &IntentSender::Peer(from.clone())).await?;
    let intent = verified.intent();
    tracing::Span::current().record("request", intent.request_id.to_string());
    admit::check_window_times(intent, &ctx.bundle(), now())?;
    if let Some(result) = request::stored_result(ctx, &verified)? {
        let is_home = administration::is_home(ctx, &intent.key);
        let is_domain = ctx.hsm_keys.get(&intent.key).is_some_and(|key| key.is_domain());
        let sends_result = match intent.action_kind().pending() {
            Pending::Administration => true,
            // Only the home node knows the result of a change to a KEK or a token domain, or of a card request.
            Pending::ChangeAtHome => is_home,
            Pending::KeyUse | Pending::Never => is_home || !is_domain,
            // The peer learns of these from the quorum certificate.
            Pending::Retirement | Pending::NewShares => false,
        };
        let result = if sends_result { result } else { Vec::new() };
        return Ok((v1::AnnounceApprovalResponse { result, ..Default::default() }, None));
    }
    let name = (intent.tenant.clone(), intent.request_id);
    let origin_node =
        NodeName::parse(&request.owner).ok().filter(|origin_node| ctx.bundle().roster().node(origin_node).is_some());
    let accept = async {
        let decoded = decode(ctx, verified.clone(), &from).await?;
        accept_pending(ctx, &decoded, &from, origin_node.as_ref().unwrap_or(&from)).await
    };
    // A restarted witness fetches the key here from the announcing peer, because the node that the client called may be
    // unreachable.
    let has_key = ctx.keys.get(&intent.key).is_some() || ctx.hsm_keys.get(&intent.key).is_some();
    let is_known = has_key && pending_row(ctx, &name.0, name.1)?.is_some();
    let mut has_changed = !is_known && request::offload(ctx, intent, accept).await?;
    let ack = v1::AnnounceApprovalResponse::default();
    let Some(row) = pending_row(ctx, &name.0, name.1)? else { return Ok((ack, None)) };
    let mut peer_has_rejection = false;
    for envelope in request.said {
        let envelope = wire::envelope_from_proto(Some(envelope))?;
        peer_has_rejection |= Approval::read_unverified(&envelope).is_ok_and(|said| said.verdict == Verdict::Reject);
        match accept_approval(ctx, &row, &envelope).await {
            Ok(is_new) => has_changed |= is_new,
            // Only a storage error fails the call. An approval refused here may be valid at the peer, whose clock or
            // bundle may differ.
            Err(refusal) if refusal.reason == Reason::Storage => return Err(refusal),
            Err(refusal) => {
                tracing::debug!(reason = refusal.reason.as_str(), "an approval or rejection was not accepted")
            }
        }
    }

    // A peer acknowledges even a rejection that it refuses. It may accept it now, after an update or a new bundle.
    let peer_lacks_rejection =
        !peer_has_rejection && check_not_rejected(&stored_approvals(ctx, &name.0, name.1)?).is_err();
    if has_changed || peer_lacks_rejection {
        ctx.approvals.mark_changed(&name);
        // Forward it, because the peer may crash before it has reached every node.
        gossip_pending(ctx);
    }
    Ok((ack, has_changed.then_some(row)))
}

/// Stores a peer's request as pending, if this node's own policy decision requires approvals. Returns whether it is
/// new.
async fn accept_pending(
    ctx: &Arc<Pipeline>,
    decoded: &DecodedRequest,
    from: &NodeName,
    origin_node: &NodeName,
) -> Result<bool, Refusal> {
    let intent = decoded.verified().intent();
    let _lock = ctx.approvals.write_lock().await;
    if pending_row(ctx, &intent.tenant, intent.request_id)?.is_some() {
        return Ok(false);
    }
    let stored = ctx.store.request(&intent.tenant, &intent.request_id)?;
    let final_states =
        [Reason::Rejected, Reason::Cancelled].map(|reason| RequestState::Refused(reason.as_str().into()));
    if stored.is_some_and(|row| final_states.contains(&row.state)) {
        return Ok(false);
    }
    match decoded.policy_query().decide(&ctx.bundle(), now()) {
        Err(missing) if missing.reason == Reason::ApprovalsRequired => {
            store_pending(ctx, decoded, IntentSender::Peer(from.clone()), origin_node, &missing).await
        }
        Err(refusal) => Err(refusal),
        Ok(_) => Err(Reason::NotWaiting.into()),
    }
}
