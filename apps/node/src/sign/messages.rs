//! Wire conversions of proposals and reports. `tally-signer` validates their content.

use crate::limits;
use crate::node::Node;
use crate::wire;
use tally_domain::vote::VoteBody;
use tally_domain::{Digest, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::Permit;
use tally_signer::direct::{Offer, Reply};
use tally_signer::member::{Ahead, Proposal, ProposalAnswer, Reports};
use tally_signer::recovery::{AttemptEnd, AttemptReport};

pub(super) fn proposal_out(node: &Node, permit: &Permit, proposal: &Proposal) -> v1::ProposeSignRequest {
    let ahead = proposal.ahead.as_ref();
    v1::ProposeSignRequest {
        session: proposal.session.to_vec(),
        intent: Some(wire::envelope_out(permit.subject().opened().envelope())),
        attempt: proposal.attempt.0,
        epoch: permit.subject().record().epoch.0,
        signers: proposal.signers.clone(),
        bundle_digest: permit.bundle().0.to_vec(),
        approvals: permit.approvals().iter().map(wire::envelope_out).collect(),
        claims: proposal.claims.clone(),
        abandonments: proposal.abandonments.iter().map(wire::statement_out).collect(),
        presignature: ahead.map(|ahead| ahead.presignature.0.to_vec()).unwrap_or_default(),
        offer: ahead.and_then(|ahead| ahead.offer.as_ref()).map(|offer| offer_out(node, offer)),
    }
}

pub(super) fn ahead_in(
    node: &Node,
    leader: &NodeName,
    presignature: &[u8],
    offer: Option<v1::Offer>,
) -> Result<Option<Ahead>, Refusal> {
    if presignature.is_empty() && offer.is_none() {
        return Ok(None);
    }
    let presignature = Digest::from_slice(presignature).ok_or_else(|| Refusal::malformed("presignature"))?;
    Ok(Some(Ahead { presignature, offer: offer.map(|offer| offer_in(node, leader, offer)).transpose()? }))
}

pub(super) fn offer_out(node: &Node, offer: &Offer) -> v1::Offer {
    v1::Offer { vote: Some(wire::statement_out(&offer.vote)), opening: offer.opening.to_vec(), leaf: node.last_leaf() }
}

/// Parses an offer, and keeps the signed log position that came with its vote.
fn offer_in(node: &Node, peer: &NodeName, offer: v1::Offer) -> Result<Offer, Refusal> {
    node.fences.keep_leaf(peer, offer.leaf.map(wire::statement_in));
    let read = offer.vote.map(wire::statement_in).zip(offer.opening.try_into().ok());
    let bad = || Refusal::new(Reason::ProtocolViolation).with("node", peer.as_str()).with("field", "offer");
    read.map(|(vote, opening)| Offer { vote, opening }).ok_or_else(bad)
}

pub(super) fn proposal_answer_in(
    node: &Node,
    peer: &NodeName,
    answer: v1::ProposeSignResponse,
) -> Result<ProposalAnswer, Refusal> {
    Ok(if !answer.result.is_empty() {
        ProposalAnswer::Completed(answer.result)
    } else if !answer.in_the_way.is_empty() {
        ProposalAnswer::InTheWay(limits::in_the_way_in(&answer.in_the_way))
    } else if answer.out_of_stock {
        ProposalAnswer::OutOfStock
    } else if let Some(offer) = answer.offer {
        ProposalAnswer::Signs(Box::new(Reply { offer: offer_in(node, peer, offer)?, partial: answer.partial }))
    } else {
        ProposalAnswer::Joins(())
    })
}

pub(super) fn report_out(report: AttemptReport) -> v1::RecoveredAttempt {
    let mut out =
        v1::RecoveredAttempt { attempt: report.vote.attempt.0, vote: report.vote.to_bytes(), ..Default::default() };
    match report.end {
        AttemptEnd::Released { partial, certificate } => {
            out.partial = partial;
            out.certificate = Some(wire::certificate_out(&certificate));
        }
        AttemptEnd::Abandoned(statement) => out.abandonment = Some(wire::statement_out(&statement)),
    }
    out
}

/// A peer's reports, without those that cannot be read.
pub(super) fn reports_in(peer: &NodeName, answer: v1::RecoverResponse) -> Reports {
    let read = |a: v1::RecoveredAttempt| {
        let vote = VoteBody::from_bytes(&a.vote).ok().filter(|vote| vote.attempt.0 == a.attempt)?;
        let end = match a.abandonment {
            Some(statement) => AttemptEnd::Abandoned(wire::statement_in(statement)),
            None => AttemptEnd::Released { partial: a.partial, certificate: wire::certificate_in(a.certificate?) },
        };
        Some(AttemptReport { node: peer.clone(), vote, end })
    };
    let result = Some(answer.result).filter(|result| !result.is_empty());
    Reports { result, attempts: answer.attempts.into_iter().filter_map(read).collect() }
}
