//! Answers a proposal to sign: joins, returns the result if there is one already, or refuses.

use super::{admit_locally, check_inherited_attempts, check_still_active, direct};
use crate::checks;
use crate::direct::{Offer, Reply};
use crate::host::{Host, SessionKey};
use crate::intent::VerifiedIntent;
use crate::presign_pool::PoolScope;
use crate::recovery::check_attempt;
use crate::reservations::holds::Hold;
use crate::reservations::{BucketConflict, attach_reservations, buckets};
use crate::session::Members;
use crate::sign_session::SignInputs;
use std::collections::BTreeMap;
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyRecord;
use tally_domain::{Attempt, Digest, Edition, NodeName, PartyIndex, Reason, Refusal, Reservations, SignerSet};
use tally_mpc::Presigned;

/// A leader's proposal for a request, unchecked.
#[derive(Debug, Clone)]
pub struct Proposal {
    /// Routes the session's messages. It is not the session ID, which each member computes itself.
    pub session: SessionKey,
    pub attempt: Attempt,
    /// [`SignerSet::to_bytes`].
    pub signers: Vec<u8>,
    /// [`Reservations::to_bytes`]; empty if no limit applies.
    pub reservations: Vec<u8>,
    /// The signed promises that end the attempts before this one.
    pub abandonments: Vec<SignedMessage>,
    /// The presignature to use; without one the session makes its own.
    pub pooled_presignature: Option<ProposedPresignature>,
}

/// A presignature that was made ahead of time, as a leader proposes it.
#[derive(Debug, Clone)]
pub struct ProposedPresignature {
    /// The hash that identifies the presignature (its binding).
    pub presignature: Digest,
    /// The leader's vote, if it asks for a [direct signature](crate::direct).
    pub direct_signing_offer: Option<Offer>,
}

/// A member's answer to a proposal. At the member itself, `S` is the session that it must now run.
#[derive(Debug, Clone)]
pub enum ProposalResponse<S = ()> {
    /// It takes part.
    Joined(S),
    /// It has accepted the leader's offer and signed directly.
    Signed(Box<Reply>),
    /// It has accepted the leader's offer under a limit, and waits for the votes of the other voters.
    Voted(Box<Offer>),
    /// It does not have the proposed presignature.
    PresignatureMissing,
    /// It has the request's result.
    Completed(Vec<u8>),
    /// It has voted for reservations of other requests that conflict with the proposed ones.
    Conflict(Vec<BucketConflict>),
}

/// A session that this node has agreed to.
pub struct JoinedSession<H: Host> {
    /// The request lock and the hold on its limit budget. Keep both until the session ends.
    pub guards: (H::Guard, Hold),
    pub inbox: H::Inbox,
    pub inputs: SignInputs,
    /// Its presignature, if that was made ahead of time.
    pub presigned: Option<Presigned>,
}

/// Answers a proposal. Before verifying the intent, the caller must run [`check_signer`](super::check_signer),
/// [`check_same_bundle`](super::check_same_bundle) and [`check_attempt_number`](super::check_attempt_number).
///
/// # Errors
/// A [`Refusal`].
pub async fn join<H: Host>(
    host: &H,
    leader: NodeName,
    verified: &VerifiedIntent,
    proposal: &Proposal,
) -> Result<ProposalResponse<JoinedSession<H>>, Refusal> {
    let received_at = host.received_at();
    if let Some(result) = host.stored_result(verified)? {
        return Ok(ProposalResponse::Completed(result));
    }

    let intent = verified.intent();
    let origin = IntentSender::Peer(leader.clone());
    let guard = host.try_lock(intent).ok_or(Reason::Contention)?;
    // The request may have completed between the first check and taking the lock.
    if let Some(result) = host.stored_result(verified)? {
        return Ok(ProposalResponse::Completed(result));
    }
    host.check_not_cancelled(intent)?;

    // This node decides for itself (invariant 1). The proposed signers and reservations are checked against its own key
    // record and charges.
    let admitted =
        admit_locally(host, verified.clone(), host.key(&intent.key).as_ref(), &host.bundle()).and_then(|permit| {
            let (members, signers) = read_signer_set(host, &leader, permit.subject().record(), &proposal.signers)?;
            let reservations = read_reservations(&proposal.reservations, permit.subject().verified().edition())?;
            Ok((attach_reservations(permit, reservations, received_at)?, members, signers))
        });
    let (reserved, members, signers) = match admitted {
        Ok(admitted) => admitted,
        Err(refusal) => return Err(host.log_refusal(verified, &origin, refusal).await),
    };

    if reserved.reservations().is_some() {
        host.holds().leaders.note_other(intent, host.now());
    }

    // A new attempt needs a member's promise for each earlier one in which this node voted. The request could
    // otherwise get two signatures (invariant 8, and section 10.3 of the specification).
    let permit = reserved.permit();
    let sign_request = permit.subject();
    let Proposal { attempt, abandonments, .. } = proposal;
    check_inherited_attempts(host, sign_request, *attempt, abandonments)?;
    check_attempt(&host.attempts(intent)?, *attempt, sign_request, abandonments, host.bundle().roster())?;

    // A conflict that is found here costs no vote. The store enforces the limit later, when it writes the vote.
    let conflicts =
        buckets::find_conflicts(host.buckets(), &permit.claimant(), permit.charges(), reserved.reservations())?;
    if !conflicts.is_empty() {
        return Ok(ProposalResponse::Conflict(conflicts));
    }
    let hold = host.holds().try_hold(&permit.claimant(), reserved.reservations()).ok_or(Reason::Contention)?;

    let record = permit.subject().record();
    let share = host.share(record).await?;
    // A leader that has given up meanwhile would not answer in the session.
    host.check_deadline()?;
    let boot = host.boot().clone();
    let bundle = host.bundle();
    let pairings = host.pairings();

    // The presignature leaves the pool before its seed is revealed, and never returns (invariant 6).
    let presigned = proposal.pooled_presignature.as_ref().filter(|_| permit.subject().jobs().count() == 1).and_then(
        |pooled_presignature| {
            let scope = PoolScope::new(record, bundle.ecdsa_engine(), &leader, &members);
            host.pool().take(&scope, pooled_presignature.presignature, host.now())
        },
    );

    let inputs =
        SignInputs { reserved, share, pairings, boot, bundle, members, signers, attempt: proposal.attempt, leader };
    match (proposal.pooled_presignature.clone(), presigned) {
        (Some(_), None) => Ok(ProposalResponse::PresignatureMissing),
        (Some(ProposedPresignature { direct_signing_offer: Some(direct_signing_offer), .. }), Some(presigned)) => {
            direct::reply(host, &origin, inputs, presigned, direct_signing_offer).await
        }
        (_, presigned) => {
            let inbox = open_session(host, &origin, proposal.session, &inputs, presigned.is_none()).await?;
            Ok(ProposalResponse::Joined(JoinedSession { guards: (guard, hold), inbox, inputs, presigned }))
        }
    }
}

/// Opens the session's inbox and commits the permit. A session that `generates_presignatures` checks peer messages, so
/// its [pending-check marker](crate::checks) is written too.
async fn open_session<H: Host>(
    host: &H,
    origin: &IntentSender,
    session: SessionKey,
    inputs: &SignInputs,
    generates_presignatures: bool,
) -> Result<H::Inbox, Refusal> {
    let permit = inputs.reserved.permit();
    crate::approval::check_after_restore(permit.subject().intent(), host.restored_at())?;

    let mut inbox = host.open_inbox(session, &inputs.members)?;
    let marker_write = if generates_presignatures {
        let key = (permit.subject().record(), inputs.bundle.ecdsa_engine());
        checks::mark_check_pending(host, &mut inbox, key, &inputs.members)?
    } else {
        None
    };

    host.commit_permit(permit, origin, host.permit_batch(permit, origin, Vec::from_iter(marker_write))).await?;
    host.store_approvals(permit).await?;
    check_still_active(host, permit).map(|()| inbox)
}

fn read_reservations(bytes: &[u8], edition: Edition) -> Result<Option<Reservations>, Refusal> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let reservations = Reservations::from_bytes(bytes).ok().filter(|reservations| reservations.fit(edition));
    reservations.map(Some).ok_or_else(|| Refusal::malformed("claims"))
}

/// Reads the signer set S. This node and the leader must belong to it, and nobody in it may be fenced or banned here.
pub(crate) fn read_signer_set(
    host: &impl Host,
    leader: &NodeName,
    record: &KeyRecord,
    signers: &[u8],
) -> Result<(Members, SignerSet), Refusal> {
    let range_error = || Refusal::new(Reason::ParameterRange).with("field", "signers");
    let parties: Vec<PartyIndex> =
        signers.iter().map(|p| PartyIndex::new(*p)).collect::<Result<_, _>>().map_err(|_| range_error())?;
    let set = SignerSet::new(record.threshold, &parties).map_err(|_| range_error())?;

    let me = record.party(host.name()).filter(|p| set.contains(*p)).ok_or_else(range_error)?;
    record.party(leader).filter(|p| set.contains(*p)).ok_or_else(range_error)?;

    let names: BTreeMap<_, _> = set.iter().filter_map(|p| Some((p, record.node(p)?.clone()))).collect();
    if let Some(fenced) = names.values().find(|n| host.is_fenced(n)) {
        return Err(Refusal::new(Reason::RolledBack).with("peer", fenced.as_str()));
    }
    if let Some(banned) = names.values().find(|n| host.is_banned(&record.name, n)) {
        return Err(Refusal::new(Reason::PeerBanned).with("peer", banned.as_str()));
    }

    Ok((Members::new(me, names), set))
}
