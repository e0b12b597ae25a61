//! Wire conversions of proposals and reports. `tally-signer` validates their content.
//!
//! In signing without a session, an offer is a signer's vote, sent with its seed of the presignature
//! (`opening`). On the wire, `claims` are limit reservations, `in_the_way` lists conflicting ones, and `leaf` is the
//! sender's signed audit log position.

use crate::features::sign::SignContext;
use crate::net::wire;
use crate::pipeline::limits;
use tally_domain::vote::VoteBody;
use tally_domain::{Digest, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::Permit;
use tally_signer::direct::{Offer, Reply};
use tally_signer::member::{Outcome, Proposal, ProposalResponse, ProposedPresignature, Reports};
use tally_signer::recovery::{AttemptOutcome, AttemptReport};

pub(super) fn proposal_to_proto(permit: &Permit, proposal: &Proposal) -> v1::ProposeSignRequest {
    let presigned = proposal.pooled_presignature.as_ref();
    v1::ProposeSignRequest {
        session: proposal.session.to_vec(),
        intent: Some(wire::envelope_to_proto(permit.subject().verified().envelope())),
        attempt: proposal.attempt.0,
        epoch: permit.subject().record().epoch.0,
        signers: proposal.signers.clone(),
        bundle_digest: permit.bundle().0.to_vec(),
        approvals: permit.approvals().iter().map(wire::envelope_to_proto).collect(),
        claims: proposal.reservations.clone(),
        abandonments: proposal.abandonments.iter().map(wire::signed_message_to_proto).collect(),
        presignature: presigned.map(|presigned| presigned.presignature.0.to_vec()).unwrap_or_default(),
        offer: presigned.and_then(|presigned| presigned.direct_signing_offer.as_ref()).map(offer_to_proto),
    }
}

pub(super) fn presigned_from_proto(
    ctx: &SignContext,
    leader: &NodeName,
    presignature: &[u8],
    offer: Option<v1::Offer>,
) -> Result<Option<ProposedPresignature>, Refusal> {
    if presignature.is_empty() && offer.is_none() {
        return Ok(None);
    }
    let presignature = Digest::from_slice(presignature).ok_or_else(|| Refusal::malformed("presignature"))?;
    Ok(Some(ProposedPresignature {
        presignature,
        direct_signing_offer: offer.map(|offer| offer_from_proto(ctx, leader, offer)).transpose()?,
    }))
}

pub(super) fn offer_to_proto(offer: &Offer) -> v1::Offer {
    v1::Offer {
        vote: Some(wire::signed_message_to_proto(&offer.vote)),
        opening: offer.opening.to_vec(),
        leaf: None,
        nonce_opening: offer.nonce_opening.clone(),
    }
}

/// Parses an offer, and keeps the signed log position that came with its vote.
fn offer_from_proto(ctx: &SignContext, peer: &NodeName, offer: v1::Offer) -> Result<Offer, Refusal> {
    ctx.fences.record_last_entry(peer, offer.leaf.map(wire::signed_message_from_proto));
    let read = offer.vote.map(wire::signed_message_from_proto).zip(offer.opening.try_into().ok());
    let bad = || Refusal::new(Reason::ProtocolViolation).with("node", peer.as_str()).with("field", "offer");
    read.map(|(vote, opening)| Offer { vote, opening, nonce_opening: offer.nonce_opening }).ok_or_else(bad)
}

pub(super) fn proposal_response_from_proto(
    ctx: &SignContext,
    peer: &NodeName,
    response: v1::ProposeSignResponse,
) -> Result<ProposalResponse, Refusal> {
    Ok(if !response.result.is_empty() {
        ProposalResponse::Completed(response.result)
    } else if !response.in_the_way.is_empty() {
        ProposalResponse::Conflict(limits::conflicts_from_proto(&response.in_the_way))
    } else if response.out_of_stock {
        ProposalResponse::PresignatureMissing
    } else if let Some(offer) = response.offer {
        let offer = offer_from_proto(ctx, peer, offer)?;
        match response.partial {
            partial if partial.is_empty() => ProposalResponse::Voted(Box::new(offer)),
            partial => ProposalResponse::Signed(Box::new(Reply { offer, partial })),
        }
    } else {
        ProposalResponse::Joined(())
    })
}

pub(super) fn report_to_proto(report: AttemptReport) -> v1::RecoveredAttempt {
    let mut out =
        v1::RecoveredAttempt { attempt: report.vote.attempt.0, vote: report.vote.to_bytes(), ..Default::default() };
    match report.outcome {
        AttemptOutcome::Released { partial, certificate } => {
            out.partial = partial;
            out.certificate = Some(wire::certificate_to_proto(&certificate));
        }
        AttemptOutcome::Abandoned(abandonment) => out.abandonment = Some(wire::signed_message_to_proto(&abandonment)),
    }
    out
}

/// A peer's reports, without those that cannot be read.
pub(super) fn reports_from_proto(peer: &NodeName, response: v1::RecoverResponse) -> Reports {
    let read = |a: v1::RecoveredAttempt| {
        let vote = VoteBody::from_bytes(&a.vote).ok().filter(|vote| vote.attempt.0 == a.attempt)?;
        let outcome = match a.abandonment {
            Some(abandonment) => AttemptOutcome::Abandoned(wire::signed_message_from_proto(abandonment)),
            None => AttemptOutcome::Released {
                partial: a.partial,
                certificate: wire::certificate_from_proto(a.certificate?),
            },
        };
        Some(AttemptReport { node: peer.clone(), vote, outcome })
    };
    let result = Some(response.result).filter(|result| !result.is_empty());
    Reports { result, attempts: response.attempts.into_iter().filter_map(read).collect() }
}

pub(super) fn outcome_to_proto(outcome: Outcome) -> v1::ReadOutcomeResponse {
    let mut response = v1::ReadOutcomeResponse::default();
    match outcome {
        Outcome::Signed(result) => response.result = result,
        Outcome::MayBeSigned => response.may_be_signed = true,
        Outcome::NotSigned => response.not_signed = true,
        Outcome::Unknown => {}
    }
    response
}

pub(super) fn outcome_from_proto(response: v1::ReadOutcomeResponse) -> Outcome {
    match response {
        v1::ReadOutcomeResponse { result, .. } if !result.is_empty() => Outcome::Signed(result),
        v1::ReadOutcomeResponse { may_be_signed: true, .. } => Outcome::MayBeSigned,
        v1::ReadOutcomeResponse { not_signed: true, .. } => Outcome::NotSigned,
        _ => Outcome::Unknown,
    }
}
