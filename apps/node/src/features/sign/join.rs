//! Handles calls from a leading node: verifies the intent, lets `tally_signer::member` decide, and encodes the
//! response.

use super::drive::drive_signature;
use super::host::NodeHost;
use super::messages;
use crate::bundle;
use crate::limits;
use crate::node::Node;
use crate::node::last_signed::SigningRole;
use crate::peers::epochs;
use crate::request::{self, offload};
use crate::wire;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::{Attempt, Epoch, NodeName, Refusal};
use tally_proto::v1;
use tally_signer::member::{self, JoinedSession, Proposal, ProposalResponse, VoteOutcome};
use tracing::Instrument as _;

/// Answers a proposal to sign: joins, returns the result if there is one already, or refuses.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose_sign(
    node: &Arc<Node>,
    leader: NodeName,
    request: v1::ProposeSignRequest,
) -> Result<v1::ProposeSignResponse, Refusal> {
    node.check_signer()?;
    bundle::leader_bundle::check(node, &leader, &request.bundle_digest).await?;
    let attempt = Attempt(request.attempt);
    member::check_attempt_number(attempt)?;
    let approvals = wire::envelopes_in(request.approvals);
    let opened =
        request::verify_forwarded(node, request.intent, &Origin::Peer(leader.clone())).await?.with_approvals(approvals);
    tracing::Span::current().record("request", opened.intent().request_id.to_string());
    epochs::check_same(node, &leader, &opened.intent().key, Epoch(request.epoch.max(1))).await?;
    let proposal = Proposal {
        session: wire::session(&request.session)?,
        attempt,
        signers: request.signers,
        reservations: request.claims,
        abandonments: request.abandonments.into_iter().map(wire::signed_message_in).collect(),
        pooled: messages::presigned_in(node, &leader, &request.presignature, request.offer)?,
    };
    let mut response = v1::ProposeSignResponse::default();
    match offload(node, opened.intent(), member::join(&NodeHost::new(node), leader, &opened, &proposal)).await? {
        ProposalResponse::Joined(joined) => drop(tokio::spawn(participate(node.clone(), joined).in_current_span())),
        ProposalResponse::Signed(reply) => {
            (response.offer, response.partial) = (Some(messages::offer_out(node, &reply.offer)), reply.partial);
        }
        ProposalResponse::PresignatureMissing => response.out_of_stock = true,
        ProposalResponse::Completed(result) => response.result = result,
        ProposalResponse::Conflict(conflicts) => response.in_the_way = limits::conflicts_out(&conflicts),
    }
    Ok(response)
}

/// Runs this node's side of a session.
async fn participate(
    node: Arc<Node>,
    JoinedSession { guards: held, inbox: slot, start, presigned }: JoinedSession<NodeHost>,
) {
    tracing::info!(attempt = start.attempt.0, "joins");
    let key = start.reserved.permit().subject().intent().key.clone();
    // The driver has logged the failure and told the other members.
    if drive_signature(&node, slot, start, presigned).await.is_ok() {
        node.record_signature(&key, SigningRole::Participant);
    }
    drop(held);
}

/// Handles a request from a leader or a home node for this node's vote on a limit reservation.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote(node: &Arc<Node>, leader: NodeName, request: v1::VoteRequest) -> Result<v1::VoteResponse, Refusal> {
    node.check_same_bundle(&leader, &request.bundle_digest)?;
    let approvals = wire::envelopes_in(request.approvals);
    let opened =
        request::verify_forwarded(node, request.intent, &Origin::Peer(leader.clone())).await?.with_approvals(approvals);
    tracing::Span::current().record("request", opened.intent().request_id.to_string());
    let host = NodeHost::new(node);
    let vote_request = member::begin_vote(&host, &opened, &request.vote)?;
    if vote_request.body.home().is_some() {
        let vote = limits::home::vote(node, &leader, &opened, &vote_request.body, request.told);
        return offload(node, opened.intent(), vote).await;
    }
    epochs::catch_up_if_signers_differ(node, &leader, &opened.intent().key, &vote_request.body.signers).await;
    let key = request::get_or_fetch_key(node, &leader, &opened.intent().key).await;
    Ok(match offload(node, opened.intent(), member::vote(&host, leader, &opened, key, vote_request)).await? {
        VoteOutcome::Vote(vote) => v1::VoteResponse {
            vote: Some(wire::signed_message_out(&vote)),
            in_the_way: Vec::new(),
            leaf: node.last_log_entry(),
        },
        VoteOutcome::Conflict(conflicts) => {
            v1::VoteResponse { vote: None, in_the_way: limits::conflicts_out(&conflicts), leaf: None }
        }
    })
}

/// Reports this node's attempts at a request.
///
/// # Errors
/// A [`Refusal`].
pub async fn recover(
    node: &Arc<Node>,
    peer: NodeName,
    request: v1::RecoverRequest,
) -> Result<v1::RecoverResponse, Refusal> {
    let opened = request::verify_forwarded(node, request.intent, &Origin::Peer(peer.clone())).await?;
    // A report does not reserve the request ID. With its old share, this node could still sign a request that it has
    // just reported as unknown.
    epochs::check_not_behind(node, &peer, &opened.intent().key, Epoch(request.epoch)).await?;
    let reports = member::report(&NodeHost::new(node), &opened).await?;
    let attempts = reports.attempts.into_iter().map(messages::report_out).collect();
    Ok(v1::RecoverResponse { result: reports.result.unwrap_or_default(), attempts, leaf: node.last_log_entry() })
}
