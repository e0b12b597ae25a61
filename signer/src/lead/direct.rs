//! The leader's side of [direct signing](crate::direct).

use super::attempt::AttemptError;
use super::partitions::other_owners;
use super::voters::{NoVote, collect_votes, reachable_voters};
use super::{LeaderHost, budget_search, is_ready, signer_set};
use crate::direct::{DirectVote, Offer, PartialExchange, Reply, STAGE, combine, other_signer};
use crate::freeze::unless_frozen;
use crate::member::{Proposal, ProposalResponse, ProposedPresignature, record_failure};
use crate::presign_pool::PoolScope;
use crate::release::ReleasedPartial;
use crate::reservations::buckets::{self, ReserveOutcome};
use crate::reservations::holds::Hold;
use crate::reservations::{BucketConflict, attach_reservations};
use crate::result::{self, SignResult};
use crate::session::{FailedSession, SessionError};
use crate::sign_permit::Permit;
use crate::sign_session::{SignInputs, failure};
use futures_util::future::join;
use prost::Message as _;
use tally_domain::reservation::ISSUED_AT_TOLERANCE_MS;
use tally_domain::{Attempt, NodeName, Quorum, Reason, Refusal, Reservations};
use tally_ports::store::WriteBatch;

/// A first attempt for which the leader has voted before asking its peer.
pub(super) struct DirectAttempt {
    inputs: SignInputs,
    peer: NodeName,
    own_vote: DirectVote,
    hold: Option<Hold>,
}

/// Votes for a request that [is eligible](crate::direct::is_eligible) and has had no attempt, if a presignature is
/// available. The caller commits the write batch together with the permit.
///
/// Errors are dropped here, because the session path hits them again and reports them.
pub(super) async fn begin(host: &impl LeaderHost, permit: &Permit) -> Option<(Box<DirectAttempt>, WriteBatch)> {
    let record = permit.subject().record();
    let bundle = host.bundle();

    let (reservations, hold) =
        if permit.charges().is_empty() { None } else { Some(reserve_early(host, permit)?) }.unzip();
    let (presigned, peers) = host
        .pool()
        .take_as_leader(record, bundle.ecdsa_engine(), host.now(), |peer| is_ready(host, &record.name, peer))?;

    let share = host.share(record).await.ok()?;
    let (members, signers) = signer_set(record, host.name(), &peers).ok()?;
    let reserved = attach_reservations(permit.clone(), reservations, host.now()).ok()?;
    let boot = host.boot().clone();
    let pairings = host.pairings();
    let leader = host.name().clone();
    let inputs = SignInputs { reserved, share, pairings, boot, bundle, members, signers, attempt: Attempt(1), leader };

    let (own_vote, batch) = DirectVote::new(&inputs, presigned, host.now());
    Some((Box::new(DirectAttempt { inputs, peer: peers.into_iter().next()?, own_vote, hold }), batch))
}

/// Reserves budget that the leader may vote for before any peer has agreed. Such a vote must not fail for a reason that
/// the leader can foresee, because its ranges would be lost to other requests. A quorum must therefore be reachable,
/// and the ranges must lie in the leader's own partition, where no other leader is reserving.
fn reserve_early(host: &impl LeaderHost, permit: &Permit) -> Option<(Reservations, Hold)> {
    let quorum = Quorum::for_roster(host.bundle().roster());
    let mut voters = reachable_voters(host, &quorum);
    // A vote by a clock that runs ahead would also block the bucket on this node until that time.
    voters.retain(|voter| voter == host.name() || host.clock_offset_ms(voter) <= ISSUED_AT_TOLERANCE_MS);
    if !quorum.is_reached_by(&voters) {
        return None;
    }

    let claimant = permit.claimant();
    let search = budget_search(host, permit);
    let outcome = buckets::reserve(host.buckets(), &host.holds(), &claimant, &search, || host.now(), &mut host.rng());
    let ReserveOutcome::Reserved(Some(reservations), hold) = outcome.ok()? else { return None };

    let is_own_partition = other_owners(host.name(), permit, &reservations).is_empty();
    (is_own_partition && hold.begin_early_vote(&reservations, host.now())).then_some((reservations, hold))
}

/// Offers the durable vote to the peer, and completes the signature. Returns the encoded result.
pub(super) async fn finish(host: &impl LeaderHost, direct_attempt: DirectAttempt) -> Result<Vec<u8>, AttemptError> {
    let DirectAttempt { inputs, peer, mut own_vote, hold: _hold } = direct_attempt;
    let permit = inputs.reserved.permit();
    let stage = host.begin_stage(STAGE);
    if host.is_banned(&permit.subject().intent().key, &peer) {
        return Err(abandon(host, &inputs, &SessionError::Banned { peer }).await);
    }

    let proposal = Proposal {
        session: Default::default(),
        attempt: inputs.attempt,
        signers: inputs.signers.to_bytes(),
        reservations: inputs.reserved.reservations().map(Reservations::to_bytes).unwrap_or_default(),
        abandonments: Vec::new(),
        pooled_presignature: Some(ProposedPresignature {
            presignature: own_vote.binding(),
            direct_signing_offer: Some(own_vote.offer(&inputs)),
        }),
    };

    let has_limit = inputs.reserved.reservations().is_some();
    let propose = host.propose(std::slice::from_ref(&peer), permit, &proposal);
    let (mut responses, quorum) =
        join(propose, collect_votes(host, permit, inputs.bundle.roster(), &mut own_vote.ballot)).await;
    drop(stage);

    match (responses.pop().unwrap_or(Err(Reason::Bug.into())), quorum) {
        (Ok(ProposalResponse::Signed(reply)), _) if !has_limit => {
            in_one_call(host, &inputs, &peer, own_vote, *reply).await
        }
        (Ok(ProposalResponse::Voted(offer)), Ok(())) if has_limit => {
            in_two_calls(host, &inputs, &peer, own_vote, *offer).await
        }
        (Ok(ProposalResponse::Voted(_)), Err(NoVote { why, conflicts })) => {
            Err(with_conflicts(abandon(host, &inputs, &SessionError::Own(why)).await, conflicts))
        }
        (Ok(ProposalResponse::Conflict(conflicts)), _) if has_limit => {
            Err(with_conflicts(abandon(host, &inputs, &SessionError::Own(Reason::Contention.into())).await, conflicts))
        }
        (Ok(ProposalResponse::Completed(result)), _) => Err(AttemptError::Completed(result)),
        (Ok(ProposalResponse::PresignatureMissing), _) => {
            let record = permit.subject().record();
            let engine = inputs.bundle.ecdsa_engine();
            host.pool().clear(&PoolScope::new(record, engine, host.name(), &inputs.members));
            Err(AttemptError::CheckEarlierAttempts)
        }
        (Ok(_), _) => {
            let what = "the response does not answer the offer".into();
            Err(abandon(host, &inputs, &SessionError::Violation { from: peer, stage: STAGE, what }).await)
        }
        (Err(refusal), _) => Err(on_refusal(host, &inputs, refusal).await),
    }
}

/// Completes the signature with the member's partial, and hands the member the result.
async fn in_one_call(
    host: &impl LeaderHost,
    inputs: &SignInputs,
    peer: &NodeName,
    own_vote: DirectVote,
    reply: Reply,
) -> Result<Vec<u8>, AttemptError> {
    let (result, batch) = compute(host, inputs, || {
        let mut unreleased = own_vote.accept(inputs, reply.offer)?.partial(inputs, host.now())?;
        combine(inputs, &mut unreleased, &reply.partial, host.now())
    })
    .await?;

    let _stage = host.begin_stage("record");
    // A commit that reports an error may still be on disk, so do not abandon the attempt. The next call finds out.
    host.commit(batch).await?;

    // The member never saw this node's partial. Send it the result before answering the client, so that a second
    // machine has it. The member also gets the audit log position with which it can detect a rollback of this node.
    let bytes = result.encode_to_vec();
    host.deliver_result(peer, inputs.reserved.permit().subject(), &bytes).await;
    Ok(bytes)
}

/// Releases this node's partial under the quorum certificate, and exchanges it for the member's. The member has stored
/// the result when it answers.
async fn in_two_calls(
    host: &impl LeaderHost,
    inputs: &SignInputs,
    peer: &NodeName,
    own_vote: DirectVote,
    offer: Offer,
) -> Result<Vec<u8>, AttemptError> {
    let sign_request = inputs.reserved.permit().subject();
    let key = &sign_request.intent().key;
    let presignature = own_vote.binding();
    let votes = own_vote.ballot.non_signer_votes();

    let unreleased = compute(host, inputs, || own_vote.accept(inputs, offer)?.partial(inputs, host.now())).await?;
    if host.is_banned(key, peer) {
        return Err(abandon(host, inputs, &SessionError::Banned { peer: peer.clone() }).await);
    }

    let stage = host.begin_stage("exchange");
    // From here on, the attempt must not be abandoned: even a commit that reports an error may be on disk.
    host.commit(unless_frozen(unreleased.batch(&inputs.boot, host.now()), key)).await?;
    // Another session may have banned the peer during the write.
    if host.is_banned(key, peer) {
        return Err(fail(host, inputs, &SessionError::Banned { peer: peer.clone() }, false).await);
    }

    // The partial signature is on disk, and may now be sent (invariant 5).
    let released = unreleased.persisted();
    let exchange = PartialExchange { presignature, votes, partial: released.partial.clone() };
    let response = host.exchange_partials(peer, exchange).await;
    drop(stage);
    let result = match response.map_err(SessionError::Own).and_then(|partial| result_from(inputs, released, &partial)) {
        Ok(result) => result,
        Err(error) => return Err(fail(host, inputs, &error, false).await),
    };

    let _stage = host.begin_stage("record");
    host.commit(unless_frozen(result::complete_batch(sign_request, &result, &inputs.boot, host.now()), key)).await?;
    let bytes = result.encode_to_vec();
    host.announce_to_non_signers(peer, sign_request, &bytes);
    Ok(bytes)
}

fn result_from(inputs: &SignInputs, mut own: ReleasedPartial, peer_partial: &[u8]) -> Result<SignResult, SessionError> {
    let permit = inputs.reserved.permit();
    let (party, _) = other_signer(inputs)?;
    let signatures = own.combiner.add(party, peer_partial).map_err(SessionError::Fault)?;
    let signatures = signatures.ok_or(SessionError::Crashed { stage: STAGE })?;
    result::from_combined(permit.subject(), permit.rule(), &signatures, own.certificate).map_err(SessionError::Own)
}

/// Computes this node's partial signature, and abandons the attempt if a check fails.
async fn compute<T>(
    host: &impl LeaderHost,
    inputs: &SignInputs,
    work: impl FnOnce() -> Result<T, SessionError>,
) -> Result<T, AttemptError> {
    let stage = host.begin_stage("combine");
    let computed = host.compute(work).await.unwrap_or(Err(SessionError::Crashed { stage: STAGE }));
    drop(stage);
    match computed {
        Ok(computed) => Ok(computed),
        Err(error) => Err(abandon(host, inputs, &error).await),
    }
}

fn with_conflicts(mut error: AttemptError, conflicts: Vec<BucketConflict>) -> AttemptError {
    if let AttemptError::Failed(failed) = &mut error {
        failed.conflicts = conflicts;
    }
    error
}

/// Abandons the attempt after the peer's refusal. If any other node would refuse too, the call ends.
async fn on_refusal(host: &impl LeaderHost, inputs: &SignInputs, refusal: Refusal) -> AttemptError {
    let reason = refusal.reason;
    let is_retryable = reason.is_of_the_node()
        || matches!(reason, Reason::InDoubt | Reason::SessionAborted | Reason::ProtocolViolation);
    match abandon(host, inputs, &SessionError::Own(refusal)).await {
        AttemptError::Failed(failed) if !is_retryable => AttemptError::Refused(failed.refusal),
        error => error,
    }
}

/// Promises never to release a partial in this attempt, and bans a peer whose partial is invalid.
async fn abandon(host: &impl LeaderHost, inputs: &SignInputs, error: &SessionError) -> AttemptError {
    fail(host, inputs, error, true).await
}

async fn fail(host: &impl LeaderHost, inputs: &SignInputs, error: &SessionError, must_abandon: bool) -> AttemptError {
    let failure = failure(inputs, error, must_abandon, host.now());
    let mut excluded = failure.excluded();
    let refusal = match record_failure(host, failure).await {
        Ok(refusal) => refusal,
        Err(write_error) => return write_error.into(),
    };

    let mut suspects: Vec<_> = inputs.members.others().map(|(_, peer)| peer.clone()).collect();
    // This node has just written, so a storage failure is the peer's. Exclude the peer from the next attempt.
    if refusal.reason == Reason::Storage {
        excluded.append(&mut suspects);
    }
    AttemptError::Failed(Box::new(FailedSession { refusal, excluded, suspects, conflicts: Vec::new() }))
}
