//! Handles the voters outside the signer set S that a limit needs. Checks that enough are reachable, and interprets
//! their answers.

use super::LeaderHost;
use crate::member::VoteOutcome;
use crate::reservations::{Ballot, BucketConflict};
use crate::sign_permit::Permit;
use futures_util::future::select_all;
use std::collections::BTreeSet;
use tally_domain::boot::SignedMessage;
use tally_domain::reason::Cause;
use tally_domain::roster::Roster;
use tally_domain::{ExactReason, NodeName, Quorum, Reason, Refusal};

/// Checks that a quorum is reachable, if a limit needs one, before an attempt reserves any budget. Voters that did not
/// answer last time are probed again.
pub(super) async fn check_quorum_reachable(host: &impl LeaderHost, permit: &Permit) -> Result<(), Refusal> {
    if permit.charges().is_empty() {
        return Ok(());
    }

    let bundle = host.bundle();
    let quorum = Quorum::for_roster(bundle.roster());
    let reachable = reachable_voters(host, &quorum);
    if quorum.is_reached_by(&reachable) {
        return Ok(());
    }

    let voters = quorum.voters();
    let unreachable: Vec<_> = voters.difference(&reachable).cloned().collect();
    host.probe(&unreachable).await;
    let reachable = reachable_voters(host, &quorum);
    if quorum.is_reached_by(&reachable) {
        return Ok(());
    }

    let names: Vec<_> = voters.difference(&reachable).map(NodeName::as_str).collect();
    Err(Refusal::new(Reason::Voters)
        .with("node", names.join(","))
        .with("needed", quorum.votes().to_string())
        .with("available", reachable.len().to_string()))
}

pub(super) fn reachable_voters(host: &impl LeaderHost, quorum: &Quorum) -> BTreeSet<NodeName> {
    let mut voters = quorum.voters().clone();
    let can_vote = |peer: &NodeName| host.is_reachable(peer) && !host.is_fenced(peer) && !host.is_syncing(peer);
    voters.retain(|voter| voter == host.name() || can_vote(voter));
    voters
}

/// Asks all voters outside S at once, and counts their votes until the ballot lacks only those of S.
///
/// # Errors
/// The last refusal, with the conflicts that all voters have reported, once no quorum is possible.
pub(super) async fn collect_votes(
    host: &impl LeaderHost,
    permit: &Permit,
    roster: &Roster,
    ballot: &mut Ballot,
) -> Result<(), NoVote> {
    let mut voters = ballot.missing_voters();
    if voters.is_empty() {
        return Ok(());
    }

    let body = ballot.body().to_bytes();
    let mut requests = Vec::new();
    let mut conflicts = Vec::new();
    for voter in &voters {
        requests.push(Box::pin(host.request_vote(voter.clone(), permit, &body)));
    }

    while !requests.is_empty() && !ballot.missing_voters().is_empty() {
        let (response, index, others) = select_all(requests).await;
        // `select_all` removes the finished request in the same way.
        let voter = voters.swap_remove(index);
        requests = others;

        let why = match read_vote(&voter, response).map(|vote| ballot.add(&voter, vote, roster)) {
            Ok(Ok(())) => continue,
            Ok(Err(_)) => Refusal::new(Reason::Voters),
            Err(no_vote) => {
                conflicts.extend(no_vote.conflicts);
                no_vote.why
            }
        };

        if !ballot.record_refusal(voter) {
            let names: Vec<_> = ballot.refusing_voters().map(NodeName::as_str).collect();
            let why = if why.reason == Reason::Voters { why.with("node", names.join(",")) } else { why };
            return Err(NoVote { why, conflicts });
        }
    }
    Ok(())
}

/// The reason why a voter did not vote.
#[derive(Debug)]
pub struct NoVote {
    /// The refusal for the client, if no quorum is left without this voter.
    pub why: Refusal,
    /// The conflicting reservations at the voter.
    pub conflicts: Vec<BucketConflict>,
}

/// Extracts the vote from a voter's response. The vote is verified later, when it is counted.
///
/// # Errors
/// [`NoVote`]. A refusal that is about the voter, and not about the request, becomes `VOTERS`.
pub fn read_vote(voter: &NodeName, response: Result<VoteOutcome, Refusal>) -> Result<SignedMessage, NoVote> {
    let why = match response {
        Ok(VoteOutcome::Vote(vote)) => return Ok(vote),
        Ok(VoteOutcome::Conflict(conflicts)) => return Err(NoVote { why: Reason::Contention.into(), conflicts }),
        Err(refusal) if refusal.reason.is_of_the_node() && !is_limit_blocked(&refusal) => {
            Refusal::new(Reason::Voters).with("node", voter.as_str()).with_cause(Cause::Voter(refusal.reason))
        }
        Err(refusal) => refusal,
    };
    Err(NoVote { why, conflicts: Vec::new() })
}

/// Such a refusal reaches the client unchanged, because it names the limit and the end of the block.
fn is_limit_blocked(refusal: &Refusal) -> bool {
    refusal.exact() == Some(ExactReason::LIMIT_BLOCKED)
}

/// Whether the votes for a limit failed because voters do not answer: another attempt would wait for the same voters,
/// so the call ends, and the client can ask again with the same request id. A voter that answers but cannot vote yet
/// (`not_ready_reasons`) does not count: it may be able to a moment later. A voter whose limit is blocked counts.
pub(super) fn are_unreachable(refusal: &Refusal) -> bool {
    let not_ready_reasons = [Reason::KeyNotFound, Reason::KeyNotActive, Reason::BundleMismatch, Reason::Overloaded];
    is_limit_blocked(refusal)
        || refusal.reason == Reason::Voters
            && !refusal.voter_reason().is_some_and(|reason| not_ready_reasons.contains(&reason))
}
