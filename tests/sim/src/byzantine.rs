//! A malicious session member, built from a correct node whose outgoing session messages are altered.

mod second_call;

pub use second_call::ForwardedVotes;

use crate::cluster::Cluster;
use crate::ecdsa::{self, Part};
use crate::packet::Body;
use crate::world::{HOT, node_name};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::SigningKey;
use tally_domain::vote::{VOTE_TYPE, VoteBody};
use tally_domain::{Attempt, Digest, Incarnation, NodeName};
use tally_signer::boot::UncertifiedBootKey;
use tally_signer::direct::PartialExchange;
use tally_signer::member::ProposalResponse;

/// Session messages, as the signer encodes them after its version byte. They are redefined here, so that a malicious
/// member can write its own.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Message {
    Hello { nonce: [u8; 32], about: [u8; 32] },
    Protocol { echo: [u8; 32], bytes: Vec<u8> },
    Statement(Vec<u8>),
    Partial(Vec<u8>),
    Abort(String),
    Votes(Vec<Vec<u8>>),
    Commitments { about: [u8; 32], list: Vec<[u8; 32]> },
    PresignaturesStored,
    EcdsaHello { nonce: [u8; 32], about: [u8; 32], attachment: Vec<u8> },
    EcdsaCommitments { about: [u8; 32], list: Vec<[u8; 32]>, offer: Vec<u8> },
    IssuedAt(u64),
}

const VERSION: u8 = 1;

/// Reads a session's message.
pub(crate) fn read(bytes: &[u8]) -> Option<Message> {
    let (version, rest) = bytes.split_first()?;
    if *version == VERSION { postcard::from_bytes(rest).ok() } else { None }
}

pub(crate) fn write(message: &Message) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bytes.extend(postcard::to_stdvec(message).expect("encoding to memory"));
    bytes
}

/// The stages of a session, by the kind of message that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The handshake.
    Hello,
    /// The threshold protocol.
    Offline,
    Vote,
    /// Partial signatures.
    Combine,
}

/// The way in which the malicious member misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behaviour {
    /// Behaves correctly, and records the messages that it sends and receives.
    Watch,
    /// Sends a different handshake to each member.
    EquivocateHello,
    /// As the leader, tells the members an issue time that is wrong by this many milliseconds.
    ShiftIssueTime(i64),
    /// Reveals a different seed from the one that it committed to.
    WrongSeed,
    /// Proposes the first presignature that it has proposed, every time.
    SamePresignature,
    /// Sends a handshake with a different digest of the session's parameters.
    WrongSessionParams,
    /// Claims to have seen different handshakes.
    FlipEcho,
    /// Sends bytes that are not a valid message.
    Malformed,
    /// Sends a protocol message that exceeds the size limit.
    Oversized,
    /// The end of the protocol message is changed.
    FlipProtocol,
    /// Flips a bit in this part of the native ECDSA engine's messages.
    Corrupt(Part),
    /// Sends a handshake instead of the vote.
    HelloForVote,
    /// Sends a partial signature instead of the handshake.
    PartialForHello,
    /// Sends every message twice.
    Twice,
    /// Sends more messages for a later stage than a member buffers.
    Flood,
    /// Replays the protocol message of an earlier session.
    Replay,
    /// A vote for another digest.
    VoteDigest,
    /// A vote for another attempt.
    VoteAttempt,
    /// A vote for a different signer set.
    VoteSigners,
    /// A vote for another bundle.
    VoteBundle,
    /// A vote for a different nonce.
    VoteNonce,
    /// Another member's vote.
    VoteOfOtherMember,
    /// A vote whose boot certificate the identity has not signed.
    VoteForgedBoot,
    /// A signed message that is not a vote.
    VoteOtherType,
    /// Flips a bit of the partial signature.
    FlipPartial,
    /// The partial signature of an earlier session.
    ReplayedPartial,
    /// Leads, and changes the votes in the second call of a direct signature.
    Forward(ForwardedVotes),
    /// Leads, and repeats the second call of an earlier direct signature.
    ReplayedSecondCall,
    /// Leads a new attempt without an abandonment, although all signers of an earlier one have released their partial
    /// signatures.
    RestartWithoutAbandoning,
    /// Votes for everything that it is asked for, and remembers none of it.
    VoteForAll,
    /// Says nothing from this stage on.
    SilentAt(Stage),
    /// Says nothing from this round of the threshold protocol on.
    SilentInRound(u8),
    /// Aborts at this stage, with a reason that correct members use.
    AbortAt(Stage),
    /// Aborts at this stage, with a reason that correct members never use.
    InvalidAbortAt(Stage),
}

/// The malicious member and its recorded messages.
pub(crate) struct MaliciousMember {
    pub(crate) node: NodeName,
    behaviour: Behaviour,
    silent: bool,
    protocol: Option<Vec<u8>>,
    partial: Option<Vec<u8>>,
    vote_of_another: Option<Vec<u8>>,
    presignature: Option<Digest>,
    exchange: Option<PartialExchange>,
    own_vote: Option<SignedMessage>,
}

impl Cluster {
    /// Makes this node the malicious member. It only observes until it is given a behaviour.
    pub fn corrupt(&mut self, node: &NodeName) {
        self.malicious_member = Some(MaliciousMember {
            node: node.clone(),
            behaviour: Behaviour::Watch,
            silent: false,
            protocol: None,
            partial: None,
            vote_of_another: None,
            presignature: None,
            exchange: None,
            own_vote: None,
        });
    }

    /// Whether this node cheats by voting for everything that it is asked for.
    pub(crate) fn votes_for_all(&self, this_node: &NodeName) -> bool {
        self.malicious_member
            .as_ref()
            .is_some_and(|malicious| malicious.node == *this_node && malicious.behaviour == Behaviour::VoteForAll)
    }

    /// Sets the malicious member's behaviour.
    pub fn misbehave(&mut self, behaviour: Behaviour) {
        if let Some(malicious) = &mut self.malicious_member {
            malicious.behaviour = behaviour;
            malicious.silent = false;
        }
    }
}

impl MaliciousMember {
    /// Handles a message to the malicious member.
    pub(crate) fn on_receive(&mut self, body: &mut Body) {
        if let (Behaviour::RestartWithoutAbandoning, Body::RecoverReply { response: Ok(reports), .. }) =
            (self.behaviour, &mut *body)
        {
            reports.attempts.clear();
        }
        if let Body::Session { bytes, .. } = body
            && let Some(Message::Statement(vote)) = read(bytes)
        {
            self.vote_of_another.get_or_insert(vote);
        }
    }

    /// Returns the messages that the malicious member sends instead of the correct one.
    pub(crate) fn send(&mut self, cluster: &Cluster, to: &NodeName, mut body: Body) -> Vec<Body> {
        if let (Behaviour::RestartWithoutAbandoning, Body::Propose { request, .. }) = (self.behaviour, &mut body) {
            Arc::make_mut(request).proposal.attempt.0 += 1;
        }
        self.tamper_call(cluster, &mut body);
        let Body::Session { key, bytes } = body else { return self.tamper_second_call(cluster, body) };
        let mut message = read(&bytes).expect("the correct node inside sends correct messages");
        if let Behaviour::Corrupt(part) = self.behaviour {
            ecdsa::corrupt(part, &mut message, cluster.history.is_signing(&self.node, key));
            return vec![Body::Session { key, bytes: write(&message) }];
        }
        if self.behaviour == Behaviour::Watch {
            self.remember(&message);
        }
        let out = self.tamper(cluster, to, message, bytes);
        out.into_iter().map(|bytes| Body::Session { key, bytes }).collect()
    }

    /// Changes a proposal with a presignature, or the member's reply to the first call of a direct signature.
    fn tamper_call(&mut self, cluster: &Cluster, body: &mut Body) {
        let offer = match body {
            Body::Propose { request, .. } => {
                Arc::make_mut(request).proposal.pooled_presignature.as_mut().and_then(|pooled| {
                    if self.behaviour == Behaviour::SamePresignature {
                        pooled.presignature = *self.presignature.get_or_insert(pooled.presignature);
                    }
                    pooled.direct_signing_offer.as_mut()
                })
            }
            Body::ProposeReply { response: Ok(ProposalResponse::Signed(reply)), .. } => {
                self.tamper_partial(&mut reply.partial);
                Some(&mut reply.offer)
            }
            Body::ProposeReply { response: Ok(ProposalResponse::Voted(offer)), .. } => Some(&mut **offer),
            _ => None,
        };
        let Some(offer) = offer else { return };
        self.own_vote = Some(offer.vote.clone());
        offer.opening[0] ^= u8::from(self.behaviour == Behaviour::WrongSeed);
        if self.behaviour == Behaviour::Corrupt(Part::Opening) {
            ecdsa::corrupt_opening(&mut offer.nonce_opening);
        }
        offer.vote =
            SignedMessage::decode(self.vote(cluster, offer.vote.encode_to_vec()).as_slice()).expect("a statement");
    }

    fn remember(&mut self, message: &Message) {
        match message {
            Message::Protocol { bytes, .. } => self.protocol = Some(bytes.clone()),
            Message::Partial(bytes) => self.partial = Some(bytes.clone()),
            _ => {}
        }
    }

    fn tamper(&mut self, cluster: &Cluster, to: &NodeName, mut message: Message, original: Vec<u8>) -> Vec<Vec<u8>> {
        use Behaviour as B;
        if let B::SilentAt(stage) = self.behaviour {
            self.silent |= message_stage(&message).is_none_or(|position| position >= stage);
            return if self.silent { Vec::new() } else { vec![original] };
        }
        if let B::SilentInRound(round) = self.behaviour {
            self.silent |= message_round(&message).is_none_or(|position| position >= round);
            return if self.silent { Vec::new() } else { vec![original] };
        }
        let reason = match self.behaviour {
            B::AbortAt(stage) if message_stage(&message) == Some(stage) => Some("SESSION_ABORTED"),
            B::InvalidAbortAt(stage) if message_stage(&message) == Some(stage) => Some("I had to go"),
            _ => None,
        };
        if let Some(reason) = reason {
            return vec![write(&Message::Abort(reason.into()))];
        }
        if let Message::Hello { nonce, about } | Message::EcdsaHello { nonce, about, .. } = &mut message {
            match self.behaviour {
                B::EquivocateHello | B::WrongSeed => nonce[0] ^= to.as_str().bytes().last().unwrap_or(1),
                B::WrongSessionParams => about[0] ^= 1,
                B::PartialForHello => message = Message::Partial(vec![1, 2, 3]),
                B::Twice => return vec![original.clone(), original],
                B::Flood => return vec![write(&Message::Partial(vec![0; 9])); 5],
                _ => {}
            }
            return vec![write(&message)];
        }
        let changed = match (self.behaviour, message) {
            (B::FlipEcho, Message::Protocol { mut echo, bytes }) => {
                echo[0] ^= 1;
                Message::Protocol { echo, bytes }
            }
            (B::ShiftIssueTime(ms), Message::IssuedAt(time)) => Message::IssuedAt(time.saturating_add_signed(ms)),
            (B::Malformed, Message::Protocol { .. }) => return vec![vec![VERSION, 0xff, 0xff, 0xff]],
            (B::Oversized, Message::Protocol { echo, mut bytes }) => {
                bytes.resize(tally_mpc::MESSAGE_MAX_BYTES + 1, 0);
                Message::Protocol { echo, bytes }
            }
            (B::FlipProtocol, Message::Protocol { echo, mut bytes }) => {
                let end = bytes.len();
                if cluster.journal(&self.node).keys().any(|(name, _)| name.as_str() == HOT) {
                    bytes[end - 1] ^= 1;
                } else {
                    // FROST's message ends with a point, and with one bit changed it often is another valid one.
                    bytes[end - 32..].fill(0xff);
                }
                Message::Protocol { echo, bytes }
            }
            (B::HelloForVote, Message::Statement(_)) => Message::Hello { nonce: [1; 32], about: [2; 32] },
            (B::PartialForHello, _) => return Vec::new(),
            (B::Twice, _) => return vec![original.clone(), original],
            (B::Replay, Message::Protocol { echo, .. }) => {
                Message::Protocol { echo, bytes: self.protocol.clone().expect("an earlier session") }
            }
            (B::FlipPartial, Message::Partial(mut bytes)) => {
                let position = bytes.len() - 32;
                bytes[position] ^= 1;
                Message::Partial(bytes)
            }
            (B::ReplayedPartial, Message::Partial(_)) => {
                Message::Partial(self.partial.clone().expect("an earlier session"))
            }
            (_, Message::Statement(vote)) => Message::Statement(self.vote(cluster, vote)),
            _ => return vec![original],
        };
        vec![write(&changed)]
    }

    fn vote(&self, cluster: &Cluster, original: Vec<u8>) -> Vec<u8> {
        use Behaviour as B;
        let live = cluster.nodes[&self.node].running.as_ref().expect("a cheat that votes is up");
        let message = SignedMessage::decode(original.as_slice()).expect("an honest vote");
        let payload = message.signed.as_ref().expect("an honest vote").payload.clone();
        let vote = VoteBody::from_bytes(&payload).expect("an honest vote");
        let other_digest = Digest::of(b"something else");
        let other = match self.behaviour {
            B::VoteDigest => VoteBody { digest: other_digest, ..vote },
            B::VoteAttempt => VoteBody { attempt: Attempt(vote.attempt.0 + 1), ..vote },
            B::VoteSigners => {
                let mut signers = vote.signers.clone();
                let absent = (1..).map(node_name).find(|n| !signers.contains(n)).expect("another name");
                let index = signers.iter().position(|n| *n != self.node).expect("another member");
                signers[index] = absent;
                VoteBody { signers, ..vote }
            }
            B::VoteBundle => VoteBody { bundle: other_digest, ..vote },
            B::VoteNonce => VoteBody { nonce_binding: other_digest, ..vote },
            B::VoteOfOtherMember => return self.vote_of_another.clone().expect("an earlier session"),
            B::VoteForgedBoot => {
                let cluster = live.boot.cluster.clone();
                let forged = UncertifiedBootKey::new(cluster, self.node.clone(), Incarnation(99), &[66; 32]);
                let wrong_identity = SigningKey::ed25519(&[67; 32]);
                let signature = wrong_identity.sign(&forged.to_sign());
                let forged = forged.certify(wrong_identity.verifying_key().to_string(), signature);
                return vote.sign(forged.key(), forged.cert()).encode_to_vec();
            }
            B::VoteOtherType => {
                let kind = format!("{VOTE_TYPE}; not");
                return SignedMessage::sign(&kind, payload, live.boot.key(), live.boot.cert()).encode_to_vec();
            }
            _ => return original,
        };
        other.sign(live.boot.key(), live.boot.cert()).encode_to_vec()
    }
}

/// The round of the threshold protocol that a message belongs to: 0 for the handshake, `None` after the protocol.
pub(crate) fn message_round(message: &Message) -> Option<u8> {
    match message {
        Message::Hello { .. } | Message::Commitments { .. } => Some(0),
        Message::EcdsaHello { .. } | Message::EcdsaCommitments { .. } => Some(0),
        // Version and round begin every message of `tally-mpc`. The setup of a pairing has a marker before its version,
        // and so counts as round 1.
        Message::Protocol { bytes, .. } => bytes.get(1).copied(),
        Message::IssuedAt(_)
        | Message::Statement(_)
        | Message::Votes(_)
        | Message::Partial(_)
        | Message::Abort(_)
        | Message::PresignaturesStored => None,
    }
}

fn message_stage(message: &Message) -> Option<Stage> {
    match message {
        Message::Hello { .. } | Message::Commitments { .. } => Some(Stage::Hello),
        Message::EcdsaHello { .. } | Message::EcdsaCommitments { .. } => Some(Stage::Hello),
        Message::Protocol { .. } | Message::PresignaturesStored => Some(Stage::Offline),
        Message::IssuedAt(_) | Message::Statement(_) | Message::Votes(_) => Some(Stage::Vote),
        Message::Partial(_) => Some(Stage::Combine),
        Message::Abort(_) => None,
    }
}
