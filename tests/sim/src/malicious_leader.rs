//! A malicious leader. It is a separate actor with a real node's keys, rather than a correct node with altered
//! messages. It leads any number of concurrent sessions, ignores its earlier votes, computes charges that suit it, and
//! equivocates. Its own state machines accept its false inputs, so only the checks of honest nodes can stop it.

mod attack;
mod propose;
mod reservations;
mod session;
mod tamper;

pub use attack::Attack;

use crate::cluster::{Cluster, ScheduledCall};
use crate::node::SessionKey;
use crate::packet::{Body, Packet, ReplyTo};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::{NodeName, Reason, Refusal, Reservations};
use tally_signer::session::Members;
use tally_signer::sign_session::{SignInputs, SignSession};

/// An honest node's response to the malicious leader.
#[derive(Debug, Clone)]
pub struct HonestResponse {
    /// The responding node.
    pub from: NodeName,
    /// The refusal; `None` if the node agreed.
    pub refusal: Option<Refusal>,
}

pub(crate) struct MaliciousLeader {
    pub(crate) node: NodeName,
    /// `None` while it behaves correctly.
    attack: Option<Attack>,
    /// Intents of clients that it may use as it likes.
    spare_intents: Vec<Envelope>,
    sessions: BTreeMap<SessionKey, LedSession>,
    rpcs: BTreeMap<u64, SessionKey>,
    /// The first unit of the limit bucket that it has not reserved.
    next_free_unit: u128,
    /// The genuine approvals of the request that it leads, and the ones that it shows to others.
    approvals: Vec<Envelope>,
    false_approvals: Vec<Envelope>,
    recorded: ReplayMaterial,
    responses: Vec<HonestResponse>,
}

/// The parts of earlier requests that it may use again.
#[derive(Default)]
struct ReplayMaterial {
    reservations: Option<Reservations>,
    votes: Vec<Vec<u8>>,
    result: Vec<u8>,
}

/// One session that it leads.
struct LedSession {
    arrival: ScheduledCall,
    inputs: Option<SignInputs>,
    machine: Option<SignSession>,
    members: Members,
    /// Members that have not agreed yet.
    waiting: BTreeSet<NodeName>,
    /// Messages of members that came before all had agreed.
    early: Vec<(NodeName, Vec<u8>)>,
    /// The number of unanswered vote requests, and the proposals that wait for the responses.
    pending_requests: usize,
    delayed_proposals: Vec<(NodeName, Body)>,
    /// The votes of voters outside the signer set, and those that it obtained before the session began.
    votes: Vec<SignedMessage>,
    early_votes: Vec<Vec<u8>>,
}

impl Cluster {
    /// Makes this node the malicious leader. `spare_intents` holds client intents that it may misuse.
    pub fn corrupt_leader(&mut self, node: &NodeName, spare_intents: Vec<Envelope>) {
        self.attacker = Some(MaliciousLeader {
            node: node.clone(),
            attack: Some(Attack::None),
            spare_intents,
            sessions: BTreeMap::new(),
            rpcs: BTreeMap::new(),
            next_free_unit: 0,
            approvals: Vec::new(),
            false_approvals: Vec::new(),
            recorded: ReplayMaterial::default(),
            responses: Vec::new(),
        });
    }

    /// Sets the malicious leader's attack. With `None`, it leads as a correct node again, from its current disk.
    pub fn set_attack(&mut self, attack: Option<Attack>) {
        if let Some(attacker) = &mut self.attacker {
            attacker.attack = attack;
            attacker.sessions.clear();
            attacker.rpcs.clear();
        }
    }

    /// Gives the malicious leader the genuine approvals of the request that it will lead, and the false ones to show to
    /// others.
    pub fn set_approvals(&mut self, approvals: Vec<Envelope>, false_approvals: Vec<Envelope>) {
        if let Some(attacker) = &mut self.attacker {
            attacker.approvals = approvals;
            attacker.false_approvals = false_approvals;
        }
    }

    /// Whether this node is the malicious leader and is currently attacking. If so, it forwards no approvals or
    /// rejections.
    pub(crate) fn is_attacking(&self, this_node: &NodeName) -> bool {
        self.attacker.as_ref().is_some_and(|attacker| attacker.node == *this_node && attacker.attack.is_some())
    }

    /// Returns the honest nodes' responses to the malicious leader so far.
    pub fn honest_responses(&self) -> &[HonestResponse] {
        self.attacker.as_ref().map_or(&[], |attacker| &attacker.responses)
    }

    /// A client calls a node.
    pub(crate) fn on_client_call(&mut self, arrival: ScheduledCall) {
        if !self.may_take_part(&arrival.node) {
            return self.record_response(arrival.call, Err(Reason::Recovering.into()));
        }
        let this_node = arrival.node.clone();
        match self.is_up(&this_node) {
            true if self.is_attacking(&this_node) => self.lead_maliciously(&arrival),
            true => self.spawn(&this_node, async move |host| host.serve_client(arrival).await),
            false => {}
        }
    }

    /// Routes the packets of the malicious leader's own sessions to it. Returns any other packet.
    pub(crate) fn intercept(&mut self, packet: Packet) -> Option<Packet> {
        let attacker = match &mut self.attacker {
            Some(attacker) if attacker.node == packet.to && attacker.attack.is_some() => attacker,
            _ => return Some(packet),
        };
        let Packet { from, to, body } = packet;
        match body {
            Body::Session { key, bytes } if attacker.sessions.contains_key(&key) => {
                self.on_session_message(&from, key, bytes)
            }
            Body::ProposeReply { rpc, response } if attacker.rpcs.contains_key(&rpc) => {
                self.on_proposal_response(&from, rpc, response)
            }
            Body::VoteReply { reply_to: ReplyTo::Session(key), response } if attacker.sessions.contains_key(&key) => {
                self.on_vote_response(&from, key, response)
            }
            body => return Some(Packet { from, to, body }),
        }
        None
    }

    fn attacker(&mut self) -> &mut MaliciousLeader {
        self.attacker.as_mut().expect("the run has a malicious leader")
    }

    fn current_attack(&self) -> Attack {
        self.attacker.as_ref().and_then(|attacker| attacker.attack).unwrap_or(Attack::None)
    }

    fn record_honest_response(&mut self, from: &NodeName, refusal: Option<Refusal>) {
        if !self.is_malicious(from) {
            self.attacker().responses.push(HonestResponse { from: from.clone(), refusal });
        }
    }
}
