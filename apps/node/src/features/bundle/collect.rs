//! Leads a voting round for a bundle, and activates the bundle when a quorum has voted. Any node may do so at any time.

use crate::clock::now;
use crate::features::bundle::position::Position;
use crate::features::bundle::query::{Query, Replies, Reply, Step, check_quorum};
use crate::features::bundle::stance::Candidate;
use crate::features::bundle::{self, BundleContext, BundleState, consents, gossip, polls, propose, revote, vote};
use crate::timings::timings;
use std::sync::Arc;
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote, rounds};
use tally_domain::boot::SignedMessage;
use tally_domain::quorum::quorum_without;
use tally_domain::{NodeName, Reason, Refusal};

/// Collects votes, and activates the bundle when there are enough.
///
/// # Errors
/// `PARTICIPANTS`, with the nodes that it `waits_for`; or the reason why this node does not vote.
pub async fn collect(ctx: &Arc<BundleContext>, name: BundleName) -> Result<(), Refusal> {
    let outcome = try_collect(ctx, name).await;
    // Another node may have been faster.
    match bundle::find(ctx, name)?.map(|known| known.state) {
        Some(BundleState::Active) => Ok(()),
        _ => outcome,
    }
}

async fn try_collect(ctx: &Arc<BundleContext>, name: BundleName) -> Result<(), Refusal> {
    let candidate = Candidate::load(ctx, bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?).await?;
    let Candidate { known, active, change, .. } = &candidate;
    if !known.has_vote {
        candidate.check_not_vetoed()?;
    }
    let position = Position::load(ctx, active)?;
    let mut query =
        Query { excluded: change.removed.clone(), proof: position.proof(name)?, ..Query::poll(position.voter.kind) };
    let mut votes = gather(ctx, &candidate, &query).await;
    // A change of nodes that has no vote blocks nothing, so the admins can sign one that removes the lost node too.
    if votes.is_err() && (change.is_empty() || known.has_vote) {
        query.excluded.extend(consents::declared_gone(ctx, active.roster()));
        if query.excluded != change.removed {
            votes = gather(ctx, &candidate, &query).await;
        }
    }
    propose::activate_certified(ctx, &bundle::bytes(ctx, &name.digest)?, &BundleCertificate { votes: votes? }).await?;
    gossip::announce_to_all(ctx, name).await.map(drop)
}

/// Polls first, so that nodes sign nothing for a bundle that cannot pass now. A veto of it can then still be final.
async fn gather(ctx: &Arc<BundleContext>, candidate: &Candidate, query: &Query) -> Result<Vec<SignedMessage>, Refusal> {
    let mut replies = poll(ctx, candidate.name, query).await?;
    revote::note_split(ctx, candidate, query, &replies).await?;
    // For a change of nodes, the admins need the list of all operators whose consent is missing.
    if let Some(own) = replies.get(ctx.name()).and_then(Reply::refusal)
        && candidate.change.is_empty()
        && own.reason != Reason::Contention
    {
        return Err(own.clone());
    }
    if polls::are_needed(ctx, query.kind) {
        return polls::gather(ctx, candidate, query, replies).await;
    }
    check_agreed(ctx, candidate, query, &replies).await?;
    replies.retain(|node, _| !query.excluded.contains(node));
    let gone = consents::declared_gone(ctx, candidate.active.roster());
    let remaining = replies.iter().filter(|(node, _)| !gone.contains(*node));
    let numbers = remaining.filter_map(|(_, reply)| reply.answer()).map(|answer| answer.next_round);
    let number = numbers.filter(|number| rounds::is_valid_number(*number, now())).max().ok_or(Reason::Contention)?;
    let proof = signatures(ctx, candidate, &query.with_step(Step::Ready(number)), &mut replies).await?;
    signatures(ctx, candidate, &Query { proof, ..query.with_step(Step::Vote(number)) }, &mut replies).await
}

/// Asks every node, including this one.
pub async fn poll(ctx: &Arc<BundleContext>, name: BundleName, query: &Query) -> Result<Replies, Refusal> {
    let mut replies = gossip::ask(ctx, ctx.peers.by_reachability(), name, query).await?;
    replies.insert(ctx.name().clone(), Reply::Answered(vote::answer(ctx, name, query).await?));
    Ok(replies)
}

/// Has this node sign, and then the peers that answered the previous step. Returns the signatures of a quorum.
pub async fn signatures(
    ctx: &Arc<BundleContext>,
    candidate: &Candidate,
    query: &Query,
    replies: &mut Replies,
) -> Result<Vec<SignedMessage>, Refusal> {
    let name = candidate.name;
    let roster = candidate.active.roster();
    replies.insert(ctx.name().clone(), Reply::Answered(vote::answer(ctx, name, query).await?));
    let peers = replies.iter().filter(|(node, reply)| *node != ctx.name() && reply.answer().is_some());
    let peers = peers.map(|(node, _)| node.clone()).collect();
    replies.extend(gossip::ask(ctx, peers, name, query).await?);
    let expected = vote::statement(ctx, candidate, query);
    let verify = |message: &SignedMessage| match query.step {
        Step::Ready(_) => BundleVote::verify_ready(query.kind, message, roster),
        _ => BundleVote::verify(message, roster),
    };
    let mut signed = Vec::new();
    for (node, reply) in &mut *replies {
        match reply.answer().map(|answer| &answer.outcome) {
            Some(Ok(Some(message))) if verify(message).is_ok_and(|(by, vote)| by == *node && vote == expected) => {
                signed.push(message.clone());
            }
            Some(Ok(_)) => {
                *reply = Reply::Refused(
                    Refusal::new(Reason::BundleWaits).with("detail", "it has not signed what it was asked to"),
                )
            }
            Some(Err(_)) | None => {}
        }
    }
    check_agreed(ctx, candidate, query, replies).await?;
    Ok(signed)
}

/// Checks that enough nodes have agreed to a step.
pub async fn check_agreed(
    ctx: &Arc<BundleContext>,
    candidate: &Candidate,
    query: &Query,
    replies: &Replies,
) -> Result<(), Refusal> {
    catch_up_if_behind(ctx, replies).await;
    let excluded = &candidate.change.removed | &query.excluded;
    check_quorum(&quorum_without(candidate.active.roster(), &excluded), replies)?;
    if matches!(query.step, Step::Vote(_) | Step::VoteWithoutRound) && !revote::is_revote(&candidate.active, query.kind)
    {
        return Ok(());
    }
    check_quorum(&candidate.required(query.kind, &excluded), replies)
}

/// Catches up with a peer whose reply says that it has activated a successor already.
pub async fn catch_up_if_behind(ctx: &Arc<BundleContext>, replies: &Replies) {
    let is_ahead = |peer: &NodeName| replies.get(peer).is_some_and(|reply| reply.has_reason(Reason::BundleSettled));
    if let Some(peer) = ctx.peers.by_reachability().into_iter().find(is_ahead) {
        // A lying peer must not hold up the round. The next heartbeat continues a catch-up that takes longer.
        let _ = tokio::time::timeout(timings().bundle_gossip, gossip::catch_up(ctx, &peer)).await;
    }
}
