//! Answers a leader that asks this node to vote on a limit without taking part in the signature.

use super::{admit_here, check_possible};
use crate::admit::Opened;
use crate::approval::unless_rejected;
use crate::claims::{ClaimConflict, concur, lines};
use crate::freeze::unless_frozen;
use crate::host::{Host, KnownKey};
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal};

/// A voter's answer.
#[derive(Debug, Clone)]
pub enum VoteAnswer {
    /// Its vote, which is on its disk.
    Vote(Statement),
    /// It has voted for reservations of other requests that conflict with these.
    InTheWay(Vec<ClaimConflict>),
}

/// A vote that a peer asks for, on a request that has no result here. No other task works on the request meanwhile.
pub struct VoteAsked<H: Host> {
    /// The vote's content, unchecked.
    pub body: VoteBody,
    _guard: H::Guard,
}

/// Decodes the vote that a leader or a key's home node asks for, and locks the request.
///
/// # Errors
/// `MALFORMED`, `PARAMETER_RANGE`; `CONTENTION` if the request is being worked on or completed here.
pub fn begin_vote<H: Host>(host: &H, opened: &Opened, body: &[u8]) -> Result<VoteAsked<H>, Refusal> {
    let body = VoteBody::from_bytes(body).map_err(|_| Refusal::malformed("vote"))?;
    check_possible(body.attempt)?;
    let guard = host.try_take(opened.intent()).ok_or(Reason::Contention)?;
    if host.stored_result(opened)?.is_some() {
        return Err(Reason::Contention.into());
    }
    Ok(VoteAsked { body, _guard: guard })
}

/// Votes for a signature with a threshold key. The caller brings the key, because a witness must fetch its record.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote<H: Host>(
    host: &H,
    leader: NodeName,
    opened: &Opened,
    key: Option<KnownKey>,
    asked: VoteAsked<H>,
) -> Result<VoteAnswer, Refusal> {
    let VoteAsked { body, _guard } = asked;
    let (intent, origin) = (opened.intent(), Origin::Peer(leader));
    let admitted = admit_here(host, opened.clone(), key.as_ref(), &host.bundle());
    let concurring = match admitted.and_then(|permit| concur(permit, body, host.name(), host.now())) {
        Ok(concurring) => concurring,
        Err(refusal) => return Err(host.log_refusal(opened, &origin, refusal).await),
    };
    let permit = concurring.permit();
    let found = lines::in_the_way(host.lines(), &permit.claimant(), concurring.body().claims.as_ref())?;
    if !found.is_empty() {
        return Ok(VoteAnswer::InTheWay(found));
    }
    if !permit.approvals().is_empty() {
        // The store accepts approvals only for a known request, and this one may be new to this node.
        host.commit_permit(permit, &origin, host.permit_step(permit, &origin, Vec::new())).await?;
        host.store_approvals(permit).await?;
    }
    // Otherwise the decision and the vote share one write batch, so that a voter waits for the disk only once.
    let (vote, voted) = concurring.vote(host.boot(), host.now());
    let mut step = host.permit_step(permit, &origin, Vec::new());
    step.writes.extend(voted.writes);
    step.leaves.extend(voted.leaves);
    host.commit_permit(permit, &origin, unless_rejected(unless_frozen(step, &intent.key), intent)).await?;
    Ok(VoteAnswer::Vote(vote))
}
