//! The messages between nodes.

use crate::node::SessionKey;
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::{Digest, Epoch, NodeName, Refusal, Reservations};
use tally_signer::direct::PartialExchange;
use tally_signer::member::{Outcome, Proposal, ProposalResponse, Reports, VoteOutcome};
use tally_signer::presign::PresignParams;

/// A proposal to sign together, with its request.
#[derive(Clone)]
pub(crate) struct ProposeRequest {
    pub(crate) envelope: Envelope,
    pub(crate) bundle: Digest,
    /// The approvals, sorted by approver.
    pub(crate) verdicts: Vec<Envelope>,
    pub(crate) proposal: Proposal,
}

/// Who waits for a vote: a session, or a call of a leader that signs directly.
#[derive(Clone, Copy)]
pub(crate) enum ReplyTo {
    Session(SessionKey),
    Call(u64),
}

/// A message. `rpc` ties a response to its request.
#[derive(Clone)]
pub(crate) enum Body {
    Session { key: SessionKey, bytes: Vec<u8> },
    Propose { rpc: u64, request: Arc<ProposeRequest> },
    ProposeReply { rpc: u64, response: Result<ProposalResponse, Refusal> },
    Presign { rpc: u64, params: PresignParams },
    PresignReply { rpc: u64, response: Result<(), Refusal> },
    Vote { reply_to: ReplyTo, envelope: Arc<Envelope>, verdicts: Arc<Vec<Envelope>>, body: Arc<Vec<u8>> },
    VoteReply { reply_to: ReplyTo, response: Result<VoteOutcome, Refusal> },
    Exchange { rpc: u64, exchange: PartialExchange },
    ExchangeReply { rpc: u64, presignature: Digest, response: Result<Vec<u8>, Refusal> },
    CheckReservations { rpc: u64, reservations: Reservations },
    CheckReservationsReply { rpc: u64, in_use: bool },
    Recover { rpc: u64, envelope: Arc<Envelope> },
    RecoverReply { rpc: u64, response: Result<Reports, Refusal> },
    Outcome { rpc: u64, envelope: Arc<Envelope>, epoch: Epoch },
    OutcomeReply { rpc: u64, response: Result<Outcome, Refusal> },
    Probe { rpc: u64 },
    ProbeReply { rpc: u64 },
    SyncPage { rpc: u64, cursor: Vec<u8> },
    SyncPageReply { rpc: u64, response: Result<Vec<u8>, Refusal> },
    Complete { envelope: Arc<Envelope>, result: Vec<u8> },
    Verdicts { envelope: Arc<Envelope>, owner: NodeName, verdicts: Arc<Vec<Envelope>> },
    Freeze { message: Arc<SignedMessage> },
    Unfreeze { certificate: Arc<UnfreezeCertificate> },
}

/// A packet in flight.
#[derive(Clone)]
pub(crate) struct Packet {
    pub(crate) from: NodeName,
    pub(crate) to: NodeName,
    pub(crate) body: Body,
}
