//! Voting beside nodes of 0.3.0, which know no rounds. A node casts its permanent vote once its own poll has found a
//! quorum willing. This makes split votes less likely, but cannot rule them out.

use crate::features::bundle::query::{Answer, Query, Replies, Step};
use crate::features::bundle::stance::Candidate;
use crate::features::bundle::{self, BundleContext, collect, consents, vote};
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::activation::rounds::VoteKind;
use tally_domain::boot::SignedMessage;
use tally_domain::{EditionRule, NodeName, Reason, Refusal};

/// Whether a peer that is not gone has reported a version without rounds.
pub fn are_needed(ctx: &BundleContext, kind: VoteKind) -> bool {
    let lacks_rounds = |peer: &NodeName| {
        EditionRule::VotingRounds.is_missing_at(ctx.peers.status(peer).edition)
            && consents::check_gone(ctx, ctx.bundle().roster(), peer).is_err()
    };
    kind == VoteKind::Permanent && ctx.peers.by_reachability().iter().any(lacks_rounds)
}

/// Collects the votes of a quorum, given the replies to a poll.
pub async fn gather(
    ctx: &Arc<BundleContext>,
    candidate: &Candidate,
    query: &Query,
    mut replies: Replies,
) -> Result<Vec<SignedMessage>, Refusal> {
    if !candidate.known.has_vote {
        collect::check_agreed(ctx, candidate, query, &replies).await?;
    }
    collect::signatures(ctx, candidate, &query.with_step(Step::VoteWithoutRound), &mut replies).await
}

/// Answers a peer that asks for a vote without a round. A false claim that enough nodes are willing could waste this
/// node's vote, so it polls them itself.
pub async fn answer(ctx: &Arc<BundleContext>, name: BundleName, query: &Query) -> Result<Answer, Refusal> {
    let known = bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?;
    if known.row.vote.is_none() {
        let confirm = query.with_step(Step::Confirm);
        let own = vote::answer(ctx, name, &confirm).await?;
        if own.outcome.is_err() || !are_needed(ctx, query.kind) {
            return Ok(own);
        }
        let candidate = Candidate::load(ctx, known).await?;
        let replies = collect::poll(ctx, name, &confirm).await?;
        let agreed = collect::check_agreed(ctx, &candidate, &confirm, &replies).await;
        // Another collecting node may have obtained this node's vote meanwhile.
        if let Err(refusal) = agreed
            && bundle::find(ctx, name)?.is_none_or(|known| known.row.vote.is_none())
        {
            return Ok(Answer { outcome: Err(refusal), ..own });
        }
    }
    vote::answer(ctx, name, query).await
}
