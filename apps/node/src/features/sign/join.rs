//! Handles calls from a leading node: verifies the intent, lets `tally_signer::member` decide, and encodes the
//! response.
//!
//! On the wire, `claims` are limit reservations, `in_the_way` lists the reservations that conflict with them,
//! `out_of_stock` means that the presignature is missing, and `leaf` is the sender's signed audit log position. The
//! transport adds it to the responses of `net::links::rpc`.

use super::advice::may_be_pending;
use super::drive::drive_signature;
use super::host::NodeHost;
use super::messages;
use super::stalls::OnStall;
use crate::clock::now;
use crate::features::bundle;
use crate::features::shares::epochs;
use crate::features::sign::SignContext;
use crate::net::wire;
use crate::pipeline::limits;
use crate::pipeline::request::{self, offload};
use crate::pipeline::state::last_signed::SigningRole;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::{Attempt, Digest, Epoch, NodeName, Reason, Refusal, Reservations};
use tally_proto::v1;
use tally_signer::admit;
use tally_signer::direct::PartialExchange;
use tally_signer::host::Host as _;
use tally_signer::member::{self, ExchangedPartial, JoinedSession, Outcome, Proposal, ProposalResponse, VoteOutcome};
use tracing::Instrument as _;

/// Answers a proposal to sign: joins, returns the result if there is one already, or refuses.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose_sign(
    ctx: &Arc<SignContext>,
    leader: NodeName,
    request: v1::ProposeSignRequest,
) -> Result<v1::ProposeSignResponse, Refusal> {
    let host = NodeHost::new(ctx);
    ctx.check_signer()?;
    bundle::leader_bundle::check(&ctx.bundles, &leader, &request.bundle_digest).await?;
    let attempt = Attempt(request.attempt);
    member::check_attempt_number(attempt)?;
    let approvals = wire::envelopes_from_proto(request.approvals);
    let verified = request::verify_forwarded(ctx, request.intent, &IntentSender::Peer(leader.clone()))
        .await?
        .with_approvals(approvals);
    tracing::Span::current().record("request", verified.intent().request_id.to_string());
    epochs::check_same_epoch(&ctx.shares, &leader, &verified.intent().key, Epoch(request.epoch.max(1))).await?;
    let proposal = Proposal {
        session: wire::session(&request.session)?,
        attempt,
        signers: request.signers,
        reservations: request.claims,
        abandonments: request.abandonments.into_iter().map(wire::signed_message_from_proto).collect(),
        pooled_presignature: messages::presigned_from_proto(ctx, &leader, &request.presignature, request.offer)?,
    };
    let mut response = v1::ProposeSignResponse::default();
    match offload(ctx, verified.intent(), member::join(&host, leader, &verified, &proposal)).await? {
        ProposalResponse::Joined(joined) => drop(tokio::spawn(participate(ctx.clone(), joined).in_current_span())),
        ProposalResponse::Signed(reply) => {
            response.offer = Some(messages::offer_to_proto(&reply.offer));
            response.partial = reply.partial;
        }
        ProposalResponse::Voted(offer) => response.offer = Some(messages::offer_to_proto(&offer)),
        ProposalResponse::PresignatureMissing => response.out_of_stock = true,
        ProposalResponse::Completed(result) => response.result = result,
        ProposalResponse::Conflict(conflicts) => response.in_the_way = limits::conflicts_to_proto(&conflicts),
    }
    Ok(response)
}

/// Answers the second call of a signature under a limit with this node's partial signature.
///
/// # Errors
/// A [`Refusal`].
pub async fn exchange_partials(
    ctx: &Arc<SignContext>,
    leader: NodeName,
    request: v1::ExchangePartialsRequest,
) -> Result<v1::ExchangePartialsResponse, Refusal> {
    ctx.fences.record_last_entry(&leader, request.leaf.map(wire::signed_message_from_proto));
    let exchange = PartialExchange {
        presignature: Digest::from_slice(&request.presignature).ok_or_else(|| Refusal::malformed("presignature"))?,
        votes: request.votes.into_iter().map(wire::signed_message_from_proto).collect(),
        partial: request.partial,
    };
    let ExchangedPartial { key, partial } = member::exchange_partials(&NodeHost::new(ctx), &leader, exchange).await?;
    ctx.record_signature(&key, SigningRole::Participant);
    Ok(v1::ExchangePartialsResponse { partial, leaf: None })
}

/// Suspends this node's early votes in the limit buckets in which another leader is about to reserve budget.
///
/// # Errors
/// `MALFORMED`.
pub fn check_reservations(
    ctx: &SignContext,
    request: &v1::CheckReservationsRequest,
) -> Result<v1::CheckReservationsResponse, Refusal> {
    let reservations = Reservations::from_bytes(&request.claims).map_err(|_| Refusal::malformed("claims"))?;
    Ok(v1::CheckReservationsResponse { in_use: ctx.budget_holds().suspend_early_votes(&reservations, now()) })
}

/// Runs this node's side of a session.
async fn participate(
    ctx: Arc<SignContext>,
    JoinedSession { guards: session_guards, mut inbox, inputs, presigned }: JoinedSession<NodeHost>,
) {
    tracing::info!(attempt = inputs.attempt.0, "this node joins the signing session");
    let intent = inputs.reserved.permit().subject().intent();
    let key = intent.key.clone();
    let tenant = intent.tenant.clone();
    let request = intent.request_id;
    inbox.on_stall = OnStall::TakeOver { leader: inputs.leader.clone(), tenant, request };
    // The driver has logged the failure and told the other members.
    if drive_signature(&ctx, inbox, inputs, presigned).await.is_ok() {
        ctx.record_signature(&key, SigningRole::Participant);
    }
    drop(session_guards);
}

/// Handles a request from a leader or a home node for this node's vote on a limit reservation.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote(
    ctx: &Arc<SignContext>,
    leader: NodeName,
    request: v1::VoteRequest,
) -> Result<v1::VoteResponse, Refusal> {
    let host = NodeHost::new(ctx);
    ctx.check_same_bundle(&leader, &request.bundle_digest)?;
    let approvals = wire::envelopes_from_proto(request.approvals);
    let verified = request::verify_forwarded(ctx, request.intent, &IntentSender::Peer(leader.clone()))
        .await?
        .with_approvals(approvals);
    tracing::Span::current().record("request", verified.intent().request_id.to_string());
    let vote_request = member::begin_vote(&host, &verified, &request.vote)?;
    if vote_request.body.home().is_some() {
        let vote = limits::home::vote(ctx, &leader, &verified, &vote_request.body, request.told, host.received_at());
        return offload(ctx, verified.intent(), vote).await;
    }
    epochs::catch_up_if_signers_differ(&ctx.shares, &leader, &verified.intent().key, &vote_request.body.signers).await;
    let key = request::get_or_fetch_key(ctx, &leader, &verified.intent().key).await;
    Ok(match offload(ctx, verified.intent(), member::vote(&host, leader, &verified, key, vote_request)).await? {
        VoteOutcome::Vote(vote) => {
            v1::VoteResponse { vote: Some(wire::signed_message_to_proto(&vote)), in_the_way: Vec::new(), leaf: None }
        }
        VoteOutcome::Conflict(conflicts) => {
            v1::VoteResponse { vote: None, in_the_way: limits::conflicts_to_proto(&conflicts), leaf: None }
        }
    })
}

/// Reports this node's attempts at a request.
///
/// # Errors
/// A [`Refusal`].
pub async fn recover(
    ctx: &Arc<SignContext>,
    peer: NodeName,
    request: v1::RecoverRequest,
) -> Result<v1::RecoverResponse, Refusal> {
    let verified = request::verify_forwarded(ctx, request.intent, &IntentSender::Peer(peer.clone())).await?;
    // A report does not reserve the request ID. With its old share, this node could still sign a request that it has
    // just reported as unknown.
    epochs::check_not_behind(&ctx.shares, &peer, &verified.intent().key, Epoch(request.epoch)).await?;
    let reports = member::report(&NodeHost::new(ctx), &verified).await?;
    let attempts = reports.attempts.into_iter().map(messages::report_to_proto).collect();
    Ok(v1::RecoverResponse { result: reports.result.unwrap_or_default(), attempts, leaf: None })
}

/// Says whether a request is signed. Unlike the other calls, it fetches no content and does not log an invalid intent.
///
/// # Errors
/// A [`Refusal`].
pub fn read_outcome(
    ctx: &Arc<SignContext>,
    request: v1::ReadOutcomeRequest,
) -> Result<v1::ReadOutcomeResponse, Refusal> {
    let verified = admit::verify_intent(&ctx.bundle(), wire::envelope_from_proto(request.intent)?)?;
    // The results of other requests, such as forwards, stay at their home node.
    ctx.keys.get(&verified.intent().key).ok_or(Reason::KeyNotFound)?;

    // This is read first, because storing a result ends the pending state.
    let is_pending = may_be_pending(ctx, &verified.intent().tenant, verified.intent().request_id);
    let outcome = match member::outcome(&NodeHost::new(ctx), &verified, Epoch(request.epoch))? {
        Outcome::NotSigned | Outcome::Unknown if is_pending => Outcome::MayBeSigned,
        outcome => outcome,
    };
    Ok(messages::outcome_to_proto(outcome))
}
