//! The altered messages, vote requests and results that a malicious leader sends instead of its state machines' output.

use super::reservations::reserve_at;
use super::{Attack, LedSession};
use crate::byzantine::{Message, read, write};
use crate::cluster::Cluster;
use crate::node::SessionKey;
use crate::packet::{Body, ReplyTo};
use prost::Message as _;
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::SigningKey;
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, Charge, Digest, Incarnation, NodeName};
use tally_signer::boot::UncertifiedBootKey;
use tally_signer::result::SignResult;

impl Cluster {
    /// Returns the messages that member `to` gets instead of a session's message.
    pub(super) fn tamper_message(&mut self, key: SessionKey, to: &NodeName, original: Vec<u8>) -> Vec<Vec<u8>> {
        let attack = self.current_attack();
        let message = read(&original).expect("an own message");
        match (attack, message) {
            (Attack::Vanish, message) if !matches!(message, Message::Hello { .. } | Message::EcdsaHello { .. }) => {
                Vec::new()
            }
            (Attack::OwnVoteWithheld, Message::Statement(_)) | (Attack::VotesWithheld, Message::Votes(_)) => Vec::new(),
            (Attack::PartialWithheld, Message::Partial(_)) => Vec::new(),
            (Attack::VotesWithheldFromOne, Message::Votes(_)) if self.is_last(key, to) => Vec::new(),
            (Attack::VotesTwice, Message::Votes(_)) => vec![original.clone(), original],
            (Attack::VotesUnsolicited, Message::Statement(own)) => vec![original, write(&Message::Votes(vec![own]))],
            (_, Message::Votes(votes)) => vec![write(&Message::Votes(self.tampered_votes(attack, key, votes)))],
            _ => vec![original],
        }
    }

    fn is_last(&mut self, key: SessionKey, to: &NodeName) -> bool {
        let leader_name = self.attacker().node.clone();
        let members = self.attacker().sessions[&key].members.names();
        members.iter().rfind(|n| **n != leader_name) == Some(to)
    }

    /// Returns the votes that the leader forwards, as altered by the attack.
    fn tampered_votes(&mut self, attack: Attack, key: SessionKey, mut votes: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let replaced = match attack {
            Attack::VotesTooFew => None,
            Attack::VotesDuplicateVoter => votes.first().cloned(),
            Attack::VotesForged => Some(self.forged_vote(votes.last().expect("a vote"))),
            Attack::VotesOfUnknownNode => Some(self.outsider_vote(votes.last().expect("a vote"))),
            Attack::VotesMalformed => Some(vec![0xff; 40]),
            Attack::ReservationsDifferForVoters => {
                let led: &LedSession = &self.attacker().sessions[&key];
                Some(led.early_votes.first().expect("a vote that was asked for first").clone())
            }
            Attack::VotesOfAnotherRequest | Attack::VotesOfAnotherAttempt => {
                return self.attacker().recorded.votes.clone();
            }
            _ => return votes,
        };
        votes.pop();
        votes.extend(replaced);
        votes
    }

    /// The same vote under the voter's boot certificate, but signed by the malicious leader.
    fn forged_vote(&mut self, vote: &[u8]) -> Vec<u8> {
        let vote = SignedMessage::decode(vote).expect("a vote");
        let body = VoteBody::from_bytes(&vote.signed.as_ref().expect("a whole statement").payload).expect("a vote");
        let leader_name = self.attacker().node.clone();
        let boot = self.running_node(&leader_name).boot.clone();
        SignedMessage { boot_cert: vote.boot_cert, ..body.sign(boot.key(), boot.cert()) }.encode_to_vec()
    }

    /// The same vote, signed by a node that is not in the roster and certifies itself.
    fn outsider_vote(&mut self, vote: &[u8]) -> Vec<u8> {
        let vote = SignedMessage::decode(vote).expect("a vote");
        let body = VoteBody::from_bytes(&vote.signed.as_ref().expect("a whole statement").payload).expect("a vote");
        let cluster = self.world.bundle.roster().cluster.clone();
        let stranger = NodeName::parse("node-99").expect("a name");
        let boot = UncertifiedBootKey::new(cluster, stranger, Incarnation(1), &[66; 32]);
        let identity = SigningKey::ed25519(&[67; 32]);
        let signature = identity.sign(&boot.to_sign());
        let boot = boot.certify(identity.verifying_key().to_string(), signature);
        body.sign(boot.key(), boot.cert()).encode_to_vec()
    }

    /// The same vote with its reservation shifted by `nth` times the amount.
    fn shifted_vote(&self, vote: &VoteBody, nth: u128) -> VoteBody {
        let Some(reservations) = vote.reservations.as_ref() else { return vote.clone() };
        let reservation = &reservations.buckets()[0];
        let bucket = reservation.bucket();
        let max = reservation.max();
        let window_ms = reservation.window_ms();
        let amount = reservation.amount();
        let charge = Charge { limit: self.world.limit_id(), bucket, max, window_ms, amount };
        let from = reservation.intervals()[0].from() + nth * amount;
        VoteBody { reservations: Some(reserve_at(&charge, from, reservations.issued_at())), ..vote.clone() }
    }

    /// Asks a node for a vote before there is a session.
    pub(super) fn request_early_vote(&mut self, key: SessionKey, voter: &NodeName, nth: u128) {
        let leader_name = self.attacker().node.clone();
        let led = &self.attacker().sessions[&key];
        let start = led.inputs.as_ref().expect("a session that has not begun");
        let permit = start.reserved.permit();
        let mut envelope = led.arrival.envelope.clone();
        let sign_request = permit.subject();
        let intent = sign_request.intent();
        let vote = VoteBody {
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            intent_digest: sign_request.verified().digest(),
            attempt: Attempt(1),
            signers: led.members.names(),
            digest: sign_request.digest_to_sign(),
            nonce_binding: Digest::of(b"any material"),
            session: Digest::of(b"any session"),
            bundle: permit.bundle(),
            rule: permit.rule().into(),
            reservations: start.reserved.reservations().cloned(),
            approvals: Vec::new(),
            exclusion_key: permit.exclusion_key(),
        };
        let twice = |name: &NodeName| vec![name.clone(); vote.signers.len()];
        let vote = match self.current_attack() {
            Attack::IntentToVoter => {
                envelope = self.attacker().spare_intents[0].clone();
                vote
            }
            Attack::BundleInVote => VoteBody { bundle: Digest::of(b"an older one"), ..vote },
            Attack::VoteForOtherSigners => VoteBody { signers: twice(&vote.signers[0]), ..vote },
            Attack::VoteWithoutReservations => VoteBody { reservations: None, ..vote },
            _ => self.shifted_vote(&vote, nth),
        };
        let envelope = Arc::new(envelope);
        let body = Arc::new(vote.to_bytes());
        let verdicts = Arc::new(self.attacker().approvals.clone());
        self.send_unchecked(
            &leader_name,
            voter,
            Body::Vote { reply_to: ReplyTo::Session(key), envelope, verdicts, body },
        );
    }

    /// Returns the result that is sent to a node, if any.
    pub(super) fn tampered_result(
        &mut self,
        attack: Attack,
        to: &NodeName,
        members: &[NodeName],
        result: &SignResult,
    ) -> Option<Vec<u8>> {
        let mut other = result.clone();
        match attack {
            // Only the leader has this result, and keeps it.
            Attack::PartialWithheld => return None,
            // Each signer set receives only its own result.
            Attack::TwoSets if !members.contains(to) => return None,
            Attack::ResultOfAnother => return Some(self.attacker().recorded.result.clone()),
            Attack::ResultFabricated => return Some(vec![1, 2, 3]),
            Attack::ResultChanged => {
                if let Some(signature) = &mut other.signature {
                    signature.bytes[40] ^= 1;
                }
            }
            Attack::ResultByAnotherRule => other.rule = "notes-by-night".into(),
            _ => {}
        }
        Some(other.encode_to_vec())
    }
}
