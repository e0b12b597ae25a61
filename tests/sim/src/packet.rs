//! The messages between nodes.

use crate::node::SessionKey;
use std::sync::Arc;
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::{Digest, NodeName, Refusal};
use tally_signer::member::{Proposal, ProposalAnswer, Reports, VoteAnswer};
use tally_signer::presign::Order;

/// A proposal to sign together, with its request.
#[derive(Clone)]
pub(crate) struct ProposeRequest {
    pub(crate) envelope: Envelope,
    pub(crate) bundle: Digest,
    /// The approvals, sorted by approver.
    pub(crate) statements: Vec<Envelope>,
    pub(crate) proposal: Proposal,
}

/// A message. `rpc` ties a response to its request.
#[derive(Clone)]
pub(crate) enum Body {
    Session { key: SessionKey, bytes: Vec<u8> },
    Propose { rpc: u64, request: Arc<ProposeRequest> },
    Proposed { rpc: u64, answer: Result<ProposalAnswer, Refusal> },
    Order { rpc: u64, order: Order },
    Ordered { rpc: u64, answer: Result<(), Refusal> },
    Vote { key: SessionKey, envelope: Arc<Envelope>, statements: Arc<Vec<Envelope>>, body: Arc<Vec<u8>> },
    Voted { key: SessionKey, answer: Result<VoteAnswer, Refusal> },
    Recover { rpc: u64, envelope: Arc<Envelope> },
    Recovered { rpc: u64, answer: Result<Reports, Refusal> },
    Probe { rpc: u64 },
    Probed { rpc: u64 },
    HandOver { rpc: u64, cursor: Vec<u8> },
    HandedOver { rpc: u64, answer: Result<Vec<u8>, Refusal> },
    Complete { envelope: Arc<Envelope>, result: Vec<u8> },
    Statements { envelope: Arc<Envelope>, owner: NodeName, statements: Arc<Vec<Envelope>> },
    Freeze { statement: Arc<Statement> },
    Lift { certificate: Arc<UnfreezeCertificate> },
}

/// A packet in flight.
#[derive(Clone)]
pub(crate) struct Packet {
    pub(crate) from: NodeName,
    pub(crate) to: NodeName,
    pub(crate) body: Body,
}
