//! A malicious leader. It is a separate actor with a real node's keys, rather than a correct node with altered
//! messages. It leads any number of concurrent sessions, ignores its earlier votes, computes charges that suit it, and
//! equivocates. Its own state machines accept its false inputs, so only the checks of honest nodes can stop it.

mod claims;
mod hand;
mod lie;
mod play;
mod session;

pub use lie::Lie;

use crate::cluster::{Arrival, Cluster};
use crate::node::SessionKey;
use crate::packet::{Body, Packet};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::{Claims, NodeName, Reason, Refusal};
use tally_signer::session::Members;
use tally_signer::sign_session::{SignSession, Start};

/// An honest node's response to the malicious leader.
#[derive(Debug, Clone)]
pub struct Heard {
    /// The responding node.
    pub from: NodeName,
    /// The refusal; `None` if the node agreed.
    pub no: Option<Refusal>,
}

/// The malicious leader and its state.
pub(crate) struct Evil {
    pub(crate) node: NodeName,
    /// `None` while it behaves correctly.
    lie: Option<Lie>,
    /// Intents of clients that it may use as it likes.
    spare: Vec<Envelope>,
    tables: BTreeMap<SessionKey, Table>,
    rpcs: BTreeMap<u64, SessionKey>,
    /// The first unit of the limit bucket that it has not reserved.
    free: u128,
    /// The genuine approvals of the request that it leads, and the ones that it shows to others.
    statements: Vec<Envelope>,
    shown: Vec<Envelope>,
    seen: Seen,
    heard: Vec<Heard>,
}

/// The parts of earlier requests that it may use again.
#[derive(Default)]
struct Seen {
    claims: Option<Claims>,
    votes: Vec<Vec<u8>>,
    result: Vec<u8>,
}

/// One session that it leads.
struct Table {
    arrival: Arrival,
    start: Option<Start>,
    machine: Option<SignSession>,
    members: Members,
    /// Members that have not agreed yet.
    waiting: BTreeSet<NodeName>,
    /// Messages of members that came before all had agreed.
    early: Vec<(NodeName, Vec<u8>)>,
    /// The number of unanswered vote requests, and the proposals that wait for the responses.
    questions: usize,
    held_back: Vec<(NodeName, Body)>,
    /// The votes of voters outside the signer set, and those that it obtained before the session began.
    votes: Vec<Statement>,
    strange_votes: Vec<Vec<u8>>,
}

impl Cluster {
    /// Makes this node the malicious leader. `spare` holds client intents that it may misuse.
    pub fn corrupt_leader(&mut self, node: &NodeName, spare: Vec<Envelope>) {
        self.evil = Some(Evil {
            node: node.clone(),
            lie: Some(Lie::None),
            spare,
            tables: BTreeMap::new(),
            rpcs: BTreeMap::new(),
            free: 0,
            statements: Vec::new(),
            shown: Vec::new(),
            seen: Seen::default(),
            heard: Vec::new(),
        });
    }

    /// Sets the malicious leader's attack. With `None`, it leads as a correct node again, from its current disk.
    pub fn lie(&mut self, lie: Option<Lie>) {
        if let Some(evil) = &mut self.evil {
            evil.lie = lie;
            evil.tables.clear();
            evil.rpcs.clear();
        }
    }

    /// Gives the malicious leader the genuine approvals of the request that it will lead, and the false ones to show to
    /// others.
    pub fn arm(&mut self, statements: Vec<Envelope>, shown: Vec<Envelope>) {
        if let Some(evil) = &mut self.evil {
            (evil.statements, evil.shown) = (statements, shown);
        }
    }

    /// Whether this node is the malicious leader and is currently attacking. If so, it forwards no approvals or
    /// rejections.
    pub(crate) fn is_astray(&self, at: &NodeName) -> bool {
        self.evil.as_ref().is_some_and(|evil| evil.node == *at && evil.lie.is_some())
    }

    /// Returns the honest nodes' responses to the malicious leader so far.
    pub fn heard(&self) -> &[Heard] {
        self.evil.as_ref().map_or(&[], |evil| &evil.heard)
    }

    /// A client calls a node.
    pub(crate) fn called(&mut self, arrival: Arrival) {
        if !self.may_take_part(&arrival.at) {
            return self.conclude(arrival.call, Err(Reason::Recovering.into()));
        }
        let at = arrival.at.clone();
        match self.is_up(&at) {
            true if self.is_astray(&at) => self.play(&arrival),
            true => self.spawn(&at, async move |host| host.serve_client(arrival).await),
            false => {}
        }
    }

    /// Routes the packets of the malicious leader's own sessions to it. Returns any other packet.
    pub(crate) fn lure(&mut self, packet: Packet) -> Option<Packet> {
        let evil = match &mut self.evil {
            Some(evil) if evil.node == packet.to && evil.lie.is_some() => evil,
            _ => return Some(packet),
        };
        let Packet { from, to, body } = packet;
        match body {
            Body::Session { key, bytes } if evil.tables.contains_key(&key) => self.at_table(&from, key, bytes),
            Body::Proposed { rpc, answer } if evil.rpcs.contains_key(&rpc) => {
                self.proposal_answered(&from, rpc, answer)
            }
            Body::Voted { key, answer } if evil.tables.contains_key(&key) => self.vote_answered(&from, key, answer),
            body => return Some(Packet { from, to, body }),
        }
        None
    }

    fn evil(&mut self) -> &mut Evil {
        self.evil.as_mut().expect("the run has a malicious leader")
    }

    fn how(&self) -> Lie {
        self.evil.as_ref().and_then(|evil| evil.lie).unwrap_or(Lie::None)
    }

    fn heard_from(&mut self, from: &NodeName, no: Option<Refusal>) {
        if !self.is_cheat(from) {
            self.evil().heard.push(Heard { from: from.clone(), no });
        }
    }
}
