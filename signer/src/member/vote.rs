//! Answers a leader that asks this node to vote on a limit without taking part in the signature. Such votes complete
//! the quorum that [a limit needs](crate::reservations), because the signers alone may be too few.

use super::{admit_locally, check_attempt_number};
use crate::approval::unless_rejected;
use crate::freeze::unless_frozen;
use crate::host::{Host, KeyWithState};
use crate::intent::VerifiedIntent;
use crate::reservations::{BucketConflict, buckets, check_vote_request};
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal};

/// A voter's answer.
#[derive(Debug, Clone)]
pub enum VoteOutcome {
    /// Its vote, which is on its disk.
    Vote(SignedMessage),
    /// It has voted for reservations of other requests that conflict with these.
    Conflict(Vec<BucketConflict>),
}

/// A vote that a peer asks for, on a request that has no result here. No other task works on the request meanwhile.
pub struct PendingVote<H: Host> {
    /// The vote's content, unchecked.
    pub body: VoteBody,
    _guard: H::Guard,
}

/// Decodes the vote that a leader or a key's home node asks for, and locks the request.
///
/// # Errors
/// `MALFORMED`, `PARAMETER_RANGE`; `CONTENTION` if the request is being worked on or completed here.
pub fn begin_vote<H: Host>(host: &H, verified: &VerifiedIntent, body: &[u8]) -> Result<PendingVote<H>, Refusal> {
    let fits = |body: &VoteBody| body.reservations.as_ref().is_none_or(|all| all.fit(verified.edition()));
    let body = VoteBody::from_bytes(body).ok().filter(fits).ok_or_else(|| Refusal::malformed("vote"))?;
    check_attempt_number(body.attempt)?;

    let guard = host.try_lock(verified.intent()).ok_or(Reason::Contention)?;
    if host.stored_result(verified)?.is_some() {
        return Err(Reason::Contention.into());
    }
    Ok(PendingVote { body, _guard: guard })
}

/// Votes for a signature with a threshold key. The caller supplies `key`, because a witness must first fetch the key
/// record from a peer.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote<H: Host>(
    host: &H,
    leader: NodeName,
    verified: &VerifiedIntent,
    key: Option<KeyWithState>,
    pending: PendingVote<H>,
) -> Result<VoteOutcome, Refusal> {
    let PendingVote { body, _guard } = pending;
    let intent = verified.intent();
    let origin = IntentSender::Peer(leader);
    let received_at = host.received_at();

    // This node admits the request and computes its charges itself, as a signer does (invariant 1).
    let admitted = admit_locally(host, verified.clone(), key.as_ref(), &host.bundle());
    let checked_vote = match admitted.and_then(|permit| check_vote_request(permit, body, host.name(), received_at)) {
        Ok(checked_vote) => checked_vote,
        Err(refusal) => return Err(host.log_refusal(verified, &origin, refusal).await),
    };
    host.holds().leaders.note_other(intent, host.now());

    let permit = checked_vote.permit();
    let conflicts = buckets::find_conflicts(
        host.buckets(),
        &permit.claimant(),
        permit.charges(),
        checked_vote.body().reservations.as_ref(),
    )?;
    if !conflicts.is_empty() {
        return Ok(VoteOutcome::Conflict(conflicts));
    }

    if !permit.approvals().is_empty() {
        // The store accepts approvals only for a known request, and this one may be new to this node.
        host.commit_permit(permit, &origin, host.permit_batch(permit, &origin, Vec::new())).await?;
        host.store_approvals(permit).await?;
    }

    // Otherwise the decision and the vote share one write batch, so that a voter waits for the disk only once.
    let (vote, vote_batch) = checked_vote.vote(host.boot(), host.now());
    let mut batch = host.permit_batch(permit, &origin, Vec::new());
    batch.writes.extend(vote_batch.writes);
    batch.log_entries.extend(vote_batch.log_entries);

    // This commit enforces the limit: the store refuses it if another request has taken any of the ranges, even since
    // the check above (invariant 19). The vote is returned only afterwards (invariant 5).
    host.commit_permit(permit, &origin, unless_rejected(unless_frozen(batch, &intent.key), intent)).await?;
    Ok(VoteOutcome::Vote(vote))
}
