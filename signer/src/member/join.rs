//! Answers a proposal to sign: joins, returns the result if there is one already, or refuses.

use super::{admit_here, check_still_active, check_told_attempts, direct};
use crate::admit::{Opened, Subject};
use crate::checks;
use crate::claims::holds::Hold;
use crate::claims::{ClaimConflict, claim, lines};
use crate::direct::{Offer, Reply};
use crate::host::{Host, SessionKey};
use crate::presign::Shelf;
use crate::recovery::proves_dead;
use crate::session::Members;
use crate::sign_session::Start;
use std::collections::BTreeMap;
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::AttemptState;
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, Claims, Digest, NodeName, PartyIndex, Reason, Refusal, SignerSet};
use tally_mpc::Presigned;

/// A leader's proposal for a request, unchecked.
#[derive(Debug, Clone)]
pub struct Proposal {
    /// The session.
    pub session: SessionKey,
    /// The attempt's number.
    pub attempt: Attempt,
    /// [`SignerSet::to_bytes`].
    pub signers: Vec<u8>,
    /// [`Claims::to_bytes`]; empty if no limit applies.
    pub claims: Vec<u8>,
    /// The signed promises that end the attempts before this one.
    pub abandonments: Vec<Statement>,
    /// The presignature to use; without one the session makes its own.
    pub ahead: Option<Ahead>,
}

/// A presignature that was made ahead of time, as a leader proposes it.
#[derive(Debug, Clone)]
pub struct Ahead {
    /// Its binding.
    pub presignature: Digest,
    /// The leader's vote, if it asks for a [signature in one call](crate::direct).
    pub offer: Option<Offer>,
}

/// A member's answer to a proposal. At the member itself, `S` is the session that it must now run.
#[derive(Debug, Clone)]
pub enum ProposalAnswer<S = ()> {
    /// It takes part.
    Joins(S),
    /// It has accepted the leader's offer and signed directly.
    Signs(Box<Reply>),
    /// It does not have the proposed presignature.
    OutOfStock,
    /// It has the request's result.
    Completed(Vec<u8>),
    /// It has voted for reservations of other requests that conflict with the proposed ones.
    InTheWay(Vec<ClaimConflict>),
}

/// A session that this node has agreed to.
pub struct Joined<H: Host> {
    /// The request lock and the hold on its limit budget. Keep both until the session ends.
    pub held: (H::Guard, Hold),
    /// The session's inbox.
    pub seat: H::Seat,
    /// The session's inputs.
    pub start: Start,
    /// Its presignature, if that was made ahead of time.
    pub presigned: Option<Presigned>,
}

/// Answers a proposal. Before verifying the intent, the caller must run [`check_signer`](super::check_signer),
/// [`check_same_bundle`](super::check_same_bundle) and [`check_possible`](super::check_possible).
///
/// # Errors
/// A [`Refusal`].
pub async fn join<H: Host>(
    host: &H,
    leader: NodeName,
    opened: &Opened,
    proposal: &Proposal,
) -> Result<ProposalAnswer<Joined<H>>, Refusal> {
    if let Some(result) = host.stored_result(opened)? {
        return Ok(ProposalAnswer::Completed(result));
    }
    let (intent, origin) = (opened.intent(), Origin::Peer(leader.clone()));
    let guard = host.try_take(intent).ok_or(Reason::Contention)?;
    // The request may have completed between the first check and taking the lock.
    if let Some(result) = host.stored_result(opened)? {
        return Ok(ProposalAnswer::Completed(result));
    }
    host.check_not_cancelled(intent)?;
    let admitted =
        admit_here(host, opened.clone(), host.key(&intent.key).as_ref(), &host.bundle()).and_then(|permit| {
            let (members, signers) = read_signer_set(host, &leader, permit.subject().record(), &proposal.signers)?;
            Ok((claim(permit, read_claims(&proposal.claims)?, host.now())?, members, signers))
        });
    let (claimed, members, signers) = match admitted {
        Ok(admitted) => admitted,
        Err(refusal) => return Err(host.log_refusal(opened, &origin, refusal).await),
    };
    let permit = claimed.permit();
    check_attempt(host, permit.subject(), proposal)?;
    let found = lines::in_the_way(host.lines(), &permit.claimant(), claimed.claims())?;
    if !found.is_empty() {
        return Ok(ProposalAnswer::InTheWay(found));
    }
    let hold = host.holds().take(&permit.claimant(), claimed.claims()).ok_or(Reason::Contention)?;
    let record = permit.subject().record();
    let share = host.share(record).await?;
    // A leader that has given up meanwhile would not answer in the session.
    host.check_deadline()?;
    let presigned = proposal
        .ahead
        .as_ref()
        .filter(|_| permit.subject().jobs().count() == 1)
        .and_then(|ahead| host.pool().take(&Shelf::of(record, &leader, &members), ahead.presignature, host.now()));
    let (boot, bundle) = (host.boot().clone(), host.bundle());
    let start = Start { claimed, share, boot, bundle, members, signers, attempt: proposal.attempt, leader };
    match (proposal.ahead.clone(), presigned) {
        (Some(_), None) => Ok(ProposalAnswer::OutOfStock),
        (Some(Ahead { offer: Some(offer), .. }), Some(presigned)) => {
            Ok(ProposalAnswer::Signs(Box::new(direct::reply(host, &origin, start, presigned, offer).await?)))
        }
        (_, presigned) => {
            let seat = take_seat(host, &origin, proposal.session, &start, presigned.is_none()).await?;
            Ok(ProposalAnswer::Joins(Joined { held: (guard, hold), seat, start, presigned }))
        }
    }
}

/// Opens the session's inbox and commits the permit. A session that `presigns` checks peer messages, so its
/// pending-check marker is written too.
async fn take_seat<H: Host>(
    host: &H,
    origin: &Origin,
    session: SessionKey,
    start: &Start,
    presigns: bool,
) -> Result<H::Seat, Refusal> {
    let permit = start.claimed.permit();
    let mut seat = host.open_seat(session, &start.members)?;
    let mark = if presigns { checks::mark(host, &mut seat, permit.subject().record(), &start.members)? } else { None };
    host.commit_permit(permit, origin, host.permit_step(permit, origin, Vec::from_iter(mark))).await?;
    host.store_approvals(permit).await?;
    check_still_active(host, permit).map(|()| seat)
}

fn read_claims(bytes: &[u8]) -> Result<Option<Claims>, Refusal> {
    if bytes.is_empty() {
        return Ok(None);
    }
    Claims::from_bytes(bytes).map(Some).map_err(|_| Refusal::malformed("claims"))
}

/// Reads the signer set S. This node and the leader must belong to it, and nobody in it may be fenced or banned here.
pub(crate) fn read_signer_set(
    host: &impl Host,
    leader: &NodeName,
    record: &KeyRecord,
    signers: &[u8],
) -> Result<(Members, SignerSet), Refusal> {
    let range = || Refusal::new(Reason::ParameterRange).with("field", "signers");
    let parties: Vec<PartyIndex> =
        signers.iter().map(|p| PartyIndex::new(*p)).collect::<Result<_, _>>().map_err(|_| range())?;
    let set = SignerSet::new(record.threshold, &parties).map_err(|_| range())?;
    let me = record.party(host.name()).filter(|p| set.contains(*p)).ok_or_else(range)?;
    record.party(leader).filter(|p| set.contains(*p)).ok_or_else(range)?;
    let names: BTreeMap<_, _> = set.iter().filter_map(|p| Some((p, record.node(p)?.clone()))).collect();
    if let Some(fenced) = names.values().find(|n| host.is_fenced(n)) {
        return Err(Refusal::new(Reason::RolledBack).with("peer", fenced.as_str()));
    }
    if let Some(banned) = names.values().find(|n| host.is_banned(&record.name, n)) {
        return Err(Refusal::new(Reason::PeerBanned).with("peer", banned.as_str()));
    }
    Ok((Members::new(me, names), set))
}

/// Checks that the proposed attempt may start. This node must not have voted in it or in a later one. Every earlier
/// attempt that it voted in must have been proved abandoned.
fn check_attempt(host: &impl Host, subject: &Subject, proposal: &Proposal) -> Result<(), Refusal> {
    check_told_attempts(host, subject, proposal.attempt, &proposal.abandonments)?;
    let rows = host.attempts(subject.intent())?;
    if !proposal.attempt.is_possible() || rows.iter().any(|r| r.attempt >= proposal.attempt) {
        return Err(Reason::InDoubt.into());
    }
    let mut voted = Vec::new();
    for row in rows.iter().filter(|r| !matches!(r.state, AttemptState::Abandoned(_))) {
        let body = row.vote_body.as_deref().ok_or(Reason::Tampered)?;
        voted.push((row.attempt, VoteBody::from_bytes(body).map_err(|_| Reason::Tampered)?.signers));
    }
    if proves_dead(&voted, proposal.attempt, subject, &proposal.abandonments, host.bundle().roster()) {
        Ok(())
    } else {
        Err(Reason::InDoubt.into())
    }
}
