//! The leader's side of a [signature in one call](crate::direct).

use super::attempt::AttemptError;
use super::{LeaderHost, signer_set};
use crate::admit::Permit;
use crate::claims::claim;
use crate::direct::{Reply, STAGE, Voted, record_failure, together};
use crate::freeze::unless_frozen;
use crate::member::{Ahead, Proposal, ProposalAnswer};
use crate::presign::{self, Shelf};
use crate::result::{self, SignResult};
use crate::session::{Failed, SessionError};
use crate::sign_session::{Start, failure};
use prost::Message as _;
use tally_domain::ports::store::Step;
use tally_domain::{Attempt, NodeName, Reason, Refusal, UnixMillis};

/// A first attempt for which the leader has voted before asking its peer.
pub(super) struct Begun {
    start: Start,
    peer: NodeName,
    voted: Voted,
}

/// Votes for a request that [fits](crate::direct::fits) and has had no attempt, if a presignature is available. The
/// caller commits the write batch together with the permit.
pub(super) async fn begin(host: &impl LeaderHost, permit: &Permit) -> Option<(Begun, Step)> {
    let record = permit.subject().record();
    let (presigned, peers) =
        host.pool().take_own(record, host.now(), |peer| presign::is_ready(host, &record.name, peer))?;
    // Errors are dropped here, because the session path hits them again and reports them.
    let share = host.share(record).await.ok()?;
    let (members, signers) = signer_set(record, host.name(), &peers).ok()?;
    let claimed = claim(permit.clone(), None, host.now()).ok()?;
    let (boot, bundle, leader) = (host.boot().clone(), host.bundle(), host.name().clone());
    let start = Start { claimed, share, boot, bundle, members, signers, attempt: Attempt(1), leader };
    let (voted, step) = Voted::new(&start, presigned, host.now());
    Some((Begun { start, peer: peers.into_iter().next()?, voted }, step))
}

/// Offers the durable vote to the peer, and completes the signature with its reply. Returns the encoded result.
pub(super) async fn finish(host: &impl LeaderHost, begun: Begun) -> Result<Vec<u8>, AttemptError> {
    let Begun { start, peer, voted } = begun;
    let (permit, stage) = (start.claimed.permit(), host.begin_stage(STAGE));
    if host.is_banned(&permit.subject().intent().key, &peer) {
        return Err(give_up(host, &start, &SessionError::Banned { peer }).await);
    }
    let proposal = Proposal {
        session: Default::default(),
        attempt: start.attempt,
        signers: start.signers.to_bytes(),
        claims: Vec::new(),
        abandonments: Vec::new(),
        ahead: Some(Ahead { presignature: voted.binding(), offer: Some(voted.offer()) }),
    };
    let answer = host.propose(std::slice::from_ref(&peer), permit, &proposal).await.pop();
    drop(stage);
    let reply = match answer.unwrap_or(Err(Reason::Bug.into())) {
        Ok(ProposalAnswer::Signs(reply)) => *reply,
        Ok(ProposalAnswer::Completed(result)) => return Err(AttemptError::Completed(result)),
        Ok(ProposalAnswer::OutOfStock) => {
            host.pool().clear(&Shelf::of(permit.subject().record(), host.name(), &start.members));
            return Err(AttemptError::Prior);
        }
        Ok(ProposalAnswer::Joins(()) | ProposalAnswer::InTheWay(_)) => {
            let what = "the response is neither a partial signature nor an error".into();
            return Err(give_up(host, &start, &SessionError::Violation { from: peer, stage: STAGE, what }).await);
        }
        Err(refusal) => return Err(refused(host, &start, refusal).await),
    };
    let stage = host.begin_stage("combine");
    let combined = host.compute(|| combine(&start, voted, reply, host.now())).await;
    drop(stage);
    match combined.unwrap_or(Err(SessionError::Crashed { stage: STAGE })) {
        Ok((result, step)) => {
            let _stage = host.begin_stage("record");
            // A commit that reports an error may still be on disk, so do not abandon the attempt. The next call finds
            // out.
            host.commit(step).await?;
            // The member never saw this node's partial. Send it the result before answering the client, so that a
            // second machine has it. The member also gets the audit log position with which it can detect a rollback of
            // this node.
            let bytes = result.encode_to_vec();
            host.hand_result(&peer, permit.subject(), &bytes).await;
            Ok(bytes)
        }
        Err(trouble) => Err(give_up(host, &start, &trouble).await),
    }
}

/// Returns the result, and the write batch that releases this node's partial and records the result.
fn combine(start: &Start, voted: Voted, reply: Reply, now: UnixMillis) -> Result<(SignResult, Step), SessionError> {
    let (permit, boot) = (start.claimed.permit(), &start.boot);
    let (party, _) = start.members.others().next().ok_or(SessionError::Crashed { stage: STAGE })?;
    let unreleased = voted.partial(start, reply.offer, now)?;
    let release = unreleased.step(boot, now);
    let (signatures, certificate) = unreleased.combine(party, &reply.partial).map_err(SessionError::Fault)?;
    let subject = permit.subject();
    let result = result::of_combined(subject, permit.rule(), &signatures, certificate).map_err(SessionError::Own)?;
    let step = together(release, result::complete_step(subject, &result, boot, now));
    Ok((result, unless_frozen(step, &subject.intent().key)))
}

/// Abandons the attempt after the peer's refusal. If any other node would refuse too, the call ends.
async fn refused(host: &impl LeaderHost, start: &Start, refusal: Refusal) -> AttemptError {
    let reason = refusal.reason;
    let may_pass = reason.is_of_the_node()
        || matches!(reason, Reason::InDoubt | Reason::SessionAborted | Reason::ProtocolViolation);
    match give_up(host, start, &SessionError::Own(refusal)).await {
        AttemptError::Failed(failed) if !may_pass => AttemptError::Refused(failed.refusal),
        // The storage failure is the peer's, so exclude the peer from the next attempt.
        AttemptError::Failed(mut failed) if reason == Reason::Storage => {
            failed.left_out.append(&mut failed.suspects);
            AttemptError::Failed(failed)
        }
        error => error,
    }
}

/// Promises never to release a partial in this attempt, and bans a peer whose partial is invalid.
async fn give_up(host: &impl LeaderHost, start: &Start, trouble: &SessionError) -> AttemptError {
    let failure = failure(start, trouble, true, host.now());
    let left_out = failure.left_out();
    let refusal = match record_failure(host, failure).await {
        Ok(refusal) => refusal,
        Err(unwritten) => return unwritten.into(),
    };
    let suspects = start.members.others().map(|(_, peer)| peer.clone()).collect();
    AttemptError::Failed(Box::new(Failed { refusal, left_out, suspects, in_the_way: Vec::new() }))
}
