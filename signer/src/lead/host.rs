//! The effects that only a leader needs: waiting, calling peers, and running its session.

use super::Inquiry;
use crate::direct::PartialExchange;
use crate::host::{Host, SessionKey};
use crate::intent::VerifiedIntent;
use crate::member::{Outcome, Proposal, ProposalResponse, Reports, VoteOutcome};
use crate::reservations::BudgetSearch;
use crate::result::SignResult;
use crate::session::FailedSession;
use crate::sign_permit::{Permit, SignRequest};
use crate::sign_session::SignInputs;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::key::KeyRecord;
use tally_domain::{Attempt, Epoch, Intent, KeyName, NodeName, PartyIndex, Refusal, Reservations};
use tally_mpc::Presigned;

/// The nodes to which a result is announced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Every other node.
    All,
    /// The other signers. A witness knows nothing of a request without limits and approvals.
    Signers,
}

/// A [`Host`] that can lead. It calls peers concurrently and returns one answer per peer, in the given order. A timeout
/// is reported as `SIGNERS`.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait LeaderHost: Host {
    /// Measures a stage until it is dropped.
    type Stage;

    /// Locks a request, waiting for any task that holds the lock.
    async fn lock(&self, intent: &Intent) -> Self::Guard;
    async fn pause(&self, time: Duration);

    /// Runs `admit`, with the approvals stored on this node if the request needs any. Logs a refusal, unless `inquiry`
    /// defers it. A request that lacks approvals is then pending approval.
    async fn decide_with_approvals(
        &self,
        verified: &VerifiedIntent,
        origin: &IntentSender,
        inquiry: Inquiry,
        admit: impl Fn(VerifiedIntent) -> Result<Permit, Refusal>,
    ) -> Result<Permit, Refusal>;
    /// Registers the request ID and logs the intent, without a decision.
    async fn log_received(&self, verified: &VerifiedIntent, origin: &IntentSender) -> Result<(), Refusal>;
    /// As [`Host::log_refusal`], with the usage of the limits.
    async fn log_budget_exhausted(
        &self,
        permit: &Permit,
        origin: &IntentSender,
        search: &BudgetSearch,
        refusal: Refusal,
    ) -> Refusal;
    /// Logs the permit again, if the last entry about the request says that a limit was exhausted.
    async fn log_budget_found(&self, permit: &Permit, origin: &IntentSender) -> Result<(), Refusal>;

    /// The key's earlier records whose holders may have signed this request without any node of the current signer set.
    fn former_holders(&self, _intent: &Intent) -> Result<Vec<KeyRecord>, Refusal> {
        Ok(Vec::new())
    }
    /// All earlier records of a key, the latest first.
    fn former_records(&self, _key: &KeyName) -> Result<Vec<KeyRecord>, Refusal> {
        Ok(Vec::new())
    }

    /// All other nodes: those that are likely to answer first, otherwise in random order.
    fn peers(&self) -> Vec<NodeName>;
    /// Whether the last call to a peer reached it.
    fn is_reachable(&self, peer: &NodeName) -> bool;
    /// Whether a peer last reported that it is in state sync and does not vote yet.
    fn is_syncing(&self, peer: &NodeName) -> bool;
    /// How far a peer's clock was from this node's at the last heartbeat, in either direction.
    fn clock_offset_ms(&self, peer: &NodeName) -> u64;
    /// Finds out anew whether these peers are reachable.
    async fn probe(&self, peers: &[NodeName]);
    /// Asks peers for their attempts at a request.
    async fn request_reports(&self, peers: &[NodeName], verified: &VerifiedIntent) -> Vec<Result<Reports, Refusal>>;
    /// Has a peer run [`outcome`](crate::member::outcome()).
    async fn request_outcome(
        &self,
        peer: &NodeName,
        verified: &VerifiedIntent,
        epoch: Epoch,
    ) -> Result<Outcome, Refusal>;
    /// Sends peers a proposal, with the permit's intent, approvals and bundle.
    async fn propose(
        &self,
        peers: &[NodeName],
        permit: &Permit,
        proposal: &Proposal,
    ) -> Vec<Result<ProposalResponse, Refusal>>;
    /// Asks a voter outside the signer set for the vote whose encoded content is `body`. Once polled, the request is
    /// delivered even if the future is dropped, so that every voter learns of the reservations.
    async fn request_vote(&self, voter: NodeName, permit: &Permit, body: &[u8]) -> Result<VoteOutcome, Refusal>;
    /// Makes the second call of a direct signature. Returns the member's partial signature.
    async fn exchange_partials(&self, member: &NodeName, exchange: PartialExchange) -> Result<Vec<u8>, Refusal>;
    /// Has a peer run [`Holds::suspend_early_votes`](crate::reservations::holds::Holds::suspend_early_votes).
    async fn check_reservations(&self, peer: NodeName, reservations: &Reservations) -> Result<bool, Refusal>;
    /// Sends a message of a session in the background, unless the peer is banned for the key.
    fn send(&self, to: &NodeName, key: &KeyName, session: SessionKey, from: PartyIndex, bytes: Vec<u8>);
    /// Runs a [`SignSession`](crate::sign_session::SignSession) to its end.
    async fn run_session(
        &self,
        inbox: Self::Inbox,
        start: SignInputs,
        presigned: Option<Presigned>,
    ) -> Result<SignResult, FailedSession>;
    /// Like [`LeaderHost::announce`] to the signers, but waits until `member` has the message or is unreachable.
    async fn deliver_result(&self, member: &NodeName, sign_request: &SignRequest, result: &[u8]);
    /// Announces a durable result in the background.
    fn announce(&self, to: Audience, sign_request: &SignRequest, result: &[u8]);
    /// Like [`LeaderHost::announce`] to all nodes, but leaves out `member`, which has the result.
    fn announce_to_non_signers(&self, member: &NodeName, sign_request: &SignRequest, result: &[u8]);

    /// Starts timing a stage, for operators.
    fn begin_stage(&self, stage: &'static str) -> Self::Stage;
    /// Reports to operators that a peer's result has been stored.
    fn note_adopted(&self, key: &KeyName);
    /// Reports to operators that an attempt's stored partials do not combine into a valid signature.
    fn note_uncombinable(&self, attempt: Attempt, why: &Refusal);
}
