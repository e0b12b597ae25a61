//! Checks the messages of direct signing, in which two nodes sign in one or two calls and without a session.

use super::{History, presignature_part_id};
use crate::node::Node;
use crate::packet::Body;
use prost::Message as _;
use tally_domain::{Digest, KeyName, NodeName};
use tally_signer::direct::Offer;
use tally_signer::member::ProposalResponse;

impl History {
    /// Checks a packet that leaves an honest node.
    pub(super) fn check_direct_signing(&mut self, from: &NodeName, node: &Node, body: &Body) {
        match body {
            Body::Propose { request, .. } => {
                let pooled = request.proposal.pooled_presignature.as_ref();
                if let Some(offer) = pooled.and_then(|pooled| pooled.direct_signing_offer.as_ref()) {
                    self.count("direct offer");
                    self.check_offer(from, node, offer);
                }
            }
            Body::ProposeReply { response: Ok(ProposalResponse::Signed(reply)), .. } => {
                self.count("direct reply");
                let presignature = self.check_offer(from, node, &reply.offer);
                self.check_direct_partial(from, node, presignature, &reply.partial);
            }
            Body::ProposeReply { response: Ok(ProposalResponse::Voted(offer)), .. } => {
                self.check_offer(from, node, offer);
            }
            Body::Exchange { exchange, .. } => {
                self.count("second call");
                self.check_direct_partial(from, node, exchange.presignature, &exchange.partial);
            }
            Body::ExchangeReply { presignature, response: Ok(partial), .. } => {
                self.count("second call answered");
                self.check_direct_partial(from, node, *presignature, partial);
                let (_, request, _) = &self.offers[&(from.clone(), *presignature)];
                if node.journal.results().all(|(completed, _)| completed != request) {
                    self.record_violation(format!("{from} answers a second call without storing the result"));
                }
            }
            Body::ExchangeReply { .. } => self.count("second call refused"),
            Body::CheckReservations { .. } => self.count("partition check"),
            Body::CheckReservationsReply { in_use: true, .. } => self.count("early vote in the way"),
            _ => {}
        }
    }

    /// The key with which the packet's partial signature was made, if it belongs to a second call.
    pub(super) fn key_of_exchange(&self, from: &NodeName, node: &Node, body: &Body) -> Option<KeyName> {
        let presignature = match body {
            Body::Exchange { exchange, .. } => exchange.presignature,
            Body::ExchangeReply { presignature, response: Ok(_), .. } => *presignature,
            _ => return None,
        };
        let (_, request, _) = &self.offers[&(from.clone(), presignature)];
        node.journal.request(request).map(|(reserved, _)| reserved.key.clone())
    }

    /// Checks a vote and the opening of its presignature. Returns the presignature's binding.
    fn check_offer(&mut self, from: &NodeName, node: &Node, offer: &Offer) -> Digest {
        let vote = self.check_vote(from, node, &offer.vote.encode_to_vec());
        self.check_reservations_stored(from, node, &vote);
        let attempt = (from.clone(), (vote.tenant, vote.request_id), vote.attempt);
        self.check_opening(&attempt, &offer.opening, &offer.nonce_opening);
        self.offers.insert((from.clone(), vote.nonce_binding), attempt);
        vote.nonce_binding
    }

    fn check_direct_partial(&mut self, from: &NodeName, node: &Node, presignature: Digest, partial: &[u8]) {
        self.check_partial(self.offers[&(from.clone(), presignature)].clone(), node, partial);
        self.check_used_once(from, presignature_part_id(from, presignature), partial.to_vec());
    }
}
