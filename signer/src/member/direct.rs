//! The member's side of [direct signing](crate::direct).

use super::{ProposalResponse, check_still_active};
use crate::direct::{DirectVote, Offer, PartialExchange, Reply, STAGE, WaitingAttempt, combine, is_eligible};
use crate::host::Host;
use crate::reservations::Ballot;
use crate::session::{Failure, SessionError, concat_batches};
use crate::sign_session::{SignInputs, failure};
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_mpc::Presigned;
use tally_ports::store::{AttemptState, WriteBatch};

/// Verifies the leader's vote, and answers with this node's own. Without a limit, the answer also has this node's
/// partial signature. All of it is committed in one write batch with the permit, before anything is sent.
pub(super) async fn reply<S>(
    host: &impl Host,
    origin: &IntentSender,
    inputs: SignInputs,
    presigned: Presigned,
    leader_offer: Offer,
) -> Result<ProposalResponse<S>, Refusal> {
    if !is_eligible(inputs.reserved.permit()) {
        return Err(Refusal::new(Reason::ProtocolViolation)
            .with("detail", "this request needs a signing session and cannot be signed in one call"));
    }

    let now = host.now();
    let vote = || {
        let (own_vote, batch) = DirectVote::new(&inputs, presigned, now);
        Ok((own_vote.offer(&inputs), own_vote.accept(&inputs, leader_offer)?, batch))
    };

    // Under a limit, the two signers' votes need not be a quorum. The partial signature therefore waits for the second
    // call, which brings the other votes (invariant 19).
    if inputs.reserved.reservations().is_some() {
        let (offer, votes, batch) = compute(host, &inputs, false, vote).await?;
        commit_vote(host, origin, &inputs, batch).await?;
        host.pool().waiting.insert(Box::new(WaitingAttempt { inputs, votes, voted_at: host.now() }));
        return Ok(ProposalResponse::Voted(Box::new(offer)));
    }

    // The two votes are the whole certificate. Neither this node's vote nor its partial signature is sent before both
    // are on disk (invariant 5, and section 10.2 of the specification).
    let sign = || {
        let (offer, votes, batch) = vote()?;
        let unreleased = votes.partial(&inputs, now)?;
        Ok((offer, concat_batches(batch, unreleased.batch(&inputs.boot, now)), unreleased))
    };
    let (offer, batch, unreleased) = compute(host, &inputs, false, sign).await?;
    commit_vote(host, origin, &inputs, batch).await?;
    Ok(ProposalResponse::Signed(Box::new(Reply { offer, partial: unreleased.persisted().partial })))
}

/// A member's answer to the second call.
#[derive(Debug, Clone)]
pub struct ExchangedPartial {
    /// The key that has signed.
    pub key: KeyName,
    /// The member's partial signature. It is on the member's disk, together with the result.
    pub partial: Vec<u8>,
}

/// Answers a leader's second call. Checks the quorum certificate and the leader's partial signature, and commits this
/// node's partial signature and the result in one write batch.
///
/// # Errors
/// `SESSION_ABORTED` if the attempt no longer waits, for example after a restart. Any [`Refusal`] ends the attempt,
/// because the presignature is gone.
pub async fn exchange_partials(
    host: &impl Host,
    leader: &NodeName,
    exchange: PartialExchange,
) -> Result<ExchangedPartial, Refusal> {
    let has_ended = || {
        Refusal::new(Reason::SessionAborted).with("round", STAGE).with("detail", "the attempt has ended on this node")
    };

    // The attempt is removed before any check, so that its presignature serves only one call (invariant 6).
    let waiting = host.pool().waiting.take(leader, exchange.presignature, host.now()).ok_or_else(has_ended)?;
    let WaitingAttempt { inputs, mut votes, .. } = *waiting;
    let sign_request = inputs.reserved.permit().subject();
    let _guard = host.try_lock(sign_request.intent()).ok_or(Reason::Contention)?;

    // The request was unlocked between the calls, so another leader may have made this node abandon the attempt.
    let attempts = host.attempts(sign_request.intent())?;
    if !attempts.last().is_some_and(|row| row.attempt == inputs.attempt && matches!(row.state, AttemptState::Voted(_)))
    {
        return Err(has_ended());
    }
    check_may_answer(host, &inputs)?;

    let now = host.now();
    let sign = || {
        count_votes(&mut votes.ballot, &inputs, exchange.votes)?;
        let mut unreleased = votes.partial(&inputs, now)?;
        let (_, batch) = combine(&inputs, &mut unreleased, &exchange.partial, now)?;
        Ok((unreleased, batch))
    };
    let (unreleased, batch) = compute(host, &inputs, true, sign).await?;

    // The partial signature and the result are on disk before the leader gets the partial (invariant 5).
    host.commit(batch).await?;
    check_may_answer(host, &inputs)?;
    Ok(ExchangedPartial { key: sign_request.intent().key.clone(), partial: unreleased.persisted().partial })
}

/// Counts the votes that the leader has forwarded. An honest leader sends exactly those that the quorum needs.
fn count_votes(ballot: &mut Ballot, inputs: &SignInputs, votes: Vec<SignedMessage>) -> Result<(), SessionError> {
    let violation =
        |what: &str| SessionError::Violation { from: inputs.leader.clone(), stage: STAGE, what: what.into() };
    if votes.len() > ballot.missing_voters().len() {
        return Err(violation("unexpected forwarded votes"));
    }

    let signers_votes = ballot.signer_votes();
    for vote in votes {
        ballot.add_forwarded(vote, inputs.bundle.roster()).map_err(|bad| violation(&bad.to_string()))?;
    }

    // The result contains the signers' votes, and must have the same bytes on both signers.
    if ballot.signer_votes() != signers_votes {
        return Err(violation("unexpected forwarded votes"));
    }

    if ballot.is_complete() { Ok(()) } else { Err(violation("too few votes for the limits that apply")) }
}

/// Runs a step's arithmetic. If a check fails, records the failure, and abandons the attempt if this node `has_voted`.
async fn compute<T>(
    host: &impl Host,
    inputs: &SignInputs,
    has_voted: bool,
    work: impl FnOnce() -> Result<T, SessionError>,
) -> Result<T, Refusal> {
    match host.compute(work).await? {
        Ok(computed) => Ok(computed),
        Err(error) => Err(record_failure(host, failure(inputs, &error, has_voted, host.now())).await?),
    }
}

async fn commit_vote(
    host: &impl Host,
    origin: &IntentSender,
    inputs: &SignInputs,
    batch: WriteBatch,
) -> Result<(), Refusal> {
    let permit = inputs.reserved.permit();
    host.commit_permit(permit, origin, concat_batches(host.permit_batch(permit, origin, Vec::new()), batch)).await?;
    // If this fails, the leader abandons the attempt and never releases its own partial signature. A partial that was
    // just stored then cannot become part of a signature.
    check_may_answer(host, inputs)
}

fn check_may_answer(host: &impl Host, inputs: &SignInputs) -> Result<(), Refusal> {
    let permit = inputs.reserved.permit();
    check_still_active(host, permit)?;
    if host.is_banned(&permit.subject().intent().key, &inputs.leader) {
        return Err(Refusal::new(Reason::PeerBanned).with("peer", inputs.leader.as_str()));
    }
    Ok(())
}

/// Enforces a failed attempt's ban and commits its write batch. If the commit fails, the ban is written later. Returns
/// the reason why the attempt failed, or the commit's error as `Err`.
pub(crate) async fn record_failure(host: &impl Host, failure: Failure) -> Result<Refusal, Refusal> {
    host.note_failure(&failure);
    let ban = failure.ban();
    host.commit(failure.batch).await.inspect_err(|_| ban.into_iter().for_each(|ban| host.retry_ban_write(ban)))?;
    Ok(failure.refusal)
}
