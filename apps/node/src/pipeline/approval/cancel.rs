//! Cancels requests. A signature needs partial signatures from t nodes. It becomes impossible once n - t + 1 nodes that
//! have not released (sent) a partial signature for it have durably promised never to do so. For an HSM key or a token
//! domain, the home node's promise is enough. Cancelling a request on which nodes vote, such as a key's creation or
//! retirement, needs so many promises that too few votes remain, even if faulty nodes break theirs.

use super::administration;
use crate::clock::now;
use crate::net::wire;
use crate::pipeline::request;
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::approvals::RequestName;
use crate::state::disk::{CommitError, write};
use crate::state::restore_fence;
use crate::telemetry::causes::tampered;
use crate::timings::timings;
use futures_util::future::join_all;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::cancel::{BadCancellation, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::intent::Pending;
use tally_domain::key::change::join_names;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::roster::Roster;
use tally_domain::{
    Action, ActionKind, ClientId, EditionRule, Epoch, ExactReason, NodeName, Quorum, Reason, Refusal, RequestId,
    Tenant, UnixMillis,
};
use tally_ports::store::{
    ApprovalWrite, AttemptState, CancellationRow, Conflict, RequestState, ReserveId, StoreError, Write, WriteBatch,
};
use tally_proto::v1;

/// The metadata entry of the error that carries [`CancelResponse::Restored`]. A leader of 0.3.0 counts an error as no
/// answer, whereas it would take any response for a promise or a release.
const RESTORED_KEY: &str = "restored";

/// A node's answer to a cancellation.
enum CancelResponse {
    /// The node promises never to release anything for the request.
    Promised,
    /// The node promises the same, but was restored from an older copy, and may have forgotten that it has signed. A node
    /// that may have missed a reshare answers this too.
    Restored,
    /// The node had released its part of the result before the cancellation arrived.
    Released,
    /// The node has the request's result.
    Completed(Vec<u8>),
}

/// Cancels a client's own request here and at as many nodes as needed. Repeating the call is harmless.
/// `first_attempt` is when the client first used the request ID of a forward.
///
/// # Errors
/// `ALREADY_SIGNED`; `IN_DOUBT` when too few nodes have answered yet; a [`Refusal`] that says why the cancellation is
/// invalid.
pub async fn cancel(
    ctx: &Arc<Pipeline>,
    caller: &ClientId,
    envelope: Envelope,
    first_attempt: Option<UnixMillis>,
) -> Result<RequestName, Refusal> {
    let cancellation = verify(ctx, &envelope)?;
    if cancellation.client != *caller {
        return Err(Reason::Acl.into());
    }
    tracing::Span::current().record("request", cancellation.request_id.to_string());
    // Read this first, so that it is no later than the holders' epoch. An unknown key is fetched with its holders.
    let known_epoch = key_epoch(ctx, &cancellation);
    // This rejects another tenant's key, so it must run before anything is stored.
    let (executing_nodes, needed) = executing_nodes(ctx, &cancellation).await?;
    let epoch = known_epoch.or_else(|| key_epoch(ctx, &cancellation));
    let own_response = store_cancellation(ctx, &envelope, &cancellation, first_attempt).await?;
    let name = (cancellation.tenant.clone(), cancellation.request_id);
    let mut promised = 0;
    let mut released = 0;
    let mut restored = 0;
    let mut has_result = false;
    let mut silent = executing_nodes.clone();
    for (peer, response) in collect_responses(ctx, &envelope, &cancellation, epoch, own_response).await {
        silent.retain(|node| *node != peer);
        match response {
            CancelResponse::Completed(result) => {
                has_result = true;
                store_peer_result(ctx, &name, peer, result).await;
            }
            CancelResponse::Promised if executing_nodes.contains(&peer) => promised += 1,
            CancelResponse::Released if executing_nodes.contains(&peer) => released += 1,
            CancelResponse::Restored if executing_nodes.contains(&peer) => restored += 1,
            CancelResponse::Promised | CancelResponse::Restored | CancelResponse::Released => {}
        }
    }
    // A forward is cancelled as a reveal, and its home node alone executes it.
    if restored > 0 && cancellation.action == Action::Reveal {
        return Err(Refusal::from(ExactReason::FORWARD_IN_DOUBT).with("detail", "the home node was restored"));
    }
    let counts = ResponseCounts { executing_nodes: executing_nodes.len(), needed, promised, restored, released };
    outcome(has_result, counts).map_err(|refusal| match refusal.reason {
        Reason::InDoubt if !silent.is_empty() => refusal.with("silent", join_names(&silent)),
        _ => refusal,
    })?;
    if key_epoch(ctx, &cancellation) != epoch {
        return Err(Refusal::new(Reason::InDoubt).with("detail", "the key has new shares; repeat the cancellation"));
    }
    tracing::info!(client = %caller, nodes = promised, "a request is cancelled");
    Ok(name)
}

/// The answers of the executing nodes, which are those that could release a part of the result.
struct ResponseCounts {
    executing_nodes: usize,
    needed: usize,
    promised: usize,
    restored: usize,
    released: usize,
}

/// Decides whether the cancellation succeeded. Once the result exists, the counts of releases and promises are
/// irrelevant, so the error omits them.
fn outcome(has_result: bool, counts: ResponseCounts) -> Result<(), Refusal> {
    let ResponseCounts { executing_nodes, needed, promised, restored, released } = counts;
    let with_counts = |reason| {
        let refusal = Refusal::new(reason).with("cancelled_at", promised.to_string());
        refusal.with("needed", needed.to_string()).with("released_at", released.to_string())
    };
    if has_result {
        return Err(Refusal::new(Reason::AlreadySigned)
            .with("detail", "the signature already exists, or the request has been carried out"));
    }
    if executing_nodes.saturating_sub(released) < needed {
        return Err(with_counts(Reason::AlreadySigned));
    }
    // Otherwise nothing could be cancelled once t holders have been restored, even years apart.
    let no_holder_knows_a_signature = executing_nodes > 1 && promised + restored == executing_nodes;
    if promised >= needed || no_holder_knows_a_signature {
        return Ok(());
    }
    if restored == 0 {
        let detail = "the cancellation has not succeeded, because too few nodes have confirmed it; repeat it when they \
                      are running, and use no new request ID until then";
        return Err(with_counts(Reason::InDoubt).with("detail", detail));
    }
    let detail = "the cancellation has not succeeded, because a restored node may have forgotten a signature, or a \
                  reshare is unfinished; repeat it when all holders of the key are running. If it still fails, look \
                  for the transaction on the chain, and pay again only with the same nonce or coins, or after it has \
                  expired";
    Err(with_counts(Reason::InDoubt).with("detail", detail))
}

/// Whether a peer's error says that it has stored a cancellation, and was restored.
pub(super) fn is_from_restored_node(refusal: &Refusal) -> bool {
    refusal.reason == Reason::InDoubt && refusal.metadata.contains_key(RESTORED_KEY)
}

/// Stores a cancellation received from a peer, and answers it.
///
/// # Errors
/// A [`Refusal`] when the cancellation is not valid; `IN_DOUBT` if this node may have forgotten a signature.
pub async fn on_cancellation(
    ctx: &Arc<Pipeline>,
    envelope: &Envelope,
) -> Result<v1::AnnounceApprovalResponse, Refusal> {
    let cancellation = verify(ctx, envelope)?;
    tracing::Span::current().record("request", cancellation.request_id.to_string());
    Ok(match store_cancellation(ctx, envelope, &cancellation, None).await? {
        CancelResponse::Promised => {
            let key_epoch = key_epoch(ctx, &cancellation).map_or(0, |epoch| epoch.0);
            v1::AnnounceApprovalResponse { never: true, key_epoch, ..Default::default() }
        }
        CancelResponse::Restored => return Err(Refusal::new(Reason::InDoubt).with(RESTORED_KEY, "true")),
        CancelResponse::Released => v1::AnnounceApprovalResponse::default(),
        CancelResponse::Completed(result) => v1::AnnounceApprovalResponse { result, ..Default::default() },
    })
}

/// The message that announces a request's cancellation to peers, if it was cancelled.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn announcement(ctx: &Pipeline, name: &RequestName) -> Result<Option<v1::AnnounceApprovalRequest>, Refusal> {
    let stored = ctx.store.cancellation(&name.0, &name.1)?;
    let Some(row) = stored else { return Ok(None) };
    let envelope = Envelope::decode(row.envelope.as_slice()).map_err(tampered("a cancellation"))?;
    Ok(Some(build_announcement(&envelope)))
}

/// Checks that a request is not cancelled.
///
/// # Errors
/// `CANCELLED`; `STORAGE`, `TAMPERED`.
pub fn check_not_cancelled(ctx: &Pipeline, tenant: &Tenant, request: RequestId) -> Result<(), Refusal> {
    match ctx.store.cancellation(tenant, &request)? {
        Some(_) => Err(Reason::Cancelled.into()),
        None => Ok(()),
    }
}

fn build_announcement(envelope: &Envelope) -> v1::AnnounceApprovalRequest {
    v1::AnnounceApprovalRequest { cancelled: Some(wire::envelope_to_proto(envelope)), ..Default::default() }
}

/// Verifies a cancellation. It must be signed by a client in the roster, for the client's own tenant and this cluster.
fn verify(ctx: &Pipeline, envelope: &Envelope) -> Result<Cancellation, Refusal> {
    let bundle = ctx.bundle();
    let roster = bundle.roster();
    let malformed = |bad| match bad {
        BadCancellation::NotCanonical => Refusal::new(Reason::Malformed).with("field", "cancellation"),
        BadCancellation::Signature => Reason::IntentSignature.into(),
    };
    let client = Cancellation::claimed_client(envelope).map_err(malformed)?;
    let roster_client = roster.client(&client).ok_or(Reason::UnknownClient)?;
    let cancellation = roster_client.verify_cancellation(envelope).map_err(malformed)?;
    if cancellation.tenant != roster_client.tenant || cancellation.cluster != roster.cluster {
        return Err(Reason::Acl.into());
    }
    if cancellation.action.is_administrative() && bundle.edition().lacks(EditionRule::DualControl) {
        let detail = "this request can be cancelled only under a policy bundle with `edition = 3`";
        return Err(Refusal::new(Reason::ParameterRange).with("detail", detail));
    }
    if !cancellation.action.is_cancellable() {
        let detail = "only a request of a kind that can require approval can be cancelled";
        return Err(Refusal::new(Reason::ParameterRange).with("detail", detail));
    }
    Ok(cancellation)
}

/// Stores a cancellation unless the request is completed, and returns this node's answer. The promise is permanent: the
/// store accepts no vote or release after the cancellation.
async fn store_cancellation(
    ctx: &Arc<Pipeline>,
    envelope: &Envelope,
    cancellation: &Cancellation,
    first_attempt: Option<UnixMillis>,
) -> Result<CancelResponse, Refusal> {
    let tenant = &cancellation.tenant;
    let request = cancellation.request_id;
    let _lock = ctx.approvals.write_lock().await;
    let row = ctx.store.request(tenant, &request)?;
    if row.as_ref().is_some_and(|row| row.reserved_id.client != cancellation.client) {
        return Err(Reason::Acl.into());
    }
    if ctx.store.cancellation(tenant, &request)?.is_none() {
        let write_batch = write_batch(ctx, envelope, cancellation);
        match write(ctx, write_batch).await {
            Ok(()) => ctx.approvals.mark_changed(&(tenant.clone(), request)),
            Err(CommitError::Store(StoreError::Conflict(Conflict::Completed | Conflict::Tombstoned(_)))) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let row = ctx.store.request(tenant, &request)?;
    if let Some(RequestState::Completed(result)) = row.map(|row| row.state) {
        return Ok(CancelResponse::Completed(result));
    }
    let attempts = ctx.store.attempts(tenant, &request)?;
    let released = attempts.iter().any(|attempt| matches!(attempt.state, AttemptState::Released { .. }));
    // A forward or an export releases nothing with its limit's certificate. It starts in a write that now fails.
    let released = released && request::card_action_intent(ctx, tenant, request)?.is_none();
    // Read last: if the request has shrunk, the missing rows above do not mean that nothing was released.
    if let Some(tombstone) = ctx.store.tombstone((tenant, &request))? {
        return Err(tombstone.refusal());
    }
    // The machine that previously ran this node may have released its part of the result.
    let released_before_sync =
        ctx.store.inherited_request((tenant, &request))?.is_some_and(|inherited| inherited.may_be_signed());
    let has_created = cancellation.action.is_administrative() && administration::has_stored_key(ctx, cancellation)?;
    if released || released_before_sync || has_created {
        return Ok(CancelResponse::Released);
    }
    check_not_forwarded_before_restore(ctx, cancellation, first_attempt)?;
    let may_be_reshared =
        cancellation.action == Action::Sign && ctx.keys.may_be_reshared(&cancellation.key, &*ctx.store)?;
    Ok(if may_be_reshared || may_have_signed_before_restore(ctx, cancellation)? {
        CancelResponse::Restored
    } else {
        CancelResponse::Promised
    })
}

fn may_have_signed_before_restore(ctx: &Pipeline, cancellation: &Cancellation) -> Result<bool, Refusal> {
    if cancellation.action != Action::Sign {
        return Ok(false);
    }
    if ctx.hsm_keys.get(&cancellation.key).is_none() {
        return Ok(ctx.fences.restored_at().is_some());
    }
    // No other node can answer for a home node, so it goes by the intent's age. An unknown intent may be of any age.
    let intent = request::stored_intent(ctx, &cancellation.tenant, cancellation.request_id)?;
    let not_before = intent.map_or(UnixMillis(0), |intent| intent.not_before);
    Ok(restore_fence::restored_since(ctx, not_before).is_some())
}

/// Checks that a home node has not lost the record of a forward that it sent. Its promise would make the client charge
/// the card again.
fn check_not_forwarded_before_restore(
    ctx: &Pipeline,
    cancellation: &Cancellation,
    first_attempt: Option<UnixMillis>,
) -> Result<(), Refusal> {
    let tenant = &cancellation.tenant;
    let request = cancellation.request_id;
    let is_home = ctx.hsm_keys.get(&cancellation.key).is_some_and(|key| key.record.home == *ctx.name());
    if !is_home
        || cancellation.action != ActionKind::Forward.category()
        || ctx.bundle().edition().lacks(EditionRule::CardForwards)
    {
        return Ok(());
    }
    let not_before = match request::card_action_intent(ctx, tenant, request)? {
        Some(intent) if intent.action_kind() == ActionKind::Forward => intent.not_before,
        Some(_) => return Ok(()),
        None if ctx.store.pending_approval(tenant, &request)?.is_some() => return Ok(()),
        // A cancellation has no time, so an unknown request may be of any age.
        None => UnixMillis(0),
    };
    restore_fence::check_never_sent(ctx, not_before, first_attempt)
}

fn write_batch(ctx: &Pipeline, envelope: &Envelope, cancellation: &Cancellation) -> WriteBatch {
    let tenant = cancellation.tenant.clone();
    let request = cancellation.request_id;
    let at = now();
    let reservation = ReserveId {
        tenant: tenant.clone(),
        request,
        intent_digest: cancellation.intent_digest,
        client: cancellation.client.clone(),
        key: cancellation.key.clone(),
        action: cancellation.action,
        at,
        expirable_since: None,
    };
    let row = CancellationRow { tenant, request, envelope: envelope.encode_to_vec(), at };
    WriteBatch {
        writes: vec![Write::ReserveId(reservation), Write::Approval(ApprovalWrite::Cancel(row))],
        log_entries: vec![ctx.log_entry(EventBody::Cancelled { cancellation: envelope.clone() })],
    }
}

/// The nodes that could release a part of the result, and how many of them must promise not to, so that there can be no
/// result.
async fn executing_nodes(ctx: &Arc<Pipeline>, cancellation: &Cancellation) -> Result<(Vec<NodeName>, usize), Refusal> {
    let votes_needed: fn(&Roster) -> usize = match ActionKind::of_category(cancellation.action).pending() {
        Pending::Administration => return Ok(administration::voters(ctx, cancellation.action)),
        Pending::KeyUse | Pending::ChangeAtHome | Pending::Never => return key_holders(ctx, cancellation).await,
        Pending::Retirement => RetirementCertificate::votes_needed,
        Pending::NewShares => |roster| Quorum::for_roster(roster).votes(),
    };
    // All nodes vote, but the key must exist.
    key_holders(ctx, cancellation).await?;
    let bundle = ctx.bundle();
    let votes = votes_needed(bundle.roster());
    let all: Vec<_> = bundle.roster().nodes.iter().map(|n| n.name.clone()).collect();
    let blocking_count = all.len().saturating_sub(votes) + 1;
    // A faulty node may promise and still vote.
    let needed = blocking_count + usize::from(bundle.roster().tolerance.faulty);
    Ok((all, needed))
}

/// As [`executing_nodes`], for a request that uses a key.
async fn key_holders(ctx: &Arc<Pipeline>, cancellation: &Cancellation) -> Result<(Vec<NodeName>, usize), Refusal> {
    if let Some(entry) = ctx.hsm_keys.get(&cancellation.key) {
        let is_same_tenant = entry.record.tenant == cancellation.tenant;
        return if is_same_tenant { Ok((vec![entry.record.home.clone()], 1)) } else { Err(Reason::KeyNotFound.into()) };
    }
    for peer in ctx.peers.by_reachability() {
        if let Some((record, _)) = request::get_or_fetch_key(ctx, &peer, &cancellation.key).await {
            if record.tenant != cancellation.tenant {
                break;
            }
            // The promising nodes must intersect every signer set, including those of the holders before a reshare.
            let former = ctx.past_epochs.former_holders(&cancellation.key, cancellation.request_id, &*ctx.store)?;
            let holders: BTreeSet<_> =
                former.iter().chain([&*record]).flat_map(|one| one.participants.clone()).collect();
            let t = former.iter().map(|one| one.threshold.t()).fold(record.threshold.t(), u8::min);
            let needed = holders.len() + 1 - usize::from(t);
            return Ok((holders.into_iter().collect(), needed));
        }
    }
    Err(Reason::KeyNotFound.into())
}

/// This node's epoch of the threshold key that a cancelled request would sign with.
fn key_epoch(ctx: &Pipeline, cancellation: &Cancellation) -> Option<Epoch> {
    ctx.keys.get(&cancellation.key).filter(|_| cancellation.action == Action::Sign).map(|entry| entry.record.epoch)
}

/// The answers of this node and of all reachable ones. `epoch` is the one whose holders the caller counts.
async fn collect_responses(
    ctx: &Arc<Pipeline>,
    envelope: &Envelope,
    cancellation: &Cancellation,
    epoch: Option<Epoch>,
    own_response: CancelResponse,
) -> Vec<(NodeName, CancelResponse)> {
    let calls = ctx.peers.by_reachability().into_iter().map(|peer| {
        let ctx = ctx.clone();
        let request = build_announcement(envelope);
        async move {
            let call = ctx.peers.call_with_probe(&peer, |mut p| async move { p.announce_approval(request).await });
            let response = tokio::time::timeout(timings().approval_gossip, call).await.ok()?;
            if response.as_ref().is_err_and(|refusal| refusal.reason == Reason::AlreadySigned) {
                return Some((peer, CancelResponse::Released));
            }
            let may_have_forwarded = |refusal: &Refusal| refusal.exact() == Some(ExactReason::FORWARD_IN_DOUBT);
            if response.as_ref().is_err_and(|refusal| is_from_restored_node(refusal) || may_have_forwarded(refusal)) {
                return Some((peer, CancelResponse::Restored));
            }
            let response = response.inspect_err(|refusal| {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), "the peer did not accept a cancellation");
            });
            let response = match response.ok()? {
                // This node may have missed a reshare, and the new holders may have signed.
                response if epoch.is_some_and(|epoch| epoch.0 < response.key_epoch) => return None,
                v1::AnnounceApprovalResponse { never: true, .. } => CancelResponse::Promised,
                v1::AnnounceApprovalResponse { result, .. } if result.is_empty() => CancelResponse::Released,
                v1::AnnounceApprovalResponse { result, .. } => CancelResponse::Completed(result),
            };
            Some((peer, response))
        }
    });
    let mut all: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
    all.push((ctx.name().clone(), own_response));
    tracing::debug!(request = %cancellation.request_id, answers = all.len(), "collected responses to a cancellation");
    all
}

/// Verifies and stores a peer's result for a request that is pending here.
async fn store_peer_result(ctx: &Arc<Pipeline>, name: &RequestName, peer: NodeName, result: Vec<u8>) {
    let Ok(Some(row)) = ctx.store.pending_approval(&name.0, &name.1) else { return };
    let Ok(intent) = Envelope::decode(row.intent.as_slice()) else { return };
    let completion = v1::CompleteRequest { intent: Some(wire::envelope_to_proto(&intent)), result, leaf: None };
    if let Err(refusal) = request::store_result(ctx, peer, completion).await {
        tracing::warn!(request = %name.1, reason = refusal.reason.as_str(), "a peer's result was not accepted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(promised: usize, released: usize) -> ResponseCounts {
        ResponseCounts { executing_nodes: 3, needed: 2, promised, restored: 0, released }
    }

    #[test]
    fn cancel_error_includes_node_counts_only_if_they_decide_the_outcome() {
        let signed = outcome(true, counts(0, 0)).unwrap_err();
        assert_eq!(signed.reason, Reason::AlreadySigned);
        assert_eq!(signed.metadata.keys().collect::<Vec<_>>(), ["detail"]);
        let released = outcome(false, counts(1, 2)).unwrap_err();
        assert_eq!((released.reason, &*released.metadata["released_at"]), (Reason::AlreadySigned, "2"));
        let doubt = outcome(false, counts(1, 1)).unwrap_err();
        assert_eq!((doubt.reason, &*doubt.metadata["cancelled_at"]), (Reason::InDoubt, "1"));
        assert!(outcome(false, counts(2, 1)).is_ok());
    }

    #[test]
    fn restored_holders_count_only_if_all_holders_promise_and_a_restored_home_node_never_does() {
        let succeeds = |restored, counts| outcome(false, ResponseCounts { restored, ..counts }).is_ok();
        assert!(!succeeds(1, counts(1, 0)));
        assert!(!succeeds(1, counts(1, 1)));
        assert!(succeeds(2, counts(1, 0)));
        assert!(!succeeds(1, ResponseCounts { executing_nodes: 1, needed: 1, ..counts(0, 0) }));
    }
}
