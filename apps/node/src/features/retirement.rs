//! Retires and destroys keys for clients. A majority of nodes must vote, and each evaluates the policy itself. The
//! leader then sends the quorum certificate to every node and returns each node's progress.

use super::erase::erase;
use crate::approval::{cancel, stored_approvals};
use crate::bundle;
use crate::disk::commit;
use crate::freeze;
use crate::node::{Node, now};
use crate::peers::retirements::{certificate_in, certificate_out, own_record, receive};
use crate::pipeline::{self, ActionLock, Admitted, Call, Request, RunningRequest, Work, majority};
use crate::request;
use crate::wire;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyState;
use tally_domain::key::end::{KeyRetirement, RetirementCertificate, RetirementState, RetirementVote};
use tally_domain::reason::Cause;
use tally_domain::{Edition, Intent, KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::{VerifiedIntent, check_sign_times};
use tally_signer::approval::{ApprovalQuery, check_not_rejected};
use tally_signer::request::ClearedPermit;
use tally_signer::retirement::{RetirementRequest, admit_retirement};

/// Retires or destroys a key for a client. If the operation is already certified, only completes it on the nodes that
/// are behind.
///
/// # Errors
/// A [`Refusal`]; `PARTICIPANTS` when fewer than a majority of nodes permit it.
pub async fn retire_or_destroy(call: Call, kind: KeyRetirement) -> Result<v1::KeyEnd, Refusal> {
    let request = call.verify(kind.action()).await?;
    let (node, key) = (&request.node.clone(), &request.opened.intent().key.clone());
    let rule = if is_certified(&request, kind).await { String::new() } else { pipeline::run(request, admit).await? };
    let retired = node.retirements.get(key).ok_or(Reason::Tampered)?;
    own_record(node, &retired.vote)?;
    let (bundle, certificate) = (node.bundle(), certificate_out(&retired.certificate));
    let nodes = join_all(bundle.roster().nodes.iter().map(|at| announce(node, &at.name, key, &certificate))).await;
    Ok(v1::KeyEnd { rule, request_id: retired.vote.request_id.0.to_vec(), certificate: Some(certificate), nodes })
}

/// Whether the operation is already certified and the client may request it. If so, it needs no more votes or
/// approvals.
async fn is_certified(Request { node, opened, .. }: &Request, kind: KeyRetirement) -> bool {
    let intent = opened.intent();
    if node.retirements.state(&intent.key) < Some(kind.certified()) || check_still_valid(node, opened).is_err() {
        return false;
    }
    let _turn = Certify::prepare(node, intent).await;
    let operation = node.with_key(&intent.key, |key| RetirementRequest::read(intent, key));
    let decided = operation.and_then(|operation| ApprovalQuery::of(opened, &operation).decide(&node.bundle(), now()));
    decided.err().is_none_or(|refusal| refusal.reason == Reason::ApprovalsRequired)
}

/// Checks that a request is either completed, or within its validity period and neither cancelled nor rejected.
fn check_still_valid(node: &Node, opened: &VerifiedIntent) -> Result<(), Refusal> {
    if request::stored_result(node, opened)?.is_some() {
        return Ok(());
    }
    let intent = opened.intent();
    check_sign_times(intent, now())?;
    cancel::check_not_cancelled(node, &intent.tenant, intent.request_id)?;
    check_not_rejected(&stored_approvals(node, &intent.tenant, intent.request_id)?)
}

fn admit(node: &Node, opened: VerifiedIntent, _: Option<&[u8]>) -> Admitted<Certify> {
    let (name, freezes) = (opened.intent().key.clone(), node.freezes.ledger());
    let permit =
        node.with_key(&name, |key| admit_retirement(opened, key, &freezes, node.name(), &node.bundle(), now()))?;
    // The name of a pending key may still be assigned to a different key record.
    let state = node.hsm_keys.get(&name).map(|held| held.state()).or_else(|| Some(node.keys.get(&name)?.state));
    if state == Some(KeyState::Active) { Ok((permit, Certify)) } else { Err(Reason::KeyNotActive.into()) }
}

struct Certify;

impl Work for Certify {
    type Operation = RetirementRequest;
    /// The rule that permitted the request.
    type Response = String;

    const TIME_MAX: Duration = pipeline::UNLIMITED;

    /// Fetches the record of a threshold key, because a witness has none of its own.
    async fn prepare<'a>(node: &'a Arc<Node>, intent: &Intent) -> ActionLock<'a> {
        if node.hsm_keys.get(&intent.key).is_none() {
            request::fetch_key_record(node, &intent.key).await;
        }
        None
    }

    fn repeat(_: &Node, _: &Intent, _: &[u8]) -> Result<Option<String>, Refusal> {
        Ok(Some(String::new()))
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: ClearedPermit<RetirementRequest>,
        running: &RunningRequest,
    ) -> Result<String, Refusal> {
        let (own, vote) = (cast(node, &started).await?, started.vote());
        let proposal = &v1::ProposeKeyEndRequest {
            intent: Some(wire::envelope_out(started.verified().envelope())),
            bundle_digest: started.bundle().0.to_vec(),
            approvals: started.approvals().iter().map(wire::envelope_out).collect(),
            retirement: node.retirements.get(&vote.key).map(|retired| certificate_out(&retired.certificate)),
        };
        let request_vote = |peer| async move {
            check_updated(node, &peer)?;
            Ok(node
                .peers
                .call_with_probe(&peer, |mut p| async move { p.propose_key_end(proposal.clone()).await })
                .await?
                .vote)
        };
        let votes = majority::collect(node, own, request_vote, |statement, roster| {
            RetirementVote::verify(statement, roster).ok().and_then(|(by, peer_vote)| (peer_vote == vote).then_some(by))
        });
        let (votes, needed) = (votes.await?, RetirementCertificate::votes_needed(node.bundle().roster()));
        if votes.len() < needed {
            return Err(Refusal::new(Reason::Participants).with_cause(Cause::TooFew { needed, available: votes.len() }));
        }
        receive(node, RetirementCertificate { votes }).await?;
        // `learn` has completed the request, unless another request for the same operation came first.
        running.complete(Default::default(), vote.to_bytes()).await?;
        Ok(started.rule().to_owned())
    }
}

/// Answers a leader with this node's vote, if this node's policy permits the request.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_proposal(
    node: &Arc<Node>,
    leader: NodeName,
    proposal: v1::ProposeKeyEndRequest,
) -> Result<v1::ProposeKeyEndResponse, Refusal> {
    bundle::leader_bundle::check(node, &leader, &proposal.bundle_digest).await?;
    if let Some(retirement) = proposal.retirement {
        receive(node, certificate_in(retirement)).await?;
    }
    let (mut request, _guard) = Request::from_leader(node, leader, proposal.intent).await?;
    let approvals = proposal.approvals.into_iter().map(|approval| wire::envelope_in(Some(approval)));
    request.opened = request.opened.with_approvals(approvals.collect::<Result<_, _>>()?);
    let _turn = Certify::prepare(node, request.opened.intent()).await;
    let vote = cast(node, &pipeline::join(&request, admit).await?).await?;
    Ok(v1::ProposeKeyEndResponse { vote: Some(wire::signed_message_out(&vote)) })
}

/// Signs this node's vote. It is on the disk before it is returned.
async fn cast(node: &Node, started: &ClearedPermit<RetirementRequest>) -> Result<SignedMessage, Refusal> {
    let (vote, batch) = started.sign_vote(&node.boot, now());
    commit(node, batch).await?;
    Ok(vote)
}

/// Asks one node to apply a quorum certificate. Returns the state that the node reports, or the reason for the failure.
async fn announce(
    node: &Arc<Node>,
    to: &NodeName,
    key: &KeyName,
    certificate: &v1::KeyEndCertificate,
) -> v1::KeyEndAtNode {
    let response = async {
        if to == node.name() {
            return Ok(finish(node, key).await);
        }
        check_updated(node, to)?;
        if node.freezes.ledger().check_unfrozen(key).is_err() {
            // The peer must not erase the key because it has missed the freeze.
            freeze::gossip::announce_to(node, to).await;
        }
        let request = v1::AnnounceKeyEndRequest { certificate: Some(certificate.clone()) };
        node.peers.call_with_probe(to, |mut p| async move { p.announce_key_end(request).await }).await
    };
    let (state, reason) = match response.await {
        Ok(response) => (RetirementState::parse(&response.state), Reason::parse(&response.reason)),
        Err(refusal) => (None, Some(refusal.reason)),
    };
    let (state, reason) = (state.map_or("", RetirementState::as_str).into(), reason.map_or("", Reason::as_str).into());
    v1::KeyEndAtNode { node: to.to_string(), state, reason }
}

/// Applies a quorum certificate from a peer and returns this node's progress.
///
/// # Errors
/// As [`receive`].
pub async fn on_announcement(
    node: &Arc<Node>,
    request: v1::AnnounceKeyEndRequest,
) -> Result<v1::AnnounceKeyEndResponse, Refusal> {
    let key = receive(node, certificate_in(request.certificate.unwrap_or_default())).await?;
    Ok(finish(node, &key).await)
}

async fn finish(node: &Node, key: &KeyName) -> v1::AnnounceKeyEndResponse {
    let reason = erase(node, key).await.err().map_or("", |refusal| refusal.reason.as_str()).into();
    v1::AnnounceKeyEndResponse { state: node.retirements.state(key).map_or("", RetirementState::as_str).into(), reason }
}

/// Fails for a peer that runs the first release. It lacks these calls and would otherwise appear unreachable.
fn check_updated(node: &Node, peer: &NodeName) -> Result<(), Refusal> {
    let is_older = node.peers.status(peer).edition == Some(Edition::One.number());
    if is_older { Err(Reason::BundleEdition.into()) } else { Ok(()) }
}
