//! This node's side of a voting round. It applies the rules of `tally_domain::activation::rounds`, and stores what it
//! signs before it answers.

use crate::clock::now;
use crate::features::bundle::position::Position;
use crate::features::bundle::query::{Answer, Query, Step};
use crate::features::bundle::stance::{self, Candidate};
use crate::features::bundle::{self, BundleContext, BundleState, revote};
use crate::state::disk::commit;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::{BundleEvent, EventBody};
use tally_domain::activation::rounds::{self, Declined, NO_ROUND, Round, Stance, VoteKind, Voter};
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote, ReadyProof};
use tally_domain::boot::SignedMessage;
use tally_domain::{Reason, Refusal};
use tally_ports::store::{BundleWrite, RoundRow, Write, WriteBatch};

/// Answers a query from this node or a peer.
pub async fn answer(ctx: &Arc<BundleContext>, name: BundleName, query: &Query) -> Result<Answer, Refusal> {
    let ctx = ctx.clone();
    let query = query.clone();
    // A task of its own holds the lock until the write has ended, even if the caller disconnects.
    let work = tokio::spawn(async move {
        let _lock = ctx.proposals.write_lock().await;
        let position = Position::load(&ctx, &ctx.bundle())?;
        let outcome = decide(&ctx, name, &position, &query).await.map_err(|refusal| {
            // Callers count `BUNDLE_VETOED` as a node that blocks the bundle.
            if refusal.reason == Reason::BundleVetoed && position.is_committed_to(name) {
                return contention("it received a veto after it had signed for the bundle");
            }
            refusal
        });
        let next_round = position.voter.next_number(name);
        let has_permanent_vote = position.permanent_vote.is_some();
        Ok(Answer { outcome, next_round, has_permanent_vote })
    });
    work.await.map_err(|_| Reason::Bug)?
}

/// The statement that nodes sign in answer to a query.
pub fn statement(ctx: &BundleContext, candidate: &Candidate, query: &Query) -> BundleVote {
    BundleVote {
        cluster: ctx.boot.cluster.clone(),
        previous: candidate.active.digest(),
        bundle: candidate.name,
        excluded: &candidate.change.removed | &query.excluded,
        round: match (query.step, query.kind) {
            (Step::Ready(number), _) | (Step::Vote(number), VoteKind::Repeatable) => number,
            _ => NO_ROUND,
        },
    }
}

async fn decide(
    ctx: &Arc<BundleContext>,
    name: BundleName,
    position: &Position,
    query: &Query,
) -> Result<Option<SignedMessage>, Refusal> {
    let known = bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?;
    // A collecting node of 0.3.0 needs the vote even if the bundle is active here by now.
    if let (Step::VoteWithoutRound, Some(voted), Some(_)) = (query.step, &known.row.vote, &known.row.activated) {
        return Ok(SignedMessage::decode(voted.as_slice()).map(Some).map_err(tampered("a bundle's vote"))?);
    }
    // The rules below would say the same, but loading the bundle is slow, and peers announce every vetoed one.
    let is_plain_poll = query.step == Step::Poll && query.proof.is_empty();
    if is_plain_poll && known.state == BundleState::Vetoed && !known.has_vote && !bundle::changes_nodes(&known.row) {
        return Err(stance::vetoed(&known));
    }

    let candidate = Candidate::load(ctx, known).await?;
    let voter = position.voter;
    let vote = statement(ctx, &candidate, query);
    // A veto is the reason that the caller needs most, whatever else is in the way.
    let prefer_veto = |refusal| candidate.check_not_vetoed().err().unwrap_or(refusal);
    revote::check_same_kind(&candidate.active, voter.kind, query.kind).map_err(prefer_veto)?;
    candidate.check_may_sign(ctx, position, &vote.excluded).map_err(prefer_veto)?;
    let after = apply_rules(ctx, &candidate, voter, query, &vote).await.map_err(prefer_veto)?;
    let message = match query.step {
        Step::Poll | Step::Confirm if voter.kind == VoteKind::Repeatable || !voter.has_voted_for(name) => {
            return Ok(None);
        }
        Step::Ready(_) => vote.sign_ready(voter.kind, ctx.boot.key(), ctx.boot.cert()),
        _ => vote.sign(ctx.boot.key(), ctx.boot.cert()),
    };
    // Otherwise the choice is durable already. It does not depend on which nodes are excluded.
    if after != voter {
        commit(ctx, batch(ctx, &candidate, voter, query, message.clone())).await?;
    }
    Ok(Some(message))
}

/// Returns this node's state after the query's step.
async fn apply_rules(
    ctx: &Arc<BundleContext>,
    candidate: &Candidate,
    voter: Voter,
    query: &Query,
    vote: &BundleVote,
) -> Result<Voter, Refusal> {
    let bundle = candidate.name;
    let proof = proven_round(candidate, query);
    let willingness = candidate.check_willing(ctx, &vote.excluded, query.step).await;
    let stance = match (candidate.check_not_vetoed(), &willingness) {
        (Err(_), _) => Stance::Vetoed,
        (Ok(()), Err(_)) => Stance::Unwilling,
        (Ok(()), Ok(())) => Stance::Willing,
    };
    let outcome = match query.step {
        Step::Poll | Step::Confirm => voter.supports(bundle, proof, stance).map(|()| voter),
        Step::Ready(number) | Step::Vote(number) if !rounds::is_valid_number(number, now()) => {
            return Err(contention("the round's number is too high"));
        }
        Step::Ready(number) => voter.ready(Round { number, bundle }, proof, stance),
        Step::Vote(number) => voter.vote(Round { number, bundle }, proof, stance),
        Step::VoteWithoutRound if voter.kind == VoteKind::Repeatable => Err(Declined::NoProof),
        Step::VoteWithoutRound => {
            let voted = voter.voted.or(Some(vote.in_round()));
            voter.supports(bundle, proof, stance).map(|()| Voter { voted, ..voter })
        }
    };
    outcome.map_err(|declined| match declined {
        Declined::LaterRound => contention("a round for another bundle has begun"),
        Declined::VotedFor(other) => contention(format!("it has voted for version {}", other.version)),
        Declined::NoProof => Refusal::new(Reason::Participants).with("detail", "too few nodes are shown to be ready"),
        Declined::Objects => willingness.err().unwrap_or_else(|| Reason::BundleVetoed.into()),
    })
}

/// The round of the query's proof, if that is valid.
fn proven_round(candidate: &Candidate, query: &Query) -> Option<Round> {
    let ReadyProof { vote, signers, .. } =
        ReadyProof::verify(query.kind, &query.proof, candidate.active.roster()).ok()?;
    let is_complete = candidate.required(query.kind, &vote.excluded).is_reached_by(&signers);
    (is_complete && vote.previous == candidate.active.digest()).then(|| vote.in_round())
}

/// Rounds with permanent votes log only the vote, because auditors of 0.3.0 must be able to read those editions' logs.
fn batch(
    ctx: &BundleContext,
    candidate: &Candidate,
    before: Voter,
    query: &Query,
    message: SignedMessage,
) -> WriteBatch {
    let previous = candidate.active.digest();
    let bundle = candidate.name;
    let kind = before.kind;
    let proof = proven_round(candidate, query).map(|_| query.proof.clone()).unwrap_or_default();
    let mut writes = Vec::new();
    let mut events = Vec::new();
    let is_vote = !matches!(query.step, Step::Ready(_));
    if let Step::Ready(number) | Step::Vote(number) = query.step {
        let proof = is_vote.then(|| BundleCertificate { votes: proof.clone() }.encode_to_vec());
        writes.push(BundleWrite::Round { previous, row: RoundRow { kind, round: Round { number, bundle }, proof } });
    }
    let is_first_vote = is_vote && before.voted.is_none();
    if is_first_vote && revote::is_revote(&candidate.active, kind) {
        events.push(BundleEvent::VotesAnnulled { previous });
    }
    match kind {
        VoteKind::Repeatable if is_vote => events.push(BundleEvent::VotedInRound { message, proof }),
        VoteKind::Repeatable => events.push(BundleEvent::Ready { message, proof }),
        VoteKind::Permanent if is_first_vote => {
            let removed_nodes = candidate.change.removed.iter().cloned().collect();
            writes.push(BundleWrite::Vote { previous, bundle, message: message.encode_to_vec(), removed_nodes });
            events.push(BundleEvent::Voted { message });
        }
        VoteKind::Permanent => {}
    }
    WriteBatch {
        writes: writes.into_iter().map(Write::Bundle).collect(),
        log_entries: events.into_iter().map(|event| ctx.log_entry(EventBody::Bundle(event))).collect(),
    }
}

fn contention(detail: impl Into<String>) -> Refusal {
    Refusal::new(Reason::Contention).with("detail", detail)
}
