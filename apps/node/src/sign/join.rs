//! Handles calls from a leading node: verifies the intent, lets `tally_signer::member` decide, and encodes the
//! response.

use super::drive::drive_signature;
use super::host::NodeHost;
use super::messages;
use crate::bundle;
use crate::limits;
use crate::node::Node;
use crate::node::last_signed::Part;
use crate::peers::epochs;
use crate::request::{self, aside};
use crate::wire;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::{Attempt, Epoch, NodeName, Refusal};
use tally_proto::v1;
use tally_signer::member::{self, Joined, Proposal, ProposalAnswer, VoteAnswer};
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
    bundle::same::check(node, &leader, &request.bundle_digest).await?;
    let attempt = Attempt(request.attempt);
    member::check_possible(attempt)?;
    let approvals = wire::envelopes_in(request.approvals);
    let opened = request::open(node, request.intent, &Origin::Peer(leader.clone())).await?.with_approvals(approvals);
    tracing::Span::current().record("request", opened.intent().request_id.to_string());
    epochs::check_same(node, &leader, &opened.intent().key, Epoch(request.epoch.max(1))).await?;
    let proposal = Proposal {
        session: wire::session(&request.session)?,
        attempt,
        signers: request.signers,
        claims: request.claims,
        abandonments: request.abandonments.into_iter().map(wire::statement_in).collect(),
        ahead: messages::ahead_in(node, &leader, &request.presignature, request.offer)?,
    };
    let mut response = v1::ProposeSignResponse::default();
    match aside(node, opened.intent(), member::join(&NodeHost::new(node), leader, &opened, &proposal)).await? {
        ProposalAnswer::Joins(joined) => drop(tokio::spawn(take_part(node.clone(), joined).in_current_span())),
        ProposalAnswer::Signs(reply) => {
            (response.offer, response.partial) = (Some(messages::offer_out(node, &reply.offer)), reply.partial);
        }
        ProposalAnswer::OutOfStock => response.out_of_stock = true,
        ProposalAnswer::Completed(result) => response.result = result,
        ProposalAnswer::InTheWay(found) => response.in_the_way = limits::in_the_way_out(&found),
    }
    Ok(response)
}

/// Runs this node's side of a session.
async fn take_part(node: Arc<Node>, Joined { held, seat, start, presigned }: Joined<NodeHost>) {
    tracing::info!(attempt = start.attempt.0, "joins");
    let key = start.claimed.permit().subject().intent().key.clone();
    // The driver has logged the failure and told the other members.
    if drive_signature(&node, seat, start, presigned).await.is_ok() {
        node.note_signed(&key, Part::Took);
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
    let opened = request::open(node, request.intent, &Origin::Peer(leader.clone())).await?.with_approvals(approvals);
    tracing::Span::current().record("request", opened.intent().request_id.to_string());
    let host = NodeHost::new(node);
    let asked = member::begin_vote(&host, &opened, &request.vote)?;
    if asked.body.home().is_some() {
        let vote = limits::home::vote(node, &leader, &opened, &asked.body, request.told);
        return aside(node, opened.intent(), vote).await;
    }
    epochs::follow_signers(node, &leader, &opened.intent().key, &asked.body.signers).await;
    let key = request::known_key(node, &leader, &opened.intent().key).await;
    Ok(match aside(node, opened.intent(), member::vote(&host, leader, &opened, key, asked)).await? {
        VoteAnswer::Vote(vote) => {
            v1::VoteResponse { vote: Some(wire::statement_out(&vote)), in_the_way: Vec::new(), leaf: node.last_leaf() }
        }
        VoteAnswer::InTheWay(found) => {
            v1::VoteResponse { vote: None, in_the_way: limits::in_the_way_out(&found), leaf: None }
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
    let opened = request::open(node, request.intent, &Origin::Peer(peer.clone())).await?;
    // A report does not reserve the request ID. With its old share, this node could still sign a request that it has
    // just reported as unknown.
    epochs::check_not_behind(node, &peer, &opened.intent().key, Epoch(request.epoch)).await?;
    let reports = member::report(&NodeHost::new(node), &opened).await?;
    let attempts = reports.attempts.into_iter().map(messages::report_out).collect();
    Ok(v1::RecoverResponse { result: reports.result.unwrap_or_default(), attempts, leaf: node.last_leaf() })
}
